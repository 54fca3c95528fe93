//! Exit codes: their meaning, and which one wins if several apply.

use temblor_checkers::verdict::{Outcome, Verdict};

/// How a command ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// The promises were tested, and held.
    Clean = 0,
    /// A promised property was violated.
    Violation = 1,
    /// A wrong command line or plan file, or a missing path; detected before anything runs.
    Usage = 2,
    /// A promise is in doubt or untested, the history is incomplete, a requested fault had no effect, or a person
    /// interrupted the run.
    Inconclusive = 3,
    /// Nothing ran, or there was nothing to judge.
    Nothing = 4,
    /// temblor itself failed, or the input is not a history.
    Failed = 5,
}

impl Exit {
    /// The process's exit code.
    pub fn code(self) -> u8 {
        self as u8
    }

    /// The first word of a result with this exit code.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Clean => "OK",
            Self::Violation => "VIOLATION",
            Self::Inconclusive => "INCONCLUSIVE",
            Self::Nothing => "NOTHING TO JUDGE",
            Self::Usage | Self::Failed => "FAILED",
        }
    }

    /// The meaning of an exit code.
    pub(crate) fn of_code(code: u8) -> Self {
        let all = [Self::Clean, Self::Violation, Self::Usage, Self::Inconclusive, Self::Nothing];
        all.into_iter().find(|exit| exit.code() == code).unwrap_or(Self::Failed)
    }

    /// The worse of two: 1 > 5 > 4 > 3 > 0. A usage error is detected before anything runs, and wins over all.
    pub(crate) fn worst(self, other: Exit) -> Exit {
        if self.rank() >= other.rank() { self } else { other }
    }

    fn rank(self) -> u8 {
        match self {
            Exit::Clean => 0,
            Exit::Inconclusive => 1,
            Exit::Nothing => 2,
            Exit::Failed => 3,
            Exit::Violation => 4,
            Exit::Usage => 5,
        }
    }
}

impl From<&Verdict> for Exit {
    fn from(verdict: &Verdict) -> Exit {
        match verdict.outcome {
            Outcome::Clean => Exit::Clean,
            Outcome::Violation => Exit::Violation,
            Outcome::Inconclusive(_) => Exit::Inconclusive,
            Outcome::Nothing(_) => Exit::Nothing,
        }
    }
}

/// A mistake in the command line or in a file: exit code 2, before anything runs.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct UsageError(pub String);

/// A [`UsageError`] as an `anyhow::Error`, for `?` and `return Err`.
pub(crate) fn usage(message: impl Into<String>) -> anyhow::Error {
    UsageError(message.into()).into()
}

#[cfg(test)]
mod tests {
    use super::Exit::{self, Clean, Failed, Inconclusive, Nothing, Violation};

    #[test]
    fn a_violation_is_never_masked() {
        for other in [Clean, Inconclusive, Nothing, Failed] {
            assert_eq!(Violation.worst(other), Violation);
            assert_eq!(other.worst(Violation), Violation);
        }
    }

    #[test]
    fn precedence_is_violation_failed_nothing_inconclusive_clean() {
        let order: [Exit; 5] = [Violation, Failed, Nothing, Inconclusive, Clean];
        for pair in order.windows(2) {
            assert_eq!(pair[0].worst(pair[1]), pair[0]);
        }
    }
}
