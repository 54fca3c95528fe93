//! Reads, names and writes the files of regressions.
//!
//! The name of a file depends only on the failure (`fifo-fifo-order-5f3a90c1.json`), so the same failure always has the
//! same file.
//!
//! A plan's `algorithm` is a bundled one, or the path of a description. Its `over` has the lower layer or the variant,
//! and the drawn variants; `selection_of` separates them. Parameters named `base` are the campaign file's folder.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use temblor_checkers::options::Options;
use temblor_workloads::chance::{mix, of_bytes};
use temblor_workloads::plan::{Anchor, Plan, Seen, When};
use temblor_workloads::validity::{Flaw, check};

use super::situations;
use crate::campaign::records::identity::{Identity, Symptom, Tries, split_error, with_error};
use crate::campaign::records::migration::Recovered;
use crate::campaign::records::shape::needs;
use crate::campaign::regression::fingerprint::{self};
use crate::campaign::settings::cells::Cell;
use crate::config::node_command::NodeCommand;
use crate::config::options::{Executor, SystemArgs};
use crate::host::exit::usage;
use crate::host::files::{PLAN_MAX, read_text, replace};
use crate::host::paths::{is_description, system_seen_from};
use crate::runner::engine::cause::Cause;
use crate::runner::trial::Failure;
use crate::systems::System;
use crate::systems::launch::Launch;
use crate::systems::selection::selection_of;

/// The format version of the files.
pub(crate) const FORMAT: u32 = 1;
/// Ends the shape of a failure on real processes that needs its faults. That is learned late, so the name ignores it.
pub(crate) const NEEDS_FAULTS: &str = ": faults";

/// A failure with a plan that reproduces it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Regression {
    /// `FORMAT`.
    pub format: u32,
    /// The violated property.
    pub property: String,
    /// The shape of the violation.
    pub violation: String,
    /// The shape of the failure: the shape of the violation, and the faults that it needs.
    pub shape: String,
    /// The violation in words.
    pub sentence: String,
    /// The executor that reproduces it: `sim`, `lockstep` or `processes`.
    pub executor: String,
    /// What the run was judged by, if not by the promises of its system.
    #[serde(default, skip_serializing_if = "Options::is_default")]
    pub judged_by: Options,
    /// The name of the deliberate bug that was switched on in the system, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bug: Option<String>,
    /// The user's own node, if there was one; a path is relative to the campaign file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeCommand>,
    /// The hashes of the user's programs and scripts when it was found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<String>,
    /// How often it failed when it was found, if it does not fail every time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub found: Option<Tries>,
    /// Everything that broke each time.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub symptoms: BTreeSet<Symptom>,
    /// Whether the plan held without its faults. If it does not any more, another failure breaks the promise.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_faults: bool,
    /// The faults under which campaigns have seen it, each as for `--nemesis`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub under: BTreeSet<String>,
    /// How many earlier failures have the same name: fixed ones, or those of another system. Gives the name a suffix.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub before: u32,
    /// The smallest plan that reproduces it.
    pub plan: Plan,
    /// What the file of an earlier release only says in its sentence.
    #[serde(skip)]
    pub(crate) recovered: Recovered,
}

impl Regression {
    /// The regression for a failure in a cell; `base` is the folder of the campaign file.
    pub fn new(
        cell: &Cell,
        executor: Executor,
        base: &Path,
        failure: &Failure,
        shape: &str,
        sentence: &str,
        plan: Plan,
    ) -> Self {
        let is_external = cell.has_user_program() || cell.system.real().is_some();
        let mut regression = Self {
            format: FORMAT,
            property: failure.property.clone(),
            violation: failure.shape.clone(),
            shape: shape.to_owned(),
            sentence: sentence.to_owned(),
            executor: String::new(),
            judged_by: Options::default(),
            bug: None,
            node: None,
            program: if is_external { fingerprint::of(&cell.launch) } else { None },
            found: None,
            symptoms: BTreeSet::new(),
            needs_faults: false,
            under: BTreeSet::new(),
            before: 0,
            plan,
            recovered: Recovered::default(),
        };
        // Fill in `executor`, `judged_by`, `bug` and `node`, and record in the plan how nodes are started.
        regression.set_settings(&cell.settings().on(executor), base);
        regression
    }

    /// The failure that the regression stands for.
    pub(crate) fn cause(&self) -> Cause {
        Cause { sentence: self.sentence.clone(), ..self.identity().symptom.cause() }
    }

    /// The regression's name, which is the same for the same failure of the same system.
    pub fn name(&self) -> String {
        let system = Path::new(&self.plan.algorithm).file_stem().unwrap_or_default().to_string_lossy();
        let ordinal = if self.before == 0 { String::new() } else { format!("-{}", self.before + 1) };
        format!("{system}-{}-{:08x}{ordinal}", self.property, self.name_hash())
    }

    /// A 32-bit hash of what distinguishes the failures of one system and property. Random choices don't.
    fn name_hash(&self) -> u64 {
        let base = selection_of(&self.plan).base.unwrap_or_default();
        let paths = self.node.iter().flat_map(|node| [Some(&node.bin), node.upgrade_to.as_ref()]).flatten();
        let program = paths.map(|path| path.display().to_string()).collect::<Vec<_>>().join(" ");
        let shape = self.shape.strip_suffix(NEEDS_FAULTS).unwrap_or(&self.shape);
        let parts = [&base, self.bug.as_deref().unwrap_or(""), program.as_str(), shape];
        let hash = parts.iter().fold(0, |hash, text| mix(hash, &[of_bytes(text.as_bytes())])) & 0xFFFF_FFFF;

        // Earlier releases marked `needs_faults` in the lowest bit instead of the shape. Their files keep their names.
        let has_bare_shape = shape == self.shape && split_error(shape).1.is_none();
        if self.needs_real_time() && self.needs_faults && has_bare_shape { hash ^ 1 } else { hash }
    }

    /// Records that the plan passed without its faults. The regression's name stays the same.
    pub(crate) fn set_needs_faults(&mut self) {
        if self.needs_real_time() && !self.needs_faults && split_error(&self.shape).1.is_none() {
            self.shape.push_str(NEEDS_FAULTS);
        }
        self.needs_faults = true;
    }

    /// What identifies the failure.
    pub fn identity(&self) -> Identity {
        let plan = &self.plan;
        let (_, stored_error) = split_error(&self.shape);
        let error = self.recovered.error.as_deref().or(stored_error);
        Identity {
            system: self.system_label(),
            symptom: Symptom { property: self.property.clone(), shape: with_error(&self.violation, error) },
            shows: self.symptoms.clone(),
            // `needs` has the kinds of faults in the plan, and `is_small` says whether the plan counts as shrunk.
            needs: needs(plan),
            is_small: !self.needs_real_time(),
        }
    }

    /// Whether the failure only shows in real time, where the same plan may pass or fail.
    pub(crate) fn needs_real_time(&self) -> bool {
        self.executor == Executor::Processes.name()
    }

    /// Whether an exploration has found the failure. Only its plans set `closed_loop`.
    pub(crate) fn is_explored(&self) -> bool {
        self.plan.surroundings.closed_loop
    }

    /// How many of a hundred tries would fail, as far as that is known. In virtual time, all do.
    pub fn percent(&self) -> u32 {
        if !self.needs_real_time() {
            return 100;
        }
        self.found.map_or(0, |tries| tries.failed * 100 / tries.of.max(1))
    }

    /// Ranks the plans for one failure. A known failure rate counts most, then a higher rate, then more fault lists.
    fn plan_quality(&self) -> (bool, u32, usize) {
        (self.found.is_some() || !self.needs_real_time(), self.percent(), self.under.len())
    }

    /// Saves the regression, unless the folder has it with a plan that fails as often. Returns whether it is new.
    ///
    /// # Errors
    /// The file can't be written.
    pub fn keep(&self, folder: &Path) -> Result<bool> {
        fs::create_dir_all(folder).with_context(|| format!("failed to create {}", folder.display()))?;
        let path = folder.join(format!("{}.json", self.name()));
        let is_new = !path.exists();
        if !is_new && read(&path)?.plan_quality() >= self.plan_quality() {
            return Ok(false);
        }
        self.write(folder).map(|()| is_new)
    }

    /// Saves the regression in an existing folder, replacing its file. A description's path is relative to that folder.
    pub(crate) fn write(&self, folder: &Path) -> Result<()> {
        let path = folder.join(format!("{}.json", self.name()));
        let mut stored = self.clone();
        // Convert the path from relative to the current folder to relative to `folder`.
        stored.plan.algorithm = system_seen_from(folder, Path::new("."), &self.plan.algorithm)?;
        let text = serde_json::to_string_pretty(&stored).context("a regression is plain data")? + "\n";
        replace(&path, text.as_bytes()).with_context(|| format!("failed to write {}", path.display()))
    }

    /// The system that failed.
    ///
    /// # Errors
    /// This release does not have the system.
    pub fn system(&self) -> Result<System> {
        self.system_over(self.plan.over.clone())
    }

    fn system_over(&self, over: Option<String>) -> Result<System> {
        let Plan { algorithm, fanout, http, .. } = &self.plan;
        let args = SystemArgs { algorithm: algorithm.clone(), over, fanout: *fanout, http: *http };
        // The workload decides a real system's promises. `upgradable` lets echo nodes restart if they have an upgrade.
        Ok(System::find(&args, self.bug.as_deref())?.serving(&self.plan.workload)?.upgradable(self.node.as_ref()))
    }

    /// The name of the system for reports, with its lower layer or variant, planted bug and program.
    pub(crate) fn system_label(&self) -> String {
        let over = selection_of(&self.plan).base.map_or(String::new(), |over| format!(" over {over}"));
        let bug = self.bug.as_ref().map_or(String::new(), |bug| format!(" with {bug}"));
        let program = self.node.as_ref().map_or(String::new(), |node| format!(" ({})", node.short_name()));
        format!("{}{over}{bug}{program}", self.plan.algorithm)
    }

    /// Whether a cell has the same system; `base` is the folder of the campaign file.
    pub(crate) fn is_of(&self, cell: &Cell, base: &Path) -> bool {
        // Only the lower layer or variant counts: the failure stays one of this system even if the description drops
        // its drawn variants.
        let Ok(system) = self.system_over(selection_of(&self.plan).base) else { return false };
        let is_same_system =
            system.base_name() == cell.system.base_name() && system.workloads() == cell.system.workloads();
        is_same_system && self.bug.as_deref() == cell.system.bug() && self.node_in(base) == cell.foreign
    }

    /// The user's own node, with its relative paths resolved against `base`.
    fn node_in(&self, base: &Path) -> Option<NodeCommand> {
        self.node.as_ref().map(|node| node.placed(base))
    }

    /// The folder for the regression's relative paths if there is no campaign file: the nearest one above `regressions`
    /// that has its program, or else the parent.
    pub(crate) fn base(&self, regressions: &Path) -> PathBuf {
        for folder in regressions.ancestors().skip(1) {
            if self.node_in(folder).is_some_and(|node| node.all_files().all(|file| file.exists())) {
                return folder.to_owned();
            }
        }
        regressions.parent().unwrap_or(regressions).to_owned()
    }

    /// The command that starts the nodes; `base` is the folder of the campaign file. The regression may come from a
    /// stranger, so [`admit`](crate::systems::trust::admit) must allow this command.
    ///
    /// # Errors
    /// The program is gone, or the algorithm no longer exists.
    pub fn launch(&self, base: &Path) -> Result<Launch> {
        self.system()?.launch(self.node_in(base).as_ref())
    }

    /// Like [`Regression::launch`], after the user has consented to the commands from `untrusted_launch`.
    pub(crate) fn launch_admitted(&self, base: &Path) -> Result<Launch> {
        // If this fails, the user was never shown the command. Stop before `launch` runs programs to inspect them.
        self.system()?.untrusted_launch(self.node_in(base).as_ref())?;
        self.launch(base)
    }

    /// The command to ask consent for, without starting anything; `None` if the nodes are temblor's, or can't start.
    pub(crate) fn untrusted_launch(&self, base: &Path) -> Option<Launch> {
        let node = self.node_in(base);
        let launch = self.system().ok()?.untrusted_launch(node.as_ref()).ok()?;
        (node.is_some() || launch.is_described()).then_some(launch)
    }
}

fn is_zero(count: &u32) -> bool {
    *count == 0
}

/// Deletes a regression, if it is there, whatever its file is called.
///
/// # Errors
/// The files can't be read or deleted.
pub(crate) fn forget(folder: &Path, name: &str) -> Result<()> {
    for path in files(folder)? {
        if read(&path)?.name() == name {
            fs::remove_file(&path).with_context(|| format!("failed to remove {}", path.display()))?;
            // Also delete `NAME.plans`, the folder with a plan for each situation in which the failure appeared.
            situations::forget(folder, name)?;
        }
    }
    Ok(())
}

/// All regressions in a folder, by name; empty if the folder does not exist.
///
/// # Errors
/// A JSON file in the folder is not a valid regression.
pub(crate) fn load(folder: &Path) -> Result<Vec<Regression>> {
    files(folder)?.iter().map(|path| read(path)).collect()
}

/// The JSON files in a folder.
pub(super) fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.with_context(|| format!("failed to read {}", folder.display()))?,
    };

    let mut paths = Vec::new();
    for entry in entries {
        let path = entry.with_context(|| format!("failed to read {}", folder.display()))?.path();
        let hidden = path.file_name().is_some_and(|name| name.to_string_lossy().starts_with('.'));
        if !hidden && path.extension().is_some_and(|extension| extension == "json") {
            paths.push(path);
        }
    }
    paths.sort();
    Ok(paths)
}

/// Like [`load`], for a campaign with these cells. The files may have been copied from elsewhere, so a missing
/// description is replaced by the campaign's description with the same file name.
///
/// # Errors
/// A JSON file in the folder is not a valid regression.
pub(crate) fn load_for(cells: &[Cell], folder: &Path) -> Result<Vec<Regression>> {
    let mut all = load(folder)?;
    for name in all.iter_mut().map(|regression| &mut regression.plan.algorithm) {
        let path = Path::new(name);
        if is_description(name) && !path.exists() {
            let mut described = cells.iter().map(|cell| cell.system.algorithm());
            let replacement = described.find(|replacement| Path::new(replacement).file_name() == path.file_name());
            *name = replacement.unwrap_or(name).to_owned();
        }
    }
    Ok(all)
}

/// Reads a regression from a file.
///
/// # Errors
/// The file can't be read, or is not a valid regression.
pub(crate) fn read(path: &Path) -> Result<Regression> {
    let text = read_text(path, PLAN_MAX).with_context(|| format!("failed to read {}", path.display()))?;
    let wrong = |error: String| usage(format!("{} is not a regression file: {error}", path.display()));
    let mut regression: Regression = serde_json::from_str(&text).map_err(|error| wrong(error.to_string()))?;
    if regression.format > FORMAT {
        return Err(wrong(format!("it has format {}, but this temblor reads format {FORMAT}", regression.format)));
    }

    // The names of the nodes and of the property become parts of paths, so they must not lead out of a folder.
    check_plan(regression.plan.clone()).map_err(|flaw| wrong(flaw.what))?;
    if regression.property.contains('/') {
        return Err(wrong(format!("{:?} is not a property", regression.property)));
    }

    let Regression { property, violation, sentence, shape, .. } = &regression;
    regression.recovered = Recovered::of(property, violation, sentence, split_error(shape).1);

    let folder = path.parent().unwrap_or(Path::new("."));
    // Convert a description's path from relative to `folder` to relative to the current folder.
    regression.plan.algorithm = system_seen_from(Path::new("."), folder, &regression.plan.algorithm)?;
    Ok(regression)
}

/// Checks the plan of a regression. Operations may wait for missing faults, which were removed as unnecessary.
fn check_plan(mut plan: Plan) -> Result<(), Flaw> {
    for operation in &mut plan.operations {
        if matches!(operation.when, When::After(Anchor { seen: Seen::Fault { .. }, .. })) {
            operation.when = When::AtUs(0);
        }
    }
    check(&plan)
}

#[cfg(test)]
pub(crate) mod tests {
    use serde_json::json;

    use super::{Regression, Tries, load, load_for};
    use crate::campaign::settings::definition::Definition;

    #[test]
    fn a_copied_plan_belongs_to_the_description_with_the_same_name() {
        let folder = tempfile::tempdir().unwrap();
        let toy = "format = 1\nabout = 'a toy'\nadapter = { command = ['true'], asks = ['lin-kv'] }\n\
                   promises = { lin-kv = ['linearizable'] }\n";
        let base = folder.path();
        let kept = folder.path().join("kept");
        std::fs::create_dir_all(base.join("other")).unwrap();
        std::fs::write(base.join("toy.toml"), toy).unwrap();
        let campaign = "[[scenario]]\nalgorithms = ['toy.toml']\nfaults = ['none']\n";
        let cells = Definition::new("test", campaign, base).unwrap().cells;
        let plan = json!({ "format": 1, "algorithm": "../other/toy.toml", "workload": "lin-kv", "seed": 1, "nodes": ["n1"],
                           "length_us": 9, "operations": [] });
        let regression = json!({ "format": 1, "property": "linearizable", "violation": "stale", "shape": "stale",
                                 "sentence": "an old value", "executor": "processes", "plan": plan });
        std::fs::create_dir(&kept).unwrap();
        std::fs::write(kept.join("one.json"), regression.to_string()).unwrap();
        let one = load_for(&cells, &kept).unwrap().remove(0);
        assert!(one.is_of(&cells[0], base));
        // Now there is such a description: the saved failure belongs to it.
        std::fs::write(base.join("other/toy.toml"), toy).unwrap();
        let others = load_for(&cells, &kept).unwrap();
        assert!(!others[0].is_of(&cells[0], base));
    }

    #[test]
    fn no_name_in_a_regression_leads_to_another_folder() {
        let folder = tempfile::tempdir().unwrap();
        let text = serde_json::to_string(&regression()).unwrap();
        for (name, why) in [("n1", "is not a valid node name"), ("linearizable", "is not a property")] {
            std::fs::write(folder.path().join("one.json"), text.replace(name, "/home/you")).unwrap();
            let error = load(folder.path()).unwrap_err().to_string();
            assert!(error.contains("one.json") && error.contains(why), "{error}");
        }
    }

    #[test]
    fn an_operation_may_wait_for_a_fault_that_was_removed() {
        let folder = tempfile::tempdir().unwrap();
        let mut regression = regression();
        let waiting =
            json!({ "when": { "after": { "seen": { "fault": { "id": 3 } } } }, "node": "n1", "broadcast": 1 });
        regression.plan.operations.push(serde_json::from_value(waiting).unwrap());
        regression.keep(folder.path()).unwrap();
        assert_eq!(load(folder.path()).unwrap(), [regression]);
    }

    /// A regression that only real processes showed.
    pub(crate) fn regression() -> Regression {
        let plan = json!({ "format": 1, "algorithm": "test/kv.toml", "workload": "lin-kv", "seed": 1, "nodes": ["n1"],
                           "length_us": 9, "operations": [] });
        let regression = json!({ "format": 1, "property": "linearizable", "violation": "stale", "shape": "stale",
                                 "sentence": "an old value", "executor": "processes", "plan": plan });
        serde_json::from_value(regression).unwrap()
    }

    #[test]
    fn a_failure_of_a_system_in_another_folder_is_kept_and_found_again() {
        let folder = tempfile::tempdir().unwrap();
        let mut regression = regression();
        assert!(regression.keep(folder.path()).unwrap());
        assert_eq!(load(folder.path()).unwrap(), [regression.clone()]);
        // Of several plans, the one that fails most often stays.
        for (failed, kept) in [(1, 1), (3, 3), (2, 3)] {
            regression.found = Some(Tries { failed, of: 4 });
            assert!(!regression.keep(folder.path()).unwrap());
            assert_eq!(load(folder.path()).unwrap()[0].found, Some(Tries { failed: kept, of: 4 }));
        }
    }
}
