//! The crew: threads that make the runs of a campaign, until the budget ends or a person interrupts.
//!
//! Each thread has its own runtime, so that judging one run never delays the controller of another.

use std::collections::BTreeSet;
use std::io::BufReader;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use temblor_checkers::options::Options;
use temblor_workloads::plan::Plan;

use super::cells::Cell;
use super::definition::{Budget, Definition};
use super::folder::CampaignFolder;
use super::journal::Journal;
use super::quota::Quota;
use super::reached::Reached;
use super::record::{Line, RunLine, TriageLine};
use super::retrial::TRIES_MAX;
use super::schedule;
use super::shard::Shard;
use super::triage::{Earlier, triage};
use crate::campaign::status::RunMark;
use crate::config::options::{Executor, Keep};
use crate::executor::processes::Interrupts;
use crate::executor::virtual_time::RunIo;
use crate::host::terminal::{is_followed, progress};
use crate::host::text::counted;
use crate::runner::execution::{Execution, RunSpec, block_on, execute, open_as};
use crate::runner::pace::{Pace, was_late};
use crate::runner::trial::Trials;
use crate::store::folder::RunFolder;
use crate::store::history::History;
use crate::systems::Subject;

#[doc(hidden)]
#[allow(deprecated, reason = "a released name")]
pub use crate::compat::nested::Outcome;

/// The number of seeds for a run in which nothing happened that could break a promise.
const SEEDS: u64 = 3;
/// The most attempts for a run that failed to start, or in which the harness was late.
const RETRIES: u32 = 2;
/// The number of consecutive runs that may fail to start before the campaign ends.
const FAILURES_MAX: u32 = 3;
/// How often a waiting thread checks whether it may continue.
const PATIENCE: Duration = Duration::from_millis(20);
/// The interval between progress messages, if there are too many runs to report each.
const TELLING: Duration = Duration::from_secs(10);
/// The same if nobody follows them.
const TELLING_FILES: Duration = Duration::from_secs(60);

/// The state of a campaign.
pub struct Ground<'a> {
    /// The definition.
    pub definition: &'a Definition,
    /// The seed of all plans.
    pub seed: u64,
    /// Where its files are.
    pub folder: &'a CampaignFolder,
    /// The part of the runs that this machine makes.
    pub shard: Shard,
    /// Whether a person ended it.
    pub interrupts: Interrupts,
}

impl Ground<'_> {
    /// Whether a person ended it.
    pub fn is_interrupted(&self) -> bool {
        self.interrupts.count() > 0
    }

    /// A folder for temporary runs.
    ///
    /// # Errors
    /// It can't be made.
    pub fn scratch(&self) -> Result<tempfile::TempDir> {
        // It is inside the campaign's folder, so that the next session deletes the files of a killed one.
        tempfile::tempdir_in(self.folder.make(SCRATCH)?).context("failed to make a folder for the nodes")
    }
}

/// The name of the folder for temporary runs.
pub const SCRATCH: &str = ".scratch";

/// Distributes the runs among the threads.
pub struct Crew<'a> {
    ground: &'a Ground<'a>,
    pace: Pace,
    begun: Instant,
    /// The time for the runs, and its end.
    time: Option<(Duration, Instant)>,
    earlier: Earlier,
    /// A thread has failed, so no new runs begin.
    over: AtomicBool,
    board: Mutex<Board>,
}

/// The state that all threads share.
struct Board {
    journal: Journal,
    quota: Option<Quota>,
    done: BTreeSet<u64>,
    next: u64,
    finished: u64,
    violations: u64,
    failed_in_a_row: u32,
    last_progress: Instant,
    /// How long the longest run took.
    longest: Duration,
    /// How many new failures have to be tried again on real processes.
    to_retry: u32,
}

impl Board {
    /// Appends a line to the journal. If the campaign now keeps too much, files are removed.
    fn append(&mut self, line: &Line) -> Result<()> {
        self.journal.append(line)?;
        let Some(quota) = &mut self.quota else { return Ok(()) };
        quota.take(line);
        quota.enforce(&mut self.journal).map(drop)
    }
}

/// The end of a crew's work.
pub struct CrewResult {
    /// The smallest and largest number of simultaneous runs.
    pub at_once: (usize, usize),
    /// The journal.
    pub journal: Journal,
}

impl<'a> Crew<'a> {
    /// A new crew of at most `width` threads, which skips the runs in these lines of the journal.
    pub fn new(
        ground: &'a Ground<'a>,
        journal: Journal,
        lines: &[Line],
        width: usize,
        time: Option<(Duration, Instant)>,
    ) -> Self {
        let begun = Instant::now();
        let earlier = lines.iter().filter_map(|line| match line {
            Line::Regression(line) => Some((line.name.clone(), line.today)),
            _ => None,
        });
        let earlier = earlier.collect();
        let board = Board {
            journal,
            quota: None,
            done: done(lines),
            next: 0,
            finished: 0,
            violations: 0,
            failed_in_a_row: 0,
            last_progress: begun,
            longest: Duration::ZERO,
            to_retry: 0,
        };
        let (over, board) = (AtomicBool::new(false), Mutex::new(board));
        Self { ground, pace: Pace::new(width), begun, time, earlier, over, board }
    }

    /// The same, with a bound on the files that it keeps.
    pub(crate) fn within(self, quota: Quota) -> Self {
        self.board().quota = Some(quota);
        self
    }

    /// Makes the runs.
    ///
    /// # Errors
    /// The journal can't be written, or one run after the other can't be made.
    pub fn work(self, width: usize) -> Result<CrewResult> {
        let crew = &self;
        let results: Vec<Result<()>> = thread::scope(|scope| {
            // If the system allows fewer threads, there are fewer simultaneous runs.
            let begin = |at| thread::Builder::new().spawn_scoped(scope, move || crew.take_turns(at));
            let workers: Vec<_> = (0..width).map_while(|at| begin(at).ok()).collect();
            if workers.is_empty() {
                return vec![Err(anyhow!("failed to start a thread: the system allows no more threads"))];
            }
            workers.into_iter().map(|worker| worker.join().expect("a panic ends the process")).collect()
        });
        results.into_iter().collect::<Result<()>>()?;
        let at_once = self.pace.range();
        let Board { journal, .. } = self.board.into_inner().expect("a panic ends the process");
        Ok(CrewResult { at_once, journal })
    }

    /// Whether no new runs begin. Those on real processes hear of an interrupt too, and end early.
    fn is_over(&self) -> bool {
        self.over.load(Ordering::Relaxed) || self.ground.is_interrupted()
    }

    fn take_turns(&self, at: usize) -> Result<()> {
        while !self.is_over() {
            if at >= self.pace.now() {
                thread::sleep(PATIENCE);
                if self.upcoming(&self.board()).is_none() {
                    break;
                }
                continue;
            }
            let Some(k) = self.next() else { break };
            let done = self.make(k);
            if done.is_err() {
                self.over.store(true, Ordering::Relaxed);
            }
            done?;
        }
        Ok(())
    }

    /// The next run for this machine, unless the time is over.
    fn upcoming(&self, board: &Board) -> Option<u64> {
        let most = match self.ground.definition.budget {
            Budget::Runs(runs) => runs,
            Budget::Time(_) => u64::MAX,
        };
        let k = (board.next..most).find(|k| self.ground.shard.has(*k) && !board.done.contains(k))?;
        self.has_time(k, board).then_some(k)
    }

    /// Whether there is time for run `k`. Each combination gets one run, even if that takes twice as long. Later runs must probably end
    /// in time.
    fn has_time(&self, k: u64, board: &Board) -> bool {
        let Some((time, until)) = self.time else { return true };
        if k < self.ground.definition.cells.len() as u64 {
            return self.begun.elapsed() < time * 2;
        }
        Instant::now() + board.longest + kept(time, board.longest, board.to_retry) < until
    }

    fn next(&self) -> Option<u64> {
        let mut board = self.board();
        let k = self.upcoming(&board)?;
        board.next = k + 1;
        Some(k)
    }

    /// Makes a run, records the result, and examines its failure.
    fn make(&self, k: u64) -> Result<()> {
        let cells = &self.ground.definition.cells;
        let cell = &cells[schedule::cell(k, cells.len())];
        let mut line = None;
        for attempt in 0..SEEDS {
            let round = schedule::round(k, cells.len()) + attempt;
            let plan = cell.plan(round, schedule::seed(self.ground.seed, k, attempt))?;
            line = self.attempts(k, cell, &plan)?;
            if line.as_ref().is_none_or(|line| line.mark != RunMark::Idle) || !self.has_time(k, &self.board()) {
                break;
            }
        }
        let Some(line) = line else { return Ok(()) };
        let failure = line.failure.clone();
        self.book(line)?;
        if let Some(failure) = failure {
            self.look_into(k, cell, &failure)?;
        }
        Ok(())
    }

    /// Examines the failure of a recorded run.
    ///
    /// # Errors
    /// What came of it can't be written.
    pub fn look_into(&self, k: u64, cell: &Cell, failure: &super::record::FailureLine) -> Result<()> {
        let triaged = triage(self.ground, k, cell, failure, &self.earlier);
        if self.ground.is_interrupted() {
            // The next session examines it.
            return Ok(());
        }
        let mut triaged = triaged?;
        let mut board = self.board();
        triaged.line.is_new = triaged.regression.keep(&self.ground.definition.regressions)?;
        board.to_retry += u32::from(triaged.line.is_new && triaged.regression.is_real());
        board.append(&Line::Triage(triaged.line.clone()))?;
        drop(board);
        if triaged.line.is_new || is_followed() {
            let TriageLine { shape, sentence, size: (operations, faults), .. } = &triaged.line;
            let property = &triaged.regression.property;
            let size =
                format!("{}, {}", counted(operations, "operation", "operations"), counted(faults, "fault", "faults"));
            progress(&format!("run {k}: {property} ({shape}; {size}): {sentence}"));
        }
        Ok(())
    }

    /// Repeats a run until it counts; `None` if a person interrupted it before any violation.
    fn attempts(&self, k: u64, cell: &Cell, plan: &Plan) -> Result<Option<RunLine>> {
        let mut again = 0;
        loop {
            let begun = Instant::now();
            self.ground.folder.remove(&CampaignFolder::run(k))?;
            let made = self.attempt(k, cell, plan);
            let (mut line, late) = match made {
                Ok(made) => made,
                Err(error) => (RunLine::failed(k, cell, plan, &format!("{error:#}")), false),
            };
            if self.is_over() && line.mark != RunMark::Violation {
                self.ground.folder.remove(&CampaignFolder::run(k))?;
                return Ok(None);
            }
            self.pace.heed(late);
            let excused = match line.mark {
                RunMark::Failed => true,
                RunMark::Undecided => late,
                // On real processes, the plan that shows a bug may fail to do so.
                RunMark::Missed => cell.executor == Executor::Processes,
                _ => false,
            };
            if excused && again < RETRIES && self.has_time(k, &self.board()) {
                again += 1;
                continue;
            }
            line.again = again;
            line.took_ms = begun.elapsed().as_millis() as u64;
            line.at_ms = self.begun.elapsed().as_millis() as u64;
            return Ok(Some(line));
        }
    }

    /// Makes a run once. Also returns whether the harness was late.
    fn attempt(&self, k: u64, cell: &Cell, plan: &Plan) -> Result<(RunLine, bool)> {
        let keep_all = self.ground.definition.keep == Keep::All;
        if cell.executor == Executor::Sim && !keep_all {
            let scratch = self.ground.folder.path();
            let (trial, facts) =
                Trials::new(Subject { system: &cell.system, launch: &cell.launch }, Executor::Sim, scratch)?
                    .run_into(plan, RunIo::default())?;
            let line = RunLine::judged(k, cell, plan, &trial.verdict, trial.facts.history.as_slice());
            if !is_kept(line.mark) {
                return Ok((RunLine { reached: Reached::of_run(&facts), ..line }, false));
            }
        }
        let execution = self.execute(k, cell, plan)?;
        let history = History::open(execution.folder.path())?;
        let mut line = RunLine::judged(k, cell, plan, &execution.verdict, BufReader::new(history.bytes()?));
        line.reached = Reached::of_run(&execution.ended.facts);
        if let Some(failure) = execution.failures.first()
            && line.mark != RunMark::Violation
        {
            return Err(anyhow!("{failure:#}"));
        }
        if keep_all || is_kept(line.mark) {
            line.folder = Some(CampaignFolder::run(k));
        } else {
            self.ground.folder.remove(&CampaignFolder::run(k))?;
        }
        Ok((line, was_late(&execution.ended, cell.system.bound_ms(plan))))
    }

    /// Makes a run with all its files.
    fn execute(&self, k: u64, cell: &Cell, plan: &Plan) -> Result<Execution> {
        let path = self.ground.folder.below(&CampaignFolder::run(k));
        let order = RunSpec {
            system: &cell.system,
            launch: &cell.launch,
            program: &crate::host::info::program(&cell.launch.program)?,
            foreign: cell.foreign.as_ref(),
            plan,
            executor: cell.executor,
            init_timeout_us: cell.init_timeout_us,
            results: self.ground.folder.path(),
            options: &Options::default(),
        };
        let folder = open_as(&order, || RunFolder::at(path))?;
        block_on(execute(&order, folder, &self.ground.interrupts))
    }

    /// Records and reports the result of a run.
    fn book(&self, line: RunLine) -> Result<()> {
        let mut board = self.board();
        board.append(&Line::Run(Box::new(line.clone())))?;
        board.finished += 1;
        board.longest = board.longest.max(Duration::from_millis(line.took_ms));
        board.violations += u64::from(line.mark == RunMark::Violation);
        board.failed_in_a_row = if line.mark == RunMark::Failed { board.failed_in_a_row + 1 } else { 0 };
        let is_followed = is_followed();
        let telling = is_followed && (is_kept(line.mark) || line.executor == Executor::Processes.name());
        if telling || board.last_progress.elapsed() >= if is_followed { TELLING } else { TELLING_FILES } {
            board.last_progress = Instant::now();
            let of = match self.ground.definition.budget {
                Budget::Runs(runs) => format!(" of {}", self.ground.shard.share(runs)),
                Budget::Time(_) => String::new(),
            };
            let done = board.done.len() as u64 + board.finished;
            progress(&match is_followed {
                true => {
                    let (system, under) = line.place();
                    let what = format!("{system} under {under}, {} nodes, {}", line.nodes, line.executor);
                    format!("{done}{of} done; run {}: {what}: {}, {}", line.k, line.mark.name(), line.why)
                }
                false => format!("{done}{of} runs done; {} broke a promise", board.violations),
            });
        }
        if board.failed_in_a_row >= FAILURES_MAX {
            return Err(anyhow!(
                "{FAILURES_MAX} runs in a row failed to start, the last one because: {}; the finished runs are in {}",
                line.why,
                self.ground.folder.path().display()
            ));
        }
        Ok(())
    }

    fn board(&self) -> MutexGuard<'_, Board> {
        self.board.lock().expect("a panic ends the process")
    }
}

/// The time that is kept to try so many new failures again on real processes: enough for all tries, and at most a quarter.
fn kept(time: Duration, longest: Duration, failures: u32) -> Duration {
    (longest * TRIES_MAX).saturating_mul(failures).min(time / 4)
}

/// The finished runs.
pub fn done(lines: &[Line]) -> BTreeSet<u64> {
    let runs = lines.iter().filter_map(|line| match line {
        Line::Run(run) => Some(run.k),
        _ => None,
    });
    runs.collect()
}

/// Whether to keep the files of a run.
fn is_kept(mark: RunMark) -> bool {
    !matches!(mark, RunMark::Held | RunMark::Idle)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    #[test]
    fn new_failures_keep_as_much_time_as_they_need_and_no_more_than_a_quarter() {
        let kept = |failures| super::kept(Duration::from_secs(100), Duration::from_secs(2), failures).as_secs();
        assert_eq!([0, 1, 2, 9].map(kept), [0, 14, 25, 25]);
    }
}
