//! Reads the folder of a finished run, so that commands can repeat or shrink it.
//!
//! `plan.json` has the requests and faults, and `run.json` says how the nodes were started. The nodes were a bundled
//! algorithm, the user's own program, or a real system. A run may come from a stranger, so its programs only start if
//! the user has started them before, or consents now. A [`Launch`] is the command that starts a node, with a second
//! version if the run upgrades its nodes.
//!
//! In a plan, `algorithm` is a bundled name or the path of a description, and `over` is the system's variant or the
//! algorithm that it runs on.

mod archive;
pub(crate) mod returns;
mod versions;

use std::fs::File;
use std::path::{Path, PathBuf, absolute};

use anyhow::{Context, Result};
use clap::ValueEnum;
use serde_json::Value;
use temblor_workloads::plan::{Plan, TIME_MAX_US};
use temblor_workloads::validity::check_against;
use tempfile::TempDir;

use crate::config::node_command::NodeCommand;
use crate::config::options::{Executor, SystemArgs};
use crate::host::exit::usage;
use crate::host::files::{PLAN_MAX, RECORD_MAX, is_there, read_text};
use crate::host::info;
use crate::host::paths::is_description;
use crate::host::terminal::note;
use crate::host::text::{quoted, quoted_path, wrap};
use crate::runner::engine::settings::RunSettings;
use crate::runner::execution::INIT_TIMEOUT_US;
use crate::runner::trace_plan::concrete;
use crate::store::history::{History, refuse_campaign, unpacked, unzipped};
use crate::store::manifest::Manifest;
use crate::store::record::facts::{RUN_FILE, RunFile};
use crate::store::shrunk::SHRUNK;
use crate::systems::daemons::test_commands::Script;
use crate::systems::launch::Launch;
use crate::systems::selection::selection_of;
use crate::systems::trust::{Consent, admit, admit_checker};
use crate::systems::{Subject, System, upgrade};

/// A finished run, as read from its folder.
#[derive(Debug)]
pub struct PastRun {
    /// The folder.
    pub folder: PathBuf,
    /// The folder or archive that the user named.
    origin: PathBuf,
    /// The plan.
    pub plan: Plan,
    /// How the nodes ran.
    pub executor: Executor,
    /// The bug that was planted.
    pub bug: Option<String>,
    /// Whether each node had its own sandbox.
    pub in_machines: bool,
    /// The user's program, from `--bin`.
    pub foreign: Option<NodeCommand>,
    /// When the plan's clock started, in ns since the run began; `None` if temblor was killed before recording that.
    pub main_phase_ns: Option<u64>,
    /// The hash of the program that the nodes ran.
    hash: Option<String>,
    /// The hash of the new version of an upgrade.
    new_hash: Option<String>,
    /// The version of temblor that made the run.
    version: Option<String>,
    /// The folder in which temblor was started, if that was recorded.
    started_in: Option<PathBuf>,
    /// The folder that this process has made its working directory, so that the run's relative paths work.
    entered: Option<PathBuf>,
    /// How long a node could take to answer `init`, in us, if that was recorded.
    pub(crate) init_timeout_us: Option<u64>,
    /// The user's command that requested the faults, in a run of `temblor up`.
    pub(crate) script: Option<Script>,
    /// What `run.json` says of the container images, before and after an upgrade.
    images: [Value; 2],
    /// What the system said of its version.
    system_version: Option<String>,
    /// The list of the system's files that were packed with the run, if any.
    pub(crate) manifest: Option<Manifest>,
    /// Whether the user has chosen other programs, and allowed them.
    is_admitted: bool,
    /// The unpacked files of an archive.
    _unpacked: Option<TempDir>,
}

/// Which files of its system a run from an archive uses.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Files {
    /// The copies in the archive.
    Packed,
    /// The files at the paths that the run names.
    Original,
}

impl PastRun {
    /// Reads a run folder, or the archive of one.
    ///
    /// # Errors
    /// The folder holds no run, or its `plan.json` or `run.json` is invalid.
    pub fn open(folder: &Path) -> Result<Self> {
        Self::open_with(folder, Files::Packed)
    }

    fn open_with(folder: &Path, files: Files) -> Result<Self> {
        if let Some(unpacked) = unzipped(folder)? {
            let inside = Self::open_with(unpacked.path(), files)?;
            return Ok(Self { origin: folder.to_owned(), _unpacked: Some(unpacked), ..inside });
        }

        if folder.is_file() || !is_there(&folder.join("plan.json"))? || !is_there(&folder.join("run.json"))? {
            // The folder of a campaign, which holds many runs, gets a more specific error.
            refuse_campaign(folder)?;
            return Err(usage(format!(
                "{} is not a run directory: it needs the plan.json and run.json that `temblor run` writes",
                folder.display()
            )));
        }

        let plan = read_plan(&folder.join("plan.json"))?;
        let (run_file, executor) = read_run_file(&folder.join(RUN_FILE))?;
        let new_version = run_file.upgrade.unwrap_or_default();
        let images = [run_file.system.images().clone(), new_version.system.images().clone()];
        let foreign = NodeCommand::of(run_file.bin, new_version.bin);
        let script = run_file.script.filter(|script| !script.command.is_empty());
        let mut past = Self {
            folder: folder.to_owned(),
            origin: folder.to_owned(),
            plan,
            executor,
            bug: run_file.bug,
            in_machines: run_file.in_machines,
            foreign: foreign.map(|node| NodeCommand { args: run_file.bin_args, env: run_file.bin_env, ..node }),
            main_phase_ns: run_file.run.and_then(|facts| facts.main_phase_ns),
            hash: run_file.node.hash().map(str::to_owned),
            new_hash: new_version.node.hash().map(str::to_owned),
            version: run_file.temblor,
            started_in: run_file.folder,
            entered: None,
            init_timeout_us: run_file.init_timeout_us.map(|us| us.min(TIME_MAX_US)),
            script: script.map(|script| Script { command: script.command, is_plain: script.is_plain }),
            images,
            system_version: run_file.system.version().map(str::to_owned),
            manifest: if files == Files::Packed { Manifest::read(folder)? } else { None },
            is_admitted: false,
            _unpacked: None,
        };
        // Point the run's paths at the packed files, if there are any.
        past.relocate()?;
        Ok(past)
    }

    /// Changes to the folder that the run's paths are relative to. The output path `out` is made absolute first.
    pub(crate) fn enter_working_directory(&mut self, out: &mut PathBuf) -> Result<()> {
        // If the system's files were packed with the run, their manifest names the folder.
        let folder = match self.start_of_packed()? {
            Some(folder) => Some(folder),
            None => self.likely_start()?,
        };
        if let Some(folder) = folder {
            let run_folder = self.folder.canonicalize()?;
            *out = absolute(&*out)?;
            self.folder = run_folder;
            std::env::set_current_dir(&folder).with_context(|| format!("failed to enter {}", folder.display()))?;
            self.entered = Some(folder);
        }
        Ok(())
    }

    /// The folder from which most of the run's paths lead to files, unless that is the current one.
    fn likely_start(&self) -> Result<Option<PathBuf>> {
        let working_dir = std::env::current_dir()?;
        let run = self.origin.canonicalize()?;
        let description = self.description();
        if description.is_none() && self.foreign.is_none() && self.script.is_none() {
            return Ok(None);
        }

        let programs = self.foreign.iter().flat_map(NodeCommand::all_files);
        let arguments = self.foreign.iter().flat_map(|node| &node.args).map(PathBuf::from);
        let paths: Vec<PathBuf> = description.into_iter().chain(programs).chain(arguments).collect();
        // List the candidates by preference. A project that was copied with its results has programs of its own, so
        // there the current folder comes before the recorded one.
        let recorded = self.recorded_start();
        let mut folders: Vec<&Path> = Vec::new();
        if run.starts_with(&working_dir) && !recorded.is_some_and(|folder| run.starts_with(folder)) {
            folders.push(&working_dir);
        }
        folders.extend(recorded);
        folders.push(&working_dir);
        folders.extend(run.ancestors().skip(1));

        // Choose the first candidate from which the fewest paths are missing.
        let best =
            folders.into_iter().min_by_key(|folder| paths.iter().filter(|path| !folder.join(path).exists()).count());
        Ok(best.filter(|folder| *folder != working_dir).map(Path::to_owned))
    }

    /// The folder in which temblor was started, if this user can enter it.
    fn recorded_start(&self) -> Option<&Path> {
        // Looking up `.` in a folder needs the permission to enter it.
        self.started_in.as_deref().filter(|folder| folder.join(".").is_dir())
    }

    /// The file of the system's description, if that is the user's own.
    pub(crate) fn description(&self) -> Option<PathBuf> {
        is_description(&self.plan.algorithm).then(|| PathBuf::from(&self.plan.algorithm))
    }

    /// The system that ran.
    ///
    /// # Errors
    /// This temblor does not have it.
    pub fn system(&self) -> Result<System> {
        // Look up the system, then apply the run's workload and the user's own node program, if any.
        let found = System::find(&self.system_args(), self.bug.as_deref());
        let found = found.and_then(|system| system.serving(&self.plan.workload));
        let found = found.map(|system| system.played_by(self.foreign.as_ref()));
        found.map_err(|error| usage(format!("{} can't run again: {error}", self.origin.display())))
    }

    /// Fails if the run's faults came from a script, and not from its plan.
    pub(crate) fn check_planned(&self) -> Result<()> {
        if self.script.is_none() {
            return Ok(());
        }

        let why = "a script injected this run's faults, so they are not in its plan; use `temblor replay` \
             to rerun the script";
        Err(usage(format!("{}: {why}", self.origin.display())))
    }

    /// The arguments that select the system.
    pub(crate) fn system_args(&self) -> SystemArgs {
        let Plan { algorithm, over, fanout, http, .. } = &self.plan;
        SystemArgs { algorithm: algorithm.clone(), over: over.clone(), fanout: *fanout, http: *http }
    }

    /// The command that runs another plan of the same system.
    pub fn command(&self, plan: &Path, executor: Executor) -> String {
        let SystemArgs { algorithm, over, fanout, http } = self.system_args();
        let is_on_processes = executor == Executor::Processes;
        let node = self.foreign.clone().unwrap_or_default();
        let bin = node.named_bin();
        let NodeCommand { args, env, mut upgrade_to, .. } = node;
        // Shrinking may have removed the plan's upgrades.
        if upgrade_to.is_some() && !read_plan(plan).is_ok_and(|plan| upgrade::upgrades(&plan)) {
            upgrade_to = None;
        }

        let options = [
            ("--over", over),
            ("--fanout", fanout.map(|fanout| fanout.to_string())),
            ("--bug", self.bug.clone()),
            ("--bin", bin.map(|bin| bin.display().to_string())),
            ("--upgrade-to", upgrade_to.map(|bin| bin.display().to_string())),
            ("--plan", Some(plan.display().to_string())),
            ("--executor", (!is_on_processes).then(|| executor.name().to_owned())),
        ];
        let mut words = vec!["temblor".to_owned(), "run".to_owned(), algorithm];
        for (name, value) in options {
            if let Some(value) = value {
                words.extend([name.to_owned(), value]);
            }
        }
        for (name, value) in env {
            words.extend(["--env".to_owned(), format!("{name}={value}")]);
        }
        for (flag, is_set) in
            [("--http", http), ("--machines", self.in_machines && is_on_processes), ("--", !args.is_empty())]
        {
            if is_set {
                words.push(flag.to_owned());
            }
        }
        words.extend(args);

        let command = words.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" ");
        match &self.entered {
            Some(folder) => format!("(cd {} && {command})", quoted_path(folder)),
            None => command,
        }
    }

    /// The command that starts one of the run's nodes now.
    ///
    /// # Errors
    /// The program is gone, or it is not temblor's own and the user has not agreed to start it.
    pub fn launch(&self, system: &System, consent: Consent) -> Result<Launch> {
        // This command is only for asking consent. Building it runs none of the user's programs.
        let launch = system.untrusted_launch(self.foreign.as_ref())?;
        // Report changed images first, because they explain why consent is needed again.
        for text in self.changed_images(&launch) {
            note(&wrap(&text, 0));
        }
        self.admit_programs(&launch, consent)?;

        // A description that defines its own requests may also bring its own checker. `--trust` allows that program
        // too. Without the flag, this does nothing.
        if !self.plan.requests.is_empty()
            && let Ok(history) = History::open(&self.folder)
        {
            admit_checker(&history, consent);
        }
        Ok(Launch { in_machines: self.in_machines, ..system.launch(self.foreign.as_ref())? })
    }

    /// Fails unless the user allows the run's script, and its nodes if they are not temblor's own.
    fn admit_programs(&self, launch: &Launch, consent: Consent) -> Result<()> {
        let needs_consent = !self.is_admitted && (self.foreign.is_some() || launch.is_described());
        let nodes = needs_consent.then_some(launch);
        let script = self.script.as_ref().and_then(Script::launch);
        admit(nodes.into_iter().chain(&script), &self.origin, consent)
    }

    /// The settings that repeat the run, with its nodes as they start now.
    pub(crate) fn settings(&self, Subject { system, launch }: Subject<'_>) -> Result<RunSettings> {
        Ok(RunSettings {
            system: system.clone(),
            launch: launch.clone(),
            foreign: self.foreign.clone(),
            executor: self.executor,
            init_timeout_us: self.init_timeout_us.unwrap_or(INIT_TIMEOUT_US),
            options: History::open(&self.folder)?.options()?,
        })
    }

    /// Whether the program is still the same as during the run.
    ///
    /// # Errors
    /// The program can't be read.
    pub(crate) fn is_same_program(&self, launch: &Launch) -> Result<bool> {
        Ok(self.changed_programs(launch)?.is_empty())
    }

    /// The programs, of either version, that are not the same as during the run.
    pub(crate) fn changed_programs<'a>(&self, launch: &'a Launch) -> Result<Vec<&'a Path>> {
        let mut changed = Vec::new();
        for (version, recorded_hash) in launch.versions().zip([&self.hash, &self.new_hash]) {
            let current = info::program(&version.program)?;
            if recorded_hash.is_some() && current["hash"].as_str() != recorded_hash.as_deref() {
                changed.push(&*version.program);
            }
        }
        Ok(changed)
    }

    /// A sentence if the system names another version than in the run.
    pub(crate) fn changed_version(&self, launch: &Launch) -> Option<String> {
        let recorded = self.system_version.as_ref()?;
        // `real` is the description of the daemons, if there is one.
        let identity = launch.real.as_ref()?.identity();
        let current = identity["version"].as_str().filter(|current| current != recorded)?;
        Some(format!("the run used version \"{recorded}\", but this is \"{current}\"; use --bin to choose a version"))
    }

    /// A sentence for each image whose content is not that of the run.
    fn changed_images(&self, launch: &Launch) -> Vec<String> {
        let mut sentences = Vec::new();
        for (version, recorded_images) in launch.versions().zip(&self.images) {
            for (name, current) in version.images() {
                let Some(recorded) = recorded_images[&name]["content"].as_str().filter(|recorded| *recorded != current)
                else {
                    continue;
                };
                sentences.push(format!(
                    "the image {name} has changed since the run: it was {recorded:.19}, and is {current:.19}"
                ));
            }
        }
        sentences
    }

    /// Whether the run has a new version to upgrade its nodes to.
    pub(crate) fn has_upgrade(&self) -> bool {
        self.foreign.as_ref().is_some_and(|node| node.upgrade_to.is_some())
    }

    /// Whether another temblor made the run. With bundled nodes, their hash also tells two builds of a version apart.
    pub(crate) fn is_of_another_temblor(&self, launch: &Launch) -> Result<bool> {
        let is_other_version = self.version.as_ref().is_some_and(|version| version != env!("CARGO_PKG_VERSION"));
        Ok(is_other_version || self.foreign.is_none() && !self.is_same_program(launch)?)
    }

    /// The plan that earlier shrinking has left, if it is another valid plan for the same system, workload and variant.
    /// The caller has to run it, to see whether it still fails.
    pub(crate) fn shrunk_plan(&self, system: &System) -> Option<Plan> {
        let plan = read_plan(&self.folder.join(SHRUNK)).ok()?;
        // `base` is the variant. `choices` are configuration values, which may differ if the system accepts them.
        let is_alike = (&plan.algorithm, &plan.workload) == (&self.plan.algorithm, &self.plan.workload)
            && selection_of(&plan).base == selection_of(&self.plan).base
            && system.with_choices(selection_of(&plan).choices).is_ok();
        if !is_alike || plan == self.plan {
            return None;
        }

        // The plan must fit the system's features and fault model.
        check_against(&plan, &system.setting(plan.nodes.clone())).ok()?;
        Some(plan)
    }

    /// Turns this run of real processes into a plan for virtual time, by fixing the outcome of every message.
    pub(crate) fn concretised(&self, system: &System) -> Result<Plan> {
        let history = History::open(&self.folder)?;
        let trace = history.trace().map(Path::to_owned);
        let trace = trace.ok_or_else(|| {
            usage(format!(
                "{} has no messages.jsonl, so temblor can't tell which messages arrived",
                self.folder.display()
            ))
        })?;
        let file = File::open(&trace).with_context(|| format!("failed to open {}", trace.display()))?;

        // The history says when requests and faults happened, and the decompressed trace when each message arrived.
        let begin_ns = self.main_phase_ns.unwrap_or(0);
        let mut plan = concrete(&self.plan, begin_ns, history.bytes()?, unpacked(&file)?)?;
        // One link fault now drops all lost messages, even those that a kill lost. The fault model may not allow that.
        let within = check_against(&plan, &system.setting(plan.nodes.clone())).is_ok();
        plan.beyond_model = plan.beyond_model || !within;
        Ok(plan)
    }
}

fn read_plan(path: &Path) -> Result<Plan> {
    let text = read_text(path, PLAN_MAX).with_context(|| format!("failed to read {}", path.display()))?;
    Plan::parse(&text).map_err(|error| usage(format!("{}: {error}", path.display())))
}

/// Reads `run.json`, which must name a known executor.
fn read_run_file(path: &Path) -> Result<(RunFile, Executor)> {
    let invalid = |error: &str| usage(format!("{} is not a valid run.json: {error}", path.display()));
    let text = read_text(path, RECORD_MAX).with_context(|| format!("failed to read {}", path.display()))?;
    let file: RunFile = serde_json::from_str(&text).map_err(|error| invalid(&error.to_string()))?;

    let executor = file.executor.as_deref().ok_or_else(|| invalid("missing field `executor`"))?;
    let executor = Executor::from_str(executor, false)
        .map_err(|_| usage(format!("{} specifies an unknown executor, {executor}", path.display())))?;
    Ok((file, executor))
}
