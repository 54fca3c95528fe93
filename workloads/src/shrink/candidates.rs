//! Builds the [`Candidate`]s for shrinking a failing plan on real processes.
//!
//! As in delta debugging, the caller divides the plan's scenes, faults or requests into `parts`, which are ranges of
//! indices. Candidates keep only one part, or omit one. [`without_dangling_entries`] then drops whatever depended on
//! the removed entries.

use std::collections::BTreeSet;
use std::ops::Range;

use super::removal::{keep_faults, without_dangling_entries};
use super::time::{cut_period, describe_period, keep_period, period_of_scenes};
use crate::chance::mix;
use crate::faults::name_of;
use crate::plan::{Ask, Fault, Kind, Operation, Plan};
use crate::workloads;

/// The most faults that the description of a candidate names.
const NAMED_MAX: usize = 3;
/// The most bodies of a plan in which single ones are made smaller.
const BODIES_MAX: usize = 12;

/// A smaller plan that may still fail, with a few words for the progress display.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// How the candidate differs from the smallest plan so far, in a few words.
    pub what: String,
    /// The plan.
    pub plan: Plan,
    /// Lower ones are preferred: those with fewer faults, then earlier ones. Runs of the same plan, under other seeds,
    /// have the same rank.
    pub rank: usize,
}

impl Candidate {
    /// A candidate of the first rank.
    pub fn new(what: impl Into<String>, plan: Plan) -> Self {
        Self { what: what.into(), plan, rank: 0 }
    }

    /// A candidate that is described by the faults that it has left.
    pub(super) fn with_faults(plan: Plan) -> Self {
        Self::new(format!("only {}", describe_faults(&plan.faults)), plan)
    }
}

/// Each part of the scenes alone, and then the plan without each part. Later parts come first.
pub(super) fn fewer_scenes(plan: &Plan, parts: &[Range<usize>]) -> Vec<Candidate> {
    if parts.len() <= 1 {
        return Vec::new();
    }

    let times = parts.iter().rev().map(|part| period_of_scenes(plan, part.clone()));
    let mut candidates = Vec::new();
    for time in times.clone() {
        candidates.push(Candidate::new(format!("only {}", describe_period(plan, &time)), keep_period(plan, time)));
    }
    for time in times {
        candidates.push(Candidate::new(format!("without {}", describe_period(plan, &time)), cut_period(plan, time)));
    }
    candidates
}

/// The plan with no faults, with each part of them alone, and without each part.
pub(super) fn fewer_faults(plan: &Plan, parts: &[Range<usize>]) -> Vec<Candidate> {
    // Many failures need no fault at all, only some luck.
    let mut candidates = vec![Candidate::new("no faults", keep_faults(plan, &BTreeSet::new()))];

    for part in parts.iter().rev() {
        let ids = plan.faults[part.clone()].iter().map(|fault| fault.id).collect();
        candidates.push(Candidate::with_faults(keep_faults(plan, &ids)));
    }

    for part in parts {
        let mut smaller = plan.clone();
        let removed: Vec<Fault> = smaller.faults.drain(part.clone()).collect();
        candidates
            .push(Candidate::new(format!("without {}", describe_faults(&removed)), without_dangling_entries(smaller)));
    }
    candidates
}

/// The plan with a tenth of the requests, if it has many.
pub(super) fn with_tenth_of_requests(plan: &Plan) -> Option<Candidate> {
    (plan.operations.len() >= 50).then(|| thin_requests(plan, 10))
}

/// Keeps about one in `divisor` requests, and all that begin a long-running task such as a watcher.
fn thin_requests(plan: &Plan, divisor: usize) -> Candidate {
    // A hash selects them. Requests often take turns, so keeping every n-th would keep those of one node or one kind.
    let thinned = retain_operations(plan, |index, operation| {
        mix(plan.seed, &[index as u64]).is_multiple_of(divisor as u64) || operation.ask.begins_task()
    });
    Candidate::new(format!("one in {divisor} requests"), thinned)
}

/// The plan with a lower rate, or without one kind of request.
pub(super) fn with_fewer_requests(plan: &Plan) -> Vec<Candidate> {
    let divisors = [64, 16, 4].into_iter().filter(|divisor| plan.operations.len() > 2 * divisor);
    let mut candidates = Vec::from_iter(divisors.map(|divisor| thin_requests(plan, divisor)));

    let kinds: BTreeSet<Ask> = plan.operations.iter().map(|operation| operation.ask).collect();
    if kinds.len() > 1 {
        for kind in kinds {
            let smaller = retain_operations(plan, |_, operation| operation.ask != kind);
            candidates.push(Candidate::new(format!("without {} requests", kind.name()), smaller));
        }
    }
    candidates
}

/// One plan for each smaller form of this request's body, such as a transaction with one micro-operation less.
pub(super) fn with_smaller_body(plan: &Plan, number: u64) -> Vec<Plan> {
    let Some(bodies) = workloads::of_plan(plan).bodies else { return Vec::new() };
    let Some(body) = plan.bodies.get(&number) else { return Vec::new() };

    let mut plans = Vec::new();
    for smaller in (bodies.smaller)(body) {
        let mut plan = plan.clone();
        plan.bodies.insert(number, smaller);
        plans.push(plan);
    }
    plans
}

/// Each request in each of its smaller forms, if there are few enough to try them all.
pub(super) fn smaller_bodies(plan: &Plan) -> Vec<Candidate> {
    if plan.bodies.len() > BODIES_MAX {
        return Vec::new();
    }

    let mut candidates = Vec::new();
    for &number in plan.bodies.keys() {
        let what = format!("less in request {number}");
        candidates.extend(with_smaller_body(plan, number).into_iter().map(|plan| Candidate::new(&what, plan)));
    }
    candidates
}

/// The plan without each part of its requests. Later parts come first.
pub(super) fn fewer_operations(plan: &Plan, parts: &[Range<usize>]) -> Vec<Candidate> {
    let mut candidates = Vec::new();
    for part in parts.iter().rev() {
        let what = format!("without requests {} to {}", part.start + 1, part.end);
        candidates.push(Candidate::new(what, retain_operations(plan, |index, _| !part.contains(&index))));
    }
    candidates
}

/// The plan with only the operations for which `stays` is true. It gets each operation with its index.
pub(super) fn retain_operations(plan: &Plan, stays: impl Fn(usize, &Operation) -> bool) -> Plan {
    let mut plan = plan.clone();
    let mut positions = 0..;
    plan.operations.retain(|operation| positions.next().is_some_and(|at| stays(at, operation)));
    without_dangling_entries(plan)
}

/// Names a few faults, as in `pause #3, kill #4`, or counts many.
pub(super) fn describe_faults(faults: &[Fault]) -> String {
    match faults {
        [first, .., last] if faults.len() > NAMED_MAX => {
            format!("{} faults from #{} to #{}", faults.len(), first.id, last.id)
        }
        _ => faults.iter().map(fault_label).collect::<Vec<_>>().join(", "),
    }
}

fn fault_label(fault: &Fault) -> String {
    match &fault.fault {
        Kind::Action { name, .. } => format!("{name} #{}", fault.id),
        kind => format!("{} #{}", name_of(kind), fault.id),
    }
}
