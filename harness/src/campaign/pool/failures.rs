//! Triages the failures of a finished run, and saves them as regressions.
//!
//! A worker calls `triage_run` after it has recorded a failed run. The result goes into the campaign's folder of
//! regressions and into the journal. A failure that only shows in real time is also queued in `follow_ups`, to be
//! replayed and shrunk later, beside the other runs.

use std::path::Path;
use std::sync::MutexGuard;
use std::time::Instant;

use anyhow::Result;

use super::WorkerPool;
use crate::campaign::records::folder::CampaignFolder;
use crate::campaign::records::identity::split_error;
use crate::campaign::records::line_state::Replays;
use crate::campaign::records::reached::situation_clause;
use crate::campaign::records::record::{Line, RunLine, TriageLine};
use crate::campaign::regression::situations;
use crate::campaign::regression::state::RegressionState;
use crate::campaign::settings::cells::Cell;
use crate::campaign::triage::{Triaged, UNREPLAYED, triage};
use crate::host::terminal::{is_followed, progress};
use crate::host::text::counted;
use crate::runner::engine::cause::Cause;
use crate::runner::replay::PastRun;

impl WorkerPool<'_> {
    /// Triages each failure of a run that has no triage among these lines of the journal.
    pub(crate) fn triage_run(&self, run: &RunLine, cell: &Cell, lines: &[Line]) -> Result<()> {
        let lacks_triage = |cause: &&Cause| {
            !lines.iter().any(|line| matches!(line, Line::Triage(triage) if triage.is_about(run.number, cause)))
        };
        // A regression keeps one plan for each situation in which it appeared. In a search, that is the situation of
        // the run's item, unless the run had only failures that need no fault (`is_blocked`). An exploration has no
        // items, and uses the name that it gave the cause.
        let blamed_item = run.item().filter(|item| !item.is_blocked);
        let situation = blamed_item.map(|item| &*item.situation).or(run.explored_cause());

        run.causes()
            .iter()
            .filter(lacks_triage)
            .try_for_each(|cause| self.triage_cause(run.number, cell, cause, situation))
    }

    pub(super) fn lock_regressions(&self) -> MutexGuard<'_, ()> {
        self.regressions_lock.lock().expect("a panic ends the process")
    }

    /// Triages one failure of a run, saves it, and queues its replays.
    fn triage_cause(&self, run_number: u64, cell: &Cell, cause: &Cause, situation: Option<&str>) -> Result<()> {
        // The triage of a real system makes no runs, so it can hold the lock throughout. Each triage then knows the
        // failures of the earlier ones.
        let lock = cell.system.real().map(|_| self.lock_regressions());
        let deadline = if cell.search.is_some() { self.deadline() } else { None };
        let begun = Instant::now();
        let triaged = triage(self.context, run_number, cell, cause, &self.retry_results, deadline);
        if self.context.is_interrupted() {
            // The next invocation repeats the triage.
            return Ok(());
        }
        let Triaged { mut line, regression } = triaged?;

        // Save the failure as a regression.
        let lock = lock.unwrap_or_else(|| self.lock_regressions());
        let folder = &self.context.definition.regressions;
        line.is_new = regression.keep(folder)?;

        // Keep the plan for this situation. A new plan voids the clean tries so far.
        let name = regression.name();
        let run_folder = self.context.folder.below(&CampaignFolder::run(run_number));
        let is_new_situation = match situation {
            Some(situation) => situations::keep(folder, &name, situation, &run_folder)?,
            None => false,
        };
        if regression.needs_real_time() && (line.is_new || is_new_situation) {
            restart_clean_tries(folder, &name, &run_folder, cause)?;
        }

        let mut state = self.state();
        state.repeats.count_time(begun.elapsed());
        // Queue replays if the failure rate (`found`) is unknown. The regression need not be new: an earlier campaign
        // may have had no time to replay it.
        if regression.needs_real_time() && regression.found.is_none() {
            state.follow_ups.request(name.clone());
        }
        // The causes of an exploration can share a regression, but each has a plan of its own to replay.
        if let Some(cause) = situation.filter(|_| is_new_situation && cell.explore.is_some())
            && state.follow_ups.was_requested(&name)
        {
            line.state.replays = Replays::Pending;
            // The field `unshrunk` holds the note on replays and shrinking that the reports show.
            line.unshrunk = format!("{UNREPLAYED}{}", line.state.shrinking_note);
            state.follow_ups.request(format!("{name}: {cause}"));
        }

        // Record the triage. If this run lacks a fault that its failure is known to need, it may show a second bug,
        // and is queued for isolation.
        line.state.is_first_in_situation = is_new_situation;
        line.unshrunk += line.state.situation_note();
        state.append(&Line::Triage(line.clone()))?;
        state.request_outlier_isolation();
        drop((state, lock));

        // Report new failures. Known ones are only reported on a terminal, unless a search shows its status there.
        let is_terminal = is_followed();
        if line.is_new || is_terminal && self.searcher.is_none() {
            let TriageLine { shape, sentence, size: (operations, faults), .. } = &line;
            let size =
                format!("{}, {}", counted(operations, "operation", "operations"), counted(faults, "fault", "faults"));
            progress(&format!(
                "run {run_number}: {} ({}; {size}): {sentence}",
                regression.property,
                split_error(shape).0
            ));
        } else if let Some(situation) = situation.filter(|_| is_new_situation && cell.search.is_some()) {
            let situation_in_words = situation_clause(situation);
            progress(&format!("run {run_number}: {name} also appears {situation_in_words}"));
        }
        Ok(())
    }
}

/// Resets the clean tries of the regression with this name, and saves what later tries are compared with: the faults
/// that had an effect in the failed run, and the signature of its failure.
fn restart_clean_tries(regressions: &Path, name: &str, run_folder: &Path, cause: &Cause) -> Result<()> {
    let mut state = RegressionState::read(regressions, name).reopened();
    state.learn_from_run(&PastRun::open(run_folder)?.plan, run_folder);
    state.learn_signature(cause);
    state.save(regressions, name)
}
