//! Builds short plans with one or two suspects, as they happened in the failing run. Most failures need no more.
//!
//! The [`Suspects`] hold what the failing run showed: the faults in `ranking`, the time at which each entry happened in
//! `moments`, and the first sign of the violation in `first_bad_us`.

use std::collections::BTreeSet;
use std::ops::Range;

use super::candidates::{Candidate, describe_faults};
use super::removal::without_dangling_entries;
use super::suspects::Suspects;
use super::time::{cut_period, ending_at, keep_period};
use crate::faults::class_of;
use crate::plan::{Anchor, Fault, LEADER, Plan, READY, Scene, Seen, When};

/// How many suspects are tried alone and in pairs.
const SUSPECTS_TRIED: usize = 4;
/// How many single suspects run before the plan without faults. On two cores four plans run at once, so it is in the
/// first batch.
const BEFORE_NO_FAULT: usize = 3;
/// The time of the requests that stay before and after a fault, in us.
const MARGIN_US: u64 = 700_000;
/// The most extra time that a plan gets for the violation to show, in us.
const DETECTION_MAX_US: u64 = 2_000_000;

/// A fault of the failing run. Its times are those of the plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RankedFault {
    /// The fault's id in the plan.
    pub id: u32,
    /// When the fault had ended and its nodes were ready again, in us.
    pub end_us: u64,
    /// The plan's name for the node that led when the fault began.
    pub leader: Option<String>,
}

impl RankedFault {
    /// A fault with these fields.
    pub fn new(id: u32, end_us: u64, leader: Option<String>) -> Self {
        Self { id, end_us, leader }
    }
}

impl Suspects {
    /// The first round: each of the best suspects alone, no fault at all, and then the suspects in pairs.
    pub(super) fn first_round(&self, plan: &Plan) -> Vec<Candidate> {
        let likeliest = &self.ranking[..self.ranking.len().min(SUSPECTS_TRIED)];
        let mut candidates = Vec::from_iter(likeliest.iter().filter_map(|fault| self.isolated(plan, &[fault])));

        // A bug that needs no fault shows in every other candidate too, and would cost two more rounds to unmask.
        if self.may_need_no_fault {
            candidates.insert(0, self.without_faults(plan));
        } else {
            candidates.insert(candidates.len().min(BEFORE_NO_FAULT), self.briefly_without_faults(plan));
        }

        for (at, second) in likeliest.iter().enumerate() {
            candidates.extend(likeliest[..at].iter().filter_map(|first| self.isolated(plan, &[first, second])));
        }
        candidates.push(self.without_faults(plan));
        candidates
    }

    /// The requests around the first op of the witness, without any fault. It takes about as long as a single suspect.
    fn briefly_without_faults(&self, plan: &Plan) -> Candidate {
        let first_op_us = self.steps_us.iter().copied().fold(self.first_bad_us, u64::min);
        let latest_us = plan.length_us.saturating_sub(2 * DETECTION_MAX_US);
        let begin_us = first_op_us.saturating_sub(DETECTION_MAX_US).min(latest_us);
        let time = begin_us..plan.length_us.min(begin_us + 2 * DETECTION_MAX_US);
        Candidate::new("no faults", keep_period(&with_all_nodes_healed(self.with_only_faults(plan, |_| false)), time))
    }

    /// The plan without any fault, until shortly after the violation showed.
    pub fn without_faults(&self, plan: &Plan) -> Candidate {
        let end_us = self.first_bad_us.saturating_add(DETECTION_MAX_US).min(plan.length_us);
        Candidate::new("no faults", ending_at(&with_all_nodes_healed(self.with_only_faults(plan, |_| false)), end_us))
    }

    /// The plan without one fault. A fault that waited for it stays.
    pub fn without_fault(&self, plan: &Plan, fault: &Fault) -> Candidate {
        let what = format!("without {}", describe_faults(std::slice::from_ref(fault)));
        Candidate::new(what, self.with_only_faults(plan, |id| id != fault.id))
    }

    /// The plan without the faults of these classes, and without a node that the heal leaves out.
    pub fn without_classes(&self, plan: &Plan, classes: &[String]) -> Candidate {
        let others = plan.faults.iter().filter(|fault| classes.iter().all(|class| class != class_of(&fault.fault)));
        let ids = BTreeSet::from_iter(others.map(|fault| fault.id));
        Candidate::with_faults(with_all_nodes_healed(
            self.with_only_faults(&self.with_observed_times(plan), |id| ids.contains(&id)),
        ))
    }

    /// The plan with only some faults. An entry that waited for another fault gets the time at which that ended.
    fn with_only_faults(&self, original: &Plan, stays: impl Fn(u32) -> bool) -> Plan {
        // A run that lacks a requested fault would be untested.
        let mut plan = Plan { requested: Vec::new(), ..original.clone() };
        plan.faults.retain(|fault| stays(fault.id));

        let of_faults = plan.faults.iter_mut().map(|fault| &mut fault.when);
        for when in of_faults.chain(plan.operations.iter_mut().map(|operation| &mut operation.when)) {
            if let When::After(Anchor { seen: Seen::Fault { id }, delay_us }) = *when
                && let Some(removed) = original.faults.iter().find(|fault| fault.id == id && !stays(id))
                && let Some(begin_us) = self.begin_us(removed)
            {
                *when = When::AtUs(begin_us.saturating_add(removed.for_us.unwrap_or(0)).saturating_add(delay_us));
            }
        }
        without_dangling_entries(plan)
    }

    /// A copy of the plan in which each fault that waited for the effect of another has the fixed time at which it
    /// began.
    fn with_observed_times(&self, plan: &Plan) -> Plan {
        let mut plan = plan.clone();
        for fault in &mut plan.faults {
            let is_dependent = match &fault.when {
                When::After(Anchor { seen: Seen::Next { event, .. }, .. }) => [READY, LEADER].contains(&event.as_str()),
                When::After(_) => true,
                When::AtUs(_) => false,
            };
            if is_dependent && let Some(at_us) = self.moments.faults.get(&fault.id) {
                fault.when = When::AtUs(*at_us);
            }
        }
        plan
    }

    /// A plan with only these faults and the requests around them.
    fn isolated(&self, plan: &Plan, faults: &[&RankedFault]) -> Option<Candidate> {
        let mut plan = with_all_nodes_healed(
            self.with_only_faults(&self.with_observed_times(plan), |id| faults.iter().any(|fault| fault.id == id)),
        );

        // Find when each fault was in force.
        let mut periods: Vec<(Range<u64>, &RankedFault)> = Vec::new();
        for fault in faults {
            let begin_us = self.begin_us(plan.faults.iter().find(|planned| planned.id == fault.id)?)?;
            periods.push((begin_us..fault.end_us.max(begin_us), fault));
        }
        periods.sort_by_key(|(period, _)| period.start);

        // Make each fault's scene use the leader that the fault met. Where two share a scene, the first one counts.
        for (period, fault) in periods.iter().rev() {
            let is_its_scene = |scene: &&mut Scene| scene.leader.is_some() && scene.at_us <= period.start;
            if let (Some(scene), Some(_)) = (plan.scenes.iter_mut().rfind(is_its_scene), &fault.leader) {
                scene.leader.clone_from(&fault.leader);
            }
        }

        // End the plan soon after the faults, but leave as much time as the violation took to show.
        let (first, _) = periods.first()?;
        let (last, _) = periods.last()?;
        let end_us = first.end.max(last.end);
        let detection_us = self.first_bad_us.saturating_sub(end_us).min(DETECTION_MAX_US);
        plan = ending_at(&plan, end_us.saturating_add(MARGIN_US + detection_us).min(plan.length_us));

        // Cut out the time between the faults, and the time before them.
        let gap = first.end.saturating_add(MARGIN_US)..last.start.saturating_sub(MARGIN_US);
        if !gap.is_empty() {
            plan = cut_period(&plan, gap);
        }
        let plan = keep_period(&plan, first.start.saturating_sub(MARGIN_US)..plan.length_us);
        (plan.faults.len() == faults.len()).then(|| Candidate::with_faults(plan))
    }
}

/// The plan without a node that the heal leaves out. That is a fault too, although it has no entry.
fn with_all_nodes_healed(plan: Plan) -> Plan {
    Plan { faulty: Vec::new(), unprobed: Vec::new(), ..plan }
}
