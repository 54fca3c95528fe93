//! A finished run: everything in its folder that is needed to repeat it.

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

/// A run folder, read.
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
    /// Whether each node had its own machine.
    pub in_machines: bool,
    /// Somebody else's node.
    pub foreign: Option<NodeCommand>,
    /// When the main phase began, in ns since the run began; `None` if the controller was killed before it could record that.
    pub main_phase_ns: Option<u64>,
    /// The hash of the program that the nodes ran.
    hash: Option<String>,
    /// The same for the new version of an upgrade.
    new_hash: Option<String>,
    /// The version of temblor that made the run.
    version: Option<String>,
    /// The folder in which temblor was started, if that was recorded.
    started_in: Option<PathBuf>,
    /// The folder to which this process went for the run's sake.
    entered: Option<PathBuf>,
    /// How long a node could take to answer `init`, in us, if that was recorded.
    pub(crate) init_timeout_us: Option<u64>,
    /// The command that has asked for its faults, if it is a run of `temblor up` with one.
    pub(crate) script: Option<Script>,
    /// What `run.json` says of the images of each version.
    images: [Value; 2],
    /// What the system said of its version.
    system_version: Option<String>,
    /// The files of its system, if they came with it.
    pub(crate) manifest: Option<Manifest>,
    /// Whether the user has chosen other programs, and allowed them.
    is_admitted: bool,
    /// The unpacked files of an archive.
    _unpacked: Option<TempDir>,
}

/// Which files of its system a run from an archive uses.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Files {
    Packed,
    /// Those at the paths that the run names.
    Original,
}

impl PastRun {
    /// Reads a run folder, or the archive of one.
    ///
    /// # Errors
    /// There is none, or its `plan.json` or `run.json` is not what a run writes.
    pub fn open(folder: &Path) -> Result<Self> {
        Self::open_with(folder, Files::Packed)
    }

    fn open_with(folder: &Path, files: Files) -> Result<Self> {
        if let Some(unpacked) = unzipped(folder)? {
            let inside = Self::open_with(unpacked.path(), files)?;
            return Ok(Self { origin: folder.to_owned(), _unpacked: Some(unpacked), ..inside });
        }
        if !is_there(&folder.join("plan.json"))? || !is_there(&folder.join("run.json"))? {
            refuse_campaign(folder)?;
            return Err(usage(format!(
                "{} is not a run directory: it needs the plan.json and run.json that `temblor run` writes",
                folder.display()
            )));
        }
        let (plan, record) = (folder.join("plan.json"), folder.join(RUN_FILE));
        let text = read_text(&plan, PLAN_MAX).with_context(|| format!("failed to read {}", plan.display()))?;
        let plan = Plan::parse(&text).map_err(|error| usage(format!("{}: {error}", plan.display())))?;
        let text = read_text(&record, RECORD_MAX).with_context(|| format!("failed to read {}", record.display()))?;
        let read: Result<RunFile, _> = serde_json::from_str(&text);
        let invalid = |error: String| usage(format!("{} is not a valid run.json: {error}", record.display()));
        let read = read.map_err(|error| invalid(error.to_string()))?;
        let executor = read.executor.ok_or_else(|| invalid("missing field `executor`".to_owned()))?;
        let executor = Executor::from_str(&executor, false)
            .map_err(|_| usage(format!("{} specifies an unknown executor, {executor}", record.display())))?;
        let new_version = read.upgrade.unwrap_or_default();
        let images = [read.system.images().clone(), new_version.system.images().clone()];
        let foreign = NodeCommand::of(read.bin, new_version.bin);
        let script = read.script.filter(|script| !script.command.is_empty());
        let mut past = Self {
            folder: folder.to_owned(),
            origin: folder.to_owned(),
            plan,
            executor,
            bug: read.bug,
            in_machines: read.in_machines,
            foreign: foreign.map(|node| NodeCommand { args: read.bin_args, env: read.bin_env, ..node }),
            main_phase_ns: read.run.and_then(|facts| facts.main_phase_ns),
            hash: read.node.hash().map(str::to_owned),
            new_hash: new_version.node.hash().map(str::to_owned),
            version: read.temblor,
            started_in: read.folder,
            entered: None,
            init_timeout_us: read.init_timeout_us.map(|us| us.min(TIME_MAX_US)),
            script: script.map(|script| Script { command: script.command, is_plain: script.is_plain }),
            images,
            system_version: read.system.version().map(str::to_owned),
            manifest: if files == Files::Packed { Manifest::read(folder)? } else { None },
            is_admitted: false,
            _unpacked: None,
        };
        past.relocate()?;
        Ok(past)
    }

    /// Goes to the folder from which the run's relative paths count. `out` keeps its meaning.
    pub(crate) fn enter_its_folder(&mut self, out: &mut PathBuf) -> Result<()> {
        let folder = match self.start_of_packed()? {
            Some(folder) => Some(folder),
            None => self.likely_start()?,
        };
        if let Some(folder) = folder {
            (self.folder, *out) = (self.folder.canonicalize()?, absolute(&*out)?);
            std::env::set_current_dir(&folder).with_context(|| format!("failed to enter {}", folder.display()))?;
            self.entered = Some(folder);
        }
        Ok(())
    }

    /// The folder from which most of its paths lead to files, unless that is the current one.
    fn likely_start(&self) -> Result<Option<PathBuf>> {
        let (here, run) = (std::env::current_dir()?, self.origin.canonicalize()?);
        let description = self.description();
        if description.is_none() && self.foreign.is_none() && self.script.is_none() {
            return Ok(None);
        }
        let programs = self.foreign.iter().flat_map(NodeCommand::all_files);
        let arguments = self.foreign.iter().flat_map(|node| &node.args).map(PathBuf::from);
        let paths: Vec<PathBuf> = description.into_iter().chain(programs).chain(arguments).collect();
        let recorded = self.recorded_start();
        // A project that was copied with its results has programs of its own.
        let is_copy = run.starts_with(&here) && !recorded.is_some_and(|folder| run.starts_with(folder));
        let folders =
            is_copy.then_some(&*here).into_iter().chain(recorded).chain([&*here]).chain(run.ancestors().skip(1));
        let best = folders.min_by_key(|folder| paths.iter().filter(|path| !folder.join(path).exists()).count());
        Ok(best.filter(|folder| *folder != here).map(Path::to_owned))
    }

    /// The folder in which temblor was started, if this user can enter it.
    fn recorded_start(&self) -> Option<&Path> {
        self.started_in.as_deref().filter(|folder| folder.join(".").is_dir())
    }

    /// The file of its description, if that is the user's own.
    pub(crate) fn description(&self) -> Option<PathBuf> {
        is_description(&self.plan.algorithm).then(|| PathBuf::from(&self.plan.algorithm))
    }

    /// The system that ran.
    ///
    /// # Errors
    /// This temblor does not have it.
    pub fn system(&self) -> Result<System> {
        let found = System::find(&self.system_args(), self.bug.as_deref());
        let found = found.and_then(|system| system.serving(&self.plan.workload));
        let found = found.map(|system| system.played_by(self.foreign.as_ref()));
        found.map_err(|error| usage(format!("{} can't run again: {error}", self.origin.display())))
    }

    /// Checks that its plan is what has made its faults.
    pub(crate) fn check_planned(&self) -> Result<()> {
        let why = "a script injected this run's faults, so they are not in its plan; use `temblor replay` \
             to rerun the script";
        self.script.as_ref().map_or(Ok(()), |_| Err(usage(format!("{}: {why}", self.origin.display()))))
    }

    /// The arguments that select the system.
    pub fn system_args(&self) -> SystemArgs {
        let Plan { algorithm, over, fanout, http, .. } = &self.plan;
        SystemArgs { algorithm: algorithm.clone(), over: over.clone(), fanout: *fanout, http: *http }
    }

    /// The command that runs another plan of the same system.
    pub fn command(&self, plan: &Path, executor: Executor) -> String {
        let SystemArgs { algorithm, over, fanout, http } = self.system_args();
        let is_real = executor == Executor::Processes;
        let node = self.foreign.clone().unwrap_or_default();
        let (bin, NodeCommand { args, env, upgrade_to, .. }) = (node.named_bin(), node);
        // A smaller plan may have lost its upgrades.
        let upgrades = |text: String| Plan::parse(&text).is_ok_and(|plan| upgrade::upgrades(&plan));
        let upgrade_to = upgrade_to.filter(|_| read_text(plan, PLAN_MAX).is_ok_and(upgrades));
        let options = [
            ("--over", over),
            ("--fanout", fanout.map(|fanout| fanout.to_string())),
            ("--bug", self.bug.clone()),
            ("--bin", bin.map(|bin| bin.display().to_string())),
            ("--upgrade-to", upgrade_to.map(|bin| bin.display().to_string())),
            ("--plan", Some(plan.display().to_string())),
            ("--executor", (!is_real).then(|| executor.name().to_owned())),
        ];
        let options = options.into_iter().filter_map(|(name, value)| Some([name.to_owned(), value?]));
        let variables = env.into_iter().map(|(name, value)| ["--env".to_owned(), format!("{name}={value}")]);
        let flags = [("--http", http), ("--machines", self.in_machines && is_real), ("--", !args.is_empty())];
        let flags = flags.into_iter().filter(|(_, is_set)| *is_set).map(|(name, _)| name.to_owned());
        let words = ["temblor".to_owned(), "run".to_owned(), algorithm].into_iter();
        let words = words.chain(options.chain(variables).flatten()).chain(flags).chain(args);
        let command = words.map(|word| quoted(&word)).collect::<Vec<_>>().join(" ");
        match &self.entered {
            Some(folder) => format!("(cd {} && {command})", quoted_path(folder)),
            None => command,
        }
    }

    /// The command that starts one of its nodes now.
    ///
    /// # Errors
    /// The program is gone; or it is somebody else's, the run may be too, and nobody has said that it may be started.
    pub fn launch(&self, system: &System, consent: Consent) -> Result<Launch> {
        let launch = system.untrusted_launch(self.foreign.as_ref())?;
        // Before the question of trust, which has this reason.
        self.changed_images(&launch).iter().for_each(|text| note(&wrap(text, 0)));
        let is_asked = !self.is_admitted && (self.foreign.is_some() || launch.is_described());
        let script = self.script.as_ref().and_then(Script::launch);
        admit(is_asked.then_some(&launch).into_iter().chain(&script), &self.origin, consent)?;
        if let (true, Ok(history)) = (!self.plan.requests.is_empty(), History::open(&self.folder)) {
            admit_checker(&history, consent);
        }
        Ok(Launch { in_machines: self.in_machines, ..system.launch(self.foreign.as_ref())? })
    }

    /// The settings that repeat it, with its nodes as they start now.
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
    pub fn is_same_program(&self, launch: &Launch) -> Result<bool> {
        Ok(self.changed_programs(launch)?.is_empty())
    }

    /// The programs, of either version, that are not the same as during the run.
    pub(crate) fn changed_programs<'a>(&self, launch: &'a Launch) -> Result<Vec<&'a Path>> {
        let mut changed = Vec::new();
        for (version, then) in launch.versions().zip([&self.hash, &self.new_hash]) {
            let today = info::program(&version.program)?;
            if then.is_some() && today["hash"].as_str() != then.as_deref() {
                changed.push(&*version.program);
            }
        }
        Ok(changed)
    }

    /// A sentence if the system names another version than in the run.
    pub(crate) fn changed_version(&self, launch: &Launch) -> Option<String> {
        let (then, identity) = (self.system_version.as_ref()?, launch.real.as_ref()?.identity());
        let now = identity["version"].as_str().filter(|now| now != then)?;
        Some(format!("the run used version \"{then}\", but this is \"{now}\"; use --bin to choose a version"))
    }

    /// A sentence for each image whose content is not that of the run.
    fn changed_images(&self, launch: &Launch) -> Vec<String> {
        let today = launch
            .versions()
            .zip(&self.images)
            .flat_map(|(of, then)| of.images().into_iter().map(move |it| (it, then)));
        let changed = today.filter_map(|((name, now), then)| {
            let then = then[&name]["content"].as_str().filter(|then| *then != now)?;
            Some(format!("the image {name} has changed since the run: it was {then:.19}, and is {now:.19}"))
        });
        changed.collect()
    }

    /// Whether its nodes were upgraded.
    pub(crate) fn has_upgrade(&self) -> bool {
        self.foreign.as_ref().is_some_and(|node| node.upgrade_to.is_some())
    }

    /// Whether another temblor made the run. Its own nodes also tell two builds of one version apart.
    pub(crate) fn is_of_another_temblor(&self, launch: &Launch) -> Result<bool> {
        let is_other_version = self.version.as_ref().is_some_and(|version| version != env!("CARGO_PKG_VERSION"));
        Ok(is_other_version || self.foreign.is_none() && !self.is_same_program(launch)?)
    }

    /// The plan that earlier shrinking has left, if it is another plan for this system. It counts only once it has failed again.
    pub(crate) fn shrunk_plan(&self, system: &System) -> Option<Plan> {
        let plan = Plan::parse(&read_text(&self.folder.join(SHRUNK), PLAN_MAX).ok()?).ok()?;
        let is_alike = (&plan.algorithm, &plan.workload) == (&self.plan.algorithm, &self.plan.workload)
            && selection_of(&plan).base == selection_of(&self.plan).base
            && system.with_choices(selection_of(&plan).choices).is_ok();
        (is_alike && plan != self.plan && check_against(&plan, &system.setting(plan.nodes.clone())).is_ok())
            .then_some(plan)
    }

    /// The plan of a past run on real processes, said frame by frame.
    pub fn concretised(&self, system: &System) -> Result<Plan> {
        let history = History::open(&self.folder)?;
        let trace = history.trace().map(Path::to_owned);
        let trace = trace.ok_or_else(|| {
            usage(format!(
                "{} has no messages.jsonl, so temblor can't tell which messages arrived",
                self.folder.display()
            ))
        })?;
        let file = File::open(&trace).with_context(|| format!("failed to open {}", trace.display()))?;
        let begin_ns = self.main_phase_ns.unwrap_or(0);
        let mut plan = concrete(&self.plan, begin_ns, history.bytes()?, unpacked(&file)?)?;
        // What a fault outside of links had lost is lost by a fault of links here.
        let within = check_against(&plan, &system.setting(plan.nodes.clone())).is_ok();
        plan.beyond_model = plan.beyond_model || !within;
        Ok(plan)
    }
}
