//! What `temblor shrink` leaves in a run's folder: the smallest plan that fails, and whether the search came to its
//! end.

use std::collections::BTreeSet;
use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use temblor_workloads::faults::name_of;
use temblor_workloads::plan::Plan;

use crate::host::files::{read_within, replace};

/// The file with the smallest failing plan.
pub(crate) const SHRUNK: &str = "shrunk.json";
/// The file with what is known about that plan.
pub(crate) const RESULT: &str = "shrink-result.json";

/// The faults of the smallest plan.
#[derive(Clone, Debug, Default)]
pub(crate) struct Shrunk {
    /// The id and the name of each fault. Shrinking keeps the ids.
    pub faults: Vec<(u64, &'static str)>,
    /// Whether the plan fails reliably, and passes without any one of its faults.
    pub is_proven: bool,
    /// Whether the heal leaves a node out. That is a fault too, although it has no entry.
    pub leaves_node_out: bool,
    /// Whether a plan with fewer faults has failed too, only less reliably.
    pub has_failed_with_fewer: bool,
    pub failed_with: FailingFaults,
}

/// The smallest sets of fault ids with which a failure has shown, however seldom. It needs no fault outside one of
/// them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FailingFaults(BTreeSet<BTreeSet<u32>>);

/// How far shrinking has got.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    /// Whether shrinking had all the time that it needed.
    pub is_finished: bool,
    /// See [`Shrunk::is_proven`].
    pub is_proven: bool,
    pub failed_with: FailingFaults,
}

impl FailingFaults {
    /// Records that a plan has failed.
    pub(crate) fn add(&mut self, plan: &Plan) {
        if !self.has_fewer_than(plan) {
            let plan_ids = BTreeSet::from_iter(ids(plan));
            self.0.retain(|other| !plan_ids.is_subset(other));
            self.0.insert(plan_ids);
        }
    }

    /// Whether the failure has shown with only some of the faults of this plan.
    pub(crate) fn has_fewer_than(&self, plan: &Plan) -> bool {
        let plan_ids = BTreeSet::from_iter(ids(plan));
        self.0.iter().any(|other| other.is_subset(&plan_ids) && *other != plan_ids)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Progress {
    /// The progress when a plan has failed, and is not confirmed yet.
    pub(crate) fn unconfirmed(failed_with: &FailingFaults) -> Self {
        Self { failed_with: failed_with.clone(), ..Self::default() }
    }
}

impl Shrunk {
    /// Reads the result for a run whose first violation is of this property; `None` if nobody has shrunk it.
    pub(crate) fn read(folder: &Path, property: &str) -> Option<Self> {
        let plan = Plan::parse(&read_within(folder, SHRUNK).ok()?).ok()?;
        let result = read_within(folder, RESULT).ok().and_then(|text| serde_json::from_str::<Value>(&text).ok());
        if result.as_ref().is_some_and(|result| result["property"] != property) {
            return None;
        }
        let failed_with = result.as_ref().and_then(|result| FailingFaults::deserialize(&result["failed_with"]).ok());
        let failed_with = failed_with.unwrap_or_default();
        let has_failed_with_fewer = failed_with.has_fewer_than(&plan);

        // `needs` lists the faults that were proven necessary. It may be out of date, if a later search replaced the
        // plan.
        let is_proven = result.is_some_and(|result| result["needs"] == json!(ids(&plan)));
        let faults = plan.faults.iter().map(|fault| (fault.id.into(), name_of(&fault.fault))).collect();
        Some(Self { faults, is_proven, has_failed_with_fewer, failed_with, leaves_node_out: !plan.faulty.is_empty() })
    }

    /// Whether the plan has the fault with this id and this `f` in a history.
    pub(crate) fn has(&self, id: u64, f: &str) -> bool {
        // A history names a fault of one process with `-process`, and the plan's `restart` shows there as a kill.
        self.faults.iter().any(|fault| {
            *fault == (id, f.trim_end_matches("-process")) || *fault == (id, "restart") && f == "kill-process"
        })
    }

    /// Writes the result of a search.
    pub(crate) fn write(folder: &Path, plan: &Plan, property: &str, progress: &Progress) -> std::io::Result<()> {
        replace(&folder.join(SHRUNK), plan.to_json().as_bytes())?;
        let mut result = json!({ "property": property, "minimal": progress.is_finished.then(|| ids(plan)) });
        if progress.is_proven {
            result["needs"] = ids(plan).into();
        }
        if !progress.failed_with.is_empty() {
            result["failed_with"] = json!(progress.failed_with);
        }
        replace(&folder.join(RESULT), format!("{result}\n").as_bytes())
    }
}

fn ids(plan: &Plan) -> Vec<u32> {
    plan.faults.iter().map(|fault| fault.id).collect()
}

#[cfg(test)]
mod tests {
    use super::{FailingFaults, Plan, json};

    fn plan(ids: &[u32]) -> Plan {
        let fault = |id| json!({ "id": id, "when": { "at_us": 0 }, "fault": { "pause": { "node": "n1" } } });
        Plan { faults: serde_json::from_value(ids.iter().map(fault).collect()).unwrap(), ..Plan::default() }
    }

    #[test]
    fn only_a_part_of_its_own_faults_speaks_against_a_plan() {
        let mut failed_with = FailingFaults::default();
        for ids in [&[1, 2, 3][..], &[2, 3], &[1, 2, 3], &[1, 3]] {
            failed_with.add(&plan(ids));
        }
        assert_eq!(json!(failed_with), json!([[1, 3], [2, 3]]));
        assert!(failed_with.has_fewer_than(&plan(&[1, 2, 3])));
        assert!(!failed_with.has_fewer_than(&plan(&[1, 3])));
    }
}
