//! Reads from their histories whether the runs under way have finished starting their nodes. The number of concurrent
//! runs and the deadline of a first run depend on that.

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
        runs.retain(|k| !follow_ups::is_job_id(*k));
        !runs.is_empty() && 2 * runs.iter().filter(|k| self.has_load(**k)).count() <= runs.len()
    }

    /// Whether a run that is under way has begun its real work.
    fn has_load(&self, k: u64) -> bool {
        let mut ops = self.first_ops(k);
        if !makes_own_load(&self.context.definition.cells[self.rotation.cell(k)]) {
            return ops.enumerate().any(|(at, op)| op["process"].is_number() || at + 1 == START_LINES);
        }

        // The events of logs only reach the history at its end.
        let nodes = ops.next().and_then(|header| header["value"]["nodes"].as_array().map(Vec::len));
        nodes.is_some_and(|nodes| ops.filter(|op| op["f"] == "start").count() >= nodes)
    }

    /// How long the nodes of a run that is under way took to start, if they have: the time of its first request.
    pub(super) fn start_of(&self, k: u64) -> Option<Duration> {
        let first = self.first_ops(k).find(|op| op["process"].is_number()).filter(|op| op["f"] != "test")?;
        first["time"].as_u64().map(Duration::from_nanos)
    }

    /// The beginning of the history of a run that is under way.
    fn first_ops(&self, k: u64) -> impl Iterator<Item = Value> + use<> {
        let history = File::open(self.context.folder.running(k).join("history.jsonl"));
        let lines = history.into_iter().flat_map(|history| BufReader::new(history).lines()).take(START_LINES);
        lines.map_while(|line| serde_json::from_str(&line.ok()?).ok())
    }
}

/// Whether the system's own programs do all the work, without requests or tests.
fn makes_own_load(cell: &Cell) -> bool {
    cell.workloads == [TESTS] && cell.system.real().is_some_and(|real| !real.description.has_tests())
}
