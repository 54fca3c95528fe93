//! Marks: one word for the result of a run, in a matrix.

use serde::{Deserialize, Serialize};
use temblor_checkers::verdict::{PropertyVerdict, Standing, Verdict};

use crate::runner::engine::class::Class;
use crate::runner::engine::outcome::{Doubt, Gap, RunOutcome};
use crate::runner::engine::tally::Tolerance;

/// One word for a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RunMark {
    /// Every promise held, though it could have been broken.
    Held,
    /// The planted bug was found.
    Found,
    /// Hardly anything that could break a promise happened, or no fault took effect.
    Idle,
    /// A promise could not be judged.
    Undecided,
    /// The planted bug was not found.
    Missed,
    /// The run itself failed.
    Failed,
    /// A correct algorithm broke a promise.
    Violation,
}

impl RunMark {
    /// Its name in files and in progress lines.
    pub fn name(self) -> &'static str {
        match self {
            RunMark::Held => "held",
            RunMark::Found => "found",
            RunMark::Idle => "hardly tested",
            RunMark::Undecided => "undecided",
            RunMark::Missed => "not found",
            RunMark::Failed => "did not run",
            RunMark::Violation => "violation",
        }
    }

    /// Its word in the matrix, which does not depend on colours.
    pub fn sign(self) -> &'static str {
        match self {
            RunMark::Held | RunMark::Found => "ok",
            mark => mark.name(),
        }
    }
}

/// The combined mark of two runs. If one of them was exercised, both count as exercised; otherwise the worse mark counts.
pub fn combine(one: RunMark, other: RunMark) -> RunMark {
    match (one, other) {
        (RunMark::Idle, RunMark::Held) | (RunMark::Held, RunMark::Idle) => RunMark::Held,
        (one, other) => one.max(other),
    }
}

/// The mark of a run, and the reason. It is green only if these fault classes took effect and a promise could have been broken.
pub fn of_run(classes: &[&str], verdict: &Verdict) -> (RunMark, String) {
    let class = Class::of_outcome(RunOutcome::new(verdict, &verdict.parse_reasons()), verdict);
    let Class { outcome, why, .. } = class.under_faults(classes, verdict);
    (mark_of(&Tolerance::SEARCH.apply(outcome)), why)
}

pub(super) fn mark_of(outcome: &RunOutcome) -> RunMark {
    match outcome {
        RunOutcome::Held => RunMark::Held,
        RunOutcome::Failed | RunOutcome::Expected => RunMark::Violation,
        RunOutcome::Untested { gap: Gap::PlantedBug, .. } => RunMark::Missed,
        RunOutcome::Untested { .. } => RunMark::Idle,
        RunOutcome::Undecided(Doubt::Harness) => RunMark::Failed,
        RunOutcome::Undecided(_) => RunMark::Undecided,
    }
}

/// Whether a property counts for a run.
pub fn is_promised(property: &PropertyVerdict) -> bool {
    property.standing == Standing::Promised
}
