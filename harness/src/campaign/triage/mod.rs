//! Triage: finds the smallest plan that fails like a given run, and turns it into a regression.
//!
//! For a run on real processes, temblor tries the plan in virtual time (`lockstep`), first as it is and then with the
//! recorded fate of each message. Smaller plans of temblor's own nodes run in `sim`, the fastest executor; those of
//! other programs in `lockstep`. The budget is a number of plans, so the result is the same on every host unless a
//! deadline cuts it short. A failure that virtual time can't show is saved with its whole plan, and replayed later.

pub(crate) mod causes;
mod checkpoint;
pub(crate) mod follow_up;
mod longer_wait;
mod other_failure;
pub(crate) mod virtual_plan;

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::Result;
use temblor_workloads::chance::of_bytes;
use temblor_workloads::plan::Plan;

use self::virtual_plan::{Obstacle, VirtualPlan, smallest};
use crate::campaign::records::context::CampaignContext;
use crate::campaign::records::folder::{CampaignFolder, before};
use crate::campaign::records::identity::{Identity, Symptom, Tries, is_same_system, with_error};
use crate::campaign::records::journal;
use crate::campaign::records::line_state::{Replays, Shrinking, TriageState};
use crate::campaign::records::record::{RetryOutcome, TriageLine, has_causes};
use crate::campaign::records::shape::shape;
use crate::campaign::regression::regressions::{self, Regression};
use crate::campaign::regression::remembered::{Scope, scope};
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::definition::{Budget, Definition};
use crate::config::options::Executor;
use crate::executor::processes::Interrupts;
use crate::host::text::counted;
use crate::report::violations::limit_of;
use crate::runner::engine::cause::Cause;
use crate::runner::engine::shrink::Limit;
use crate::runner::replay::PastRun;
use crate::runner::trial::Failure;
use crate::store::ranking::violations;

/// The folder for the smallest plan's run, inside that of the failed run.
const SHRUNK: &str = "shrunk";
/// The notes on shrinking that has not started or not finished, whether for lack of time or after an interrupt.
const UNSHRUNK: &str = "not shrunk yet";
const UNFINISHED: &str = "shrinking stopped early";
/// Begins the note on a failure whose plan has not run again.
pub(crate) const UNREPLAYED: &str = "not replayed yet; ";

/// The result of a failure's triage.
pub(crate) struct Triaged {
    /// The line for the journal.
    pub line: TriageLine,
    /// The regression for later campaigns.
    pub regression: Regression,
}

/// The result of retrying each regression in this campaign, by its name.
pub(crate) type RetryResults = BTreeMap<String, RetryOutcome>;

/// Triages one failure of the run with this number, which must have a folder. No plan is tried after the `deadline`.
pub(crate) fn triage(
    context: &CampaignContext<'_>,
    run_number: u64,
    cell: &Cell,
    cause: &Cause,
    retry_results: &RetryResults,
    deadline: Option<Instant>,
) -> Result<Triaged> {
    let folder = context.folder.below(&CampaignFolder::run(run_number));
    let past = PastRun::open(&folder)?;
    let scratch = context.scratch()?;
    let mut line = TriageLine {
        run_number,
        shape: with_error(&cause.shape, cause.error.as_deref()),
        sentence: cause.sentence.clone(),
        ..TriageLine::default()
    };

    let limit =
        Limit { plans: Some(context.definition.shrink), until: deadline, interrupts: context.interrupts.clone() };
    let mut regression = match smallest(&past, cell, cause, &limit, scratch.path())? {
        VirtualPlan::Found(executor, plan) => {
            let mut regression = run_smallest(context, cell, cause, executor, *plan, &mut line)?;
            // Only finished shrinking shows that the remaining faults are needed.
            if deadline.is_none_or(|deadline| Instant::now() < deadline) {
                regression.needs_faults = !regression.plan.faults.is_empty();
                line.state.set_shrinking(Shrinking::Finished, "");
            } else {
                line.state.set_shrinking(Shrinking::Unfinished, UNFINISHED);
            }
            // The field `unshrunk` holds the note on replays and shrinking that the reports show.
            line.unshrunk.clone_from(&line.state.shrinking_note);
            regression
        }
        VirtualPlan::None(obstacle) => {
            // Save the whole plan, unless this failure has a regression already.
            let regression = new_regression(context, cell, cause, Executor::Processes, past.plan.clone());
            let regression = find_saved(context, cell, &regression, retry_results)?.unwrap_or(regression);
            line.state = state_on_processes(&regression, &obstacle, is_shrunk_later(context, cell));
            line.unshrunk = failure_rate_note(&regression) + &line.state.shrinking_note;
            regression
        }
    };

    pick_free_name(context, cell, &mut regression, retry_results)?;
    line.learn(&regression);
    line.sentence.extend(limit_of(&folder).map(|limit| format!("; {limit}")));
    line.was_hidden = was_hidden(context, cell, &cause.property);
    Ok(Triaged { line, regression })
}

/// Runs the smallest plan once more to keep its files, describes that run in `line`, and returns the plan's regression.
fn run_smallest(
    context: &CampaignContext<'_>,
    cell: &Cell,
    cause: &Cause,
    executor: Executor,
    plan: Plan,
    line: &mut TriageLine,
) -> Result<Regression> {
    let folder = shrunk_folder(context, line, cause);
    context.folder.remove(&folder)?;
    let path = context.folder.below(&folder);
    let runner = cell.settings().on(executor).runner()?;
    let run = runner.run_at(&plan, &path, &Interrupts::none()).execution?.record;

    let mut regression = new_regression(context, cell, cause, executor, plan);
    regression.symptoms = violations(run.verdict()).into_iter().map(Symptom::of).collect();
    if let Some((reproduced, _)) = cause.find_in(&violations(run.verdict()), &run) {
        regression.sentence = reproduced.sentence;
        line.folder = Some(folder);
    }

    line.reproduced = Some(executor.name().to_owned());
    line.shape.clone_from(&regression.shape);
    line.sentence.clone_from(&regression.sentence);
    Ok(regression)
}

/// The regression for a plan that shows a failure on this executor.
fn new_regression(
    context: &CampaignContext<'_>,
    cell: &Cell,
    cause: &Cause,
    executor: Executor,
    plan: Plan,
) -> Regression {
    // A plan from virtual time is shrunk, so its faults help to identify the failure, and are added to the shape.
    let failure = Failure { property: cause.property.clone(), shape: cause.shape.clone() };
    let shape = if executor == Executor::Processes { failure.shape.clone() } else { shape(&failure, &plan) };
    let shape = with_error(&shape, cause.error.as_deref());

    let regression = Regression::new(cell, executor, &context.definition.base, &failure, &shape, &cause.sentence, plan);
    // `under` lists the sets of faults under which campaigns have seen the failure.
    Regression { under: [cell.fault_list()].into(), ..regression }
}

/// Gives a regression a name that no other failure has, by raising the counter `before` at the end of the name.
fn pick_free_name(
    context: &CampaignContext<'_>,
    cell: &Cell,
    regression: &mut Regression,
    retry_results: &RetryResults,
) -> Result<()> {
    // A fixed or hidden failure keeps its file, so that its plan is tried again. But a hidden failure with the same
    // error is this very one.
    while let Some(result @ (RetryOutcome::Fixed | RetryOutcome::FailsOtherwise)) =
        retry_results.get(&regression.name())
    {
        if *result != RetryOutcome::Fixed && regression.identity().error().is_some() {
            break;
        }
        regression.before += 1;
    }

    // Also avoid the names of other systems' regressions.
    let Definition { cells, regressions, .. } = context.definition;
    let mut of_other_systems = regressions::load_for(cells, regressions)?;
    of_other_systems.retain(|saved| !is_of_system(context, saved, cell));
    while of_other_systems.iter().any(|other| other.name() == regression.name()) {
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

/// What the replays of a failure on real processes have shown so far. `found` has their counts.
fn replays(regression: &Regression) -> Replays {
    match regression.found {
        None => Replays::Pending,
        Some(Tries { failed: 0, .. }) => Replays::Unreproduced,
        Some(_) => Replays::Reproduced,
    }
}

/// Whether a cell's new failures are shrunk on real processes, after the other runs. That takes a search with a time
/// limit, and a budget of plans for shrinking.
pub(crate) fn is_shrunk_later(context: &CampaignContext<'_>, cell: &Cell) -> bool {
    cell.search.is_some() && context.definition.shrink > 0 && matches!(context.definition.budget, Budget::Time(_))
}

/// The folder for the smallest plan's run, relative to the campaign's. A run with several crashes has one for each.
fn shrunk_folder(context: &CampaignContext<'_>, line: &TriageLine, cause: &Cause) -> String {
    let usual = format!("{}/{SHRUNK}", CampaignFolder::run(line.run_number));
    let is_taken = line.folder.as_ref() != Some(&usual) && context.folder.below(&usual).exists();
    match cause.crash_error() {
        Some(error) if is_taken => format!("{usual}-{:08x}", of_bytes(error.as_bytes()) >> 32),
        _ => usual,
    }
}

/// Whether the last campaign violated this property too, but along with another. Then a fix has merely uncovered it.
fn was_hidden(context: &CampaignContext<'_>, cell: &Cell, property: &str) -> bool {
    let campaigns = before(context.folder.path(), &context.definition.name);
    let Some(failures) = campaigns.first().and_then(|(_, summary)| summary["failures"].as_array()) else {
        return false;
    };

    let of_system = failures.iter().filter(|failure| failure["system"] == cell.system_label());
    let mut also_violated = of_system.filter_map(|failure| failure["also"].as_array()).flatten();
    also_violated.any(|name| name == property)
}

impl TriageLine {
    /// Copies a regression's name, plan size, failure rate, symptoms and needed faults into the line.
    pub(crate) fn learn(&mut self, regression: &Regression) {
        let plan = &regression.plan;
        self.size = (plan.operations.len() + plan.rules.len(), plan.faults.len());
        self.regression = Some(regression.name());
        self.percent = regression.percent();

        let identity = regression.identity();
        self.symptoms = identity.shows;
        self.needs = identity.needs;
    }
}

/// How often a plan fails on real processes, for the beginning of a sentence.
pub(crate) fn failure_rate_note(Regression { found, plan, .. }: &Regression) -> String {
    let Some(Tries { failed, of }) = found else { return UNREPLAYED.to_owned() };
    let runs = counted(of, "replay", "replays");
    let without_faults = if plan.faults.is_empty() { " without any fault" } else { "" };
    match failed {
        0 => format!("not reproduced in {runs} on real processes; "),
        _ => format!("fails in {failed} of {runs} on real processes{without_faults}; "),
    }
}

/// Whether a regression can stand for a cell's failures: it has the cell's system and options, under any workload. It
/// may have been found under other faults.
fn is_of_system(context: &CampaignContext<'_>, regression: &Regression, cell: &Cell) -> bool {
    let cells = &context.definition.cells;
    let others = cells.iter().filter(|other| {
        other.system_label() != cell.system_label() && is_same_system(&other.system_label(), &cell.system_label())
    });
    [cell]
        .into_iter()
        .chain(others)
        .filter_map(|cell| scope(context, regression, cell))
        .any(|scope| matches!(scope, Scope::Applies | Scope::OtherFaults))
}

/// The existing regression of the same failure as `new`, if any. Its failure rate then need not be measured again.
fn find_saved(
    context: &CampaignContext<'_>,
    cell: &Cell,
    new: &Regression,
    retry_results: &RetryResults,
) -> Result<Option<Regression>> {
    let all = regressions::load_for(&context.definition.cells, &context.definition.regressions)?;
    let identity = Identity { system: cell.system_label(), ..new.identity() };
    Ok(all.into_iter().find(|saved| {
        is_same_failure(context, cell, saved, &identity, retry_results) && is_of_system(context, saved, cell)
    }))
}

/// Whether a saved regression is not fixed yet, and is the failure `new`.
fn is_same_failure(
    context: &CampaignContext<'_>,
    cell: &Cell,
    saved: &Regression,
    new: &Identity,
    retry_results: &RetryResults,
) -> bool {
    let name = saved.name();
    let mut identity = Identity { system: cell.system_label(), ..saved.identity() };
    // Failures of real systems and of the user's programs are compared by cause, which includes the error of a crash.
    // Otherwise the saved failure `explains` a new one with a matching violation and at least the same kinds of faults.
    let by_cause = has_causes(cell);

    let is_open = match retry_results.get(&name) {
        None | Some(RetryOutcome::Fails) => true,
        Some(RetryOutcome::Fixed) => false,
        Some(RetryOutcome::FailsOtherwise) => identity.error().is_some(),
        // This campaign's retry has not confirmed it. Unless it is unshrunk and compared by cause, it must also
        // resemble the new one: break a property in the same way, or have exactly the same kinds of faults.
        Some(RetryOutcome::NotSeen | RetryOutcome::Unclear | RetryOutcome::NotRun | RetryOutcome::Untried) => {
            by_cause && !identity.is_shrunk() || identity.resembles(new)
        }
    };
    if !is_open {
        return false;
    }

    // An earlier release saved it without its error, but this campaign's retry may have shown that.
    if identity.error().is_none() && saved.property == new.symptom.property && new.error().is_some() {
        let entries = journal::read_entries(&context.folder.journal()).unwrap_or_default();
        if let Some(line) = entries.regressions().filter(|line| line.name == name).last() {
            identity = line.identity.clone();
        }
    }
    if by_cause { identity.is_cause_of(new) } else { identity.explains(new) }
}
