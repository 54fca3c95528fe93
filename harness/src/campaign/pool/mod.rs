//! The worker pool: chooses the runs of a campaign and makes them, until the budget ends or the user interrupts.
//!
//! Runs are numbered (`k`), and rotate over the campaign's *cells*: its combinations of system, faults, size and
//! executor, which are referred to by their position (`at`). A cell gets its plans from plain seeds, from a *search*
//! that learns from earlier runs, or from an *exploration* of a store's crash states. A *shard* is the share of the
//! runs that one machine makes. A resumed campaign is a new *session*, which skips the runs in the journal.
//!
//! `work` hands the campaign to `dispatch::run`, which offers the scheduler a job for each run that `begin_run` chooses.
//! The job is `make`. It continues in the submodules: `explore`, `search` or `attempts` runs the plan, `record_result`
//! writes the journal, and `look_into_run` examines a failure.
//!
//! A *real system* is an external one such as etcd, defined by a TOML file, its *description*. A run's *mark* is its
//! result in one word: `Held` is a pass, `Idle` tested hardly anything, `Undecided` has no verdict, and `Failed` means
//! that the run itself broke down, unlike a `Violation`.

mod attempts;
pub mod canary;
pub mod disk_quota;
mod dispatch;
mod exploring;
mod failures;
mod follow_ups;
mod invalid_draws;
mod kept_runs;
mod pacing;
mod repeats;
mod results;
mod searching;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::Result;

use self::disk_quota::Quota;
use self::follow_ups::FollowUps;
use self::repeats::Repeats;
pub use crate::campaign::records::context::CampaignContext;
use crate::campaign::records::entry::{Entries, total};
pub use crate::campaign::records::folder::SCRATCH;
use crate::campaign::records::journal::Journal;
use crate::campaign::records::migration;
use crate::campaign::records::record::{Line, RunLine};
use crate::campaign::records::run_numbers::RunNumbers;
use crate::campaign::records::status::RunMark;
use crate::campaign::search::Searcher;
use crate::campaign::search::status::Status;
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::definition::{Budget, Definition};
use crate::campaign::settings::rotation::Rotation;
use crate::campaign::settings::schedule;
use crate::campaign::triage::Earlier;
use crate::config::options::Executor;
use crate::executor::processes::provide_descriptors;
use crate::runner::engine::outcome::RunOutcome;
use crate::runner::engine::pool::{self, Place, Pool, RUN_BYTES_MIN};
use crate::runner::engine::scheduler::{Next, Pace, Policy, Request};
use crate::runner::engine::starts::Starts;
use crate::runner::sources::explore::{Explored, Explorer};
use searching::CellProgress;

/// The interval at which a search shows its status and looks at the processors.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
/// The number of spare threads in a search, which replace runs that hang.
const SPARES: usize = 4;
/// The number of consecutive runs that may fail to start before the campaign ends.
const FAILURES_MAX: u32 = 3;
/// The bytes that a real system's cluster is taken to need until one run has ended.
const CLUSTER_BYTES: u64 = 500_000_000;

/// Distributes the runs among the threads.
pub struct WorkerPool<'a> {
    context: &'a CampaignContext<'a>,
    /// Maps the number of a run to its cell.
    rotation: Rotation,
    /// The most runs at once, the usual number, and the number at first.
    most: usize,
    usual: usize,
    first: usize,
    begun: Instant,
    /// The time budget for the runs, and its deadline.
    time: Option<(Duration, Instant)>,
    /// The results of retrying the failures of earlier campaigns.
    earlier: Earlier,
    searcher: Option<&'a Searcher>,
    /// The explorations, by the positions of their cells.
    explorers: BTreeMap<usize, Explorer<'a>>,
    /// A thread has failed, so no new runs begin.
    over: AtomicBool,
    board: Mutex<Board>,
    /// Held while a thread changes the regressions, and always taken before the board.
    regressions: Mutex<()>,
}

/// The journal, and the counts of what the runs have shown.
struct Board {
    journal: Journal,
    quota: Option<Quota>,
    /// The runs of earlier sessions, and their number.
    done: RunNumbers,
    earlier_runs: u64,
    /// The lowest number that the next run may have.
    next: u64,
    /// The runs that this session has finished, and those of them with a violation.
    finished: u64,
    violations: u64,
    failed_in_a_row: u32,
    /// How often the system started or failed to, in the runs numbered below `counted`. Runs are added in the order of
    /// their numbers, as in the campaign's summary.
    starts: Starts,
    counted: u64,
    /// The outcomes that wait for an earlier run to end before they are added to `starts`.
    uncounted: BTreeMap<u64, RunOutcome>,
    last_progress: Instant,
    /// How long the longest run took.
    longest: Duration,
    /// The replays and shrinking of new failures, which share the threads with the runs.
    follow_ups: FollowUps,
    /// Bounds the time that is spent on a frequent failure.
    repeats: Repeats,
    status: Status,
    /// The runs and follow-ups that are under way, by their ids as jobs.
    running: BTreeMap<u64, Running>,
    /// The progress of each cell.
    tallies: Vec<CellProgress>,
    /// The labels of the expected failures of which a run is kept, and the keys of their causes.
    examples: BTreeSet<String>,
    kept_causes: BTreeSet<String>,
    /// The keys of the process exits that a fault excused, and of which a run is kept.
    kept_exits: BTreeSet<String>,
}

struct Running {
    /// When it or its latest attempt began.
    begun: Instant,
    places: usize,
    /// For the first run of a search's system, the time that it probably takes.
    first_expected: Option<Duration>,
}

impl Running {
    fn new(places: usize) -> Self {
        Self { begun: Instant::now(), places, first_expected: None }
    }
}

impl Board {
    /// The state at the start of a session, after the runs in `entries`.
    fn new(journal: Journal, entries: &Entries, tallies: Vec<CellProgress>, begun: Instant) -> Self {
        let mut status = Status::new();
        let earlier = entries.runs();
        for runs in &earlier {
            status.add(*runs);
        }
        // One line may be the sum of many runs.
        let longest_ms = earlier.iter().map(|runs| runs.line.took_ms / runs.count.max(1)).max().unwrap_or(0);

        Self {
            running: BTreeMap::new(),
            tallies,
            status,
            examples: BTreeSet::new(),
            kept_causes: BTreeSet::new(),
            kept_exits: BTreeSet::new(),
            journal,
            quota: None,
            done: entries.counts().finished.clone(),
            earlier_runs: total(&earlier),
            next: 0,
            finished: 0,
            violations: 0,
            failed_in_a_row: 0,
            starts: Starts::default(),
            counted: 0,
            uncounted: BTreeMap::new(),
            last_progress: begun,
            longest: Duration::from_millis(longest_ms),
            follow_ups: FollowUps::after(entries),
            repeats: Repeats::default(),
        }
    }
}

/// The progress of each cell at the start of a session, after the runs in `done`.
fn initial_progress(context: &CampaignContext<'_>, rotation: &Rotation, done: &RunNumbers) -> Vec<CellProgress> {
    let cells = &context.definition.cells;
    let mut tallies = vec![CellProgress::default(); cells.len()];

    // In a search, the cells that differ only in their workloads form a group, and take turns.
    for (at, tally) in tallies.iter_mut().enumerate().filter(|(at, _)| cells[*at].system.search.is_some()) {
        tally.group = context.definition.workloads_beside(at);
        // Shards take the later workloads in different orders, since each may have the time for only a few.
        let later = &mut tally.group[1..];
        later.rotate_left((context.shard.number as usize - 1) % later.len().max(1));
    }

    // Mark the cells that already have a run. `done` stores ranges of runs, and the cells take turns, so the first
    // `cells.len()` runs of each range are enough.
    for k in done.within(0..u64::MAX, cells.len()) {
        tallies[rotation.cell(k)].has_verdict = true;
    }
    tallies
}

/// The end of a pool's work.
pub struct PoolResult {
    /// The smallest and largest number of simultaneous runs.
    pub at_once: (usize, usize),
    /// The journal.
    pub journal: Journal,
}

impl<'a> WorkerPool<'a> {
    /// A new pool of at most `width` threads, which skips the runs in these lines of the journal.
    pub fn new(
        context: &'a CampaignContext<'a>,
        journal: Journal,
        lines: &[Line],
        width: usize,
        time: Option<(Duration, Instant)>,
    ) -> Self {
        Self::after(context, journal, &migration::entries(lines), width, time)
    }

    /// Like [`WorkerPool::new`], for a journal with this content.
    pub(crate) fn after(
        context: &'a CampaignContext<'a>,
        journal: Journal,
        entries: &Entries,
        width: usize,
        time: Option<(Duration, Instant)>,
    ) -> Self {
        let begun = Instant::now();
        let earlier = entries.regressions().map(|(line, _)| (line.name.clone(), line.today)).collect();
        let rotation = Rotation::new(context.definition, context.shard);
        let tallies = initial_progress(context, &rotation, &entries.counts().finished);
        Self {
            context,
            rotation,
            most: width,
            usual: width,
            first: width,
            begun,
            time,
            earlier,
            searcher: None,
            explorers: BTreeMap::new(),
            over: AtomicBool::new(false),
            board: Mutex::new(Board::new(journal, entries, tallies, begun)),
            regressions: Mutex::new(()),
        }
    }

    /// Sets a bound on the files that the pool keeps.
    pub(crate) fn within(self, quota: Quota) -> Self {
        self.board().quota = Some(quota);
        self
    }

    /// Sets the source of plans for the cells that are searched.
    pub(crate) fn searching(self, searcher: Option<&'a Searcher>) -> Self {
        Self { searcher, ..self }
    }

    /// Lets the pool begin with `first` runs at once. It goes beyond the `usual` number only while processors are idle.
    pub(crate) fn paced(self, first: usize, usual: usize) -> Self {
        Self { first, usual, ..self }
    }

    /// Makes the runs.
    ///
    /// # Errors
    /// The journal can't be written, or one run after the other can't be made.
    pub fn work(self, width: usize) -> Result<PoolResult> {
        let most = self.most.min(width).max(1);
        let pool = Pool::new(pool::Settings {
            pace: Pace::growing(self.first.clamp(1, most), self.usual.clamp(1, most), most),
            spares: self.spares(most),
            deadline: self.time.map(|(_, until)| until),
            run_bytes: run_bytes(self.context.definition),
        });
        dispatch::run(&self, &pool)?;
        let at_once = pool.pace().range();
        let Board { journal, .. } = self.board.into_inner().expect("a panic ends the process");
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
        self.over.fetch_or(is_over, Ordering::Relaxed);
    }

    /// Whether the pool shows a status line, instead of a line for each run.
    fn has_status(&self) -> bool {
        self.searcher.is_some() || !self.explorers.is_empty()
    }

    fn show_status(&self) {
        if !self.has_status() {
            return;
        }

        let mut explored: Option<Explored> = None;
        for explorer in self.explorers.values() {
            explored.get_or_insert_default().add(&explorer.total());
        }
        self.board().status.show(self.left(), explored.as_ref());
    }

    /// The time that is left, if the budget is one.
    fn left(&self) -> Option<Duration> {
        self.time.map(|(_, until)| until.saturating_duration_since(Instant::now()))
    }

    /// The time that is left, which is unlimited if the budget is a number of runs.
    fn left_to_search(&self) -> Duration {
        self.left().unwrap_or(Duration::MAX)
    }

    /// Whether no new runs begin. Runs on real processes get an interrupt too, and end early.
    fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed) || self.context.is_interrupted()
    }

    /// Chooses the next run, if one may begin. Returns its number, and whether it is the first of its system.
    fn begin_run(&self) -> Option<(u64, bool)> {
        if self.is_over() {
            return None;
        }

        let mut board = self.board();
        let k = self.upcoming(&board)?;
        let at = self.rotation.cell(k);
        // A search may have nothing to aim at until a run has recorded the system's steps.
        if self.searcher.is_some_and(|searcher| searcher.awaits_recording(at)) {
            return None;
        }

        let is_first = board.is_first(at);
        board.running.insert(k, Running::new(1));
        board.next = k + 1;
        board.tallies[at].begun += 1;
        Some((k, is_first))
    }

    /// The next run for this machine, unless the time is over.
    fn upcoming(&self, board: &Board) -> Option<u64> {
        let most = match self.context.definition.budget {
            Budget::Runs(runs) => runs,
            Budget::Time(_) => u64::MAX,
        };
        // With a time budget, a cell in a group of workloads waits for its turn. The group's first gets every other
        // one.
        let candidates = (board.next..most)
            .filter(|k| self.context.shard.has(*k) && !board.done.contains(*k))
            .filter(|k| self.time.is_none() || searching::has_turn(&board.tallies, self.rotation.cell(*k)));

        // In a search, the runs of one cell may fit into the remaining time when those of another don't.
        let lookahead = if self.searcher.is_some() { self.context.definition.cells.len() } else { 1 };
        candidates.take(lookahead).find(|k| self.has_time(*k, board))
    }

    /// Whether there is time for run `k`. Each cell gets one run, even if that doubles the campaign's time. Later runs
    /// must be likely to end in time.
    fn has_time(&self, k: u64, board: &Board) -> bool {
        if self.has_explored_all() {
            return false;
        }
        let Some((time, until)) = self.time else { return true };
        let at = self.rotation.cell(k);
        let cell = &self.context.definition.cells[at];

        if let Some(searcher) = self.searcher_for(cell) {
            let is_first_of_system = board.is_first(at);
            // In a search, that one run is per system, and the session's first run begins however late it is.
            if is_first_of_system && (board.next == 0 || self.begun.elapsed() < time * 2) {
                return true;
            }
            // A suspected failure is owed a full run, even a little after the deadline.
            return searcher.has_time(at, cell, self.left_to_search())
                || self.may_overrun() && searcher.owes_run(at, cell);
        }

        let is_first_round = k < board.tallies.len() as u64;
        if is_first_round {
            return self.begun.elapsed() < time * 2;
        }
        if cell.system.explore.is_some() {
            return !self.left_to_search().is_zero();
        }
        Instant::now() + board.longest < until
    }

    /// The searcher, if this cell is searched.
    fn searcher_for(&self, cell: &Cell) -> Option<&'a Searcher> {
        if cell.system.search.is_some() { self.searcher } else { None }
    }

    /// Makes a run, records the result, and examines its failure.
    fn make(&self, k: u64, is_first: bool, place: &Place) -> Result<()> {
        let at = self.rotation.cell(k);
        let cell = &self.context.definition.cells[at];
        let searcher = self.searcher_for(cell);

        let line = match (self.explorers.get(&at), searcher) {
            (Some(explorer), _) => self.explore(explorer, k, cell, place)?,
            (None, Some(searcher)) => self.search(searcher, k, is_first, place)?,
            (None, None) => self.run_from_seed(k, cell, place)?,
        };
        let Some(line) = line else { return Ok(()) };

        // A repeat of a frequent failure is only counted.
        if line.failure.is_some() && !line.is_repeat() {
            self.record_result(line.clone())?;
            self.end_if(cell.system.fails_fast());
            // The run is new, so there are no journal lines of an earlier examination to pass.
            let examine = || self.look_into_run(&line, cell, &[]);
            // Only the triage of a real system makes no runs.
            if cell.system.real().is_some() { examine() } else { place.beside_runs(examine) }?;
        } else {
            self.record_result(line)?;
        }

        if let Some(searcher) = searcher {
            searcher.save_if_due(self.context.definition, self.context.folder)?;
        }
        Ok(())
    }

    /// Makes run `k` with a random plan. While there is time, a plan that has tested nothing is replaced by another.
    fn run_from_seed(&self, k: u64, cell: &Cell, place: &Place) -> Result<Option<RunLine>> {
        let cells = self.context.definition.cells.len();
        let mut request = Request::new(Policy::CAMPAIGN);
        match self.time {
            Some((time, _)) if k < cells as u64 => request.overrun = time,
            _ => request.expected = self.board().longest,
        }

        let mut line = None;
        for nth in 0..request.policy.plans {
            // The round selects the workload, so a new plan also moves on to the cell's next workload.
            let plan = cell.plan(schedule::round(k, cells) + nth, schedule::seed(self.context.seed, k, nth))?;
            let Some(made) = self.attempts(k, &plan, None, request, place)? else { return Ok(None) };
            let next = made.next;
            line = Some(self.settle_files(made, place)?);
            if next != Next::ReplacePlan {
                break;
            }
        }
        Ok(line)
    }

    fn board(&self) -> MutexGuard<'_, Board> {
        self.board.lock().expect("a panic ends the process")
    }
}

/// The numbers of the finished runs in these lines of a journal.
pub fn done(lines: &[Line]) -> BTreeSet<u64> {
    let runs = lines.iter().filter_map(|line| match line {
        Line::Run(run) => Some(run.k),
        _ => None,
    });
    runs.collect()
}

/// The bytes that a run is taken to need until one has ended; `None` if the campaign starts no processes.
pub(crate) fn run_bytes(definition: &Definition) -> Option<u64> {
    let has_processes = definition.cells.iter().any(|cell| cell.executor == Executor::Processes);
    // A user who sets `jobs` knows more than a guess.
    let is_unknown = definition.jobs.is_none() && definition.cells.iter().any(|cell| cell.system.real().is_some());
    has_processes.then_some(if is_unknown { CLUSTER_BYTES } else { RUN_BYTES_MIN })
}

/// Whether to keep the files of a run: not if it passed (`Held`) or tested nothing (`Idle`).
fn is_kept(mark: RunMark) -> bool {
    !matches!(mark, RunMark::Held | RunMark::Idle)
}

#[cfg(test)]
mod tests;
