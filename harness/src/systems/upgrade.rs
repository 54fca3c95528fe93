//! Prepares runs that upgrade nodes from an old version (`--bin`) to a new one (`--upgrade-to`).
//!
//! An upgrade is a fault that restarts a node with the new version. This file builds the [`Launch`] for both versions,
//! adds the faults to those that plans are drawn from, and labels the versions for the history.
//!
//! For a real system, each option replaces programs or container images of the description. Only the roles that use
//! those are upgraded.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Result;
use temblor_node::algorithms::ALGORITHMS;
use temblor_node::model::{Crashes, Faulty};
use temblor_workloads::plan::{Ask, Plan};

use super::{System, program, real};
use crate::config::node_command::NodeCommand;
use crate::config::options::Executor;
use crate::host::exit::usage;
use crate::host::info;
use crate::host::text::{abridged, and_listed};
use crate::systems::daemons::RealSystem;
use crate::systems::launch::{Launch, Probes};

/// The fault that starts the new version, the one that goes back, and their class.
const UPGRADE: &str = "upgrade";
const DOWNGRADE: &str = "downgrade";
pub(crate) const VERSION: &str = "version";
/// The longest text for a version in a history, in characters.
const LABEL_MAX: usize = 80;

impl System {
    /// Builds the launch of both versions. `launch_with` calls this for a command with `--upgrade-to`, and is called
    /// back for the old version alone.
    pub(super) fn launch_both(&self, command: &NodeCommand, probes: Probes) -> Result<Launch> {
        self.check_old_version(command)?;
        let old = self.launch_with(command.old_version().as_ref(), probes)?;
        let new = match self.real() {
            // No `--bin` is passed, since `upgraded` has already applied it.
            Some(base_system) => {
                real::launch(self.name, &Arc::new(self.upgraded(base_system, command)?), None, probes)?
            }
            None => program::launch(&command.new_version().expect("the caller has seen one"))?,
        };
        Ok(Launch { upgrade: Some(Box::new(new)), ..old })
    }

    fn check_old_version(&self, command: &NodeCommand) -> Result<()> {
        match (self.real(), command.old_version()) {
            (None, None) => Err(usage(format!(
                "temblor's built-in {} nodes have only one version; pass your old program with --bin",
                self.name
            ))),
            _ => Ok(()),
        }
    }

    /// Returns a real system with the new version's files. Programs that they don't replace stay as in the old version.
    fn upgraded(&self, base_system: &RealSystem, command: &NodeCommand) -> Result<RealSystem> {
        let base_system = &with_new_images(base_system, command)?;
        // `replacement_files` skips images, and pairs each file with the program that it replaces. The option is for
        // errors.
        let old = real::replacement_files("--bin", base_system, command.files())?;
        let new = real::replacement_files("--upgrade-to", base_system, new_files(base_system, command))?;
        // This only checks that the system would run each new file.
        real::with_files(self.name, base_system, &new)?;

        // A file also replaces the other programs that have a file of the same name in its folder. For those, the first
        // file in the list wins; for its own program, the last one does. The new files must win both, so they are
        // listed first and last.
        base_system.with_programs(&[&new[..], &old, &new].concat())
    }

    /// The faults for the planner: those that were chosen, and the upgrade of `command` if it has one.
    ///
    /// # Errors
    /// The system's nodes never restart, or the chosen faults upgrade a role that has no new program.
    pub(crate) fn with_upgrade(&self, requested: &[String], command: Option<&NodeCommand>) -> Result<Vec<String>> {
        let Some(command) = command.filter(|command| command.upgrade_to.is_some()) else {
            return Ok(requested.to_vec());
        };
        self.check_restarts()?;
        // Actions are named like faults. `setting` lists them even for an empty list of nodes.
        if let Some(action) = self.setting(Vec::new()).actions.iter().find(|action| names_upgrade(&action.name)) {
            return Err(usage(format!("the action {} shadows the fault that upgrades need; rename it", action.name)));
        }

        // Take the version faults out of the user's choice, or else out of the system's defaults (`nemesis`). They are
        // added back below, once for each role.
        let mut faults = if requested.is_empty() { self.nemesis() } else { requested.to_vec() };
        let version_faults: Vec<String> = faults.extract_if(.., |name| names_upgrade(name)).collect();
        faults.retain(|name| name.trim() != "none");

        // `upgrade:ROLE` aims at one role, which must get a new program.
        let roles = self.upgraded_roles(command);
        let requested_roles: Vec<&str> =
            version_faults.iter().filter_map(|name| Some(name.trim().split_once(':')?.1)).collect();
        if let Some(role) = requested_roles.iter().find(|role| !roles.is_empty() && !roles.contains(role)) {
            let roles = and_listed(roles.into_iter());
            return Err(usage(format!("an upgrade of {role} would change nothing: the new program is for {roles}")));
        }
        let roles = if requested_roles.is_empty() { roles } else { requested_roles };

        let has_downgrade = version_faults.iter().any(|name| name.trim().starts_with(DOWNGRADE));
        let kinds: &[&str] = if has_downgrade { &[UPGRADE, DOWNGRADE] } else { &[UPGRADE] };
        for &fault in kinds {
            if roles.is_empty() {
                faults.push(fault.to_owned());
            }
            faults.extend(roles.iter().map(|role| format!("{fault}:{role}")));
        }
        Ok(faults)
    }

    /// The roles that start one of the new programs; none if the system has no roles.
    fn upgraded_roles(&self, command: &NodeCommand) -> Vec<&str> {
        let Some(base_system) = self.real() else { return Vec::new() };
        // An option's value is either a program file or a container image. The files are handled first.
        let files = new_files(base_system, command).into_iter().filter(|(_, value)| !base_system.takes_as_image(value));
        let mut roles: BTreeSet<&str> =
            files.filter_map(|(name, _)| name).flat_map(|name| base_system.roles_using(&name)).collect();

        // An invalid image is ignored here, because the start of a run reports it.
        if let Ok(new) = real::with_images("--upgrade-to", base_system, &new_files(base_system, command)) {
            roles.extend(base_system.roles_with_other_images(&new));
        }
        roles.into_iter().collect()
    }

    /// Checks that the system's fault model allows the restarts that an upgrade needs.
    fn check_restarts(&self) -> Result<()> {
        if allows_restarts(self.model.crashes) {
            return Ok(());
        }
        let remedy = match (self.real(), self.restarting_layer()) {
            (Some(_), _) => "set model.crashes = \"recover\" if a node can restart with its data".to_owned(),
            (None, Some(layer)) => format!("add --over {layer} if your nodes recover from $TEMBLOR_DATA_DIR"),
            (None, None) => "choose an algorithm whose nodes recover (see `temblor list algorithms`)".to_owned(),
        };
        Err(usage(format!("an upgrade restarts every node, which the model of {} rules out; {remedy}", self.name())))
    }

    /// If the system's nodes never restart: another algorithm on top of which this one allows restarts (`--over`).
    pub(crate) fn restarting_layer(&self) -> Option<&'static str> {
        if allows_restarts(self.model.crashes) {
            return None;
        }
        let mut entries = ALGORITHMS.iter().filter(|algorithm| algorithm.name == self.name);
        entries.find(|algorithm| allows_restarts(algorithm.model.crashes))?.over
    }

    /// If `command` upgrades nodes that only echo requests, lets all of them crash and restart without their data. They
    /// have nothing to recover.
    pub(crate) fn upgradable(mut self, command: Option<&NodeCommand>) -> Self {
        if self.real().is_none()
            && self.asks() == Ask::Echo
            && command.is_some_and(|command| command.upgrade_to.is_some())
        {
            self.model.crashes = Crashes::RecoverAfresh;
            self.model.faulty = Faulty::All;
        }
        self
    }
}

impl Launch {
    /// This launch, and that of the new version if there is one.
    pub(crate) fn versions(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.upgrade.as_deref())
    }

    /// The launch for a plan. It keeps the new version only if the plan or the description's test script may upgrade,
    /// and runs it in the same way as the old one.
    pub(crate) fn for_plan(&self, plan: &Plan) -> Self {
        let is_scripted = self.real.as_ref().is_some_and(|real| real.description.script.is_some());
        let upgrade = match self.upgrade.as_deref() {
            Some(new) if upgrades(plan) || is_scripted => {
                Some(Box::new(Self { in_machines: self.in_machines, log_stderr: self.log_stderr, ..new.clone() }))
            }
            _ => None,
        };
        Self { upgrade, ..self.clone() }
    }

    /// The labels of the versions `old` and `new`, for a history. Empty without an upgrade.
    pub(crate) fn version_texts(&self) -> Result<BTreeMap<String, String>> {
        let Some(new) = self.upgrade.as_deref() else { return Ok(BTreeMap::new()) };
        let texts = self.distinguishing_labels(new)?;
        Ok(["old", "new"].map(str::to_owned).into_iter().zip(texts).collect())
    }

    /// Labels this version and `new` by the first thing that differs: the reported version, an image, or a program.
    fn distinguishing_labels(&self, new: &Self) -> Result<[String; 2]> {
        if let (Some(old), Some(new)) = (self.reported_version(), new.reported_version())
            && let Some(lines) = first_difference(&old, &new)
        {
            return Ok(lines);
        }
        if let (Some(old), Some(new)) = (&self.real, &new.real)
            && let Some(old_image) = image_only_in(old, new)
            && let Some(new_image) = image_only_in(new, old)
        {
            return Ok([old_image, new_image]);
        }

        let mut files = self.programs().into_iter().zip(new.programs());
        let (old, new) = files.find(|(old, new)| old != new).unwrap_or((self.program.clone(), new.program.clone()));
        Ok([label_with_hash(old)?, label_with_hash(new)?])
    }

    /// The output of a real system's `version` command.
    fn reported_version(&self) -> Option<String> {
        Some(self.real.as_ref()?.identity()["version"].as_str()?.to_owned())
    }

    /// The digest of each container image, by the name that the description or the user gave it.
    pub(crate) fn images(&self) -> BTreeMap<String, String> {
        let identities = self.real.iter().flat_map(|real| real.image_identities());
        identities.filter_map(|(name, image)| Some((name, image["content"].as_str()?.to_owned()))).collect()
    }

    /// The files of the programs that a node runs.
    pub(crate) fn programs(&self) -> Vec<PathBuf> {
        let Some(real) = &self.real else { return vec![self.program.clone()] };
        real.description.programs.iter().filter_map(|name| real.located(name)).collect()
    }
}

/// Whether a plan changes the version of a node.
pub(crate) fn upgrades(plan: &Plan) -> bool {
    plan.faults.iter().any(|fault| fault.fault.changes_version())
}

/// Whether a name in a list of faults asks for another version.
pub(crate) fn names_upgrade(name: &str) -> bool {
    matches!(name.trim().split(':').next(), Some(UPGRADE | DOWNGRADE | VERSION))
}

/// Checks that an executor can run the upgrade of `command`, if it has one.
pub(crate) fn check_executor(command: Option<&NodeCommand>, executor: Executor) -> Result<()> {
    if command.is_some_and(|command| command.upgrade_to.is_some()) && executor != Executor::Processes {
        return Err(usage(format!("an upgrade requires --executor processes, not {}", executor.name())));
    }
    Ok(())
}

/// Checks that there is a new version if a plan needs one.
pub(crate) fn check_new_version(plan: &Plan, launch: &Launch) -> Result<()> {
    if upgrades(plan) && launch.upgrade.is_none() {
        return Err(usage("the plan upgrades nodes; pass the new program with --upgrade-to".to_owned()));
    }
    Ok(())
}

/// If `command` has a new version, checks that the plan from this file has an upgrade. It also adds the upgrade to
/// `plan.requested`, which makes the run inconclusive unless one takes effect.
pub(crate) fn require_upgrade(plan: &mut Plan, path: &Path, command: Option<&NodeCommand>) -> Result<()> {
    if command.is_none_or(|command| command.upgrade_to.is_none()) {
        return Ok(());
    }
    if !upgrades(plan) {
        let why = "so the new program would not run; `temblor plan --upgrade-to` generates a plan with one";
        return Err(usage(format!("{} has no upgrade, {why}", path.display())));
    }
    if !plan.requested.iter().any(|name| names_upgrade(name)) {
        plan.requested.push(UPGRADE.to_owned());
    }
    Ok(())
}

fn allows_restarts(crashes: Crashes) -> bool {
    matches!(crashes, Crashes::Recover | Crashes::RecoverAfresh)
}

/// The files and images of the new version, each with the name of the program that it replaces.
fn new_files(base_system: &RealSystem, command: &NodeCommand) -> Vec<(Option<String>, PathBuf)> {
    let mut files = command.new_version().map(|new| new.files()).unwrap_or_default();
    for (name, file) in &mut files {
        if name.is_none() {
            *name = replaced_program(base_system, command, file);
        }
    }
    files
}

/// Infers which program a new file or image replaces, if the user has not named one.
fn replaced_program(base_system: &RealSystem, command: &NodeCommand, new: &Path) -> Option<String> {
    let is_image = base_system.takes_as_image(new);
    let is_listed =
        base_system.description.programs.iter().any(|program| new.file_name() == Path::new(program).file_name());

    // An image, or a file with an unknown name such as `store-2.0`, replaces what a single `--bin` does.
    match &command.files()[..] {
        [(name, _)] if is_image => name.clone(),
        _ if is_image => None,
        [(name, old)] if !is_listed && !base_system.takes_as_image(old) => name.clone().or_else(|| file_name(old)),
        _ => file_name(new),
    }
}

fn file_name(file: &Path) -> Option<String> {
    Some(file.file_name()?.to_string_lossy().into_owned())
}

/// A real system with the images of the new version, and with those of the old one that these leave alone.
fn with_new_images(base_system: &RealSystem, command: &NodeCommand) -> Result<RealSystem> {
    // If the description names no images, an image from `--bin` is not carried over: the new version's programs come
    // from its own image, or from the host.
    let old = if base_system.description.has_images() { command.files() } else { Vec::new() };
    real::with_images("--upgrade-to", &real::with_images("--bin", base_system, &old)?, &new_files(base_system, command))
}

/// The first lines in which two outputs of a `version` command differ. Their lines have been joined with `; `.
fn first_difference(old: &str, new: &str) -> Option<[String; 2]> {
    let short = |line| abridged(line, LABEL_MAX);
    old.split("; ").map(short).zip(new.split("; ").map(short)).find(|(old, new)| old != new).map(Into::into)
}

/// Labels an image that `version` has and `other` lacks, by its name and the beginning of its digest.
fn image_only_in(version: &RealSystem, other: &RealSystem) -> Option<String> {
    let others = other.image_identities();
    let (name, image) = version.image_identities().into_iter().find(|(name, _)| !others.contains_key(name))?;
    let digest = image["content"].as_str()?.trim_start_matches("sha256:");
    Some(format!("{} ({digest:.8})", abridged(name.rsplit('/').next()?, LABEL_MAX)))
}

/// Labels a file by its path and the beginning of its hash: `v2/store (5f3a90c1)`.
fn label_with_hash(file: PathBuf) -> Result<String> {
    let metadata = info::program(&file)?;
    let current_folder = std::env::current_dir().unwrap_or_default();
    let path = file.strip_prefix(current_folder).unwrap_or(&file).display().to_string();
    Ok(format!("{} ({:.8})", abridged(&path, LABEL_MAX), metadata["hash"].as_str().unwrap_or_default()))
}
