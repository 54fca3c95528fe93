//! Handles a node's reports about the messages of one group, such as a topic.
//!
//! The checker compares the reports. The conductor only records them, and updates `obligations`, so that the drain
//! waits for each subscriber's deliveries.

use serde_json::Value;
use temblor_checkers::messaging::Subscriptions;
use temblor_checkers::op::MAX_MESSAGE;
use temblor_workloads::chance::mix;

use crate::run::conductor::Conductor;

impl Conductor<'_> {
    /// Handles a broadcast, a delivery, a snapshot, a hash or a session that names this group.
    pub(super) fn handle_group_report(&mut self, node: usize, kind: &str, value: &Value, group: &str) {
        self.recorder.node(self.name(node), kind, value);

        // A script may report an event long after it happened, so nothing waits for those.
        if value["script"] == true {
            return;
        }

        let owed_message = match (kind, value["message"].as_u64(), value["index"].as_u64()) {
            ("broadcast", Some(message), _) => {
                self.await_broadcast(node, message);
                message
            }
            ("deliver", Some(message), _) => {
                self.handle_delivery(node, message);
                message
            }
            // A log may go on by itself, so not every entry after the heal can be waited for.
            ("deliver", None, Some(index)) if self.phases.is_before_drain() => {
                let entry = number_of_entry(group, index);
                self.obligations.delivered(node, entry);
                entry
            }
            _ => return,
        };

        // Nodes that don't subscribe to the group owe nothing, so count them as having delivered the message.
        for other in 0..self.nodes.len() {
            if !self.guarantees.messaging.is_subscribed(self.name(other), group) {
                self.obligations.delivered(other, owed_message);
            }
        }
    }

    /// Makes the drain wait for a reported broadcast, if any node will owe it.
    pub(super) fn await_broadcast(&mut self, node: usize, message: u64) {
        self.obligations.broadcast(node, message);
        if self.guarantees.messaging.subscriptions == Subscriptions::FromNow {
            self.obligations.owe(message);
        }
    }
}

/// A number that no message has, under which the obligations track an entry of a group's log.
fn number_of_entry(group: &str, index: u64) -> u64 {
    let bytes = Vec::from_iter(group.bytes().map(u64::from));
    MAX_MESSAGE + 1 + (mix(index, &bytes) >> 1)
}
