//! Counts the failed starts of a campaign in the order of the runs' numbers, as its summary does, although runs end out
//! of order.

use std::collections::BTreeMap;

use crate::campaign::records::run_numbers::RunNumbers;
use crate::runner::engine::outcome::RunOutcome;
use crate::runner::engine::starts::Starts;

/// How often the system has started or failed to, up to the first run that is still under way.
#[derive(Default)]
pub(super) struct OrderedStarts {
    starts: Starts,
    /// `starts` covers the runs with lower numbers than this.
    first_uncounted: u64,
    /// The outcomes that wait for an earlier run to end, by the numbers of their runs.
    waiting: BTreeMap<u64, RunOutcome>,
}

impl OrderedStarts {
    /// Adds the outcome of a run, which counts as soon as all runs with lower numbers have ended. `running` yields
    /// the numbers of the runs under way in ascending order, and `earlier` has the runs of earlier invocations.
    pub(super) fn add(
        &mut self,
        run_number: u64,
        outcome: RunOutcome,
        mut running: impl Iterator<Item = u64>,
        earlier: &RunNumbers,
    ) {
        self.waiting.insert(run_number, outcome);
        let first_unfinished = running
            .find(|run_number| *run_number >= self.first_uncounted && !self.waiting.contains_key(run_number))
            .unwrap_or(u64::MAX);

        while let Some(entry) = self.waiting.first_entry().filter(|entry| *entry.key() < first_unfinished) {
            let (run_number, outcome) = entry.remove_entry();
            // A run of an earlier invocation in between counts as a successful start, which ends a streak of failures.
            if earlier.within(self.first_uncounted.min(run_number)..run_number, 1).next().is_some() {
                self.starts.add(&RunOutcome::Ok);
            }
            self.starts.add(&outcome);
            self.first_uncounted = run_number + 1;
        }
    }

    /// The number of finished runs that don't count yet.
    pub(crate) fn waiting_runs(&self) -> u64 {
        self.waiting.len() as u64
    }

    /// Whether more runs would only fail to start too.
    pub(crate) fn is_hopeless(&self) -> bool {
        self.starts.is_hopeless()
    }
}
