//! Makes the runs of a search: decides which workload is next, and what happens to a run when the time is up.
//!
//! `make_run` calls `search` for a cell that is searched. The [`Searcher`] chooses the plan and learns from the result.
//! Of the pool's state, this file uses the deadline, `running`, and each cell's [`CellProgress`].

use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::attempts::AttemptResult;
use super::further_plans::SearchEvidence;
use super::{PoolState, STATUS_INTERVAL, WorkerPool};
use crate::campaign::records::record::RunLine;
use crate::campaign::search::{PlanRequest, PlannedRun, Searcher};
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::schedule;
use crate::config::options::{Executor, Keep};
use crate::runner::engine::class::Class;
use crate::runner::engine::outcome::{Doubt, Gap, RunOutcome};
use crate::runner::engine::pool::Slot;
use crate::runner::engine::scheduler::{CLOSING, Next, Policy, Request};
use crate::runner::engine::settings::run_timeout;
use crate::runner::sources::screening::{Screener, ScreeningContext};

/// The first full run for a recovery that failed in screening may begin after the deadline, by up to the search's time
/// divided by this.
const OVERRUN_DIVISOR: u32 = 4;

/// The runs of one cell in this invocation.
#[derive(Clone, Default)]
pub(super) struct CellProgress {
    /// The positions of the cells that differ from this one only in their workloads, including its own.
    pub group: Vec<usize>,
    /// How many runs have begun.
    pub begun: u64,
    /// How many of those runs were on behalf of the whole group, such as recordings.
    pub runs_for_group: u64,
    /// Whether some run has tested enough to count.
    pub has_tested: bool,
    /// How long the shortest run took.
    pub shortest: Option<Duration>,
    /// In the first cell of a group: what the whole group has tested.
    pub evidence: SearchEvidence,
}

/// Whether a cell is next among the workloads of its system. The first one gets every other turn.
pub(super) fn has_turn(cell_progress: &[CellProgress], cell_index: usize) -> bool {
    let Some((&main_cell, others)) = cell_progress[cell_index].group.split_first() else { return true };
    if cell_index == main_cell {
        return true;
    }

    // The main cell's recordings don't count as its turns. Otherwise all early items would go to the other workloads,
    // which may not even allow chains. They do count until another cell has had its first run, which so comes early.
    let uncounted = if cell_progress[cell_index].begun == 0 { 0 } else { cell_progress[main_cell].runs_for_group };
    let runs_of_others: u64 = others.iter().map(|other| cell_progress[*other].begun).sum();
    runs_of_others + uncounted < cell_progress[main_cell].begun
        && others.iter().min_by_key(|other| cell_progress[**other].begun) == Some(&cell_index)
}

impl PoolState {
    /// The first cell of this one's group.
    pub(super) fn main_cell(&self, cell_index: usize) -> usize {
        self.cell_progress[cell_index].group.first().copied().unwrap_or(cell_index)
    }

    /// Whether the next run of a cell is the first of its system.
    pub(super) fn is_first_of_system(&self, cell_index: usize) -> bool {
        let CellProgress { group, begun, has_tested, .. } = &self.cell_progress[cell_index];
        *begun == 0 && !has_tested && group.first().is_none_or(|first| *first == cell_index)
    }
}

impl WorkerPool<'_> {
    /// Whether the first run of a system has to be cut short. Until the system has a verdict, that run may continue
    /// after the deadline, for the time that a healthy system needs.
    pub(super) fn is_first_run_overdue(&self, run_number: u64) -> bool {
        if self.time_left_or_max() > CLOSING {
            return false;
        }
        let state = self.state();
        let running = &state.running[&run_number];
        let Some(expected) = running.expected_time_of_first_run else { return false };

        // If another run of the system has a verdict, this one isn't needed any more.
        let cell_index = self.rotation.cell(run_number);
        let group = || state.cell_progress[cell_index].group.iter().map(|cell_index| &state.cell_progress[*cell_index]);
        if group().any(|progress| progress.has_tested) {
            return true;
        }
        let shortest =
            group().filter_map(|progress| progress.shortest).min().or_else(|| self.time_to_start(run_number));
        running.begun.elapsed() >= healthy_run_time(&self.context.definition.cells[cell_index], expected, shortest)
    }

    /// Whether a run that follows up on a failed screening may still begin.
    pub(super) fn may_overrun(&self) -> bool {
        self.time_budget.is_some_and(|budget| Instant::now() < budget.deadline + budget.total / OVERRUN_DIVISOR)
    }

    /// Makes a run of a search. A random plan that has tested nothing is replaced by another one.
    pub(super) fn search(
        &self,
        searcher: &Searcher,
        run_number: u64,
        is_first: bool,
        slot: &Slot,
    ) -> Result<Option<RunLine>> {
        let cell_index = self.rotation.cell(run_number);
        let cells = self.context.definition.cells.len();
        let cell = &self.context.definition.cells[cell_index];

        // Screening goes first, because a recovery that fails there decides the next plan.
        self.with_screener(searcher, cell_index, Duration::ZERO, slot, |screener, context| {
            while (context.goes_on)() && screener.work(context) {}
        })?;

        let mut last_line: Option<RunLine> = None;
        for plan_number in 0..Policy::SEARCH.plans {
            let round = schedule::round(run_number, cells) + plan_number;
            let seed = schedule::seed(self.context.seed, run_number, plan_number);
            let request = PlanRequest { cell, cell_index, round, seed, left: self.time_left_or_max(), is_first };
            let Some(mut planned) = self.choose(searcher, &request)? else {
                thread::sleep(request.left.min(STATUS_INTERVAL / 2));
                break;
            };
            let Some(mut result) = self.run_planned(searcher, run_number, &request, &planned, slot)? else { break };
            let observed = result.observed.take();
            let next = result.next;
            let mut line = self.keep_or_remove_files(result, slot)?;

            // If the system's set-up has failed with every plan of the very first run, more runs would fail too.
            let has_mistake = observed.as_ref().is_some_and(|observed| observed.has_mistake);
            let is_only_system = self.state().cell_progress[0].group.len() == cells;
            self.end_if(has_mistake && run_number == 0 && plan_number + 1 == Policy::SEARCH.plans && is_only_system);

            // If the run repeats a recovery that failed in screening, check whether it reached that crash state.
            let timeout = run_timeout(&cell.system, cell.init_timeout_us, planned.plan());
            let grace = if planned.is_owed() { timeout } else { Duration::ZERO };
            self.with_screener(searcher, cell_index, grace, slot, |screener, context| {
                planned.check_goal(cell, screener, context)
            })?;
            searcher.learn(&request, &planned, observed, &mut line);

            // One line stands for all plans of this run, so it takes over the counts of the plan that it replaces.
            if let Some(replaced) = last_line.take() {
                line.replace_attempt(&replaced);
                let new_behaviours = replaced.reached().and_then(|reached| reached.new_behaviours).unwrap_or(0);
                if let Some(sum) = &mut line.details_mut().reached.new_behaviours {
                    *sum += new_behaviours;
                }
            }
            last_line = Some(line);
            if next != Next::ReplacePlan {
                break;
            }
        }
        Ok(last_line)
    }

    /// The next plan of a search; `None` if none fits the time.
    fn choose(&self, searcher: &Searcher, request: &PlanRequest<'_>) -> Result<Option<PlannedRun>> {
        let is_in_memory = request.cell.executor == Executor::Sim && self.context.definition.keep != Keep::All;
        let would_be_stopped = request.left <= CLOSING
            && !request.is_first
            && !is_in_memory
            && !searcher.owes_run(request.cell_index, request.cell);
        let planned = if would_be_stopped {
            None
        } else if let Some(plan) = self.further_plan_of_search(request)? {
            Some(searcher.adopt(request, plan))
        } else {
            searcher.choose(request)?
        };

        let is_early = searcher.has_untried_pairs();
        let mut state = self.state();
        state.follow_ups.set_early(is_early);
        if planned.as_ref().is_some_and(PlannedRun::is_for_all_workloads) {
            state.cell_progress[request.cell_index].runs_for_group += 1;
        }
        Ok(planned)
    }

    /// Calls `work` with the screener of a cell, if it has one. The screener may work for `grace`
    /// even if the time is up.
    fn with_screener(
        &self,
        searcher: &Searcher,
        cell_index: usize,
        grace: Duration,
        slot: &Slot,
        work: impl FnOnce(&Screener, &ScreeningContext<'_>),
    ) -> Result<()> {
        if let Some(screener) = searcher.screener(cell_index) {
            // One slow recovery must not use up a short search.
            let reserved = (self.time_left_or_max() / 3 * 2).max(CLOSING);
            let begun = Instant::now();
            let goes_on = || !self.is_over() && (begun.elapsed() < grace || self.time_left_or_max() > reserved);
            work(
                &screener,
                &ScreeningContext { scratch: &self.context.folder.make_scratch()?, slot, goes_on: &goes_on },
            );
        }
        Ok(())
    }

    /// Runs a plan until an attempt counts; `None` if it was cut short.
    fn run_planned(
        &self,
        searcher: &Searcher,
        run_number: u64,
        request: &PlanRequest<'_>,
        planned: &PlannedRun,
        slot: &Slot,
    ) -> Result<Option<AttemptResult>> {
        let cell = request.cell;
        let plan = planned.plan();
        // A run that was cut short before, and the first run for a recovery that failed in screening, get the time for
        // a verdict.
        let needs_verdict = planned.was_cut || planned.is_owed();
        let expected_time_of_first_run = (request.is_first && !needs_verdict).then_some(planned.expected);
        self.state()
            .running
            .entry(run_number)
            .and_modify(|running| running.expected_time_of_first_run = expected_time_of_first_run);
        let has_grace = needs_verdict || request.is_first;
        let grace = if has_grace { run_timeout(&cell.system, cell.init_timeout_us, plan) } else { Duration::ZERO };
        let run_request = Request { expected: planned.expected, grace: Some(grace), ..Request::new(Policy::SEARCH) };

        let Some(mut result) = self.run_until_counted(run_number, plan, Some(planned), run_request, slot)? else {
            searcher.give_up(request, planned, None);
            return Ok(None);
        };
        if result.draft.is_violation() {
            return Ok(Some(result));
        }

        // `awaited` is set if the run was stopped because the search's time was up.
        if let Some(awaited) = result.awaited.take() {
            let unchecked = |why| Class::new(RunOutcome::NoVerdict(Doubt::Unchecked), why);
            if planned.was_cut {
                // The run has had all its time. Without a result, every later search would begin with it.
                result.draft.class =
                    unchecked(format!("it was stopped again while it was waiting for {}", awaited.what));
                return Ok(Some(AttemptResult { next: Next::Keep, ..result }));
            }

            // Return the plan to the search. The run is only recorded if it hints at a problem: an earlier attempt had
            // no verdict, or the system seems to hang.
            searcher.give_up(request, planned, Some(&awaited.what));
            let hang = (awaited.is_overdue || request.is_first && self.state().finished == 0)
                .then(|| unchecked(format!("the search ended while the run was waiting for {}", awaited.what)));
            match result.earlier_without_verdict.take().or(hang) {
                Some(class) => {
                    result.draft.class = class;
                    self.record_result(self.keep_or_remove_files(result, slot)?)?;
                }
                None => self.context.folder.remove_run(run_number)?,
            }
            return Ok(None);
        }

        // If a drawn variant kept the system from starting, the run says nothing about the system.
        let has_failed_start = result.observed.as_ref().is_none_or(|observed| observed.has_mistake);
        if has_failed_start
            && result.draft.class.outcome != RunOutcome::NoVerdict(Doubt::CrashedAtStart)
            && let Some(draw) = self.invalid_draw(cell, plan, slot)?
        {
            result.draft.class = Class::new(RunOutcome::Untested(Gap::Everything), draw.in_words());
            result.files = None;
            result.next = if planned.items.is_some() { Next::Keep } else { Next::ReplacePlan };
            searcher.avoid(draw);
            self.context.folder.remove_run(run_number)?;
        }
        Ok(Some(result))
    }
}

/// How long a healthy system may take for a run of the `expected` length. `shortest` is the time of its start, or of
/// the shortest other run.
fn healthy_run_time(cell: &Cell, expected: Duration, shortest: Option<Duration>) -> Duration {
    // Nothing is known about the time that a user's tests take, until one run has shown it.
    let Some(real) = cell.system.real().filter(|real| shortest.is_some() || !real.description.has_tests()) else {
        return Duration::MAX;
    };
    let settle = cell.search.as_ref().and_then(|search| search.table.settle).unwrap_or(real.description.model.settle);
    2 * (expected + Duration::from_micros(settle))
        + shortest.map_or(Duration::from_micros(cell.init_timeout_us), |shortest| 4 * shortest)
}

#[cfg(test)]
mod tests {
    use super::{CellProgress, has_turn};

    #[test]
    fn recordings_give_another_workload_only_its_first_turn() {
        for (runs, recordings, of_second, expected) in
            [(1, 1, 0, true), (5, 4, 1, false), (5, 3, 1, true), (1, 0, 1, false)]
        {
            let first =
                CellProgress { group: vec![0, 1], begun: runs, runs_for_group: recordings, ..Default::default() };
            let second = CellProgress { begun: of_second, runs_for_group: 0, ..first.clone() };
            let cell_progress = [first, second];
            assert!(has_turn(&cell_progress, 0));
            assert_eq!(has_turn(&cell_progress, 1), expected, "{runs} runs with {recordings} recordings");
        }
    }
}
