//! Decides which regressions a search or an exploration has to retry, and where it keeps them.
//!
//! `run --for` and `explore` remember their failures in one folder for each system, among the results. So that folder
//! has failures that were found with other faults or options, which must not fail the current command.
//!
//! Faults are named as in `--nemesis`, such as `kill:leader,partition`. `cell.fault_list()` is such a list, and
//! `regression.under` has each list under which the failure was seen.

use std::path::{Path, PathBuf};

use anyhow::Result;
use temblor_checkers::options::Options;
use temblor_workloads::faults::{FAULTS, name_of};
use temblor_workloads::plan::{Aim, Crash, Disk, Fault, Kind, Plan, Profile};

use super::recurrence::nemesis_entry;
use super::regressions::{self, Regression};
use super::situations;
use crate::campaign::records::context::CampaignContext;
use crate::campaign::records::record::{RegressionLine, RetryOutcome};
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::search_settings::options;
use crate::runner::expected::describes;
use crate::systems::selection::selection_of;

/// The folder of remembered failures for the campaign with this folder and name.
pub(crate) fn folder(campaign: &Path, name: &str) -> PathBuf {
    // Both commands name their campaigns VERB-SYSTEM. What one of them has found is known to the other.
    let name = name.strip_prefix("explore-").map_or(name.to_owned(), |system| format!("search-{system}"));
    let name = String::from_iter(name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).take(100));
    campaign.with_file_name(format!("{name}.regressions"))
}

/// Whether a campaign only searches or explores, and keeps its regressions in the [`folder`] of remembered failures.
pub(crate) fn is_used(CampaignContext { definition, folder: own, .. }: &CampaignContext<'_>) -> bool {
    definition.cells.iter().all(Cell::chooses_its_plans)
        && definition.regressions.file_name() == folder(own.path(), &definition.name).file_name()
}

/// Whether a cell has to retry a saved failure of its system. The closest match is the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    /// The cell has to retry the failure.
    Applies,
    /// The failure was found under other faults. A run under the cell's faults may still have it.
    OtherFaults,
    /// The failure was found with another workload, `--require` or `--disk`, or on a cluster too large for `explore`.
    OtherOptions,
    /// The user has declared the failure as expected.
    Expected,
}

/// The scope of a saved failure in a cell; `None` if it is of another system or program.
pub(crate) fn scope(context: &CampaignContext<'_>, regression: &Regression, cell: &Cell) -> Option<Scope> {
    if !regression.is_of(cell, &context.definition.base) {
        return None;
    }
    if is_expected(regression, cell) {
        return Some(Scope::Expected);
    }
    // A campaign with its own folder of regressions retries all of them.
    if !is_used(context) {
        return Some(Scope::Applies);
    }

    let has_same_checks = normalized(regression.judged_by.clone()) == normalized(options(cell));
    if !has_same_checks || !cell.workloads.contains(&&*regression.plan.workload) {
        return Some(Scope::OtherOptions);
    }

    // A failure has a further plan for each situation in which it appeared. The closest of all plans decides.
    let main_plan_scope = scope_of_plan(regression, &regression.plan, cell);
    if main_plan_scope == Scope::Applies {
        return Some(main_plan_scope);
    }
    let other_plans = situations::others(&context.definition.regressions, regression);
    let readable = other_plans.iter().filter_map(|(_, plan)| plan.as_ref().ok());
    readable.map(|plan| scope_of_plan(regression, plan, cell)).chain([main_plan_scope]).min()
}

/// Whether one of the user's `[[expected]]` entries matches a saved failure, and the configuration (`selection`) of its
/// plan. Entries that require a text in the logs are skipped, because there are no logs to check here.
fn is_expected(regression: &Regression, cell: &Cell) -> bool {
    let cause = regression.cause();
    let selection = selection_of(&regression.plan);
    let entries = cell.system.expected_failures();
    entries.iter().any(|entry| entry.log.is_none() && entry.fits(&selection) && describes(entry, &cause))
}

/// Sorts the required properties, whose order means nothing.
fn normalized(mut options: Options) -> Options {
    if let Some(names) = &mut options.require {
        names.sort_unstable();
    }
    options
}

/// Whether an exploration has made a plan. Only its plans are a closed loop: each operation follows the last at once.
fn is_from_exploration(plan: &Plan) -> bool {
    plan.surroundings.closed_loop
}

/// The scope of one of a failure's saved plans in a cell.
pub(crate) fn scope_of_plan(regression: &Regression, plan: &Plan, cell: &Cell) -> Scope {
    // If only searches are involved, a failure's plans all show the same bug, so its main plan is judged in place of
    // `plan`. An exploration saves different causes together, such as a kill and a power failure, so `plan` is judged.
    let involves_exploration = cell.explore.is_some() || is_from_exploration(plan);
    let plan = if involves_exploration || regression.is_explored() { plan } else { &regression.plan };
    if has_other_setup(plan, cell) {
        return Scope::OtherOptions;
    }

    // The cell must cover either the `--nemesis` under which the failure was seen, or each fault of the plan.
    let requested = RequestedFaults::new(cell, plan);
    // `fault_lists()` is `regression.under` or, if that is empty, one list made from the main plan's faults. With an
    // exploration, the lists may belong to different causes, so the cell must cover them all.
    let seen_under = regression.fault_lists();
    let was_seen_under_them = if involves_exploration {
        seen_under.iter().all(|under| requested.includes_all_of(under))
    } else {
        seen_under.iter().any(|under| requested.includes_all_of(under))
    };
    let is_asked = was_seen_under_them || plan.faults.iter().all(|fault| requested.could_draw(fault, plan));

    // A plan beyond the system's fault model needs the cell's permission, unless the cell's own faults led to it.
    let is_allowed = cell.wishes.beyond_model || !plan.beyond_model || regression.under.contains(&cell.fault_list());
    if is_asked && is_allowed { Scope::Applies } else { Scope::OtherFaults }
}

/// A retry also draws new random plans from `regression.under`. If an exploration is involved, this keeps only the
/// lists that the cell covers, or else uses the cell's own faults.
pub(crate) fn restrict_new_plans(regression: &mut Regression, cell: &Cell) {
    let requested = RequestedFaults::new(cell, &regression.plan);
    if !requested.involves_exploration {
        return;
    }
    regression.under.retain(|under| requested.includes_all_of(under));
    if regression.under.is_empty() {
        regression.under.insert(requested.names.join(","));
    }
}

/// Whether a saved plan needs more nodes than an exploration runs, or another file system profile than the cell has.
/// The profile only matters if the cell or the plan is of an exploration.
fn has_other_setup(plan: &Plan, cell: &Cell) -> bool {
    // `node_names(1)` is the cluster with one node in its main role. `table.disk` is the profile that the user chose.
    let chosen_profile = match &cell.explore {
        Some(_) if plan.nodes.len() > cell.system.node_names(1).len() => return true,
        Some(table) => table.disk,
        None if is_from_exploration(plan) => cell.search.as_ref().and_then(|search| search.table.disk),
        None => return false,
    };
    let profile = chosen_profile.unwrap_or(cell.system.described_disk(Disk::default()).profile);

    let Some(saved) = plan.surroundings.disk else { return false };
    // Current ext4 can leave every crash state that the older one could.
    let is_subsumed = saved.profile == Profile::Ext4 && profile == Profile::Ext4DioreadNolock;
    saved.profile != profile && !is_subsumed
}

/// The faults that a cell was asked for, to compare them with those of one saved plan.
struct RequestedFaults {
    /// Entries of `--nemesis`.
    names: Vec<String>,
    /// Whether the cell is an exploration, or the plan comes from one. `all` means fewer faults there than in a search.
    involves_exploration: bool,
}

impl RequestedFaults {
    fn new(cell: &Cell, plan: &Plan) -> Self {
        let mut names = cell.faults.clone();
        // An exploration expands `all` and classes into single faults.
        if let Some(explored_store) = cell.explored_store() {
            names = explored_store.fault_names();
        } else if is_from_exploration(plan) && names.iter().any(|name| name == "all") {
            // A search's `all` includes the disk faults that the system claims to survive.
            let setting = cell.system.setting(plan.nodes.clone());
            let disk_faults = ["power-failure", "disk-full", "fsync-error"];
            names.extend(disk_faults.into_iter().filter(|name| setting.claims(name)).map(str::to_owned));
        }
        Self { names, involves_exploration: cell.explore.is_some() || is_from_exploration(plan) }
    }

    /// Whether each entry of this `--nemesis` was requested. With an exploration, a saved `all` never counts as
    /// requested, because it may have stood for other faults.
    fn includes_all_of(&self, nemesis: &str) -> bool {
        nemesis.split(',').all(|entry| self.includes(entry) && !(self.involves_exploration && entry == "all"))
    }

    /// Whether an entry such as `kill:leader` was requested: as it is, without its target, by its class or by `all`.
    fn includes(&self, entry: &str) -> bool {
        let (name, _) = Aim::split(entry);
        if name == "none" || self.has(entry) || self.has(name) {
            return true;
        }

        // Neither `all` nor a class includes the opt-in faults, which must be named.
        let mut usual = FAULTS.iter().filter(|fault| !fault.is_opt_in() && (fault.name == name || fault.class == name));
        usual.any(|fault| self.has("all") || self.has(fault.class))
    }

    fn has(&self, name: &str) -> bool {
        self.names.iter().any(|requested| requested == name)
    }

    /// Whether a run under the requested faults could have this fault of the plan.
    fn could_draw(&self, fault: &Fault, plan: &Plan) -> bool {
        // An exploration kills and restarts the store after each I/O error, to see what the error has done.
        let follows_error = is_from_exploration(plan)
            && plan.faults.iter().any(|other| matches!(other.fault, Kind::DiskFull { .. } | Kind::FsyncError { .. }));

        // `nemesis_entry` appends this fault's target to a name, as in `kill:leader`.
        let is_requested = |name: &str| self.includes(&nemesis_entry(fault, name));
        let is_implied = match fault.fault {
            // A search aims its kills at calls on the disk, and an exploration its power failures too.
            Kind::CrashAtIo { crash: Crash::Kill, .. } => is_requested("kill") || follows_error,
            Kind::CrashAtIo { .. } => self.involves_exploration && is_requested("power-failure"),
            Kind::Kill { .. } => follows_error,
            // Any exploration closes the store.
            Kind::Shutdown { .. } => self.involves_exploration,
            _ => false,
        };
        is_implied || is_requested(name_of(&fault.fault))
    }
}

/// Gives the folder of a search a copy of the failures that it has found or tried, for `temblor merge`.
pub(crate) fn export(context: &CampaignContext<'_>, retries: &[RegressionLine], found: &[String]) -> Result<()> {
    // `retries` has a line for each saved failure. `NotRun` marks those of other shards, or outside this campaign.
    let tried = retries.iter().filter(|line| line.outcome != RetryOutcome::NotRun).map(|line| &line.name);
    let names = Vec::from_iter(found.iter().chain(tried).map(String::as_str));
    copy(&context.definition.regressions, &context.folder.below("regressions"), |name| names.contains(&name))
}

/// Adds the wanted regressions of one folder to another, with the plans of their situations.
pub(crate) fn copy(from: &Path, to: &Path, is_wanted: impl Fn(&str) -> bool) -> Result<()> {
    for regression in regressions::load(from)?.iter().filter(|regression| is_wanted(&regression.name())) {
        regression.keep(to)?;
        situations::copy(from, to, &regression.name())?;
    }
    Ok(())
}
