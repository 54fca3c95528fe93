//! `temblor hunt ALGORITHM`: runs random plans until a promise breaks or the time ends.
//!
//! The plans are like those of campaigns, without knowledge of any bug. So the result shows how long a mistake in an algorithm
//! would survive.

use std::time::Duration;

use anyhow::{Context, Result};
use nix::sys::resource::UsageWho;

use super::hunt::{save, system, trials};
use super::{answer, note};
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

/// The most seeds of undecided runs to list.
const NAMED: usize = 5;

/// Searches for bugs in one algorithm.
pub fn search(args: &HuntArgs, algorithm: &str) -> Result<Exit> {
    if args.executor == Executor::Processes {
        die_of_panics();
    }
    let system = system(algorithm, args.over.as_deref(), None)?;
    let (launch, folder) =
        (system.launch(None)?, tempfile::tempdir().context("failed to create a directory for the nodes")?);
    let trials = trials(args, Subject { system: &system, launch: &launch }, folder.path())?;
    let (clock, budget) =
        (SearchClock::begin(args.executor, UsageWho::RUSAGE_SELF), Duration::from_micros(args.budget));
    let (mut runs, mut undecided, mut idle) = (0, Vec::new(), Vec::new());
    let mut tally = Tally::new(Tolerance::HUNT);
    // With feedback, some plans are variants of earlier ones. Those can't be drawn from a seed alone (`is_of_seed`).
    let uses_feedback = true;
    explore_typed(&trials, args.seed, uses_feedback, &mut |plan, is_of_seed, trial| {
        let seed = args.seed.wrapping_add(runs);
        runs += 1;
        let outcome = Tolerance::HUNT.apply(RunOutcome::of(&trial.judged));
        let verdict = &trial.judged.verdict;
        tally.add(&outcome);
        match outcome {
            RunOutcome::Failed => {
                let property =
                    first_failure(verdict).map_or_else(String::new, |failure| format!("{}, ", failure.property));
                let of = format!("{} in {clock}", counted(runs, "plan", "plans"));
                answer(&format!("VIOLATION: {}: {property}seed {seed}, {of}\n", system.name()))?;
                // A description is named by its path.
                let name = system.name().rsplit('/').next().unwrap_or_default().replace(' ', "-");
                save_plan(args, &format!("{name}-{seed}"), plan, is_of_seed)?;
            }
            RunOutcome::Held | RunOutcome::Expected => {}
            RunOutcome::Untested { .. } => idle.push((seed, reason(verdict))),
            RunOutcome::Undecided(_) => undecided.push((seed, reason(verdict))),
        }
        Ok(tally.failed == 0 && clock.spent() < budget)
    })?;
    if tally.failed > 0 {
        return Ok(Exit::Violation);
    }
    // If too many runs tested little, they are why there is no verdict, so they are listed with the undecided ones.
    if tally.objections().iter().any(|objection| !matches!(objection, Objection::Undecided(_))) {
        undecided.append(&mut idle);
    } else if !idle.is_empty() {
        note(&format!("{} hardly tested", counted(idle.len(), "run was", "runs were")));
    }
    let (word, exit) =
        if tally.exit() == Exit::Clean { ("OK", Exit::Clean) } else { ("INCONCLUSIVE", Exit::Inconclusive) };
    let of = format!("no violation in {}, {clock}", counted(runs, "plan", "plans"));
    answer(&format!("{word}: {}: {of}{}\n", system.name(), undecided_text(&undecided)))?;
    Ok(exit)
}

/// The undecided runs, as the end of a sentence.
fn undecided_text(undecided: &[(u64, String)]) -> String {
    let Some((_, first)) = undecided.first() else { return String::new() };
    let seeds: Vec<String> = undecided.iter().take(NAMED).map(|(seed, _)| seed.to_string()).collect();
    let more = if undecided.len() > NAMED { ", ..." } else { "" };
    format!("; {} undecided, at seeds {}{more}; the first: {first}", undecided.len(), seeds.join(", "))
}

/// Saves the plan, or explains how to get it.
fn save_plan(args: &HuntArgs, name: &str, plan: &temblor_workloads::plan::Plan, is_of_seed: bool) -> Result<()> {
    let Some(folder) = &args.save else {
        let again = match is_of_seed {
            true => format!("--seed {} --save DIR finds it immediately and saves its plan", plan.seed),
            false => format!("--seed {} --save DIR finds it again and saves its plan", args.seed),
        };
        note(&wrap(&again, 0));
        return Ok(());
    };
    save(folder, name, plan)?;
    let (algorithm, executor) = (quoted(&plan.algorithm), args.executor.name());
    let over = plan.over.as_ref().map_or(String::new(), |over| format!(" --over {}", quoted(over)));
    let path = folder.join(format!("{name}.json"));
    note(&format!("look:  temblor run {algorithm}{over} -x {executor} --plan {}", quoted_path(&path)));
    Ok(())
}
