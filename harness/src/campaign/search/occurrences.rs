//! Remembers under which faults each failure has appeared. An item is not to blame for a failure that also appears
//! without the item's fault.

use std::collections::{BTreeMap, BTreeSet};

use temblor_workloads::draw::items::Item;
use temblor_workloads::faults::name_of;
use temblor_workloads::plan::Plan;

use crate::campaign::records::identity::Symptom;
use crate::campaign::records::record::RunLine;

/// The failures of this invocation, by system.
#[derive(Default)]
pub(super) struct FailureOccurrences(BTreeMap<(String, Failure), BTreeSet<Faults>>);

/// What identifies a failure.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Failure {
    Found(Symptom),
    /// The key of its cause. One `expected` entry may match several bugs, which don't explain each other.
    Expected(String),
}

/// The names of some faults, and the step that they were aimed at.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Faults {
    names: BTreeSet<&'static str>,
    step: Option<String>,
}

impl Faults {
    /// The faults of a plan whose ids `keep` accepts, in the run of this item.
    pub(super) fn of(plan: &Plan, item: Option<&Item>, keep: impl Fn(u32) -> bool) -> Self {
        let names = plan.faults.iter().filter(|fault| keep(fault.id)).map(|fault| name_of(&fault.fault)).collect();
        Self { names, step: item.and_then(Item::step).map(|step| step.event.clone()) }
    }

    /// Whether the two have no fault in common, and were not aimed at the same step.
    fn is_unrelated_to(&self, other: &Self) -> bool {
        self.names.is_disjoint(&other.names) && (self.step.is_none() || self.step != other.step)
    }
}

/// The failures of a run: its unexpected ones, or else the expected ones.
fn failures(run: &RunLine) -> Vec<Failure> {
    if run.failure.is_some() {
        return run.causes().iter().map(|cause| Failure::Found(Symptom::of_cause(cause))).collect();
    }
    run.expected_causes().cloned().map(Failure::Expected).collect()
}

impl FailureOccurrences {
    pub(super) fn add(&mut self, system: &str, run: &RunLine, faults: &Faults) {
        for failure in failures(run) {
            self.0.entry((system.to_owned(), failure)).or_default().insert(faults.clone());
        }
    }

    /// Whether a run failed, and each of its failures has appeared without these faults before.
    pub(crate) fn have_occurred_without(&self, system: &str, run: &RunLine, faults: &Faults) -> bool {
        let is_unrelated = |failure: &Failure| {
            let seen = self.0.get(&(system.to_owned(), failure.clone()));
            seen.is_some_and(|all| all.iter().any(|other| other.is_unrelated_to(faults)))
        };
        let failures = failures(run);
        !failures.is_empty() && failures.iter().all(is_unrelated)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{FailureOccurrences, Faults, RunLine};

    fn expected_crash(error: &str) -> RunLine {
        let reached =
            json!({ "expected": { "first-start": 1 }, "expected_causes": { error: { "sentence": "", "count": 1 } } });
        let run = json!({ "k": 0, "system": "store", "under": "all", "nodes": 3, "executor": "processes", "workload": "",
            "seed": 0, "plan": "", "mark": "violation", "why": "", "ops": 1, "exercised": {}, "bites": {}, "took_ms": 1,
            "at_ms": 1, "reached": reached });
        serde_json::from_value(run).unwrap()
    }

    #[test]
    fn an_expected_failure_blocks_only_items_that_fail_with_the_same_error() {
        let under = |name: &'static str| Faults { names: [name].into(), step: None };
        let mut occurrences = FailureOccurrences::default();
        occurrences.add("store", &expected_crash("torn page"), &under("crash-at-io"));
        assert!(occurrences.have_occurred_without("store", &expected_crash("torn page"), &under("fsync-error")));
        assert!(!occurrences.have_occurred_without("store", &expected_crash("nil pointer"), &under("fsync-error")));
    }
}
