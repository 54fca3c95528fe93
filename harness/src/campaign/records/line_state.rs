//! The typed state behind the sentences of a journal. A campaign bases its decisions on these types, so any sentence
//! can be reworded.

use serde::{Deserialize, Serialize};

use crate::runner::engine::cause::Cause;
use crate::runner::engine::outcome::Doubt;
use crate::store::shrunk::FailingFaults;

/// Ends the note on a failure that had no saved plan for the situation of its run.
const FIRST_IN_SITUATION: &str = "; the first in its situation";

/// Why a run is untested or has no verdict, as far as that changes a campaign's result or its advice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum MarkReason {
    /// A search made the run without faults, only to record steps or calls.
    Recording,
    /// Clients sent no requests after the first fault. Only journals up to 0.7 have it.
    TooLate,
    NeverStarted,
    CrashedAtStart,
    LateHost,
    /// The user has declared the reason in `[[expected]]`.
    Expected,
    Other,
}

impl MarkReason {
    pub(crate) fn of(doubt: Doubt) -> Self {
        match doubt {
            Doubt::NeverStarted => Self::NeverStarted,
            Doubt::CrashedAtStart => Self::CrashedAtStart,
            Doubt::Host => Self::LateHost,
            Doubt::Expected => Self::Expected,
            Doubt::Unchecked | Doubt::Harness => Self::Other,
        }
    }

    /// What this reason means for a run without a verdict.
    pub(crate) fn doubt(self) -> Doubt {
        match self {
            Self::NeverStarted => Doubt::NeverStarted,
            Self::CrashedAtStart => Doubt::CrashedAtStart,
            Self::LateHost => Doubt::Host,
            Self::Expected => Doubt::Expected,
            Self::Recording | Self::TooLate | Self::Other => Doubt::Unchecked,
        }
    }

    pub(crate) fn is_failed_start(self) -> bool {
        matches!(self, Self::NeverStarted | Self::CrashedAtStart)
    }
}

/// Why a saved failure has no result, as far as that changes a campaign's result or its advice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RetryState {
    /// Another shard has to run the saved plan.
    OtherShard,
    /// The system did not start in one of its tries.
    NeverStarted,
    #[default]
    Other,
}

/// How far the triage of a new failure has got.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TriageState {
    /// What its replays on real processes have shown.
    pub replays: Replays,
    /// How far its plan has been shrunk.
    pub shrinking: Shrinking,
    /// `shrinking` in words. The note is put together again when the replays are done.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub shrinking_note: String,
    /// Whether the failure had no saved plan for the situation of this run.
    pub is_first_in_situation: bool,
    /// Whether the plan of this run was replayed on real processes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_replayed: bool,
    /// What a longer wait has shown, in words.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub longer_wait: String,
    /// Whether the best suspects of this run were tried alone.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_isolated: bool,
    /// The classes of the faults that the failure of this run was shown to need.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub needed_faults: Vec<String>,
    /// The faults of the smaller plans that have failed.
    #[serde(default, skip_serializing_if = "FailingFaults::is_empty")]
    pub failed_with: FailingFaults,
    /// The new, different failures that its replays have shown.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replay_failures: Vec<ReplayFailure>,
}

/// A failure that has shown in the replay of another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReplayFailure {
    pub system: String,
    pub cause: Cause,
    /// The name of its regression. The folder of the replay has that name too, and is in that of the replayed run.
    pub regression: String,
}

/// What replays on real processes have shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Replays {
    /// The plan fails in virtual time, and so every time.
    #[default]
    NotNeeded,
    Pending,
    Unreproduced,
    Reproduced,
}

/// What became of the search for a smaller plan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Shrinking {
    /// Shrinking has not begun for lack of time or after `--fail-fast`, or it was interrupted. `--resume` continues it.
    #[default]
    Pending,
    Unfinished,
    Finished,
    /// The campaign won't shrink the plan.
    Skipped,
    /// Like `Skipped`, and `temblor shrink` has to be told to use real processes.
    NeedsProcesses,
}

/// Begins the clause of a note that names the faults that a failure needs.
pub(crate) const NEEDS: &str = "it needs the";
/// Ends a note's warning that some runs of a failure may have a different cause.
pub(crate) const ANOTHER_BUG: &str = "another bug";
/// Begins the note on a longer wait that could not be tried.
pub(crate) const NO_LONGER_WAIT: &str = "not tried with a longer wait";

impl TriageState {
    /// The state of a failure that needs no note. `reproduced_by` is the executor that shrank it in virtual time.
    pub(crate) fn without_note(reproduced_by: Option<&str>) -> Self {
        match reproduced_by {
            Some(_) => Self { shrinking: Shrinking::Finished, ..Self::default() },
            None => Self { replays: Replays::Reproduced, shrinking: Shrinking::Skipped, ..Self::default() },
        }
    }

    /// What a longer wait has shown, if one was tried.
    pub(crate) fn result_of_longer_wait(&self) -> Option<&str> {
        let note = self.longer_wait.trim_end_matches("; ");
        (!note.is_empty() && !note.starts_with(NO_LONGER_WAIT)).then_some(note)
    }

    /// Records what became of shrinking, with the words for the reports.
    pub(crate) fn set_shrinking(&mut self, shrinking: Shrinking, note: impl Into<String>) {
        self.shrinking = shrinking;
        self.shrinking_note = note.into();
    }

    /// The end of the note in the journal.
    pub(crate) fn situation_note(&self) -> &'static str {
        if self.is_first_in_situation { FIRST_IN_SITUATION } else { "" }
    }

    /// Whether a replay by the user would show more than the campaign knows.
    pub(crate) fn needs_replay(&self) -> bool {
        matches!(self.replays, Replays::Pending | Replays::Unreproduced)
    }

    /// The flags that `temblor shrink` needs; `None` if the failure is fully shrunk, or too rare to shrink.
    pub(crate) fn shrink_flags(&self) -> Option<&'static str> {
        match (self.shrinking, self.replays) {
            (Shrinking::Finished, _) | (_, Replays::Unreproduced) => None,
            (Shrinking::NeedsProcesses, _) => Some(" --executor processes"),
            (Shrinking::Pending | Shrinking::Unfinished | Shrinking::Skipped, _) => Some(""),
        }
    }
}
