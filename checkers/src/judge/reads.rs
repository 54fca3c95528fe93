//! Passes to the ledger two things that it needs to judge reads which return a node's whole content.
//!
//! A reply that is too long for one line arrives as several `part` ops before its `ok`. And in Maelstrom's broadcast
//! workload, a read must return the messages that clients have broadcast before.

use serde_json::Value;

use super::Judge;
use crate::op::{Kind, Message, Node, Other};

impl Judge {
    /// Records a part of a reply that is too long for one line. The `ok` has the last part.
    pub(super) fn record_reply_part(&mut self, other: &Other) {
        let list = |name: &str| other.value.get(name).and_then(Value::as_array);
        let client = other.value.get("client").and_then(Value::as_u64).and_then(|client| u32::try_from(client).ok());
        let Some(client) = client else { return };

        // The field that holds the list shows which workload the reply belongs to.
        if let Some(records) = list("ledger") {
            self.ledger.payments.read_part(client, records);
        }
        if let Some(items) = list("events").or_else(|| list("entries")) {
            self.ledger.watches.part(client, items);
        }
        if let Some(messages) = list("messages").filter(|_| self.ledger.judges_reads).or_else(|| list("value")) {
            self.ledger.reads.read_part(client, messages);
        }
    }

    /// Records a broadcast that later reads must return, if reads are judged.
    pub(super) fn record_readable(&mut self, kind: Kind, node: Node, message: Message) {
        if self.ledger.judges_reads {
            self.ledger.requests.count("broadcast", kind);
            self.ledger.reads.elements.broadcast(kind, message, self.last, node);
        }
    }
}
