//! Leaves what a campaign has measured about a failure in the folder of its run, for `explain`, the page and the bug
//! report. The parent module calls `keep_counts` after the replays.

use std::path::{Path, PathBuf};

use anyhow::Result;

use super::PendingFailure;
use crate::campaign::records::folder::CampaignFolder;
use crate::campaign::records::identity::Tries;
use crate::campaign::regression::rerun::Examination;
use crate::host::text::counted;
use crate::report::html::run::{self as page, REPORT};
use crate::store::history::History;
use crate::store::replays::{Count, Replays};

/// How much of a run's plan its replays had.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Replayed {
    Whole,
    /// Some episodes of a chain.
    Part,
}

impl PendingFailure<'_> {
    /// The folder of the failed run.
    pub(super) fn folder(&self) -> PathBuf {
        self.context.folder.below(&CampaignFolder::run(self.run.number))
    }

    /// Whether this is the run's first failure. The run's files are about that one, because `explain` opens with it.
    fn is_first_of_its_run(&self) -> bool {
        !self.is_outlier
            && self.run.failure.as_ref().is_some_and(|failure| failure.cause().is_same_failure(&self.cause))
    }

    /// Stores how often the replays and the control have failed.
    pub(super) fn keep_counts(&self, Examination { replays, control, .. }: &Examination, replayed: Replayed) {
        if !self.is_first_of_its_run() || replays.of == 0 {
            return;
        }

        let count = |tries: &Tries| Count { runs: tries.of.into(), returned: tries.failed.into() };
        // A control that passes says nothing if the plan passes with its faults too.
        let is_informative = control.failed > 0 || control.of > 0 && replays.failed > 0;
        let counts = Replays {
            count: count(replays),
            is_part: replayed == Replayed::Part,
            control: is_informative.then(|| count(control)),
        };

        // The disk quota may have taken the folder.
        let folder = self.folder();
        if counts.write(&folder).is_ok() && is_informative {
            let _ = self.write_page(&folder);
        }
    }

    /// A clause for the reports, if the control has passed. If it has failed, it is the regression's plan now.
    pub(super) fn control_note(&self) -> String {
        match Replays::control_in(&self.folder()).filter(|_| self.is_first_of_its_run()) {
            Some(Count { runs, returned: 0 }) => format!("passes {} without faults; ", counted(runs, "run", "runs")),
            _ => String::new(),
        }
    }

    /// Writes the page of a run again, with what its folder has now.
    fn write_page(&self, folder: &Path) -> Result<()> {
        let history = History::open(folder)?;
        let verdict = history.judge(&self.regression.judged_by)?;
        page::write(&history, &verdict, folder, &folder.join(REPORT))
    }
}
