//! The failures that `run --for` remembers: a folder of regressions beside the file with its behaviours.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;

use super::failure_summary::FailureSummary;
use super::regressions::{self, Regression};
use super::situations;
use crate::campaign::records::ground::Ground;
use crate::campaign::records::record::{RegressionLine, Today};
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::search_settings::options;

/// Why a search did not run the plan of a known failure.
pub(crate) const NO_TIME: &str = "this search is too short for it; `temblor regressions verify` runs it";
const OTHER_OPTIONS: &str = "this search's options exclude it; `temblor regressions verify` runs it";

/// That folder for the search with this folder and name.
pub(crate) fn folder(search: &Path, name: &str) -> PathBuf {
    let name = String::from_iter(name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).take(100));
    search.with_file_name(format!("{name}.regressions"))
}

/// Whether the regressions of a campaign are such a folder.
pub(crate) fn is_used(Ground { definition, folder: own, .. }: &Ground<'_>) -> bool {
    definition.cells.iter().all(|cell| cell.system.search.is_some())
        && definition.regressions.file_name() == folder(own.path(), &definition.name).file_name()
}

/// Why the plan of a failure is not run in the time that is left for that. A search must not fail by what it was not asked to try.
pub(crate) fn excuse(regression: &Regression, cell: &Cell, left: Option<Duration>) -> Option<&'static str> {
    let is_asked = regression.under.contains(&cell.under())
        && regression.judged_by == options(cell)
        && cell.workloads.contains(&&*regression.plan.workload)
        && cell
            .system
            .expected_failures()
            .iter()
            .all(|of| of.property.as_ref().is_some_and(|name| *name != regression.property))
        && !cell.system.fails_fast();
    let least = Duration::from_micros(if regression.is_real() { regression.plan.length_us } else { 0 });
    if is_asked { left.filter(|left| *left <= least).map(|_| NO_TIME) } else { Some(OTHER_OPTIONS) }
}

/// Forgets what is fixed, and gives the folder of a search a copy of its own failures.
pub(crate) fn close(ground: &Ground<'_>, earlier: &[RegressionLine], failures: &[FailureSummary]) -> Result<()> {
    let folder = &ground.definition.regressions;
    let mut fixed = earlier.iter().filter(|line| line.today == Today::Fixed);
    fixed.try_for_each(|line| regressions::forget(folder, &line.name))?;
    let has_occurred = |name: &str| failures.iter().any(|failure| failure.regression.as_deref() == Some(name));
    copy(folder, &ground.folder.below("regressions"), has_occurred)
}

/// Adds the wanted regressions of one folder to another, with the plans of their situations.
pub(crate) fn copy(from: &Path, to: &Path, is_wanted: impl Fn(&str) -> bool) -> Result<()> {
    for regression in regressions::load(from)?.iter().filter(|regression| is_wanted(&regression.name())) {
        regression.keep(to)?;
        situations::copy(from, to, &regression.name())?;
    }
    Ok(())
}
