//! Under which faults each failure has appeared. An item is not to blame for one that also appears without its fault.

use std::collections::{BTreeMap, BTreeSet};

use temblor_workloads::draw::items::Item;
use temblor_workloads::faults::name_of;
use temblor_workloads::plan::Plan;

use crate::campaign::records::identity::Symptom;
use crate::campaign::records::record::RunLine;

/// The failures of this session, by system.
#[derive(Default)]
pub(super) struct Sightings(BTreeMap<(String, Failure), BTreeSet<Faults>>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Failure {
    Found(Symptom),
    /// The label of an `expected` entry.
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
    pub fn of(plan: &Plan, item: Option<&Item>, keep: impl Fn(u32) -> bool) -> Self {
        let names = plan.faults.iter().filter(|fault| keep(fault.id)).map(|fault| name_of(&fault.fault)).collect();
        Self { names, step: item.and_then(Item::step).map(|step| step.event.clone()) }
    }

    fn is_unrelated_to(&self, other: &Self) -> bool {
        self.names.is_disjoint(&other.names) && (self.step.is_none() || self.step != other.step)
    }
}

fn failures(run: &RunLine) -> Vec<Failure> {
    if run.failure.is_some() {
        return run.causes().iter().map(|cause| Failure::Found(Symptom::of_cause(cause))).collect();
    }
    let met = run.reached.iter().flat_map(|reached| &reached.expected).filter(|(_, count)| **count > 0);
    met.filter(|_| run.is_expected()).map(|(label, _)| Failure::Expected(label.clone())).collect()
}

impl Sightings {
    pub fn add(&mut self, system: &str, run: &RunLine, faults: &Faults) {
        for failure in failures(run) {
            self.0.entry((system.to_owned(), failure)).or_default().insert(faults.clone());
        }
    }

    /// Whether a run failed, and each of its failures has appeared without these faults before.
    pub fn explain(&self, system: &str, run: &RunLine, faults: &Faults) -> bool {
        let is_unrelated = |failure: &Failure| {
            let seen = self.0.get(&(system.to_owned(), failure.clone()));
            seen.is_some_and(|all| all.iter().any(|other| other.is_unrelated_to(faults)))
        };
        let failures = failures(run);
        !failures.is_empty() && failures.iter().all(is_unrelated)
    }
}
