//! Adapts the number of simultaneous runs to the load of the host.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::time::Duration;

use serde_json::Value;

use super::{WorkerPool, follow_ups};
use crate::campaign::records::folder::CampaignFolder;
use crate::host::info::available_memory;
use crate::runner::pace::IDLE;

/// No run is added if less memory than this is available, in bytes.
const MEMORY_MIN: u64 = 1_500_000_000;
/// The first request is among so many lines of a history.
const START_LINES: usize = 300;

impl WorkerPool<'_> {
    /// Takes the share of the processors that was busy lately, in percent.
    pub(super) fn adapt(&self, busy: u64) {
        let awaits_starts = self.is_cautious && self.awaits_starts();
        let (has_memory, mut board) = (available_memory().is_none_or(|bytes| bytes >= MEMORY_MIN), self.board());
        board.slots.is_idle = busy < IDLE && has_memory;
        // A repetition has fewer runs beside it, so idle processors say nothing then.
        let is_limited = board.slots.has_repetition();
        if !is_limited {
            self.pace.follow(board.slots.busy());
        }
        self.pace.adapt(if is_limited || awaits_starts { busy.max(IDLE) } else { busy }, has_memory);
    }

    /// Whether at least half of the runs are still starting. A cluster that waits for an election is idle, but won't stay so.
    fn awaits_starts(&self) -> bool {
        let mut runs = Vec::from_iter(self.board().slots.runs.keys().copied());
        runs.retain(|k| !follow_ups::is_job(*k));
        let has_started = |k: &&u64| {
            let mut ops = self.first_ops(**k).enumerate();
            ops.any(|(at, op)| op["process"].is_number() || at + 1 == START_LINES)
        };
        !runs.is_empty() && 2 * runs.iter().filter(has_started).count() <= runs.len()
    }

    /// How long the nodes of a run that is under way took to start, if they have: the time of its first request.
    pub(super) fn start_of(&self, k: u64) -> Option<Duration> {
        let first = self.first_ops(k).find(|op| op["process"].is_number()).filter(|op| op["f"] != "test")?;
        first["time"].as_u64().map(Duration::from_nanos)
    }

    /// The beginning of the history of a run that is under way.
    fn first_ops(&self, k: u64) -> impl Iterator<Item = Value> + use<> {
        let history = File::open(self.context.folder.below(&CampaignFolder::run(k)).join("history.jsonl"));
        let lines = history.into_iter().flat_map(|history| BufReader::new(history).lines()).take(START_LINES);
        lines.map_while(|line| serde_json::from_str(&line.ok()?).ok())
    }
}
