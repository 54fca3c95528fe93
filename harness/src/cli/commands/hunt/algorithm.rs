//! `temblor hunt ALGORITHM`: runs random plans until a promise breaks or the time ends.
//!
//! The plans are like those of campaigns, without knowledge of any bug. So the result shows how long a mistake in an
//! algorithm would survive.

use std::time::Duration;

use anyhow::{Context, Result};
use nix::sys::resource::UsageWho;

use super::{answer, note, save, system, trials};
use crate::cli::HuntArgs;
use crate::config::options::Executor;
use crate::host::exit::Exit;
use crate::host::text::{counted, quoted, quoted_path, wrap};
use crate::runner::engine::outcome::{RunOutcome, reason};
use crate::runner::engine::tally::{Objection, Tally, Tolerance};
use crate::runner::execution::die_of_panics;
use crate::runner::hunt::clock::SearchClock;
use crate::runner::hunt::explore_typed;
use crate::runner::trial::first_failure;
use crate::systems::Subject;

/// The most seeds to list of runs without a verdict.
const LISTED_SEEDS_MAX: usize = 5;

/// Searches for bugs in one algorithm.
pub fn search(args: &HuntArgs, algorithm: &str) -> Result<Exit> {
    if args.executor == Executor::Processes {
        die_of_panics();
    }
    let system = system(algorithm, args.over.as_deref(), None)?;
    let launch = system.launch(None)?;
    let folder = tempfile::tempdir().context("failed to create a directory for the nodes")?;
    let trials = trials(args, Subject { system: &system, launch: &launch }, folder.path())?;

    let clock = SearchClock::begin(args.executor, UsageWho::RUSAGE_SELF);
    let budget = Duration::from_micros(args.budget);
    let mut runs = 0;
    let mut without_verdict = Vec::new();
    let mut untested_runs = Vec::new();
    let mut tally = Tally::new(Tolerance::HUNT);
    // With feedback, some plans are variants of earlier ones. Those can't be drawn from a seed alone.
    let uses_feedback = true;
    explore_typed(&trials, args.seed, uses_feedback, &mut |plan, is_drawn_from_seed, trial| {
        let seed = args.seed.wrapping_add(runs);
        runs += 1;
        let outcome = Tolerance::HUNT.apply(RunOutcome::of(&trial.judged));
        let verdict = &trial.judged.verdict;
        tally.add(&outcome);
        match outcome {
            RunOutcome::Failed => {
                let property =
                    first_failure(verdict).map_or_else(String::new, |failure| format!("{}, ", failure.property));
                let extent = format!("{} in {clock}", counted(runs, "plan", "plans"));
                answer(&format!("VIOLATION: {}: {property}seed {seed}, {extent}\n", system.name()))?;
                // A description is named by its path.
                let name = system.name().rsplit('/').next().unwrap_or_default().replace(' ', "-");
                save_plan(args, &format!("{name}-{seed}"), plan, is_drawn_from_seed)?;
            }
            RunOutcome::Ok | RunOutcome::Expected => {}
            RunOutcome::Untested { .. } => untested_runs.push((seed, reason(verdict))),
            RunOutcome::NoVerdict(_) => without_verdict.push((seed, reason(verdict))),
        }
        Ok(tally.failed == 0 && clock.spent() < budget)
    })?;

    if tally.failed > 0 {
        return Ok(Exit::Violation);
    }

    // If too many runs tested little, they are why there is no verdict, so they are listed with the runs without one.
    if tally.objections().iter().any(|objection| !matches!(objection, Objection::NoVerdict(_))) {
        without_verdict.append(&mut untested_runs);
    } else if !untested_runs.is_empty() {
        note(&format!("{} hardly tested", counted(untested_runs.len(), "run was", "runs were")));
    }

    let (label, exit) =
        if tally.exit() == Exit::Clean { ("OK", Exit::Clean) } else { ("INCONCLUSIVE", Exit::Inconclusive) };
    let extent = format!("no violation in {}, {clock}", counted(runs, "plan", "plans"));
    answer(&format!("{label}: {}: {extent}{}\n", system.name(), no_verdict_text(&without_verdict)))?;
    Ok(exit)
}

/// The runs without a verdict, as the end of a sentence.
fn no_verdict_text(runs: &[(u64, String)]) -> String {
    let Some((_, first)) = runs.first() else { return String::new() };
    let seeds: Vec<String> = runs.iter().take(LISTED_SEEDS_MAX).map(|(seed, _)| seed.to_string()).collect();
    let more = if runs.len() > LISTED_SEEDS_MAX { ", ..." } else { "" };
    format!("; {} undecided, at seeds {}{more}; the first: {first}", runs.len(), seeds.join(", "))
}

/// Saves the plan, or explains how to get it.
fn save_plan(
    args: &HuntArgs,
    name: &str,
    plan: &temblor_workloads::plan::Plan,
    is_drawn_from_seed: bool,
) -> Result<()> {
    let Some(folder) = &args.save else {
        let hint = match is_drawn_from_seed {
            true => format!("--seed {} --save DIR finds it immediately and saves its plan", plan.seed),
            false => format!("--seed {} --save DIR finds it again and saves its plan", args.seed),
        };
        note(&wrap(&hint, 0));
        return Ok(());
    };
    save(folder, name, plan)?;
    let (algorithm, executor) = (quoted(&plan.algorithm), args.executor.name());
    let over = plan.over.as_ref().map_or(String::new(), |over| format!(" --over {}", quoted(over)));
    let path = folder.join(format!("{name}.json"));
    note(&format!("look:  temblor run {algorithm}{over} -x {executor} --plan {}", quoted_path(&path)));
    Ok(())
}
