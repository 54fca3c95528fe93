//! Builds the first candidates on real processes: short runs of what a violation points to.

use std::collections::BTreeSet;
use std::ops::Range;

use super::candidates::Candidate;
use super::isolation::RankedFault;
use super::moments::Moments;
use super::removal::keep_faults;
use super::time::{describe_period, ending_at, keep_period, period_of_scenes};
use crate::plan::{Fault, Plan};

/// The most periods of a run that are tried alone.
const PERIODS_MAX: usize = 3;
/// Without scenes, a period begins this long before its first fault and ends as long after its last one, us.
const MARGIN_US: u64 = 1_000_000;

/// What a violation points to. All times are those of the plan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Suspects {
    /// The ids of the faults that the violation's explanation shows.
    pub faults: BTreeSet<u32>,
    /// When the ops of the witness happened, us. Ops after the heal are at the end of the plan.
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
        let periods = self.periods(plan);
        let blamed = keep_faults(plan, &self.faults);
        let mut candidates = Vec::new();

        // Try each period alone: first with only the blamed faults, and then with all of its faults.
        for time in periods.iter().take(PERIODS_MAX) {
            candidates.extend(self.blamed_faults_within(&blamed, time.clone()));
            candidates
                .push(Candidate::new(format!("only {}", describe_period(plan, time)), keep_period(plan, time.clone())));
        }

        // Try the span of all those periods. A stale read may need a write in one, and a fault in the next.
        let near = periods.iter().take(PERIODS_MAX);
        if let Some(time) = near.cloned().reduce(|span, next| span.start.min(next.start)..span.end.max(next.end)) {
            candidates.extend(self.blamed_faults_within(&blamed, time.clone()));
            candidates.push(Candidate::new(format!("only {}", describe_period(plan, &time)), keep_period(plan, time)));
        }

        if let Some(last_us) = self.steps_us.iter().max() {
            let end_us = last_us.saturating_add(margin_us(plan)).min(plan.length_us);
            candidates.push(Candidate::new("only until the violation", ending_at(plan, end_us)));
        }
        candidates
    }

    fn blamed_faults_within(&self, blamed: &Plan, time: Range<u64>) -> Option<Candidate> {
        let mut plan = blamed.clone();
        // A fault that waits for an event may have begun in another period.
        plan.faults.retain(|fault| self.begin_us(fault).is_some_and(|at_us| time.contains(&at_us)));
        let plan = keep_period(&plan, time);
        (!plan.faults.is_empty()).then(|| Candidate::with_faults(plan))
    }

    /// The periods around the blamed faults and the ops of the witness, those nearest to an op first. In a plan with
    /// scenes, each period is a scene.
    fn periods(&self, plan: &Plan) -> Vec<Range<u64>> {
        let op_times_us: Vec<u64> = self.steps_us.iter().copied().filter(|at_us| *at_us < plan.length_us).collect();
        let blamed = plan.faults.iter().filter(|fault| self.faults.contains(&fault.id));

        let mut periods: Vec<Range<u64>> = match plan.scenes.is_empty() {
            true => self.periods_around(plan, blamed, &op_times_us),
            false => {
                let times = blamed.filter_map(|fault| self.begin_us(fault)).chain(op_times_us.iter().copied());

                // Scenes are numbered from 1 here, and 0 is the time before the first.
                let scene_numbers: BTreeSet<usize> = times.map(|at_us| plan.scenes_until(at_us)).collect();
                let scene = |number: usize| match number {
                    0 => 0..period_of_scenes(plan, 0..0).start,
                    _ => period_of_scenes(plan, number - 1..number),
                };
                scene_numbers.into_iter().map(scene).collect()
            }
        };

        let distance = |time: &Range<u64>, at_us: u64| at_us.abs_diff(at_us.clamp(time.start, time.end));
        periods.retain(|time| time.start < time.end);
        periods.sort_by_key(|time| op_times_us.iter().map(|at_us| distance(time, *at_us)).min());
        periods
    }

    /// The times of these faults and ops, each with a margin. Those that overlap are merged.
    fn periods_around<'a>(
        &self,
        plan: &Plan,
        faults: impl Iterator<Item = &'a Fault>,
        op_times_us: &[u64],
    ) -> Vec<Range<u64>> {
        let time_in_force = |fault: &Fault| {
            let begin_us = self.begin_us(fault)?;
            // A fault without a length lasts until the heal, and so at least until the next op.
            let next_us = op_times_us.iter().copied().filter(|at_us| *at_us >= begin_us).min().unwrap_or(begin_us);
            Some(begin_us..fault.for_us.map_or(next_us, |for_us| begin_us.saturating_add(for_us)))
        };

        let mut times: Vec<Range<u64>> =
            faults.filter_map(time_in_force).chain(op_times_us.iter().map(|us| *us..*us)).collect();
        times.sort_by_key(|time| time.start);

        let margin_us = margin_us(plan);
        let mut periods: Vec<Range<u64>> = Vec::new();
        for time in times {
            let time = time.start.saturating_sub(margin_us)..time.end.saturating_add(margin_us).min(plan.length_us);
            match periods.last_mut().filter(|last| time.start <= last.end) {
                Some(last) => last.end = last.end.max(time.end),
                None => periods.push(time),
            }
        }
        periods
    }

    /// When a fault began: its planned time or, if it has none, its time in the failing run.
    pub(super) fn begin_us(&self, fault: &Fault) -> Option<u64> {
        fault.when.earliest_us().or_else(|| self.moments.faults.get(&fault.id).copied())
    }
}

fn margin_us(plan: &Plan) -> u64 {
    MARGIN_US.min(plan.length_us / 10)
}
