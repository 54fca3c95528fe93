//! FIFO order for the sends that failed or were retried, which have no position in their sender's stream.
//!
//! Such a message may arrive arbitrarily late, or never. But like a client's request without a reply, it must not
//! overtake a message that had been acknowledged before it was first sent.

use std::collections::BTreeMap;

use super::witness::Inversion;
use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::ledger::messages::Id;
use crate::op::Node;
use crate::property::Delivery;

/// How many of the messages before a failed or retried send are compared with it.
const PREDECESSORS_MAX: usize = 1_000;

/// The key is a node and a message that it has not delivered yet. The value is the failed or retried send that the node
/// delivered ahead of that message, with the moment. If the message still arrives, that is a violation.
#[derive(Default)]
pub(super) struct Overtakers(BTreeMap<(Node, Id), (Id, Moment)>);

impl Overtakers {
    /// Records the first delivery of a message that has no position in a stream.
    #[cold]
    pub(super) fn record(&mut self, ledger: &Ledger, delivery: &Delivery) {
        let sends = &ledger.logs.sends;
        let Some((first_attempt, position)) = sends.first_attempt(delivery.id) else { return };
        let stream = ledger.stream(position.sender);

        // `position` is where the send would be in its stream, so these are its predecessors, nearest first.
        for id in (position.first..position.after).rev().take(PREDECESSORS_MAX).map(|rank| stream.at(rank)) {
            let was_acknowledged = sends.acknowledgement(id).is_some_and(|at| at.index < first_attempt.index);
            if was_acknowledged && !ledger.nodes.has(delivery.node, id) {
                self.0.entry((delivery.node, id)).or_insert((delivery.id, delivery.at));
            }
        }
    }

    /// The violation, if this first delivery has been overtaken.
    #[inline]
    pub(crate) fn inversion(&mut self, delivery: &Delivery) -> Option<Inversion> {
        let (early, early_at) = self.0.remove(&(delivery.node, delivery.id))?;
        Some(Inversion {
            node: delivery.node,
            early,
            early_at,
            late: delivery.id,
            late_at: Some(delivery.at),
            already_reported: None,
        })
    }
}
