//! The entry for one distinct failure in a campaign's summary.

use serde::{Deserialize, Serialize};

/// Failures with one cause.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct FailureSummary {
    /// The system under test.
    pub system: String,
    /// The names of the scenarios that showed it.
    #[serde(default)]
    pub scenarios: Vec<String>,
    /// The property that explains the others.
    pub property: String,
    /// Other properties that it broke.
    #[serde(default)]
    pub also: Vec<String>,
    /// The faults under which it appeared, as in the columns of the matrix.
    #[serde(default)]
    pub under: Vec<String>,
    /// Whether the last campaign broke the same promise along with another failure.
    #[serde(default)]
    pub was_hidden: bool,
    /// The shape of the failure.
    pub shape: String,
    /// The violation in words.
    pub sentence: String,
    /// Whether no earlier campaign has found it.
    #[serde(default)]
    pub is_new: bool,
    /// The regression that this failure may be. That is uncertain, because the regression's saved plan has passed.
    #[serde(default)]
    pub back: Option<String>,
    /// The property and shape of the regression in `back`: `linearizable (stale)`.
    #[serde(default)]
    pub was: String,
    /// Whether the failure is known, but the user's program has changed since. It may then be another bug with the same
    /// effect.
    #[serde(default)]
    pub is_changed: bool,
    /// The number of runs with this failure.
    pub count: u64,
    /// The numbers of some failed runs: the one whose plan fails most often, and then the earliest others.
    pub runs: Vec<u64>,
    /// The seed of the first of `runs`.
    pub seed: u64,
    /// The executor that reproduced the failure in virtual time.
    pub reproduced: Option<String>,
    /// Why it was not shrunk, and what is known instead.
    #[serde(default)]
    pub unshrunk: String,
    /// The number of operations and faults in the smallest plan.
    pub size: Option<(usize, usize)>,
    /// The folder of an example, relative to that of the campaign.
    pub folder: Option<String>,
    /// The name of its regression.
    pub regression: Option<String>,
}
