//! The attempts at one run of a campaign.

use std::io::BufReader;
use std::thread;
use std::time::Instant;

use anyhow::Result;
use temblor_workloads::plan::Plan;

use super::slots::Company;
use super::{POLL_INTERVAL, WorkerPool, is_kept};
use crate::campaign::records::folder::CampaignFolder;
use crate::campaign::records::line_state::MarkReason;
use crate::campaign::records::record::RunLine;
use crate::campaign::records::status::RunMark;
use crate::campaign::search::harm_ns;
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::search_settings::options;
use crate::config::options::{Executor, Keep};
use crate::executor::processes::Capture;
use crate::executor::virtual_time::RunIo;
use crate::host::load::Load;
use crate::host::terminal::note;
use crate::run::coverage::behaviours::{Observed, Sequences};
use crate::run::phases::awaited::Awaited;
use crate::runner::engine::outcome::RunOutcome;
use crate::runner::engine::undecided::{BUSY_HOST, Undecided};
use crate::runner::execution::ExecutedRun;
use crate::runner::expected::sort;
use crate::runner::pace::{FULL, was_late};
use crate::runner::sources::feedback::observed_in;
use crate::runner::trial::{Trials, TypedTrial};
use crate::store::free_space::DiskFull;
use crate::store::history::History;
use crate::store::record::RunRecord;
use crate::store::record::facts::Blame;
use crate::systems::Subject;

/// The most attempts for a run that failed to start, or in which the harness was late.
const RETRIES: usize = 2;

/// The result of an attempt.
pub(super) struct Attempt {
    pub line: RunLine,
    is_late: bool,
    /// Whether no other attempt may replace it: a node exited in the same way at each start, or a checker failed.
    pub is_final: bool,
    /// What it has shown to a search, if the system has started.
    pub observed: Option<Observed>,
    /// What it waited for, if it was cut short.
    pub awaited: Option<Awaited>,
}

impl WorkerPool<'_> {
    /// Repeats a run until it counts; `None` if a person interrupted it before any violation.
    pub(super) fn attempts(
        &self,
        k: u64,
        cell: &Cell,
        plan: &Plan,
        mut capture: Option<&mut Capture>,
    ) -> Result<Option<Attempt>> {
        let mut repeats = Vec::new();
        loop {
            let begun = Instant::now();
            self.context.folder.remove_run(k)?;
            let (mut load, next) = (Load::begin(), self.board().next);
            let had_company = self.board().slots.runs.len() > 1;
            let made = self.attempt(k, cell, plan, capture.as_deref_mut());
            let was_alone = std::mem::replace(&mut self.board().slots.of(k).company, Company::Any) == Company::Alone;
            let Attempt { mut line, is_late: late, is_final, observed, awaited } = match made {
                Ok(made) => made,
                // Another attempt would only fill it again.
                Err(error) if error.is::<DiskFull>() => {
                    self.end_if(true);
                    self.context.folder.remove_run(k)?;
                    self.record_result(RunLine::failed(k, cell, plan, &error.to_string()))?;
                    return Ok(None);
                }
                Err(error) => Attempt {
                    line: RunLine::failed(k, cell, plan, &self.keep_failed(k, &error)),
                    is_late: false,
                    is_final: false,
                    observed: None,
                    awaited: None,
                },
            };
            if self.is_over() && line.mark != RunMark::Violation {
                self.context.folder.remove_run(k)?;
                return Ok(None);
            }
            let may_lack_cpu = line.reason() == Some(MarkReason::NeverStarted) && !is_final;
            if may_lack_cpu && load.since_last_look() >= FULL {
                line.reached.get_or_insert_default().was_host_busy = true;
                let was_crowded = !was_alone && (had_company || self.board().next > next);
                if was_crowded && self.wait_to_start_alone(k) {
                    repeats.push(RunLine { why: format!("{}; {BUSY_HOST}", line.why), ..line });
                    continue;
                }
            }
            self.board().has_tried_start |= was_alone || !line.outcome().never_started();
            // A search fills the machine on purpose. That is only too much if it costs verdicts.
            if late || !line.outcome().never_started() {
                self.pace.heed(late && (cell.system.search.is_none() || line.mark == RunMark::Undecided));
            }
            if was_alone && line.reason() == Some(MarkReason::LateHost) {
                line.set_undecided(Undecided::blame_the_plan(&line.why));
            }
            let is_of_host = line.reason() == Some(MarkReason::LateHost);
            let excused = match line.mark {
                RunMark::Failed => true,
                // A search has its own way to repeat them.
                RunMark::Undecided if cell.system.search.is_some() || was_alone || is_final => false,
                RunMark::Undecided => is_of_host || late && line.reason() == Some(MarkReason::Other),
                // On real processes, the plan that shows a bug may fail to do so.
                RunMark::Missed => cell.executor == Executor::Processes,
                _ => false,
            };
            let has_time = || self.has_time(k, &self.board());
            // Only a run that is alone shows whether it was its own plan that made the host late.
            let needs_host = is_of_host && repeats.len() + 1 == RETRIES;
            if excused && repeats.len() < RETRIES && has_time() && (!needs_host || self.wait_until_alone(k, has_time)) {
                repeats.push(line);
                continue;
            }
            // No attempt is left to clear its plan.
            if is_of_host && repeats.len() == RETRIES {
                line.set_unproven(RunMark::Undecided, MarkReason::Other, line.why.clone());
            }
            repeats.iter().rev().for_each(|earlier| line.replace_attempt(earlier));
            line.took_ms = begun.elapsed().as_millis() as u64;
            line.at_ms = self.begun.elapsed().as_millis() as u64;
            return Ok(Some(Attempt { line, is_late: late, is_final, observed, awaited }));
        }
    }

    /// Before any start has succeeded, one that failed beside others on a busy host says nothing yet. Returns whether to repeat it.
    fn wait_to_start_alone(&self, k: u64) -> bool {
        let is_open = || !self.board().has_tried_start;
        if is_open() {
            self.pace.restart();
        }
        self.wait_until_alone(k, is_open)
    }

    /// Lets the other runs end, and begins none until the next attempt at run `k` is over. Returns whether there is still time.
    pub(super) fn wait_until_alone(&self, k: u64, has_time: impl Fn() -> bool) -> bool {
        self.board().slots.of(k).company = Company::Waiting;
        while has_time() && !self.is_over() {
            let mut board = self.board();
            if board.slots.is_free_for(k) {
                board.slots.of(k).company = Company::Alone;
                return true;
            }
            drop(board);
            thread::sleep(POLL_INTERVAL);
        }
        self.board().slots.of(k).company = Company::Any;
        false
    }

    /// Makes a run once.
    fn attempt(&self, k: u64, cell: &Cell, plan: &Plan, capture: Option<&mut Capture>) -> Result<Attempt> {
        let (keep_all, is_searched) = (self.context.definition.keep == Keep::All, cell.system.search.is_some());
        let expected = cell.system.expected_failures();
        if cell.executor == Executor::Sim && !keep_all {
            let (scratch, mut sequences) = (self.context.folder.path(), is_searched.then(Sequences::default));
            let TypedTrial { report, judged, facts } =
                Trials::new(Subject { system: &cell.system, launch: &cell.launch }, Executor::Sim, scratch)?
                    .judged_by(options(cell))
                    .run_observed(plan, RunIo::default(), &mut sequences)?;
            let mut line = RunLine::of_run(k, cell, plan, &judged, &facts, report.history.as_slice());
            line.expect(sort(&expected, &judged, scratch));
            if !is_kept(line.mark) || self.skip_repeat(cell, &mut line) {
                return Ok(Attempt {
                    line,
                    is_late: false,
                    is_final: false,
                    observed: sequences.map(|sequences| sequences.observed(0)),
                    awaited: None,
                });
            }
        }
        let mut run = self.execute(k, cell, plan, capture)?;
        let record = &run.record;
        let history = History::open(record.path())?;
        let mut line = RunLine::of_run(k, cell, plan, &record.judged, record.facts(), BufReader::new(history.bytes()?));
        if !run.failures.is_empty() && line.mark != RunMark::Violation {
            return Err(run.failures.remove(0));
        }
        line.expect(sort(&expected, &record.judged, record.path()));
        line.find_causes(cell, record);
        if line.mark == RunMark::Undecided {
            let undecided = Undecided::of(record, &cell.system);
            line.set_undecided(undecided.unwrap_or_else(|| Undecided::beside_violations(&line.why, &cell.system)));
        }
        let has_started = !RunOutcome::of(&record.judged).never_started();
        let is_final = matches!(record.facts().blame, Some(Blame::ExitsOf(_)))
            || has_started && record.judged.checker_error.is_some();
        let mut observed = (is_searched && has_started).then(|| observed_in(&run, &plan.nodes));
        if let Some(observed) =
            observed.as_mut().filter(|_| line.mark == RunMark::Violation && plan.episodes().len() > 1)
        {
            observed.harm_ns =
                harm_ns(&history, record.verdict(), sort(&expected, &record.judged, record.path()).others);
        }
        let is_repeat = cell.executor != Executor::Sim && self.skip_repeat(cell, &mut line);
        let is_wanted = is_kept(line.mark) && !is_repeat && !self.repeats_expected(&line);
        // A run that is only counted has no line that could name its folder.
        if is_wanted || keep_all && !self.board().journal.is_full() || self.has_new_exit(&line) {
            line.folder = Some(CampaignFolder::run(k));
            // The verdict stands without these files.
            self.keep(k, record).unwrap_or_else(|error| note(&format!("warning: {error:#}")));
        } else {
            self.context.folder.remove_run(k)?;
        }
        let awaited = (run.is_aborted && self.board().slots.of(k).interrupts.count() > 0).then(|| {
            let said = run.observed.as_ref().and_then(|observed| observed.awaited.clone());
            said.unwrap_or(Awaited { what: "the end of the run".to_owned(), is_overdue: false })
        });
        Ok(Attempt { line, awaited, is_late: was_late(record.facts(), cell.system.bound_ms(plan)), is_final, observed })
    }

    /// Makes a run with all its files.
    fn execute(&self, k: u64, cell: &Cell, plan: &Plan, capture: Option<&mut Capture>) -> Result<ExecutedRun> {
        self.context.folder.make_scratch()?;
        let path = self.context.folder.running(k);
        let interrupts = self.board().slots.of(k).interrupts.clone();
        cell.settings().runner()?.capture_at(plan, &path, &interrupts, capture)
    }
}
