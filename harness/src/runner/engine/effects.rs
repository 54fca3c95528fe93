//! Which faults of a plan happened in a run.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader};
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;
use temblor_workloads::faults::name_of;
use temblor_workloads::plan::{Fault, Plan};

use crate::host::files::read_within;
use crate::store::history::History;

/// What happened in a run.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    /// The ids of the faults that happened as planned.
    faults: BTreeSet<u64>,
}

impl Effects {
    /// Reads the run in this folder.
    pub fn read(run: &Path) -> Result<Self> {
        let history = History::open(run)?;
        let mut effects = Self::default();
        for line in BufReader::new(history.bytes()?).lines() {
            let line = line.with_context(|| history.failed())?;
            if !line.contains(r#""nemesis""#) {
                continue;
            }
            let Ok(op) = serde_json::from_str::<Value>(&line) else { continue };
            let value = &op["value"];
            // A power failure that finds nothing unsynced has still happened. That is what a fix looks like.
            if op["process"] == "nemesis" && (op["type"] == "ok" || value["kills"].as_u64() > Some(0)) {
                effects.faults.extend(value["id"].as_u64());
            }
        }
        let record: Value = serde_json::from_str(&read_within(run, "run.json").unwrap_or_default()).unwrap_or_default();
        for id in record["run"]["off_target_faults"].as_array().into_iter().flatten().filter_map(Value::as_u64) {
            effects.faults.remove(&id);
        }
        Ok(effects)
    }

    /// The faults of its plan that did not happen.
    pub fn missed<'p>(&self, plan: &'p Plan) -> Vec<&'p Fault> {
        plan.faults.iter().filter(|fault| !self.has(fault)).collect()
    }

    pub fn has(&self, fault: &Fault) -> bool {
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

/// Says that a fault did not happen.
pub(crate) fn miss_in_words(fault: &Fault) -> String {
    format!("{} {}", described(fault), if fault.step().is_some() { "never came" } else { "had no effect" })
}
