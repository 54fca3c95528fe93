//! Records the finished runs of a campaign's worker pool, reports progress, and gives up if the system never starts.
//!
//! Runs are numbered (`k`), and end out of order. The *board* is the state that the pool's threads share.
//!
//! A worker calls `record_result` after each run. A *cell* is one combination of system, faults, size and executor. A
//! *search* picks plans by what earlier runs have shown, and an *exploration* tests a store's crash states. A *session*
//! is one start or resumption of the campaign.
//!
//! A run's *mark* is its result in one word: `Held` is a pass, `Idle` tested hardly anything, `Undecided` has no
//! verdict, and `Failed` means that the run itself broke down, unlike a `Violation`. Its `reached` has its coverage and
//! other optional facts, and it has a `folder` if its files are *kept*.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};

use super::{Board, FAILURES_MAX, WorkerPool, is_kept};
use crate::campaign::records::counts;
use crate::campaign::records::entry::{Entry, Runs};
use crate::campaign::records::record::{Line, RunLine};
use crate::campaign::records::status::RunMark;
use crate::campaign::search::Searcher;
use crate::campaign::settings::definition::Budget;
use crate::config::options::Executor;
use crate::host::terminal::{is_followed, progress};
use crate::runner::engine::outcome::RunOutcome;

/// The interval between progress messages on a terminal, if there are too many runs to report each.
const TERMINAL_INTERVAL: Duration = Duration::from_secs(10);
/// The interval between progress messages to a file or a pipe.
const FILE_INTERVAL: Duration = Duration::from_secs(60);

impl WorkerPool<'_> {
    /// Records and reports the result of a run.
    pub(super) fn record_result(&self, mut line: RunLine) -> Result<()> {
        // `at` is the position of the cell whose turn this run was.
        let at = self.rotation.cell(line.k);
        if let Some(version) = self.context.definition.cells[at].tested_version() {
            line.reached.get_or_insert_default().versions.insert(version);
        }

        // Record a kept run's folder as the example of its expected failures, and of the process exits that a fault
        // excused. `kept_exits` spares later runs from being kept for the same exits. A line of an exploration stands
        // for many runs, and names their folders itself.
        let mut board = self.board();
        if let Some(folder) = &line.folder
            && let Some(reached) = &mut line.reached
            && reached.explored.is_none()
        {
            reached.excused_exits.set_run(folder);
            reached.expected_causes.set_run(folder);
            board.kept_exits.extend(reached.excused_exits.keys());
        }
        board.append(&Entry::plain(Line::Run(Box::new(line.clone()))))?;
        board.count_run(at, &line);

        // Searches and explorations have a status line instead of progress messages.
        if let Some(searcher) = self.searcher {
            self.end_if(board.is_search_futile(searcher));
        } else if self.explorers.is_empty() {
            self.report_progress(&mut board, &line);
        }

        if board.failed_in_a_row >= FAILURES_MAX {
            return Err(anyhow!(
                "{FAILURES_MAX} runs in a row failed to start (last error: {}); the finished runs are in {}",
                line.why,
                self.context.folder.path().display()
            ));
        }
        Ok(())
    }

    /// Prints the progress at intervals. A terminal also gets each run that is kept or was on real processes.
    fn report_progress(&self, board: &mut Board, line: &RunLine) {
        let is_terminal = is_followed();
        // Runs that are `Held` or `Idle`, or only repeat an earlier failure, are usually not kept.
        let is_notable = is_kept(line.mark) && !line.is_repeat() || line.executor == Executor::Processes.name();
        let interval = if is_terminal { TERMINAL_INTERVAL } else { FILE_INTERVAL };
        let is_due = is_terminal && is_notable || board.last_progress.elapsed() >= interval;
        if !is_due {
            return;
        }
        board.last_progress = Instant::now();

        let done = board.earlier_runs + board.finished;
        // A campaign may be split into shards, and each counts only its own share of the runs.
        let of_total = match self.context.definition.budget {
            Budget::Runs(runs) => format!(" of {}", self.context.shard.share(runs)),
            Budget::Time(_) => String::new(),
        };
        if is_terminal {
            let (system, faults) = line.place();
            let setup = format!("{system} under {faults}, {} nodes, {}", line.nodes, line.executor);
            progress(&format!("{done}{of_total} done; run {}: {setup}: {}, {}", line.k, line.mark.name(), line.why));
        } else {
            progress(&format!("{done}{of_total} runs done; {} with a violation", board.violations));
        }
    }
}

impl Board {
    /// Appends a line to the journal. If the campaign now exceeds its disk quota, files are removed.
    pub(super) fn append(&mut self, entry: &Entry) -> Result<()> {
        let was_full = self.journal.is_full();
        self.journal.append_entry(entry)?;
        if self.journal.is_full() && !was_full {
            progress(&format!(
                "runs.jsonl has {} runs; further runs that hold are only counted, in {}",
                counts::LINES_MAX,
                counts::FILE
            ));
        }

        let Some(quota) = &mut self.quota else { return Ok(()) };
        quota.observe(&entry.line);
        quota.enforce(&mut self.journal).map(drop)
    }

    /// Adds a finished run to the statistics of the campaign, and to those of its cell, which has the position `at`.
    fn count_run(&mut self, at: usize, line: &RunLine) {
        let took = Duration::from_millis(line.took_ms);
        let tally = &mut self.tallies[at];
        // An idle run has tested nothing.
        tally.has_verdict |= line.mark != RunMark::Idle;
        tally.shortest = Some(tally.shortest.map_or(took, |shortest| shortest.min(took)));

        self.finished += 1;
        self.longest = self.longest.max(took);
        if line.mark == RunMark::Violation {
            self.violations += 1;
        }
        self.failed_in_a_row = if line.mark == RunMark::Failed { self.failed_in_a_row + 1 } else { 0 };
        self.status.add(Runs { line, count: 1 });
        self.count_start(line);
    }

    /// Counts whether the system started in a run, as soon as all runs with lower numbers have ended.
    pub(super) fn count_start(&mut self, line: &RunLine) {
        // `starts` covers the runs below `counted`. Later outcomes wait in `uncounted` for the runs that are under way.
        self.uncounted.insert(line.k, line.outcome());
        let mut running = self.running.keys().copied();
        let first_unfinished =
            running.find(|k| *k >= self.counted && !self.uncounted.contains_key(k)).unwrap_or(u64::MAX);

        while let Some(entry) = self.uncounted.first_entry().filter(|entry| *entry.key() < first_unfinished) {
            let (k, outcome) = entry.remove_entry();
            // `done` has the runs of earlier sessions. If at least one lies in between, count a successful start, which
            // ends a streak of failed ones.
            if self.done.within(self.counted.min(k)..k, 1).next().is_some() {
                self.starts.add(&RunOutcome::Held);
            }
            self.starts.add(&outcome);
            self.counted = k + 1;
        }
    }

    /// Whether more runs would show nothing new: no system has ever started, or the only one no longer starts.
    fn is_search_futile(&self, searcher: &Searcher) -> bool {
        // Runs only count in order, because a failed start ends sooner than an earlier run that has started.
        let finished_in_order = self.finished - self.uncounted.len() as u64;
        let never_starts =
            !searcher.has_started() && self.earlier_runs == 0 && finished_in_order >= FAILURES_MAX.into();
        // A `group` has the cells that differ only in their workloads. `is_hopeless` means that more starts would fail
        // too.
        let is_only_system = self.tallies[0].group.len() == self.tallies.len();
        never_starts || is_only_system && self.starts.is_hopeless()
    }
}
