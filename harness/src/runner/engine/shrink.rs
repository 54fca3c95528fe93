//! Finds the smallest plan that has the same failure as a run.

use std::cell::Cell;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::Result;
use temblor_workloads::plan::Plan;
use temblor_workloads::shrink::{Oracle as _, shrink, shrink_costly};

use super::cause::Cause;
use super::real_shrink::{Confirmed, Needs, RealSearch};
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
    pub evidence: Option<(PathBuf, Confirmed)>,
    /// The drawn variants and background requests that it still has.
    pub needs: Needs,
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
    let asked = Cell::new(0);
    let goes_on = || {
        asked.set(asked.get() + 1);
        limit.plans.is_none_or(|most| asked.get() <= most) && has_time() && limit.interrupts.count() == 0
    };
    let mut oracle = SameFailure::of_cause(trials, cause.clone(), goes_on, keep);
    let plan = shrink(plan, &mut oracle);
    Smallest { plan, tried: oracle.tried, lacked_time: !has_time(), evidence: None, needs: Needs::default() }
}

/// Shrinks a failing plan on real processes, and runs the result a few more times. An error stays in `search`.
pub(crate) fn on_processes(search: &mut RealSearch<'_>, plan: Plan) -> Smallest {
    let plan = search.with_fewer_choices(plan);
    let mut plan = shrink_costly(plan, search);
    let tried = search.tried;
    let lacked_time = search.lacked_time;
    let mut confirmed = Confirmed::default();
    if (search.evidence.is_some() || search.has_choices(&plan)) && search.goes_on() {
        confirmed = search.confirm(&plan);
    }
    let needs =
        if search.evidence.is_some() { search.prove_choices(&mut plan, &mut confirmed) } else { Needs::default() };
    Smallest { plan, tried, lacked_time, evidence: search.evidence.take().map(|run| (run, confirmed)), needs }
}
