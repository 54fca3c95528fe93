//! What one run proved.

use temblor_checkers::verdict::{Outcome, Verdict};

use crate::host::exit::Exit;

/// What one run proved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RunOutcome {
    /// Every promise held, and some could have been broken.
    Held,
    Failed,
    /// It has violations, and the user expects all of them.
    Expected,
    /// Too little happened. Other plans can make up for that.
    Untested(Gap),
    /// It may hide a violation. No other plan makes up for that.
    Undecided(Doubt),
}

/// What a run did not test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Gap {
    /// Nothing happened that could break a promise.
    Everything,
    /// Too few requests were answered, or no fault had an effect. These requested ones had none.
    Most { missed: Vec<String> },
    /// These requested faults had no effect, but others did.
    Faults { missed: Vec<String> },
}

/// Why a run has no verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Doubt {
    NeverStarted,
    /// A property is unknown, or the history is cut short.
    Unchecked,
    /// temblor or its host failed.
    Harness,
}

impl RunOutcome {
    /// The outcome of a run that temblor completed.
    pub fn of(verdict: &Verdict) -> Self {
        match &verdict.outcome {
            Outcome::Clean => Self::Held,
            Outcome::Violation => Self::Failed,
            Outcome::Nothing(_) if verdict.never_started() => Self::Undecided(Doubt::NeverStarted),
            Outcome::Nothing(_) => Self::Untested(Gap::Everything),
            Outcome::Inconclusive(_) => {
                let Some(missed) = verdict.only_misses() else { return Self::Undecided(Doubt::Unchecked) };
                let missed = missed.into_iter().map(str::to_owned).collect();
                Self::Untested(if verdict.tested_little() { Gap::Most { missed } } else { Gap::Faults { missed } })
            }
        }
    }

    /// The outcome of a run with this exit code, which also says whether it was aborted or lost files.
    pub fn with_exit(verdict: &Verdict, exit: Exit) -> Self {
        match (Self::of(verdict), exit) {
            (_, Exit::Failed) => Self::Undecided(Doubt::Harness),
            (Self::Held, Exit::Inconclusive) => Self::Undecided(Doubt::Unchecked),
            (outcome, _) => outcome,
        }
    }
}

/// Why a run is untested or undecided, in the checker's words.
pub(crate) fn reason(verdict: &Verdict) -> String {
    match &verdict.outcome {
        Outcome::Clean | Outcome::Violation => String::new(),
        Outcome::Nothing(reason) => reason.clone(),
        Outcome::Inconclusive(reasons) => reasons.join("; "),
    }
}
