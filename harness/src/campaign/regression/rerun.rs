//! Replays the plan of a regression to measure how often it fails, and so how often it has to pass to count as fixed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use temblor_workloads::plan::Plan;

use super::regressions::Regression;
use super::retry_policy::RetryEffort;
use super::try_result::{CleanTryCondition, TryJudge, TryResult};
use crate::campaign::records::identity::{Symptom, Tries};
use crate::executor::processes::Interrupts;
use crate::host::terminal::progress;
use crate::host::text::harmless;
use crate::runner::engine::cause::Cause;
use crate::runner::engine::fix::passes_for_regression;
use crate::runner::engine::pool::Pool;
use crate::runner::engine::settings::{Finished, Runner};

use crate::systems::launch::Launch;

/// The number of attempts for a violation that only occurs on real processes.
const ATTEMPTS: u32 = 3;
/// A new failure that only real processes show is tried this many times, to learn how rare it is.
const FIRST_ATTEMPTS: u32 = 4;
/// All tries of a new failure, with those without its faults.
pub(crate) const TRIES_MAX: u32 = FIRST_ATTEMPTS + ATTEMPTS;

/// The time that is left for tries. None begins that would probably end too late.
#[derive(Debug, Default)]
pub(crate) struct TimeLeft {
    /// When the last try should have ended; `None` if there is no limit. Tries that run longer are not stopped.
    until: Option<Instant>,
    /// How long a try takes, as far as that is known.
    longest: Duration,
    /// When runs that have begun are stopped. Only a search has this hard limit.
    hard_deadline: Option<Instant>,
}

impl TimeLeft {
    /// The time until this deadline, for tries that probably take as long as the run that `took` this time.
    pub(crate) fn new(until: Option<Instant>, took: Duration) -> Self {
        Self { until, longest: took, ..Self::default() }
    }

    /// Adds the hard limit.
    pub(crate) fn with_hard_deadline(self, hard_deadline: Option<Instant>) -> Self {
        Self { hard_deadline, ..self }
    }

    /// Whether the hard limit has passed.
    pub(crate) fn is_over(&self) -> bool {
        self.hard_deadline.is_some_and(|hard_deadline| Instant::now() >= hard_deadline)
    }

    /// Whether there is time for one more try.
    pub(crate) fn is_enough(&self) -> bool {
        self.until.is_none_or(|until| Instant::now() + self.longest < until)
    }
}

/// What some runs of a plan showed.
#[derive(Clone, Debug, Default)]
pub(crate) struct RerunResult {
    /// How often the plan broke the property.
    pub tries: Tries,
    /// The first violation in words, or why there is none.
    pub sentence: String,
    /// All that broke in each run that broke the property.
    pub symptoms: BTreeSet<Symptom>,
    /// The different failures that runs on real processes had, each with the folder of its run.
    pub(crate) others: Vec<(Cause, PathBuf)>,
}

/// What the first replays of a new failure showed.
#[derive(Debug, Default)]
pub(crate) struct Examination {
    /// The runs of its plan, on real processes.
    pub replays: Tries,
    /// The runs of that plan without any fault.
    pub control: Tries,
    /// The different failures that showed meanwhile, each with the folder of its run.
    pub others: Vec<(Cause, PathBuf)>,
}

impl Regression {
    /// The tries that it takes to call the failure fixed. New plans are only needed as substitutes for a saved plan
    /// that tests nothing any more, and then half as many as `temblor regressions verify` tries.
    pub(crate) fn effort(&self) -> RetryEffort {
        let substitutes = self.new_plans() as u32 / 2;
        RetryEffort { passes: None, new_plans: 0, substitutes, checks_faults: true }
    }

    /// Runs in virtual time are over in a moment, so they leave the caller's signals alone.
    fn interrupts(&self) -> Result<Interrupts> {
        if self.needs_real_time() {
            Interrupts::listen().context("failed to listen for signals")
        } else {
            Ok(Interrupts::none())
        }
    }

    /// How many runs must pass for the failure to count as fixed. If it still failed a third as often as before, one of
    /// them would have failed with a probability of 95 %.
    pub(crate) fn enough(&self) -> u32 {
        if !self.needs_real_time() {
            return 1;
        }
        let Tries { failed, of } = self.found.unwrap_or(Tries { failed: 0, of: FIRST_ATTEMPTS });
        passes_for_regression(failed, of)
    }

    /// Learns how often a new failure occurs on real processes, and whether it needs its faults. If it does not, they
    /// are removed from the plan.
    ///
    /// # Errors
    /// The plan can't be run.
    pub(crate) fn examine(&mut self, launch: &Launch, scratch: &Path, time: &TimeLeft) -> Result<()> {
        let runner = self.settings(launch.clone(), None)?.runner()?;
        self.examine_with(&runner, &Pool::of_width(1, runner.settings.executor), scratch, time).map(drop)
    }

    /// Like [`Regression::examine`], with a runner that also knows which failures a campaign expects.
    pub(crate) fn examine_with(
        &mut self,
        runner: &Runner,
        pool: &Pool,
        scratch: &Path,
        time: &TimeLeft,
    ) -> Result<Examination> {
        let mut examination = Examination::default();
        if self.needs_real_time() {
            let replays = self.replay_plan(runner, pool, scratch, &self.plan, FIRST_ATTEMPTS, time)?;
            examination.others.extend(replays.others);
            examination.replays = replays.tries;
            self.found = Some(replays.tries).filter(|tries| tries.of > 0);
            self.symptoms = replays.symptoms;
        }

        // Run the control: the same plan without faults. It shows whether the bug needs any fault, which also helps to
        // recognise the failure later.
        if !self.plan.faults.is_empty() {
            let fault_free = fault_free(&self.plan);
            let control = self.replay_plan(runner, pool, scratch, &fault_free, self.attempts(), time)?;
            examination.others.extend(control.others);
            examination.control = control.tries;
            // A rare failure may miss the runs without faults by chance, so they only count if it failed in every try
            // with faults.
            let is_conclusive = !self.needs_real_time() || self.found.is_some_and(Tries::is_sure);
            let is_conclusive = is_conclusive && control.tries.of == self.attempts();
            if control.tries.failed == 0 && is_conclusive {
                self.set_needs_faults();
            }
            // The failure needs no fault, so the simpler plan replaces the saved one.
            if control.tries.failed > 0 {
                self.plan = fault_free;
                // Only a failure on real processes has a rate.
                self.found = self.found.map(|_| control.tries);
                self.symptoms = control.symptoms;
            }
        }
        Ok(examination)
    }

    /// How often to run a plan that may fail. Once is enough in virtual time, where a plan always gives the same
    /// history.
    pub(crate) fn attempts(&self) -> u32 {
        if self.needs_real_time() { ATTEMPTS } else { 1 }
    }

    /// Runs a plan `times` times, as far as there is time.
    fn replay_plan(
        &self,
        runner: &Runner,
        pool: &Pool,
        scratch: &Path,
        plan: &Plan,
        times: u32,
        time: &TimeLeft,
    ) -> Result<RerunResult> {
        let interrupts = self.interrupts()?;
        let saved = self.cause();
        let judge = TryJudge { saved: &saved, settings: &runner.settings, plan, needed: &CleanTryCondition::AnyFault };

        let latest_start = time.until.map(|until| until.checked_sub(time.longest).unwrap_or(until));
        let goes_on = || !time.is_over() && interrupts.count() == 0;
        let replays = pool.map(vec![(); times as usize], 1, &goes_on, &|(), slot| {
            if latest_start.is_some_and(|latest| Instant::now() >= latest) {
                return None;
            }
            let Finished { execution, is_stopped, .. } = slot.run(runner, plan, scratch);
            let try_result = execution.map(|run| {
                let try_result = judge.result_of(&run);
                if !matches!(try_result, TryResult::Hidden(_) | TryResult::Clean { unrelated: Some(_), .. }) {
                    // Only a run with another failure is needed later. If this fails, the scratch folder takes the
                    // rest.
                    let _ = std::fs::remove_dir_all(run.record.path());
                }
                (try_result, run.record.path().to_owned())
            });
            (!is_stopped).then_some(try_result)
        })?;
        anyhow::ensure!(interrupts.count() == 0, "interrupted by {}", interrupts.name());

        // Count the replays, and collect the other failures that they met on real processes.
        let mut result = RerunResult::default();
        for try_result in replays.into_iter().flatten() {
            let (try_result, folder) = try_result?;
            if let (true, TryResult::Hidden(other) | TryResult::Clean { unrelated: Some(other), .. }) =
                (self.needs_real_time(), &try_result)
            {
                progress(&format!("a replay of {} had another failure: {}", self.name(), harmless(&other.sentence)));
                result.others.push((other.clone(), folder));
            }
            result.add(try_result);
        }
        Ok(result)
    }
}

impl RerunResult {
    /// Counts a replay. The symptoms are narrowed to those that every failed replay had.
    fn add(&mut self, try_result: TryResult) {
        self.tries.of += u32::from(!matches!(try_result, TryResult::NoVerdict(_)));
        let TryResult::Returned(returned) = try_result else { return };
        if self.tries.failed == 0 {
            self.sentence = returned.cause.sentence;
            self.symptoms = returned.symptoms;
        } else {
            self.symptoms.retain(|symptom| returned.symptoms.contains(symptom));
        }
        self.tries.failed += 1;
    }
}

/// A plan without its faults.
pub(super) fn fault_free(plan: &Plan) -> Plan {
    Plan { faults: Vec::new(), ..plan.clone() }
}

#[cfg(test)]
mod tests {
    use crate::campaign::records::identity::Tries;
    use crate::campaign::regression::regressions::tests::regression;

    #[test]
    fn the_rarer_a_failure_was_the_more_runs_must_hold() {
        let mut regression = regression();
        let of_4 = [None, Some(0), Some(1), Some(2), Some(3), Some(4)];
        let enough = of_4.map(|failed| {
            regression.found = failed.map(|failed| Tries { failed, of: 4 });
            regression.enough()
        });
        assert_eq!(enough, [44, 44, 35, 17, 11, 8]);
    }
}
