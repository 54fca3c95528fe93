//! Which faults of a plan happened in a run.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;
use temblor_workloads::faults::name_of;
use temblor_workloads::plan::{Fault, Plan};

use crate::store::history::History;
use crate::store::record::RunRecord;
use crate::store::record::events::{self, Event};
use crate::store::record::facts::{RunFacts, RunFile};

/// What happened in a run.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    /// The ids of the faults that happened as planned.
    faults: BTreeSet<u64>,
}

impl Effects {
    pub(crate) fn of(record: &RunRecord) -> Result<Self> {
        Ok(Self::new(record.events()?, record.facts()))
    }

    /// Reads the run in this folder, without judging it.
    pub(crate) fn read(run: &Path) -> Result<Self> {
        Ok(Self::new(&events::read(&History::open(run)?)?, &RunFile::read(run).into_facts()))
    }

    fn new(events: &[Event], facts: &RunFacts) -> Self {
        // A power failure that finds nothing unsynced still counts, because that is exactly what a fixed system does.
        let happened = events::faults(events).filter(|fault| fault.shows_effect() || fault.has_killed);
        let mut faults = BTreeSet::from_iter(happened.filter_map(|fault| fault.op.id));

        // An aimed fault that struck at another step than its own did not happen as planned.
        for id in &facts.off_target_faults {
            faults.remove(&u64::from(*id));
        }
        Self { faults }
    }

    /// The faults of the run's plan that did not happen.
    pub(crate) fn missed<'p>(&self, plan: &'p Plan) -> Vec<&'p Fault> {
        // A fault that a scene may skip is only there in case it is needed.
        let is_optional = |fault: &Fault| plan.scenes.iter().any(|scene| scene.skips.contains(&fault.id));
        plan.faults.iter().filter(|fault| !self.has(fault) && !is_optional(fault)).collect()
    }

    pub(crate) fn has(&self, fault: &Fault) -> bool {
        self.faults.contains(&fault.id.into())
    }
}

/// A fault with its step: ``the crash at `rename aside` ``.
pub(crate) fn described(fault: &Fault) -> String {
    let name = name_of(&fault.fault);
    match fault.step() {
        Some(_) if fault.fault.remote_call().is_some_and(|call| call.name.is_none()) => {
            format!("the call of fault #{}", fault.id)
        }
        Some(step) => format!("the {} at `{step}`", name.trim_end_matches("-at-io")),
        None => format!("{name} #{}", fault.id),
    }
}

/// A sentence saying that a fault did not happen.
pub(crate) fn miss_in_words(fault: &Fault) -> String {
    format!("{} {}", described(fault), if fault.step().is_some() { "never came" } else { "had no effect" })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Effects, Plan};

    #[test]
    fn a_replay_does_not_miss_a_fault_that_a_scene_may_skip() {
        let pause =
            |id| json!({ "id": id, "when": { "at_us": 0 }, "for_us": 9, "fault": { "pause": { "node": "n1" } } });
        let scene = json!({ "at_us": 0, "wait_us": 0, "until": [{ "leads": "n1" }], "skips": [2] });
        let plan = json!({ "format": 1, "algorithm": "raft", "seed": 1, "nodes": ["n1"], "length_us": 100,
                           "faults": [pause(1), pause(2)], "scenes": [scene] });
        let plan = Plan::parse(&plan.to_string()).unwrap();
        assert_eq!(Vec::from_iter(Effects::default().missed(&plan).iter().map(|fault| fault.id)), [1]);
    }
}
