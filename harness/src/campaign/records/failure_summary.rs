//! What reports say about one distinct failure.

use serde::{Deserialize, Serialize};

/// Failures with one cause.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FailureSummary {
    /// What ran.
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
    /// The earlier failure that it may be. Nobody knows, because the old plan of that one held.
    #[serde(default)]
    pub back: Option<String>,
    /// What that one broke, and how: `linearizable (stale)`.
    #[serde(default)]
    pub was: String,
    /// Whether it is known, but the user's program has changed since: then it may be another bug with the same effect.
    #[serde(default)]
    pub is_changed: bool,
    /// The number of runs with this failure.
    pub count: u64,
    /// The one whose plan fails most often, and then the first others.
    pub runs: Vec<u64>,
    /// The seed of that one.
    pub seed: u64,
    /// Where it came back in virtual time.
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
