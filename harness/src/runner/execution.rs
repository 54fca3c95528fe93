//! Carries out one run, for all commands: executes a plan, checks the history, and writes the run folder, with
//! `plan.json`, `run.json` (how the run was started, and what was measured), `verdict.json` and, for a violation, a
//! report.
//!
//! A command calls [`open`] and then [`execute`]. That completes the specification, and runs and judges it in
//! `execute_as_is`. `bound_ms` is the time that the system has to settle after the heal.

use std::borrow::Cow;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;
use temblor_checkers::header::Header;
use temblor_checkers::options::Options;
use temblor_checkers::verdict::Verdict;
use temblor_workloads::plan::{Plan, TIME_MAX_US};
use tokio::task::LocalSet;

use super::bin_watch::BinWatch;
use crate::config::node_command::NodeCommand;
use crate::config::options::Executor;
use crate::executor;
use crate::executor::processes::{
    Capture, Continuation, Interrupts, RunEnd, Setup, provide_descriptors, provide_least,
};
use crate::executor::virtual_time::{self, Lockstep};
use crate::host::exit::{Exit, UsageError};
use crate::host::info;
use crate::report::html;
use crate::report::html::run::REPORT;
use crate::report::verdict_json::DiagnosedVerdict;
use crate::run::coverage::behaviours::Observed;
use crate::runner::host_limits;
use crate::store::checker::Program;
use crate::store::folder::RunFolder;
use crate::store::free_space::FreeSpace;
use crate::store::history::History;
use crate::store::ranking::violations;
use crate::store::record::RunRecord;
use crate::store::record::facts::{self, NewVersion, RunFile, ScriptCommand, SystemIdentity};
use crate::store::sparse::punch_holes;
use crate::systems::launch::Launch;
use crate::systems::selection::Selected;
use crate::systems::trust::remember;
use crate::systems::{System, upgrade};

/// The default time for a node to answer `init`, in us.
pub(crate) const INIT_TIMEOUT_US: u64 = 10_000_000;

/// The specification of a run: what to execute, and how.
pub(crate) struct RunSpec<'a> {
    /// The system under test, with its planted bug if there is one.
    pub system: &'a System,
    /// The command that starts a node.
    pub launch: &'a Launch,
    /// The program of that command, from [`info::program`].
    pub program: &'a Value,
    /// The user's own program, if there is one.
    pub foreign: Option<&'a NodeCommand>,
    /// The plan.
    pub plan: &'a Plan,
    /// How the nodes run.
    pub executor: Executor,
    /// How long a node may take to answer `init`, in us.
    pub init_timeout_us: u64,
    /// The folder for the run folder.
    pub results: &'a Path,
    /// How the history is judged.
    pub options: &'a Options,
}

/// A run that this process has just made.
pub(crate) struct ExecutedRun {
    pub record: RunRecord,
    /// Whether the run ended before the system had settled after its faults.
    pub is_aborted: bool,
    /// Notes for the user: faults that never began, nodes that were not ready.
    pub notes: Vec<String>,
    /// The behaviours of a real system, which a search uses as coverage.
    pub observed: Option<Observed>,
    /// Files that temblor could not write; the verdict does not depend on them.
    pub failures: Vec<anyhow::Error>,
}

/// Makes a panic in any task end this process, which its supervisor notices. The runtime would only drop the task.
pub(crate) fn die_of_panics() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::exit(i32::from(Exit::Failed.code()));
    }));
}

/// Runs a future that executes runs, on this thread only.
///
/// # Errors
/// The work fails, or the runtime can't be started.
pub(crate) fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    // Make sure of the few file descriptors that any run needs.
    provide_least()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    LocalSet::new().block_on(&runtime.context("failed to start the runtime")?, work)
}

/// Checks that a run is possible, and creates its folder with the plan in it.
///
/// # Errors
/// The folder can't be written, or the run would need more file descriptors than are allowed.
pub(crate) fn open(spec: &RunSpec<'_>) -> Result<RunFolder> {
    open_as(spec, || RunFolder::create(spec.results, &spec.system.base_name(), spec.plan.seed))
}

/// Like [`open`], with a folder that `make` creates.
///
/// # Errors
/// As with [`open`].
pub(crate) fn open_as(spec: &RunSpec<'_>, make: impl FnOnce() -> Result<RunFolder>) -> Result<RunFolder> {
    spec.system.check_needs(spec.plan, spec.executor)?;
    spec.system.check_required(spec.executor, spec.options.require.as_deref())?;
    upgrade::check_new_version(spec.plan, spec.launch)?;
    if spec.executor == Executor::Processes {
        // Raise the open file limit for one run, before there is anything to clean up.
        provide_descriptors(spec.plan.nodes.len(), 1)?;
    }

    let folder = make()?;
    folder.write("plan.json", spec.plan.to_json().as_bytes())?;
    Ok(folder)
}

/// Executes a run. The caller reports the result. With a `capture`, it keeps copies of a node's disk.
///
/// # Errors
/// The run could not begin, or left no history that can be judged.
pub(crate) async fn execute(
    spec: &RunSpec<'_>,
    folder: RunFolder,
    interrupts: &Interrupts,
    capture: Option<&mut Capture>,
) -> Result<ExecutedRun> {
    let RunSpec { system, launch, plan, executor, .. } = *spec;
    // The plan selects a variant of the system, which may bring further nodes.
    let Selected { system, mut launch, added_nodes } = system.selected_by(plan, launch)?;
    let system = &*system;
    let mut plan = Cow::Borrowed(plan);
    if !added_nodes.is_empty() {
        plan.to_mut().nodes.extend(added_nodes);
    }
    // Fill in what the system needs and the plan leaves open.
    if system.needs_machines(&plan, executor) {
        launch.in_machines = true;
        plan.to_mut().surroundings.disk = system.disk(&plan, executor);
    }
    launch.in_machines |= plan.surroundings.machines && executor == Executor::Processes;
    let init_timeout_us = choose_init_timeout_us(spec.init_timeout_us, &plan, system);
    let lease_ms = system.real().and_then(|real| real.description.lease_ms());
    if lease_ms.is_some() && plan.surroundings.lease_ms.is_none() {
        plan.to_mut().surroundings.lease_ms = lease_ms;
    }
    // Shrinking may have removed the plan's upgrades. The run then uses only the old version, and has no `foreign`
    // command if the user gave nothing but the upgrade.
    let launch = launch.for_plan(&plan);
    let foreign =
        if launch.upgrade.is_some() { spec.foreign.cloned() } else { spec.foreign.and_then(NodeCommand::old_version) };

    let spec = RunSpec { system, launch: &launch, plan: &plan, foreign: foreign.as_ref(), init_timeout_us, ..*spec };
    execute_as_is(&spec, folder, interrupts, capture).await
}

/// The time that a node gets to start. The plan's own value applies only if the caller has asked for the default.
/// That default is at least `ready_us`, the time that a real system's description allows for a start.
fn choose_init_timeout_us(requested_us: u64, plan: &Plan, system: &System) -> u64 {
    match plan.surroundings.init_timeout_us {
        Some(planned_us) if requested_us == INIT_TIMEOUT_US.max(system.ready_us()) => {
            planned_us.min(TIME_MAX_US).max(system.ready_us())
        }
        _ => requested_us,
    }
}

/// Executes a run that records crash points, or continues from the files at one. The folder gets only the history and
/// the logs.
pub(crate) async fn execute_continued(
    spec: &RunSpec<'_>,
    folder: RunFolder,
    interrupts: &Interrupts,
    continuation: &mut Continuation<'_>,
) -> Result<ExecutedRun> {
    let RunSpec { system, launch, plan, init_timeout_us, options, .. } = *spec;
    let header = header(spec)?;
    let bound_ms = system.bound_ms(plan);
    let setup = Setup { plan, header: &header, launch, folder: &folder, bound_ms, init_timeout_us, interrupts };
    // The two `None`s: tests can't request faults, and no disk is copied.
    let mut ending =
        host_limits::watch(Box::pin(executor::processes::run_in(&setup, None, Some(continuation), None))).await?;

    // Look up in the logs the error of each exit that a fault excuses.
    ending.facts.find_errors_of_exits(folder.path());
    if ending.facts.oom_kills > 0 {
        // Write `run.json` after all: the analysis of a crash looks there for out-of-memory kills.
        RunFile { run: Some(ending.facts.clone()), ..run_file(spec)? }.write(&folder)?;
    }

    let verdict = History::open(folder.path())?.judge(options)?;
    Ok(ExecutedRun::new(folder, verdict, ending))
}

/// Adds the files that the folder of a [continued](execute_continued) run lacks.
pub(crate) fn complete(spec: &RunSpec<'_>, ExecutedRun { record, notes, .. }: &ExecutedRun) -> Result<()> {
    let folder = &record.folder;
    folder.write("plan.json", spec.plan.to_json().as_bytes())?;
    let file = RunFile {
        run: Some(record.facts().clone()),
        notes: Some(notes.clone()),
        reasons: record.verdict.reasons.clone(),
        ..run_file(spec)?
    };
    file.write(folder)?;

    let history = History::open(folder.path())?;
    write_verdict(folder, &history, record.verdict())?;
    write_page(folder, &history, record.verdict())
}

/// Stores a verdict that has been changed to stand for several runs.
pub(crate) fn store_restated(record: &RunRecord) -> Result<()> {
    let folder = &record.folder;
    RunFile { reasons: record.verdict.reasons.clone(), ..RunFile::read(folder.path()) }.write(folder)?;
    write_verdict(folder, &History::open(folder.path())?, record.verdict())
}

/// The first line of the run's history, which tells the checker what the system promises.
pub(crate) fn header(RunSpec { system, launch, plan, options, executor, .. }: &RunSpec<'_>) -> Result<Header> {
    let mut header = system.header_on(plan, *executor, options)?;
    header.versions = launch.version_texts()?;
    // Allow the description's custom checker to run: the user has started that description, or has trusted it.
    if let Some(checker) = &header.checker {
        Program::of(checker).trust();
    }
    Ok(header)
}

fn write_verdict(folder: &RunFolder, history: &History, verdict: &Verdict) -> Result<()> {
    folder.write(
        "verdict.json",
        (serde_json::to_string_pretty(&DiagnosedVerdict::new(history, verdict))? + "\n").as_bytes(),
    )
}

fn write_page(folder: &RunFolder, history: &History, verdict: &Verdict) -> Result<()> {
    match Exit::from(verdict) {
        Exit::Violation => html::run::write(history, verdict, folder.path(), &folder.file(REPORT)),
        _ => Ok(()),
    }
}

/// Executes and judges a run whose specification needs no more adjustments.
async fn execute_as_is(
    spec: &RunSpec<'_>,
    folder: RunFolder,
    interrupts: &Interrupts,
    capture: Option<&mut Capture>,
) -> Result<ExecutedRun> {
    let RunSpec { system, launch, plan, executor, init_timeout_us, options, .. } = *spec;
    let mut file = run_file(spec)?;
    if spec.foreign.is_some() || launch.is_described() {
        // Record that the user has started their own program or description, so that a replay may start it too.
        remember(launch);
    }
    file.write(&folder)?;
    let header = header(spec)?;
    let bound_ms = system.bound_ms(plan);
    let setup = Setup { plan, header: &header, launch, folder: &folder, bound_ms, init_timeout_us, interrupts };
    // Watch whether a real system opens the files of `--bin` at all. If not, the verdict is not about them.
    let watch = if launch.real.is_some() { spec.foreign.map(BinWatch::begin) } else { None };
    let mut free_space = FreeSpace::of(folder.path());

    let ended = match executor {
        Executor::Processes => {
            // `setting` lists the faults that a real system's tests may request. `None`: no crash points are used.
            let setting = system.real().map(|_| system.setting(plan.nodes.clone()));
            host_limits::watch(Box::pin(executor::processes::run_in(&setup, setting, None, capture))).await
        }
        Executor::Lockstep => virtual_time::run_in(&setup, lockstep(&setup)),
        Executor::Sim => virtual_time::run_in(&setup, system.simulated(&plan.nodes)?),
    };
    // Remove empty data directories.
    folder.tidy();
    let mut ended = ended.map_err(|error| handle_failed_run(error, &folder))?;
    // Look up in the logs the error of each exit that a fault excuses.
    ended.facts.find_errors_of_exits(folder.path());
    ended.notes.extend(watch.iter().flat_map(BinWatch::refusals));
    // The user has not described the role that temblor adds for tests, and faults are not aimed at it.
    let added_role = system.real().and_then(|real| real.description.roles.iter().find(|role| role.is_added));
    if let Some((role, reached)) = added_role.zip(ended.facts.reached.as_mut()) {
        reached.roles.leave_out(&role.name);
    }

    // The facts are written now, in case judging fails or is killed.
    file.run = Some(ended.facts.clone());
    file.notes = Some(ended.notes.clone());
    let mut saved = file.write(&folder);
    let history = History::open(folder.path())?;
    let verdict = history.judge(options)?;
    // If a node crashed in lockstep, which violates `survives`, rule out a full disk. Virtual time doesn't tell when
    // the disk filled up, and a node that meets a full disk usually exits.
    if executor == Executor::Lockstep
        && violations(&verdict).first().is_some_and(|(first, _)| first.property == "survives")
    {
        free_space.check();
        free_space.check_logs();
        free_space.error().map_or(Ok(()), Err)?;
    }
    // Add the outages to `run.json`, and the `reasons` why the run has no verdict. Drop the note that most requests
    // failed if the checker counts at least half as acknowledged: the note also counts the requests by which temblor
    // waits for a node.
    let refuted_note = ended.error_note.take_if(|_| 2 * verdict.counts.acknowledged >= verdict.counts.invoked);
    if refuted_note.is_some() || verdict.outages.is_some() || !verdict.reasons.is_empty() {
        ended.notes.retain(|note| Some(note) != refuted_note.as_ref());
        ended.facts.outages.clone_from(&verdict.outages);
        file.run = Some(ended.facts.clone());
        file.notes = Some(ended.notes.clone());
        file.reasons.clone_from(&verdict.reasons);
        saved = saved.and_then(|()| file.write(&folder));
    }
    if let (Some(watch), Exit::Clean | Exit::Violation) = (watch, Exit::from(&verdict)) {
        // It is a usage error if no node has opened a file of `--bin`.
        watch.check(&verdict)?;
    }
    let failures = finish_folder(spec, &folder, &history, &verdict);
    let mut run = ExecutedRun::new(folder, verdict, ended);
    run.failures.extend(saved.err().into_iter().chain(failures));
    Ok(run)
}

/// The error to report for a run that failed. After a usage error nothing ran, so the folder is removed.
fn handle_failed_run(error: anyhow::Error, folder: &RunFolder) -> anyhow::Error {
    if !error.is::<UsageError>() {
        return error.context(format!("the run in {} failed", folder.path().display()));
    }

    let removed =
        std::fs::remove_dir_all(folder.path()).with_context(|| format!("failed to remove {}", folder.path().display()));
    removed.err().unwrap_or(error)
}

/// Writes the verdict and the report, and frees disk space. Tries every step, and returns the errors.
fn finish_folder(spec: &RunSpec<'_>, folder: &RunFolder, history: &History, verdict: &Verdict) -> Vec<anyhow::Error> {
    let mut failures = Vec::new();
    failures.extend(write_verdict(folder, history, verdict).err());
    failures.extend(write_page(folder, history, verdict).err());

    // A real system leaves hundreds of megabytes. They are deleted if nothing is wrong, and otherwise made sparse.
    if spec.launch.real.is_some() {
        if Exit::from(verdict) == Exit::Clean {
            failures.extend(folder.forget_data(&spec.plan.nodes).err());
        }
        punch_holes(&folder.file("nodes"));
    }
    failures
}

impl ExecutedRun {
    pub(crate) fn new(folder: RunFolder, verdict: Verdict, ending: RunEnd) -> Self {
        let RunEnd { is_aborted, notes, facts, observed, failure, error_note: _ } = ending;
        let record = RunRecord::new(folder, verdict, facts);
        Self { record, is_aborted, notes, observed, failures: Vec::from_iter(failure) }
    }

    /// The exit code that the run calls for.
    pub(crate) fn exit(&self) -> Exit {
        let mut exit = Exit::from(self.record.verdict());
        if !self.failures.is_empty() {
            exit = exit.worst(Exit::Failed);
        }
        if self.is_aborted {
            exit = exit.worst(Exit::Inconclusive);
        }
        exit
    }
}

/// The nodes of a run in lockstep.
fn lockstep(setup: &Setup<'_>) -> Lockstep {
    Lockstep::new(setup.launch.clone(), setup.plan, setup.folder.file("nodes"))
        .with_init_timeout(std::time::Duration::from_micros(setup.init_timeout_us))
}

/// The content of `run.json` before the run begins: enough for a replay, even if the rest is never added.
fn run_file(spec: &RunSpec<'_>) -> Result<RunFile> {
    let foreign = spec.foreign.cloned().unwrap_or_default();
    let identity = |launch: &Launch| SystemIdentity(launch.real.as_ref().map_or(Value::Null, |real| real.identity()));
    let upgrade = match &spec.launch.upgrade {
        Some(new) => Some(NewVersion {
            bin: foreign.upgrade_to.clone(),
            node: facts::Program(info::program(&new.program)?),
            node_command: Some(new.to_string()),
            system: identity(new),
        }),
        None => None,
    };

    let script = spec.system.script();
    Ok(RunFile {
        format: 1,
        temblor: Some(env!("CARGO_PKG_VERSION").to_owned()),
        command: Some(std::env::args().collect()),
        // JSON has no way to write a path that isn't UTF-8.
        folder: std::env::current_dir().ok().filter(|folder| folder.to_str().is_some()),
        init_timeout_us: Some(spec.init_timeout_us),
        bug: spec.system.bug().map(str::to_owned),
        seed: Some(spec.plan.seed),
        executor: Some(spec.executor.name().to_owned()),
        in_machines: spec.launch.in_machines,
        bin: foreign.named_bin(),
        bin_args: foreign.args,
        bin_env: foreign.env,
        node: facts::Program(spec.program.clone()),
        node_command: Some(spec.launch.to_string()),
        system: identity(spec.launch),
        machine: info::describe(),
        script: script.map(|script| ScriptCommand { command: script.command.clone(), is_plain: script.is_plain }),
        upgrade,
        ..RunFile::default()
    })
}
