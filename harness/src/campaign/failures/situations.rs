//! The situations in which a failure has appeared. Beside its regression `NAME.json`, the folder `NAME.plans` has a plan for each.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use temblor_workloads::plan::Plan;

use super::regressions::{Regression, files};
use crate::campaign::records::reached::FailedItems;
use crate::campaign::records::reached::occasion;
use crate::host::files::{PLAN_MAX, read_text, replace};

/// Ends what a triage says if its failure had no plan for the situation of its run.
pub(crate) const FIRST: &str = "; the first in its situation";

fn folder(regressions: &Path, name: &str) -> PathBuf {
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

/// The saved plans of a failure that differ from the one in its regression, each with its file name.
pub(super) fn others(regressions: &Path, regression: &Regression) -> Result<Vec<(String, Plan)>> {
    let mut plans = Vec::new();
    for path in files(&folder(regressions, &regression.name()))? {
        let text = read_text(&path, PLAN_MAX).with_context(|| format!("failed to read {}", path.display()))?;
        let mut plan = Plan::parse(&text).map_err(|error| anyhow!("{}, {error}", path.display()))?;
        // Only the regression's system has been trusted, and only its path follows the folder.
        (plan.algorithm, plan.over) = (regression.plan.algorithm.clone(), regression.plan.over.clone());
        if plan != regression.plan {
            plans.push((path.file_name().unwrap_or_default().to_string_lossy().into_owned(), plan));
        }
    }
    Ok(plans)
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
    /// One line, with at most so many items.
    pub(crate) fn in_words(&self, most: usize) -> String {
        let mut items = Vec::from_iter(self.items.iter().take(most).cloned());
        items.extend((self.items.len() > most).then(|| format!("{} more in FAILURES.md", self.items.len() - most)));
        let news = if self.is_new { "in a new situation, " } else { "" };
        format!("{news}{} (run {}): {}", occasion(&self.situation), self.run, items.join("; "))
    }
}
