//! Handles the ops in which a log shows an attempt to send a message, or its outcome. They go to `ledger.logs.sends`.
//!
//! Unlike a `broadcast` op, such a send has no position in its sender's order, as for a probe.

use super::Judge;
use crate::ledger::logs::events::EventKind;
use crate::ledger::messages::MessageFlag;
use crate::logs::{ACKNOWLEDGED, REFUSED, SEND};
use crate::op::{Node, Other};

impl Judge {
    /// Records a send, an acknowledgement or a failure. An outcome may come before its send, if the two lines are in
    /// different output streams.
    pub(super) fn record_send(&mut self, node: Node, other: &Other) {
        let Some(message) = other.message() else { return };
        let at = self.last;
        let ledger = &mut self.ledger;
        let id = ledger.messages.find_or_insert(message, node);

        match other.f.as_str() {
            SEND => {
                let position = (other.value["probe"] != true).then(|| ledger.end_of_stream(node));
                let is_first = ledger.logs.sends.attempt(id, at, position);
                self.counts.broadcasts += u64::from(is_first);
                ledger.logs.record(node, at, EventKind::Send(id));

                // The message will get no position in an order, so its deliveries need not wait for one.
                ledger.messages.get_mut(id).mark(MessageFlag::PositionFinal);
                self.release_waiting_for(message);
            }
            ACKNOWLEDGED => {
                ledger.messages.get_mut(id).mark(MessageFlag::Acknowledged);
                ledger.logs.sends.acknowledge(id, at);
            }

            // The system refused the message, or the sender never learned the outcome.
            f => {
                if f == REFUSED {
                    ledger.messages.get_mut(id).mark(MessageFlag::Refused);
                }
                ledger.logs.sends.fail(id, at, other.value["unanswered"] == true);
            }
        }
    }
}
