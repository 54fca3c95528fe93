//! What `temblor shrink` leaves in a run's folder: the smallest plan that fails, and whether the search came to its end.

use std::path::Path;

use serde_json::{Value, json};
use temblor_workloads::faults::name_of;
use temblor_workloads::plan::Plan;

use crate::host::files::{read_within, replace};

/// The plan, and what is known about it.
pub(crate) const SHRUNK: &str = "shrunk.json";
pub(crate) const RESULT: &str = "shrink-result.json";

/// The faults of the smallest plan.
#[derive(Clone, Debug, Default)]
pub(crate) struct Shrunk {
    /// The id and the name of each. Shrinking keeps the ids.
    pub faults: Vec<(u64, &'static str)>,
    /// Whether the plan fails reliably, and passes without any one of its faults.
    pub is_proven: bool,
    /// Whether the heal leaves a node out. That is a fault too, although it has no entry.
    pub leaves_node_out: bool,
    /// Whether a plan with fewer faults has failed too, only less reliably.
    pub has_failed_with_fewer: bool,
}

/// How far shrinking has got.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// Whether it had all the time that it needed.
    pub is_finished: bool,
    /// See [`Shrunk::is_proven`].
    pub is_proven: bool,
    /// See [`Shrunk::has_failed_with_fewer`].
    pub has_failed_with_fewer: bool,
}

impl Shrunk {
    /// That of a run whose first violation is of this property; `None` if nobody has shrunk it.
    pub(crate) fn read(folder: &Path, property: &str) -> Option<Self> {
        let plan = Plan::parse(&read_within(folder, SHRUNK).ok()?).ok()?;
        let result = read_within(folder, RESULT).ok().and_then(|text| serde_json::from_str::<Value>(&text).ok());
        if result.as_ref().is_some_and(|result| result["property"] != property) {
            return None;
        }
        let has_failed_with_fewer = result.as_ref().is_some_and(|result| result["failed_with_fewer"] == true);
        // A later search may have replaced the plan.
        let is_proven = result.is_some_and(|result| result["needs"] == json!(ids(&plan)));
        let faults = plan.faults.iter().map(|fault| (fault.id.into(), name_of(&fault.fault))).collect();
        Some(Self { faults, is_proven, has_failed_with_fewer, leaves_node_out: !plan.faulty.is_empty() })
    }

    /// Whether the plan has the fault with this id and this `f` in a history.
    pub(crate) fn has(&self, id: u64, f: &str) -> bool {
        self.faults.iter().any(|fault| {
            *fault == (id, f.trim_end_matches("-process")) || *fault == (id, "restart") && f == "kill-process"
        })
    }

    /// Writes the result of a search.
    pub(crate) fn write(folder: &Path, plan: &Plan, property: &str, progress: Progress) -> std::io::Result<()> {
        replace(&folder.join(SHRUNK), plan.to_json().as_bytes())?;
        let mut result = json!({ "property": property, "minimal": progress.is_finished.then(|| ids(plan)) });
        if progress.is_proven {
            result["needs"] = ids(plan).into();
        }
        if progress.has_failed_with_fewer {
            result["failed_with_fewer"] = true.into();
        }
        replace(&folder.join(RESULT), format!("{result}\n").as_bytes())
    }
}

fn ids(plan: &Plan) -> Vec<u32> {
    plan.faults.iter().map(|fault| fault.id).collect()
}
