//! Runs that confirm a failure before it is reported.
//!
//! Crash states are first judged with short timeouts, so a failure is run again with the ordinary ones. A simulated
//! kill may also drop pages of mapped files that a real kill keeps. Such a failure is confirmed by running the whole
//! plan from the first start, with real kills at the calls in its `Lineage`.
//!
//! `failures.rs` calls these methods of [`Worker`]. They only make runs, and count nothing.

use std::path::Path;

use anyhow::Result;
use temblor_workloads::plan::Plan;

use super::Worker;
use super::crash_case::CrashCase;
use super::runs::{Finding, Run};
use super::states::CrashState;
use crate::executor::processes::Continuation;
use crate::host::pattern::template;
use crate::store::record::events;
use crate::testbed::disk::served::{Period, RecordedCall, is_meant};

/// A failure is refuted once the store has survived this many real kills at one kind of call.
pub(super) const REFUTATIONS: u32 = 3;

/// The result of running a plan with real kills.
pub(super) enum RealKills<'w> {
    /// This run failed too.
    Failed(Box<Run<'w>>),
    /// This many kills hit the right kind of call, and the store kept its promises.
    Passed(u32),
}

impl<'w> Worker<'w, '_> {
    /// Runs a plan from the case's state, with the timeouts of an ordinary run.
    pub(super) fn run_with_full_timeouts(&self, case: &CrashCase, plan: Plan) -> Result<Run<'w>> {
        self.run(case, case.state(), plan, None)
    }

    /// Runs the whole plan of a case, until it fails or has passed `wanted` times.
    pub(super) fn run_with_real_kills(&self, case: &CrashCase, plan: &Plan, wanted: u32) -> Result<RealKills<'w>> {
        let lineage = case.lineage();
        // When a kill misses its call, the next of these aims is tried: counting the calls on all files, the original
        // aim once more, and then earlier calls.
        let aims =
            [lineage.clone(), lineage.without_names(), lineage.clone(), lineage.earlier(), lineage.earlier().earlier()];
        let ready_us = Some(self.explorer.runner.store.init_timeout_us);
        let mut passed = 0;
        for aim in aims {
            while passed < wanted && self.slot.interrupts.count() == 0 {
                let mut run = self.run(case, None, aim.apply_to(plan), ready_us)?;
                // Short timeouts may be the only reason for this result, so repeat the run with the ordinary ones.
                if run.finding != Finding::Passed && !run.finding.is_proven_failure() {
                    run = self.run(case, None, aim.apply_to(plan), None)?;
                }
                match run.finding {
                    Finding::Failed(_) => return Ok(RealKills::Failed(Box::new(run))),
                    Finding::Passed | Finding::Stopped if has_hit_its_calls(case, &run)? => passed += 1,
                    _ => break,
                }
            }
        }
        Ok(RealKills::Passed(passed))
    }

    /// Returns a failed run whose plan can be replayed. If a random file name makes the faults of `run` miss their
    /// calls, a plan without file names is tried. If that does not fail, `run` is returned.
    pub(super) fn make_replayable(&self, case: &CrashCase, run: Run<'w>) -> Result<Run<'w>> {
        let Some(state) = case.state() else { return Ok(run) };
        if case.is_approximate() {
            return Ok(run);
        }
        let ready_us = Some(self.explorer.ready_us());
        // A file name that has occurred in more than one first start is not random.
        let is_stable = state.recording.lineage.faults.is_empty()
            && self.explorer.queue().first_starts_with.get(&*state.call().pattern) > Some(&1);
        if is_stable || has_hit_its_calls(case, &self.run(case, None, run.plan.clone(), ready_us)?)? {
            return Ok(run);
        }

        let plan = case.lineage().without_names().apply_to(&run.plan);
        if !matches!(self.run(case, None, plan.clone(), ready_us)?.finding, Finding::Failed(_)) {
            return Ok(run);
        }
        let rerun = self.run_with_full_timeouts(case, plan)?;
        Ok(if matches!(rerun.finding, Finding::Failed(_)) { rerun } else { run })
    }

    /// Runs and records a plan, from a state or else from the first start. The run has short timeouts if its time to
    /// open the store is given.
    fn run(
        &self,
        case: &CrashCase,
        from: Option<&CrashState>,
        plan: Plan,
        short_ready_timeout_us: Option<u64>,
    ) -> Result<Run<'w>> {
        let continuation = Continuation {
            node: case.lineage().node,
            past: from.map(CrashState::past),
            short_ready_timeout_us,
            records: true,
            recorded: None,
        };
        self.explorer.runner.run(plan, continuation, self.slot)
    }
}

/// Whether every fault of a case struck in this run, and the last crash hit the same kind of file in the same
/// period.
fn has_hit_its_calls(case: &CrashCase, run: &Run<'_>) -> Result<bool> {
    let faults = events::faults(run.execution.record.events()?);
    let struck = Vec::from_iter(faults.filter(|fault| fault.shows_effect() && fault.hit_file.is_some()));
    if !has_crashed_in_same_period(case, run) || struck.len() != case.lineage().faults.len() {
        return Ok(false);
    }
    let Some(state) = case.state() else { return Ok(false) };
    let last_crash = struck.iter().rfind(|fault| fault.op.f == "crash-at-io");
    Ok(last_crash.is_some_and(|crash| is_similar_file(state.call(), crash.hit_file.as_deref().unwrap_or_default())))
}

/// Whether the last crash of a run came in the period of the case's crash, or of the call before it.
fn has_crashed_in_same_period(case: &CrashCase, run: &Run<'_>) -> bool {
    let points = &run.recorded.as_ref().expect("it has recorded").points;
    let CrashCase::CrashState(state) = case else { return true };
    let real_period = points.restarts.last().and_then(|restart| last_period(points.calls.get(..restart.calls)?));
    real_period == Some(state.period()) || real_period == last_period(state.calls())
}

/// The period of the last call that has one.
fn last_period(calls: &[RecordedCall]) -> Option<Period> {
    calls.iter().rev().find_map(|call| call.progress.period)
}

/// Whether a path matches the pattern of a call, or could be its file under another random name.
fn is_similar_file(call: &RecordedCall, path: &str) -> bool {
    if is_meant(&call.pattern, path) {
        return true;
    }
    // A random name has the same length and form each time.
    let depth = |path: &str| path.matches('/').count();
    let extension = |path: &str| Path::new(path).extension().and_then(|extension| Some(template(extension.to_str()?)));
    path.len() == call.path.len() && depth(path) == depth(&call.path) && extension(path) == extension(&call.path)
}
