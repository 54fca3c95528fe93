//! Slow or stuck? Repeats a failure of liveness with a much longer wait. That changes no verdict.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use temblor_checkers::copies;
use temblor_checkers::op::Kind;
use temblor_checkers::table::{PropertyKind, find};
use temblor_workloads::plan::Plan;

use crate::campaign::regression::try_result::{Needed, Probe, TryResult};
use crate::host::text::counted;
use crate::runner::engine::cause::Cause;
use crate::runner::engine::pool::Pool;
use crate::runner::engine::settings::RunSettings;
use crate::runner::execution::ExecutedRun;
use crate::runner::replay::PastRun;
use crate::store::history::History;
use crate::store::record::events::{self, Event};

/// The wait is so many times as long as it was, or at least the second number if time is short.
const TIMES: u32 = 6;
const TIMES_MIN: u32 = 2;
/// The shape of a node that does not finish its restart. It has a bound of its own.
const NEVER_READY: &str = "never-ready";

pub(super) struct LongerWait<'a> {
    pub settings: RunSettings,
    pub cause: &'a Cause,
    pub scratch: &'a Path,
    /// So many runs are made in parallel, since not each may have the failure.
    pub runs: usize,
    pub pool: &'a Pool,
    pub until: Option<Instant>,
    pub goes_on: &'a dyn Fn() -> bool,
}

/// What became of a run after its heal, the worst last.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Course {
    InTime,
    Slow(Duration),
    Stuck(Duration),
}

/// Whether more time after the heal could end this failure.
pub(super) fn depends_on_wait(cause: &Cause) -> bool {
    let is_liveness = find(&cause.property).is_some_and(|checker| checker.kind == PropertyKind::Liveness);
    is_liveness && cause.property != "majority-serves" && (cause.crash().is_none() || cause.shape == NEVER_READY)
}

impl LongerWait<'_> {
    /// Repeats a run, and returns the result in words.
    pub fn run(mut self, past: &PastRun) -> Result<String> {
        let (before, waited) = wait_in(&events::read(&History::open(&past.folder)?)?, self.cause)?;
        let left = self.until.map_or(Duration::MAX, |until| until.saturating_duration_since(Instant::now()));
        let times = (TIMES_MIN..=TIMES).rfind(|times| before + waited * *times < left).context("there was no time")?;
        let settle = Duration::from_millis(self.settings.system.bound_ms(&past.plan));
        let plan = Plan { settle_us: Some((settle * times).as_micros() as u64), ..past.plan.clone() };
        let ready_us = self.settings.init_timeout_us.max(self.settings.system.ready_us());
        self.settings.init_timeout_us = ready_us.saturating_mul(times.into());
        let (bound, longer, since) = if self.cause.shape == NEVER_READY {
            (Duration::from_micros(ready_us), Duration::MAX, "restart")
        } else if let Some(real) = self.settings.system.real().filter(|_| self.cause.property == copies::PROPERTY) {
            (Duration::from_micros(real.description.agreement_us(settle.as_micros() as u64)), Duration::MAX, "heal")
        } else {
            (settle, settle * times, "heal")
        };
        let runner = self.settings.runner()?;
        let probe = Probe { saved: self.cause, settings: &runner.settings, plan: &plan, needed: &Needed::AnyFault };
        let goes_on = || (self.goes_on)() && self.until.is_none_or(|until| Instant::now() < until);
        let courses = self.pool.map(vec![(); self.runs], 1, &goes_on, &|(), place| {
            let finished = place.run(&runner, &plan, self.scratch);
            let run = finished.execution.ok().filter(|_| !finished.is_stopped)?;
            course(&probe, &run, bound, longer)
        })?;
        let courses = Vec::from_iter(courses.into_iter().flatten());
        Ok(match courses.iter().max().context("no run had a verdict")? {
            Course::Stuck(time) => {
                format!("stuck: with a longer wait, it had not recovered {:.1} s after the {since}", time.as_secs_f64())
            }
            Course::Slow(time) => {
                format!("slow: with a longer wait, it recovered within {:.1} s of the {since}", time.as_secs_f64())
            }
            // These runs needed no extra time, so they don't show that the failure would have ended.
            Course::InTime => {
                format!("it did not occur in {} with a longer wait", counted(courses.len(), "run", "runs"))
            }
        })
    }
}

/// The course of a run that had the time `longer` in place of `bound`; `None` if it shows nothing.
fn course(probe: &Probe<'_>, run: &ExecutedRun, bound: Duration, longer: Duration) -> Option<Course> {
    let (heal, waited) = wait_in(run.record.events().ok()?, probe.saved).ok()?;
    match probe.evidence(run) {
        TryResult::Returned(_) => return Some(Course::Stuck(waited)),
        TryResult::Hidden(_) | TryResult::Undecided(_) => return None,
        _ => {}
    }
    let outages = run.record.facts().outages.iter().flatten();
    let served =
        outages.map(|outage| Duration::from_micros(outage.from_us + outage.length_us).saturating_sub(heal)).max();
    // A run ends once nothing is owed. If nothing shows that moment, it takes all its time.
    let back = served.filter(|time| *time > bound).unwrap_or(waited);
    Some(if back > bound && waited < longer || served > Some(bound) { Course::Slow(back) } else { Course::InTime })
}

/// When a run began to wait for the system, and for how long: after its heal or, for this cause, during its longest restart.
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
