//! Slow or stuck? Repeats a failure of liveness with a much longer wait. That changes no verdict.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use temblor_checkers::copies;
use temblor_checkers::op::Kind;
use temblor_checkers::table::{PropertyKind, find};
use temblor_workloads::plan::Plan;

use crate::campaign::regression::try_result::{CleanTryCondition, TryJudge, TryResult};
use crate::host::text::counted;
use crate::runner::engine::cause::Cause;
use crate::runner::engine::pool::Pool;
use crate::runner::engine::settings::RunSettings;
use crate::runner::execution::ExecutedRun;
use crate::runner::replay::PastRun;
use crate::store::history::History;
use crate::store::record::events::{self, Event};

/// The wait is this many times as long as it was, or at least [`FACTOR_MIN`] times if time is short.
const FACTOR: u32 = 6;
const FACTOR_MIN: u32 = 2;
/// The shape of a node that does not finish its restart. It has a bound of its own.
const NEVER_READY: &str = "never-ready";

/// The settings for repeating one failure with a longer wait.
pub(super) struct LongerWait<'a> {
    pub settings: RunSettings,
    pub cause: &'a Cause,
    pub scratch: &'a Path,
    /// This many runs are made in parallel, since not each may have the failure.
    pub runs: usize,
    pub pool: &'a Pool,
    pub until: Option<Instant>,
    pub goes_on: &'a dyn Fn() -> bool,
}

/// How soon the system recovered in a run, the worst case last.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Recovery {
    InTime,
    Slow(Duration),
    Stuck(Duration),
}

/// Whether more time after the heal could end this failure.
pub(super) fn depends_on_wait(cause: &Cause) -> bool {
    let is_liveness = find(&cause.property).is_some_and(|checker| checker.kind == PropertyKind::Liveness);
    is_liveness && cause.property != "majority-serves" && (cause.crash_error().is_none() || cause.shape == NEVER_READY)
}

impl LongerWait<'_> {
    /// Repeats a run, and returns the result in words.
    pub(super) fn run(mut self, past: &PastRun) -> Result<String> {
        // Choose the largest factor that fits into the time that is left.
        let (wait_start, waited) = wait_in(&events::read(&History::open(&past.folder)?)?, self.cause)?;
        let left = self.until.map_or(Duration::MAX, |until| until.saturating_duration_since(Instant::now()));
        let factor =
            (FACTOR_MIN..=FACTOR).rfind(|factor| wait_start + waited * *factor < left).context("there was no time")?;

        // Extend both waits: for the recovery after the heal, and for a node to become ready.
        let settle = Duration::from_millis(self.settings.system.bound_ms(&past.plan));
        let plan = Plan { settle_us: Some((settle * factor).as_micros() as u64), ..past.plan.clone() };
        let ready_us = self.settings.init_timeout_us.max(self.settings.system.ready_us());
        self.settings.init_timeout_us = ready_us.saturating_mul(factor.into());

        // The original limit, the extended one if a run may wait it out, and the event from which they count.
        let (original_limit, extended_limit, since) = if self.cause.shape == NEVER_READY {
            (Duration::from_micros(ready_us), Duration::MAX, "restart")
        } else if let Some(real) = self.settings.system.real().filter(|_| self.cause.property == copies::PROPERTY) {
            (Duration::from_micros(real.description.agreement_us(settle.as_micros() as u64)), Duration::MAX, "heal")
        } else {
            (settle, settle * factor, "heal")
        };

        let runner = self.settings.runner()?;
        let judge = TryJudge {
            saved: self.cause,
            settings: &runner.settings,
            plan: &plan,
            needed: &CleanTryCondition::AnyFault,
        };
        let goes_on = || (self.goes_on)() && self.until.is_none_or(|until| Instant::now() < until);
        let recoveries = self.pool.map(vec![(); self.runs], 1, &goes_on, &|(), slot| {
            let finished = slot.run(&runner, &plan, self.scratch);
            let run = finished.execution.ok().filter(|_| !finished.is_stopped)?;
            recovery(&judge, &run, original_limit, extended_limit)
        })?;
        let recoveries = Vec::from_iter(recoveries.into_iter().flatten());

        Ok(match recoveries.iter().max().context("no run had a verdict")? {
            Recovery::Stuck(time) => {
                format!("stuck: with a longer wait, it had not recovered {:.1} s after the {since}", time.as_secs_f64())
            }
            Recovery::Slow(time) => {
                format!("slow: with a longer wait, it recovered within {:.1} s of the {since}", time.as_secs_f64())
            }
            // These runs needed no extra time, so they don't show that the failure would have ended.
            Recovery::InTime => {
                format!("it did not occur in {} with a longer wait", counted(recoveries.len(), "run", "runs"))
            }
        })
    }
}

/// How soon the system recovered in a run with the extended limit; `None` if the run does not show that.
fn recovery(
    judge: &TryJudge<'_>,
    run: &ExecutedRun,
    original_limit: Duration,
    extended_limit: Duration,
) -> Option<Recovery> {
    let (heal, waited) = wait_in(run.record.events().ok()?, judge.saved).ok()?;
    match judge.result_of(run) {
        TryResult::Returned(_) => return Some(Recovery::Stuck(waited)),
        TryResult::Hidden(_) | TryResult::NoVerdict(_) => return None,
        _ => {}
    }

    // The time from the heal until the last outage ended.
    let outages = run.record.facts().outages.iter().flatten();
    let last_outage_end =
        outages.map(|outage| Duration::from_micros(outage.from_us + outage.length_us).saturating_sub(heal)).max();
    // A run ends once the system has met its obligations, so the wait stands in for the recovery time. If the run has
    // waited out its whole limit, though, that says nothing.
    let recovery_time = last_outage_end.filter(|time| *time > original_limit).unwrap_or(waited);
    Some(if recovery_time > original_limit && waited < extended_limit || last_outage_end > Some(original_limit) {
        Recovery::Slow(recovery_time)
    } else {
        Recovery::InTime
    })
}

/// When a run began to wait for the system, and for how long: after its heal or, for this cause, during its longest
/// restart.
fn wait_in(events: &[Event], cause: &Cause) -> Result<(Duration, Duration)> {
    let awaits_restart = cause.shape == NEVER_READY;
    let wait = |begun_ns: u64, ended_ns: u64| {
        (Duration::from_nanos(begun_ns), Duration::from_nanos(ended_ns.saturating_sub(begun_ns)))
    };
    // When each open wait began, by the node that restarts and the fault that stopped it. The heal has neither.
    let mut open = BTreeMap::new();
    let mut waits = Vec::new();
    for event in events {
        match event {
            Event::Heal { time_ns } if !awaits_restart => {
                // A second heal follows the return of a node that was left out.
                if let Some(begun_ns) = open.insert((None, None), *time_ns) {
                    waits.push(wait(begun_ns, *time_ns));
                }
            }
            Event::Fault(restart) if awaits_restart && restart.op.f == "restart" => {
                let key = (restart.op.node.as_deref(), restart.op.of);
                if restart.kind == Kind::Invoke {
                    open.insert(key, restart.time_ns);
                } else if let Some(begun_ns) = open.remove(&key) {
                    waits.push(wait(begun_ns, restart.time_ns));
                }
            }
            Event::Drained { time_ns, .. } => waits.extend(open.values().map(|begun_ns| wait(*begun_ns, *time_ns))),
            _ => {}
        }
    }
    let awaited = if awaits_restart { "restart" } else { "heal" };
    waits.into_iter().max_by_key(|(_, waited)| *waited).with_context(|| format!("the run has no {awaited}"))
}
