//! Packets: the data between layers, and the frames of a node.
//!
//! A layer wraps the packet of the layer above without reading it (encapsulation). The application's payload is just the number
//! of a message, so a FIFO message over eager broadcast over reliable links is
//!
//! ```json
//! {"type":"data","seq":3,"m":{"type":"relay","sender":"n1","seq":2,"m":{"type":"fifo","sender":"n1","seq":2,"m":17}}}
//! ```
//!
//! **Why does a layer forward JSON without reading it?** Each layer's format stays in its own file, any layer can be over any
//! other, and `messages.jsonl` shows the encapsulation of the lectures directly.

use std::fmt::Write as _;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// The name of a protocol step: `relay/17`, `ack/relay/17`. A retransmission has the same key. Random faults use it for their
/// decisions, so it must not depend on the number of earlier frames.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key(pub Arc<str>);

impl Key {
    /// The key of this step for this message of the application.
    pub fn new(step: &str, message: u64) -> Self {
        Self::of(step, &[message])
    }

    /// The key of this step in a protocol with terms: `append/3/17` is for term 3, up to index 17.
    pub fn of(step: &str, subject: &[u64]) -> Self {
        let mut key = String::with_capacity(64) + step;
        subject.iter().for_each(|number| write!(key, "/{number}").expect("writing to memory does not fail"));
        Self(key.into())
    }

    /// A received key.
    pub fn from_wire(text: &str) -> Self {
        Self(text.into())
    }

    /// The key of the acknowledgement of a frame with this key.
    pub fn ack(&self) -> Self {
        Self(["ack/", &self.0].concat().into())
    }

    /// The key of the same message in another step: `send/17` becomes `relay/17`.
    pub fn step(&self, step: &str) -> Self {
        let message = self.0.rsplit('/').next().unwrap_or_default();
        Self([step, "/", message].concat().into())
    }

    /// The key as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// A piece of JSON that is forwarded unread. Copies are cheap.
#[derive(Clone, Debug)]
pub struct Payload(Arc<RawValue>);

impl Payload {
    /// Encodes a layer's message.
    pub fn encode(message: &impl Serialize) -> Self {
        let raw = serde_json::value::to_raw_value(message).expect("a layer's messages are plain data");
        Self(raw.into())
    }

    /// A received piece of JSON.
    pub fn from_wire(raw: &RawValue) -> Self {
        Self(raw.to_owned().into())
    }

    /// Parses a layer's message, which borrows from this payload.
    pub fn read<'a, T: Deserialize<'a>>(&'a self) -> Result<T, serde_json::Error> {
        serde_json::from_str(self.0.get())
    }

    /// The JSON itself.
    pub fn raw(&self) -> &RawValue {
        &self.0
    }
}

/// The unit between layers: a payload with the name of its step.
#[derive(Clone, Debug)]
pub struct Packet {
    /// The name of the step.
    pub key: Key,
    /// The payload.
    pub payload: Payload,
}

impl Packet {
    /// The application's packet for broadcasting a message.
    pub fn application(message: u64) -> Self {
        Self { key: Key::new("send", message), payload: Payload::encode(&message) }
    }

    /// A packet with the same key and another payload.
    pub fn carrying(&self, message: &impl Serialize) -> Self {
        Self { key: self.key.clone(), payload: Payload::encode(message) }
    }
}
