//! One round of a search on real processes: which candidates begin, which are stopped, and what each came to.

use std::collections::VecDeque;
use std::path::Path;
use std::time::Duration;

use temblor_checkers::verdict::Judgement;
use temblor_workloads::plan::Plan;
use temblor_workloads::shrink::{Candidate, Oracle as _};
use temblor_workloads::validity::check_against;

use super::{Confirmed, RealSearch};
use crate::host::terminal::progress;
use crate::host::text::{counted, harmless};
use crate::runner::batch::{Batch, Finished};
use crate::runner::engine::cause::causes_in;
use crate::runner::execution::Execution;
use crate::runner::trial::first_failure;
use crate::store::crashes::FIRST_START;
use crate::store::ranking::violations;

/// Why the candidates run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// To find one that fails.
    Search,
    /// To count those that fail.
    Confirm,
}

/// A round that goes on.
pub(super) struct Round<'a> {
    search: &'a RealSearch<'a>,
    candidates: &'a [Candidate],
    purpose: Purpose,
    /// The positions of those that have not begun.
    waiting: VecDeque<usize>,
    pub outcome: Outcome,
}

/// What a round came to.
pub(super) struct Outcome {
    /// The preferred candidate that failed: its position, its run, and how long that took.
    pub chosen: Option<(usize, Execution, Duration)>,
    pub counts: Confirmed,
    pub lacked_time: bool,
    pub error: Option<anyhow::Error>,
}

impl<'a> Round<'a> {
    pub(super) fn new(search: &'a RealSearch<'a>, candidates: &'a [Candidate], purpose: Purpose) -> Self {
        let is_allowed = |plan: &Plan| check_against(plan, &search.spec.system.setting(plan.nodes.clone())).is_ok();
        let waiting = (0..candidates.len()).filter(|at| is_allowed(&candidates[*at].plan)).collect();
        let outcome =
            Outcome { chosen: None, counts: Confirmed { failed: 0, judged: 0 }, lacked_time: false, error: None };
        Self { search, candidates, purpose, waiting, outcome }
    }

    fn left(&self) -> Duration {
        match self.purpose {
            Purpose::Search => self.search.left(),
            Purpose::Confirm => self.search.budget.for_runs(Duration::ZERO),
        }
    }

    fn goes_on(&self) -> bool {
        self.search.goes_on() && self.outcome.error.is_none()
    }

    /// Whether a search has what it looks for.
    fn has_found(&self) -> bool {
        self.purpose == Purpose::Search && self.outcome.chosen.is_some()
    }

    /// Whether the failure of this candidate would be the best one so far.
    fn is_preferred(&self, at: usize) -> bool {
        self.outcome.chosen.as_ref().is_none_or(|(other, ..)| self.candidates[at].rank < self.candidates[*other].rank)
    }

    /// Records a run that came to its end, and returns its result in words.
    fn judge(&mut self, at: usize, execution: Execution, took: Duration, is_late: bool) -> String {
        let (property, verdict) = (&self.search.cause.property, &execution.verdict);
        let broken = first_failure(verdict).map(|failure| failure.property);
        let (cause, folder) = (&self.search.cause, execution.folder.path());
        let fails = match cause.crash() {
            // Many correct systems don't survive a fault in their first start, so that would prove less.
            Some(_) => violations(verdict)
                .into_iter()
                .filter(|(_, witness)| witness.shape != FIRST_START || cause.shape == FIRST_START)
                .any(|violation| cause.has_come_back(violation, folder)),
            None => {
                let unexpected = causes_in(&execution, self.search.spec.system);
                broken.as_ref() == Some(property) || unexpected.first().is_some_and(|first| first.property == *property)
            }
        };
        let is_valid =
            verdict.properties.iter().any(|of| of.property == *property && of.judgement != Judgement::Unknown);
        let (result, is_judged) = match broken {
            Some(_) if fails => ("fails".to_owned(), true),
            Some(other) if other == *property => ("fails with another error".to_owned(), true),
            Some(other) => (format!("violates {other} first"), true),
            None if is_valid && !execution.ended.aborted => ("holds".to_owned(), true),
            // Fewer runs go on at once from now on, so this ends.
            None if is_late && self.search.width() > 1 => {
                self.waiting.push_front(at);
                ("the machine was too busy; retrying".to_owned(), false)
            }
            None => ("inconclusive".to_owned(), false),
        };
        self.outcome.counts.judged += u64::from(is_judged);
        self.outcome.counts.failed += u64::from(fails);
        let unneeded = match fails && self.is_preferred(at) {
            true => self.outcome.chosen.replace((at, execution, took)).map(|(_, execution, _)| execution),
            false => Some(execution),
        };
        unneeded.iter().for_each(|execution| discard(execution.folder.path()));
        result
    }

    fn report(&self, at: usize, result: &str) {
        if self.search.is_quiet {
            return;
        }
        let (Candidate { what, plan, .. }, left) = (&self.candidates[at], self.search.budget.left().as_secs());
        let size = format!("{}, {:.0} s", counted(plan.faults.len(), "fault", "faults"), plan.length_us as f64 / 1e6);
        progress(&harmless(&format!("{:>3}:{:02} left  {what} ({size}): {result}", left / 60, left % 60)));
    }
}

impl Batch for Round<'_> {
    fn next(&mut self) -> Option<(usize, Plan)> {
        while self.goes_on() && !self.has_found() {
            let at = self.waiting.pop_front()?;
            let plan = &self.candidates[at].plan;
            if self.search.clues.estimate.of(plan) < self.left() {
                self.report(at, "begins");
                return Some((at, plan.clone()));
            }
            self.outcome.lacked_time = true;
        }
        None
    }

    fn wants(&self, at: usize) -> bool {
        self.goes_on() && !self.left().is_zero() && (!self.has_found() || self.is_preferred(at))
    }

    fn take(&mut self, at: usize, Finished { execution, took, is_stopped, is_late }: Finished) {
        match execution {
            _ if is_stopped => {
                execution.iter().for_each(|execution| discard(execution.folder.path()));
                if self.left().is_zero() {
                    self.outcome.lacked_time = true;
                    self.report(at, "stopped: out of time");
                } else {
                    self.report(at, "stopped");
                }
            }
            Ok(execution) => {
                let result = self.judge(at, execution, took, is_late);
                self.report(at, &result);
            }
            Err(error) => self.outcome.error = Some(error),
        }
    }
}

/// Frees the disk early. Whatever stays goes with the scratch folder.
pub(super) fn discard(folder: &Path) {
    let _ = std::fs::remove_dir_all(folder);
}
