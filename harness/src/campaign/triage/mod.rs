//! Triage: finds the smallest plan that fails like a given run, and the faults that it needs.
//!
//! For a run on real processes, temblor tries the plan in `lockstep`, first as it is and then frame by frame. Smaller plans of
//! temblor's own nodes run in `sim`, the fastest executor; those of other programs in `lockstep`. The budget is a number of
//! plans, not a time, so the result is the same on every machine.

pub mod causes;
mod checkpoint;
pub(crate) mod follow_up;
mod longer_wait;
mod other_failure;
pub(crate) mod virtual_plan;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Instant;

use anyhow::Result;
use temblor_workloads::chance::of_bytes;
use temblor_workloads::plan::Plan;

use self::follow_up::follow_up_rest;
use self::virtual_plan::{Obstacle, VirtualPlan, smallest};
use crate::campaign::records::context::CampaignContext;
use crate::campaign::records::folder::{CampaignFolder, before};
use crate::campaign::records::identity::{Identity, Symptom, Tries, is_same_system, with_error};
use crate::campaign::records::journal::{self, Journal};
use crate::campaign::records::line_state::{Replays, Shrinking, TriageState};
use crate::campaign::records::record::{FailureLine, Today, TriageLine, has_causes};
use crate::campaign::records::shape::shape;
use crate::campaign::regression::regressions::{self, Regression};
use crate::campaign::regression::remembered::{Scope, scope};
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::definition::{Budget, Definition};
use crate::config::options::Executor;
use crate::executor::processes::Interrupts;
use crate::host::text::counted;
use crate::runner::engine::cause::Cause;
use crate::runner::engine::shrink::Limit;
use crate::runner::replay::PastRun;
use crate::runner::trial::Failure;
use crate::store::ranking::violations;

/// The folder for the smallest plan's run, inside that of the failed run.
const SHRUNK: &str = "shrunk";
/// The notes on shrinking that has not started or not finished. They name no cause, which may be the budget or an interrupt.
const UNSHRUNK: &str = "not shrunk yet";
const UNFINISHED: &str = "shrinking stopped early";
/// Begins the note on a failure whose plan has not run again.
pub(crate) const UNREPLAYED: &str = "not replayed yet; ";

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
pub fn triage(
    context: &CampaignContext<'_>,
    k: u64,
    cell: &Cell,
    failed: &FailureLine,
    earlier: &Earlier,
) -> Result<Triaged> {
    of_cause(context, (k, cell), &failed.cause(), earlier, None).map(|(triaged, _)| triaged)
}

/// Like [`triage`] for one cause of the run, with the state for the journal. No smaller plan is tried after the `bound`.
pub(crate) fn of_cause(
    context: &CampaignContext<'_>,
    (k, cell): (u64, &Cell),
    failed: &Cause,
    earlier: &Earlier,
    bound: Option<Instant>,
) -> Result<(Triaged, TriageState)> {
    let folder = context.folder.below(&CampaignFolder::run(k));
    let past = PastRun::open(&folder)?;
    let failure = Failure { property: failed.property.clone(), shape: failed.shape.clone() };
    let (scratch, base, error) = (context.scratch()?, &context.definition.base, failed.error.as_deref());
    let new = |executor, plan| {
        let shape = if executor == Executor::Processes { failure.shape.clone() } else { shape(&failure, &plan) };
        let new = Regression::new(cell, executor, base, &failure, &with_error(&shape, error), &failed.sentence, plan);
        Regression { under: [cell.under()].into(), ..new }
    };
    let mut line = TriageLine {
        k,
        shape: with_error(&failed.shape, error),
        sentence: failed.sentence.clone(),
        ..TriageLine::default()
    };
    let has_time = || bound.is_none_or(|bound| Instant::now() < bound);
    let limit = Limit { plans: Some(context.definition.shrink), until: bound, interrupts: context.interrupts.clone() };
    let mut state = TriageState::default();
    let mut regression = match smallest(&past, cell, failed, &limit, scratch.path())? {
        VirtualPlan::Found(executor, plan) => {
            let below = shrunk_folder(context, &line, failed);
            context.folder.remove(&below)?;
            let path = context.folder.below(&below);
            let runner = cell.settings().on(executor).runner()?;
            let run = runner.run_at(&plan, &path, &Interrupts::none()).execution?.record;
            let mut regression = new(executor, *plan);
            regression.needs_faults = !regression.plan.faults.is_empty() && has_time();
            regression.symptoms = violations(run.verdict()).into_iter().map(Symptom::of).collect();
            if let Some((own, _)) = failed.find_in(&violations(run.verdict()), &run) {
                (regression.sentence, line.folder) = (own.sentence, Some(below));
            }
            line.reproduced = Some(executor.name().to_owned());
            line.shape.clone_from(&regression.shape);
            line.sentence.clone_from(&regression.sentence);
            if has_time() {
                state.set_shrinking(Shrinking::Finished, "");
            } else {
                state.set_shrinking(Shrinking::Unfinished, UNFINISHED);
            }
            line.unshrunk.clone_from(&state.shrinking_note);
            regression
        }
        VirtualPlan::None(obstacle) => {
            let regression = new(Executor::Processes, past.plan.clone());
            let regression = known(context, cell, &regression, earlier)?.unwrap_or(regression);
            state = state_on_processes(&regression, &obstacle, is_shrunk_later(context, cell));
            line.unshrunk = often(&regression) + &state.shrinking_note;
            regression
        }
    };
    pick_free_name(context, cell, &mut regression, earlier)?;
    line.learn(&regression);
    line.was_hidden = was_hidden(context, cell, &failed.property);
    Ok((Triaged { line, regression }, state))
}

/// Gives a regression a name that no other failure has.
fn pick_free_name(
    context: &CampaignContext<'_>,
    cell: &Cell,
    regression: &mut Regression,
    earlier: &Earlier,
) -> Result<()> {
    // A fixed or hidden failure keeps its file, so that its plan is tried again.
    while let Some(today @ (Today::Fixed | Today::FailsOtherwise)) = earlier.get(&regression.name()) {
        if *today != Today::Fixed && regression.identity().error().is_some() {
            break;
        }
        regression.before += 1;
    }

    let Definition { cells, regressions, .. } = context.definition;
    let mut kept = regressions::load_for(cells, regressions)?;
    kept.retain(|one| !is_of_system(context, one, cell));
    while kept.iter().any(|other| other.name() == regression.name()) {
        regression.before += 1;
    }
    Ok(())
}

/// The state of a failure that this obstacle keeps from being shrunk in virtual time.
fn state_on_processes(regression: &Regression, obstacle: &Obstacle, is_shrunk_later: bool) -> TriageState {
    let mut state = TriageState { replays: replays(regression), ..TriageState::default() };
    if !is_shrunk_later {
        // For a real system or an upgrade, `temblor shrink` uses real processes anyway.
        let shrinking = match obstacle {
            Obstacle::RealSystem | Obstacle::Upgrade => Shrinking::Skipped,
            Obstacle::NoVirtualClock { .. } | Obstacle::NotReproduced => Shrinking::NeedsProcesses,
        };
        state.set_shrinking(shrinking, format!("not shrunk automatically, because {obstacle}"));
    } else if regression.found.is_none() {
        state.set_shrinking(Shrinking::Pending, UNSHRUNK);
    } else {
        state.set_shrinking(Shrinking::Skipped, "only new failures are shrunk");
    }
    state
}

/// What the replays of a failure on real processes have shown so far.
fn replays(regression: &Regression) -> Replays {
    match regression.found {
        None => Replays::Pending,
        Some(Tries { failed: 0, .. }) => Replays::Unreproduced,
        Some(_) => Replays::Reproduced,
    }
}

/// Whether the new failures of a combination are shrunk on real processes, after the other runs.
pub(crate) fn is_shrunk_later(context: &CampaignContext<'_>, cell: &Cell) -> bool {
    cell.system.search.is_some()
        && context.definition.shrink > 0
        && matches!(context.definition.budget, Budget::Time(_))
}

/// The folder for the smallest plan's run, relative to that of the campaign. A run with several crashes has one for each.
fn shrunk_folder(context: &CampaignContext<'_>, line: &TriageLine, cause: &Cause) -> String {
    let usual = format!("{}/{SHRUNK}", CampaignFolder::run(line.k));
    let is_taken = line.folder.as_ref() != Some(&usual) && context.folder.below(&usual).exists();
    match cause.crash().filter(|_| is_taken) {
        Some(error) => format!("{usual}-{:08x}", of_bytes(error.as_bytes()) >> 32),
        None => usual,
    }
}

/// Whether this promise broke in the last campaign too, but only along with another one. Then a fix has merely uncovered the failure.
fn was_hidden(context: &CampaignContext<'_>, cell: &Cell, property: &str) -> bool {
    let campaigns = before(context.folder.path(), &context.definition.name);
    let failures = campaigns.first().and_then(|(_, last)| last["failures"].as_array()).into_iter().flatten();
    let broken =
        failures.filter(|failure| failure["system"] == cell.what()).filter_map(|failure| failure["also"].as_array());
    broken.flatten().any(|name| name == property)
}

impl TriageLine {
    /// Takes over what a regression says.
    pub(crate) fn learn(&mut self, regression: &Regression) {
        let (identity, plan) = (regression.identity(), &regression.plan);
        self.size = (plan.operations.len() + plan.rules.len(), plan.faults.len());
        (self.regression, self.percent) = (Some(regression.name()), regression.percent());
        (self.symptoms, self.needs) = (identity.shows, identity.needs);
    }
}

/// How often a plan fails on real processes, for the beginning of a sentence.
pub(crate) fn often(Regression { found, plan, .. }: &Regression) -> String {
    let Some(Tries { failed, of }) = found else { return UNREPLAYED.to_owned() };
    let (runs, calm) =
        (counted(of, "replay", "replays"), if plan.faults.is_empty() { " without any fault" } else { "" });
    match failed {
        0 => format!("not reproduced in {runs} on real processes; "),
        _ => format!("fails in {failed} of {runs} on real processes{calm}; "),
    }
}

/// Tries new failures again that only real processes show, to learn how often they occur: each as long as there is time.
///
/// # Errors
/// The journal or the regressions can't be read or written.
pub fn try_again(context: &CampaignContext<'_>, journal: &mut Journal, until: Option<Instant>) -> Result<()> {
    follow_up_rest(context, journal, until, 1)
}

/// Whether a regression can stand for a combination's failures: the next campaign would try it, under any of its workloads.
fn is_of_system(context: &CampaignContext<'_>, regression: &Regression, cell: &Cell) -> bool {
    let cells = &context.definition.cells;
    let others =
        cells.iter().filter(|other| other.what() != cell.what() && is_same_system(&other.what(), &cell.what()));
    [cell]
        .into_iter()
        .chain(others)
        .filter_map(|cell| scope(context, regression, cell))
        .any(|scope| scope <= Scope::OtherFaults)
}

/// The regression of the same failure, if there is one already. Then nobody has to learn how often it occurs.
fn known(
    context: &CampaignContext<'_>,
    cell: &Cell,
    new: &Regression,
    earlier: &Earlier,
) -> Result<Option<Regression>> {
    let all = regressions::load_for(&context.definition.cells, &context.definition.regressions)?;
    let of_cell = |regression: &Regression| Identity { system: cell.what(), ..regression.identity() };
    let identity = of_cell(new);
    let is_it = |known: &Regression| {
        let (name, mut its) = (known.name(), of_cell(known));
        let is_there = match earlier.get(&name) {
            None | Some(Today::Fails) => true,
            Some(Today::Fixed) => false,
            Some(Today::FailsOtherwise) => its.error().is_some(),
            Some(Today::NotSeen | Today::Unclear | Today::NotRun | Today::Untried) => {
                has_causes(cell) && !its.is_small || its.resembles(&identity)
            }
        };
        // An earlier release kept it without its error, but today's try of its plan may have shown that.
        if its.error().is_none() && known.property == new.property && identity.error().is_some() {
            let entries = journal::read_entries(&context.folder.journal()).unwrap_or_default();
            let today = entries.regressions().filter(|(line, _)| line.name == name).last();
            its = today.map_or(its, |(line, _)| line.identity.clone());
        }
        let is_same = if has_causes(cell) { its.is_cause_of(&identity) } else { its.explains(&identity) };
        is_there && is_same && is_of_system(context, known, cell)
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
    let limit = Limit { plans: Some(tries), until: None, interrupts: interrupts.clone() };
    Ok(match smallest(past, cell, &Cause::of_failure(failure), &limit, scratch)? {
        VirtualPlan::Found(executor, plan) => Small::Plan(executor, plan),
        VirtualPlan::None(obstacle) => Small::None(obstacle.to_string()),
    })
}
