//! Remembers of which expected failures, doubts and excused exits a campaign has kept a run. One example of each is enough.

use std::collections::BTreeSet;

use crate::campaign::records::expected_causes::CAUSES_MAX;
use crate::campaign::records::record::RunLine;
use crate::store::excused_exits::KEPT_EXITS_MAX;

/// What the runs that this invocation has kept are examples of.
#[derive(Default)]
pub(super) struct KeptExamples {
    /// The labels of entries in `[[expected]]`.
    labels: BTreeSet<String>,
    /// The keys of the causes of expected failures.
    causes: BTreeSet<String>,
    /// The keys of doubts, with their systems.
    doubts: BTreeSet<String>,
    /// The keys of process exits that a fault has excused.
    exits: BTreeSet<String>,
}

impl KeptExamples {
    /// Adds the entries and causes of a run's expected failures. Returns whether any had no example yet.
    pub(crate) fn add_expected(&mut self, line: &RunLine) -> bool {
        let matched_entries =
            line.reached().into_iter().flat_map(|reached| &reached.expected).filter(|(_, count)| **count > 0);
        let mut is_new = false;
        for (label, _) in matched_entries {
            is_new |= self.labels.insert(label.clone());
        }
        for key in line.expected_causes() {
            is_new |= self.causes.len() < CAUSES_MAX && self.causes.insert(key.clone());
        }
        is_new
    }

    /// Adds the doubt of a run. Returns whether it had no example yet.
    pub(crate) fn add_doubt(&mut self, key: String) -> bool {
        self.doubts.insert(key)
    }

    /// Adds the excused exits of a kept run.
    pub(crate) fn add_exits(&mut self, keys: impl Iterator<Item = String>) {
        self.exits.extend(keys);
    }

    /// Whether a run has an excused exit without an example, and there is room for one.
    pub(crate) fn lacks_exit_of(&self, line: &RunLine) -> bool {
        line.excused_exits().any(|key| !self.exits.contains(&key)) && self.exits.len() < KEPT_EXITS_MAX
    }
}
