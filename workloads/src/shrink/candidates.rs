//! The smaller plans that are tried on real processes, each with a few words for whoever watches.

use std::collections::BTreeSet;
use std::ops::Range;

use super::removal::{consistent, only};
use super::time::{name, of_scenes, within, without};
use crate::chance::mix;
use crate::faults::name_of;
use crate::plan::{Ask, Fault, Kind, Operation, Plan};
use crate::workloads;

/// The most faults that the description of a candidate names.
const NAMED: usize = 3;
/// The most bodies of a plan in which single ones are made smaller.
const BODIES_MAX: usize = 12;

/// One run of a smaller plan.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Candidate {
    /// How it differs from the smallest plan so far, in a few words.
    pub what: String,
    /// The plan.
    pub plan: Plan,
    /// Lower ones are preferred: those with fewer faults, then earlier ones. Runs of the same plan, under other seeds, have the same rank.
    pub rank: usize,
}

impl Candidate {
    /// A candidate of the first rank.
    pub fn new(what: impl Into<String>, plan: Plan) -> Self {
        Self { what: what.into(), plan, rank: 0 }
    }

    /// One that is described by the faults that it has left.
    pub(super) fn with_faults(plan: Plan) -> Self {
        Self::new(format!("only {}", named(&plan.faults)), plan)
    }
}

pub(super) fn fewer_scenes(plan: &Plan, parts: &[Range<usize>]) -> Vec<Candidate> {
    let times = parts.iter().rev().filter(|_| parts.len() > 1).map(|part| of_scenes(plan, part.clone()));
    let alone = |time: Range<u64>| Candidate::new(format!("only {}", name(plan, &time)), within(plan, time));
    let lacking = |time: Range<u64>| Candidate::new(format!("without {}", name(plan, &time)), without(plan, time));
    times.clone().map(alone).chain(times.map(lacking)).collect()
}

pub(super) fn fewer_faults(plan: &Plan, parts: &[Range<usize>]) -> Vec<Candidate> {
    let alone = |part: &Range<usize>| {
        Candidate::with_faults(only(plan, &plan.faults[part.clone()].iter().map(|fault| fault.id).collect()))
    };
    let lacking = |part: &Range<usize>| {
        let mut plan = plan.clone();
        let gone: Vec<Fault> = plan.faults.drain(part.clone()).collect();
        Candidate::new(format!("without {}", named(&gone)), consistent(plan))
    };
    // Many failures need no fault at all, only some luck.
    let calm = Candidate::new("no faults", only(plan, &BTreeSet::new()));
    std::iter::once(calm).chain(parts.iter().rev().map(alone)).chain(parts.iter().map(lacking)).collect()
}

/// The same time with a tenth of the requests, if it has many.
pub(super) fn a_tenth(plan: &Plan) -> Option<Candidate> {
    (plan.operations.len() >= 50).then(|| one_in(plan, 10))
}

fn one_in(plan: &Plan, step: usize) -> Candidate {
    // Requests often take turns, so a fixed step would keep those of one node or one kind.
    let is_drawn = |at: usize| mix(plan.seed, &[at as u64]).is_multiple_of(step as u64);
    let stays = |at: usize, operation: &Operation| is_drawn(at) || operation.ask.begins_task();
    Candidate::new(format!("one in {step} requests"), retaining(plan, stays))
}

/// The same time with a lower rate, or without one kind of request.
pub(super) fn sparser(plan: &Plan) -> Vec<Candidate> {
    let steps = [64, 16, 4].into_iter().filter(|step| plan.operations.len() > 2 * step);
    let thinned = steps.map(|step| one_in(plan, step));
    let asks: BTreeSet<Ask> = plan.operations.iter().map(|operation| operation.ask).collect();
    let lacking = asks
        .iter()
        .filter(|_| asks.len() > 1)
        .map(|ask| Candidate::new(format!("without {} requests", ask.name()), retaining(plan, |_, op| op.ask != *ask)));
    thinned.chain(lacking).collect()
}

/// The plan with each smaller form of this request's body.
pub(super) fn with_smaller_body(plan: &Plan, number: u64) -> Vec<Plan> {
    let smaller = workloads::of_plan(plan).bodies.zip(plan.bodies.get(&number)).map(|(of, body)| (of.smaller)(body));
    let with = |body| {
        let mut plan = plan.clone();
        plan.bodies.insert(number, body);
        plan
    };
    smaller.into_iter().flatten().map(with).collect()
}

/// Each request in each of its smaller forms, if there are few enough to try them all.
pub(super) fn smaller_bodies(plan: &Plan) -> Vec<Candidate> {
    let each = |number: &u64| {
        let what = format!("less in request {number}");
        with_smaller_body(plan, *number).into_iter().map(move |plan| Candidate::new(&what, plan))
    };
    plan.bodies.keys().filter(|_| plan.bodies.len() <= BODIES_MAX).flat_map(each).collect()
}

pub(super) fn fewer_operations(plan: &Plan, parts: &[Range<usize>]) -> Vec<Candidate> {
    let lacking = |part: &Range<usize>| {
        let what = format!("without requests {} to {}", part.start + 1, part.end);
        Candidate::new(what, retaining(plan, |at, _| !part.contains(&at)))
    };
    parts.iter().rev().map(lacking).collect()
}

/// The plan with those operations that `stays` accepts, by their position or otherwise.
pub(super) fn retaining(plan: &Plan, stays: impl Fn(usize, &Operation) -> bool) -> Plan {
    let (mut plan, mut positions) = (plan.clone(), 0..);
    plan.operations.retain(|operation| positions.next().is_some_and(|at| stays(at, operation)));
    consistent(plan)
}

/// `pause #3, kill #4`, or the number of many faults.
pub(super) fn named(faults: &[Fault]) -> String {
    let name = |fault: &Fault| match &fault.fault {
        Kind::Action { name, .. } => format!("{name} #{}", fault.id),
        kind => format!("{} #{}", name_of(kind), fault.id),
    };
    match faults {
        [first, .., last] if faults.len() > NAMED => {
            format!("{} faults from #{} to #{}", faults.len(), first.id, last.id)
        }
        _ => faults.iter().map(name).collect::<Vec<_>>().join(", "),
    }
}
