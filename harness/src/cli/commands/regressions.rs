//! `temblor regressions`: the failures that campaigns kept.

use std::collections::BTreeMap;
use std::path::{Path, absolute};

use anyhow::{Context, Result};
use serde_json::json;

use super::{answer, answer_json, note};
use crate::campaign::cells::Cell;
use crate::campaign::earlier;
use crate::campaign::identity::{split_error, with_error};
use crate::campaign::record::{Today, has_causes};
use crate::campaign::regressions::{self, Regression};
use crate::campaign::relapse::NewPlans;
use crate::campaign::retrial::TimeLeft;
use crate::campaign::shape::shape;
use crate::campaign::triage::{self, Small};
use crate::cli::{RegressionsArgs, RegressionsVerb};
use crate::config::options::Executor;
use crate::executor::processes::Interrupts;
use crate::host::exit::{Exit, usage};
use crate::host::terminal::progress;
use crate::host::text::{counted, harmless, wrap};
use crate::runner::engine::cause::Cause;
use crate::runner::execution::die_of_panics;
use crate::runner::replay::PastRun;
use crate::runner::trial::first_failure;
use crate::store::history::History;
use crate::store::ranking::violations;
use crate::systems::trust::{Consent, admit, admit_checker};

/// The number of smaller plans to try.
const TRIES: u64 = 400;
/// Where they may be if a folder has none.
const ELSEWHERE: &str =
    "a campaign saves failures next to its campaign file; to look there, add\n  --regressions DIR/regressions";

/// Lists, adds or runs them.
pub fn regressions(args: &RegressionsArgs) -> Result<Exit> {
    match &args.verb {
        RegressionsVerb::Add { run, regressions, trust } => add(run, regressions, Consent::of(*trust)),
        RegressionsVerb::List { regressions, json } => list(regressions, *json),
        RegressionsVerb::Verify { names, close, new_plans, regressions, trust } => {
            verify(names, regressions, Consent::of(*trust), *new_plans, *close)
        }
    }
}

fn add(run: &Path, folder: &Path, consent: Consent) -> Result<Exit> {
    die_of_panics();
    let past = PastRun::open_to_repeat(run, Path::new("results"), false, consent)?;
    past.check_planned()?;
    let history = History::open(&past.folder)?;
    admit_checker(&history, consent);
    let options = history.options()?;
    let verdict = history.judge(&options)?;
    let Some(failure) = first_failure(&verdict) else {
        return Err(usage(format!("{}: the run has no violation to save", run.display())));
    };
    let mut cell = Cell::of(&past, consent)?;
    // A path is relative to the current folder, and is saved relative to the regressions.
    let (here, place) = (absolute(Path::new("."))?, absolute(folder)?);
    cell.foreign = cell.foreign.map(|node| node.placed(&here));
    let base = place.parent().unwrap_or(&here);
    let scratch = tempfile::tempdir().context("failed to create a directory for the nodes")?;
    let (executor, plan) = match triage::small(&past, &cell, &failure, TRIES, &Interrupts::none(), scratch.path())? {
        Small::Plan(executor, plan) => (executor, *plan),
        Small::None(_) => (past.executor, past.plan.clone()),
    };
    let full_shape = if executor == Executor::Processes { failure.shape.clone() } else { shape(&failure, &plan) };
    let Cause { sentence, error, .. } = Cause::of(violations(&verdict)[0], &past.folder);
    let full_shape = with_error(&full_shape, error.as_deref().filter(|_| has_causes(&cell)));
    let mut regression = Regression::new(&cell, executor, base, &failure, &full_shape, &sentence, plan);
    regression.judged_by = options;
    progress("rerunning the plan to see how often it fails and whether it needs faults");
    regression.examine(&cell.launch, scratch.path(), &TimeLeft::default())?;
    let (name, fresh) = (regression.name(), regression.keep(folder)?);
    let news = if fresh { "saved" } else { "already saved" };
    answer(&format!("{news}: {}\n", folder.join(format!("{name}.json")).display()))?;
    Ok(Exit::Clean)
}

fn list(folder: &Path, as_json: bool) -> Result<Exit> {
    let all = regressions::load(folder)?;
    if as_json {
        let data: Vec<_> = all
            .iter()
            .map(|regression| {
                json!({ "name": regression.name(), "system": regression.what(), "property": regression.property,
                        "shape": regression.shape, "executor": regression.executor, "sentence": regression.sentence })
            })
            .collect();
        answer_json(&serde_json::to_string_pretty(&data)?)?;
        return Ok(Exit::Clean);
    }
    for regression in &all {
        let Regression { property, shape, sentence, .. } = regression;
        let shape = split_error(shape).0.trim_end_matches(regressions::NEEDS_FAULTS);
        let text = format!("{}: {property} ({shape}): {sentence}", regression.what());
        answer(&format!("{}\n  {}\n", regression.name(), wrap(&text, 2)))?;
    }
    note(&format!("{} in {}", counted(all.len(), "failure", "failures"), folder.display()));
    if all.is_empty() {
        note(ELSEWHERE);
    }
    Ok(Exit::Clean)
}

/// Runs each as often as it takes to call it fixed. If it `closes` them, those that are fixed go.
fn verify(names: &[String], folder: &Path, consent: Consent, new_plans: Option<u64>, closes: bool) -> Result<Exit> {
    die_of_panics();
    let all = regressions::load(folder)?;
    if let Some(stranger) = names.iter().find(|name| !all.iter().any(|regression| regression.name() == **name)) {
        return Err(usage(format!("{stranger} is not a regression in {}", folder.display())));
    }
    let place = absolute(folder)?;
    let wanted = all.iter().filter(|regression| names.is_empty() || names.contains(&regression.name()));
    let foreign = wanted.clone().filter_map(|regression| regression.untrusted_launch(&regression.base(&place)));
    admit(&Vec::from_iter(foreign), folder, consent)?;
    let wanted: Vec<_> =
        wanted.map(|regression| (regression, regression.launch_admitted(&regression.base(&place)))).collect();
    let scratch = tempfile::tempdir().context("failed to create a directory for the nodes")?;
    if wanted.is_empty() {
        note(&format!("{} has no regressions\n{ELSEWHERE}", folder.display()));
        return Ok(Exit::Nothing);
    }
    let interrupts = Interrupts::listen().context("failed to listen for signals")?;
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    let mut exit = Exit::Clean;
    for (regression, launch) in wanted {
        let (name, enough) = (regression.name(), regression.enough());
        if enough > 1 {
            progress(&format!("{name}: up to {enough} runs on real processes"));
        }
        let started = launch.as_ref().ok().cloned();
        let mut line = regression.retry_all(folder, launch, scratch.path(), enough, &TimeLeft::default());
        let (plans, mut command) = (new_plans.unwrap_or(regression.new_plans()), String::new());
        if let (Some(launch), Today::Fixed, 1..) = (started, line.today, plans) {
            let new = counted(plans, "new plan", "new plans");
            progress(&format!("{name}: the saved plan passes; trying {new}"));
            (line.today, line.why) = match regression.relapse(&launch, scratch.path(), plans, &interrupts) {
                Ok(NewPlans::Kept(others)) => {
                    let but = if others.is_empty() { "" } else { ", but some violated " };
                    let others = Vec::from_iter(others).join(", ");
                    (Today::Fixed, format!("{}; it did not appear in {new} either{but}{others}", line.why))
                }
                Ok(NewPlans::Relapse(relapse)) => {
                    command = format!("  {}\n", relapse.command);
                    let what = "the saved plan passes, but a new one violates the same property";
                    (Today::Fails, format!("{what}: {}", relapse.sentence))
                }
                Err(error) => (Today::Unclear, format!("the saved plan passes, but new plans did not run: {error:#}")),
            };
        }
        let (mut word, why) = earlier::words(&line);
        exit = exit.worst(match line.today {
            Today::Fails | Today::FailsOtherwise => Exit::Violation,
            Today::Fixed => Exit::Clean,
            _ => Exit::Inconclusive,
        });
        if closes && line.today == Today::Fixed {
            regressions::forget(folder, &name)?;
            word = "fixed and closed";
        }
        answer(&format!("{name}\n  {}\n{command}", wrap(&harmless(&format!("{word}: {why}")), 2)))?;
        *counts.entry(word).or_default() += 1;
        if interrupts.count() > 0 {
            break;
        }
    }
    let counts: Vec<String> = counts.into_iter().map(|(word, count)| format!("{count} {word}")).collect();
    answer(&format!("\n{}\n", counts.join(", ")))?;
    Ok(exit)
}
