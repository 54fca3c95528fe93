//! `temblor shrink` on real processes, where the budget bounds the search and the runs that confirm its result.

use std::cell::Cell;
use std::path::Path;

use anyhow::{Context, Result};
use temblor_workloads::plan::Plan;

use super::super::{answer, complain, note};
use super::{End, Outcome, RESUMING, SHRUNK, conclude, interrupted, save_plan, show, size};
use crate::cli::ShrinkArgs;
use crate::config::options::Executor;
use crate::executor::processes::Interrupts;
use crate::host::exit::Exit;
use crate::host::text::{counted, harmless, wrap};
use crate::runner::engine::cause::Cause;
use crate::runner::engine::real_shrink::{Budget, Confirmed, RealSearch};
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
    let save = |best: &Plan, failed_with: &FailingFaults| {
        let written = Shrunk::write(&past.folder, best, &failure.property, &Progress::unconfirmed(failed_with));
        write_error.set(written.with_context(|| format!("failed to write {}", path.display())).err());
        note(&format!("so far: {}", size(best)));
    };
    let mut search = RealSearch::new(runner, scratch.path(), past, failure.clone(), budget, save)?;
    let at_once = counted(search.width(), "run", "runs");
    note(&wrap(&format!("{}: {}; up to {at_once} in parallel", failure.property, size(&past.plan)), 0));
    // An earlier proof is not taken over, because the program may have changed since.
    let earlier = Shrunk::read(&past.folder, &failure.property).unwrap_or_default();
    search.failed_with = earlier.failed_with.into();
    let first = match past.shrunk_plan(system) {
        Some(plan) if search.still_fails(&plan) => {
            note(RESUMING);
            plan
        }
        // The earlier `shrunk.json` stays until there is something to replace it.
        Some(_) => past.plan.clone(),
        None => save_plan(&path, &past.plan).map(|()| past.plan.clone())?,
    };
    let Smallest { plan: smallest, tried, lacked_time, evidence, needs, is_proven } =
        smallest_or_neighbour(&mut search, first, past);
    // Once a smaller plan has failed, an error no longer hides it.
    write_error.take().or(search.error.take_if(|_| evidence.is_none())).map_or(Ok(()), Err)?;
    let took = format!("{} and {:.1} s", counted(tried, "run", "runs"), budget.used().as_secs_f64());
    let end = if lacked_time || search.error.is_some() { End::OutOfTime } else { End::Done };
    conclude(&past.plan, &smallest, &took, end, &interrupts)?;
    if lacked_time {
        let (run, all) = search.needs(&smallest);
        let run = run.as_secs().max(1);
        let minutes = all.as_secs().div_ceil(60);
        note(&wrap(
            &format!("each run takes about {run} s; run shrink again with --budget {minutes}m to resume from {SHRUNK}"),
            0,
        ));
    }
    if let Some((_, confirmed)) = &evidence
        && interrupts.count() == 0
    {
        answer(&match confirmed {
            Confirmed { judged: 0, .. } => "it failed once; no other run reached a verdict in time\n\n".to_owned(),
            Confirmed { failed, judged, .. } => {
                format!("it failed again in {failed} of {}\n\n", counted(judged, "run", "runs"))
            }
        })?;
    }
    if let Some(needs) = needs.in_words().filter(|_| evidence.is_some()) {
        answer(&format!("{}\n\n", wrap(&harmless(&needs), 0)))?;
    }
    if interrupts.count() > 0 {
        return Ok(interrupted(past, Executor::Processes));
    }
    if let Some((evidence, _)) = &evidence {
        let folder = create_group(&args.out, &system.base_name(), smallest.seed)?;
        move_run(evidence, &folder)?;
        let failed_with = search.failed_with.take();
        let progress = Progress { is_finished: matches!(end, End::Done), is_proven, failed_with };
        show(past, &folder, &Outcome { plan: &smallest, failure, progress })?;
    }
    search.error.take().iter().for_each(complain);
    Ok(Exit::Violation)
}

/// Shrinks this plan or, if its failure never returns, a similar one that has it.
fn smallest_or_neighbour(search: &mut RealSearch<'_>, first: Plan, past: &PastRun) -> Smallest {
    let smallest = on_processes(search, first, Depth::Full);
    if smallest.evidence.is_some() || smallest.lacked_time || search.error.is_some() {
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
