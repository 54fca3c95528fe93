//! Builds the first candidates on real processes: short runs of what a violation points to.

use std::collections::BTreeSet;
use std::ops::Range;

use super::candidates::Candidate;
use super::isolation::RankedFault;
use super::moments::Moments;
use super::removal::only;
use super::time::{ending_at, name, of_scenes, within};
use crate::plan::{Fault, Plan};

/// The most parts of a run that are tried alone.
const PARTS_MAX: usize = 3;
/// Without scenes, a part begins this long before its first fault and ends as long after its last one, us.
const MARGIN_US: u64 = 1_000_000;

/// What a violation points to. All times are those of the plan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Suspects {
    /// The ids of the faults that the violation's explanation shows.
    pub faults: BTreeSet<u32>,
    /// When clients and nodes made the steps of the witness, us. Steps after the heal are at the end of the plan.
    pub steps_us: Vec<u64>,
    /// When the entries of the plan happened.
    pub moments: Moments,
    /// The faults that may have caused the violation, with the likeliest first.
    pub ranking: Vec<RankedFault>,
    /// When something was first seen to be wrong, us.
    pub first_bad_us: u64,
    /// Whether a bug that needs no fault is likelier than any fault in the ranking.
    pub may_need_no_fault: bool,
}

impl Suspects {
    /// The plans to try, the most promising one first.
    pub(super) fn candidates(&self, plan: &Plan) -> Vec<Candidate> {
        let parts = self.parts(plan);
        let blamed = only(plan, &self.faults);
        let mut all = Vec::new();
        for time in parts.iter().take(PARTS_MAX) {
            all.extend(self.faults_alone(&blamed, time.clone()));
            all.push(Candidate::new(format!("only {}", name(plan, time)), within(plan, time.clone())));
        }

        // A stale read may need a write in one part, and a fault in the next.
        let near = parts.iter().take(PARTS_MAX);
        if let Some(time) = near.cloned().reduce(|all, one| all.start.min(one.start)..all.end.max(one.end)) {
            all.extend(self.faults_alone(&blamed, time.clone()));
            all.push(Candidate::new(format!("only {}", name(plan, &time)), within(plan, time)));
        }

        if let Some(last_us) = self.steps_us.iter().max() {
            let end_us = last_us.saturating_add(margin_us(plan)).min(plan.length_us);
            all.push(Candidate::new("only until the violation", ending_at(plan, end_us)));
        }
        all
    }

    fn faults_alone(&self, blamed: &Plan, time: Range<u64>) -> Option<Candidate> {
        let mut plan = blamed.clone();
        // A fault that waits for an event may belong to another part.
        plan.faults.retain(|fault| self.begin_us(fault).is_some_and(|at_us| time.contains(&at_us)));
        let plan = within(&plan, time);
        (!plan.faults.is_empty()).then(|| Candidate::with_faults(plan))
    }

    /// The times around blamed faults and steps, those nearest to a step first.
    fn parts(&self, plan: &Plan) -> Vec<Range<u64>> {
        let steps: Vec<u64> = self.steps_us.iter().copied().filter(|at_us| *at_us < plan.length_us).collect();
        let blamed = plan.faults.iter().filter(|fault| self.faults.contains(&fault.id));

        let mut parts: Vec<Range<u64>> = match plan.scenes.is_empty() {
            true => self.around(plan, blamed, &steps),
            false => {
                let times = blamed.filter_map(|fault| self.begin_us(fault)).chain(steps.iter().copied());
                let begun: BTreeSet<usize> = times.map(|at_us| plan.scenes_until(at_us)).collect();
                let scene = |count: usize| match count {
                    0 => 0..of_scenes(plan, 0..0).start,
                    _ => of_scenes(plan, count - 1..count),
                };
                begun.into_iter().map(scene).collect()
            }
        };

        let distance = |time: &Range<u64>, at_us: u64| at_us.abs_diff(at_us.clamp(time.start, time.end));
        parts.retain(|time| time.start < time.end);
        parts.sort_by_key(|time| steps.iter().map(|at_us| distance(time, *at_us)).min());
        parts
    }

    /// The times of faults and steps, each with a margin. Those that overlap are merged.
    fn around<'a>(&self, plan: &Plan, faults: impl Iterator<Item = &'a Fault>, steps: &[u64]) -> Vec<Range<u64>> {
        let lasts = |fault: &Fault| {
            let begin_us = self.begin_us(fault)?;
            // A fault without a length lasts until the heal, and so at least until the next step.
            let next_us = steps.iter().copied().filter(|at_us| *at_us >= begin_us).min().unwrap_or(begin_us);
            Some(begin_us..fault.for_us.map_or(next_us, |for_us| begin_us.saturating_add(for_us)))
        };

        let mut times: Vec<Range<u64>> = faults.filter_map(lasts).chain(steps.iter().map(|us| *us..*us)).collect();
        times.sort_by_key(|time| time.start);

        let margin_us = margin_us(plan);
        let mut parts: Vec<Range<u64>> = Vec::new();
        for time in times {
            let time = time.start.saturating_sub(margin_us)..time.end.saturating_add(margin_us).min(plan.length_us);
            match parts.last_mut().filter(|last| time.start <= last.end) {
                Some(last) => last.end = last.end.max(time.end),
                None => parts.push(time),
            }
        }
        parts
    }

    pub(super) fn begin_us(&self, fault: &Fault) -> Option<u64> {
        fault.when.earliest_us().or_else(|| self.moments.faults.get(&fault.id).copied())
    }
}

fn margin_us(plan: &Plan) -> u64 {
    MARGIN_US.min(plan.length_us / 10)
}
