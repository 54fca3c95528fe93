//! Holds the entries of the plan that wait for the next event of some kind. Each wait has a time limit.
//!
//! When such an entry comes due, the conductor calls `begin_wait`, which moves it to `triggers`. Events arrive at
//! `fire_event`, `count_burst` and `trigger_matching_waits`. They move the entry back to the `schedule`, from which it
//! comes due a second time, and then runs.

use std::collections::BTreeMap;

use temblor_workloads::plan::{Anchor, Behaviour, OPERATIONS_DONE, Plan, READY, STARTS, Seen, WRITE, When};

use super::conductor::Conductor;
use super::schedule::{Schedule, ScheduleEntry};

/// The entries that wait for their events.
#[derive(Debug, Default)]
pub(super) struct Triggers {
    /// The wait of each entry.
    waits: BTreeMap<ScheduleEntry, Wait>,
    /// When the entry stops waiting and is scheduled anyway.
    busy_until_ns: u64,
    /// The ids of the faults whose event never came.
    pub untriggered: Vec<u32>,
}

/// The wait of one entry.
#[derive(Debug)]
struct Wait {
    /// The name of the event, such as `leader` or `packets:3`.
    event: String,
    /// The node at which the event counts; `None` for any.
    node: Option<usize>,
    until_ns: u64,
    /// The time from the event until the entry is due.
    delay_ns: u64,
    /// The bursts of packets since the wait began.
    bursts: u32,
}

impl Triggers {
    /// The earliest end of a wait, in ns.
    pub fn next_ns(&self) -> Option<u64> {
        self.waits.values().map(|wait| wait.until_ns).min()
    }

    /// Whether some entry waits for a burst of packets.
    pub fn awaits_packets(&self) -> bool {
        self.waits.values().any(|wait| wait.event.starts_with("packets:"))
    }

    /// Whether no entry waits, and the faults that did are over.
    pub fn are_over(&self, now_ns: u64) -> bool {
        self.waits.is_empty() && now_ns >= self.busy_until_ns
    }

    /// Schedules the entries that wait for this event at this node.
    pub fn fire(&mut self, event: &str, node: usize, now_ns: u64, plan: &Plan, schedule: &mut Schedule) {
        self.end_waits(now_ns, plan, schedule, |wait| {
            wait.node.is_none_or(|awaited| awaited == node) && wait.event == event
        });
    }

    /// Moves the entries whose wait `is_over` back to the schedule, each after its delay.
    fn end_waits(&mut self, now_ns: u64, plan: &Plan, schedule: &mut Schedule, is_over: impl Fn(&Wait) -> bool) {
        self.waits.retain(|entry, wait| {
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
            timing_of(self.task.plan, entry)
        else {
            return false;
        };

        // The entry has already waited if it comes due for the second time.
        if !self.schedule.waited.insert(entry) {
            return false;
        }

        let node = node.as_ref().map(|name| self.cluster().resolve_name(name));
        let until_ns = self.now_ns + within_us * 1_000;
        self.triggers
            .waits
            .insert(entry, Wait { event: event.clone(), node, until_ns, delay_ns: delay_us * 1_000, bursts: 0 });
        true
    }

    /// Ends the waits for this event.
    pub(super) fn fire_event(&mut self, event: &str, node: usize) {
        // Record the event as a step at which a search can strike, unless every run has it.
        if ![WRITE, STARTS, READY, OPERATIONS_DONE].contains(&event) {
            self.record_step(node, event, 1);
        }
        self.triggers.fire(event, node, self.now_ns, self.task.plan, &mut self.schedule);
    }

    /// Counts a burst of packets at a node, and ends the waits for the n-th burst that it completes.
    pub(super) fn count_burst(&mut self, node: usize) {
        self.triggers
            .waits
            .values_mut()
            .filter(|wait| wait.node.is_none_or(|awaited| awaited == node))
            .for_each(|wait| wait.bursts += 1);
        self.end_waits(|wait| Behaviour::parse(&wait.event) == Some(Behaviour::Burst(wait.bursts)));
    }

    /// Ends the wait of the fault with this id, which then never begins.
    pub(super) fn cancel_wait(&mut self, id: u32) {
        let faults = &self.task.plan.faults;
        self.triggers.waits.retain(|entry, _| !matches!(entry, ScheduleEntry::Fault(at) if faults[*at].id == id));
    }

    /// Ends the waits for the events that `is_awaited` accepts.
    pub(super) fn trigger_matching_waits(&mut self, node: usize, is_awaited: impl Fn(&str) -> bool) {
        self.end_waits(|wait| wait.node.is_none_or(|awaited| awaited == node) && is_awaited(&wait.event));
    }

    /// Ends the waits whose time is up, and records the faults that now begin without their event.
    pub(super) fn end_overdue_waits(&mut self) {
        let now_ns = self.now_ns;
        for (entry, wait) in &self.triggers.waits {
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

fn timing_of(plan: &Plan, entry: ScheduleEntry) -> Option<&When> {
    match entry {
        ScheduleEntry::Operation(at) => Some(&plan.operations[at].when),
        ScheduleEntry::Fault(at) => Some(&plan.faults[at].when),
        _ => None,
    }
}
