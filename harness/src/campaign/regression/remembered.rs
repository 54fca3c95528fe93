//! The failures that `run --for` and `explore` remember between nights: one folder of regressions for each system, among the results.

use std::path::{Path, PathBuf};

use anyhow::Result;
use temblor_checkers::options::Options;
use temblor_workloads::faults::{FAULTS, name_of};
use temblor_workloads::plan::{Aim, Crash, Disk, Fault, Kind, Plan, Profile};

use super::recurrence::nemesis_entry;
use super::regressions::{self, Regression};
use super::situations;
use crate::campaign::records::context::CampaignContext;
use crate::campaign::records::record::{RegressionLine, Today};
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::search_settings::options;
use crate::config::search::ExpectedFailure;
use crate::runner::expected::describes;
use crate::systems::selection::selection_of;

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
    let selection = selection_of(&regression.plan);
    let is_it = |entry: &&ExpectedFailure| entry.log.is_none() && entry.fits(&selection) && describes(entry, &cause);
    if cell.system.expected_failures().iter().any(is_it) {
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
    {
        return Some(Scope::OtherOptions);
    }
    let own = scope_of_plan(regression, &regression.plan, cell);
    if own == Scope::Within {
        return Some(own);
    }
    let others = situations::others(&context.definition.regressions, regression);
    let readable = others.iter().filter_map(|(_, plan)| plan.as_ref().ok());
    readable.map(|plan| scope_of_plan(regression, plan, cell)).chain([own]).min()
}

/// Where one of a failure's saved plans stands for a combination.
pub(crate) fn scope_of_plan(regression: &Regression, plan: &Plan, cell: &Cell) -> Scope {
    let involves_exploration = cell.system.explore.is_some() || plan.surroundings.closed_loop;
    // Among searches, the other plans show one failure in other situations, so they follow its first plan. An exploration saves
    // different causes together, such as a kill and a power failure.
    let plan = if involves_exploration || regression.is_explored() { plan } else { &regression.plan };
    if has_other_setup(plan, cell) {
        return Scope::OtherOptions;
    }
    let requested = Requested::new(cell, plan);
    let seen_under = regression.faults();
    let was_seen_under_them = if involves_exploration {
        seen_under.iter().all(|under| requested.includes_all_of(under))
    } else {
        seen_under.iter().any(|under| requested.includes_all_of(under))
    };
    let is_asked = was_seen_under_them || plan.faults.iter().all(|fault| requested.could_draw(fault, plan));
    let is_allowed = cell.wishes.beyond_model || !plan.beyond_model || regression.under.contains(&cell.under());
    if is_asked && is_allowed { Scope::Within } else { Scope::OtherFaults }
}

/// Keeps the new plans of an explored failure, or in an exploration, within the faults of the combination.
pub(crate) fn restrict_new_plans(regression: &mut Regression, cell: &Cell) {
    let requested = Requested::new(cell, &regression.plan);
    if !requested.involves_exploration {
        return;
    }
    regression.under.retain(|under| requested.includes_all_of(under));
    if regression.under.is_empty() {
        regression.under.insert(requested.names.join(","));
    }
}

/// Whether an exploration was not asked for the nodes of a saved plan, or a combination for the disk of an explored one.
fn has_other_setup(plan: &Plan, cell: &Cell) -> bool {
    let chosen_profile = match &cell.system.explore {
        Some(_) if plan.nodes.len() > cell.system.node_names(1).len() => return true,
        Some(table) => table.disk,
        // Only explorations make plans with a closed loop.
        None if plan.surroundings.closed_loop => cell.system.search.as_ref().and_then(|search| search.table.disk),
        None => return false,
    };
    let profile = chosen_profile.unwrap_or(cell.system.described_disk(Disk::default()).profile);
    // Today's ext4 can leave all that the older one could.
    let is_covered = |own: Profile| own == profile || own == Profile::Ext4 && profile == Profile::Ext4DioreadNolock;
    plan.surroundings.disk.is_some_and(|disk| !is_covered(disk.profile))
}

/// The faults that a combination was asked for, to compare them with those of one saved plan.
struct Requested {
    /// Entries of `--nemesis`.
    names: Vec<String>,
    /// Whether the combination is an exploration, or the plan comes from one. `all` means fewer faults there than in a search.
    involves_exploration: bool,
}

impl Requested {
    fn new(cell: &Cell, plan: &Plan) -> Self {
        let mut names = cell.faults.clone();
        if let Some(store) = cell.store() {
            names = store.fault_names();
        } else if plan.surroundings.closed_loop && names.iter().any(|name| name == "all") {
            let setting = cell.system.setting(plan.nodes.clone());
            let disk_faults = ["power-failure", "disk-full", "fsync-error"];
            names.extend(disk_faults.into_iter().filter(|name| setting.claims(name)).map(str::to_owned));
        }
        Self { names, involves_exploration: cell.system.explore.is_some() || plan.surroundings.closed_loop }
    }

    /// Whether they include each entry of this `--nemesis`.
    fn includes_all_of(&self, nemesis: &str) -> bool {
        nemesis.split(',').all(|entry| self.includes(entry) && !(self.involves_exploration && entry == "all"))
    }

    fn includes(&self, entry: &str) -> bool {
        let has = |name: &str| self.names.iter().any(|own| own == name);
        let (name, _) = Aim::split(entry);
        let mut usual = FAULTS.iter().filter(|fault| !fault.is_opt_in() && (fault.name == name || fault.class == name));
        name == "none" || has(entry) || has(name) || usual.any(|fault| has("all") || has(fault.class))
    }

    /// Whether a run under them could have this fault of the plan.
    fn could_draw(&self, fault: &Fault, plan: &Plan) -> bool {
        let asks = |name: &str| self.includes(&nemesis_entry(fault, name));
        let is_error = |fault: &Fault| matches!(fault.fault, Kind::DiskFull { .. } | Kind::FsyncError { .. });
        // An exploration restarts the store after each I/O error, to see what the error has done.
        let follows_error = plan.surroundings.closed_loop && plan.faults.iter().any(is_error);
        let is_implied = match fault.fault {
            // A search aims its kills at calls on the disk, and an exploration its power failures too.
            Kind::CrashAtIo { crash: Crash::Kill, .. } => asks("kill") || follows_error,
            Kind::CrashAtIo { .. } => self.involves_exploration && asks("power-failure"),
            Kind::Kill { .. } => follows_error,
            // Any exploration closes the store.
            Kind::Shutdown { .. } => self.involves_exploration,
            _ => false,
        };
        is_implied || asks(name_of(&fault.fault))
    }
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
