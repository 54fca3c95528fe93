//! Decides whether a message that came long after a fault-free period had only waited for its turn.
//!
//! A queue with priorities holds a job back for as long as more urgent ones come in. But a job that only a restart
//! frees was stuck.

use std::collections::{BTreeMap, BTreeSet};

use super::{Period, SentMessage, Traffic};
use crate::op::Node;

/// Why a message came late.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Delay {
    /// The receiver was busy with other messages.
    Backlog,
    /// The receiver was busy, but the message only came after another fault, which may have freed it.
    Unclear,
}

/// What the receivers did in the last `settle` of a period.
pub(super) struct Progress<'a> {
    /// By receiver that delivered new messages: the groups in which it did, and still fell further behind.
    overloaded_groups: BTreeMap<Node, BTreeSet<Option<&'a str>>>,
    /// When the next fault began, in ns.
    next_fault_ns: u64,
}

impl<'a> Progress<'a> {
    pub(super) fn of(traffic: &Traffic<'a>, receivers: &[Node], period: &Period) -> Self {
        let settle_ns = traffic.monitor.settle_ns;
        let last_settle = period.times.end.saturating_sub(settle_ns)..period.times.end;
        let settle_before = last_settle.start.saturating_sub(settle_ns)..last_settle.start;

        let mut overloaded_groups = BTreeMap::new();
        for &node in receivers {
            let mut served = BTreeSet::new();
            let mut waiting: BTreeMap<Option<&str>, u64> = BTreeMap::new();
            for message in &traffic.sent {
                let Some(delivery) = traffic.delivery(node, message.id) else { continue };
                if last_settle.contains(&delivery.time) {
                    served.insert(message.group);
                } else if delivery.time >= period.times.end && settle_before.contains(&message.time_ns) {
                    *waiting.entry(message.group).or_default() += 1;
                }
            }
            if !served.is_empty() {
                // A single message is no backlog.
                served.retain(|group| waiting.get(group).is_some_and(|count| *count > 1));
                overloaded_groups.insert(node, served);
            }
        }

        let beginnings_ns = traffic.end.ledger.faults.all().map(|fault| fault.began.time);
        let next_fault_ns = beginnings_ns.filter(|time_ns| *time_ns > period.times.start).min().unwrap_or(u64::MAX);
        Self { overloaded_groups, next_fault_ns }
    }

    /// Why a node delivered a message only after the period. `None` if it was idle, if it never did, or if the sender
    /// is a peer, whose messages go through no queue.
    pub(super) fn delay(&self, traffic: &Traffic<'a>, node: Node, message: &SentMessage<'a>) -> Option<Delay> {
        if traffic.end.ledger.is_receiver(message.sender) {
            return None;
        }
        let overloaded_groups = self.overloaded_groups.get(&node)?;
        let delivery = traffic.delivery(node, message.id)?;

        let has_awaited_stop =
            traffic.monitor.stopped_senders.as_ref().is_some_and(|stop| stop.at.time < delivery.time);
        if delivery.time < self.next_fault_ns || has_awaited_stop || overloaded_groups.contains(&message.group) {
            Some(Delay::Backlog)
        } else {
            Some(Delay::Unclear)
        }
    }
}
