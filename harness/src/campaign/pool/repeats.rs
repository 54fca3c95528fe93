//! Bounds the time that a frequent failure takes from a campaign. Some of its runs are still shrunk, since that tells failures apart.

use std::collections::BTreeSet;
use std::time::Duration;

use super::WorkerPool;
use crate::campaign::records::identity::Symptom;
use crate::campaign::records::record::RunLine;
use crate::campaign::settings::cells::Cell;
use crate::config::options::Keep;

/// A repeat is shrunk only while shrinking has had less than this part of the time.
const PART: u32 = 5;

#[derive(Default)]
pub(super) struct Repeats {
    /// The failures of which a run is kept, by system.
    known: BTreeSet<(String, Symptom)>,
    /// The time that all threads have spent on failures.
    spent: Duration,
}

impl Repeats {
    pub fn count_time(&mut self, took: Duration) {
        self.spent += took;
    }

    /// Whether a failing run is kept and shrunk, after all threads together have worked so long.
    fn admit(&mut self, run: &RunLine, worked: Duration) -> bool {
        let known = self.known.len();
        self.known.extend(run.causes().iter().map(|cause| (run.system.clone(), Symptom::of_cause(cause))));
        self.known.len() > known || self.spent * PART < worked
    }
}

impl WorkerPool<'_> {
    /// Marks a failing run as a repeat, if it is one and there is no time for it. Returns whether it did.
    pub(super) fn skip_repeat(&self, cell: &Cell, run: &mut RunLine) -> bool {
        // With a number of runs as the budget, the result is the same on every machine. A real system's run is examined at once.
        let is_bounded = self.time.is_some() && cell.system.real().is_none();
        if run.failure.is_none() || !is_bounded || self.context.definition.keep == Keep::All {
            return false;
        }
        let worked = self.begun.elapsed() * self.pace.now() as u32;
        if self.board().repeats.admit(run, worked) {
            return false;
        }
        run.reached.get_or_insert_default().unexamined_repeats = 1;
        true
    }
}
