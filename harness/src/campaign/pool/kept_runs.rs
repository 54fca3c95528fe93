//! Decides which runs of a campaign keep their files, and moves or deletes those files.
//!
//! A worker calls `keep_or_remove_files` after a plan's last attempt, before the run's line is recorded. The pool's
//! `kept_examples` says of which expected failures and excused exits a run has been kept already.

use anyhow::Result;

use super::attempts::AttemptResult;
use super::{WorkerPool, is_kept};
use crate::campaign::records::folder::CampaignFolder;
use crate::campaign::records::record::RunLine;
use crate::config::options::{Executor, Keep};
use crate::host::terminal::note;
use crate::report::html::run::{self as page, REPORT};
use crate::runner::engine::outcome::Doubt;
use crate::runner::engine::pool::Slot;
use crate::store::folder::move_run;
use crate::store::history::History;
use crate::store::record::RunRecord;

impl WorkerPool<'_> {
    /// Keeps or removes the files of a run, and returns its line.
    pub(super) fn keep_or_remove_files(
        &self,
        AttemptResult { draft, files, .. }: AttemptResult,
        slot: &Slot,
    ) -> Result<RunLine> {
        let mut line = draft.into_line();
        let Some(files) = files else { return Ok(line) };
        let cell = self.cell_of(line.number);

        // In `sim`, a repeat was recognised before it got any files.
        let is_repeat = cell.executor != Executor::Sim && self.skip_repeat(cell, &mut line, slot);
        let mut is_wanted = is_kept(line.mark) && !is_repeat;
        if is_wanted && line.is_expected() {
            is_wanted = self.state().kept_examples.add_expected(&line);
        }
        if is_wanted && let Some(doubt) = line.undecided().filter(|why| why.doubt == Doubt::Unchecked) {
            is_wanted = self.state().kept_examples.add_doubt(format!("{} {}", line.system, doubt.key()));
        }
        // Once the journal is full, a run that passes is only counted, and has no line that could name its folder.
        let keeps_all = self.context.definition.keep == Keep::All && !self.state().journal.is_full();
        if is_wanted || keeps_all || self.state().kept_examples.lacks_exit_of(&line) {
            line.folder = Some(CampaignFolder::run(line.number));
            // The verdict stands without these files.
            self.move_into_campaign(line.number, &files).unwrap_or_else(|error| note(&format!("warning: {error:#}")));
        } else {
            self.context.folder.remove_run(line.number)?;
        }
        Ok(line)
    }

    /// Moves a run into the campaign's folder, if it was made on another disk.
    fn move_into_campaign(&self, run_number: u64, run: &RunRecord) -> Result<()> {
        let path = self.context.folder.below(&CampaignFolder::run(run_number));
        if run.path() == path {
            return Ok(());
        }
        move_run(run.path(), &path)?;

        // The commands on its page name its folder.
        if path.join(REPORT).exists() {
            page::write(&History::open(&path)?, run.verdict(), &path, &path.join(REPORT))?;
        }
        Ok(())
    }

    /// Moves the files of a run that ended with an error into the campaign's folder. Returns the error with their new
    /// path.
    pub(super) fn keep_files_after_error(&self, run_number: u64, error: &anyhow::Error) -> String {
        let from = self.context.folder.running(run_number);
        let to = self.context.folder.below(&CampaignFolder::run(run_number));
        let why = format!("{error:#}");
        if from == to || !from.exists() || move_run(&from, &to).is_err() {
            return why;
        }
        why.replace(&*from.to_string_lossy(), &to.to_string_lossy())
    }
}
