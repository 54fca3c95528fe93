//! Clients' requests other than broadcasts, in the form for the top layer.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::layer::Context;
use crate::packet::{Key, Packet, Payload};

/// A client's request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Request {
    /// Its number, unique in this incarnation of the node.
    pub number: u64,
    /// Its type, such as `cas`.
    pub kind: String,
    /// Its arguments: `{"key":4,"from":17,"to":18}`. Other fields don't matter.
    pub body: Value,
}

impl Request {
    /// The packet for the top layer.
    pub fn packet(&self) -> Packet {
        Packet { key: Key::new(&self.kind, self.number), payload: Payload::encode(self) }
    }

    /// Parses the request in a packet.
    pub fn read(packet: &Packet, cx: &mut Context<'_>) -> Option<Self> {
        cx.read(cx.me(), packet)
    }
}
