//! Adapts the number of simultaneous runs to the load of the host.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::time::Duration;

use serde_json::Value;
use temblor_workloads::workloads::TESTS;

use super::memory_limit::MemoryLimit;
use super::{WorkerPool, follow_ups};
use crate::campaign::settings::cells::Cell;
use crate::runner::pace::IDLE;

/// The first request is among so many lines of a history.
const START_LINES: usize = 300;

impl WorkerPool<'_> {
    /// Keeps the runs within the memory.
    pub(super) fn fit_into(&self, memory: &mut MemoryLimit) {
        let board = self.board();
        let running = board.slots.runs.values().map(|slot| slot.places).sum();
        let has_finished_a_run = board.finished > 0;
        drop(board);

        let limit = memory.measure(running, has_finished_a_run);
        self.pace.limit(limit);
        self.board().slots.lacks_memory = limit <= running;
    }

    /// Takes the share of the processors that was busy lately, in percent.
    pub(super) fn adapt(&self, busy: u64) {
        let awaits_starts = self.is_cautious && self.awaits_starts();
        let mut board = self.board();
        board.slots.is_idle = busy < IDLE && !board.slots.lacks_memory;
        // A repetition has fewer runs beside it, so idle processors say nothing then.
        let is_limited = board.slots.has_repetition();
        if !is_limited {
            self.pace.follow(board.slots.busy());
        }
        self.pace.adapt(if is_limited || awaits_starts { busy.max(IDLE) } else { busy });
    }

    /// Whether at least half of the runs are still starting. A cluster that waits for an election is idle, but won't stay so.
    fn awaits_starts(&self) -> bool {
        let mut runs = Vec::from_iter(self.board().slots.runs.keys().copied());
        runs.retain(|k| !follow_ups::is_job(*k));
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
