//! The runs of a search: which workload has its turn, and what happens when the time is up.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::attempts::Made;
use super::{Board, STATUS_INTERVAL, WorkerPool};
use crate::campaign::records::record::RunLine;
use crate::campaign::search::{Chosen, Searcher, Turn};
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::schedule;
use crate::config::options::{Executor, Keep};
use crate::runner::engine::class::Class;
use crate::runner::engine::outcome::{Doubt, Gap, RunOutcome};
use crate::runner::engine::pool::Place;
use crate::runner::engine::scheduler::{CLOSING, Next, Policy, Request};
use crate::runner::engine::settings::patience;
use crate::runner::sources::screening::{Screener, Site};

/// The first full run of a suspect may begin until this part of a search's time after its deadline.
const OVERRUN_PART: u32 = 4;

/// The runs of one combination in this session.
#[derive(Clone, Default)]
pub(super) struct CellProgress {
    /// The combinations that differ from it only in their workloads, with itself.
    pub group: Vec<usize>,
    pub begun: u64,
    /// How many of those runs were on behalf of the whole group, such as recordings.
    pub for_group: u64,
    /// Whether one has tested something, and how long the shortest one took.
    pub has_verdict: bool,
    pub shortest: Option<Duration>,
}

/// Whether the combination at this position is next among the workloads of its system. The first one gets every other turn.
pub(super) fn has_turn(tallies: &[CellProgress], at: usize) -> bool {
    let Some((&first, others)) = tallies[at].group.split_first() else { return true };
    if at == first {
        return true;
    }

    // If its recordings used up its turns, all early items would go to the other workloads, which may not even allow chains.
    // Each of those still gets its first run early.
    let uncounted = if tallies[at].begun == 0 { 0 } else { tallies[first].for_group };
    let of_others: u64 = others.iter().map(|other| tallies[*other].begun).sum();
    of_others + uncounted < tallies[first].begun
        && others.iter().min_by_key(|other| tallies[**other].begun) == Some(&at)
}

impl Board {
    /// Whether its next run is the first of its system.
    pub(super) fn is_first(&self, at: usize) -> bool {
        let CellProgress { group, begun, has_verdict, .. } = &self.tallies[at];
        *begun == 0 && !has_verdict && group.first().is_none_or(|first| *first == at)
    }
}

impl WorkerPool<'_> {
    /// Whether the first run of a system has to be cut short. Until the system has a verdict, that run may go on after the
    /// deadline, for the time that a healthy system needs.
    pub(super) fn is_first_run_overdue(&self, k: u64) -> bool {
        if self.left_to_search() > CLOSING {
            return false;
        }
        let board = self.board();
        let running = &board.running[&k];
        let Some(expected) = running.first_expected else { return false };
        let at = self.rotation.cell(k);
        let group = || board.tallies[at].group.iter().map(|at| &board.tallies[*at]);
        if group().any(|tally| tally.has_verdict) {
            return true;
        }
        let shortest = group().filter_map(|tally| tally.shortest).min().or_else(|| self.start_of(k));
        running.begun.elapsed() >= allowance(&self.context.definition.cells[at], expected, shortest)
    }

    pub(super) fn may_overrun(&self) -> bool {
        self.time.is_some_and(|(time, until)| Instant::now() < until + time / OVERRUN_PART)
    }

    /// Makes run `k` of a search. A random plan that has tested nothing is replaced by another one.
    pub(super) fn search(&self, searcher: &Searcher, k: u64, is_first: bool, place: &Place) -> Result<Option<RunLine>> {
        let (at, cells) = (self.rotation.cell(k), self.context.definition.cells.len());
        let cell = &self.context.definition.cells[at];
        self.with_screener(
            searcher,
            at,
            Duration::ZERO,
            place,
            |screener, site| while (site.goes_on)() && screener.work(site) {},
        )?;

        let mut last: Option<RunLine> = None;
        for nth in 0..Policy::SEARCH.plans {
            let (round, seed) = (schedule::round(k, cells) + nth, schedule::seed(self.context.seed, k, nth));
            let turn = Turn { cell, at, round, seed, left: self.left_to_search(), is_first };
            let Some(mut chosen) = self.choose(searcher, &turn)? else {
                thread::sleep(turn.left.min(STATUS_INTERVAL / 2));
                break;
            };
            let Some(mut made) = self.run_chosen(searcher, k, &turn, &chosen, place)? else { break };
            let (observed, next) = (made.observed.take(), made.next);
            let mut line = self.settle_files(made, place)?;

            // No other plan mends a set-up that has been wrong with each seed of the first run.
            let has_mistake = observed.as_ref().is_some_and(|observed| observed.has_mistake);
            let is_only_system = self.board().tallies[0].group.len() == cells;
            self.end_if(has_mistake && k == 0 && nth + 1 == Policy::SEARCH.plans && is_only_system);
            let patience = patience(&cell.system, cell.init_timeout_us, &chosen.choice.plan);
            let grace = if chosen.is_owed() { patience } else { Duration::ZERO };
            self.with_screener(searcher, at, grace, place, |screener, site| chosen.check_goal(cell, screener, site))?;
            searcher.learn(&turn, &chosen, observed, &mut line);

            if let Some(idle) = last.take() {
                line.replace_attempt(&idle);
                let new = idle.reached.and_then(|reached| reached.new_behaviours).unwrap_or(0);
                line.reached.iter_mut().flat_map(|reached| &mut reached.new_behaviours).for_each(|own| *own += new);
            }
            last = Some(line);
            if next != Next::ReplacePlan {
                break;
            }
        }
        Ok(last)
    }

    /// The next plan of a search; `None` if none fits the time.
    fn choose(&self, searcher: &Searcher, turn: &Turn<'_>) -> Result<Option<Chosen>> {
        let is_in_memory = turn.cell.executor == Executor::Sim && self.context.definition.keep != Keep::All;
        let would_be_cut =
            turn.left <= CLOSING && !turn.is_first && !is_in_memory && !searcher.owes_run(turn.at, turn.cell);
        let chosen = if would_be_cut { None } else { searcher.choose(turn)? };

        let is_early = searcher.is_at_first_level();
        let mut board = self.board();
        board.follow_ups.set_early(is_early);
        if chosen.as_ref().is_some_and(Chosen::is_for_all_workloads) {
            board.tallies[turn.at].for_group += 1;
        }
        Ok(chosen)
    }

    /// Lets the screener of the cell at this position, if it has one, use a place. It gets the `grace` whatever the time.
    fn with_screener(
        &self,
        searcher: &Searcher,
        at: usize,
        grace: Duration,
        place: &Place,
        work: impl FnOnce(&Screener, &Site<'_>),
    ) -> Result<()> {
        if let Some(screener) = searcher.screener(at) {
            // One slow recovery must not use up a short search.
            let kept = (self.left_to_search() / 3 * 2).max(CLOSING);
            let begun = Instant::now();
            let goes_on = || !self.is_over() && (begun.elapsed() < grace || self.left_to_search() > kept);
            work(&screener, &Site { scratch: &self.context.folder.make_scratch()?, place, goes_on: &goes_on });
        }
        Ok(())
    }

    /// Runs a plan until an attempt counts; `None` if it was cut short.
    fn run_chosen(
        &self,
        searcher: &Searcher,
        k: u64,
        turn: &Turn<'_>,
        chosen: &Chosen,
        place: &Place,
    ) -> Result<Option<Made>> {
        let (cell, plan) = (turn.cell, &chosen.choice.plan);
        // A run that was cut before, and the first one of a suspect, get the time for a verdict.
        let needs_verdict = chosen.was_cut || chosen.is_owed();
        let first_expected = (turn.is_first && !needs_verdict).then_some(chosen.expected);
        self.board().running.entry(k).and_modify(|running| running.first_expected = first_expected);
        let has_grace = needs_verdict || turn.is_first;
        let grace = if has_grace { patience(&cell.system, cell.init_timeout_us, plan) } else { Duration::ZERO };
        let request = Request { expected: chosen.expected, grace: Some(grace), ..Request::new(Policy::SEARCH) };

        let Some(mut made) = self.attempts(k, plan, Some(chosen), request, place)? else {
            searcher.give_up(turn, chosen, None);
            return Ok(None);
        };
        if made.draft.is_violation() {
            return Ok(Some(made));
        }
        if let Some(awaited) = made.awaited.take() {
            let unchecked = |why| Class::new(RunOutcome::Undecided(Doubt::Unchecked), why);
            if chosen.was_cut {
                // It has had all its time. Without a result, it would begin every search.
                made.draft.class = unchecked(format!("it was stopped again while it was waiting for {}", awaited.what));
                return Ok(Some(Made { next: Next::Keep, ..made }));
            }

            searcher.give_up(turn, chosen, Some(&awaited.what));
            let hang = (awaited.is_overdue || turn.is_first && self.board().finished == 0)
                .then(|| unchecked(format!("the search ended while the run was waiting for {}", awaited.what)));
            match made.earlier_undecided.take().or(hang) {
                Some(class) => {
                    made.draft.class = class;
                    self.record_result(self.settle_files(made, place)?)?;
                }
                None => self.context.folder.remove_run(k)?,
            }
            return Ok(None);
        }

        let has_failed_start = made.observed.as_ref().is_none_or(|observed| observed.has_mistake);
        if has_failed_start
            && made.draft.class.outcome != RunOutcome::Undecided(Doubt::CrashedAtStart)
            && let Some(draw) = self.invalid_draw(cell, plan, place)?
        {
            made.draft.class = Class::new(RunOutcome::untested(Gap::Everything), draw.in_words());
            made.files = None;
            made.next = if chosen.items.is_some() { Next::Keep } else { Next::ReplacePlan };
            searcher.avoid(draw);
            self.context.folder.remove_run(k)?;
        }
        Ok(Some(made))
    }
}

/// How long a healthy system may take for a run of this expected length, if its start, or the shortest other run, took so long.
fn allowance(cell: &Cell, expected: Duration, shortest: Option<Duration>) -> Duration {
    let Some(real) = cell.system.real().filter(|real| shortest.is_some() || !real.description.has_tests()) else {
        return Duration::MAX;
    };
    let settle =
        cell.system.search.as_ref().and_then(|search| search.table.settle).unwrap_or(real.description.model.settle);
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
            let first = CellProgress { group: vec![0, 1], begun: runs, for_group: recordings, ..Default::default() };
            let second = CellProgress { begun: of_second, for_group: 0, ..first.clone() };
            let tallies = [first, second];
            assert!(has_turn(&tallies, 0));
            assert_eq!(has_turn(&tallies, 1), expected, "{runs} runs with {recordings} recordings");
        }
    }
}
