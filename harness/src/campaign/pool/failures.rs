//! What the pool does with the failures of a run.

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
    /// Examines the failure of a recorded run.
    ///
    /// # Errors
    /// What came of it can't be written.
    pub fn look_into(&self, k: u64, cell: &Cell, failure: &FailureLine) -> Result<()> {
        self.examine(k, cell, &failure.cause(), None)
    }

    /// The same for each of its failures that has no triage in these lines.
    pub(crate) fn look_into_run(&self, run: &RunLine, cell: &Cell, lines: &[Line]) -> Result<()> {
        let is_open =
            |cause: &&Cause| !lines.iter().any(|line| matches!(line, Line::Triage(of) if of.is_about(run.k, cause)));
        // Several causes of an exploration can share a regression, and each needs its plan.
        let situation = run.item().filter(|item| !item.is_blocked).map(|item| &*item.situation).or(run.cause());
        run.causes().iter().filter(is_open).try_for_each(|cause| self.examine(run.k, cell, cause, situation))
    }

    pub(super) fn lock_regressions(&self) -> MutexGuard<'_, ()> {
        self.regressions.lock().expect("a panic ends the process")
    }

    fn examine(&self, k: u64, cell: &Cell, cause: &Cause, situation: Option<&str>) -> Result<()> {
        // The triage of a real system makes no runs. One at a time, each knows the failures of the others.
        let turn = cell.system.real().map(|_| self.lock_regressions());
        let bound = self.time.map(|(_, until)| until).filter(|_| cell.system.search.is_some());
        let begun = Instant::now();
        let triaged = of_cause(self.context, (k, cell), cause, &self.earlier, bound);
        if self.context.is_interrupted() {
            // The next session examines it.
            return Ok(());
        }
        let (Triaged { mut line, regression }, mut state) = triaged?;
        let turn = turn.unwrap_or_else(|| self.lock_regressions());
        let folder = &self.context.definition.regressions;
        line.is_new = regression.keep(folder)?;
        let (name, run) = (regression.name(), self.context.folder.below(&CampaignFolder::run(k)));
        let is_first = situation.map_or(Ok(false), |situation| situations::keep(folder, &name, situation, &run))?;
        if regression.is_real() && (line.is_new || is_first) {
            let mut progress = RegressionState::read(folder, &name).reopened();
            progress.learn_from_run(&PastRun::open(&run)?.plan, &run);
            progress.learn_signature(cause);
            progress.save(folder, &name)?;
        }

        let mut board = self.board();
        board.repeats.count_time(begun.elapsed());
        // It need not be new: an earlier campaign may have had no time for it.
        if regression.is_real() && regression.found.is_none() {
            board.follow_ups.request(name.clone());
        }
        // The causes of an exploration can share a regression, but each has a plan of its own to replay.
        if let Some(cause) = situation.filter(|_| is_first && cell.system.explore.is_some())
            && board.follow_ups.was_requested(&name)
        {
            state.replays = Replays::Pending;
            line.unshrunk = format!("{UNREPLAYED}{}", state.shrinking_note);
            board.follow_ups.request(format!("{name}: {cause}"));
        }
        state.is_first_in_situation = is_first;
        line.unshrunk += state.situation_note();
        board.append(&Entry::triage(line.clone(), state))?;
        board.request_outliers();
        drop((board, turn));

        if line.is_new || is_followed() && self.searcher.is_none() {
            let TriageLine { shape, sentence, size: (operations, faults), .. } = &line;
            let size =
                format!("{}, {}", counted(operations, "operation", "operations"), counted(faults, "fault", "faults"));
            progress(&format!("run {k}: {} ({}; {size}): {sentence}", regression.property, split_error(shape).0));
        } else if let Some(situation) = situation.filter(|_| is_first && cell.system.search.is_some()) {
            progress(&format!("run {k}: {name} also appears {}", occasion(situation)));
        }
        Ok(())
    }
}
