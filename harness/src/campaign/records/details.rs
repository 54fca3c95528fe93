//! The optional facts of a run in the journal, and of a cell in the summary. Files have both under the key `reached`.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::line_state::{MarkReason, TriageState};
use super::reached::Reached;
use crate::runner::engine::cause::Cause;
use crate::runner::engine::undecided::NoVerdictRuns;

/// The optional facts of one run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RunDetails {
    #[serde(flatten)]
    pub reached: Reached,
    /// The item of the worklist that the run tried.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub item: Option<RunItem>,
    /// For a real system or the user's program: the run's distinct failures.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub causes: Vec<Cause>,
    /// The witnesses of the run's failure that are worded differently from the first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub other_witnesses: Vec<String>,
    #[serde(flatten)]
    pub caveats: Caveats,
    /// Why each earlier attempt at the run was discarded.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub repeated_because: Vec<String>,
    /// Whether an untested run had something to judge, though too little.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_partly_tested: bool,
    /// Whether the host was busy while the system failed to start.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub was_host_busy: bool,
    /// The earlier attempts that had no verdict.
    #[serde(skip_serializing_if = "NoVerdictRuns::is_empty")]
    pub undecided: NoVerdictRuns,
    /// Why the run proves nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<MarkReason>,
}

/// The optional facts of a cell of the summary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct CellDetails {
    #[serde(flatten)]
    pub reached: Reached,
    /// The items that showed each failure.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failed_items: Vec<FailedItems>,
    /// A witness for each further wording of a failure.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub wordings: Vec<Wording>,
    #[serde(flatten)]
    pub caveats: Caveats,
    /// The runs and the discarded attempts without a verdict.
    #[serde(skip_serializing_if = "NoVerdictRuns::is_empty")]
    pub undecided: NoVerdictRuns,
    /// Why the cell proves nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<MarkReason>,
    /// The failures that are not simply shrunk in virtual time.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub triages: Vec<FailureTriage>,
}

/// What limits the result of one run, or of many.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Caveats {
    /// The versions of the real system under test.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub versions: BTreeSet<String>,
    /// The runs that repeated a failure, and were neither kept nor shrunk.
    #[serde(skip_serializing_if = "is_zero")]
    pub unexamined_repeats: u64,
    /// In journals up to 0.8: the untested runs that had no other gap.
    #[serde(skip_serializing_if = "is_zero")]
    pub untested_runs: u64,
}

/// How far the triage of a failure in the summary has got.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FailureTriage {
    /// The position of the failure in the summary.
    pub failure: usize,
    /// The run that shows it best.
    pub run: u64,
    pub state: TriageState,
}

/// A witness of a failure that is worded differently from its example, and so may be of another bug.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Wording {
    /// The position of the failure in the summary.
    pub failure: usize,
    pub sentence: String,
    /// The first run with this wording, and how many have it.
    pub run: u64,
    pub count: u64,
}

/// An item of the worklist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunItem {
    /// The node's situation: `is far behind`.
    pub situation: String,
    /// The fault and its step: `crash before create member/snap/*.snap`.
    pub text: String,
    /// The step, if it is aimed at one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// Whether the run had only known failures that also occur without that fault.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_blocked: bool,
    /// For a chain: how many of its items the run began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub episodes: Option<usize>,
    /// For a failed chain: the position of this item, in whose episode the violation showed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub episode: Option<usize>,
}

/// The items that showed one failure in one situation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FailedItems {
    /// The position of the failure in the summary.
    pub failure: usize,
    pub situation: String,
    /// Whether the failure is known, but not in this situation.
    pub is_new: bool,
    /// The run that shows it best there.
    pub run: u64,
    pub items: BTreeSet<String>,
    /// The position of an earlier failure at the same step, with which it is shown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shown_with: Option<usize>,
}

impl RunDetails {
    /// Adds the counts of another run. The facts of this run alone stay.
    pub(crate) fn add_counts(&mut self, other: &Self) {
        self.reached.add(&other.reached);
        self.caveats.add(&other.caveats);
        self.undecided.add_all(&other.undecided);
    }
}

impl CellDetails {
    /// The sums of these runs; `None` if there is nothing to add.
    pub(crate) fn of_runs<'a>(runs: impl Iterator<Item = &'a RunDetails>) -> Option<Self> {
        let mut sum: Option<RunDetails> = None;
        runs.for_each(|run| sum.get_or_insert_default().add_counts(run));
        let RunDetails { reached, caveats, undecided, .. } = sum?;
        Some(Self { reached, caveats, undecided, ..Self::default() })
    }
}

impl Caveats {
    /// Adds those of another run or sum.
    pub(crate) fn add(&mut self, other: &Self) {
        self.versions.extend(other.versions.iter().cloned());
        self.unexamined_repeats = self.unexamined_repeats.saturating_add(other.unexamined_repeats);
        self.untested_runs = self.untested_runs.saturating_add(other.untested_runs);
    }
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}
