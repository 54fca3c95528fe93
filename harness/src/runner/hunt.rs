//! Measures how well temblor finds planted bugs.
//!
//! For each planted bug and starting seed, it draws, runs and judges plan after plan, until the bug violates the
//! expected property or the budget ends. The planner never sees the bug. The correct algorithms run with the same kind
//! of plans; every violation there is a false alarm.

pub mod clock;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use nix::sys::resource::UsageWho;
use temblor_checkers::verdict::{Judgement, Standing, Verdict};
use temblor_node::bugs::BugEntry;
use temblor_workloads::draw::Wishes;
use temblor_workloads::plan::Plan;

use self::clock::SearchClock;
use crate::config::options::Executor;
use crate::executor::virtual_time::RunIo;
use crate::run::coverage::behaviours::Sequences;
use crate::runner::engine::cause::Cause;
use crate::runner::engine::outcome::RunOutcome;
use crate::runner::engine::shrink::{Limit, in_virtual_time};
use crate::runner::engine::tally::Tolerance;
use crate::runner::sources::feedback::{Memory, Planner};
use crate::runner::sources::generator::varied;
use crate::runner::trial::TypedTrial;
use crate::runner::trial::{Failure, Trial, Trials};

/// The fewest broadcasts for a run to count.
const BROADCASTS_MIN: u64 = 100;
/// The fewest senders for a run to count.
const SENDERS_MIN: usize = 3;

/// One search from one starting seed.
#[derive(Debug)]
pub struct Hunt {
    /// The bug's table entry.
    pub entry: &'static BugEntry,
    /// The number of plans; the last one failed, if one did.
    pub runs: u64,
    /// How long the search took.
    pub took: Duration,
    /// The first plan that failed, its failure, and the smallest plan that fails in the same way.
    pub found: Option<HuntResult>,
}

/// The result of a search.
#[derive(Debug)]
pub struct HuntResult {
    /// The original plan.
    pub plan: Plan,
    /// The failure of the original plan.
    pub failure: Failure,
    /// The shrunk plan; `None` if nobody requested it.
    pub shrunk: Option<Plan>,
    /// How long shrinking took.
    pub shrunk_in: Duration,
}

/// The results of runs of a correct algorithm.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quiet {
    /// Runs that count.
    pub runs: u64,
    /// Hardly tested runs, which don't count: they had too few broadcasts, senders or answers, or a fault class of the
    /// plan had no effect.
    pub idle: u64,
    /// Requests.
    pub operations: u64,
    /// Deliveries.
    pub deliveries: u64,
    /// Affected frames, by fault.
    pub bites: BTreeMap<String, u64>,
    /// Seeds of runs with a violation.
    pub alarms: Vec<u64>,
    /// Seeds of runs in which something promised could not be judged.
    pub unknown: Vec<u64>,
}

/// The plan that a search for a planted bug draws for a seed.
pub fn plan(trials: &Trials<'_>, seed: u64) -> Result<Plan> {
    varied(trials.executor(), trials.system, seed)
}

/// Runs plans from a starting seed on, until `goes_on` refuses. With `feedback`, half of them are variants of those
/// that reached rare behaviours. `goes_on` gets each plan, whether that is the plan of its seed alone, and the result.
///
/// # Errors
/// A plan can't be drawn or run, or `goes_on` fails.
pub fn explore(
    trials: &Trials<'_>,
    start: u64,
    feedback: bool,
    mut goes_on: impl FnMut(&Plan, bool, &Trial) -> Result<bool>,
) -> Result<()> {
    explore_typed(trials, start, feedback, &mut |plan, is_of_seed, trial| goes_on(plan, is_of_seed, &trial.into()))
}

/// Like [`explore`], with typed reasons.
pub(crate) fn explore_typed(
    trials: &Trials<'_>,
    start: u64,
    feedback: bool,
    goes_on: &mut dyn FnMut(&Plan, bool, TypedTrial) -> Result<bool>,
) -> Result<()> {
    let system = trials.system;
    let executor = trials.executor();
    let planner = Planner { system, executor, wishes: Wishes::default(), original: &|seed| plan(trials, seed) };
    let feedback = feedback && executor != Executor::Processes;
    let mut memory = Memory::default();
    for seed in (0..).map(|offset| start.wrapping_add(offset)) {
        let generated = if feedback { planner.next(&memory, seed)? } else { planner.blind(seed)? };
        let mut sequences = feedback.then(Sequences::default);
        let trial = if feedback {
            trials.run_observed(&generated.plan, RunIo::default(), &mut sequences)?
        } else {
            trials.run_typed(&generated.plan)?
        };
        if !goes_on(&generated.plan, generated.is_of_seed(), trial)? {
            break;
        }
        if let Some(sequences) = sequences {
            memory.learn(&generated, sequences.observed(0));
        }
    }
    Ok(())
}

/// Searches for one bug from one starting seed.
pub fn search(trials: &Trials<'_>, entry: &'static BugEntry, start: u64, budget: Duration) -> Result<Hunt> {
    let clock = SearchClock::begin(trials.executor(), UsageWho::RUSAGE_THREAD);
    let mut runs = 0;
    while clock.spent() < budget {
        let plan = plan(trials, start + runs)?;
        let trial = trials.run(&plan)?;
        runs += 1;
        if violates(&trial.verdict, entry.property)
            && let Some(failure) = trial.failure()
        {
            return Ok(Hunt {
                entry,
                runs,
                took: clock.spent(),
                found: Some(HuntResult { plan, failure, shrunk: None, shrunk_in: Duration::ZERO }),
            });
        }
    }
    Ok(Hunt { entry, runs, took: clock.spent(), found: None })
}

/// Whether a promise of this property was broken. If its condition did not hold, the promise does not count.
pub fn violates(verdict: &Verdict, property: &str) -> bool {
    let named = verdict.properties.iter().find(|judged| judged.property == property);
    named.is_some_and(|judged| judged.standing == Standing::Promised && judged.judgement == Judgement::Invalid)
}

/// Shrinks the plan of a search, within a time limit.
pub fn reduce(trials: &Trials<'_>, found: &mut HuntResult, budget: Duration) {
    let begun = Instant::now();
    found.shrunk = Some(smallest(trials, found.plan.clone(), &found.failure, begun, budget));
    found.shrunk_in = begun.elapsed();
}

/// Like [`reduce`], in lockstep. Smaller plans run in `sim`, where the same nodes do the same a hundred times faster;
/// the result then runs in lockstep. If it does not fail there in the same way, lockstep tries the plans itself.
pub fn reduce_in_lockstep(trials: &Trials<'_>, simulated: &Trials<'_>, found: &mut HuntResult, budget: Duration) {
    let begun = Instant::now();
    let small = smallest(simulated, found.plan.clone(), &found.failure, begun, budget);
    let fails = trials.shows(&small, &Cause::of_failure(&found.failure)).unwrap_or(false);
    if !fails {
        return reduce(trials, found, budget);
    }
    found.shrunk = Some(small);
    found.shrunk_in = begun.elapsed();
}

fn smallest(trials: &Trials<'_>, plan: Plan, failure: &Failure, begun: Instant, budget: Duration) -> Plan {
    let limit = Limit { until: begun.checked_add(budget), ..Limit::default() };
    in_virtual_time(trials, plan, &Cause::of_failure(failure), &limit, &mut |_| {}).plan
}

/// Runs a correct algorithm with the plan of this seed, and adds the result.
pub fn listen(trials: &Trials<'_>, seed: u64, results: &mut Quiet) -> Result<()> {
    let plan = plan(trials, seed)?;
    let judged = trials.run_typed(&plan)?.judged;
    let counts = &judged.verdict.counts;
    let outcome = Tolerance::HUNT.apply(RunOutcome::of(&judged));
    if outcome == RunOutcome::Failed {
        results.alarms.push(seed);
    }

    // A run only counts as evidence if it had enough requests and senders, and each class of faults had an effect.
    let mut senders: Vec<&str> = plan.operations.iter().map(|operation| operation.node.as_str()).collect();
    senders.sort_unstable();
    senders.dedup();
    let fault_classes = plan.faults.iter().map(|fault| temblor_workloads::faults::class_of(&fault.fault));
    let all_had_effect = fault_classes.into_iter().all(|class| counts.bites.get(class).is_some_and(|bites| *bites > 0));
    if counts.invoked < BROADCASTS_MIN
        || senders.len() < SENDERS_MIN.min(plan.nodes.len())
        || !all_had_effect
        || outcome.gap().is_some_and(|gap| !gap.is_empty_run())
    {
        results.idle += 1;
        return Ok(());
    }

    if matches!(outcome, RunOutcome::Untested { .. } | RunOutcome::NoVerdict(_)) {
        results.unknown.push(seed);
    }
    results.runs += 1;
    results.operations += counts.invoked;
    results.deliveries += counts.deliveries;
    for (fault, bites) in &counts.bites {
        *results.bites.entry(fault.clone()).or_default() += bites;
    }
    Ok(())
}
