//! The class of a run: what it proved, with the reason in words. A run keeps its class until it is reported.

use temblor_checkers::reason::Reason;
use temblor_checkers::verdict::Verdict;

use super::outcome::{Doubt, Gap, RunOutcome, checks, reason};
use super::undecided::NoVerdict;
use crate::host::text::counted;
use crate::runner::expected::SplitViolations;
use crate::store::ranking::names;
use crate::store::record::RunRecord;
use crate::systems::System;

/// What a run proved, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Class {
    /// What the run proved.
    pub outcome: RunOutcome,
    /// The reason, or the result, in words.
    pub why: String,
    /// The label of the entry in `[[expected]]` that accepts the run's lack of a verdict.
    pub declared_by: Option<String>,
}

impl Class {
    pub(crate) fn new(outcome: RunOutcome, why: impl Into<String>) -> Self {
        Self { outcome, why: why.into(), declared_by: None }
    }

    /// The class of a run of this system, whose violations are sorted by whether they are expected. Without its
    /// `files`, the reason for a missing verdict is less precise.
    pub(crate) fn of(
        verdict: &Verdict,
        sorted: &SplitViolations<'_>,
        files: Option<&RunRecord>,
        system: &System,
    ) -> Self {
        if sorted.are_all_expected() {
            // The run is still no pass if it has a doubt, or a test or a checker has left something open (`undecided`).
            let doubt =
                verdict.reasons_beside_violations.iter().find(|reason| matches!(reason, Reason::InDoubt { .. }));
            return match sorted.undecided.map(str::to_owned).or(doubt.map(Reason::to_string)) {
                Some(why) => NoVerdict::beside_violations(&why, system).into(),
                None => Self::of_outcome(RunOutcome::Expected, verdict),
            };
        }
        match files.and_then(|run| NoVerdict::of(run, system)) {
            Some(undecided) => undecided.into(),
            None => Self::of_outcome(RunOutcome::of(verdict), verdict),
        }
    }

    /// The class of a run with this outcome and verdict.
    pub(crate) fn of_outcome(outcome: RunOutcome, verdict: &Verdict) -> Self {
        let why = match outcome {
            RunOutcome::Failed | RunOutcome::Expected => format!("violated {}", names(verdict)),
            RunOutcome::Ok => counted(checks(verdict), "check", "checks"),
            RunOutcome::Untested(_) | RunOutcome::NoVerdict(_) => reason(verdict),
        };
        Self::new(outcome, why)
    }

    /// Makes a run untested if it was meant to test these classes of faults, and one had no effect.
    pub(crate) fn under_faults(self, classes: &[&str], verdict: &Verdict) -> Self {
        let has_no_effect = |class: &&&str| verdict.counts.hits.get(**class).is_none_or(|hits| *hits == 0);
        match (&self.outcome, classes.iter().find(has_no_effect)) {
            (RunOutcome::Ok | RunOutcome::Untested(_), Some(class)) => {
                Self::new(RunOutcome::Untested(Gap::AllFaults), format!("{class} had no effect"))
            }
            _ => self,
        }
    }

    /// Why the run has no verdict; `None` if it has one, or if temblor failed to execute it.
    pub(crate) fn undecided(&self) -> Option<NoVerdict> {
        match self.outcome {
            RunOutcome::NoVerdict(doubt) if doubt != Doubt::Harness => {
                Some(NoVerdict { expected: self.declared_by.clone(), ..NoVerdict::new(doubt, &self.why) })
            }
            _ => None,
        }
    }
}

impl From<NoVerdict> for Class {
    fn from(NoVerdict { doubt, why, expected, .. }: NoVerdict) -> Self {
        Self { outcome: RunOutcome::NoVerdict(doubt), why, declared_by: expected }
    }
}
