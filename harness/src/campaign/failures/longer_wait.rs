//! Slow or stuck? Repeats a failure of liveness with a much longer wait. That changes no verdict.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use temblor_checkers::outage::Outage;
use temblor_checkers::table::{PropertyKind, find};
use temblor_workloads::plan::Plan;

use super::evidence::{Evidence, NeededFaults, Probe};
use crate::host::text::counted;
use crate::runner::engine::cause::Cause;
use crate::runner::engine::pool;
use crate::runner::engine::settings::RunSettings;
use crate::runner::execution::Execution;
use crate::runner::replay::PastRun;
use crate::store::history::History;

/// The wait is so many times as long as it was, or at least the second number if time is short.
const TIMES: u32 = 6;
const TIMES_MIN: u32 = 2;

pub(super) struct LongerWait<'a> {
    pub settings: RunSettings,
    pub cause: &'a Cause,
    pub scratch: &'a Path,
    /// So many runs are made in parallel, since not each may have the failure.
    pub runs: usize,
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
    is_liveness && cause.property != "majority-serves" && cause.crash().is_none()
}

impl LongerWait<'_> {
    /// Repeats a run, and returns the result in words.
    pub fn run(mut self, past: &PastRun) -> Result<String> {
        let (before, waited) = around_heal(&past.folder)?;
        let left = self.until.map_or(Duration::MAX, |until| until.saturating_duration_since(Instant::now()));
        let times = (TIMES_MIN..=TIMES).rfind(|times| before + waited * *times < left).context("there was no time")?;
        let settle = Duration::from_millis(self.settings.system.bound_ms(&past.plan));
        let plan = Plan { settle_us: Some((settle * times).as_micros() as u64), ..past.plan.clone() };
        let ready_us = self.settings.init_timeout_us.max(self.settings.system.ready_us());
        self.settings.init_timeout_us = ready_us.saturating_mul(times.into());
        let runner = self.settings.runner()?;
        let probe = Probe { saved: self.cause, settings: &runner.settings, plan: &plan, needed: &NeededFaults::Any };
        let goes_on = || (self.goes_on)() && self.until.is_none_or(|until| Instant::now() < until);
        let courses = pool::map(vec![(); self.runs], self.runs, &goes_on, &|(), stop| {
            let finished = runner.run(&plan, self.scratch, stop);
            let run = finished.execution.ok().filter(|_| !finished.is_stopped)?;
            course(&probe.evidence(&run), &run, settle.min(waited), settle * times)
        })?;
        let courses = Vec::from_iter(courses.into_iter().flatten());
        Ok(match courses.iter().max().context("no run had a verdict")? {
            Course::Stuck(time) => {
                format!("stuck: with a longer wait, it was not back {:.1} s after the heal", time.as_secs_f64())
            }
            Course::Slow(time) => {
                format!("slow: with a longer wait, it was back within {:.1} s of the heal", time.as_secs_f64())
            }
            Course::InTime => {
                format!("in {} with a longer wait, it was back in time", counted(courses.len(), "run", "runs"))
            }
        })
    }
}

/// The course of a run that had the time `longer` in place of `bound`; `None` if it shows nothing.
fn course(evidence: &Evidence, run: &Execution, bound: Duration, longer: Duration) -> Option<Course> {
    let (heal, waited) = around_heal(run.folder.path()).ok()?;
    match evidence {
        Evidence::Returned(_) => return Some(Course::Stuck(waited)),
        Evidence::Hidden(_) | Evidence::Undecided(_) => return None,
        _ => {}
    }
    let outages: Vec<Outage> = serde_json::from_value(run.ended.facts["outages"].clone()).unwrap_or_default();
    let served = outages.iter().map(|of| Duration::from_micros(of.from_us + of.length_us).saturating_sub(heal)).max();
    // A run ends once nothing is owed. If nothing shows that moment, it takes all its time.
    let back = served.filter(|time| *time > bound).unwrap_or(waited);
    Some(if back > bound && waited < longer || served > Some(bound) { Course::Slow(back) } else { Course::InTime })
}

/// How long a run took until its heal, and after it.
fn around_heal(run: &Path) -> Result<(Duration, Duration)> {
    let history = History::open(run)?;
    let mut times = Vec::new();
    for line in BufReader::new(history.bytes()?).lines() {
        let line = line.with_context(|| history.failed())?;
        if line.contains(r#""f":"heal""#) || line.contains(r#""f":"drained""#) {
            let op: Value = serde_json::from_str(&line)?;
            times.extend(op["time"].as_u64().filter(|_| op["process"] == "nemesis").map(Duration::from_nanos));
        }
    }
    ensure!(times.len() > 1, "the run has no heal");
    Ok((times[0], times[times.len() - 1].saturating_sub(times[0])))
}
