//! `temblor shrink`: finds the smallest plan that fails like a given run.

mod real;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use temblor_workloads::plan::{Kind, Plan};

use super::replay::replay_args;
use super::run::repeat;
use super::{answer, explain, note};
use crate::cli::args::{ExplainArgs, ReplayArgs, RunArgs, ShrinkArgs};
use crate::config::options::{Executor, JudgeArgs};
use crate::executor::processes::Interrupts;
use crate::executor::virtual_time::is_clockless;
use crate::host::exit::{Exit, usage};
use crate::host::files::replace;
use crate::host::text::{counted, wrap};
use crate::report::html::run::REPORT;
use crate::report::{html, summary};
use crate::runner::engine::cause::{Cause, main_cause};
use crate::runner::engine::real_shrink::Budget;
use crate::runner::engine::shrink::{Limit, in_virtual_time, reproduce};
use crate::runner::replay::PastRun;
use crate::runner::trial::Trials;
use crate::store::history::{History, as_then, options};
use crate::store::record::RunRecord;
use crate::store::shrunk::{Progress, SHRUNK, Shrunk};
use crate::systems::trust::Consent;
use crate::systems::{Subject, upgrade};

const RESUMING: &str = "resuming from shrunk.json; delete it to start over";
/// How long to search by default.
const BUDGET: Duration = Duration::from_secs(60);
/// How long to search by default on real processes, where a run takes seconds.
const BUDGET_ON_PROCESSES: Duration = Duration::from_secs(600);

/// Why a search ended, unless it was interrupted.
#[derive(Clone, Copy)]
enum SearchEnd {
    Done,
    OutOfTime,
}

/// The result of a search.
struct ShrinkResult<'a> {
    plan: &'a Plan,
    failure: &'a Cause,
    progress: Progress,
}

/// Shrinks the plan of a run.
pub(super) fn shrink(args: &ShrinkArgs) -> Result<Exit> {
    let begun = Instant::now();

    // Open the run. `true` keeps an archive unpacked, because the result is saved in its folder. `typed` gives the
    // programs on the command line, and must come before the change of directory.
    let mut past = PastRun::open_to_repeat(&args.run, &args.out, true, Consent::of(args.trust))?;
    let mut args = args.clone();
    past.check_planned()?;
    let other_version = past.typed(args.programs.bin.clone(), args.programs.upgrade_to.clone())?;
    past.enter_working_directory(&mut args.out)?;
    if let Some(other_version) = other_version {
        past.replace_programs(other_version, Consent::of(args.trust))?;
    }
    let args = &args;

    // Find the violation that the smaller plans have to keep.
    let system = past.system()?;
    let judge = as_then(&JudgeArgs::default(), &past.folder)?;
    let launch = past.launch(&system, Consent::of(args.trust))?;
    let record = RunRecord::open(&past.folder, &options(&judge)?)?;
    let Some(failure) = main_cause(&record, &system) else {
        note(&wrap(&format!("{}: the run has no violation to shrink", past.folder.display()), 0));
        if !past.plan.requests.is_empty() {
            // The workload's custom checker may have changed.
            note(&summary::closing(record.verdict()));
        }
        return Ok(Exit::from(record.verdict()).worst(Exit::Nothing));
    };

    // Use the fastest executor that can run these nodes.
    let default_executor = match past.foreign {
        _ if system.real().is_some() || past.has_upgrade() => Executor::Processes,
        Some(_) => Executor::Lockstep,
        None => Executor::Sim,
    };
    let executor = args.executor.unwrap_or(default_executor);
    upgrade::check_executor(past.foreign.as_ref(), executor)?;
    if past.foreign.is_some() && executor == Executor::Sim {
        return Err(usage("sim only runs temblor's own nodes; use --executor lockstep".to_owned()));
    }

    let settings = past.settings(Subject { system: &system, launch: &launch })?.on(executor);
    let budget = |default| Budget::new(begun, args.budget.map_or(default, Duration::from_micros));
    if executor == Executor::Processes {
        return real::shrink(args, &past, &settings.runner()?, &failure, budget(BUDGET_ON_PROCESSES));
    }

    // In virtual time, first find a plan that reproduces the violation there.
    let folder = tempfile::tempdir().context("failed to create a directory for the nodes")?;
    let trials = settings.trials(folder.path())?;
    let Some(plan) = failing_plan(&past, &trials, &failure)? else {
        answer(&format!("{}\n", wrap(&not_reproduced_message(&failure, executor), 0)))?;
        return Ok(Exit::Violation);
    };

    // From here on, an interrupt only ends the search.
    let interrupts = Interrupts::listen().context("failed to listen for signals")?;
    let (smallest, end) = shrink_in_virtual_time(budget(BUDGET), &past, plan, &trials, &interrupts, &failure)?;
    if interrupts.count() > 0 {
        return Ok(print_how_to_continue(&past, executor));
    }

    let is_finished = matches!(end, SearchEnd::Done);
    let progress = Progress { is_finished, is_proven: is_finished, ..Progress::default() };
    run_again(args, &past, &ShrinkResult { plan: &smallest, failure: &failure, progress }, executor)
}

/// Prints how to continue with the smallest plan so far.
fn print_how_to_continue(past: &PastRun, executor: Executor) -> Exit {
    let plan = past.folder.join(SHRUNK);
    note(&format!("plan:  {}\nnext:  {}", plan.display(), past.command(&plan, executor)));
    Exit::Inconclusive
}

/// A plan that fails in the same way in virtual time: that of an earlier call, the run's own, or its frame-by-frame
/// version.
fn failing_plan(past: &PastRun, trials: &Trials<'_>, failure: &Cause) -> Result<Option<Plan>> {
    if let Some(plan) = past.shrunk_plan(trials.system)
        && trials.shows(&plan, failure)?
    {
        note(RESUMING);
        return Ok(Some(plan));
    }
    reproduce(trials, past, failure)
}

fn not_reproduced_message(failure: &Cause, executor: Executor) -> String {
    format!(
        "the violation of {} does not reproduce in {}, either with the run's plan or message by message. Try \
         --executor processes to shrink it in real time\n",
        failure.property,
        executor.name()
    )
}

/// Shrinks a plan in virtual time, and saves each improvement. Returns the smallest plan.
fn shrink_in_virtual_time(
    budget: Budget,
    past: &PastRun,
    plan: Plan,
    trials: &Trials<'_>,
    interrupts: &Interrupts,
    failure: &Cause,
) -> Result<(Plan, SearchEnd)> {
    let path = past.folder.join(SHRUNK);
    note(&format!("{} ({}): {}", failure.property, failure.shape, size_in_words(&plan)));
    save_plan(&path, &plan)?;

    let mut last_progress = Duration::ZERO;
    let mut save_result = Ok(());
    let limit = Limit { plans: None, until: Instant::now().checked_add(budget.left()), interrupts: interrupts.clone() };
    let smallest = in_virtual_time(trials, plan.clone(), failure, &limit, &mut |best| {
        save_result = save_plan(&path, best);
        if budget.used() - last_progress > Duration::from_secs(2) {
            last_progress = budget.used();
            note(&format!("so far: {}", size_in_words(best)));
        }
    });
    save_result?;

    let took = format!("{} and {:.1} s", counted(smallest.tried, "plan", "plans"), budget.used().as_secs_f64());
    let end = if smallest.lacked_time { SearchEnd::OutOfTime } else { SearchEnd::Done };
    conclude(&plan, &smallest.plan, &took, end, interrupts)?;
    Ok((smallest.plan, end))
}

/// Prints the result of a search.
fn conclude(original: &Plan, smallest: &Plan, took: &str, end: SearchEnd, interrupts: &Interrupts) -> Result<()> {
    let label = if smallest == original { "not shrunk" } else { "shrunk" };
    let early_end = match (interrupts.count(), end) {
        (0, SearchEnd::Done) => String::new(),
        (0, SearchEnd::OutOfTime) => "; time ran out; a longer --budget may shrink it further".to_owned(),
        _ => format!("; interrupted by {}", interrupts.name()),
    };
    answer(&format!("{}\n\n", wrap(&format!("{label}: {}, after {took}{early_end}", size_in_words(smallest)), 0)))
}

/// Saves a plan atomically, so that the file always has a complete one.
fn save_plan(path: &Path, plan: &Plan) -> Result<()> {
    replace(path, plan.to_json().as_bytes()).with_context(|| format!("failed to write {}", path.display()))
}

/// Runs the smallest plan in virtual time, with all files, and shows its violation.
fn run_again(args: &ShrinkArgs, past: &PastRun, outcome: &ShrinkResult<'_>, executor: Executor) -> Result<Exit> {
    let replay = ReplayArgs {
        variant: None,
        bin: None,
        upgrade_to: None,
        run: args.run.clone(),
        times: 1,
        executor: Some(executor),
        trust: args.trust,
        out: args.out.clone(),
        judge: as_then(&JudgeArgs::default(), &past.folder)?,
    };
    let plan = past.folder.join(SHRUNK);
    save_plan(&plan, outcome.plan)?;
    let run = RunArgs { plan: Some(plan), ..replay_args(&replay, past) };

    let mut folder = None;
    let exit = repeat(&run, None, 1, |_, run| folder = Some(run.record.path().to_owned()))?;
    folder.map_or(Ok(()), |folder| save_and_explain(past, &folder, outcome))?;
    Ok(exit)
}

/// Saves the result with the original run and with `run`, a run of the smallest plan. Rewrites the reports of both, and
/// explains the latter.
fn save_and_explain(
    past: &PastRun,
    run: &Path,
    ShrinkResult { plan, failure, progress }: &ShrinkResult<'_>,
) -> Result<()> {
    let judge = as_then(&JudgeArgs::default(), &past.folder)?;
    for folder in [run, &past.folder] {
        Shrunk::write(folder, plan, &failure.property, progress)
            .with_context(|| format!("failed to write {}", folder.join(SHRUNK).display()))?;
        let history = History::open(folder)?;
        html::run::write(&history, &history.judge(&options(&judge)?)?, folder, &folder.join(REPORT))?;
    }
    explain::explain(&ExplainArgs {
        path: run.to_owned(),
        all: false,
        ascii: false,
        trust: false,
        judge,
        foreign: Default::default(),
        more_logs: Vec::new(),
    })?;
    note(&format!("files: {}\nplan:  {}", run.display(), past.folder.join(SHRUNK).display()));
    Ok(())
}

/// Shrinks the plan of a run. If its node has no virtual clock, smaller plans run on real processes.
pub(crate) fn by_any_clock(args: &ShrinkArgs) -> Result<Exit> {
    match shrink(args) {
        Err(error) if args.executor.is_none() && is_clockless(&error) => {
            note("the node has no virtual clock, so smaller plans run on real processes");
            shrink(&ShrinkArgs { executor: Some(Executor::Processes), ..args.clone() })
        }
        result => result,
    }
}

/// The size of a plan.
fn size_in_words(plan: &Plan) -> String {
    let frames: usize = plan
        .faults
        .iter()
        .map(|fault| match &fault.fault {
            Kind::Bites { frames, .. } => frames.len(),
            _ => 0,
        })
        .sum();
    let with_frames = if frames > 0 { format!(" ({})", counted(frames, "message", "messages")) } else { String::new() };
    format!(
        "{}, {}{with_frames}, {}",
        counted(plan.operations.len() + plan.rules.len(), "operation", "operations"),
        counted(plan.faults.len(), "fault", "faults"),
        counted(plan.nodes.len(), "node", "nodes")
    )
}
