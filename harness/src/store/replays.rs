//! `replays.json`: how often the violation of a run returned on real processes, with its faults and without them.

use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::host::files::{read_within, replace};

/// The file in a run's folder.
pub(crate) const FILE: &str = "replays.json";

/// What `temblor replay` or a campaign has measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Replays {
    #[serde(flatten)]
    pub count: Count,
    /// Whether the replays had only the part of a search's plan in which the violation showed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_part: bool,
    /// The runs of the same plan without any fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub control: Option<Count>,
}

/// The runs with a verdict, and those of them with the violation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Count {
    pub runs: u64,
    pub returned: u64,
}

impl Replays {
    /// Replays of the whole plan. A control that the folder has already is kept.
    pub(crate) fn of_plan(folder: &Path, runs: u64, returned: u64) -> Self {
        Self { count: Count { runs, returned }, is_part: false, control: Self::control_in(folder) }
    }

    /// Reads the file in a run's folder; `None` if nothing has been measured, or the file is damaged.
    pub(crate) fn read(folder: &Path) -> Option<Self> {
        serde_json::from_str(&read_within(folder, FILE).ok()?).ok()
    }

    pub(crate) fn control_in(folder: &Path) -> Option<Count> {
        Self::read(folder)?.control.filter(|control| control.runs > 0)
    }

    pub(crate) fn write(&self, folder: &Path) -> std::io::Result<()> {
        replace(&folder.join(FILE), serde_json::to_string(self)?.as_bytes())
    }
}
