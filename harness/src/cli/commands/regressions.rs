//! `temblor regressions`: lists, adds and verifies saved failures.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, absolute};

use anyhow::{Context, Result};
use serde_json::json;

use super::{answer, answer_json, note};
use crate::campaign::records::folder::regressions_of;
use crate::campaign::records::identity::{split_error, with_error};
use crate::campaign::records::record::has_causes;
use crate::campaign::records::shape::shape;
use crate::campaign::regression::regressions::{self, Regression};
use crate::campaign::regression::rerun::TimeLeft;
use crate::campaign::regression::retry_runner::RetryRunner;
use crate::campaign::regression::state::RegressionState;
use crate::campaign::regression::verifier::{Verified, Verifier};
use crate::campaign::settings::cells::Cell;
use crate::campaign::triage::virtual_plan::{VirtualPlan, smallest};
use crate::cli::args::{RegressionsArgs, RegressionsVerb};
use crate::config::options::Executor;
use crate::executor::processes::Interrupts;
use crate::host::exit::{Exit, usage};
use crate::host::terminal::progress;
use crate::host::text::{counted, harmless, quoted_path, wrap};
use crate::runner::engine::cause::main_cause;
use crate::runner::engine::settings::Runner;
use crate::runner::engine::shrink::Limit;
use crate::runner::execution::die_of_panics;
use crate::runner::replay::PastRun;
use crate::runner::trial::Failure;
use crate::store::history::History;
use crate::store::record::RunRecord;
use crate::systems::trust::{Consent, admit, admit_checker};

/// The number of smaller plans to try.
const SHRINK_ATTEMPTS: u64 = 400;

/// Runs a subcommand of `regressions`.
pub(super) fn regressions(args: &RegressionsArgs) -> Result<Exit> {
    match &args.verb {
        RegressionsVerb::Add { run, regressions, trust } => add(run, regressions, Consent::of(*trust)),
        RegressionsVerb::List { regressions, json } => list(regressions, *json),
        RegressionsVerb::Verify { names, regressions, force: true, .. } => close(names, regressions),
        RegressionsVerb::Verify { names, close, new_plans, regressions, trust, force: false } => {
            verify(names, regressions, Consent::of(*trust), *new_plans, *close)
        }
    }
}

/// Saves the violation of a past run as a regression in `folder`, shrunk if virtual time can reproduce it.
fn add(run: &Path, folder: &Path, consent: Consent) -> Result<Exit> {
    die_of_panics();
    let past = PastRun::open_to_repeat(run, Path::new("results"), false, consent)?;
    past.check_planned()?;
    let history = History::open(&past.folder)?;
    admit_checker(&history, consent);
    let options = history.options()?;
    let record = RunRecord::judge(&past.folder, &history, &options)?;
    let Some(mut cause) = main_cause(&record, &past.system()?) else {
        return Err(usage(format!("{}: the run has no violation to save", run.display())));
    };

    // Describe the system as a campaign would, as a cell.
    let mut cell = Cell::of(&past, consent)?;
    // A path is relative to the current folder, and is saved relative to the regressions.
    let current_folder = absolute(Path::new("."))?;
    let regressions_folder = absolute(folder)?;
    cell.foreign = cell.foreign.map(|node| node.placed(&current_folder));
    let base = regressions_folder.parent().unwrap_or(&current_folder);
    let scratch = tempfile::tempdir().context("failed to create a directory for the nodes")?;

    // Shrink the plan in virtual time. If that is impossible, the original plan is saved.
    if !has_causes(&cell) {
        cause.error = None;
    }
    let failure = Failure { property: cause.property.clone(), shape: cause.shape.clone() };
    let limit = Limit { plans: Some(SHRINK_ATTEMPTS), ..Limit::default() };
    let (executor, plan) = match smallest(&past, &cell, &cause, &limit, scratch.path())? {
        VirtualPlan::Found(executor, plan) => (executor, *plan),
        VirtualPlan::None(_) => (past.executor, past.plan.clone()),
    };

    // The shape tells this failure from others of the same property.
    let full_shape = if executor == Executor::Processes { failure.shape.clone() } else { shape(&failure, &plan) };
    let full_shape = with_error(&full_shape, cause.error.as_deref());
    let mut regression = Regression::new(&cell, executor, base, &failure, &full_shape, &cause.sentence, plan);
    regression.judged_by = options;
    progress("rerunning the plan to see how often it fails and whether it needs faults");
    regression.examine(&cell.launch, scratch.path(), &TimeLeft::default())?;

    let name = regression.name();
    let is_new = regression.keep(folder)?;
    let mut state = RegressionState::read(folder, &name).reopened();
    if regression.needs_real_time() {
        state.learn_from_run(&regression.plan, &past.folder);
        state.learn_signature(&cause);
    }
    state.save(folder, &name)?;
    let status = if is_new { "saved" } else { "already saved" };
    answer(&format!("{status}: {}\n", folder.join(format!("{name}.json")).display()))?;
    Ok(Exit::Clean)
}

fn list(folder: &Path, as_json: bool) -> Result<Exit> {
    let saved = regressions::load(folder)?;
    if as_json {
        let data: Vec<_> = saved
            .iter()
            .map(|regression| {
                json!({ "name": regression.name(), "system": regression.system_label(), "property": regression.property,
                        "shape": regression.shape, "executor": regression.executor, "sentence": regression.sentence,
                        "fixed": RegressionState::read(folder, &regression.name()).fixed })
            })
            .collect();
        answer_json(&serde_json::to_string_pretty(&data)?)?;
        return Ok(Exit::Clean);
    }

    for regression in &saved {
        let Regression { property, shape, sentence, .. } = regression;
        let shape = split_error(shape).0.trim_end_matches(regressions::NEEDS_FAULTS);
        let text = format!("{}: {property} ({shape}): {sentence}", regression.system_label());
        let suffix = match RegressionState::read(folder, &regression.name()) {
            state if state.fixed => " (fixed)",
            state if state.clean_tries.is_empty() => "",
            _ => " (not seen again)",
        };
        answer(&format!("{}{suffix}\n  {}\n", regression.name(), wrap(&text, 2)))?;
    }
    note(&format!("{} in {}", counted(saved.len(), "failure", "failures"), folder.display()));
    print_other_folders(folder, saved.is_empty(), "list");
    Ok(Exit::Clean)
}

/// Prints the other folders in which searches and campaigns have saved their failures.
fn print_other_folders(folder: &Path, is_empty: bool, verb: &str) {
    let results = fs::read_dir("results").into_iter().flatten().flatten().map(|entry| entry.path());
    let mut others =
        BTreeSet::from_iter(results.filter(|path| path.extension().is_some_and(|end| end == "regressions")));
    others.extend(regressions_of(Path::new("results/latest")));
    others.retain(|other| {
        other.canonicalize().ok() != folder.canonicalize().ok()
            && regressions::load(other).is_ok_and(|saved| !saved.is_empty())
    });
    if is_empty {
        note(
            "a campaign saves failures next to its campaign file; to look there, add\n  --regressions DIR/regressions",
        );
    }
    if !others.is_empty() {
        note("these directories have regressions:");
    }
    for other in others {
        note(&format!("  temblor regressions {verb} --regressions {}", quoted_path(&other)));
    }
}

/// The regressions with these names, or all.
fn load_named(names: &[String], folder: &Path) -> Result<Vec<Regression>> {
    let mut saved = regressions::load(folder)?;
    if let Some(unknown) = names.iter().find(|name| !saved.iter().any(|regression| regression.name() == **name)) {
        print_other_folders(folder, false, "list");
        return Err(usage(format!("{unknown} is not a regression in {}", folder.display())));
    }
    saved.retain(|regression| names.is_empty() || names.contains(&regression.name()));
    Ok(saved)
}

/// Deletes regressions that can't be run any more.
fn close(names: &[String], folder: &Path) -> Result<Exit> {
    assert!(!names.is_empty(), "the command line requires names");
    for name in load_named(names, folder)?.iter().map(Regression::name) {
        regressions::forget(folder, &name)?;
        answer(&format!("{name}\n  closed without being verified\n"))?;
    }
    Ok(Exit::Clean)
}

/// Runs each regression as often as it takes to call it fixed. With `closes`, deletes those that are fixed.
fn verify(names: &[String], folder: &Path, consent: Consent, new_plans: Option<u64>, closes: bool) -> Result<Exit> {
    die_of_panics();
    let wanted = load_named(names, folder)?;
    if wanted.is_empty() {
        note(&format!("{} has no regressions", folder.display()));
        print_other_folders(folder, true, "verify");
        return Ok(Exit::Nothing);
    }

    let absolute_folder = absolute(folder)?;
    let untrusted =
        wanted.iter().filter_map(|regression| regression.untrusted_launch(&regression.base(&absolute_folder)));
    admit(&Vec::from_iter(untrusted), folder, consent)?;
    let scratch = tempfile::tempdir().context("failed to create a directory for the nodes")?;
    let interrupts = Interrupts::listen().context("failed to listen for signals")?;
    let retries = RetryRunner::unlimited(&Runner::run, scratch.path(), &interrupts);

    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    let mut exit = Exit::Clean;
    for regression in wanted {
        let verified = Verifier { folder: &absolute_folder, retries: &retries, new_plans, closes }.verify(regression);
        let Verified { name, word, why, command, .. } = &verified;
        let command = command.as_ref().map_or(String::new(), |command| format!("  {command}\n"));
        answer(&format!("{name}\n  {}\n{command}", wrap(&harmless(&format!("{word}: {why}")), 2)))?;
        *counts.entry(word).or_default() += 1;
        exit = exit.worst(verified.exit);
        if interrupts.count() > 0 {
            exit = exit.worst(Exit::Inconclusive);
            break;
        }
    }

    if exit == Exit::Inconclusive && interrupts.count() == 0 {
        note("to delete a failure that is obsolete, name it and add --close --force");
    }
    let counts: Vec<String> = counts.into_iter().map(|(word, count)| format!("{count} {word}")).collect();
    answer(&format!("\n{}\n", counts.join(", ")))?;
    Ok(exit)
}
