//! Runs that confirm a failure: with the full times, and with real kills where a copy of the disk may lack mapped pages.

use std::path::Path;

use anyhow::Result;
use temblor_workloads::plan::Plan;

use super::Worker;
use super::failures::Suspect;
use super::runs::{Finding, Run};
use super::states::State;
use crate::executor::processes::Continuation;
use crate::host::pattern::template;
use crate::testbed::disk::served::{RecordedCall, is_meant};
use crate::store::record::events::{self, FaultEvent, Stage};

/// So many real kills at one kind of call have to hold to refute a failure.
pub(super) const REFUTATIONS: u32 = 3;

/// What real kills have shown.
pub(super) enum RealKills<'w> {
    Failed(Box<Run<'w>>),
    /// So many came at the right kind of call, and held.
    Held(u32),
}

impl<'w> Worker<'w, '_> {
    /// Makes a run again with the times of an ordinary one.
    pub(super) fn patiently(&self, suspect: &Suspect, plan: Plan) -> Result<Run<'w>> {
        self.run(suspect, suspect.state(), plan, None)
    }

    /// Runs the whole plan of a suspect, until it fails or has held so many times.
    pub(super) fn with_real_kills(&self, suspect: &Suspect, plan: &Plan, wanted: u32) -> Result<RealKills<'w>> {
        let (lineage, mut held) = (suspect.lineage(), 0);
        for aimed in
            [lineage.clone(), lineage.without_names(), lineage.clone(), lineage.earlier(), lineage.earlier().earlier()]
        {
            while held < wanted && self.interrupts.count() == 0 {
                let mut trial =
                    self.run(suspect, None, aimed.apply_to(plan), Some(self.explorer.trials.store.init_timeout_us))?;
                if trial.finding != Finding::Held
                    && !matches!(&trial.finding, Finding::Failed(cause) if cause.is_proven)
                {
                    trial = self.run(suspect, None, aimed.apply_to(plan), None)?;
                }
                match trial.finding {
                    Finding::Failed(_) => return Ok(RealKills::Failed(Box::new(trial))),
                    Finding::Held | Finding::Stopped if has_met_its_calls(suspect, &trial)? => held += 1,
                    _ => break,
                }
            }
        }
        Ok(RealKills::Held(held))
    }

    /// The same failure with a plan that meets its calls again, if a random name keeps this one from doing so.
    pub(super) fn replayable(&self, suspect: &Suspect, trial: Run<'w>) -> Result<Run<'w>> {
        let Some(state) = suspect.state().filter(|_| !suspect.is_approximate()) else { return Ok(trial) };
        let ready_us = Some(self.explorer.ready_us());
        // A name that came back in another first start is not random.
        let is_stable = state.recording.lineage.faults.is_empty()
            && self.explorer.queue().first_starts_with.get(&*state.call().pattern) > Some(&1);
        if is_stable || has_met_its_calls(suspect, &self.run(suspect, None, trial.plan.clone(), ready_us)?)? {
            return Ok(trial);
        }
        let plan = suspect.lineage().without_names().apply_to(&trial.plan);
        if !matches!(self.run(suspect, None, plan.clone(), ready_us)?.finding, Finding::Failed(_)) {
            return Ok(trial);
        }
        let again = self.patiently(suspect, plan)?;
        Ok(if matches!(again.finding, Finding::Failed(_)) { again } else { trial })
    }

    fn run(&self, suspect: &Suspect, from: Option<&State>, plan: Plan, hasty_ready_us: Option<u64>) -> Result<Run<'w>> {
        let continuation = Continuation {
            node: suspect.lineage().node,
            past: from.map(State::past),
            hasty_ready_us,
            records: true,
            recorded: None,
        };
        self.explorer.trials.run(plan, continuation, self.interrupts)
    }
}

/// Whether each fault of a suspect has struck in this run, and its last crash at the same kind of file, in the same period.
fn has_met_its_calls(suspect: &Suspect, trial: &Run<'_>) -> Result<bool> {
    let faults = events::faults(trial.execution.record.events()?);
    let struck = Vec::from_iter(faults.filter(|fault| fault.stage == Stage::TookEffect && fault.hit_file.is_some()));
    let is_alike = |fault: &&FaultEvent| {
        let call = suspect.state().map(State::call);
        let path = fault.hit_file.as_deref().unwrap_or_default();
        // A random name has the same length and form each time.
        let form = |path: &str| {
            (path.matches('/').count(), Path::new(path).extension().and_then(|end| Some(template(end.to_str()?))))
        };
        call.is_some_and(|call| {
            is_meant(&call.pattern, path) || form(path) == form(&call.path) && path.len() == call.path.len()
        })
    };
    let period = |calls: &[RecordedCall]| calls.iter().rev().find_map(|call| call.progress.period);
    let points = &trial.recorded.as_ref().expect("it has recorded").points;
    let real = points.restarts.last().and_then(|restart| period(points.calls.get(..restart.calls)?));
    let is_in_time =
        !matches!(suspect, Suspect::State(state) if real != Some(state.period()) && real != period(state.calls()));
    Ok(is_in_time
        && struck.len() == suspect.lineage().faults.len()
        && struck.iter().rfind(|fault| fault.name == "crash-at-io").is_some_and(is_alike))
}
