//! Finds the smallest plan that has the same failure as a run.

use std::cell::Cell;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::Result;
use temblor_workloads::plan::Plan;
use temblor_workloads::shrink::{Step, shrink, shrink_step};

use super::cause::Cause;
use super::real_shrink::{Milestone, NeededChoices, RealSearch, RerunCounts};
use crate::config::options::Executor;
use crate::executor::processes::Interrupts;
use crate::runner::replay::PastRun;
use crate::runner::trial::{SameFailure, Trials};

/// When shrinking in virtual time stops early.
#[derive(Default)]
pub(crate) struct Limit {
    /// The most smaller plans to try. Unlike a time, this gives the same result on every host.
    pub plans: Option<u64>,
    pub until: Option<Instant>,
    pub interrupts: Interrupts,
}

/// The smallest plan that failed.
pub(crate) struct Smallest {
    pub plan: Plan,
    /// How many runs it took to find it.
    pub tried: u64,
    pub lacked_time: bool,
    /// On real processes, if the plan is smaller: the folder of a failing run, and how often the plan failed again.
    pub failing_run: Option<(PathBuf, RerunCounts)>,
    /// The drawn variants and background requests that it still has.
    pub needs: NeededChoices,
    /// Whether the plan fails reliably, and passes without any one of its faults.
    pub is_proven: bool,
}

/// How far to shrink on real processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Only try the best suspects, alone and in pairs.
    Suspects,
    /// Do all that comes after trying the suspects.
    Rest,
    Full,
}

/// A plan that has the failure of a past run in virtual time: the run's own, or else its version message by message.
pub(crate) fn reproduce(trials: &Trials<'_>, past: &PastRun, cause: &Cause) -> Result<Option<Plan>> {
    if trials.shows(&past.plan, cause)? {
        return Ok(Some(past.plan.clone()));
    }
    if past.executor != Executor::Processes {
        return Ok(None);
    }
    let plan = past.concretised(trials.system)?;
    Ok(trials.shows(&plan, cause)?.then_some(plan))
}

/// Shrinks a failing plan in virtual time, where one run decides. `keep` gets each smaller plan.
pub(crate) fn in_virtual_time(
    trials: &Trials<'_>,
    plan: Plan,
    cause: &Cause,
    limit: &Limit,
    keep: &mut dyn FnMut(&Plan),
) -> Smallest {
    let has_time = || limit.until.is_none_or(|until| Instant::now() < until);
    // The shrinker asks `goes_on` once before each plan, so counting the calls counts the plans.
    let plans_tried = Cell::new(0);
    let goes_on = || {
        plans_tried.set(plans_tried.get() + 1);
        limit.plans.is_none_or(|most| plans_tried.get() <= most) && has_time() && limit.interrupts.count() == 0
    };
    let mut oracle = SameFailure::of_cause(trials, cause.clone(), goes_on, keep);
    let plan = shrink(plan, &mut oracle);
    // Shrinking ends by itself only after it has tried the plan without each fault.
    let is_proven = goes_on();
    Smallest {
        plan,
        tried: oracle.tried,
        lacked_time: !has_time(),
        failing_run: None,
        needs: NeededChoices::default(),
        is_proven,
    }
}

/// Shrinks a failing plan on real processes, and confirms the result of each step. An error stays in `search`.
pub(crate) fn on_processes(search: &mut RealSearch<'_>, plan: Plan, depth: Depth) -> Smallest {
    let is_resumed = search.is_smaller(&plan);
    let mut current = search.first_milestone(plan);

    // Isolate the failure: keep only its episode and the best suspects, and test whether those faults are needed.
    if depth != Depth::Rest && !current.is_proven {
        take_step(search, &mut current, Step::Episodes);
        take_step(search, &mut current, Step::Suspects);
        search.control(&mut current);
    }

    // Remove whatever else the failure doesn't need.
    if depth != Depth::Suspects {
        let plan = search.with_fewer_choices(current.plan.clone());
        search.advance(&mut current, plan);
        if !current.is_proven {
            take_step(search, &mut current, Step::Faults);
            search.control(&mut current);
        }
        take_step(search, &mut current, Step::Load);
        take_step(search, &mut current, Step::Requests);
    }

    // Measure how often a smaller plan fails, and test the choices that are left.
    let lacked_time = search.lacked_time;
    let proves_choices = depth != Depth::Suspects && search.has_choices(&current.plan);
    if current.failing_run.is_some() || is_resumed || proves_choices {
        search.measure(&mut current);
    }

    let Milestone { mut plan, failing_run, mut confirmed, is_proven, .. } = current;
    search.failing_run = failing_run;
    let mut needs = NeededChoices::default();
    if proves_choices && search.failing_run.is_some() {
        needs = search.prove_choices(&mut plan, &mut confirmed);
    }
    let failing_run = search.failing_run.take().map(|run| (run, confirmed));
    Smallest { plan, tried: search.tried, lacked_time, failing_run, needs, is_proven }
}

fn take_step(search: &mut RealSearch<'_>, current: &mut Milestone, step: Step) {
    let plan = shrink_step(current.plan.clone(), step, search);
    search.advance(current, plan);
}
