//! Bounds the time that a frequent failure takes from a campaign. Some of its runs are still shrunk, since that tells
//! failures apart. A worker calls `skip_repeat` before it keeps the files of a failed run.

use std::collections::BTreeSet;
use std::time::Duration;

use super::WorkerPool;
use crate::campaign::records::identity::Symptom;
use crate::campaign::records::record::RunLine;
use crate::campaign::settings::cells::Cell;
use crate::config::options::Keep;
use crate::runner::engine::pool::Slot;

/// A repeated failure is shrunk only while shrinking has taken less than the time so far divided by this.
const TIME_DIVISOR: u32 = 5;

/// The failures that have been seen, and the time that their triage has taken.
#[derive(Default)]
pub(super) struct Repeats {
    /// The symptoms of the kept runs, each with its system, and whether it was a cause.
    known: BTreeSet<(String, Symptom, bool)>,
    /// The time that all threads have spent on failures.
    spent: Duration,
}

impl Repeats {
    pub(crate) fn count_time(&mut self, took: Duration) {
        self.spent += took;
    }

    /// Whether a failing run is kept and shrunk: if it shows anything new, or failures have taken little time so far.
    fn admit(&mut self, run: &RunLine, total_thread_time: Duration) -> bool {
        let known_before = self.known.len();
        let causes = Vec::from_iter(run.causes().iter().map(Symptom::of_cause));
        let accompanying = run.failure.iter().flat_map(|failure| failure.symptoms.iter().cloned());
        // A symptom that has only followed others so far is new as the first one too.
        let symptoms =
            causes.into_iter().map(|symptom| (symptom, true)).chain(accompanying.map(|symptom| (symptom, false)));
        self.known.extend(symptoms.map(|(symptom, is_cause)| (run.system.clone(), symptom, is_cause)));
        self.known.len() > known_before || self.spent * TIME_DIVISOR < total_thread_time
    }
}

impl WorkerPool<'_> {
    /// Marks a failing run as a repeat, if it is one and there is no time for it. Returns whether it did.
    pub(super) fn skip_repeat(&self, cell: &Cell, run: &mut RunLine, slot: &Slot) -> bool {
        // With a number of runs as the budget, nothing is skipped, so that the result is the same on every host. The
        // triage of a real system makes no runs, so it costs no time.
        let is_bounded = self.time_budget.is_some() && cell.system.real().is_none();
        if run.failure.is_none() || !is_bounded || self.context.definition.keep == Keep::All {
            return false;
        }
        let total_thread_time = self.begun.elapsed() * slot.pool.pace().now() as u32;
        if self.state().repeats.admit(run, total_thread_time) {
            return false;
        }
        run.details_mut().caveats.unexamined_repeats = 1;
        true
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;

    use super::{Repeats, RunLine};

    /// A run that violated these properties, the first one first.
    fn run(properties: &[&str]) -> RunLine {
        let symptoms =
            Vec::from_iter(properties.iter().map(|property| json!({ "property": property, "shape": "gap" })));
        let failure = json!({ "property": properties[0], "shape": "gap", "sentence": "", "symptoms": symptoms });
        let run = json!({ "k": 0, "system": "fifo", "under": "none", "nodes": 3, "executor": "sim", "workload": "", "seed": 0,
            "plan": "", "mark": "violation", "why": "", "failure": failure, "ops": 0, "exercised": {}, "bites": {}, "took_ms": 0, "at_ms": 0 });
        serde_json::from_value(run).unwrap()
    }

    #[test]
    fn without_time_only_a_run_with_a_new_symptom_is_kept() {
        let mut repeats = Repeats::default();
        repeats.count_time(Duration::from_secs(1));
        let runs = [&["a"][..], &["a"], &["a", "b"], &["a", "b"], &["b"]];
        assert_eq!(runs.map(|of| repeats.admit(&run(of), Duration::from_secs(5))), [true, false, true, false, true]);
        assert!(repeats.admit(&run(&["a"]), Duration::from_secs(6)));
    }
}
