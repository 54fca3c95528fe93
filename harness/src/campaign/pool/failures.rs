//! Triages the failures of a finished run, saves them as regressions, and requests their follow-ups.

use std::sync::MutexGuard;
use std::time::Instant;

use anyhow::Result;

use super::WorkerPool;
use crate::campaign::records::entry::Entry;
use crate::campaign::records::folder::CampaignFolder;
use crate::campaign::records::identity::split_error;
use crate::campaign::records::line_state::Replays;
use crate::campaign::records::reached::occasion;
use crate::campaign::records::record::{FailureLine, Line, RunLine, TriageLine};
use crate::campaign::regression::situations;
use crate::campaign::regression::state::RegressionState;
use crate::campaign::settings::cells::Cell;
use crate::campaign::triage::{Triaged, UNREPLAYED, of_cause};
use crate::host::terminal::{is_followed, progress};
use crate::host::text::counted;
use crate::runner::engine::cause::Cause;
use crate::runner::replay::PastRun;

impl WorkerPool<'_> {
    /// Triages the failure of a recorded run.
    ///
    /// # Errors
    /// The result can't be written.
    pub fn look_into(&self, k: u64, cell: &Cell, failure: &FailureLine) -> Result<()> {
        self.triage_cause(k, cell, &failure.cause(), None)
    }

    /// Triages each failure of a run that has no triage among these lines of the journal.
    pub(crate) fn triage_run(&self, run: &RunLine, cell: &Cell, lines: &[Line]) -> Result<()> {
        let lacks_triage = |cause: &&Cause| {
            !lines.iter().any(|line| matches!(line, Line::Triage(triage) if triage.is_about(run.k, cause)))
        };
        // Several causes of an exploration can share a regression, and each needs its plan.
        let situation =
            run.item().filter(|item| !item.is_blocked).map(|item| &*item.situation).or(run.explored_cause());
        run.causes().iter().filter(lacks_triage).try_for_each(|cause| self.triage_cause(run.k, cell, cause, situation))
    }

    pub(super) fn lock_regressions(&self) -> MutexGuard<'_, ()> {
        self.regressions.lock().expect("a panic ends the process")
    }

    fn triage_cause(&self, k: u64, cell: &Cell, cause: &Cause, situation: Option<&str>) -> Result<()> {
        // The triage of a real system makes no runs, so it can hold the lock throughout. Each triage then knows the
        // failures of the earlier ones.
        let lock = cell.system.real().map(|_| self.lock_regressions());
        let deadline = self.time.map(|(_, until)| until).filter(|_| cell.system.search.is_some());
        let begun = Instant::now();
        let triaged = of_cause(self.context, (k, cell), cause, &self.earlier, deadline);
        if self.context.is_interrupted() {
            // The next invocation repeats the triage.
            return Ok(());
        }
        let (Triaged { mut line, regression }, mut triage_state) = triaged?;
        let lock = lock.unwrap_or_else(|| self.lock_regressions());
        let folder = &self.context.definition.regressions;
        line.is_new = regression.keep(folder)?;

        let name = regression.name();
        let run = self.context.folder.below(&CampaignFolder::run(k));
        let is_new_situation =
            situation.map_or(Ok(false), |situation| situations::keep(folder, &name, situation, &run))?;
        if regression.needs_real_time() && (line.is_new || is_new_situation) {
            let mut progress = RegressionState::read(folder, &name).reopened();
            progress.learn_from_run(&PastRun::open(&run)?.plan, &run);
            progress.learn_signature(cause);
            progress.save(folder, &name)?;
        }

        let mut state = self.state();
        state.repeats.count_time(begun.elapsed());
        // The regression need not be new: an earlier campaign may have had no time to replay it.
        if regression.needs_real_time() && regression.found.is_none() {
            state.follow_ups.request(name.clone());
        }
        // The causes of an exploration can share a regression, but each has a plan of its own to replay.
        if let Some(cause) = situation.filter(|_| is_new_situation && cell.system.explore.is_some())
            && state.follow_ups.was_requested(&name)
        {
            triage_state.replays = Replays::Pending;
            line.unshrunk = format!("{UNREPLAYED}{}", triage_state.shrinking_note);
            state.follow_ups.request(format!("{name}: {cause}"));
        }
        triage_state.is_first_in_situation = is_new_situation;
        line.unshrunk += triage_state.situation_note();
        state.append(&Entry::triage(line.clone(), triage_state))?;
        state.request_outliers();
        drop((state, lock));

        if line.is_new || is_followed() && self.searcher.is_none() {
            let TriageLine { shape, sentence, size: (operations, faults), .. } = &line;
            let size =
                format!("{}, {}", counted(operations, "operation", "operations"), counted(faults, "fault", "faults"));
            progress(&format!("run {k}: {} ({}; {size}): {sentence}", regression.property, split_error(shape).0));
        } else if let Some(situation) = situation.filter(|_| is_new_situation && cell.system.search.is_some()) {
            progress(&format!("run {k}: {name} also appears {}", occasion(situation)));
        }
        Ok(())
    }
}
