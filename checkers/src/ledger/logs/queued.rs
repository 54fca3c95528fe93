//! Finds the messages that are only waiting for their turn, because their receiver is slower than the senders.
//!
//! A message is queued at some time if, during the last half of `settle`, its receiver
//! - still delivered an older message for the first time, and
//! - had not already passed it, by delivering a later message of the same sender.
//!
//! Such a message may be due, but nothing shows that it is lost. A receiver that keeps up delivers no message that old,
//! and a stuck one delivers none at all, so neither has any queued.

use std::collections::BTreeMap;

use super::events::EventKind;
use crate::ledger::Ledger;
use crate::ledger::bits::Bits;
use crate::ledger::faults::Moment;
use crate::ledger::messages::Id;
use crate::op::Node;

/// By receiver: its queued messages. The members of a consumer group have the same.
#[derive(Default)]
pub struct Queued(BTreeMap<Node, Bits>);

impl Queued {
    /// The messages that are queued at this time. `owed_from` says when each was sent. There are none unless the run
    /// monitored its logs.
    pub fn at(time_ns: u64, ledger: &Ledger, owed_from: &[Option<Moment>]) -> Self {
        let mut by_receiver = BTreeMap::new();
        let Some(monitor) = &ledger.logs.monitor else { return Self(by_receiver) };
        let recent_from_ns = time_ns.saturating_sub(monitor.settle_ns / 2);
        let sent_ns = |id: Id| owed_from[id.at()].map(|at| at.time);

        for (node, _) in ledger.logs.events.iter() {
            // Find the oldest message that the node delivered recently, and each sender's latest one before that.
            let mut oldest_recent_ns = u64::MAX;
            let mut passed_ns: BTreeMap<Node, u64> = BTreeMap::new();
            for (delivered_ns, id) in first_deliveries(node, ledger).take_while(|(ns, _)| *ns <= time_ns) {
                let Some(sent_ns) = sent_ns(id) else { continue };
                if delivered_ns > recent_from_ns {
                    oldest_recent_ns = oldest_recent_ns.min(sent_ns);
                } else {
                    let latest_ns = passed_ns.entry(ledger.messages.get(id).sender).or_default();
                    *latest_ns = sent_ns.max(*latest_ns);
                }
            }
            if oldest_recent_ns >= recent_from_ns {
                continue;
            }

            let queued: &mut Bits = by_receiver.entry(node).or_default();
            for (id, message) in ledger.messages.iter() {
                let passed_ns = passed_ns.get(&message.sender).copied().unwrap_or(0);
                if sent_ns(id).is_some_and(|ns| ns > oldest_recent_ns && ns >= passed_ns) {
                    queued.insert(id.at());
                }
            }
        }
        Self(by_receiver)
    }

    pub fn contains(&self, node: Node, id: Id) -> bool {
        self.0.get(&node).is_some_and(|queued| queued.contains(id.at()))
    }

    /// The same for one group. `ids` maps the group's message ids to those of the whole history.
    pub fn of_messages(&self, ids: &[Option<Id>]) -> Self {
        let mut by_receiver = BTreeMap::new();
        for (node, queued) in &self.0 {
            let in_group: &mut Bits = by_receiver.entry(*node).or_default();
            for (at, id) in ids.iter().enumerate() {
                if id.is_some_and(|id| queued.contains(id.at())) {
                    in_group.insert(at);
                }
            }
        }
        Self(by_receiver)
    }
}

/// When a node or its consumer group first delivered each message, in ns and in order.
fn first_deliveries(node: Node, ledger: &Ledger) -> impl Iterator<Item = (u64, Id)> {
    let mut deliveries = Vec::new();
    for event in ledger.consumers.peers(node).flat_map(|peer| ledger.logs.events.of_node(peer)) {
        if let EventKind::Deliver(id) = event.kind {
            deliveries.push((event.at.time, id));
        }
    }
    deliveries.sort_by_key(|(time_ns, _)| *time_ns);

    let mut seen = Bits::default();
    deliveries.retain(|(_, id)| seen.insert(id.at()));
    deliveries.into_iter()
}
