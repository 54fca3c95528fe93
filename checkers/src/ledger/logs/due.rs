//! Decides which messages were sent early enough to have arrived by the end.
//!
//! A message is due once it has had `settle` without faults. Those from before the heal are always due. Only a due
//! message is a violation if it is missing.
//!
//! These methods run at the end of a history, and read the events and sends in `Ledger::logs`.

use std::collections::BTreeMap;

use super::events::EventKind;
use super::monitor::{Demand, LogMonitor};
use super::queued::Queued;
use crate::ledger::Ledger;
use crate::ledger::bits::Bits;
use crate::ledger::faults::Moment;
use crate::ledger::messages::{Id, MessageFlag};
use crate::ledger::streams::Reporting;
use crate::op::Node;

/// For at most this long, in ns, a demand waits for every message that is sent, so that each group gets a fresh one.
const WINDOW_MAX_NS: u64 = 1_000_000_000;

impl LogMonitor {
    /// The end of the first part of a demand, in which it waits for every message that is sent, in ns.
    pub(crate) fn window_end_ns(&self, demand: Demand) -> u64 {
        demand.began.time.saturating_add(WINDOW_MAX_NS.min(self.settle_ns / 4))
    }
}

impl Ledger {
    /// The due messages of a history that ends at `last`; `None` if the user says that all are.
    pub(crate) fn due_messages(&self, last: Moment) -> Option<Bits> {
        let heal = self.applied.heal.filter(|_| !self.logs.summary.settled)?;
        let owed_from = self.owed_from();

        // If the run monitored its logs, the messages from after the heal are due too, up to this time.
        let due_by_ns = self.logs.monitor.as_ref().map(|monitor| {
            let demand = monitor.demand;
            let by_age_ns = monitor.end_of_load(last).time.saturating_sub(monitor.settle_ns);
            // While the demand lasts, show what would be missing if it had had its whole time.
            let running_demand = demand.filter(|demand| demand.ended.is_none());
            by_age_ns.max(running_demand.map_or(0, |demand| self.awaited_until_ns(monitor, demand, &owed_from)))
        });

        let mut due = Bits::default();
        for (at, since) in owed_from.iter().enumerate() {
            if since.is_some_and(|since| since.index < heal || Some(since.time) <= due_by_ns) {
                due.insert(at);
            }
        }

        // A sender's line may arrive late. So if one of its messages is due, its earlier ones are too.
        for (_, stream) in self.streams().filter(|(_, stream)| stream.reporting == Reporting::Reports) {
            let is_due_by_log = |rank: &u32| {
                let id = stream.at(*rank);
                due.contains(id.at()) && !self.messages.get(id).is(MessageFlag::Invoked)
            };
            for id in (0..(0..stream.len()).rfind(is_due_by_log).unwrap_or(0)).map(|rank| stream.at(rank)) {
                // The system may have taken an earlier message later, which its acknowledgement shows.
                if self.logs.sends.acknowledgement(id).is_none() {
                    due.insert(id.at());
                }
            }
        }

        // Once the senders are stopped, the run waits for all that the system has acknowledged.
        if self.logs.monitor.as_ref().is_some_and(|monitor| monitor.stopped_senders.is_some()) {
            for (id, _) in self.messages.iter().filter(|(id, _)| self.logs.sends.acknowledgement(*id).is_some()) {
                due.insert(id.at());
            }
        }
        Some(due)
    }

    /// The messages that were waiting for their turn when the demand ended, in a history that ends at `last`.
    pub(crate) fn queued_messages(&self, last: Moment) -> Queued {
        let Some(monitor @ LogMonitor { demand: Some(demand), .. }) = &self.logs.monitor else {
            return Queued::default();
        };
        let end_ns = demand.ended.unwrap_or(last).time;
        match &monitor.stopped_senders {
            Some(stopped) => Queued::after_drain(end_ns, stopped, monitor, self),
            None => Queued::at(end_ns, self, &self.owed_from()),
        }
    }

    /// By message: the first line that shows that the system has it. That is a delivery or a send. If the log shows the
    /// outcomes of sends, the acknowledgement or else the last attempt counts as the send.
    pub(crate) fn owed_from(&self) -> Vec<Option<Moment>> {
        let sends = &self.logs.sends;
        let mut first_seen: Vec<Option<Moment>> = vec![None; self.messages.len()];
        for event in self.logs.events.iter().flat_map(|(_, events)| events) {
            let Some(id) = event.kind.message() else { continue };
            let at = match event.kind {
                EventKind::Deliver(_) => event.at,
                _ => sends.acknowledgement(id).or(sends.last_attempt(id)).unwrap_or(event.at),
            };
            if first_seen[id.at()].is_none_or(|first| at.index < first.index) {
                first_seen[id.at()] = Some(at);
            }
        }
        first_seen
    }

    /// The messages that count as broadcast, each with its sender and its time from `owed_from`, in ns.
    pub(crate) fn timed_sends(&self, owed_from: &[Option<Moment>]) -> Vec<(Id, Node, u64)> {
        let sent = self.messages.iter().filter(|(id, _)| self.counts_as_broadcast(*id));
        sent.filter_map(|(id, message)| Some((id, message.sender, owed_from[id.at()]?.time))).collect()
    }

    /// The time of the latest message that a demand waits for, in ns. It waits for those of its window, and for the
    /// first fresh one of each sender.
    pub(crate) fn awaited_until_ns(&self, monitor: &LogMonitor, demand: Demand, owed_from: &[Option<Moment>]) -> u64 {
        let mut first_fresh: BTreeMap<Node, u64> = BTreeMap::new();
        for (_, sender, time_ns) in self.timed_sends(owed_from) {
            if time_ns >= demand.began.time {
                let first = first_fresh.entry(sender).or_insert(time_ns);
                *first = time_ns.min(*first);
            }
        }
        first_fresh.into_values().fold(monitor.window_end_ns(demand), u64::max)
    }
}
