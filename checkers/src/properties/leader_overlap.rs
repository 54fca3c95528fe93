//! One leader at a time: no two nodes of a group lead together for longer than a bound.
//!
//! This is what a lease promises (Gray and Cheriton 1989), and it needs no terms. Raft does not promise it, since a
//! leader that is cut off keeps its claim. So it is judged only if it is promised.
//!
//! A node leads during its [`Tenure`]. If nodes report a leader's work, that decides instead, and a node leads from the
//! first to the last work of a [`WorkPeriod`]. A node that is paused or stalled does not lead, and gets the whole bound
//! once it resumes.

use std::collections::BTreeMap;
use std::ops::Range;

use super::fault_free_periods::hidden_by_buffer;
use super::final_leader::lacks_steps_down_pattern;
use crate::ledger::Ledger;
use crate::ledger::faults::{Moment, RecordedFault};
use crate::ledger::logs::LEADER;
use crate::ledger::logs::monitor::LogMonitor;
use crate::ledger::tenures::{Tenure, WorkPeriod};
use crate::logs::FLUSH_HINT;
use crate::op::Node;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, Property, RunEnd};
use crate::tally::ViolationKind;
use crate::text::{seconds, shortened};

const NAME: &str = "one-leader-at-a-time";
const WORKS: &str = "works";
const NO_CLOCK: &str = "log files have no common clock, so they don't show who led at the same time (to use their \
                        timestamps, add --clock-skew with the most by which the clocks differ)";

struct OneLeaderAtATime;

/// A time in which a node led and was running.
#[derive(Clone)]
struct Activity {
    node: Node,
    /// The period, in ns.
    times: Range<u64>,
    /// The time until which the node led even if its log has lost lines.
    certain_until_ns: u64,
    /// The claim or work that shows that the node led.
    began: Moment,
    /// The line that ends the tenure.
    ended: Option<Moment>,
    /// The node's reports of a leader's work. Empty if the activity is part of a tenure.
    works: Vec<Moment>,
}

impl Activity {
    /// Whether the activity comes from reports of work, rather than from a tenure.
    fn is_work(&self) -> bool {
        !self.works.is_empty()
    }
}

/// Two activities at the same time. `second` began later.
struct Overlap<'a> {
    group: Option<&'a str>,
    first: &'a Activity,
    second: &'a Activity,
}

/// The allowed overlap, and the periods that don't count towards it. All times are in ns.
struct Excuses {
    /// How long two nodes may lead together.
    bound_ns: u64,
    /// By node, in order: when it was paused or stalled.
    suspensions: BTreeMap<Node, Vec<Range<u64>>>,
    /// When the host was too busy for times to be reliable.
    busy_host_times: Vec<Range<u64>>,
    /// The faults of clocks that the system does not claim to survive, with the time to recover from each.
    wrong_clocks: Vec<Range<u64>>,
}

/// A checker of one leader at a time.
pub(crate) fn one_leader_at_a_time() -> Box<dyn Property> {
    Box::new(OneLeaderAtATime)
}

impl Property for OneLeaderAtATime {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let ledger = end.ledger;
        let mut finding = Finding::empty();
        if !end.promises.contains_key(NAME) {
            return finding;
        }
        if ledger.clock_skew_ns().is_none() {
            return finding.unknown_if_held(Some(NO_CLOCK));
        }

        let excuses = Excuses::new(end);
        for (group, activities) in activities_by_group(&excuses, end) {
            // Each change of the leader tests the property, unless all activities are periods of work that are too
            // short to overlap for longer than the bound.
            if activities
                .iter()
                .any(|activity| !activity.is_work() || activity.times.end - activity.times.start > excuses.bound_ns)
            {
                finding.exercised +=
                    activities.array_windows().filter(|[first, second]| first.node != second.node).count() as u64;
            }

            // Sweep through the activities, and compare each with those of other nodes that have not ended yet.
            let mut ongoing: Vec<&Activity> = Vec::new();
            for second in &activities {
                ongoing.retain(|first| first.times.end > second.times.start);
                for first in ongoing.iter().filter(|first| first.node != second.node) {
                    finding = Overlap { group, first, second }.add_to(&excuses, finding, end);
                }
                ongoing.push(second);
            }
        }

        let buffered =
            end.processes.iter().find(|node| ledger.logs.declares_at(LEADER, **node) && ledger.is_buffered(**node));
        let lacks_work = ledger.logs.declares(WORKS) && ledger.tenures.work_periods.is_empty();
        let hidden = buffered
            .map(|node| format!("{} buffers its log, so nothing shows when it led ({FLUSH_HINT})", end.name(*node)));
        hidden_by_buffer(finding, hidden, end)
            .in_doubt_if_held(assumed_step_down_doubt(end))
            .unknown_if_held(lacks_work.then_some("no log line matched the `works` pattern"))
            .unknown_if_violated(ledger.logs.skipped(LEADER))
            .unknown_if_violated(ledger.logs.unordered(LEADER))
    }
}

/// Why work periods may have been split wrongly: a node claimed to lead again after another had worked, and never
/// stepped down.
fn assumed_step_down_doubt(end: &HistoryEnd<'_>) -> Option<String> {
    let work_periods = &end.ledger.tenures.work_periods;
    let has_rival = |[period, next]: &&[WorkPeriod; 2]| period.node != next.node && period.group == next.group;
    let [work_period, _] = work_periods.array_windows().filter(has_rival).find(|[period, _]| period.is_end_assumed)?;
    Some(format!("{} claimed to lead again, and nothing shows whether it had stepped down", end.name(work_period.node)))
}

/// The activities of each group, in the order of their beginnings.
fn activities_by_group<'a>(excuses: &Excuses, end: &HistoryEnd<'a>) -> BTreeMap<Option<&'a str>, Vec<Activity>> {
    let ledger = end.ledger;
    let mut groups: BTreeMap<Option<&str>, Vec<Activity>> = BTreeMap::new();
    for work_period in &ledger.tenures.work_periods {
        groups.entry(work_period.group.as_deref()).or_default().extend(activities_of_work_period(work_period, excuses));
    }

    for tenure in ledger.tenures.all.iter().filter(|tenure| !ledger.logs.declares_at(WORKS, tenure.node)) {
        let activities = groups.entry(tenure.group.as_deref()).or_default();
        if activities.first().is_none_or(|activity| !activity.is_work()) {
            activities.extend(activities_of_tenure(tenure, excuses, end));
        }
    }

    for activities in groups.values_mut() {
        activities.sort_by_key(|activity| (activity.times.start, activity.began.index));
    }
    groups
}

/// The parts of a tenure between the suspensions of its node.
fn activities_of_tenure(tenure: &Tenure, excuses: &Excuses, end: &HistoryEnd<'_>) -> Vec<Activity> {
    let node = tenure.node;
    let ended_ns = tenure.ended_ns().min(end.last.time);
    let certain_until_ns = certain_end_ns(tenure, end).min(ended_ns);
    let activity =
        |times| Activity { node, times, certain_until_ns, began: tenure.began, ended: tenure.ended, works: Vec::new() };

    let mut activities = Vec::new();
    let mut from_ns = tenure.began.time;
    for suspension in excuses.suspensions_of(node, &(from_ns..ended_ns)) {
        activities.push(Activity { ended: None, ..activity(from_ns..suspension.start.max(from_ns)) });
        from_ns = from_ns.max(suspension.end);
    }
    if from_ns <= ended_ns {
        activities.push(activity(from_ns..ended_ns));
    }
    activities
}

/// The time until which a node led even if its log has lost lines.
fn certain_end_ns(tenure: &Tenure, end: &HistoryEnd<'_>) -> u64 {
    let logs = &end.ledger.logs;
    if logs.gaps.segment(tenure.node, tenure.ended.map_or(u64::MAX, |at| at.index)) > tenure.last_claim.index {
        return tenure.last_claim.time;
    }
    match logs.summary.last_lines_ns.get(end.name(tenure.node)) {
        // A leader that crashes logs no step-down, and log files don't show crashes.
        Some(last_line_ns) if tenure.ended.is_none() && !logs.summary.settled => *last_line_ns,
        None if may_lack_end(tenure, end.ledger) => tenure.last_claim.time,
        _ => u64::MAX,
    }
}

/// Whether the line in which a leader stepped down may be lost.
fn may_lack_end(tenure: &Tenure, ledger: &Ledger) -> bool {
    let has_no_line = tenure.ended_with_program || tenure.ended.is_none();
    let is_logged = ledger.logs.declares_at(LEADER, tenure.node);
    // The bound allows for the delay of a logger on a timer.
    let has_timer = ledger.habits(tenure.node).delay_ns.is_some();
    is_logged && has_no_line && !has_timer && ledger.may_lack_lines_after(tenure.node, tenure.last_claim.index)
}

/// The parts of a work period between the suspensions of its node. Each ends with its last work.
fn activities_of_work_period(work_period: &WorkPeriod, excuses: &Excuses) -> Vec<Activity> {
    let mut activities: Vec<Activity> = Vec::new();
    for &work in &work_period.works {
        let since_ns = activities.last().map_or(work.time, |activity| activity.times.end);
        let suspensions = excuses.suspensions_of(work_period.node, &(since_ns..work.time));
        let resumed_ns = suspensions.map(|suspension| suspension.end.min(work.time)).max();

        // The first work begins an activity, and so does the first one after each suspension.
        if activities.is_empty() || resumed_ns.is_some() {
            let times = resumed_ns.unwrap_or(work.time)..work.time;
            activities.push(Activity {
                node: work_period.node,
                times,
                certain_until_ns: u64::MAX,
                began: work,
                ended: None,
                works: Vec::new(),
            });
        }
        let activity = activities.last_mut().expect("there is one now");
        activity.times.end = work.time;
        activity.works.push(work);
    }
    activities
}

impl Overlap<'_> {
    /// Adds this overlap to `finding`: as a violation, or as a reason why the result is unknown or untested.
    fn add_to(&self, excuses: &Excuses, mut finding: Finding, end: &HistoryEnd<'_>) -> Finding {
        let ledger = end.ledger;
        let nodes = [self.first.node, self.second.node];
        let times = self.times();
        let certain_times = times.start..times.end.min(self.first.certain_until_ns).min(self.second.certain_until_ns);
        let is_too_long =
            |times: &Range<u64>, excused: &[&[Range<u64>]]| length_without(times, excused) > excuses.bound_ns;
        if !is_too_long(&times, &[]) || nodes.iter().any(|node| ledger.is_buffered(*node)) {
            return finding;
        }

        let proof = self.proof(excuses.bound_ns, end);
        let doubted = |why: &str| Some(format!("{}, but {why}", proof.sentence));

        // Take the excuses out one by one. The overlap is a violation only if it is still too long without them all.
        if !self.first.is_work() && nodes.iter().any(|node| lacks_steps_down_pattern(*node, ledger)) {
            finding.unknown_if_held(doubted("the log has no `steps-down` pattern"))
        } else if !is_too_long(&times, &[&excuses.wrong_clocks]) {
            finding.untested_if_held(doubted("a clock was wrong, which the system does not claim to survive"))
        } else if !is_too_long(&times, &[&excuses.wrong_clocks, &excuses.busy_host_times]) {
            finding.unknown_if_held(doubted("the host was busy"))
        } else if !is_too_long(&certain_times, &[&excuses.wrong_clocks, &excuses.busy_host_times]) {
            finding.unknown_if_held(doubted(self.why_end_is_uncertain(ledger)))
        } else {
            finding.tally.add(None, ViolationKind::Independent, times.start, || proof);
            finding
        }
    }

    /// Why one of the nodes may have stopped leading earlier.
    fn why_end_is_uncertain(&self, ledger: &Ledger) -> &'static str {
        if [self.first, self.second]
            .iter()
            .any(|activity| ledger.logs.gaps.is_after(activity.node, activity.began.index))
        {
            "a step-down may be among the missing lines of a log"
        } else if ledger.logs.summary.of_files {
            "the log of one ends earlier (if that node crashed, list it in --crashed; if it ran on, add --settled)"
        } else {
            "a log may lack its last lines (if they are written at once, set `flushed = true`)"
        }
    }

    /// The period in which both nodes led, in ns.
    fn times(&self) -> Range<u64> {
        self.second.times.start..self.first.times.end.min(self.second.times.end)
    }

    fn proof(&self, bound_ns: u64, end: &HistoryEnd<'_>) -> Proof {
        let Self { group, first, second } = *self;
        let times = self.times();
        let verb = if first.is_work() { "worked as leaders" } else { "led" };
        let fact = |activity: &Activity| match activity.times.start > activity.began.time {
            true => format!("it still leads when it resumes at {}", seconds(activity.times.start)),
            false => "it leads from here on".to_owned(),
        };
        let mut facts = vec![(first.began, fact(first)), (second.began, fact(second))];

        let ends_first = if first.times.end <= second.times.end { first } else { second };
        let too_late = format!("both have led until here, but may only overlap for {}", seconds(bound_ns));
        if first.is_work() {
            // The witness ends as soon as the bound is exceeded, so that later faults are no suspects.
            let late_work = |activity: &Activity| {
                activity.works.iter().copied().find(|work| work.time.saturating_sub(times.start) > bound_ns)
            };
            facts.extend([first, second].into_iter().filter_map(late_work).map(|at| (at, "it still works".to_owned())));
        } else {
            facts.extend(ends_first.ended.map(|at| (at, too_late.clone())));
        }
        facts.sort_by_key(|(at, _)| at.index);
        facts.dedup_by_key(|(at, _)| at.index);

        let mut cited_ops =
            Vec::from_iter(facts.into_iter().map(|(at, fact)| CitedOp::find(OpRef::Line(at.index), fact)));
        if !first.is_work() && times.end == end.last.time && ends_first.ended.is_none() {
            cited_ops.push(end.cite_end(too_late));
        }

        // The order of the two in the history is random, so the sentence names the lower node first.
        let [lower, higher] = [first.node.min(second.node), first.node.max(second.node)].map(|node| end.name(node));
        let group = group.map_or(String::new(), |group| format!(" in group {}", shortened(group)));
        Proof {
            sentence: format!("{lower} and {higher} both {verb}{group} for {}", seconds(times.end - times.start)),
            cited_ops,
            nodes: vec![first.node, second.node],
            messages: Vec::new(),
            shape: "split-brain",
            consequence_of: None,
        }
    }
}

impl Excuses {
    fn new(end: &HistoryEnd<'_>) -> Self {
        let ledger = end.ledger;
        let settle_ns = end.settle_us.map_or(u64::MAX, |us| us.saturating_mul(1_000));
        let is_claimed =
            |fault: &RecordedFault| ledger.guarantees.iter().any(|guarantees| guarantees.survives.contains(&fault.f));

        let mut suspensions: BTreeMap<Node, Vec<Range<u64>>> = BTreeMap::new();
        let mut wrong_clocks = Vec::new();
        for fault in ledger.faults.all_that_affect_time() {
            let times = fault.began.time..fault.ended.map_or(u64::MAX, |at| at.time);
            if fault.suspends() {
                for node in fault.node.iter().chain(&fault.nodes) {
                    suspensions.entry(*node).or_default().push(times.clone());
                }
            } else if fault.may_have_harmed() && !is_claimed(fault) {
                // A lease that a wrong clock has cut short or prolonged may outlast the fault.
                wrong_clocks.push(times.start..times.end.saturating_add(settle_ns));
            }
        }
        for times in suspensions.values_mut() {
            times.sort_by_key(|times| times.start);
        }

        let mut busy_host_times = Vec::from_iter(ledger.service.late.iter().map(|&(from_ns, to_ns)| from_ns..to_ns));
        if let RunEnd::Late { .. } = end.close {
            busy_host_times.push(ledger.service.last_heal().map_or(0, |heal| heal.time)..u64::MAX);
        }
        // A logger on a timer makes a tenure seem to end later than it did.
        let delay_ns = ledger.logs.monitor.as_ref().map_or(0, LogMonitor::longest_delay_ns);
        Self {
            bound_ns: ledger
                .leader_overlap_ns()
                .saturating_add(delay_ns)
                .saturating_add(ledger.clock_skew_ns().unwrap_or(0)),
            suspensions,
            busy_host_times,
            wrong_clocks,
        }
    }

    /// The suspensions of a node that touch these times, in order.
    fn suspensions_of(&self, node: Node, times: &Range<u64>) -> impl Iterator<Item = &Range<u64>> + use<'_> {
        let Range { start, end } = *times;
        let all = self.suspensions.get(&node).into_iter().flatten();
        all.take_while(move |suspension| suspension.start < end).filter(move |suspension| start < suspension.end)
    }
}

/// The length of some times, without the parts that are excused.
fn length_without(times: &Range<u64>, excused: &[&[Range<u64>]]) -> u64 {
    let mut excused = Vec::from_iter(excused.iter().copied().flatten().filter(|part| part.start < times.end));
    excused.sort_by_key(|part| part.start);

    let mut length = 0;
    let mut from = times.start;
    for part in excused {
        length += part.start.saturating_sub(from);
        from = from.max(part.end);
    }
    length + times.end.saturating_sub(from)
}
