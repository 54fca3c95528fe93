//! Finds the messages that are only waiting for their turn, because their receiver is slower than the senders.
//!
//! Call the last half of `settle` recent. A receiver, which may be a consumer group, has a backlog if
//! - it delivered new messages both recently and in the half before, so it is not stuck, and
//! - most of the recent ones had waited for longer than that half, so they are no stragglers.
//!
//! A message is then queued at each node that recently delivered an older one, and had not passed it before, by
//! delivering a later message of the same sender. Such a message may be due, but nothing shows that it is lost.

use std::collections::BTreeMap;

use super::events::EventKind;
use crate::ledger::Ledger;
use crate::ledger::bits::Bits;
use crate::ledger::faults::Moment;
use crate::ledger::messages::Id;
use crate::op::Node;

/// By node: its queued messages.
#[derive(Default)]
pub(crate) struct Queued(BTreeMap<Node, Bits>);

/// The first delivery of a message by a receiver, or by any member of its consumer group.
struct Delivery {
    node: Node,
    sender: Node,
    sent_ns: u64,
    time_ns: u64,
}

impl Queued {
    /// The messages that are queued at this time. `owed_from` says when each was sent. There are none unless the run
    /// monitored its logs.
    pub(crate) fn at(time_ns: u64, ledger: &Ledger, owed_from: &[Option<Moment>]) -> Self {
        let mut by_node = BTreeMap::new();
        let Some(monitor) = &ledger.logs.monitor else { return Self(by_node) };
        let half_ns = monitor.settle_ns / 2;
        let recent_from_ns = time_ns.saturating_sub(half_ns);

        // The first member of a consumer group stands for all.
        let nodes = ledger.logs.events.iter().map(|(node, _)| node);
        for receiver in nodes.filter(|node| ledger.consumers.peers(*node).next() == Some(*node)) {
            let deliveries = first_deliveries(receiver, time_ns, ledger, owed_from);
            let (earlier, recent) =
                deliveries.split_at(deliveries.partition_point(|one| one.time_ns <= recent_from_ns));
            let late = Vec::from_iter(recent.iter().filter(|one| one.time_ns.saturating_sub(one.sent_ns) > half_ns));
            let is_steady = earlier.last().is_some_and(|last| recent_from_ns - last.time_ns <= half_ns);
            if !is_steady || 2 * late.len() <= recent.len() {
                continue;
            }

            // Each worker has its own position, because it may have prefetched jobs.
            for node in ledger.consumers.peers(receiver) {
                if let Some(oldest_ns) = late.iter().filter(|one| one.node == node).map(|one| one.sent_ns).min() {
                    by_node.insert(node, not_yet_passed(node, oldest_ns, earlier, ledger, owed_from));
                }
            }
        }
        Self(by_node)
    }

    pub(crate) fn contains(&self, node: Node, id: Id) -> bool {
        self.0.get(&node).is_some_and(|queued| queued.contains(id.at()))
    }

    /// The same for one group. `ids` maps the group's message ids to those of the whole history.
    pub(crate) fn of_messages(&self, ids: &[Option<Id>]) -> Self {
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

/// The first deliveries of a node and its consumer group until a time, in order.
fn first_deliveries(receiver: Node, until_ns: u64, ledger: &Ledger, owed_from: &[Option<Moment>]) -> Vec<Delivery> {
    let mut all = Vec::new();
    for node in ledger.consumers.peers(receiver) {
        for event in ledger.logs.events.of_node(node).iter().filter(|event| event.at.time <= until_ns) {
            if let EventKind::Deliver(id) = event.kind {
                all.push((event.at.time, node, id));
            }
        }
    }
    all.sort_by_key(|(time_ns, ..)| *time_ns);

    let mut seen = Bits::default();
    let mut deliveries = Vec::new();
    for (time_ns, node, id) in all {
        if seen.insert(id.at())
            && let Some(sent) = owed_from[id.at()]
        {
            deliveries.push(Delivery { node, sender: ledger.messages.get(id).sender, sent_ns: sent.time, time_ns });
        }
    }
    deliveries
}

/// The messages from `oldest_ns` on that a node has not passed in these deliveries.
fn not_yet_passed(
    node: Node,
    oldest_ns: u64,
    deliveries: &[Delivery],
    ledger: &Ledger,
    owed_from: &[Option<Moment>],
) -> Bits {
    let mut latest_ns_by_sender: BTreeMap<Node, u64> = BTreeMap::new();
    for delivery in deliveries.iter().filter(|delivery| delivery.node == node) {
        let latest_ns = latest_ns_by_sender.entry(delivery.sender).or_default();
        *latest_ns = delivery.sent_ns.max(*latest_ns);
    }

    let mut messages = Bits::default();
    for (id, message) in ledger.messages.iter() {
        let passed_ns = latest_ns_by_sender.get(&message.sender).copied().unwrap_or(0);
        if owed_from[id.at()].is_some_and(|sent| sent.time >= oldest_ns.max(passed_ns)) {
            messages.insert(id.at());
        }
    }
    messages
}
