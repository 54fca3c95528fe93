//! Why writes were lost. The store has no message for that, so similar states are reopened: which sync would have saved the data, or
//! which call turned a good state into a bad one?

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::Result;

use temblor_workloads::plan::{Crash, Kind, Plan};

use super::Worker;
use super::crash_kinds::power;
use super::failures::Suspect;
use super::plans::Lineage;
use super::runs::{FailureGroup, Finding, is_loss, outcome};
use super::states::{Recording, State};
use crate::host::pattern::template;
use crate::runner::engine::outcome::RunOutcome;

/// The most kinds of file that are tried, and how many of its last points may stand for the end of a recording.
const FILES_MAX: usize = 5;
const LAST_POINTS: usize = 6;

impl Worker<'_, '_> {
    /// The cause of a run with this plan, with its blame in its name and its sentence.
    pub(super) fn blamed(&mut self, suspect: &Suspect, plan: &Plan, mut cause: FailureGroup) -> Result<FailureGroup> {
        if let Some(violation) = cause.violation.as_mut().filter(|violation| is_loss(violation)) {
            let blame = match suspect {
                Suspect::State(state) => self.blame(state)?,
                Suspect::Recording(recording, _) => self.blame_end(recording, plan)?,
            };
            // An error may only have come before a failure that needs none.
            let needs_no_error = blame.as_ref().is_some_and(|blame| self.causes().has_blame(blame));
            let blame = error_of(&suspect.lineage()).filter(|_| !needs_no_error).or(blame);
            // Nothing shows that it differs from a known one.
            if let Some(known) = self.causes().first_like(&cause.name).filter(|_| blame.is_none()) {
                cause.name = known;
            }
            if let Some(blame) = blame {
                (cause.name, violation.sentence) =
                    (format!("{}: {blame}", cause.name), format!("{} ({blame})", violation.sentence));
            }
        }
        cause.name = self.causes().name_for(&cause.name);
        Ok(cause)
    }

    fn blame_end(&mut self, recording: &Arc<Recording>, plan: &Plan) -> Result<Option<String>> {
        let last = plan.faults.last().map(|fault| &fault.fault);
        let crash = last.and_then(Kind::keep_ppm).map_or(Crash::Kill, power);
        for point in (0..recording.recorded.points.points.len())
            .rev()
            .take(LAST_POINTS)
            .filter(|_| recording.lineage.error().is_none())
        {
            let state = State::new(recording, point, crash, 0);
            if !self.holds(&state)? {
                return self.blame(&state);
            }
        }
        Ok(matches!(last, Some(Kind::Shutdown { .. })).then(|| "the store was closed".to_owned()))
    }

    fn blame(&mut self, state: &State) -> Result<Option<String>> {
        let losses = BTreeSet::from_iter(
            state.lost.iter().filter_map(|lost| Some((template(lost["file"].as_str()?), lost["name"].is_string()))),
        );
        let key = format!("{} {losses:?}", state.recording.recorded.points.points[state.point].kind);
        if let Some(known) = self.causes().blames.get(&key) {
            return Ok(known.clone());
        }
        let blame = match !losses.is_empty() && self.holds(&state.with_syncs(|_| true))? {
            true => Some(self.missing_sync(state, &losses)?),
            false => self.harmful_call(state)?,
        };
        self.causes().blames.insert(key, blame.clone());
        Ok(blame)
    }

    /// `losses` has the patterns of the files that lost something, and whether that was a name.
    fn missing_sync(&mut self, state: &State, losses: &BTreeSet<(String, bool)>) -> Result<String> {
        if losses.iter().any(|(_, is_name)| *is_name) && self.holds(&state.with_syncs(|_| false))? {
            return Ok("a directory was not synced".to_owned());
        }
        for (pattern, _) in losses.iter().take(FILES_MAX) {
            if losses.len() == 1 || self.holds(&state.with_syncs(|path| template(path) == *pattern))? {
                return Ok(format!("{pattern} was not synced"));
            }
        }
        Ok("several files were not synced".to_owned())
    }

    /// Searches backwards for two points in a row of which only the first holds.
    fn harmful_call(&mut self, state: &State) -> Result<Option<String>> {
        let at = |point| {
            State::new(&state.recording, point, if state.is_kill() { Crash::Kill } else { power(1_000_000) }, 0)
        };
        let (mut bad, mut good) = (state.point, None);
        while bad > good.map_or(0, |good| good + 1) {
            // Steps grow slowly, because the good points between two writes may be few.
            let point = good.map_or(bad.saturating_sub(1 + (state.point - bad) / 4), |good: usize| good.midpoint(bad));
            if self.holds(&at(point))? { good = Some(point) } else { bad = point }
        }
        let (Some(good), bad) = (good.map(at), at(bad)) else { return Ok(None) };
        let blame = match good.call() {
            call if call.progress.ended < bad.call().progress.ended => "a reply came before its write".to_owned(),
            call => format!("a crash after {} {}", call.call.name(), call.pattern),
        };
        // The points between them may not have been kept.
        Ok((good.calls().len() + 1 == bad.calls().len()).then_some(blame))
    }

    fn holds(&mut self, state: &State) -> Result<bool> {
        Ok(match self.by_shortcut(state)? {
            Some((judged, _)) => outcome(&judged) == RunOutcome::Held,
            None => self.interrupts.count() == 0 && self.try_state(state)?.finding == Finding::Held,
        })
    }
}

/// One mistake in handling errors usually shows at many files, so their names are left out.
fn error_of(lineage: &Lineage) -> Option<String> {
    Some(format!("after a failed {}", lineage.error()?.on.as_ref()?.at.as_ref()?.call.name()))
}
