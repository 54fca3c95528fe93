//! The worker pool: chooses the runs of a campaign and makes them, until the budget ends or the user interrupts.
//!
//! Runs are numbered, and rotate over the campaign's cells. A cell gets its plans from plain seeds, from a search or
//! from an exploration. A resumed campaign skips the runs in its journal.
//!
//! `work` hands the campaign to `dispatch::run`, which offers the scheduler a job for each run that `begin_run`
//! chooses. The job is `make_run`. It continues in the submodules: `explore`, `search` or `run_until_counted` runs the
//! plan, `record_result` writes the journal, and `triage_run` triages a failure.

mod attempts;
pub(crate) mod canary;
pub(crate) mod disk_quota;
mod dispatch;
mod exploring;
mod failures;
mod follow_ups;
mod further_plans;
mod invalid_draws;
mod kept_examples;
mod kept_runs;
mod ordered_starts;
mod pacing;
mod repeats;
mod results;
mod searching;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::Result;

use self::disk_quota::Quota;
use self::follow_ups::FollowUps;
use self::kept_examples::KeptExamples;
use self::ordered_starts::OrderedStarts;
use self::repeats::Repeats;
use crate::campaign::records::context::CampaignContext;
use crate::campaign::records::entries::{Entries, total};
use crate::campaign::records::journal::Journal;
use crate::campaign::records::record::RunLine;
use crate::campaign::records::run_numbers::RunNumbers;
use crate::campaign::records::status::RunMark;
use crate::campaign::search::Searcher;
use crate::campaign::search::status::Status;
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::definition::{Budget, Definition};
use crate::campaign::settings::rotation::Rotation;
use crate::campaign::settings::schedule;
use crate::campaign::triage::RetryResults;
use crate::config::options::Executor;
use crate::executor::processes::provide_descriptors;
use crate::runner::engine::pool::{self, Pool, RUN_BYTES_MIN, Slot};
use crate::runner::engine::scheduler::{Next, Pace, Policy, Request};
use crate::runner::sources::explore::{ExplorationCounts, Explorer};
use searching::CellProgress;

/// The interval at which a search shows its status and looks at the processors.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
/// The number of spare threads in a search, which replace runs that hang.
const SPARES: usize = 4;
/// The number of consecutive runs that may fail to start before the campaign ends.
const FAILURES_MAX: u32 = 3;
/// The bytes that a real system's cluster is assumed to need until one run has ended.
const CLUSTER_BYTES: u64 = 500_000_000;

/// Distributes the runs among the threads.
pub(crate) struct WorkerPool<'a> {
    context: &'a CampaignContext<'a>,
    /// Maps the number of a run to its cell.
    rotation: Rotation,
    /// The most runs at once.
    width_max: usize,
    /// The number of runs at once that is only exceeded while processors are idle.
    usual_width: usize,
    /// The number of runs at once in the beginning.
    first_width: usize,
    /// When this invocation began.
    begun: Instant,
    /// `None` if the budget is a number of runs.
    time_budget: Option<TimeBudget>,
    /// The results of retrying the failures of earlier campaigns.
    retry_results: RetryResults,
    /// Chooses the plans of the cells that are searched.
    searcher: Option<&'a Searcher>,
    /// The explorations, by the positions of their cells.
    explorers: BTreeMap<usize, Explorer<'a>>,
    /// A thread has failed, so no new runs begin.
    is_ended: AtomicBool,
    state: Mutex<PoolState>,
    /// Held while a thread changes the regressions, and always taken before `state`.
    regressions_lock: Mutex<()>,
}

/// The time that a campaign has for its runs.
#[derive(Clone, Copy)]
struct TimeBudget {
    total: Duration,
    deadline: Instant,
}

/// The state that the threads share: the journal, and the counts of what the runs have shown.
struct PoolState {
    journal: Journal,
    /// Keeps the run folders within the campaign's `disk` limit.
    quota: Option<Quota>,
    /// The runs of earlier invocations, and their number.
    earlier_run_numbers: RunNumbers,
    earlier_runs: u64,
    /// The lowest number that the next run may have.
    next_run_number: u64,
    /// The runs that this invocation has finished, and those of them with a violation.
    finished: u64,
    violations: u64,
    /// The latest runs in a row that could not be executed.
    failed_in_a_row: u32,
    /// How often the system has started or failed to.
    starts: OrderedStarts,
    /// When progress was last printed.
    last_progress: Instant,
    /// How long the longest run took.
    longest_run: Duration,
    /// The replays and shrinking of new failures, which share the threads with the runs.
    follow_ups: FollowUps,
    /// Bounds the time that is spent on a frequent failure.
    repeats: Repeats,
    /// The counts for the status line of a search.
    status: Status,
    /// The runs and follow-ups that are under way, by their ids as jobs.
    running: BTreeMap<u64, Running>,
    /// The progress of each cell.
    cell_progress: Vec<CellProgress>,
    kept_examples: KeptExamples,
}

/// A run or a follow-up that is under way.
struct Running {
    /// When the job or its latest attempt began.
    begun: Instant,
    slots: usize,
    /// For the first run of a search's system, the time that it probably takes.
    expected_time_of_first_run: Option<Duration>,
}

impl Running {
    fn new(slots: usize) -> Self {
        Self { begun: Instant::now(), slots, expected_time_of_first_run: None }
    }
}

impl PoolState {
    /// The state at the start of an invocation, after the runs in `entries`.
    fn new(journal: Journal, entries: &Entries, cell_progress: Vec<CellProgress>, begun: Instant) -> Self {
        let mut status = Status::new();
        let earlier = entries.runs();
        for runs in &earlier {
            status.add(*runs);
        }
        // One line may be the sum of many runs.
        let longest_ms = earlier.iter().map(|runs| runs.line.took_ms / runs.count.max(1)).max().unwrap_or(0);

        Self {
            running: BTreeMap::new(),
            cell_progress,
            status,
            kept_examples: KeptExamples::default(),
            journal,
            quota: None,
            earlier_run_numbers: entries.counts().finished.clone(),
            earlier_runs: total(&earlier),
            next_run_number: 0,
            finished: 0,
            violations: 0,
            failed_in_a_row: 0,
            starts: OrderedStarts::default(),
            last_progress: begun,
            longest_run: Duration::from_millis(longest_ms),
            follow_ups: FollowUps::after(entries),
            repeats: Repeats::default(),
        }
    }
}

/// The progress of each cell at the start of an invocation, after the runs in `done`.
fn initial_progress(context: &CampaignContext<'_>, rotation: &Rotation, done: &RunNumbers) -> Vec<CellProgress> {
    let cells = &context.definition.cells;
    let mut cell_progress = vec![CellProgress::default(); cells.len()];

    // In a search, the cells that differ only in their workloads form a group, and take turns.
    for (cell_index, progress) in
        cell_progress.iter_mut().enumerate().filter(|(cell_index, _)| cells[*cell_index].search.is_some())
    {
        progress.group = context.definition.workload_siblings(cell_index);
        // Shards take the later workloads in different orders, since each may have the time for only a few.
        let later = &mut progress.group[1..];
        later.rotate_left((context.shard.number as usize - 1) % later.len().max(1));
    }

    // Mark the cells that already have a run. `done` stores ranges of runs, and the cells take turns, so the first
    // `cells.len()` runs of each range are enough.
    for run_number in done.within(0..u64::MAX, cells.len()) {
        cell_progress[rotation.cell(run_number)].has_tested = true;
    }
    cell_progress
}

/// The end of a pool's work.
pub(crate) struct PoolResult {
    /// The smallest and largest number of simultaneous runs.
    pub at_once: (usize, usize),
    /// The journal.
    pub journal: Journal,
}

impl<'a> WorkerPool<'a> {
    /// A new pool of at most `width` threads, which skips the runs in these entries of the journal. `time` is the length
    /// of the time budget, and its deadline.
    pub(crate) fn new(
        context: &'a CampaignContext<'a>,
        journal: Journal,
        entries: &Entries,
        width: usize,
        time: Option<(Duration, Instant)>,
    ) -> Self {
        let begun = Instant::now();
        let retry_results = entries.regressions().map(|line| (line.name.clone(), line.outcome)).collect();
        let rotation = Rotation::new(context.definition, context.shard);
        let cell_progress = initial_progress(context, &rotation, &entries.counts().finished);
        Self {
            context,
            rotation,
            width_max: width,
            usual_width: width,
            first_width: width,
            begun,
            time_budget: time.map(|(total, deadline)| TimeBudget { total, deadline }),
            retry_results,
            searcher: None,
            explorers: BTreeMap::new(),
            is_ended: AtomicBool::new(false),
            state: Mutex::new(PoolState::new(journal, entries, cell_progress, begun)),
            regressions_lock: Mutex::new(()),
        }
    }

    /// Sets a bound on the files that the pool keeps.
    pub(crate) fn with_quota(self, quota: Quota) -> Self {
        self.state().quota = Some(quota);
        self
    }

    /// Sets the source of plans for the cells that are searched.
    pub(crate) fn with_searcher(self, searcher: Option<&'a Searcher>) -> Self {
        Self { searcher, ..self }
    }

    /// Lets the pool begin with `first_width` runs at once. It goes beyond `usual_width` only while processors are
    /// idle.
    pub(crate) fn with_pace(self, first_width: usize, usual_width: usize) -> Self {
        Self { first_width, usual_width, ..self }
    }

    /// Makes the runs.
    ///
    /// # Errors
    /// The journal can't be written, or one run after the other can't be made.
    pub(crate) fn work(self, width: usize) -> Result<PoolResult> {
        let width_max = self.width_max.min(width).max(1);
        let pool = Pool::new(pool::Settings {
            pace: Pace::growing(self.first_width.clamp(1, width_max), self.usual_width.clamp(1, width_max), width_max),
            spares: self.spares(width_max),
            deadline: self.deadline(),
            run_bytes: run_bytes(self.context.definition),
        });
        dispatch::run(&self, &pool)?;
        let at_once = pool.pace().range();
        let PoolState { journal, .. } = self.state.into_inner().expect("a panic ends the process");
        Ok(PoolResult { at_once, journal })
    }

    /// The number of spare threads. Only a parallel search of a real system has any, if the file descriptors suffice.
    fn spares(&self, width: usize) -> usize {
        if self.searcher.is_none() || width <= 1 {
            return 0;
        }
        let real_cells = self.context.definition.cells.iter().filter(|cell| cell.system.real().is_some());
        let Some(most_nodes) = real_cells.map(|cell| *cell.nodes.end()).max() else { return 0 };
        if provide_descriptors(most_nodes.into(), width + SPARES).is_ok() { SPARES } else { 0 }
    }

    /// Keeps new runs from beginning, if `is_over`.
    pub(crate) fn end_if(&self, is_over: bool) {
        self.is_ended.fetch_or(is_over, Ordering::Relaxed);
    }

    /// Whether the pool shows a status line, instead of a line for each run.
    fn has_status(&self) -> bool {
        self.searcher.is_some() || !self.explorers.is_empty()
    }

    fn show_status(&self) {
        if !self.has_status() {
            return;
        }

        let mut explored: Option<ExplorationCounts> = None;
        for explorer in self.explorers.values() {
            explored.get_or_insert_default().add(&explorer.total());
        }
        self.state().status.show(self.time_left(), explored.as_ref());
    }

    /// When the time budget ends, if there is one.
    fn deadline(&self) -> Option<Instant> {
        self.time_budget.map(|budget| budget.deadline)
    }

    /// The cell that a run belongs to.
    fn cell_of(&self, run_number: u64) -> &'a Cell {
        &self.context.definition.cells[self.rotation.cell(run_number)]
    }

    /// The time that is left; `None` if the budget is a number of runs.
    fn time_left(&self) -> Option<Duration> {
        self.deadline().map(|deadline| deadline.saturating_duration_since(Instant::now()))
    }

    /// The time that is left, which is unlimited if the budget is a number of runs.
    fn time_left_or_max(&self) -> Duration {
        self.time_left().unwrap_or(Duration::MAX)
    }

    /// Whether no new runs begin. Runs on real processes get an interrupt too, and end early.
    fn is_over(&self) -> bool {
        self.is_ended.load(Ordering::Relaxed) || self.context.is_interrupted()
    }

    /// Chooses the next run, if one may begin. Returns its number, and whether it is the first of its system.
    fn begin_run(&self) -> Option<(u64, bool)> {
        if self.is_over() {
            return None;
        }

        let mut state = self.state();
        let run_number = self.next_run_in_time(&state)?;
        let cell_index = self.rotation.cell(run_number);
        // A search may have nothing to aim at until a run has recorded the system's steps.
        if self.searcher.is_some_and(|searcher| searcher.awaits_recording(cell_index)) {
            return None;
        }

        let is_first = state.is_first_of_system(cell_index);
        state.running.insert(run_number, Running::new(1));
        state.next_run_number = run_number + 1;
        state.cell_progress[cell_index].begun += 1;
        Some((run_number, is_first))
    }

    /// The next run for this host, unless the time is over.
    fn next_run_in_time(&self, state: &PoolState) -> Option<u64> {
        let runs_max = match self.context.definition.budget {
            Budget::Runs(runs) => runs,
            Budget::Time(_) => u64::MAX,
        };
        // With a time budget, a cell in a group of workloads waits for its turn. The group's first gets every other
        // one.
        let candidates = (state.next_run_number..runs_max)
            .filter(|run_number| {
                self.context.shard.has(*run_number) && !state.earlier_run_numbers.contains(*run_number)
            })
            .filter(|run_number| {
                self.time_budget.is_none() || searching::has_turn(&state.cell_progress, self.rotation.cell(*run_number))
            });

        // In a search, the runs of one cell may fit into the remaining time when those of another don't.
        let lookahead = if self.searcher.is_some() { self.context.definition.cells.len() } else { 1 };
        candidates.take(lookahead).find(|run_number| self.has_time(*run_number, state))
    }

    /// Whether there is time for a run. Each cell gets one run, even if that doubles the campaign's time. Later runs
    /// must be likely to end in time.
    fn has_time(&self, run_number: u64, state: &PoolState) -> bool {
        if self.has_explored_all() {
            return false;
        }
        let Some(TimeBudget { total: time, deadline }) = self.time_budget else { return true };
        let cell_index = self.rotation.cell(run_number);
        let cell = &self.context.definition.cells[cell_index];

        if let Some(searcher) = self.searcher_for(cell) {
            let is_first_of_system = state.is_first_of_system(cell_index);
            // In a search, that one run is per system, and the invocation's first run begins however late it is.
            if is_first_of_system && (state.next_run_number == 0 || self.begun.elapsed() < time * 2) {
                return true;
            }
            // A recovery that has failed in screening gets a full run, even a little after the deadline.
            return searcher.has_time(cell_index, cell, self.time_left_or_max())
                || self.may_overrun() && searcher.owes_run(cell_index, cell);
        }

        let is_first_round = run_number < state.cell_progress.len() as u64;
        if is_first_round {
            return self.begun.elapsed() < time * 2;
        }
        if cell.explore.is_some() {
            return !self.time_left_or_max().is_zero();
        }
        Instant::now() + state.longest_run < deadline
    }

    /// The searcher, if this cell is searched.
    fn searcher_for(&self, cell: &Cell) -> Option<&'a Searcher> {
        if cell.search.is_some() { self.searcher } else { None }
    }

    /// Makes a run, records the result, and triages its failure.
    fn make_run(&self, run_number: u64, is_first: bool, slot: &Slot) -> Result<()> {
        let cell_index = self.rotation.cell(run_number);
        let cell = &self.context.definition.cells[cell_index];
        let searcher = self.searcher_for(cell);

        let line = match (self.explorers.get(&cell_index), searcher) {
            (Some(explorer), _) => self.explore(explorer, run_number, cell, slot)?,
            (None, Some(searcher)) => self.search(searcher, run_number, is_first, slot)?,
            (None, None) => self.run_from_seed(run_number, cell, slot)?,
        };
        let Some(line) = line else { return Ok(()) };

        // A repeat of a frequent failure is only counted.
        if line.failure.is_some() && !line.is_repeat() {
            self.record_result(line.clone())?;
            self.end_if(cell.fails_fast());
            // The run is new, so there are no journal lines of an earlier triage to pass.
            let triage = || self.triage_run(&line, cell, &[]);
            // Only the triage of a real system makes no runs.
            if cell.system.real().is_some() { triage() } else { slot.beside_runs(triage) }?;
        } else {
            self.record_result(line)?;
        }

        if let Some(searcher) = searcher {
            searcher.save_if_due(self.context.definition, self.context.folder)?;
        }
        Ok(())
    }

    /// Makes a run with a random plan. While there is time, a plan that has tested nothing is replaced by another.
    fn run_from_seed(&self, run_number: u64, cell: &Cell, slot: &Slot) -> Result<Option<RunLine>> {
        let cells = self.context.definition.cells.len();
        let mut request = Request::new(Policy::CAMPAIGN);
        match self.time_budget {
            // The first run of each cell may begin late, by up to the campaign's whole time.
            Some(budget) if run_number < cells as u64 => request.overrun = budget.total,
            _ => request.expected = self.state().longest_run,
        }

        let mut line = None;
        for nth in 0..request.policy.plans {
            // The round selects the workload, so a new plan also moves on to the cell's next workload.
            let plan = cell
                .plan(schedule::round(run_number, cells) + nth, schedule::seed(self.context.seed, run_number, nth))?;
            let Some(result) = self.run_until_counted(run_number, &plan, None, request, slot)? else { return Ok(None) };
            let next = result.next;
            line = Some(self.keep_or_remove_files(result, slot)?);
            if next != Next::ReplacePlan {
                break;
            }
        }
        // Only the first run of a cell draws further plans, so that they don't depend on which runs end first.
        match line {
            Some(line) if run_number < cells as u64 => self.run_further_plans(line, cell, request, slot).map(Some),
            line => Ok(line),
        }
    }

    fn state(&self) -> MutexGuard<'_, PoolState> {
        self.state.lock().expect("a panic ends the process")
    }
}

/// The bytes that a run is assumed to need until one has ended; `None` if the campaign starts no processes.
pub(crate) fn run_bytes(definition: &Definition) -> Option<u64> {
    let has_processes = definition.cells.iter().any(|cell| cell.executor == Executor::Processes);
    // A user who sets `jobs` knows more than a guess.
    let is_unknown = definition.jobs.is_none() && definition.cells.iter().any(|cell| cell.system.real().is_some());
    has_processes.then_some(if is_unknown { CLUSTER_BYTES } else { RUN_BYTES_MIN })
}

/// Whether to keep the files of a run: not if it was OK or untested.
fn is_kept(mark: RunMark) -> bool {
    !matches!(mark, RunMark::Ok | RunMark::Untested)
}

#[cfg(test)]
mod tests;
