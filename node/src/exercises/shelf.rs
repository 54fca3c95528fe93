//! The shelf: stores the messages that the broadcast layer delivers, for clients to read (Maelstrom's workload `broadcast`).
//!
//! ```text
//! on request to broadcast m do
//!     broadcast m by the layer below
//! on delivery of m by the layer below do
//!     shelf := shelf ∪ {m}
//! on read do
//!     answer shelf
//! ```

use crate::bugs::{Bug, PlantedBugs};
use crate::id::NodeId;
use crate::layer::{Context, Layer, To};
use crate::packet::{Packet, Payload};

/// The number of messages that a read returns with a planted bug.
const PAGE: usize = 4;

/// The shelf of a node.
#[derive(Debug, Default)]
pub(crate) struct Shelf {
    /// The messages, in the order of their deliveries.
    messages: Vec<u64>,
    bugs: PlantedBugs,
}

impl Layer for Shelf {
    fn start(&mut self, cx: &mut Context<'_>) {
        self.bugs = cx.identity.bugs;
    }

    fn request(&mut self, to: To, packet: Packet, cx: &mut Context<'_>) {
        if cx.bug(Bug::ShelvesOwnTwice) {
            self.messages.extend(cx.read::<u64>(cx.me(), &packet));
        }
        cx.send(to, packet);
    }

    fn receive(&mut self, from: NodeId, packet: Packet, cx: &mut Context<'_>) {
        self.messages.extend(cx.read::<u64>(from, &packet));
        cx.deliver(from, packet);
    }

    fn read(&self) -> Option<(&'static str, Payload)> {
        let mut messages = self.messages.clone();
        if self.bugs.has(Bug::ReadsOnePage) {
            messages.truncate(PAGE);
        }
        if self.bugs.has(Bug::KeepsSentinel) {
            messages.insert(0, 0);
        }
        Some(("messages", Payload::encode(&messages)))
    }
}
