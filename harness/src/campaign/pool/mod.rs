//! The pool: chooses the runs of a campaign and records them, until the budget ends or a person interrupts.

mod attempts;
pub mod canary;
pub mod disk_quota;
mod dispatch;
mod exploring;
mod failures;
mod follow_ups;
mod invalid_draws;
pub(crate) mod memory_limit;
mod pacing;
mod repeats;
mod searching;
mod slots;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};

use self::disk_quota::Quota;
use self::follow_ups::FollowUps;
use self::repeats::Repeats;
pub use crate::campaign::records::context::CampaignContext;
use crate::campaign::records::counts;
use crate::campaign::records::entry::{Entries, Entry, Runs, total};
pub use crate::campaign::records::folder::SCRATCH;
use crate::campaign::records::journal::Journal;
use crate::campaign::records::migration;
use crate::campaign::records::record::{Line, RunLine};
use crate::campaign::records::run_numbers::RunNumbers;
use crate::campaign::records::status::RunMark;
use crate::campaign::search::Searcher;
use crate::campaign::search::status::Status;
use crate::campaign::settings::definition::Budget;
use crate::campaign::settings::rotation::Rotation;
use crate::campaign::settings::schedule;
use crate::campaign::triage::Earlier;
use crate::config::options::Executor;
use crate::executor::processes::{Interrupts, provide_descriptors};
use crate::host::terminal::{is_followed, progress};
use crate::runner::engine::outcome::RunOutcome;
use crate::runner::engine::starts::Starts;
use crate::runner::pace::Pace;
use crate::runner::sources::explore::{Explored, Explorer};
use searching::CellProgress;
use slots::Slots;

/// The number of seeds for a run in which nothing happened that could break a promise.
const SEEDS: u64 = 3;
/// The interval at which a search shows its status and looks at the processors.
const LOOK: Duration = Duration::from_secs(1);
/// So many runs of a search may hang without taking a place.
const SPARES: usize = 4;
/// The number of consecutive runs that may fail to start before the campaign ends.
const FAILURES_MAX: u32 = 3;
/// How often a waiting thread checks whether it may continue.
const PATIENCE: Duration = Duration::from_millis(20);
/// The interval between progress messages, if there are too many runs to report each.
const TELLING: Duration = Duration::from_secs(10);
/// The same if nobody follows them.
const TELLING_FILES: Duration = Duration::from_secs(60);

/// Distributes the runs among the threads.
pub struct WorkerPool<'a> {
    context: &'a CampaignContext<'a>,
    rotation: Rotation,
    pace: Pace,
    /// Whether the pace began low, because nobody knows how much a start needs.
    is_cautious: bool,
    begun: Instant,
    /// The time for the runs, and its end.
    time: Option<(Duration, Instant)>,
    earlier: Earlier,
    searcher: Option<&'a Searcher>,
    /// By the positions of their combinations.
    explorers: BTreeMap<usize, Explorer<'a>>,
    /// A thread has failed, so no new runs begin.
    over: AtomicBool,
    board: Mutex<Board>,
}

/// The state that all threads share.
struct Board {
    journal: Journal,
    quota: Option<Quota>,
    /// The runs of earlier sessions, and their number.
    done: RunNumbers,
    earlier_runs: u64,
    next: u64,
    finished: u64,
    violations: u64,
    failed_in_a_row: u32,
    /// The starts in the order of the runs, as the summary counts them, up to `counted`. Later outcomes wait for earlier runs.
    starts: Starts,
    counted: u64,
    uncounted: BTreeMap<u64, RunOutcome>,
    last_progress: Instant,
    /// How long the longest run took.
    longest: Duration,
    follow_ups: FollowUps,
    repeats: Repeats,
    /// Whether a start has succeeded, or has failed while no other run was under way.
    has_tried_start: bool,
    status: Status,
    slots: Slots,
    /// By the positions of the combinations.
    tallies: Vec<CellProgress>,
    /// The labels of the expected failures of which a run is kept, and the keys of their causes.
    examples: BTreeSet<String>,
    kept_causes: BTreeSet<String>,
    /// The same for the excused exits, by their keys.
    kept_exits: BTreeSet<String>,
}

impl Board {
    fn count_start(&mut self, line: &RunLine) {
        self.uncounted.insert(line.k, line.outcome());
        let is_open = |k: &&u64| **k >= self.counted && !self.uncounted.contains_key(k);
        let first_open = self.slots.runs.keys().find(is_open).copied().unwrap_or(u64::MAX);
        while let Some(entry) = self.uncounted.first_entry().filter(|entry| *entry.key() < first_open) {
            let (k, outcome) = entry.remove_entry();
            // The runs of an earlier session come between.
            if self.done.within(self.counted.min(k)..k, 1).next().is_some() {
                self.starts.add(&RunOutcome::Held);
            }
            self.starts.add(&outcome);
            self.counted = k + 1;
        }
    }

    /// Appends a line to the journal. If the campaign now keeps too much, files are removed.
    fn append(&mut self, entry: &Entry) -> Result<()> {
        let was_full = self.journal.is_full();
        self.journal.append_entry(entry)?;
        if self.journal.is_full() && !was_full {
            let (lines, file) = (counts::LINES_MAX, counts::FILE);
            progress(&format!("runs.jsonl has {lines} runs; further runs that hold are only counted, in {file}"));
        }
        let Some(quota) = &mut self.quota else { return Ok(()) };
        quota.take(&entry.line);
        quota.enforce(&mut self.journal).map(drop)
    }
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
        let (mut status, runs, done) = (Status::new(), entries.runs(), entries.counts().finished.clone());
        runs.iter().for_each(|runs| status.add(*runs));
        let cells = &context.definition.cells;
        let mut tallies = vec![CellProgress::default(); cells.len()];
        for (at, tally) in tallies.iter_mut().enumerate().filter(|(at, _)| cells[*at].system.search.is_some()) {
            tally.group = context.definition.workloads_beside(at);
            // Shards take the later workloads in different orders, since each may have the time for only a few.
            let later = &mut tally.group[1..];
            later.rotate_left((context.shard.number as usize - 1) % later.len().max(1));
        }
        let rotation = Rotation::new(context.definition, context.shard);
        done.within(0..u64::MAX, cells.len()).for_each(|k| tallies[rotation.cell(k)].has_verdict = true);
        let board = Board {
            slots: Slots::default(),
            tallies,
            status,
            examples: BTreeSet::new(),
            kept_causes: BTreeSet::new(),
            kept_exits: BTreeSet::new(),
            journal,
            quota: None,
            done,
            earlier_runs: total(&runs),
            next: 0,
            finished: 0,
            violations: 0,
            failed_in_a_row: 0,
            starts: Starts::default(),
            counted: 0,
            uncounted: BTreeMap::new(),
            last_progress: begun,
            longest: Duration::from_millis(
                runs.iter().map(|runs| runs.line.took_ms / runs.count.max(1)).max().unwrap_or(0),
            ),
            follow_ups: FollowUps::after(entries),
            repeats: Repeats::default(),
            has_tried_start: false,
        };
        let (over, board) = (AtomicBool::new(false), Mutex::new(board));
        Self {
            context,
            rotation,
            pace: Pace::new(width),
            is_cautious: false,
            begun,
            time,
            earlier,
            searcher: None,
            explorers: BTreeMap::new(),
            over,
            board,
        }
    }

    /// The same, with a bound on the files that it keeps.
    pub(crate) fn within(self, quota: Quota) -> Self {
        self.board().quota = Some(quota);
        self
    }

    /// The same for a search, if it is one.
    pub(crate) fn searching(self, searcher: Option<&'a Searcher>) -> Self {
        Self { searcher, ..self }
    }

    /// The same, beginning with the `first` number of runs at once. It goes beyond the `usual` one only while processors are idle.
    pub(crate) fn paced(self, first: usize, usual: usize) -> Self {
        let (_, most) = self.pace.range();
        Self { pace: Pace::growing(first.min(most), usual.min(most), most), is_cautious: first < usual, ..self }
    }

    /// Makes the runs.
    ///
    /// # Errors
    /// The journal can't be written, or one run after the other can't be made.
    pub fn work(self, width: usize) -> Result<PoolResult> {
        dispatch::run(&self, width + self.spares(width))?;
        let at_once = self.pace.range();
        let Board { journal, .. } = self.board.into_inner().expect("a panic ends the process");
        Ok(PoolResult { at_once, journal })
    }

    /// The threads that take the places of runs which hang.
    fn spares(&self, width: usize) -> usize {
        let nodes = self
            .context
            .definition
            .cells
            .iter()
            .filter(|cell| cell.system.real().is_some())
            .map(|cell| *cell.nodes.end())
            .max();
        let is_wanted = self.searcher.is_some() && width > 1;
        if is_wanted && nodes.is_some_and(|nodes| provide_descriptors(nodes.into(), width + SPARES).is_ok()) {
            SPARES
        } else {
            0
        }
    }

    pub(crate) fn end_if(&self, is_over: bool) {
        self.over.fetch_or(is_over, Ordering::Relaxed);
    }

    /// Whether it has a status line, instead of a line for each run.
    fn has_status(&self) -> bool {
        self.searcher.is_some() || !self.explorers.is_empty()
    }

    fn show_status(&self) {
        if !self.has_status() {
            return;
        }
        let mut explored = self.explorers.values().next().map(|_| Explored::default());
        explored.iter_mut().for_each(|sum| self.explorers.values().for_each(|explorer| sum.add(&explorer.total())));
        self.board().status.show(self.left(), explored.as_ref());
    }

    /// The time that is left, if the budget is one.
    fn left(&self) -> Option<Duration> {
        self.time.map(|(_, until)| until.saturating_duration_since(Instant::now()))
    }

    /// The same, which is unlimited if the budget is a number of runs.
    fn left_to_search(&self) -> Duration {
        self.left().unwrap_or(Duration::MAX)
    }

    /// Whether no new runs begin. Those on real processes hear of an interrupt too, and end early.
    fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed) || self.context.is_interrupted()
    }

    /// Gives the next run a place, if it may begin now.
    fn begin_run(&self) -> Option<u64> {
        let mut board = self.board();
        let is_full = board.slots.busy() >= board.slots.limit(self.pace.now());
        if self.is_over() || is_full || board.slots.is_reserved() || board.awaits_follow_up() {
            return None;
        }
        let k = self.upcoming(&board)?;
        let at = self.rotation.cell(k);
        if self.searcher.is_some_and(|searcher| searcher.awaits_recording(at)) {
            return None;
        }
        let is_first = board.is_first(at);
        board.slots.take(k, is_first);
        board.next = k + 1;
        board.tallies[at].begun += 1;
        Some(k)
    }

    /// The next run for this machine, unless the time is over.
    fn upcoming(&self, board: &Board) -> Option<u64> {
        let most = match self.context.definition.budget {
            Budget::Runs(runs) => runs,
            Budget::Time(_) => u64::MAX,
        };
        let cells = self.context.definition.cells.len();
        let has_turn = |k: &u64| self.time.is_none() || searching::has_turn(&board.tallies, self.rotation.cell(*k));
        let open =
            (board.next..most).filter(|k| self.context.shard.has(*k) && !board.done.contains(*k)).filter(has_turn);
        // In a search, the runs of one combination may fit when those of another don't.
        open.take(if self.searcher.is_some() { cells } else { 1 }).find(|k| self.has_time(*k, board))
    }

    /// Whether there is time for run `k`. Each combination gets one run, even if that takes twice as long. Later runs must probably end
    /// in time.
    fn has_time(&self, k: u64, board: &Board) -> bool {
        if self.has_explored_all() {
            return false;
        }
        let Some((time, until)) = self.time else { return true };
        let at = self.rotation.cell(k);
        let cell = &self.context.definition.cells[at];
        if let Some(searcher) = self.searcher.filter(|_| cell.system.search.is_some()) {
            return board.is_first(at) && (board.next == 0 || self.begun.elapsed() < time * 2)
                || searcher.has_time(at, cell, self.left_to_search())
                || self.may_overrun() && searcher.owes_run(at, cell);
        }
        if k < board.tallies.len() as u64 {
            return self.begun.elapsed() < time * 2;
        }
        if cell.system.explore.is_some() {
            return !self.left_to_search().is_zero();
        }
        Instant::now() + board.longest < until
    }

    /// Makes a run, records the result, and examines its failure.
    fn make(&self, k: u64, stop: &Interrupts) -> Result<()> {
        self.board().slots.of(k).interrupts = stop.clone();
        let cells = &self.context.definition.cells;
        let cell = &cells[self.rotation.cell(k)];
        let explorer = self.explorers.get(&self.rotation.cell(k));
        let searcher = self.searcher.filter(|_| cell.system.search.is_some());
        let mut line = match (explorer, searcher) {
            (Some(explorer), _) => self.explore(explorer, k, cell, stop)?,
            (_, Some(searcher)) => self.search(searcher, k, cell)?,
            _ => None,
        };
        for attempt in (0..SEEDS).filter(|_| explorer.is_none() && searcher.is_none()) {
            let (round, seed) =
                (schedule::round(k, cells.len()) + attempt, schedule::seed(self.context.seed, k, attempt));
            line = self.attempts(k, cell, &cell.plan(round, seed)?, None)?.map(|attempt| attempt.line);
            if line.as_ref().is_none_or(|line| !is_replaceable(line)) || !self.has_time(k, &self.board()) {
                break;
            }
        }
        let Some(line) = line else { return Ok(()) };
        let failed = (line.failure.is_some() && !line.is_repeat()).then(|| line.clone());
        self.book(line)?;
        if let Some(run) = failed {
            self.over.fetch_or(cell.system.fails_fast(), Ordering::Relaxed);
            self.look_into_run(&run, cell, &[])?;
        }
        searcher.map_or(Ok(()), |searcher| searcher.save_if_due(self.context.definition, self.context.folder))
    }

    /// Records and reports the result of a run.
    fn book(&self, mut line: RunLine) -> Result<()> {
        let at = self.rotation.cell(line.k);
        if let Some(version) = self.context.definition.cells[at].tested_version() {
            line.reached.get_or_insert_default().versions.insert(version);
        }
        let mut board = self.board();
        // A part of an exploration has the exits of many runs, and names the folder itself.
        if let (Some(folder), Some(reached)) = (&line.folder, line.reached.as_mut().filter(|of| of.explored.is_none()))
        {
            reached.excused_exits.set_run(folder);
            reached.expected_causes.set_run(folder);
            board.kept_exits.extend(reached.excused_exits.keys());
        }
        board.append(&Entry::plain(Line::Run(Box::new(line.clone()))))?;
        board.finished += 1;
        let tally = &mut board.tallies[at];
        let took = Duration::from_millis(line.took_ms);
        tally.has_verdict |= line.mark != RunMark::Idle;
        tally.shortest = Some(tally.shortest.map_or(took, |shortest| shortest.min(took)));
        board.longest = board.longest.max(Duration::from_millis(line.took_ms));
        board.violations += u64::from(line.mark == RunMark::Violation);
        board.failed_in_a_row = if line.mark == RunMark::Failed { board.failed_in_a_row + 1 } else { 0 };
        board.status.add(Runs { line: &line, count: 1 });
        board.count_start(&line);
        if let Some(searcher) = self.searcher {
            // A system that never starts, or has stopped starting, needs no more runs to show that.
            let is_only_system = board.tallies[0].group.len() == board.tallies.len();
            // Failed starts end sooner than an earlier run that has started.
            let in_order = board.finished - board.uncounted.len() as u64;
            let is_futile = !searcher.has_started() && board.earlier_runs == 0 && in_order >= FAILURES_MAX.into()
                || is_only_system && board.starts.is_hopeless();
            self.over.fetch_or(is_futile, Ordering::Relaxed);
        } else if self.explorers.is_empty() {
            self.tell(&mut board, &line);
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

    /// Reports the progress after a run.
    fn tell(&self, board: &mut Board, line: &RunLine) {
        let is_followed = is_followed();
        let telling =
            is_followed && (is_kept(line.mark) && !line.is_repeat() || line.executor == Executor::Processes.name());
        if telling || board.last_progress.elapsed() >= if is_followed { TELLING } else { TELLING_FILES } {
            board.last_progress = Instant::now();
            let of = match self.context.definition.budget {
                Budget::Runs(runs) => format!(" of {}", self.context.shard.share(runs)),
                Budget::Time(_) => String::new(),
            };
            let done = board.earlier_runs + board.finished;
            progress(&match is_followed {
                true => {
                    let (system, under) = line.place();
                    let what = format!("{system} under {under}, {} nodes, {}", line.nodes, line.executor);
                    format!("{done}{of} done; run {}: {what}: {}, {}", line.k, line.mark.name(), line.why)
                }
                false => format!("{done}{of} runs done; {} with a violation", board.violations),
            });
        }
    }

    fn board(&self) -> MutexGuard<'_, Board> {
        self.board.lock().expect("a panic ends the process")
    }
}

/// The finished runs.
pub fn done(lines: &[Line]) -> BTreeSet<u64> {
    let runs = lines.iter().filter_map(|line| match line {
        Line::Run(run) => Some(run.k),
        _ => None,
    });
    runs.collect()
}

/// Whether another plan may take the place of a run, because it has shown nothing.
fn is_replaceable(line: &RunLine) -> bool {
    line.mark == RunMark::Idle && line.excused_exits().next().is_none()
}

/// Whether to keep the files of a run.
fn is_kept(mark: RunMark) -> bool {
    !matches!(mark, RunMark::Held | RunMark::Idle)
}

#[cfg(test)]
mod tests;
