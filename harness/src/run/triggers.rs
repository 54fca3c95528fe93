//! Holds the entries of the plan that wait for the next event of some kind. Each wait has a time limit.

use std::collections::BTreeMap;

use temblor_workloads::plan::{Anchor, Behaviour, OPERATIONS_DONE, Plan, READY, STARTS, Seen, WRITE, When};

use super::conductor::Conductor;
use super::schedule::{Schedule, ScheduleEntry};

/// The entries that wait for their events.
#[derive(Debug, Default)]
pub(super) struct Triggers {
    /// The wait of each entry.
    open: BTreeMap<ScheduleEntry, Wait>,
    /// When the last fault that an event has triggered is over, in ns.
    busy_until_ns: u64,
    /// The ids of the faults whose event never came.
    pub untriggered: Vec<u32>,
}

#[derive(Debug)]
struct Wait {
    event: String,
    /// The node at which the event counts; `None` for any.
    node: Option<usize>,
    until_ns: u64,
    delay_ns: u64,
    /// The bursts of packets since the wait began.
    bursts: u32,
}

impl Triggers {
    /// The earliest end of a wait, in ns.
    pub fn next_ns(&self) -> Option<u64> {
        self.open.values().map(|wait| wait.until_ns).min()
    }

    /// Whether some entry waits for a burst of packets.
    pub fn await_packets(&self) -> bool {
        self.open.values().any(|wait| wait.event.starts_with("packets:"))
    }

    /// Whether no entry waits, and the faults that did are over.
    pub fn are_over(&self, now_ns: u64) -> bool {
        self.open.is_empty() && now_ns >= self.busy_until_ns
    }

    /// Schedules the entries that wait for this event at this node.
    pub fn fire(&mut self, event: &str, node: usize, now_ns: u64, plan: &Plan, schedule: &mut Schedule) {
        self.end_waits(now_ns, plan, schedule, |wait| {
            wait.node.is_none_or(|awaited| awaited == node) && wait.event == event
        });
    }

    fn end_waits(&mut self, now_ns: u64, plan: &Plan, schedule: &mut Schedule, is_over: impl Fn(&Wait) -> bool) {
        self.open.retain(|entry, wait| {
            if !is_over(wait) {
                return true;
            }
            let due_ns = now_ns + wait.delay_ns;
            let for_us = if let ScheduleEntry::Fault(at) = entry { plan.faults[*at].for_us } else { None };
            self.busy_until_ns = self.busy_until_ns.max(due_ns + for_us.unwrap_or(0) * 1_000 + 1);
            schedule.push(due_ns, *entry);
            false
        });
    }
}

impl Conductor<'_> {
    /// Lets an entry that has come due wait for its event, if it has to. Returns whether it waits.
    pub(super) fn begin_wait(&mut self, entry: ScheduleEntry) -> bool {
        let Some(When::After(Anchor { seen: Seen::Next { event, node, within_us, .. }, delay_us })) =
            when(self.task.plan, entry)
        else {
            return false;
        };
        if !self.schedule.waited.insert(entry) {
            return false;
        }

        let node = node.as_ref().map(|name| self.cluster().resolve_name(name));
        let until_ns = self.now_ns + within_us * 1_000;
        self.triggers
            .open
            .insert(entry, Wait { event: event.clone(), node, until_ns, delay_ns: delay_us * 1_000, bursts: 0 });
        true
    }

    /// Ends the waits for this event.
    pub(super) fn fire_event(&mut self, event: &str, node: usize) {
        if ![WRITE, STARTS, READY, OPERATIONS_DONE].contains(&event) {
            self.record_step(node, event, 1);
        }
        self.triggers.fire(event, node, self.now_ns, self.task.plan, &mut self.schedule);
    }

    /// Ends the waits for which this burst of packets is the last one.
    pub(super) fn count_burst(&mut self, node: usize) {
        self.triggers
            .open
            .values_mut()
            .filter(|wait| wait.node.is_none_or(|awaited| awaited == node))
            .for_each(|wait| wait.bursts += 1);
        self.end_waits(|wait| Behaviour::parse(&wait.event) == Some(Behaviour::Burst(wait.bursts)));
    }

    /// Ends the wait of the fault with this id, which then never begins.
    pub(super) fn cancel_wait(&mut self, id: u32) {
        let faults = &self.task.plan.faults;
        self.triggers.open.retain(|entry, _| !matches!(entry, ScheduleEntry::Fault(at) if faults[*at].id == id));
    }

    /// Ends the waits for the events that `fits` accepts.
    pub(super) fn trigger_matching_waits(&mut self, node: usize, fits: impl Fn(&str) -> bool) {
        self.end_waits(|wait| wait.node.is_none_or(|awaited| awaited == node) && fits(&wait.event));
    }

    /// Ends the waits that have reached their bounds.
    pub(super) fn end_overdue_waits(&mut self) {
        let now_ns = self.now_ns;
        for (entry, wait) in &self.triggers.open {
            if let ScheduleEntry::Fault(at) = entry
                && wait.until_ns <= now_ns
            {
                self.triggers.untriggered.push(self.task.plan.faults[*at].id);
            }
        }
        self.end_waits(|wait| wait.until_ns <= now_ns);
    }

    /// Gives the waiting entries back to the schedule, which is about to drop and count them.
    pub(super) fn cancel_trigger_waits(&mut self) {
        self.end_waits(|_| true);
    }

    fn end_waits(&mut self, is_over: impl Fn(&Wait) -> bool) {
        self.triggers.end_waits(self.now_ns, self.task.plan, &mut self.schedule, is_over);
    }
}

fn when(plan: &Plan, entry: ScheduleEntry) -> Option<&When> {
    match entry {
        ScheduleEntry::Operation(at) => Some(&plan.operations[at].when),
        ScheduleEntry::Fault(at) => Some(&plan.faults[at].when),
        _ => None,
    }
}
