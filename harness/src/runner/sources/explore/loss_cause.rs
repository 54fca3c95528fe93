//! Finds the cause of lost writes, as a phrase such as "a directory was not synced", which tells failures apart.
//!
//! A store that opens with wrong data gives no error message. So similar crash states are reopened, to find the sync
//! that would have saved the data, or else the call that turned a good state into a bad one.
//!
//! `failures.rs` calls `name_failure` before it groups a failure. The causes are cached in the shared `FailureGroups`.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::Result;

use temblor_workloads::plan::{Crash, Kind, Plan};

use super::Worker;
use super::crash_case::CrashCase;
use super::crash_kinds::{KEEP_ALL, power};
use super::plans::Lineage;
use super::runs::{Detail, FailureGroup, Finding, is_loss};
use super::states::{CrashState, Recording};
use crate::host::pattern::template;

/// The most file patterns whose sync is tried.
const FILES_MAX: usize = 5;
/// How many of its last crash points may stand for the end of a recording.
const LAST_POINTS: usize = 6;
/// The backward search grows its step by the distance so far, divided by this.
const STEP_DIVISOR: usize = 4;

/// The files that lost something in a crash: the pattern of each path, and whether the loss was a name rather than
/// data.
type Losses = BTreeSet<(String, bool)>;

impl Worker<'_, '_> {
    /// Gives a failure its final name. If data was lost, the cause of the loss is added to its name and its sentence.
    pub(super) fn name_failure(
        &mut self,
        case: &CrashCase,
        plan: &Plan,
        mut group: FailureGroup,
    ) -> Result<FailureGroup> {
        let mut name = (*group.name_parts).clone();
        if let Some(violation) = &mut group.violation
            && is_loss(violation)
        {
            if let Some(loss_cause) = self.find_loss_cause(case, plan)? {
                violation.sentence = format!("{} ({loss_cause})", violation.sentence);
                name.detail = Some(Detail::LossCause(loss_cause));
            } else if let Some(known) = self.groups().first_like(&name) {
                // Without a cause, nothing shows that this failure differs from the known one.
                name = known;
            }
        }
        let name = self.groups().name_for(name);
        group.rename(name);
        Ok(group)
    }

    /// Blames the injected error if there is one, and otherwise the crash.
    fn find_loss_cause(&mut self, case: &CrashCase, plan: &Plan) -> Result<Option<String>> {
        let from_crash = match case {
            CrashCase::CrashState(state) => self.loss_cause_of_state(state)?,
            CrashCase::Recording(recording, _) => self.loss_cause_at_end(recording, plan)?,
        };
        // An injected error may merely have come before a known failure that needs none.
        if let Some(loss_cause) = &from_crash
            && self.groups().has_loss_cause(loss_cause)
        {
            return Ok(from_crash);
        }
        Ok(injected_error_as_cause(&case.lineage()).or(from_crash))
    }

    /// Finds the cause of a loss at the end of a recording, by making the same crash at its last points.
    fn loss_cause_at_end(&mut self, recording: &Arc<Recording>, plan: &Plan) -> Result<Option<String>> {
        let last_fault = plan.faults.last().map(|fault| &fault.fault);
        let crash = last_fault.and_then(Kind::keep_ppm).map_or(Crash::Kill, power);
        if recording.lineage.error().is_none() {
            let point_count = recording.recorded.points.points.len();
            for point in (0..point_count).rev().take(LAST_POINTS) {
                let state = CrashState::new(recording, point, crash, 0);
                if !self.passes(&state)? {
                    return self.loss_cause_of_state(&state);
                }
            }
        }
        if matches!(last_fault, Some(Kind::Shutdown { .. })) {
            return Ok(Some("the store was closed".to_owned()));
        }
        Ok(None)
    }

    /// Finds the cause of a state's loss. The result is reused for states with the same kind of point and the same
    /// losses.
    fn loss_cause_of_state(&mut self, state: &CrashState) -> Result<Option<String>> {
        let mut losses = Losses::new();
        for lost in &state.lost {
            if let Some(path) = lost["file"].as_str() {
                losses.insert((template(path), lost["name"].is_string()));
            }
        }

        let key = format!("{} {losses:?}", state.recording.recorded.points.points[state.point].kind);
        if let Some(known) = self.groups().loss_causes.get(&key) {
            return Ok(known.clone());
        }

        // If the state passes with everything synced, some sync is missing. Otherwise a call has done the damage.
        let syncs_would_help = !losses.is_empty() && self.passes(&state.with_syncs(|_| true))?;
        let loss_cause = if syncs_would_help {
            Some(self.find_missing_sync(state, &losses)?)
        } else {
            self.find_harmful_call(state)?
        };
        self.groups().loss_causes.insert(key, loss_cause.clone());
        Ok(loss_cause)
    }

    /// Finds the sync that makes a state pass: first the directories alone, then one file pattern at a time.
    fn find_missing_sync(&mut self, state: &CrashState, losses: &Losses) -> Result<String> {
        let has_lost_name = losses.iter().any(|(_, is_name)| *is_name);
        if has_lost_name && self.passes(&state.with_syncs(|_| false))? {
            return Ok("a directory was not synced".to_owned());
        }
        for (pattern, _) in losses.iter().take(FILES_MAX) {
            if losses.len() == 1 || self.passes(&state.with_syncs(|path| template(path) == *pattern))? {
                return Ok(format!("{pattern} was not synced"));
            }
        }
        Ok("several files were not synced".to_owned())
    }

    /// Searches backwards for two adjacent crash points of which only the first passes, and blames the call between
    /// them.
    fn find_harmful_call(&mut self, state: &CrashState) -> Result<Option<String>> {
        let crash = if state.is_kill() { Crash::Kill } else { KEEP_ALL };
        let state_at = |point| CrashState::new(&state.recording, point, crash, 0);
        let mut bad_point = state.point;
        let mut good_point: Option<usize> = None;
        while bad_point > good_point.map_or(0, |good| good + 1) {
            let point = match good_point {
                Some(good) => good.midpoint(bad_point),
                // Steps grow slowly, because the good points between two writes may be few.
                None => bad_point.saturating_sub(1 + (state.point - bad_point) / STEP_DIVISOR),
            };
            if self.passes(&state_at(point))? {
                good_point = Some(point);
            } else {
                bad_point = point;
            }
        }

        let Some(good_point) = good_point else { return Ok(None) };
        let good = state_at(good_point);
        let bad = state_at(bad_point);
        // The recording may have dropped points between the two, so that several calls may be the cause.
        if good.calls().len() + 1 != bad.calls().len() {
            return Ok(None);
        }

        let call = good.call();
        if call.progress.ended < bad.call().progress.ended {
            return Ok(Some("a reply came before its write, or recovery drops it".to_owned()));
        }
        Ok(Some(format!("a crash after {} {}", call.call.name(), call.pattern)))
    }

    /// Reopens a state, and returns whether it keeps all promises.
    fn passes(&mut self, state: &CrashState) -> Result<bool> {
        if let Some(result) = self.try_shortcut(state)? {
            return Ok(result.has_passed());
        }
        Ok(self.slot.interrupts.count() == 0 && self.try_state(state)?.finding == Finding::Passed)
    }
}

/// Names an injected error as the cause of a loss. It names no file, because one mistake in error handling usually
/// shows at many.
fn injected_error_as_cause(lineage: &Lineage) -> Option<String> {
    let point = lineage.error()?.on.as_ref()?.at.as_ref()?;
    Some(format!("after a failed {}", point.call.name()))
}
