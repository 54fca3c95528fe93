//! Which runs of a campaign keep their files.

use anyhow::Result;

use super::WorkerPool;
use crate::campaign::records::expected_causes::CAUSES_MAX;
use crate::campaign::records::folder::CampaignFolder;
use crate::campaign::records::record::RunLine;
use crate::report::html::run::{self as page, REPORT};
use crate::store::excused_exits::KEPT_EXITS_MAX;
use crate::store::folder::move_run;
use crate::store::history::History;
use crate::store::record::RunRecord;

impl WorkerPool<'_> {
    /// Moves a run into the campaign's folder, if it was made on another disk.
    pub(super) fn keep(&self, k: u64, run: &RunRecord) -> Result<()> {
        let path = self.context.folder.below(&CampaignFolder::run(k));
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

    /// Moves the files of a run that ended with an error into the campaign's folder. Returns the error with their new path.
    pub(super) fn keep_failed(&self, k: u64, error: &anyhow::Error) -> String {
        let from = self.context.folder.running(k);
        let to = self.context.folder.below(&CampaignFolder::run(k));
        let why = format!("{error:#}");
        if from == to || !from.exists() || move_run(&from, &to).is_err() {
            return why;
        }
        why.replace(&*from.to_string_lossy(), &to.to_string_lossy())
    }

    /// Whether a run has only expected failures, and a run is kept already for each of their entries and causes.
    pub(super) fn repeats_expected(&self, line: &RunLine) -> bool {
        if !line.is_expected() {
            return false;
        }
        let met = line.reached.iter().flat_map(|reached| &reached.expected).filter(|(_, count)| **count > 0);
        let mut board = self.board();
        let mut is_new = false;
        for (label, _) in met {
            is_new |= board.examples.insert(label.clone());
        }
        for key in line.expected_causes() {
            is_new |= board.kept_causes.len() < CAUSES_MAX && board.kept_causes.insert(key.clone());
        }
        !is_new
    }

    /// Whether a run has an excused exit of which no run is kept yet.
    pub(super) fn has_new_exit(&self, line: &RunLine) -> bool {
        let board = self.board();
        line.excused_exits().any(|key| !board.kept_exits.contains(&key)) && board.kept_exits.len() < KEPT_EXITS_MAX
    }
}
