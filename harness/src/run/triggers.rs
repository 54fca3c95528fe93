//! Holds the entries of the plan that wait for the next event of some kind. Each wait has a time limit.
//!
//! When such an entry comes due, the conductor calls `begin_wait`, which holds it back. Its event moves it back to the
//! schedule, from which it comes due a second time, and then runs.

use std::collections::BTreeMap;

use temblor_workloads::plan::{Anchor, Behaviour, Call, Plan, Seen, When};

use super::nodes::Nodes;
use super::schedule::{Schedule, ScheduleEntry};
use super::state::Run;
use crate::host::pattern::contains;
use crate::testbed::disk::served::is_meant;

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
    pub(super) fn next_ns(&self) -> Option<u64> {
        self.waits.values().map(|wait| wait.until_ns).min()
    }

    /// Whether some entry waits for a burst of packets.
    pub(crate) fn awaits_packets(&self) -> bool {
        self.waits.values().any(|wait| wait.event.starts_with("packets:"))
    }

    /// Whether no entry waits, and the faults that did are over.
    pub(crate) fn are_over(&self, now_ns: u64) -> bool {
        self.waits.is_empty() && now_ns >= self.busy_until_ns
    }

    /// Schedules the entries that wait for this event at this node.
    pub(crate) fn fire(&mut self, event: &str, node: usize, now_ns: u64, plan: &Plan, schedule: &mut Schedule) {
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

    /// Lets an entry that has come due wait for its event, if it has to. Returns whether it waits.
    pub(crate) fn begin_wait(
        &mut self,
        entry: ScheduleEntry,
        run: &Run<'_>,
        nodes: &Nodes,
        schedule: &mut Schedule,
    ) -> bool {
        let Some(When::After(Anchor { seen: Seen::Next { event, node, within_us, .. }, delay_us })) =
            timing_of(run.task.plan, entry)
        else {
            return false;
        };

        // The entry has already waited if it comes due for the second time.
        if !schedule.waited.insert(entry) {
            return false;
        }

        let node = node.as_ref().map(|name| nodes.resolve_name(name, run));
        let until_ns = run.now_ns + within_us * 1_000;
        self.waits.insert(entry, Wait { event: event.clone(), node, until_ns, delay_ns: delay_us * 1_000, bursts: 0 });
        true
    }

    /// Counts a burst of packets at a node, and ends the waits for the n-th burst that it completes.
    pub(crate) fn count_burst(&mut self, node: usize, run: &Run<'_>, schedule: &mut Schedule) {
        self.waits
            .values_mut()
            .filter(|wait| wait.node.is_none_or(|awaited| awaited == node))
            .for_each(|wait| wait.bursts += 1);
        self.end_waits(run.now_ns, run.task.plan, schedule, |wait| {
            Behaviour::parse(&wait.event) == Some(Behaviour::Burst(wait.bursts))
        });
    }

    /// Ends the wait of the fault with this id, which then never begins.
    pub(crate) fn cancel_wait(&mut self, id: u32, run: &Run<'_>) {
        let faults = &run.task.plan.faults;
        self.waits.retain(|entry, _| !matches!(entry, ScheduleEntry::Fault(at) if faults[*at].id == id));
    }

    /// Ends the waits for the events that `is_awaited` accepts.
    fn trigger_matching_waits(
        &mut self,
        node: usize,
        is_awaited: impl Fn(&str) -> bool,
        run: &Run<'_>,
        schedule: &mut Schedule,
    ) {
        self.end_waits(run.now_ns, run.task.plan, schedule, |wait| {
            wait.node.is_none_or(|awaited| awaited == node) && is_awaited(&wait.event)
        });
    }

    /// Ends the waits whose time is up, and records the faults that now begin without their event.
    pub(crate) fn end_overdue_waits(&mut self, run: &Run<'_>, schedule: &mut Schedule) {
        let now_ns = run.now_ns;
        for (entry, wait) in &self.waits {
            if let ScheduleEntry::Fault(at) = entry
                && wait.until_ns <= now_ns
            {
                self.untriggered.push(run.task.plan.faults[*at].id);
            }
        }
        self.end_waits(run.now_ns, run.task.plan, schedule, |wait| wait.until_ns <= now_ns);
    }

    /// Gives the waiting entries back to the schedule, which is about to drop and count them.
    pub(crate) fn cancel_all_waits(&mut self, run: &Run<'_>, schedule: &mut Schedule) {
        self.end_waits(run.now_ns, run.task.plan, schedule, |_| true);
    }

    /// Ends the waits for a log line, which they name by its template or by a part of it.
    pub(crate) fn fire_for_line(
        &mut self,
        node: usize,
        line: &str,
        template: &str,
        run: &Run<'_>,
        schedule: &mut Schedule,
    ) {
        let is_awaited = |event: &str| matches!(Behaviour::parse(event), Some(Behaviour::Logs(text)) if text == template || contains(line, text));
        self.trigger_matching_waits(node, is_awaited, run, schedule);
    }

    /// Ends the waits for this disk call on this file.
    pub(crate) fn fire_for_disk_call(
        &mut self,
        node: usize,
        call: Call,
        path: &str,
        run: &Run<'_>,
        schedule: &mut Schedule,
    ) {
        let is_awaited = |event: &str| matches!(Behaviour::parse(event), Some(Behaviour::Calls(awaited, file)) if awaited == call && is_meant(file, path));
        self.trigger_matching_waits(node, is_awaited, run, schedule);
    }
}

fn timing_of(plan: &Plan, entry: ScheduleEntry) -> Option<&When> {
    match entry {
        ScheduleEntry::Operation(at) => Some(&plan.operations[at].when),
        ScheduleEntry::Fault(at) => Some(&plan.faults[at].when),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::run::fixture::{Fixture, MS};

    /// A run whose only fault waits for 100 ms at most, for a snapshot at n2.
    fn waiting() -> (Triggers, Fixture) {
        let next = json!({ "event": "snapshot", "node": "n2", "from_us": 0, "within_us": 100_000 });
        let fault = json!({ "id": 7, "when": { "after": { "seen": { "next": next } } }, "fault": { "kill": { "node": "n1" } } });
        let mut fixture =
            Fixture::with_plan(Plan { faults: vec![serde_json::from_value(fault).unwrap()], ..Plan::default() });
        let mut triggers = Triggers::default();
        assert!(triggers.begin_wait(ScheduleEntry::Fault(0), &fixture.run, &fixture.nodes, &mut fixture.schedule));
        (triggers, fixture)
    }

    #[test]
    fn only_the_awaited_event_at_the_awaited_node_ends_a_wait() {
        let (mut triggers, Fixture { run, mut schedule, .. }) = waiting();
        triggers.fire("snapshot", 0, MS, run.task.plan, &mut schedule);
        triggers.fire("leader", 1, MS, run.task.plan, &mut schedule);
        assert_eq!(triggers.next_ns(), Some(100 * MS));

        triggers.fire("snapshot", 1, MS, run.task.plan, &mut schedule);
        assert_eq!(triggers.next_ns(), None);
        assert!(triggers.untriggered.is_empty());
    }

    #[test]
    fn a_fault_whose_event_never_comes_is_listed() {
        let (mut triggers, Fixture { mut run, mut schedule, .. }) = waiting();
        run.now_ns = 100 * MS;
        triggers.end_overdue_waits(&run, &mut schedule);
        assert_eq!(triggers.untriggered, [7]);
    }
}
