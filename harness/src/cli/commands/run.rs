//! `temblor run`: from the command line to files in a run folder and a verdict.

mod cost;
pub(super) mod explore;
mod output;
mod search;
mod series;
mod totals;
pub(super) mod up;

use anyhow::{Context, Result, anyhow};
use temblor_checkers::isolation::is_level;
use temblor_workloads::faults::class_of;
use temblor_workloads::plan::{Ask, Kind, Plan};

use self::output::{announce, report, wrapped};
use super::{complain, note};
use crate::campaign::records::reached::Reached;
use crate::cli::args::{RunArgs, SearchArgs};
use crate::config::options::{Executor, WishArgs};
use crate::executor::processes::Interrupts;
use crate::host::exit::{Exit, usage};
use crate::host::terminal::show_run_events;
use crate::host::text::counted;
use crate::report::summary;
use crate::runner::engine::scope::Scope;
use crate::runner::engine::settings::{RunSettings, Runner};
use crate::runner::execution::{ExecutedRun, block_on, die_of_panics, open};
use crate::runner::expected::sort;
use crate::runner::sources::generator;
use crate::store::diff::Difference;
use crate::store::folder::RunFolder;
use crate::store::history::options;
use crate::store::record::RunRecord;
use crate::systems::daemons::RealSystem;
use crate::systems::daemons::test_commands::Script;
use crate::systems::launch::Launch;
use crate::systems::{System, upgrade};
use cost::Cost;

/// Runs one plan, or one plan per seed, and judges each run.
pub(super) fn run(args: &RunArgs, search_args: &SearchArgs) -> Result<Exit> {
    if search_args.resume.is_some() {
        return search::resume(args, search_args);
    }

    // Reject invalid options and combinations before any work is done.
    options(&args.judge)?;
    if args.verify && args.executor == Executor::Processes {
        return Err(usage("--verify needs virtual time: --executor lockstep or sim".to_owned()));
    }
    upgrade::check_executor(args.foreign().as_ref(), args.executor)?;
    if args.bin.is_some() && args.executor == Executor::Sim {
        return Err(usage("sim only runs temblor's own nodes; use --executor lockstep".to_owned()));
    }
    if args.machines && args.executor != Executor::Processes {
        return Err(usage("--machines needs --executor processes".to_owned()));
    }
    note_ignored_flags(args, search_args);

    let system = system(args)?;
    let args = &with_levels(args, &system)?;
    system.runs_on(args.executor)?;
    system.check_required(args.executor, args.judge.require.as_deref())?;
    let mut launch = system.launch(args.foreign().as_ref())?;

    // With `--for`, the runs form a search.
    if search_args.time.is_some() {
        return search::search(args, search_args, &system);
    }

    let mut args = args.clone();
    args.wishes.nemesis = system.with_upgrade(&args.wishes.nemesis, args.foreign().as_ref())?;
    let args = &args;
    launch.log_stderr = args.log_stderr;
    launch.in_machines |= args.machines;
    let plans = Plans::new(args, &system)?;
    die_of_panics();
    if args.runs == 1 {
        show_run_events();
    }
    series::run_all(args, &runner(args, system, launch)?, &plans, search_args)
}

/// Reports the flags that have no effect on this command. Earlier releases accepted them, so they are not refused.
fn note_ignored_flags(args: &RunArgs, search_args: &SearchArgs) {
    for (is_ignored, flag, needed) in [
        (args.log_stderr && args.executor != Executor::Processes, "--log-stderr", "--executor processes"),
        (search_args.no_feedback && search_args.time.is_none(), "--no-feedback", "--for"),
        (search_args.fail_fast && search_args.time.is_none(), "--fail-fast", "--for"),
        (search_args.trust, "--trust", "--resume"),
    ] {
        if is_ignored {
            note(&format!("{flag} has no effect without {needed}"));
        }
    }
}

/// The system of this command. A real system's promises depend on the workload, which may come from the plan.
fn system(args: &RunArgs) -> Result<System> {
    let workload_option = args.wishes.workload.clone();
    let system = System::find(&args.system.or_of(workload_option.as_deref())?, args.bug.as_deref())?;
    let plan = args.plan.as_ref().filter(|_| system.real().is_some());
    let system = match workload_option.or_else(|| generator::workload(plan?)) {
        Some(workload) => system.serving(&workload)?,
        None => system,
    };
    Ok(system.played_by(args.foreign().as_ref()))
}

/// Adds the isolation levels of `--consistency-models` to the required properties. They replace the levels that the
/// system promises, but not its other promises.
pub(super) fn with_levels(args: &RunArgs, system: &System) -> Result<RunArgs> {
    let mut args = args.clone();
    if args.wishes.transactions.consistency_models.is_empty() {
        return Ok(args);
    }
    if system.asks() != Ask::Txn {
        return Err(usage("--consistency-models is only for txn-list-append and txn-rw-register".to_owned()));
    }
    let other_promises = system.unconditional_promises().filter(|name| !is_level(name)).chain(["survives"]);
    let required = args.judge.require_by_default(other_promises.map(str::to_owned));
    required.extend(args.wishes.transactions.levels()?.into_iter().map(str::to_owned));
    required.sort_unstable();
    required.dedup();
    Ok(args)
}

/// The source of the plans.
enum Plans<'a> {
    /// The plan in the file that `--plan` names.
    One(Box<Plan>),
    /// A plan is drawn for each seed from `first` on.
    Seeds { args: &'a RunArgs, first: u64 },
}

impl<'a> Plans<'a> {
    fn new(args: &'a RunArgs, system: &System) -> Result<Self> {
        if let Some(path) = &args.plan {
            let mut plan = generator::read(system, &args.wishes, path)?;
            upgrade::require_upgrade(&mut plan, path, args.foreign().as_ref())?;
            if args.executor == Executor::Processes {
                check_real_time(&plan)?;
            }
            return Ok(Plans::One(Box::new(plan)));
        }
        let first = args.wishes.seed.unwrap_or_else(generator::fresh_seed);
        if first.checked_add(args.runs).is_none() {
            return Err(usage(format!("seed {first} is too large for {}", counted(args.runs, "run", "runs"))));
        }
        Ok(Plans::Seeds { args, first })
    }

    /// The promises that runs of these plans have to test.
    fn scope(&self, system: &System) -> Scope {
        let Plans::Seeds { args, .. } = self else { return Scope::default() };
        let (nodes, options) = generator::nodes_and_options(system, &args.wishes);
        Scope::of_drawn_plans(system, nodes, &options)
    }

    /// The seed to which further plans belong: the last one. `None` if the user has chosen the plan.
    fn last_seed(&self) -> Option<u64> {
        let Plans::Seeds { args, first } = self else { return None };
        Some(first + args.runs - 1)
    }

    fn plan(&self, system: &System, run_number: u64) -> Result<Plan> {
        match self {
            Plans::One(plan) => Ok((**plan).clone()),
            Plans::Seeds { args, first } => generator::drawn(system, &args.wishes, args.executor, first + run_number),
        }
    }
}

/// Rejects a plan that needs virtual time. On real processes, temblor can't control when a frame arrives, or what
/// happens between two outputs of a node.
fn check_real_time(plan: &Plan) -> Result<()> {
    let refused =
        |what: String| usage(format!("{what}, which is only possible in virtual time; use --executor lockstep or sim"));
    let start_conditions = plan.operations.iter().map(|operation| (&operation.when, operation.number));
    if let Some((_, message)) = start_conditions.into_iter().find(|(when, _)| when.needs_virtual_time()) {
        return Err(refused(format!("the operation {message} waits for a node's input")));
    }
    for fault in &plan.faults {
        if fault.when.needs_virtual_time() {
            return Err(refused(format!("fault {} waits for a node's input", fault.id)));
        }
        if fault.fault.needs_virtual_time() {
            return Err(refused(format!("fault {} has messages with an arrival time (at_us)", fault.id)));
        }
    }
    Ok(())
}

/// Runs the plan of `args` repeatedly without output on stdout, or a script in its place; an interrupt ends this.
pub(super) fn repeat(
    args: &RunArgs,
    script: Option<&Script>,
    times: u64,
    mut on_run: impl FnMut(u64, &FinishedRun),
) -> Result<Exit> {
    let system = system(args)?;
    let launch = Launch { in_machines: args.machines, ..system.launch(args.foreign().as_ref())? };
    let plans = Plans::new(args, &system)?;
    let plan = plans.plan(&system, 0)?;
    let wishes = WishArgs { nodes: Some(system.main_size(&plan.nodes)), seed: Some(plan.seed), ..args.wishes.clone() };
    let script_args = RunArgs { wishes, ..args.clone() };
    let runner = runner(args, system, launch)?;
    die_of_panics();
    let interrupts = Interrupts::listen().context("failed to listen for signals")?;

    let mut exit = Exit::Clean;
    for run_number in 1..=times {
        let run = match script {
            Some(script) => block_on(up::run_script(&script_args, script, &interrupts))?,
            None => {
                let folder = open(&runner.spec(&plan, &args.out))?;
                announce(args, &runner.settings.system, &plan);
                finish(args, &runner.settings, &plan, runner.run_in(&plan, Ok(folder), &interrupts).execution?)?
            }
        };
        run.notes.iter().for_each(|text| note(text));
        exit = exit.worst(run.exit);
        on_run(run_number, &run);
        if interrupts.count() > 0 || run.exit == Exit::Failed {
            break;
        }
    }
    Ok(exit)
}

/// A finished run.
pub(super) struct FinishedRun {
    pub(crate) record: RunRecord,
    /// The run's exit code.
    pub exit: Exit,
    /// Further notes.
    notes: Vec<String>,
    /// The messages that the run needed, and how many of its requests succeeded.
    cost: Option<Cost>,
    /// The run's coverage: the faults, events and assertions that it has reached.
    reached: Option<Reached>,
    /// The line for the user's description that would promise the properties that did not hold.
    promises_line: Option<String>,
    /// The promises that the system is known to break.
    breaks: Vec<String>,
    /// Why an OK run may have missed what its system or variant is meant to break.
    unbroken_note: Option<String>,
    /// The labels of the run's violations, if all of them are expected. They still fail a single run.
    known_failures: Vec<String>,
    /// Whether the user expects some of its violations, but not all.
    has_expected_failure: bool,
}

/// Runs plans as the command line says.
fn runner(args: &RunArgs, system: System, launch: Launch) -> Result<Runner> {
    let settings = RunSettings {
        system,
        launch,
        foreign: args.foreign(),
        executor: args.executor,
        init_timeout_us: args.init_timeout,
        options: options(&args.judge)?,
    };
    settings.runner()
}

/// Collects all that is reported of a run that has ended.
fn finish(args: &RunArgs, settings: &RunSettings, plan: &Plan, execution: ExecutedRun) -> Result<FinishedRun> {
    let system = &settings.system;
    let mut exit = execution.exit();
    let cost = Cost::of(args, plan, &execution.record);
    let ExecutedRun { record, notes, failures, .. } = execution;
    let mut notes: Vec<String> = notes.iter().map(|text| wrapped(text)).collect();

    let is_silent = record.facts().traffic().is_some_and(|traffic| traffic.frames == 0);
    if is_silent && plan.faults.iter().any(|fault| is_network_fault(&fault.fault)) {
        notes.push("the nodes exchanged no messages, so no network fault could have an effect".to_owned());
    }

    failures.iter().for_each(complain);
    if args.verify
        && let Some(difference) = verify_determinism(settings, plan, &record.folder)?
    {
        complain(&difference);
        exit = exit.worst(Exit::Failed);
    }

    let breaks = system.real().map(|real| real.description.breaks.clone()).unwrap_or_default();
    // The skipped faults are left out of the coverage, because a note already lists them with their reasons.
    let reached = Reached::of_run(record.facts()).map(|reached| Reached { skipped_faults: 0, ..reached });

    // For the user's own description, suggest a `promises` line.
    let user_system = system.real().filter(|real| !real.is_bundled() && args.judge.require.is_none());
    let promises_line =
        user_system.map(|real| real.description.line_promising(&plan.workload, &summary::unpromised(record.verdict())));
    let unbroken_note = settings.launch.real.as_deref().and_then(unbroken_promises_note);

    // Match the violations against the expected failures. `met` counts the matches of each one.
    let violations = sort(&system.expected_failures(), &record.verdict, record.path());
    let occurred = violations.expected_counts.iter().filter(|(_, count)| **count > 0).map(|(label, _)| label.clone());
    let known_failures = if violations.are_all_expected() { occurred.collect() } else { Vec::new() };
    let has_expected_failure = known_failures.is_empty() && violations.expected_counts.values().any(|count| *count > 0);
    Ok(FinishedRun {
        record,
        exit,
        notes,
        cost,
        reached,
        promises_line,
        breaks,
        unbroken_note,
        known_failures,
        has_expected_failure,
    })
}

/// The note for an OK run of a system that is meant to fail.
fn unbroken_promises_note(real: &RealSystem) -> Option<String> {
    if let Some(text) = real.already_fixed_note() {
        return Some(text);
    }
    let names = real.broken_by_variant();
    (!names.is_empty()).then(|| {
        format!(
            "this variant is meant to break {}; another seed, a longer run or another version may show it",
            names.join(", ")
        )
    })
}

/// Runs the plan a second time, in memory. Returns the first difference to the history in the folder, if any.
fn verify_determinism(settings: &RunSettings, plan: &Plan, folder: &RunFolder) -> Result<Option<anyhow::Error>> {
    let scratch = tempfile::tempdir().context("failed to create a directory for the nodes")?;
    let trial = settings.trials(scratch.path())?.run(plan)?;
    let path = folder.file("history.jsonl");
    let first = std::fs::read(&path).with_context(|| format!("failed to read {}", path.display()))?;
    let difference = Difference::first(&first, &trial.report.history);
    Ok(difference.map(|difference| {
        anyhow!(
            "the same plan gave two histories, which differ from line {} on\n{difference}A node breaks the rules of virtual \
             time (node/PROTOCOL.md): it uses a real clock, random numbers, or an order that depends on threads or memory \
             addresses",
            difference.line
        )
    }))
}

/// Whether a fault affects messages between nodes.
fn is_network_fault(kind: &Kind) -> bool {
    matches!(class_of(kind), "partition" | "connection" | "link")
}
