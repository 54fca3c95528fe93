//! Finds the messages that are only waiting for their turn, because their receiver is slower than the senders.
//!
//! If the run has stopped the senders, that is a fact: a receiver, which may be a consumer group, has a backlog until it
//! has delivered nothing new for twice `settle`.
//!
//! Peers can't be stopped, so then it takes an estimate. Call the last half of `settle` recent. A receiver has a backlog if
//! - it delivered new messages both recently and in the half before, so it is not stuck, and
//! - most of the recent ones had waited for longer than that half, so they are no stragglers.
//!
//! Any message that it lacks may then still come, since a retry goes to the back of the queue.

use std::collections::BTreeMap;

use super::events::EventKind;
use super::monitor::{LogMonitor, StoppedSenders};
use crate::ledger::Ledger;
use crate::ledger::bits::Bits;
use crate::ledger::faults::Moment;
use crate::ledger::messages::Id;
use crate::op::Node;

/// After the senders are stopped, a run waits for as long as it has lasted, plus this many times `settle`.
const DRAIN_SETTLES_MAX: u64 = 10;

/// The messages that may still have been waiting somewhere.
#[derive(Default)]
pub(crate) struct Queued {
    /// The nodes that have a backlog.
    busy_nodes: Bits,
    /// The messages that may have stayed in a stopped sender. One with an outbox passes them on by itself.
    in_senders: Bits,
}

/// The first delivery of a message by a receiver, or by any member of its consumer group.
struct Delivery {
    id: Id,
    sender: Node,
    sent_ns: u64,
    time_ns: u64,
}

impl Queued {
    /// The messages that may be waiting when a run ends at `end_ns`, some time after it has stopped the senders.
    pub(crate) fn after_drain(end_ns: u64, stopped: &StoppedSenders, monitor: &LogMonitor, ledger: &Ledger) -> Self {
        let owed_from = ledger.owed_from();
        let mut queued = Self::default();
        // By sender: the highest id that was delivered, and the time of the latest delivery.
        let mut reached: BTreeMap<Node, (usize, u64)> = BTreeMap::new();
        for receiver in receivers(ledger) {
            let deliveries = first_deliveries(receiver, u64::MAX, ledger, &owed_from);
            if deliveries.last().is_some_and(|last| end_ns < monitor.idle_from_ns(last.time_ns)) {
                queued.add_backlog(receiver, ledger);
            }
            for delivery in deliveries {
                let (id, time_ns) = reached.entry(delivery.sender).or_default();
                *id = delivery.id.at().max(*id);
                *time_ns = delivery.time_ns.max(*time_ns);
            }
        }

        // A sender may have kept what it sent just before the stop, or what it had not got to while it was still busy.
        let recent_from_ns = stopped.at.time.saturating_sub(monitor.settle_ns);
        for (id, message) in ledger.messages.iter().filter(|(_, message)| stopped.nodes.contains(&message.sender)) {
            let is_recent = owed_from[id.at()].is_some_and(|sent| sent.time > recent_from_ns);
            let is_in_line =
                reached.get(&message.sender).is_some_and(|&(last, time_ns)| last < id.at() && time_ns > recent_from_ns);
            if is_recent || is_in_line {
                queued.in_senders.insert(id.at());
            }
        }
        queued
    }

    /// The messages that are queued at this time. `owed_from` says when each was sent. There are none unless the run
    /// monitored its logs.
    pub(crate) fn at(time_ns: u64, ledger: &Ledger, owed_from: &[Option<Moment>]) -> Self {
        let mut queued = Self::default();
        let Some(monitor) = &ledger.logs.monitor else { return queued };
        let half_ns = monitor.settle_ns / 2;
        let recent_from_ns = time_ns.saturating_sub(half_ns);

        for receiver in receivers(ledger) {
            let deliveries = first_deliveries(receiver, time_ns, ledger, owed_from);
            let (earlier, recent) =
                deliveries.split_at(deliveries.partition_point(|one| one.time_ns <= recent_from_ns));
            let late = recent.iter().filter(|one| one.time_ns.saturating_sub(one.sent_ns) > half_ns).count();
            let is_steady = earlier.last().is_some_and(|last| recent_from_ns - last.time_ns <= half_ns);
            if is_steady && 2 * late > recent.len() {
                queued.add_backlog(receiver, ledger);
            }
        }
        queued
    }

    fn add_backlog(&mut self, receiver: Node, ledger: &Ledger) {
        ledger.consumers.peers(receiver).for_each(|node| _ = self.busy_nodes.insert(node.at()));
    }

    pub(crate) fn has_backlog(&self, node: Node) -> bool {
        self.busy_nodes.contains(node.at())
    }

    pub(crate) fn may_be_in_sender(&self, id: Id) -> bool {
        self.in_senders.contains(id.at())
    }

    /// The same for one group. `ids` maps the group's message ids to those of the whole history.
    pub(crate) fn of_messages(&self, ids: &[Option<Id>]) -> Self {
        Self { busy_nodes: self.busy_nodes.clone(), in_senders: super::in_group(&self.in_senders, ids) }
    }
}

impl LogMonitor {
    /// When a receiver counts as idle, if it delivers nothing new after this time.
    fn idle_from_ns(&self, delivery_ns: u64) -> u64 {
        delivery_ns.saturating_add(self.settle_ns.saturating_mul(2))
    }

    /// Until when a run that has stopped its senders waits for missing deliveries, in ns.
    pub(crate) fn drain_end_ns(&self, stopped: &StoppedSenders, ledger: &Ledger) -> u64 {
        let owed_from = ledger.owed_from();
        let latest = receivers(ledger).filter_map(|node| first_deliveries(node, u64::MAX, ledger, &owed_from).pop());
        let latest_ns = latest.map(|delivery| delivery.time_ns).max().unwrap_or(0);
        let limit_ns = stopped.at.time.saturating_add(self.settle_ns.saturating_mul(DRAIN_SETTLES_MAX));
        self.idle_from_ns(latest_ns).min(stopped.at.time.saturating_add(limit_ns))
    }
}

/// The nodes that have logged events. The first member of a consumer group stands for all.
fn receivers(ledger: &Ledger) -> impl Iterator<Item = Node> {
    let nodes = ledger.logs.events.iter().map(|(node, _)| node);
    nodes.filter(|node| ledger.consumers.peers(*node).next() == Some(*node))
}

/// The first deliveries of a node and its consumer group until a time, in order.
fn first_deliveries(receiver: Node, until_ns: u64, ledger: &Ledger, owed_from: &[Option<Moment>]) -> Vec<Delivery> {
    let mut all = Vec::new();
    for node in ledger.consumers.peers(receiver) {
        for event in ledger.logs.events.of_node(node).iter().filter(|event| event.at.time <= until_ns) {
            if let EventKind::Deliver(id) = event.kind {
                all.push((event.at.time, id));
            }
        }
    }
    all.sort_by_key(|(time_ns, _)| *time_ns);

    let mut seen = Bits::default();
    let mut deliveries = Vec::new();
    for (time_ns, id) in all {
        if seen.insert(id.at())
            && let Some(sent) = owed_from[id.at()]
        {
            deliveries.push(Delivery { id, sender: ledger.messages.get(id).sender, sent_ns: sent.time, time_ns });
        }
    }
    deliveries
}
