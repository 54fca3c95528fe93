//! The situations in which a failure has appeared. Beside its regression `NAME.json`, the folder `NAME.plans` has a
//! plan for each.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use temblor_workloads::plan::Plan;

use super::regressions::{Regression, files};
use crate::campaign::records::details::FailedItems;
use crate::campaign::records::folder::name as name_of;
use crate::campaign::records::reached::situation_clause;
use crate::campaign::records::record::hash;
use crate::host::files::{PLAN_MAX, read_text, replace};

/// Starts the file name of the plan in which a failure was seen last.
const LATEST: &str = "latest-";

/// A hash that identifies a plan, whatever the path of its description.
pub(super) fn plan_hash(plan: &Plan) -> String {
    hash(&Plan { algorithm: String::new(), ..plan.clone() })
}

/// The folder with the further plans of the regression with this name.
pub(super) fn folder(regressions: &Path, name: &str) -> PathBuf {
    regressions.join(format!("{name}.plans"))
}

/// Keeps the plan of the run in this folder, unless the situation has one. Returns whether it had none.
pub(crate) fn keep(regressions: &Path, name: &str, situation: &str, run: &Path) -> Result<bool> {
    let file = String::from_iter(situation.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).take(200));
    copy_plan(&run.join("plan.json"), &folder(regressions, name), format!("{file}.json").as_ref())
}

/// Adds the plans of a failure to those in another folder of regressions.
pub(crate) fn copy(from: &Path, to: &Path, name: &str) -> Result<()> {
    let mut plans = fs::read_dir(folder(from, name)).into_iter().flatten().flatten();
    plans.try_for_each(|plan| copy_plan(&plan.path(), &folder(to, name), plan.file_name().as_ref()).map(drop))
}

fn copy_plan(from: &Path, folder: &Path, file: &Path) -> Result<bool> {
    let to = folder.join(file);
    if to.exists() {
        return Ok(false);
    }
    let copied = fs::create_dir_all(folder).and_then(|()| replace(&to, read_text(from, PLAN_MAX)?.as_bytes()));
    copied.map(|()| true).with_context(|| format!("failed to copy {} to {}", from.display(), to.display()))
}

/// Keeps the plan that shows a failure now, although its other plans did not. It replaces the last such plan.
pub(crate) fn keep_latest(regressions: &Path, name: &str, plan: &Plan) -> Result<()> {
    let folder = folder(regressions, name);
    // The name differs for each plan, so that a stale copy from another shard can't replace it.
    let path = folder.join(format!("{LATEST}{}.json", plan_hash(plan)));
    let written = fs::create_dir_all(&folder).and_then(|()| replace(&path, plan.to_json().as_bytes()));
    written.with_context(|| format!("failed to write {}", path.display()))?;
    for earlier in files(&folder)?.iter().filter(|file| **file != path && name_of(file).starts_with(LATEST)) {
        // An old plan that can't be deleted only costs some extra tries.
        let _ = fs::remove_file(earlier);
    }
    Ok(())
}

/// The other saved plans of a failure by their file names, or why they can't be read.
pub(super) fn others(regressions: &Path, regression: &Regression) -> Vec<(String, Result<Plan>)> {
    match files(&folder(regressions, &regression.name())) {
        Ok(paths) => paths.iter().map(|path| (name_of(path), read_plan(path, regression))).collect(),
        Err(error) => vec![(String::new(), Err(error))],
    }
}

/// The plan in a file, for the system and the settings of a regression.
pub(crate) fn read_plan(path: &Path, regression: &Regression) -> Result<Plan> {
    let text = read_text(path, PLAN_MAX).with_context(|| format!("failed to read {}", path.display()))?;
    Ok(regression.with_own_settings(Plan::parse(&text).map_err(|error| anyhow!("{}, {error}", path.display()))?))
}

/// Deletes the plans of a failure.
pub(crate) fn forget(regressions: &Path, name: &str) -> Result<()> {
    let folder = folder(regressions, name);
    if folder.exists() {
        fs::remove_dir_all(&folder).with_context(|| format!("failed to remove {}", folder.display()))?;
    }
    Ok(())
}

impl FailedItems {
    /// One line, with at most this many items.
    pub(crate) fn in_words(&self, most: usize) -> String {
        let items = Vec::from_iter(self.items.iter().take(most).cloned());
        let more = match self.items.len().saturating_sub(most) {
            0 => String::new(),
            count => format!("; {count} more in FAILURES.md"),
        };
        let label = if self.is_new { "new trigger" } else { "trigger" };
        // These words are keys in stored files, and say too little by themselves.
        let items = items.join(" or ").replace("the last step", "the node's last disk call or log line");
        let items = items.replace("record its steps", "no targeted fault");
        let occasion = situation_clause(&self.situation).replace(" serves", " is serving requests");
        format!("{label} (run {}): {items}, {occasion}{more}", self.run)
    }
}
