//! Finds the *blame* for lost writes: a phrase such as "a directory was not synced", which tells failures apart.
//!
//! A store that opens with wrong data gives no error message. So similar *states* (the files that a crash leaves at one
//! point of a recorded run) are reopened, to find the sync that would have saved the data, or else the call that turned
//! a good state into a bad one.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::Result;

use temblor_workloads::plan::{Crash, Kind, Plan};

use super::Worker;
use super::crash_kinds::{KEEP_ALL, power};
use super::failures::Suspect;
use super::plans::Lineage;
use super::runs::{Detail, FailureGroup, Finding, is_loss};
use super::states::{Recording, State};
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
    /// Gives a failure its final name. If data was lost, the blame is added to its name and its sentence.
    pub(super) fn assign_blame(
        &mut self,
        suspect: &Suspect,
        plan: &Plan,
        mut group: FailureGroup,
    ) -> Result<FailureGroup> {
        let mut name = (*group.name_parts).clone();
        if let Some(violation) = &mut group.violation
            && is_loss(violation)
        {
            if let Some(blame) = self.find_blame(suspect, plan)? {
                violation.sentence = format!("{} ({blame})", violation.sentence);
                name.detail = Some(Detail::Blame(blame));
            } else if let Some(known) = self.groups().first_like(&name) {
                // Without a blame, nothing shows that this failure differs from the known one.
                name = known;
            }
        }
        let name = self.groups().name_for(name);
        group.rename(name);
        Ok(group)
    }

    /// Blames the injected error if there is one, and otherwise the crash.
    fn find_blame(&mut self, suspect: &Suspect, plan: &Plan) -> Result<Option<String>> {
        let crash_blame = match suspect {
            Suspect::State(state) => self.blame_state(state)?,
            Suspect::Recording(recording, _) => self.blame_end(recording, plan)?,
        };
        // An injected error may merely have come before a known failure that needs none.
        if let Some(blame) = &crash_blame
            && self.groups().has_blame(blame)
        {
            return Ok(crash_blame);
        }
        Ok(error_blame(&suspect.lineage()).or(crash_blame))
    }

    /// Finds the blame for a failure at the end of a recording, by making the same crash at its last points.
    fn blame_end(&mut self, recording: &Arc<Recording>, plan: &Plan) -> Result<Option<String>> {
        let last_fault = plan.faults.last().map(|fault| &fault.fault);
        let crash = last_fault.and_then(Kind::keep_ppm).map_or(Crash::Kill, power);
        if recording.lineage.error().is_none() {
            let point_count = recording.recorded.points.points.len();
            for point in (0..point_count).rev().take(LAST_POINTS) {
                let state = State::new(recording, point, crash, 0);
                if !self.holds(&state)? {
                    return self.blame_state(&state);
                }
            }
        }
        if matches!(last_fault, Some(Kind::Shutdown { .. })) {
            return Ok(Some("the store was closed".to_owned()));
        }
        Ok(None)
    }

    /// Finds the blame for a state. The result is reused for states with the same kind of point and the same losses.
    fn blame_state(&mut self, state: &State) -> Result<Option<String>> {
        let mut losses = Losses::new();
        for lost in &state.lost {
            if let Some(path) = lost["file"].as_str() {
                losses.insert((template(path), lost["name"].is_string()));
            }
        }
        let key = format!("{} {losses:?}", state.recording.recorded.points.points[state.point].kind);
        if let Some(known) = self.groups().blames.get(&key) {
            return Ok(known.clone());
        }
        let syncs_would_help = !losses.is_empty() && self.holds(&state.with_syncs(|_| true))?;
        let blame = if syncs_would_help {
            Some(self.find_missing_sync(state, &losses)?)
        } else {
            self.find_harmful_call(state)?
        };
        self.groups().blames.insert(key, blame.clone());
        Ok(blame)
    }

    /// Finds the sync that makes a state hold: first the directories alone, then one file pattern at a time.
    fn find_missing_sync(&mut self, state: &State, losses: &Losses) -> Result<String> {
        let has_lost_name = losses.iter().any(|(_, is_name)| *is_name);
        if has_lost_name && self.holds(&state.with_syncs(|_| false))? {
            return Ok("a directory was not synced".to_owned());
        }
        for (pattern, _) in losses.iter().take(FILES_MAX) {
            if losses.len() == 1 || self.holds(&state.with_syncs(|path| template(path) == *pattern))? {
                return Ok(format!("{pattern} was not synced"));
            }
        }
        Ok("several files were not synced".to_owned())
    }

    /// Searches backwards for two adjacent crash points of which only the first holds, and blames the call between
    /// them.
    fn find_harmful_call(&mut self, state: &State) -> Result<Option<String>> {
        let crash = if state.is_kill() { Crash::Kill } else { KEEP_ALL };
        let state_at = |point| State::new(&state.recording, point, crash, 0);
        let mut bad_point = state.point;
        let mut good_point: Option<usize> = None;
        while bad_point > good_point.map_or(0, |good| good + 1) {
            let point = match good_point {
                Some(good) => good.midpoint(bad_point),
                // Steps grow slowly, because the good points between two writes may be few.
                None => bad_point.saturating_sub(1 + (state.point - bad_point) / STEP_DIVISOR),
            };
            if self.holds(&state_at(point))? {
                good_point = Some(point);
            } else {
                bad_point = point;
            }
        }
        let Some(good_point) = good_point else { return Ok(None) };
        let good = state_at(good_point);
        let bad = state_at(bad_point);
        // The recording may have dropped points between the two, so that several calls are suspects.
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
    fn holds(&mut self, state: &State) -> Result<bool> {
        if let Some(result) = self.try_shortcut(state)? {
            return Ok(result.has_held());
        }
        Ok(self.place.interrupts.count() == 0 && self.try_state(state)?.finding == Finding::Held)
    }
}

/// The blame for an injected error. It names no file, because one mistake in error handling usually shows at many.
fn error_blame(lineage: &Lineage) -> Option<String> {
    let point = lineage.error()?.on.as_ref()?.at.as_ref()?;
    Some(format!("after a failed {}", point.call.name()))
}
