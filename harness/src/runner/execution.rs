//! One run, for all commands: from a plan to the files in a run folder and a verdict.

use std::borrow::Cow;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;
use temblor_checkers::header::Header;
use temblor_checkers::options::Options;
use temblor_checkers::steps::TypedVerdict;
use temblor_checkers::verdict::Verdict;
use temblor_workloads::plan::{Plan, TIME_MAX_US};
use tokio::task::LocalSet;

use super::bin_watch::BinWatch;
use crate::config::node_command::NodeCommand;
use crate::config::options::Executor;
use crate::executor;
use crate::executor::processes::{
    Capture, Continuation, Ending, Interrupts, RunEnd, Setup, provide_descriptors, provide_least,
};
use crate::executor::virtual_time::{self, Lockstep};
use crate::host::exit::{Exit, UsageError};
use crate::host::info;
use crate::host::text::counted;
use crate::report::html;
use crate::report::html::run::REPORT;
use crate::report::verdict_json;
use crate::run::coverage::behaviours::Observed;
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
pub const INIT_TIMEOUT_US: u64 = 10_000_000;

/// The order for a run: what to execute, and how.
pub struct RunSpec<'a> {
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

/// The result of a run.
pub struct Execution {
    /// Its folder.
    pub folder: RunFolder,
    /// How it ended.
    pub ended: RunEnd,
    /// Its verdict.
    pub verdict: Verdict,
    /// Files that temblor could not write; the verdict does not depend on them.
    pub failures: Vec<anyhow::Error>,
}

/// A run that this process has just made. [`Execution`] is its public form.
pub(crate) struct ExecutedRun {
    pub record: RunRecord,
    /// Whether it ended before the drain was over.
    pub is_aborted: bool,
    /// Notes for the user: faults that never began, nodes that were not ready.
    pub notes: Vec<String>,
    /// What a real system has shown to a search.
    pub observed: Option<Observed>,
    /// Files that temblor could not write; the verdict does not depend on them.
    pub failures: Vec<anyhow::Error>,
}

/// A panic in any task ends the controller, and its reaper notices. Otherwise the runtime would only drop the task.
pub fn die_of_panics() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::exit(i32::from(Exit::Failed.code()));
    }));
}

/// Runs a future that executes orders, on this thread only.
///
/// # Errors
/// Those of the work; or there is no runtime to be had.
pub fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    provide_least()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    LocalSet::new().block_on(&runtime.context("failed to start the runtime")?, work)
}

/// Executes an order in a new run folder, with the plan in it.
///
/// # Errors
/// It cannot be written, or the run would need more descriptors than are allowed.
pub fn open(order: &RunSpec<'_>) -> Result<RunFolder> {
    open_as(order, || RunFolder::create(order.results, &order.system.base_name(), order.plan.seed))
}

/// The same in a folder from the caller.
///
/// # Errors
/// As with [`open`].
pub fn open_as(order: &RunSpec<'_>, make: impl FnOnce() -> Result<RunFolder>) -> Result<RunFolder> {
    order.system.check_needs(order.plan, order.executor)?;
    order.system.check_required(order.executor, order.options.require.as_deref())?;
    upgrade::check_new_version(order.plan, order.launch)?;
    if order.executor == Executor::Processes {
        // This comes before anything that would need to be cleaned up.
        provide_descriptors(order.plan.nodes.len(), 1)?;
    }
    let folder = make()?;
    folder.write("plan.json", order.plan.to_json().as_bytes())?;
    Ok(folder)
}

/// Executes an order. The caller reports the result.
///
/// # Errors
/// It could not be begun, or left no history that can be judged.
pub async fn execute(order: &RunSpec<'_>, folder: RunFolder, interrupts: &Interrupts) -> Result<Execution> {
    execute_capturing(order, folder, interrupts, None).await.map(Execution::from)
}

/// Like [`execute`], with a typed result. With a `capture`, it keeps copies of a node's disk.
pub(crate) async fn execute_capturing(
    order: &RunSpec<'_>,
    folder: RunFolder,
    interrupts: &Interrupts,
    capture: Option<&mut Capture>,
) -> Result<ExecutedRun> {
    let RunSpec { system, launch, plan, executor, .. } = *order;
    let Selected { system, mut launch, added_nodes } = system.selected_by(plan, launch)?;
    let (system, mut plan) = (&*system, Cow::Borrowed(plan));
    if !added_nodes.is_empty() {
        plan.to_mut().nodes.extend(added_nodes);
    }
    if system.needs_machines(&plan, executor) {
        launch.in_machines = true;
        plan.to_mut().surroundings.disk = system.disk(&plan, executor);
    }
    launch.in_machines |= plan.surroundings.machines && executor == Executor::Processes;
    let init_timeout_us = match plan.surroundings.init_timeout_us {
        Some(us) if order.init_timeout_us == INIT_TIMEOUT_US.max(system.ready_us()) => {
            us.min(TIME_MAX_US).max(system.ready_us())
        }
        _ => order.init_timeout_us,
    };
    let lease_ms = system.real().and_then(|real| real.description.features().lease_ms);
    if lease_ms.is_some() && plan.surroundings.lease_ms.is_none() {
        plan.to_mut().surroundings.lease_ms = lease_ms;
    }
    // A smaller plan may have lost its upgrades. Its run is one of the old version.
    let launch = launch.for_plan(&plan);
    let foreign = if launch.upgrade.is_some() {
        order.foreign.cloned()
    } else {
        order.foreign.and_then(NodeCommand::old_version)
    };
    let order = RunSpec { system, launch: &launch, plan: &plan, foreign: foreign.as_ref(), init_timeout_us, ..*order };
    execute_as_is(&order, folder, interrupts, capture).await
}

/// Executes an order that records crash points, or goes on from one. Its folder gets only the history and the logs.
pub(crate) async fn execute_continued(
    order: &RunSpec<'_>,
    folder: RunFolder,
    interrupts: &Interrupts,
    continuation: &mut Continuation<'_>,
) -> Result<ExecutedRun> {
    let RunSpec { system, launch, plan, init_timeout_us, options, .. } = *order;
    let (header, bound_ms) = (header(order)?, system.bound_ms(plan));
    let setup = Setup { plan, header: &header, launch, folder: &folder, bound_ms, init_timeout_us, interrupts };
    let earlier_oom_kills = info::oom_kills();
    let mut ending = executor::processes::run_in(&setup, None, Some(continuation), None).await?;

    ending.facts.find_errors_of_exits(folder.path());
    add_host_troubles(&mut ending, Some(earlier_oom_kills), None);
    if ending.facts.oom_kills > 0 {
        // The cause of a crash is read from the folder.
        RunFile { run: Some(ending.facts.clone()), ..run_file(order)? }.write(&folder)?;
    }

    let judged = History::open(folder.path())?.judge_typed(options)?;
    Ok(ExecutedRun::new(folder, judged, ending))
}

/// Adds the files that the folder of a [continued](execute_continued) run lacks.
pub(crate) fn complete(order: &RunSpec<'_>, ExecutedRun { record, notes, .. }: &ExecutedRun) -> Result<()> {
    let folder = &record.folder;
    folder.write("plan.json", order.plan.to_json().as_bytes())?;
    let file = RunFile {
        run: Some(record.facts().clone()),
        notes: Some(notes.clone()),
        reasons: record.judged.reasons().to_vec(),
        ..run_file(order)?
    };
    file.write(folder)?;
    let history = History::open(folder.path())?.with_verdict(&record.judged);
    write_verdict(folder, &history, record.verdict())?;
    write_page(folder, &history, record.verdict())
}

pub(crate) fn header(RunSpec { system, launch, plan, options, executor, .. }: &RunSpec<'_>) -> Result<Header> {
    let mut header = system.header_on(plan, *executor, options)?;
    header.versions = launch.version_texts()?;
    // The user has started the description, or has trusted it.
    header.checker.iter().for_each(|checker| Program::of(checker).trust());
    Ok(header)
}

fn write_verdict(folder: &RunFolder, history: &History, verdict: &Verdict) -> Result<()> {
    folder.write(
        "verdict.json",
        (serde_json::to_string_pretty(&verdict_json::complete(history, verdict)?)? + "\n").as_bytes(),
    )
}

fn write_page(folder: &RunFolder, history: &History, verdict: &Verdict) -> Result<()> {
    match Exit::from(verdict) {
        Exit::Violation => html::run::write(history, verdict, folder.path(), &folder.file(REPORT)),
        _ => Ok(()),
    }
}

async fn execute_as_is(
    order: &RunSpec<'_>,
    folder: RunFolder,
    interrupts: &Interrupts,
    capture: Option<&mut Capture>,
) -> Result<ExecutedRun> {
    let RunSpec { system, launch, plan, executor, init_timeout_us, options, .. } = *order;
    let mut file = run_file(order)?;
    if order.foreign.is_some() || launch.is_described() {
        // This makes it possible to replay the run.
        remember(launch);
    }
    file.write(&folder)?;
    let (header, bound_ms) = (header(order)?, system.bound_ms(plan));
    let setup = Setup { plan, header: &header, launch, folder: &folder, bound_ms, init_timeout_us, interrupts };
    let watch = order.foreign.filter(|_| launch.real.is_some()).map(BinWatch::begin);
    let mut free_space = FreeSpace::of(folder.path());
    let earlier_oom_kills = (executor == Executor::Processes).then(info::oom_kills);
    let ended = match executor {
        Executor::Processes => {
            let setting = system.real().map(|_| system.setting(plan.nodes.clone()));
            executor::processes::run_in(&setup, setting, None, capture).await
        }
        Executor::Lockstep => virtual_time::run_in(&setup, lockstep(&setup)),
        Executor::Sim => virtual_time::run_in(&setup, system.simulated(&plan.nodes)?),
    };
    folder.tidy();
    if ended.as_ref().is_err_and(|error| error.is::<UsageError>()) {
        // Nothing ran, so nobody needs the folder.
        std::fs::remove_dir_all(folder.path())
            .with_context(|| format!("failed to remove {}", folder.path().display()))?;
    }
    let mut ended = ended.map_err(|error| match error.is::<UsageError>() {
        true => error,
        false => error.context(format!("the run in {} failed", folder.path().display())),
    })?;
    ended.facts.find_errors_of_exits(folder.path());
    add_host_troubles(&mut ended, earlier_oom_kills, watch.as_ref());
    // The facts are written now, in case judging fails or is killed.
    file.run = Some(ended.facts.clone());
    file.notes = Some(ended.notes.clone());
    let mut kept = file.write(&folder);
    let history = History::open(folder.path())?;
    let judged = history.judge_typed(options)?;
    let verdict = &judged.verdict;
    // Virtual time doesn't tell when the disk filled up. A node that meets a full disk usually exits.
    if executor == Executor::Lockstep && violations(verdict).first().is_some_and(|(of, _)| of.property == "survives") {
        free_space.check();
        free_space.check_logs();
        free_space.error().map_or(Ok(()), Err)?;
    }
    // The conductor also counts the requests by which it waits for a node. The figures of the verdict don't.
    let refuted_note = ended.error_note.take_if(|_| 2 * verdict.counts.acknowledged >= verdict.counts.invoked);
    if refuted_note.is_some() || judged.outages.is_some() || !judged.reasons().is_empty() {
        ended.notes.retain(|note| Some(note) != refuted_note.as_ref());
        ended.facts.outages.clone_from(&judged.outages);
        file.run = Some(ended.facts.clone());
        file.notes = Some(ended.notes.clone());
        file.reasons = judged.reasons().to_vec();
        kept = kept.and_then(|()| file.write(&folder));
    }
    if let (Some(watch), Exit::Clean | Exit::Violation) = (watch, Exit::from(verdict)) {
        watch.check(verdict)?;
    }
    let (written, shown) = (write_verdict(&folder, &history, verdict), write_page(&folder, &history, verdict));
    // A real system leaves hundreds of megabytes, which explain nothing where nothing is wrong.
    let forgotten = match Exit::from(verdict) {
        Exit::Clean if launch.real.is_some() => folder.forget_data(&plan.nodes),
        _ => Ok(()),
    };
    if launch.real.is_some() {
        punch_holes(&folder.file("nodes"));
    }
    let mut run = ExecutedRun::new(folder, judged, ended);
    run.failures.extend([kept, written, shown, forgotten].into_iter().filter_map(Result::err));
    Ok(run)
}

/// Records what the kernel has done to a run, or refused to do for it.
fn add_host_troubles(ending: &mut Ending, earlier_oom_kills: Option<u64>, watch: Option<&BinWatch>) {
    ending.facts.oom_kills = earlier_oom_kills.map_or(0, |earlier| info::oom_kills().saturating_sub(earlier));
    if ending.facts.oom_kills > 0 {
        let processes = counted(ending.facts.oom_kills, "process", "processes");
        ending.notes.push(format!("the kernel killed {processes} for lack of memory during this run"));
    }
    ending.notes.extend(watch.into_iter().flat_map(BinWatch::refusals));
}

impl ExecutedRun {
    pub fn new(folder: RunFolder, judged: TypedVerdict, ending: Ending) -> Self {
        let Ending { is_aborted, notes, facts, observed, failure, error_note: _ } = ending;
        let record = RunRecord::new(folder, judged, facts);
        Self { record, is_aborted, notes, observed, failures: Vec::from_iter(failure) }
    }

    pub fn exit(&self) -> Exit {
        exit(self.record.verdict(), &self.failures, self.is_aborted)
    }
}

impl From<ExecutedRun> for Execution {
    fn from(ExecutedRun { record, is_aborted, notes, observed, failures }: ExecutedRun) -> Self {
        let ended = Ending { is_aborted, notes, facts: record.facts().clone(), observed, ..Ending::default() }.into();
        Self { folder: record.folder, ended, verdict: record.judged.verdict, failures }
    }
}

impl Execution {
    /// Its exit code.
    pub fn exit(&self) -> Exit {
        exit(&self.verdict, &self.failures, self.ended.aborted)
    }
}

fn exit(verdict: &Verdict, failures: &[anyhow::Error], is_aborted: bool) -> Exit {
    let mut exit = Exit::from(verdict);
    if !failures.is_empty() {
        exit = exit.worst(Exit::Failed);
    }
    if is_aborted {
        exit = exit.worst(Exit::Inconclusive);
    }
    exit
}

/// The nodes of a run in lockstep.
fn lockstep(setup: &Setup<'_>) -> Lockstep {
    Lockstep::new(setup.launch.clone(), setup.plan, setup.folder.file("nodes"))
        .with_init_timeout(std::time::Duration::from_micros(setup.init_timeout_us))
}

/// The content of `run.json` before the run begins: enough for a replay, even if the rest is never added.
fn run_file(order: &RunSpec<'_>) -> Result<RunFile> {
    let foreign = order.foreign.cloned().unwrap_or_default();
    let identity = |launch: &Launch| SystemIdentity(launch.real.as_ref().map_or(Value::Null, |real| real.identity()));
    let upgrade = match &order.launch.upgrade {
        Some(new) => Some(NewVersion {
            bin: foreign.upgrade_to.clone(),
            node: facts::Program(info::program(&new.program)?),
            node_command: Some(new.to_string()),
            system: identity(new),
        }),
        None => None,
    };
    let script = order.system.script();
    Ok(RunFile {
        format: 1,
        temblor: Some(env!("CARGO_PKG_VERSION").to_owned()),
        command: Some(std::env::args().collect()),
        // JSON has no way to write a path that isn't UTF-8.
        folder: std::env::current_dir().ok().filter(|folder| folder.to_str().is_some()),
        init_timeout_us: Some(order.init_timeout_us),
        bug: order.system.bug().map(str::to_owned),
        seed: Some(order.plan.seed),
        executor: Some(order.executor.name().to_owned()),
        in_machines: order.launch.in_machines,
        bin: foreign.named_bin(),
        bin_args: foreign.args,
        bin_env: foreign.env,
        node: facts::Program(order.program.clone()),
        node_command: Some(order.launch.to_string()),
        system: identity(order.launch),
        machine: info::describe(),
        script: script.map(|script| ScriptCommand { command: script.command.clone(), is_plain: script.is_plain }),
        upgrade,
        ..RunFile::default()
    })
}
