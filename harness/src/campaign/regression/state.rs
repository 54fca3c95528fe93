//! Saves what the tries of a regression have shown so far, in a file such as `3-clean.state` or `4-returned.state` in
//! the folder `NAME.plans`. The file's name has the number of the update, and whether the failure has just returned.
//!
//! CI jobs copy the regressions of several shards over each other. So each update gets a new file name, and the
//! greatest name counts. A stale copy can't replace it, and of two updates with the same number, `returned` beats
//! `clean`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use temblor_workloads::plan::Plan;

use super::send_rate::sends_per_hour;
use super::situations::folder;
use crate::host::files::{RECORD_MAX, read_text, replace};
use crate::host::terminal::note;
use crate::host::text::wrap;
use crate::runner::engine::cause::{Cause, Signature};
use crate::runner::engine::effects::Effects;
use crate::store::record::facts::RunFile;
use crate::systems::daemons::ASSERTIONS_HOLD;
use crate::systems::daemons::test_commands::TESTS_PASS;

/// The progress towards calling a regression fixed. The default is a failure that is not fixed, and has had no clean
/// try.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RegressionState {
    /// Whether the failure counts as fixed.
    pub fixed: bool,
    /// The number of clean tries of each saved plan since the failure was last seen, by its `plan_hash`.
    #[serde(rename = "clean")]
    pub clean_tries: BTreeMap<String, u32>,
    /// The hashes of the plans that have passed with their fault moved to another step.
    #[serde(rename = "steps")]
    pub passed_step_plans: BTreeSet<String>,
    /// How many new random plans were drawn.
    #[serde(rename = "drawn")]
    pub new_plans_drawn: u32,
    /// How many of the new plans were clean tries.
    pub clean_new_plans: u32,
    /// By the seed of a plan: the faults that had no effect when it failed. A try does not need them.
    #[serde(rename = "idle_faults")]
    pub ineffective_faults: BTreeMap<u64, BTreeSet<u32>>,
    /// By the seed of a plan: how often each kind of background requests succeeded when it failed.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub background: BTreeMap<u64, BTreeMap<String, u64>>,
    /// By the seed of a plan: the rate at which the system's own programs sent messages when it failed.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub sends_per_hour: BTreeMap<u64, u64>,
    /// The signature of a failed test or assertion. Earlier releases would refuse a regression file with this key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signature: Option<Signature>,
}

impl RegressionState {
    /// Reads the state of the regression with this name. A damaged file only costs the clean tries in it.
    pub(crate) fn read(regressions: &Path, name: &str) -> Self {
        let Some((_, path)) = files(regressions, name).pop() else { return Self::default() };
        let read = || anyhow::Ok(serde_json::from_str(&read_text(&path, RECORD_MAX)?)?);
        read().unwrap_or_else(|error| {
            note(&wrap(&format!("{}: {error}; counting this failure's clean tries from zero", path.display()), 0));
            Self::default()
        })
    }

    /// The state after the failure was seen again: the facts about the failure stay, and the counts start from zero.
    pub(crate) fn reopened(&self) -> Self {
        Self {
            ineffective_faults: self.ineffective_faults.clone(),
            background: self.background.clone(),
            sends_per_hour: self.sends_per_hour.clone(),
            signature: self.signature.clone(),
            ..Self::default()
        }
    }

    /// Records the signature of the failure, unless it is known. A crash needs none, because its error identifies it.
    pub(crate) fn learn_signature(&mut self, cause: &Cause) {
        if self.signature.is_none() && [TESTS_PASS, ASSERTIONS_HOLD].contains(&&*cause.property) {
            self.signature.clone_from(&cause.signature);
        }
    }

    /// Records which faults had no effect in the failed run of a plan, and what its load was.
    pub(crate) fn learn_from_run(&mut self, plan: &Plan, run: &Path) {
        // `reached` is the run's coverage.
        let reached = RunFile::read(run).run.and_then(|facts| facts.reached);
        if let Some(reached) = reached.filter(|reached| !reached.background.is_empty()) {
            self.background.insert(plan.seed, reached.background);
        }
        if let Ok(rate @ 1..) = sends_per_hour(plan, run) {
            self.sends_per_hour.insert(plan.seed, rate);
        }
        let Ok(effects) = Effects::read(run) else { return };
        let ineffective = BTreeSet::from_iter(effects.missed(plan).iter().map(|fault| fault.id));
        // In a history that was cut short, no fault has ended yet.
        if ineffective.is_empty() || ineffective.len() == plan.faults.len() {
            self.ineffective_faults.remove(&plan.seed);
        } else {
            self.ineffective_faults.insert(plan.seed, ineffective);
        }
    }

    /// Writes the state, unless nothing has changed.
    pub(crate) fn save(&self, regressions: &Path, name: &str) -> Result<()> {
        if *self == Self::read(regressions, name) { Ok(()) } else { self.write(regressions, name) }
    }

    /// Writes the state as the next update, and deletes the earlier ones.
    pub(crate) fn write(&self, regressions: &Path, name: &str) -> Result<()> {
        let earlier = files(regressions, name);
        let number = earlier.last().map_or(1, |(number, _)| number.saturating_add(1));
        let result = if *self == self.reopened() { "returned" } else { "clean" };
        let folder = folder(regressions, name);
        let path = folder.join(format!("{number}-{result}.state"));
        let text = serde_json::to_string_pretty(self)? + "\n";
        let written = fs::create_dir_all(&folder).and_then(|()| replace(&path, text.as_bytes()));
        written.with_context(|| format!("failed to write {}", path.display()))?;
        for (_, old) in earlier.iter().filter(|(_, old)| *old != path) {
            // A file that stays does no harm, and another shard may have deleted it already.
            let _ = fs::remove_file(old);
        }
        Ok(())
    }
}

/// The updates with their numbers, the latest last.
fn files(regressions: &Path, name: &str) -> Vec<(u64, PathBuf)> {
    let entries = fs::read_dir(folder(regressions, name)).into_iter().flatten().flatten();
    let mut files = Vec::from_iter(entries.filter_map(|entry| {
        let number = entry.file_name().to_str()?.strip_suffix(".state")?.split_once('-')?.0.parse().ok()?;
        Some((number, entry.path()))
    }));
    files.sort();
    files
}
