//! Triage: finds the smallest plan that fails like a given run, and the faults that it needs.
//!
//! For a run on real processes, temblor tries the plan in `lockstep`, first as it is and then frame by frame. Smaller plans of
//! temblor's own nodes run in `sim`, the fastest executor; those of other programs in `lockstep`. The budget is a number of
//! plans, not a time, so the result is the same on every machine.

use std::cell::Cell as Counter;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use temblor_checkers::verdict::Verdict;
use temblor_workloads::plan::Plan;
use temblor_workloads::shrink::shrink;

use super::cells::Cell;
use super::crew::Ground;
use super::definition::Definition;
use super::folder::{CampaignFolder, before};
use super::identity::{Identity, Symptom, Tries};
use super::journal::{self, Journal};
use super::outline::Outline;
use super::record::{FailureLine, Line, Today, TriageLine};
use super::regressions::{self, Regression};
use super::retrial::TimeLeft;
use super::shape::shape;
use super::summary::{Summary, cell_of};
use crate::config::options::Executor;
use crate::executor::processes::Interrupts;
use crate::executor::virtual_time::is_clockless;
use crate::host::terminal::progress;
use crate::host::text::counted;
use crate::runner::explore::own_words;
use crate::runner::replay::PastRun;
use crate::runner::trial::{Failure, SameFailure, Trials, first_failure};
use crate::store::history::History;
use crate::store::ranking::violations;
use crate::systems::Subject;

/// The folder for the smallest plan's run, inside that of the failed run.
const SHRUNK: &str = "shrunk";

/// What is said of a failure of which nobody knows how often it occurs.
const UNTRIED: &str = "there was no time to try it again; ";

/// The result of examining a failure.
pub struct Triaged {
    /// The line for the journal.
    pub line: TriageLine,
    /// The regression for later campaigns.
    pub regression: Regression,
}

/// What became of earlier failures today, by the name of their regression.
pub type Earlier = BTreeMap<String, Today>;

/// Examines the failure of run `k`, which must have a folder.
///
/// # Errors
/// Its folder can't be read or written.
pub fn triage(ground: &Ground<'_>, k: u64, cell: &Cell, failed: &FailureLine, earlier: &Earlier) -> Result<Triaged> {
    let folder = ground.folder.below(&CampaignFolder::run(k));
    let past = PastRun::open(&folder)?;
    let failure = Failure { property: failed.property.clone(), shape: failed.shape.clone() };
    let scratch = ground.scratch()?;
    let base = &ground.definition.base;
    let new = |executor, plan| {
        let shape = match executor {
            // Each cause of an exploration has its own regression.
            _ if cell.system.explore.is_some() => {
                format!("{}: {}", failure.shape, own_words(&failed.property, &failed.sentence))
            }
            Executor::Processes => failure.shape.clone(),
            _ => shape(&failure, &plan),
        };
        let shape = shape.trim_end_matches([':', ' ']).to_owned();
        Regression::new(cell, executor, base, &failure, &shape, &failed.sentence, plan)
    };
    let mut line =
        TriageLine { k, shape: failed.shape.clone(), sentence: failed.sentence.clone(), ..TriageLine::default() };
    let mut regression =
        match small(&past, cell, &failure, ground.definition.shrink, &ground.interrupts, scratch.path())? {
            Small::Plan(executor, plan) => {
                let verdict = run_again(cell, &plan, executor, &folder.join(SHRUNK))?;
                let mut regression = new(executor, *plan);
                regression.needs_faults = !regression.plan.faults.is_empty();
                regression.symptoms = violations(&verdict).into_iter().map(Symptom::of).collect();
                if let Some(failure) = first_failure(&verdict) {
                    regression.sentence = FailureLine::new(failure, &verdict).sentence;
                    line.folder = Some(format!("{}/{SHRUNK}", CampaignFolder::run(k)));
                }
                line.reproduced = Some(executor.name().to_owned());
                line.shape.clone_from(&regression.shape);
                line.sentence.clone_from(&regression.sentence);
                regression
            }
            Small::None(why) => {
                let regression = new(Executor::Processes, past.plan.clone());
                let regression = known(ground, cell, &regression, earlier)?.unwrap_or(regression);
                line.unshrunk = format!("{}not shrunk automatically, because {why}", often(&regression));
                regression
            }
        };
    // A fixed failure keeps its file, so that its plan is tried again. One that was only not seen gets the plan that shows it now.
    while let Some(today @ (Today::Fixed | Today::FailsOtherwise | Today::NotSeen)) = earlier.get(&regression.name()) {
        if *today == Today::NotSeen {
            regressions::forget(&ground.definition.regressions, &regression.name())?;
        }
        regression.before += 1;
    }
    let Definition { cells, regressions, .. } = ground.definition;
    regression.step_aside(cell, base, &regressions::load_for(cells, regressions)?);
    line.learn(&regression);
    line.was_hidden = was_hidden(ground, cell, &failed.property);
    Ok(Triaged { line, regression })
}

/// Whether this promise broke in the last campaign too, but only along with another one. Then a fix has merely uncovered the failure.
fn was_hidden(ground: &Ground<'_>, cell: &Cell, property: &str) -> bool {
    let campaigns = before(ground.folder.path(), &ground.definition.name);
    let failures = campaigns.first().and_then(|(_, last)| last["failures"].as_array()).into_iter().flatten();
    let broken =
        failures.filter(|failure| failure["system"] == cell.what()).filter_map(|failure| failure["also"].as_array());
    broken.flatten().any(|name| name == property)
}

impl TriageLine {
    /// Takes over what a regression says.
    fn learn(&mut self, regression: &Regression) {
        let (identity, plan) = (regression.identity(), &regression.plan);
        self.size = (plan.operations.len() + plan.rules.len(), plan.faults.len());
        (self.regression, self.percent) = (Some(regression.name()), regression.percent());
        (self.symptoms, self.needs) = (identity.shows, identity.needs);
    }
}

/// How often a plan fails on real processes, for the beginning of a sentence.
fn often(Regression { found, plan, .. }: &Regression) -> String {
    let Some(Tries { failed, of }) = found else { return UNTRIED.to_owned() };
    let (runs, calm) =
        (counted(of, "replay", "replays"), if plan.faults.is_empty() { " without any fault" } else { "" });
    match failed {
        0 => format!("did not return in {runs} on real processes; "),
        _ => format!("fails in {failed} of {runs} on real processes{calm}; "),
    }
}

/// Tries new failures again that only real processes show, to learn how often they occur: each as long as there is time.
///
/// # Errors
/// The journal or the regressions can't be read or written.
pub fn try_again(ground: &Ground<'_>, journal: &mut Journal, until: Option<Instant>) -> Result<()> {
    let lines = journal::read(&ground.folder.journal())?;
    let summary = Summary::new(&Outline::of(ground.definition), ground.seed, &lines, &[ground.shard]);
    let kept = regressions::load_for(&ground.definition.cells, &ground.definition.regressions)?;
    for failure in summary.failures.iter().filter(|failure| failure.unshrunk.starts_with(UNTRIED)) {
        let regression = kept.iter().find(|regression| failure.regression == Some(regression.name()));
        let (k, mut took, mut triage) = (failure.runs[0], Duration::ZERO, None);
        for line in &lines {
            match line {
                Line::Run(run) if run.k == k => took = Duration::from_millis(run.took_ms),
                Line::Triage(line) if line.k == k => triage = Some(line),
                _ => {}
            }
        }
        let time = TimeLeft::new(until, took);
        let (Some(mut regression), Some(mut line)) = (regression.cloned(), triage.cloned()) else { continue };
        if ground.is_interrupted() || !time.is_enough() {
            break;
        }
        progress(&format!("run {k}: rerunning its plan to see how often it fails"));
        // If real processes can't say anything about it, it is still a failure.
        if regression.examine(&cell_of(ground.definition, k).launch, ground.scratch()?.path(), &time).is_ok() {
            regression.keep(&ground.definition.regressions)?;
            line.unshrunk = line.unshrunk.replacen(UNTRIED, &often(&regression), 1);
            line.learn(&regression);
            journal.append(&Line::Triage(line))?;
        }
    }
    Ok(())
}

/// The regression of the same failure, if there is one already. Then nobody has to learn how often it occurs.
fn known(ground: &Ground<'_>, cell: &Cell, new: &Regression, earlier: &Earlier) -> Result<Option<Regression>> {
    let all = regressions::load_for(&ground.definition.cells, &ground.definition.regressions)?;
    let of_cell = |regression: &Regression| Identity { system: cell.what(), ..regression.identity() };
    let (base, identity) = (&ground.definition.base, of_cell(new));
    let is_it = |known: &Regression| {
        let is_there = match earlier.get(&known.name()) {
            None | Some(Today::Fails) => true,
            Some(Today::Fixed | Today::FailsOtherwise | Today::NotSeen) => false,
            Some(Today::Unclear | Today::NotRun | Today::Untried) => of_cell(known).resembles(&identity),
        };
        let has_cause = cell.system.explore.is_none() || known.shape == new.shape;
        is_there && has_cause && known.is_of(cell, base) && of_cell(known).explains(&identity)
    };
    Ok(all.into_iter().find(is_it))
}

/// The result of a search for a smaller plan.
pub enum Small {
    /// The smallest plan that fails in the same way, and its executor.
    Plan(Executor, Box<Plan>),
    /// The run's plan does not fail in virtual time, for this reason.
    None(String),
}

/// The smallest plan that fails in the same way in virtual time, after at most `tries` smaller plans or an interrupt.
///
/// # Errors
/// Plans can't be run at all.
pub fn small(
    past: &PastRun,
    cell: &Cell,
    failure: &Failure,
    tries: u64,
    interrupts: &Interrupts,
    scratch: &Path,
) -> Result<Small> {
    let system = &cell.system;
    let at_hand: &[Executor] = match (cell.executor, &cell.foreign) {
        // Daemons know nothing of a virtual clock.
        _ if system.real().is_some() => return Ok(Small::None(format!("{} has no virtual clock", system.name()))),
        _ if cell.has_upgrade() => return Ok(Small::None("virtual time has no upgrades".to_owned())),
        (Executor::Sim, _) => &[Executor::Sim],
        (_, None) => &[Executor::Sim, Executor::Lockstep],
        (_, Some(_)) => &[Executor::Lockstep],
    };
    let mut plans = vec![past.plan.clone()];
    if past.executor == Executor::Processes {
        // If the trace is incomplete, there are still other ways to reproduce the failure.
        plans.extend(past.concretised(system).ok());
    }
    let options = History::open(&past.folder)?.options()?;
    for executor in at_hand {
        let trials = Trials::new(Subject { system, launch: &cell.launch }, *executor, scratch)?
            .judged_by(options.clone())
            .with_init_timeout(cell.init_timeout_us);
        for plan in &plans {
            let fails = match trials.run(plan) {
                Ok(trial) => trial.failure().as_ref() == Some(failure),
                Err(error) if is_clockless(&error) => {
                    let program = cell.program.clone().unwrap_or_else(|| system.name());
                    return Ok(Small::None(format!("{program} has no virtual clock")));
                }
                Err(_) => false,
            };
            if fails {
                let left = Counter::new(tries);
                let goes_on = || {
                    let some = left.get() > 0 && interrupts.count() == 0;
                    left.set(left.get().saturating_sub(1));
                    some
                };
                let mut oracle = SameFailure::new(&trials, failure.clone(), goes_on, |_| {});
                return Ok(Small::Plan(*executor, Box::new(shrink(plan.clone(), &mut oracle))));
            }
        }
    }
    Ok(Small::None("it does not recur in virtual time".to_owned()))
}

/// Runs a plan in virtual time, with all files.
fn run_again(cell: &Cell, plan: &Plan, executor: Executor, path: &Path) -> Result<Verdict> {
    if path.exists() {
        std::fs::remove_dir_all(path).with_context(|| format!("failed to remove {}", path.display()))?;
    }
    Ok(cell.execute((plan, executor), &super::search::options(cell), path, &Interrupts::default())?.verdict)
}
