//! Reads from their histories whether the runs under way have finished starting their nodes. The number of concurrent
//! runs and the deadline of a first run depend on that.
//!
//! These methods use the pool's list of `running` jobs and the runs' folders, and change nothing.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::time::Duration;

use serde_json::Value;
use temblor_workloads::workloads::TESTS;

use super::{WorkerPool, follow_ups};
use crate::campaign::settings::cells::Cell;

/// The first request is among this many lines of a history.
const START_LINES: usize = 300;

impl WorkerPool<'_> {
    /// Whether the pace began low, and at least half of the runs are still starting. A cluster that waits for an
    /// election is idle, but won't stay so.
    pub(super) fn awaits_starts(&self) -> bool {
        if self.first_width >= self.usual_width {
            return false;
        }
        let mut runs = Vec::from_iter(self.state().running.keys().copied());
        runs.retain(|run_number| !follow_ups::is_job_id(*run_number));
        !runs.is_empty() && 2 * runs.iter().filter(|run_number| self.has_begun_work(**run_number)).count() <= runs.len()
    }

    /// Whether a run that is under way has begun its real work.
    fn has_begun_work(&self, run_number: u64) -> bool {
        let mut ops = self.first_ops(run_number);
        // Work begins with the first op of a client, whose process is a number.
        if !makes_own_load(self.cell_of(run_number)) {
            return ops.enumerate().any(|(index, op)| op["process"].is_number() || index + 1 == START_LINES);
        }

        // Without clients, only log events would show the work, and they reach the history at the run's end. So it
        // counts as begun once every node in the header has been started.
        let nodes = ops.next().and_then(|header| header["value"]["nodes"].as_array().map(Vec::len));
        nodes.is_some_and(|nodes| ops.filter(|op| op["f"] == "start").count() >= nodes)
    }

    /// How long the nodes of a run that is under way took to start, if they have: the time of its first request.
    pub(super) fn time_to_start(&self, run_number: u64) -> Option<Duration> {
        let first = self.first_ops(run_number).find(|op| op["process"].is_number()).filter(|op| op["f"] != "test")?;
        first["time"].as_u64().map(Duration::from_nanos)
    }

    /// The beginning of the history of a run that is under way.
    fn first_ops(&self, run_number: u64) -> impl Iterator<Item = Value> + use<> {
        let history = File::open(self.context.folder.running(run_number).join("history.jsonl"));
        let lines = history.into_iter().flat_map(|history| BufReader::new(history).lines()).take(START_LINES);
        lines.map_while(|line| serde_json::from_str(&line.ok()?).ok())
    }
}

/// Whether the system's own programs do all the work, without requests or tests.
fn makes_own_load(cell: &Cell) -> bool {
    cell.workloads == [TESTS] && cell.system.real().is_some_and(|real| !real.description.has_tests())
}
