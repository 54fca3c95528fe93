//! The result of a run in one word, as the journal and the matrix show it.

use serde::{Deserialize, Serialize};
use temblor_checkers::verdict::{PropertyVerdict, Standing};

/// The result of a run in one word.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RunMark {
    /// OK: every promise held, though it could have been broken.
    #[serde(rename = "held")]
    Ok,
    /// The planted bug was found.
    Found,
    /// Almost nothing that could break a promise happened, or no fault took effect.
    #[serde(rename = "idle")]
    Untested,
    /// No verdict: a promise could not be judged.
    #[serde(rename = "undecided")]
    NoVerdict,
    /// The planted bug was not found.
    Missed,
    /// temblor could not execute the run.
    #[serde(rename = "failed")]
    DidNotRun,
    /// A correct algorithm broke a promise.
    Violation,
}

impl RunMark {
    /// The mark's name in files.
    pub(crate) fn name(self) -> &'static str {
        match self {
            RunMark::Ok => "held",
            RunMark::Found => "found",
            RunMark::Untested => "hardly tested",
            RunMark::NoVerdict => "undecided",
            RunMark::Missed => "not found",
            RunMark::DidNotRun => "did not run",
            RunMark::Violation => "violation",
        }
    }

    /// The mark's name on the screen.
    pub(crate) fn label(self) -> &'static str {
        match self {
            RunMark::Ok => "OK",
            RunMark::Untested => "untested",
            RunMark::NoVerdict => "inconclusive",
            mark => mark.name(),
        }
    }

    /// The mark's word in the matrix, which does not depend on colours.
    pub(crate) fn sign(self) -> &'static str {
        match self {
            RunMark::Ok | RunMark::Found => "ok",
            mark => mark.label(),
        }
    }
}

/// The combined mark of two runs. If one of them was exercised, both count as exercised; otherwise the worse mark
/// counts.
pub(crate) fn combine(one: RunMark, other: RunMark) -> RunMark {
    match (one, other) {
        (RunMark::Untested, RunMark::Ok) | (RunMark::Ok, RunMark::Untested) => RunMark::Ok,
        (one, other) => one.max(other),
    }
}

/// Whether a property counts for a run.
pub(crate) fn is_promised(property: &PropertyVerdict) -> bool {
    property.standing == Standing::Promised
}
