//! Marks: one word for the result of a run, in a matrix.

use serde::{Deserialize, Serialize};
use temblor_checkers::verdict::{PropertyVerdict, Standing, Verdict};

use crate::host::text::counted;
use crate::runner::engine::outcome::{RunOutcome, reason};
use crate::store::ranking::names;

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
    of_outcome(classes, verdict, &RunOutcome::new(verdict, &verdict.parse_reasons()))
}

/// Like [`of_run`], for a run whose outcome is known.
pub(crate) fn of_outcome(classes: &[&str], verdict: &Verdict, outcome: &RunOutcome) -> (RunMark, String) {
    let bit = |class: &&&str| verdict.counts.bites.get(**class).is_some_and(|bites| *bites > 0);
    // Survival alone proves nothing about a node's actions.
    let says_more =
        |property: &&PropertyVerdict| is_promised(property) && !["survives", "recovers"].contains(&&*property.property);
    let chances: u64 = verdict.properties.iter().filter(says_more).map(|p| p.exercised).sum();
    let idle = classes.iter().find(|class| !bit(class));
    match (outcome, idle) {
        (RunOutcome::Failed | RunOutcome::Expected, _) => (RunMark::Violation, format!("violated {}", names(verdict))),
        (RunOutcome::Undecided(_), _) => (RunMark::Undecided, reason(verdict)),
        (_, Some(class)) => (RunMark::Idle, format!("{class} had no effect")),
        (RunOutcome::Untested { .. }, _) => (RunMark::Idle, reason(verdict)),
        (RunOutcome::Held, _) if chances == 0 => {
            (RunMark::Idle, "nothing happened that could violate a property".to_owned())
        }
        (RunOutcome::Held, _) => (RunMark::Held, counted(chances, "check", "checks")),
    }
}

/// Whether a property counts for a run.
pub fn is_promised(property: &PropertyVerdict) -> bool {
    property.standing == Standing::Promised
}
