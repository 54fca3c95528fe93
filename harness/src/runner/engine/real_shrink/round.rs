//! One round of shrinking on real processes: decides which candidates begin and which are stopped, and judges each.

use std::collections::VecDeque;
use std::path::Path;
use std::time::Duration;

use temblor_workloads::plan::Plan;
use temblor_workloads::shrink::{Candidate, Oracle as _};
use temblor_workloads::validity::check_against;

use super::{RealSearch, RerunCounts};
use crate::host::exit::Exit;
use crate::host::terminal::progress;
use crate::host::text::{counted, harmless};
use crate::runner::engine::outcome::RunOutcome;
use crate::runner::engine::pool::{Job, Source};
use crate::runner::engine::scheduler::{Policy, Request};
use crate::runner::engine::settings::Finished;
use crate::runner::execution::ExecutedRun;
use crate::runner::expected::sort;
use crate::runner::trial::first_failure;
use crate::store::crashes::FIRST_START;
use crate::store::ranking::{is_outage, violations};

/// Why the candidates run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// To find a candidate that fails.
    Search,
    /// To find a candidate that fails and becomes the smallest plan. It is saved at once, although a still smaller one
    /// may be running.
    Shrink,
    /// To count the candidates that fail.
    Confirm,
}

/// A round in progress.
pub(super) struct Round<'a> {
    search: &'a RealSearch<'a>,
    candidates: &'a [Candidate],
    purpose: Purpose,
    /// The positions of the candidates that have not begun.
    waiting: VecDeque<usize>,
    pub outcome: Outcome,
}

/// The result of a round.
pub(super) struct Outcome {
    /// The preferred candidate that failed: its position, its run, and how long that took.
    pub chosen: Option<(usize, ExecutedRun, Duration)>,
    /// How many runs failed, passed or had any verdict.
    pub counts: RerunCounts,
    /// Whether a candidate was left out or stopped for lack of time.
    pub lacked_time: bool,
    pub error: Option<anyhow::Error>,
}

impl<'a> Round<'a> {
    pub(super) fn new(search: &'a RealSearch<'a>, candidates: &'a [Candidate], purpose: Purpose) -> Self {
        // Candidates outside the system's fault model are skipped.
        let is_allowed =
            |plan: &Plan| check_against(plan, &search.runner.settings.system.setting(plan.nodes.clone())).is_ok();
        let waiting = (0..candidates.len()).filter(|index| is_allowed(&candidates[*index].plan)).collect();
        let outcome = Outcome { chosen: None, counts: RerunCounts::default(), lacked_time: false, error: None };
        Self { search, candidates, purpose, waiting, outcome }
    }

    /// The time that this round may still take.
    fn left(&self) -> Duration {
        match self.purpose {
            Purpose::Search | Purpose::Shrink => self.search.left(),
            Purpose::Confirm => self.search.budget.for_runs(Duration::ZERO),
        }
    }

    fn goes_on(&self) -> bool {
        self.search.goes_on() && self.outcome.error.is_none()
    }

    /// Whether a candidate has failed, in a round that only looks for one.
    fn has_found(&self) -> bool {
        self.purpose != Purpose::Confirm && self.outcome.chosen.is_some()
    }

    /// Whether the failure of this candidate would be the best one so far.
    fn is_preferred(&self, index: usize) -> bool {
        self.outcome
            .chosen
            .as_ref()
            .is_none_or(|(other, ..)| self.candidates[index].rank < self.candidates[*other].rank)
    }

    /// Records a run that came to its end, and returns its result in words.
    fn judge(&mut self, index: usize, execution: ExecutedRun, took: Duration) -> String {
        let property = &self.search.cause.property;
        let verdict = execution.record.verdict();
        let first_violated = first_failure(verdict).map(|failure| failure.property);
        let fails = self.fails(&execution);
        let outcome = RunOutcome::with_exit(&execution.record.verdict, execution.exit());
        let is_decided = !matches!(outcome, RunOutcome::NoVerdict(_));
        // After an outage, or another violation of the same property, the run may not have got as far as the failure.
        let is_hidden =
            violations(verdict).iter().any(|(other, _)| other.property == *property || is_outage(&other.property));
        let (result, is_judged) = match first_violated {
            Some(_) if fails => ("fails".to_owned(), true),
            Some(other) if other == *property => ("fails with another error".to_owned(), true),
            Some(other) => (format!("violates {other} first"), true),
            None if is_decided && !execution.is_aborted => ("holds".to_owned(), true),
            None => ("inconclusive".to_owned(), false),
        };

        let counts = &mut self.outcome.counts;
        if is_judged {
            counts.judged += 1;
        }
        if fails {
            counts.failed += 1;
        } else if is_judged && !is_hidden {
            counts.passed += 1;
        }

        // Keep the files of the preferred failing run only.
        let unneeded = if fails && self.is_preferred(index) {
            self.outcome.chosen.replace((index, execution, took)).map(|(_, execution, _)| execution)
        } else {
            Some(execution)
        };
        if let Some(execution) = unneeded {
            discard(execution.record.path());
        }
        result
    }

    /// Whether a run has the failure that is being shrunk.
    fn fails(&self, execution: &ExecutedRun) -> bool {
        let RealSearch { cause, runner, is_expected, .. } = self.search;
        let run = &execution.record;
        let expected = if *is_expected { Vec::new() } else { runner.settings.system.expected_failures() };
        let mut violations = sort(&expected, &run.verdict, run.path()).others;
        if cause.error.is_some() {
            // Many correct systems don't survive a fault in their first start, so that would prove less.
            violations.retain(|(_, witness)| witness.shape != FIRST_START || cause.shape == FIRST_START);
            return cause.find_in(&violations, run).is_some();
        }
        // Without an error to tell them apart, a later violation may only follow from the first.
        violations.truncate(1);
        cause.find_in(&violations, run).is_some()
    }

    /// Prints a line of progress on one candidate.
    fn report(&self, index: usize, result: &str) {
        if self.search.is_quiet {
            return;
        }
        let Candidate { what, plan, .. } = &self.candidates[index];
        let left = self.search.budget.left().as_secs();
        let size = format!("{}, {:.0} s", counted(plan.faults.len(), "fault", "faults"), plan.length_us as f64 / 1e6);
        progress(&harmless(&format!("{:>3}:{:02} left  {what} ({size}): {result}", left / 60, left % 60)));
    }
}

impl<'a> Source<'a> for Round<'a> {
    type Output = Finished;

    fn next(&mut self, _: usize) -> Option<Job<'a, Finished>> {
        let RealSearch { runner, scratch, .. } = *self.search;
        while self.goes_on() && !self.has_found() {
            let index = self.waiting.pop_front()?;
            let plan = &self.candidates[index].plan;
            let expected = self.search.clues.estimate.of(plan);
            if expected < self.left() {
                self.report(index, "begins");
                let request = Request { expected, ..Request::new(Policy::SHRINK) };
                return Some(Job::new(index as u64, move |slot| {
                    slot.run_with(request, |stop| runner.run(plan, scratch, stop))
                }));
            }
            self.outcome.lacked_time = true;
        }
        None
    }

    fn wants(&self, id: u64) -> bool {
        self.goes_on() && !self.left().is_zero() && (!self.has_found() || self.is_preferred(id as usize))
    }

    fn finished(&mut self, id: u64, Finished { execution, took, is_stopped, .. }: Finished) {
        let index = id as usize;
        match execution {
            _ if is_stopped => {
                execution.iter().for_each(|execution| discard(execution.record.path()));
                if self.left().is_zero() {
                    self.outcome.lacked_time = true;
                    self.report(index, "stopped: out of time");
                } else {
                    self.report(index, "stopped");
                }
            }
            Ok(mut execution) if execution.exit() == Exit::Failed => self.outcome.error = execution.failures.pop(),
            Ok(execution) => {
                let result = self.judge(index, execution, took);
                self.report(index, &result);
                let is_chosen = self.outcome.chosen.as_ref().is_some_and(|(chosen, ..)| *chosen == index);
                if is_chosen && self.purpose == Purpose::Shrink {
                    self.search.save(&self.candidates[index].plan);
                }
            }
            Err(error) => self.outcome.error = Some(error),
        }
    }
}

/// Deletes a run's folder early, to free the disk. If that fails, it is deleted with the scratch folder.
pub(super) fn discard(folder: &Path) {
    let _ = std::fs::remove_dir_all(folder);
}
