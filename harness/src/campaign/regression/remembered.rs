//! The failures that `run --for` and `explore` remember between nights: one folder of regressions for each system, among the results.

use std::path::{Path, PathBuf};

use anyhow::Result;
use temblor_checkers::options::Options;
use temblor_workloads::faults::{FAULTS, name_of};
use temblor_workloads::plan::{Aim, Crash, Disk, Fault, Kind};

use super::recurrence::nemesis_entry;
use super::regressions::{self, Regression};
use super::situations;
use crate::campaign::records::context::CampaignContext;
use crate::campaign::records::record::{RegressionLine, Today};
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::search_settings::options;
use crate::runner::expected::describes;

/// That folder for the campaign with this folder and name.
pub(crate) fn folder(campaign: &Path, name: &str) -> PathBuf {
    // Both commands name their campaigns VERB-SYSTEM. What one of them has found is known to the other.
    let name = name.strip_prefix("explore-").map_or(name.to_owned(), |system| format!("search-{system}"));
    let name = String::from_iter(name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).take(100));
    campaign.with_file_name(format!("{name}.regressions"))
}

/// Whether the regressions of a campaign are such a folder.
pub(crate) fn is_used(CampaignContext { definition, folder: own, .. }: &CampaignContext<'_>) -> bool {
    definition.cells.iter().all(Cell::chooses_its_plans)
        && definition.regressions.file_name() == folder(own.path(), &definition.name).file_name()
}

/// Whether a combination has to try a saved failure of its system. A search must not fail by what it was not asked to try.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    Within,
    /// It was found under other faults. A run under these may still have the same failure.
    OtherFaults,
    /// It was found with another workload, `--require` or `--disk`, or on a cluster that `explore` does not run.
    OtherOptions,
    Expected,
}

/// Where a saved failure stands for a combination; `None` if it is of another system or program.
pub(crate) fn scope(context: &CampaignContext<'_>, regression: &Regression, cell: &Cell) -> Option<Scope> {
    if !regression.is_of(cell, &context.definition.base) {
        return None;
    }
    let cause = regression.cause();
    if cell.system.expected_failures().iter().any(|entry| entry.log.is_none() && describes(entry, &cause)) {
        return Some(Scope::Expected);
    }
    if !is_used(context) {
        return Some(Scope::Within);
    }
    let sorted = |mut options: Options| {
        options.require.iter_mut().for_each(|names| names.sort_unstable());
        options
    };
    if sorted(regression.judged_by.clone()) != sorted(options(cell))
        || !cell.workloads.contains(&&*regression.plan.workload)
        || has_other_setup(regression, cell)
    {
        return Some(Scope::OtherOptions);
    }
    let is_asked = regression.faults().iter().any(|under| under.split(',').all(|name| asks_for(cell, name)))
        || regression.plan.faults.iter().all(|fault| could_draw(cell, fault));
    let is_allowed =
        cell.wishes.beyond_model || !regression.plan.beyond_model || regression.under.contains(&cell.under());
    Some(if is_asked && is_allowed { Scope::Within } else { Scope::OtherFaults })
}

/// Whether an exploration was not asked for the nodes of a saved failure, or a combination for the disk of an explored one.
fn has_other_setup(regression: &Regression, cell: &Cell) -> bool {
    let plan = &regression.plan;
    let chosen_profile = match &cell.system.explore {
        Some(_) if plan.nodes.len() > cell.system.node_names(1).len() => return true,
        Some(table) => table.disk,
        None if regression.is_explored() => cell.system.search.as_ref().and_then(|search| search.table.disk),
        None => return false,
    };
    let profile = chosen_profile.unwrap_or(cell.system.described_disk(Disk::default()).profile);
    plan.surroundings.disk.is_some_and(|disk| disk.profile != profile)
}

/// Whether a search with the faults of a combination could have this one.
fn could_draw(cell: &Cell, fault: &Fault) -> bool {
    let asks = |name: &str| asks_for(cell, &nemesis_entry(fault, name));
    let is_explored = cell.system.explore.is_some();
    let is_implied = match fault.fault {
        // A search aims its kills at calls on the disk, and an exploration its power failures too.
        Kind::CrashAtIo { crash: Crash::Kill, .. } => asks("kill"),
        Kind::CrashAtIo { .. } => is_explored && asks("power-failure"),
        // Any exploration closes the store.
        Kind::Shutdown { .. } => is_explored,
        _ => false,
    };
    is_implied || asks(name_of(&fault.fault))
}

/// Whether the faults of a combination include this entry of `--nemesis`.
fn asks_for(cell: &Cell, entry: &str) -> bool {
    let has = |name: &str| cell.faults.iter().any(|own| own == name);
    let (name, _) = Aim::split(entry);
    let mut usual = FAULTS.iter().filter(|fault| !fault.is_opt_in() && (fault.name == name || fault.class == name));
    name == "none" || has(entry) || has(name) || usual.any(|fault| has("all") || has(fault.class))
}

/// Gives the folder of a search a copy of the failures that it has found or tried, for `temblor merge`.
pub(crate) fn export(context: &CampaignContext<'_>, earlier: &[RegressionLine], found: &[String]) -> Result<()> {
    let is_wanted = |name: &str| {
        found.iter().any(|found| found == name)
            || earlier.iter().any(|line| line.name == name && line.today != Today::NotRun)
    };
    copy(&context.definition.regressions, &context.folder.below("regressions"), is_wanted)
}

/// Adds the wanted regressions of one folder to another, with the plans of their situations.
pub(crate) fn copy(from: &Path, to: &Path, is_wanted: impl Fn(&str) -> bool) -> Result<()> {
    for regression in regressions::load(from)?.iter().filter(|regression| is_wanted(&regression.name())) {
        regression.keep(to)?;
        situations::copy(from, to, &regression.name())?;
    }
    Ok(())
}
