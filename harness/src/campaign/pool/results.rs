//! Records the finished runs of a campaign's worker pool, reports progress, and gives up if the system never starts.
//!
//! A worker calls `record_result` after each run. It appends to the journal and updates the counters in [`PoolState`].
//! Runs end out of order.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};

use super::{FAILURES_MAX, PoolState, WorkerPool, is_kept};
use crate::campaign::records::counts;
use crate::campaign::records::details::RunDetails;
use crate::campaign::records::entries::Runs;
use crate::campaign::records::record::{Line, RunLine};
use crate::campaign::records::status::RunMark;
use crate::campaign::search::Searcher;
use crate::campaign::settings::definition::Budget;
use crate::config::options::Executor;
use crate::host::terminal::{is_followed, progress};

/// The interval between progress messages on a terminal, if there are too many runs to report each.
const TERMINAL_INTERVAL: Duration = Duration::from_secs(10);
/// The interval between progress messages to a file or a pipe.
const FILE_INTERVAL: Duration = Duration::from_secs(60);

impl WorkerPool<'_> {
    /// Records and reports the result of a run.
    pub(super) fn record_result(&self, mut line: RunLine) -> Result<()> {
        let cell_index = self.rotation.cell(line.number);
        if let Some(version) = self.context.definition.cells[cell_index].tested_version() {
            line.details_mut().caveats.versions.insert(version);
        }

        // Record a kept run's folder as the example of its expected failures, and of the process exits that a fault
        // excused. Later runs then need not be kept for the same exits. A line of an exploration stands
        // for many runs, and names their folders itself.
        let mut state = self.state();
        if let Some(folder) = &line.folder
            && let Some(RunDetails { reached, .. }) = &mut line.details
            && reached.explored.is_none()
        {
            reached.excused_exits.set_run(folder);
            reached.expected_causes.set_run(folder);
            state.kept_examples.add_exits(reached.excused_exits.keys());
        }
        state.append(&Line::Run(Box::new(line.clone())))?;
        state.count_run(cell_index, &line);

        // Searches and explorations have a status line instead of progress messages.
        if let Some(searcher) = self.searcher {
            self.end_if(state.is_search_futile(searcher));
        } else if self.explorers.is_empty() {
            self.report_progress(&mut state, &line);
        }

        if state.failed_in_a_row >= FAILURES_MAX {
            return Err(anyhow!(
                "{FAILURES_MAX} runs in a row failed to start (last error: {}); the finished runs are in {}",
                line.why,
                self.context.folder.path().display()
            ));
        }
        Ok(())
    }

    /// Prints the progress at intervals. A terminal also gets each run that is kept or was on real processes.
    fn report_progress(&self, state: &mut PoolState, line: &RunLine) {
        let is_terminal = is_followed();
        // Runs that are OK or untested, or only repeat an earlier failure, are usually not kept.
        let is_notable = is_kept(line.mark) && !line.is_repeat() || line.executor == Executor::Processes.name();
        let interval = if is_terminal { TERMINAL_INTERVAL } else { FILE_INTERVAL };
        let is_due = is_terminal && is_notable || state.last_progress.elapsed() >= interval;
        if !is_due {
            return;
        }
        state.last_progress = Instant::now();

        let done = state.earlier_runs + state.finished;
        // A campaign may be split into shards, and each counts only its own share of the runs.
        let of_total = match self.context.definition.budget {
            Budget::Runs(runs) => format!(" of {}", self.context.shard.share(runs)),
            Budget::Time(_) => String::new(),
        };
        if is_terminal {
            let (system, faults) = line.place();
            let setup = format!("{system} under {faults}, {} nodes, {}", line.nodes, line.executor);
            progress(&format!(
                "{done}{of_total} done; run {}: {setup}: {}, {}",
                line.number,
                line.mark.label(),
                line.why
            ));
        } else {
            progress(&format!("{done}{of_total} runs done; {} with a violation", state.violations));
        }
    }
}

impl PoolState {
    /// Appends a line to the journal. If the campaign now exceeds its disk quota, files are removed.
    pub(super) fn append(&mut self, line: &Line) -> Result<()> {
        let was_full = self.journal.is_full();
        self.journal.append(line)?;
        if self.journal.is_full() && !was_full {
            progress(&format!(
                "runs.jsonl has {} runs; further runs that hold are only counted, in {}",
                counts::LINES_MAX,
                counts::FILE
            ));
        }

        let Some(quota) = &mut self.quota else { return Ok(()) };
        quota.observe(line);
        quota.enforce(&mut self.journal).map(drop)
    }

    /// Adds a finished run to the statistics of the campaign, and to those of its cell.
    fn count_run(&mut self, cell_index: usize, line: &RunLine) {
        let took = Duration::from_millis(line.took_ms);
        let progress = &mut self.cell_progress[cell_index];
        progress.has_tested |= line.mark != RunMark::Untested;
        progress.shortest = Some(progress.shortest.map_or(took, |shortest| shortest.min(took)));
        let main_cell = self.main_cell(cell_index);
        self.cell_progress[main_cell].evidence.add(line);

        self.finished += 1;
        self.longest_run = self.longest_run.max(took);
        if line.mark == RunMark::Violation {
            self.violations += 1;
        }
        self.failed_in_a_row = if line.mark == RunMark::DidNotRun { self.failed_in_a_row + 1 } else { 0 };
        self.status.add(Runs { line, count: 1 });
        self.starts.add(line.number, line.outcome(), self.running.keys().copied(), &self.earlier_run_numbers);
    }

    /// Whether more runs would show nothing new: no system has ever started, or the only one no longer starts.
    fn is_search_futile(&self, searcher: &Searcher) -> bool {
        // Runs only count in order, because a failed start ends sooner than an earlier run that has started.
        let finished_in_order = self.finished - self.starts.waiting_runs();
        let never_starts =
            !searcher.has_started() && self.earlier_runs == 0 && finished_in_order >= FAILURES_MAX.into();
        // A `group` has the cells that differ only in their workloads.
        let is_only_system = self.cell_progress[0].group.len() == self.cell_progress.len();
        never_starts || is_only_system && self.starts.is_hopeless()
    }
}
