//! The rule for failed starts. Each is a doubt, and a command gives up once more runs would only fail too.

use std::fmt;

use super::outcome::{Doubt, RunOutcome};
use crate::host::exit::Exit;
use crate::host::text::counted;

/// Fewer mishaps than this may be chance.
const FAILURES_BEYOND_CHANCE: u64 = 3;
/// At most one run in this many may have a mishap.
const ONE_IN: u64 = 10;
/// After this many failed starts in a row, the system has stopped starting.
const IN_A_ROW_MAX: u64 = 5;

/// The starts of one system, in the order of its runs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Starts {
    /// All starts, and those that failed.
    all: u64,
    pub failed: u64,
    /// The starts that failed because a node crashed.
    crashed: u64,
    /// The failed starts since the last good one.
    in_a_row: u64,
    /// Whether there have ever been [`IN_A_ROW_MAX`] of those.
    has_stopped: bool,
}

/// Why the failed starts are not acceptable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StartProblem {
    AllFailed,
    FailedInARow,
    Crashed(u64),
    Some { failed: u64, all: u64 },
}

impl Starts {
    pub(crate) fn add(&mut self, outcome: &RunOutcome) {
        self.add_many(outcome, 1);
    }

    pub(crate) fn add_many(&mut self, outcome: &RunOutcome, count: u64) {
        self.all = self.all.saturating_add(count);
        if !outcome.never_started() {
            return self.end_streak();
        }
        self.failed = self.failed.saturating_add(count);
        if *outcome == RunOutcome::NoVerdict(Doubt::CrashedAtStart) {
            self.crashed = self.crashed.saturating_add(count);
        }
        self.in_a_row = self.in_a_row.saturating_add(count);
        self.has_stopped |= self.in_a_row >= IN_A_ROW_MAX;
    }

    /// Notes a successful start that is counted elsewhere.
    pub(crate) fn end_streak(&mut self) {
        self.in_a_row = 0;
    }

    /// Whether more runs would only fail to start too.
    pub(crate) fn is_hopeless(&self) -> bool {
        self.has_stopped || self.failed == self.all && self.failed >= FAILURES_BEYOND_CHANCE
    }

    /// The gravest problem, if there is one.
    pub(crate) fn problem(&self) -> Option<StartProblem> {
        let Self { all, failed, crashed, has_stopped, .. } = *self;
        if failed > 0 && failed == all {
            Some(StartProblem::AllFailed)
        } else if has_stopped {
            Some(StartProblem::FailedInARow)
        } else if crashed > 0 {
            Some(StartProblem::Crashed(crashed))
        } else {
            (failed > 0).then_some(StartProblem::Some { failed, all })
        }
    }
}

/// Whether this many mishaps among all runs are more than chance.
pub(crate) fn is_too_often(mishaps: u64, all: u64) -> bool {
    mishaps >= FAILURES_BEYOND_CHANCE && mishaps.saturating_mul(ONE_IN) > all
}

impl StartProblem {
    pub(crate) fn exit(self) -> Exit {
        match self {
            Self::AllFailed | Self::FailedInARow => Exit::Nothing,
            Self::Crashed(_) | Self::Some { .. } => Exit::Inconclusive,
        }
    }
}

impl fmt::Display for StartProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AllFailed => write!(f, "the system does not start"),
            Self::FailedInARow => write!(f, "{IN_A_ROW_MAX} starts in a row failed"),
            Self::Crashed(count) => {
                write!(f, "a node crashed in {} without any fault", counted(count, "start", "starts"))
            }
            Self::Some { failed, all } => write!(f, "{failed} of {all} starts failed"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Doubt, RunOutcome, StartProblem, Starts};

    /// A dot is a run that held, `f` a failed start, and `c` a crash at the start.
    fn starts(runs: &str) -> Starts {
        let mut starts = Starts::default();
        for run in runs.chars() {
            starts.add(&match run {
                'f' => RunOutcome::NoVerdict(Doubt::NeverStarted),
                'c' => RunOutcome::NoVerdict(Doubt::CrashedAtStart),
                _ => RunOutcome::Ok,
            });
        }
        starts
    }

    #[test]
    fn no_number_of_good_starts_makes_up_for_a_failed_one() {
        let held = |count| ".".repeat(count);
        assert_eq!(starts(&held(9)).problem(), None);
        for (runs, problem) in [
            ("f".to_owned(), StartProblem::AllFailed),
            (format!("f{}", held(999)), StartProblem::Some { failed: 1, all: 1_000 }),
            (format!(".fffff{}", held(999)), StartProblem::FailedInARow),
            (format!("c{}", held(999)), StartProblem::Crashed(1)),
        ] {
            assert_eq!(starts(&runs).problem(), Some(problem), "{runs}");
        }
    }

    #[test]
    fn a_command_gives_up_after_its_first_three_starts_or_five_in_a_row() {
        assert_eq!(["ff", "fff", ".ffff", ".fcfff"].map(|runs| starts(runs).is_hopeless()), [false, true, false, true]);
    }
}
