//! Confirms the result of each stage of shrinking, and proves which faults it needs.
//!
//! A stage accepts a plan that has failed once. Many such stages in a row drift towards a plan that hardly ever fails.
//! So each result runs again, and one that is less reliable than the last is dropped.
//!
//! `shrink::on_processes` calls `advance` after each stage. A [`Milestone`] is a snapshot of what [`RealSearch`] knows
//! about its smallest plan, so that the search can go back to it.

use std::path::PathBuf;
use std::time::Duration;

use temblor_workloads::plan::Plan;
use temblor_workloads::shrink::{Candidate, Oracle as _};

use super::round::{Purpose, discard};
use super::{Clues, RealSearch, RerunCounts};
use crate::host::terminal::note;
use crate::host::text::counted;

/// The most faults of a plan that are each taken out for a control.
const CONTROLLED_FAULTS_MAX: usize = 4;
/// A fault is needed if chance alone would give the results with and without it at most this often.
const SIGNIFICANCE: f64 = 0.02;
/// The runs of the original plan without any fault.
const FAULT_FREE_RUNS: usize = 4;
/// The most runs without one fault.
const CONTROLS_MAX: u64 = 12;

/// The smallest plan that shrinking has accepted.
pub(in crate::runner::engine) struct Milestone {
    pub plan: Plan,
    /// The folder of a failing run of the plan, unless only the past run has shown it.
    pub failing_run: Option<PathBuf>,
    /// How often the plan failed when it ran again.
    pub confirmed: RerunCounts,
    /// Whether the failure needs each of the plan's faults.
    pub is_proven: bool,
    /// The search's `clues` and `smallest_run_time` for this plan.
    clues: Clues,
    run_time: Duration,
}

impl RealSearch<'_> {
    /// The milestone at which shrinking begins.
    pub(in crate::runner::engine) fn first_milestone(&mut self, plan: Plan) -> Milestone {
        Milestone {
            is_proven: self.proven_plan.as_ref() == Some(&plan),
            plan,
            failing_run: self.failing_run.take(),
            confirmed: RerunCounts::default(),
            clues: self.clues.clone(),
            run_time: self.smallest_run_time,
        }
    }

    /// Makes the result of a stage the new milestone, unless it fails less reliably than the current one.
    pub(in crate::runner::engine) fn advance(&mut self, current: &mut Milestone, plan: Plan) {
        if plan == current.plan {
            return;
        }

        // The current plan's rate is only measured if the new one is unreliable.
        let mut next = self.first_milestone(plan);
        self.measure(&mut next);
        if next.confirmed.judged > 0 && !next.confirmed.is_reliable() {
            self.measure(current);
        }

        let has_same_faults = next.plan.faults.len() == current.plan.faults.len();
        next.is_proven = current.is_proven && has_same_faults;
        // A plan that could not be measured is accepted if it has fewer faults, or after an interrupt. The next call
        // then confirms it.
        let is_unmeasured = next.confirmed.judged == 0 && (!has_same_faults || !self.goes_on());
        if is_unmeasured || next.confirmed.is_reliable() || next.confirmed.rate() >= current.confirmed.rate() {
            std::mem::swap(current, &mut next);
        } else {
            let RerunCounts { failed, judged, .. } = next.confirmed;
            self.print_note(&match judged {
                0 => "going back: there was no time to confirm the smaller plan".to_owned(),
                _ => format!(
                    "going back: the smaller plan failed again in {failed} of {}",
                    counted(judged, "run", "runs")
                ),
            });

            self.clues = current.clues.clone();
            self.smallest_run_time = current.run_time;
            self.best(&current.plan);
        }

        // `next` is now the milestone that was dropped.
        next.failing_run.as_deref().map(discard);
    }

    /// Learns how often the plan of a milestone fails, unless that is known.
    pub(in crate::runner::engine) fn measure(&mut self, milestone: &mut Milestone) {
        if milestone.confirmed.judged > 0 || !self.goes_on() {
            return;
        }

        milestone.confirmed = self.confirm(&milestone.plan);
        if let Some(run) = self.failing_run.take() {
            milestone.failing_run.replace(run).as_deref().map(discard);
        }
    }

    /// Runs the plan without each of its faults. If it still fails, that fault is removed.
    pub(in crate::runner::engine) fn control(&mut self, current: &mut Milestone) {
        // If a plan has ever failed without a fault, that fault only makes the failure more likely.
        while !current.is_proven
            && !self.failed_with.borrow().has_fewer_than(&current.plan)
            && (1..=CONTROLLED_FAULTS_MAX).contains(&current.plan.faults.len())
        {
            self.measure(current);
            let Some(passes) = current.confirmed.controls_needed() else { return };

            // The original plan also runs without any fault: the shrunk one may just be too short to fail without them.
            let mut controls = vec![self.fault_free.clone(); FAULT_FREE_RUNS];
            for _ in 0..passes {
                let faults = current.plan.faults.iter();
                controls.extend(faults.map(|fault| current.clues.suspects.without_fault(&current.plan, fault)));
            }

            let (failing, counts) = self.run(&controls, Purpose::Search);
            let Some(index) = failing else {
                current.is_proven = counts.passed == controls.len() as u64;
                if current.is_proven {
                    self.print_note(&format!(
                        "confirmed: without any one of its faults, it passed {passes} of {passes} runs"
                    ));
                }
                return;
            };

            let Candidate { plan, .. } = controls.swap_remove(index);
            self.best(&plan);
            self.advance(current, plan);
        }
    }

    fn print_note(&self, text: &str) {
        if !self.is_quiet {
            note(text);
        }
    }
}

impl RerunCounts {
    /// The share of the runs that failed.
    fn rate(self) -> f64 {
        self.failed as f64 / self.judged.max(1) as f64
    }

    fn is_reliable(self) -> bool {
        2 * self.failed > self.judged
    }

    /// How many runs without a fault must all pass to show that it is needed, by Fisher's exact test; `None` if too
    /// many.
    fn controls_needed(self) -> Option<u64> {
        // If the fault made no difference, this is how likely all failures would be among the runs with it.
        let chance = |controls: u64| -> f64 {
            (0..self.failed).map(|nth| (self.judged - nth) as f64 / (self.judged + controls - nth) as f64).product()
        };
        (1..=CONTROLS_MAX).find(|controls| chance(*controls) <= SIGNIFICANCE)
    }
}

#[cfg(test)]
mod tests {
    use super::RerunCounts;

    #[test]
    fn a_less_reliable_plan_needs_more_controls_and_a_rare_one_proves_nothing() {
        let controls = [4, 3, 2, 0].map(|failed| RerunCounts { failed, judged: 4, passed: 0 }.controls_needed());
        assert_eq!(controls, [Some(4), Some(8), None, None]);
    }
}
