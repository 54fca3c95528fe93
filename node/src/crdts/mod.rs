//! Replicated data types without a leader: each node replies immediately, and the states of all nodes converge, because merging
//! gives the same result whatever the order, repetitions or delays (CRDTs: Shapiro, Preguiça, Baquero and Zawirski 2011).
//!
//! ```text
//! on request to add x at node Ni do
//!     δ := what x changes; state := state ⊔ δ
//!     broadcast δ; answer                       // deltas: Almeida, Shoker and Baquero 2018
//! on delivery of s do
//!     state := state ⊔ s
//! on read do
//!     answer the value of state
//! now and again, over gossip, do
//!     broadcast state
//! ```
//!
//! Reliable broadcast sends each change to all nodes. Gossip may always miss a node, so there the whole state is sent again and
//! again; the next round makes up for a missed one.

mod counter;
mod set;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

pub(crate) use counter::{Counter, GCounter};
pub(crate) use set::GSet;

use crate::id::NodeId;
use crate::layer::{Context, Layer, Nanos, To};
use crate::packet::{Key, Packet, Payload};
use crate::reply::{MALFORMED, Reply};
use crate::request::Request;

/// The pause between two exchanges of the whole state, in ns.
pub(crate) const EXCHANGE_NS: Nanos = 250_000_000;

const EXCHANGE: u32 = 0;

/// A state with a merge operation (a least upper bound).
pub(crate) trait Mergeable: std::fmt::Debug + Default + Serialize + DeserializeOwned {
    /// The change of a request to add this, as a state with only that change; an error in words if the request is invalid.
    fn delta(&self, request: &Value, cx: &Context<'_>) -> Result<Self, String>;

    /// Merges another state into this one.
    fn merge(&mut self, other: Self, cx: &Context<'_>);

    /// The value for clients.
    fn value(&self) -> Payload;
}

/// One node's copy.
#[derive(Debug, Default)]
pub(crate) struct CrdtReplica<S> {
    state: S,
    /// Whether the whole state is exchanged again and again.
    exchanges: bool,
}

impl<S: Mergeable> CrdtReplica<S> {
    /// For a broadcast layer that may miss nodes.
    pub(crate) fn with_exchange() -> Self {
        Self { exchanges: true, ..Self::default() }
    }

    fn add(&mut self, request: &Request, packet: &Packet, cx: &mut Context<'_>) {
        match self.state.delta(&request.body, cx) {
            Ok(delta) => {
                cx.send(To::Others, packet.carrying(&delta));
                self.state.merge(delta, cx);
                cx.reply(request.number, Reply::Done);
            }
            Err(why) => cx.reply(request.number, Reply::refused(MALFORMED, why)),
        }
    }
}

impl<S: Mergeable> Layer for CrdtReplica<S> {
    fn start(&mut self, cx: &mut Context<'_>) {
        if self.exchanges {
            cx.timer(EXCHANGE, EXCHANGE_NS);
        }
    }

    fn request(&mut self, _: To, packet: Packet, cx: &mut Context<'_>) {
        match Request::read(&packet, cx) {
            Some(request) if request.kind == "read" => cx.answer(request.number, "value", self.state.value()),
            Some(request) => self.add(&request, &packet, cx),
            None => {}
        }
    }

    fn receive(&mut self, from: NodeId, packet: Packet, cx: &mut Context<'_>) {
        // This node already has its own changes, unless they come from its log after a crash.
        if let Some(other) = cx.read::<S>(from, &packet) {
            self.state.merge(other, cx);
        }
    }

    fn timeout(&mut self, _: u32, cx: &mut Context<'_>) {
        let key = Key::new("exchange", cx.now / EXCHANGE_NS);
        cx.send(To::Others, Packet { key, payload: Payload::encode(&self.state) });
        cx.timer(EXCHANGE, EXCHANGE_NS);
    }

    fn takes(&self, kind: &str) -> bool {
        matches!(kind, "add" | "read")
    }

    fn broadcasts(&self) -> bool {
        false
    }

    fn answers_later(&self) -> bool {
        true
    }
}
