//! `temblor shrink` on real processes, where the budget bounds the search and the runs that confirm its result.

use std::cell::Cell;
use std::path::Path;

use anyhow::{Context, Result};
use temblor_workloads::plan::Plan;

use super::super::{answer, complain, note};
use super::{
    RESUMING, SHRUNK, SearchEnd, ShrinkResult, conclude, print_how_to_continue, save_and_explain, save_plan,
    size_in_words,
};
use crate::cli::args::ShrinkArgs;
use crate::config::options::Executor;
use crate::executor::processes::Interrupts;
use crate::host::exit::Exit;
use crate::host::text::{counted, harmless, wrap};
use crate::runner::engine::cause::Cause;
use crate::runner::engine::real_shrink::{Budget, RealSearch, RerunCounts};
use crate::runner::engine::settings::Runner;
use crate::runner::engine::shrink::{Depth, Smallest, on_processes};
use crate::runner::execution::die_of_panics;
use crate::runner::replay::PastRun;
use crate::store::folder::create_group;
use crate::store::shrunk::{FailingFaults, Progress, Shrunk};

/// Shrinks the plan of a run.
pub(super) fn shrink(
    args: &ShrinkArgs,
    past: &PastRun,
    runner: &Runner,
    failure: &Cause,
    budget: Budget,
) -> Result<Exit> {
    die_of_panics();
    let interrupts = Interrupts::listen().context("failed to listen for signals")?;
    // One of the runs is moved to `--out` later, so they must be on its file system.
    let scratch = std::fs::create_dir_all(&args.out).and_then(|()| tempfile::tempdir_in(&args.out));
    let scratch = scratch.with_context(|| format!("failed to create a directory in {}", args.out.display()))?;

    let system = &runner.settings.system;
    let path = past.folder.join(SHRUNK);
    let write_error = Cell::new(None);
    // Save each smaller plan at once, so that an interrupted search can resume.
    let save = |best: &Plan, failed_with: &FailingFaults| {
        let written = Shrunk::write(&past.folder, best, &failure.property, &Progress::unconfirmed(failed_with));
        write_error.set(written.with_context(|| format!("failed to write {}", path.display())).err());
        note(&format!("so far: {}", size_in_words(best)));
    };

    let mut search = RealSearch::new(runner, scratch.path(), past, failure.clone(), budget, save)?;
    let parallel_runs = counted(search.width(), "run", "runs");
    note(&wrap(&format!("{}: {}; up to {parallel_runs} in parallel", failure.property, size_in_words(&past.plan)), 0));

    // Resume from an earlier shrink, if its plan still fails. What it proved is not reused, because the program may
    // have changed since.
    let earlier = Shrunk::read(&past.folder, &failure.property).unwrap_or_default();
    search.failed_with = earlier.failed_with.into();
    let starting_plan = match past.shrunk_plan(system) {
        Some(plan) if search.still_fails(&plan) => {
            note(RESUMING);
            plan
        }
        // The earlier `shrunk.json` stays until there is something to replace it.
        Some(_) => past.plan.clone(),
        None => save_plan(&path, &past.plan).map(|()| past.plan.clone())?,
    };

    let Smallest { plan: smallest, tried, lacked_time, failing_run, needs, is_proven } =
        smallest_or_neighbour(&mut search, starting_plan, past);
    // `evidence` is a run in which the smallest plan failed. If there is one, an error of the search does not hide it,
    // and is reported at the end.
    let search_error = if failing_run.is_none() { search.error.take() } else { None };
    if let Some(error) = write_error.take().or(search_error) {
        return Err(error);
    }

    let cost = format!("{} and {:.1} s", counted(tried, "run", "runs"), budget.used().as_secs_f64());
    let end = if lacked_time || search.error.is_some() { SearchEnd::OutOfTime } else { SearchEnd::Done };
    conclude(&past.plan, &smallest, &cost, end, &interrupts)?;
    if lacked_time {
        let (run_time, total_time) = search.needs(&smallest);
        let run = run_time.as_secs().max(1);
        let minutes = total_time.as_secs().div_ceil(60);
        note(&wrap(
            &format!("each run takes about {run} s; run shrink again with --budget {minutes}m to resume from {SHRUNK}"),
            0,
        ));
    }

    if let Some((_, confirmed)) = &failing_run
        && interrupts.count() == 0
    {
        answer(&match confirmed {
            RerunCounts { judged: 0, .. } => "it failed once; no other run reached a verdict in time\n\n".to_owned(),
            RerunCounts { failed, judged, .. } => {
                format!("it failed again in {failed} of {}\n\n", counted(judged, "run", "runs"))
            }
        })?;
    }
    if let Some(needs) = needs.in_words().filter(|_| failing_run.is_some()) {
        answer(&format!("{}\n\n", wrap(&harmless(&needs), 0)))?;
    }

    if interrupts.count() > 0 {
        return Ok(print_how_to_continue(past, Executor::Processes));
    }

    // Keep the failing run, and show it.
    if let Some((failing_run, _)) = &failing_run {
        let folder = create_group(&args.out, &system.base_name(), smallest.seed)?;
        move_run(failing_run, &folder)?;
        let failed_with = search.failed_with.take();
        let progress = Progress { is_finished: matches!(end, SearchEnd::Done), is_proven, failed_with };
        save_and_explain(past, &folder, &ShrinkResult { plan: &smallest, failure, progress })?;
    }
    search.error.take().iter().for_each(complain);
    Ok(Exit::Violation)
}

/// Shrinks this plan or, if its failure never returns, a similar one that has it.
fn smallest_or_neighbour(search: &mut RealSearch<'_>, starting_plan: Plan, past: &PastRun) -> Smallest {
    let smallest = on_processes(search, starting_plan, Depth::Full);
    if smallest.failing_run.is_some() || smallest.lacked_time || search.error.is_some() {
        return smallest;
    }
    match search.failing_neighbour(past) {
        Some(neighbour) => on_processes(search, neighbour, Depth::Full),
        None => Smallest { tried: search.tried, ..smallest },
    }
}

/// Replaces the empty folder `to`.
fn move_run(from: &Path, to: &Path) -> Result<()> {
    std::fs::rename(from, to).with_context(|| format!("failed to move {} to {}", from.display(), to.display()))
}
