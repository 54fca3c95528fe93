//! The runs of a search: which workload has its turn, and what happens when the time is up.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::attempts::Attempt;
use super::{Board, POLL_INTERVAL, SEEDS, STATUS_INTERVAL, WorkerPool, is_replaceable};
use crate::campaign::records::line_state::MarkReason;
use crate::campaign::records::record::RunLine;
use crate::campaign::records::status::RunMark;
use crate::campaign::search::{Chosen, Searcher, Turn};
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::schedule;
use crate::config::options::{Executor, Keep};
use crate::runner::engine::outcome::Doubt;
use crate::runner::engine::settings::patience;
use crate::runner::engine::undecided::Undecided;
use crate::runner::sources::screening::{Screener, Site};

/// Runs are cut short this long before the end, which leaves the time to judge them.
const CLOSING: Duration = Duration::from_millis(800);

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
    /// Whether a run has to be cut short. Until a system has a verdict, its first run gets the time that a healthy system needs.
    /// A run that was cut before, and the first one of a suspect, get the time for a verdict.
    pub(super) fn is_out_of_time(&self, k: u64) -> bool {
        let board = self.board();
        let slot = &board.slots.runs[&k];
        let Some(expected) = slot.expected else { return false };
        if self.left_to_search() > CLOSING {
            return false;
        }
        if slot.begun.elapsed() >= slot.patience {
            return true;
        }
        if slot.needs_verdict {
            return false;
        }
        let cells = &self.context.definition.cells;
        let at = self.rotation.cell(k);
        let group = || board.tallies[at].group.iter().map(|at| &board.tallies[*at]);
        if !slot.is_first || group().any(|tally| tally.has_verdict) {
            return true;
        }
        let shortest = group().filter_map(|tally| tally.shortest).min().or_else(|| self.start_of(k));
        slot.begun.elapsed() >= allowance(&cells[at], expected, shortest)
    }

    pub(super) fn may_overrun(&self) -> bool {
        self.time.is_some_and(|(time, until)| Instant::now() < until + time / OVERRUN_PART)
    }

    /// Makes run `k` of a search. A random plan that has tested nothing is replaced by another one.
    pub(super) fn search(&self, searcher: &Searcher, k: u64, cell: &Cell) -> Result<Option<RunLine>> {
        let (cells, mut last) = (self.context.definition.cells.len(), None::<RunLine>);
        let is_first = self.board().slots.of(k).is_first;
        self.with_screener(searcher, k, false, |screener, site| while (site.goes_on)() && screener.work(site) {})?;
        for attempt in 0..SEEDS {
            let (round, seed) = (schedule::round(k, cells) + attempt, schedule::seed(self.context.seed, k, attempt));
            let left = self.left_to_search();
            let turn = Turn { cell, at: self.rotation.cell(k), round, seed, left, is_first };
            let is_in_memory = cell.executor == Executor::Sim && self.context.definition.keep != Keep::All;
            let would_be_cut = left <= CLOSING && !is_first && !is_in_memory && !searcher.owes_run(turn.at, cell);
            let chosen = if would_be_cut { None } else { searcher.choose(&turn)? };
            let is_early = searcher.is_at_first_level();
            self.board().follow_ups.set_early(is_early);
            let Some(mut chosen) = chosen else {
                thread::sleep(left.min(STATUS_INTERVAL / 2));
                break;
            };
            if chosen.is_for_all_workloads() {
                self.board().tallies[turn.at].for_group += 1;
            }

            let Some(Attempt { mut line, observed, .. }) = self.decide(searcher, k, &turn, &chosen)? else { break };
            // No other plan mends a set-up that has been wrong with each seed of the first run.
            let has_mistake = observed.as_ref().is_some_and(|observed| observed.has_mistake);
            let is_only_system = self.board().tallies[0].group.len() == cells;
            self.end_if(has_mistake && k == 0 && attempt + 1 == SEEDS && is_only_system);
            self.with_screener(searcher, k, chosen.is_owed(), |screener, site| {
                chosen.check_goal(cell, screener, site)
            })?;
            searcher.learn(&turn, &chosen, observed, &mut line);
            if chosen.items.is_some() && line.mark == RunMark::Held && line.bites.values().all(|count| *count == 0) {
                line.set_unproven(RunMark::Idle, MarkReason::Recording, "a recording without faults");
            }
            if let Some(idle) = last.take() {
                line.replace_attempt(&idle);
                let new = idle.reached.and_then(|reached| reached.new_behaviours).unwrap_or(0);
                line.reached.iter_mut().flat_map(|reached| &mut reached.new_behaviours).for_each(|own| *own += new);
            }
            if !is_replaceable(last.insert(line)) || chosen.items.is_some() || !self.has_time(k, &self.board()) {
                break;
            }
        }
        Ok(last)
    }

    /// Lets the screener of run `k`, if it has one, use the place of that run; whatever the time, if the run is owed.
    fn with_screener(
        &self,
        searcher: &Searcher,
        k: u64,
        is_owed: bool,
        work: impl FnOnce(&Screener, &Site<'_>),
    ) -> Result<()> {
        if let Some(screener) = searcher.screener(self.rotation.cell(k)) {
            let interrupts = self.board().slots.of(k).interrupts.clone();
            // One slow recovery must not use up a short search.
            let kept = (self.left_to_search() / 3 * 2).max(CLOSING);
            let goes_on = || !self.is_over() && (is_owed || self.left_to_search() > kept);
            work(
                &screener,
                &Site { scratch: &self.context.folder.make_scratch()?, interrupts: &interrupts, goes_on: &goes_on },
            );
        }
        Ok(())
    }

    /// Runs a plan, and once more if it is undecided: with fewer runs beside it, or alone if the host was late. `None` if it was cut short.
    fn decide(&self, searcher: &Searcher, k: u64, turn: &Turn<'_>, chosen: &Chosen) -> Result<Option<Attempt>> {
        let mut undecided: Option<RunLine> = None;
        loop {
            self.begin_attempt(k, turn.cell, chosen);
            let Some(mut attempt) =
                self.attempts(k, turn.cell, &chosen.choice.plan, chosen.capture.borrow_mut().as_mut())?
            else {
                searcher.give_up(turn, chosen, None);
                return Ok(None);
            };
            let Attempt { line, observed, awaited, is_final, .. } = &mut attempt;
            undecided.iter().for_each(|earlier| line.replace_attempt(earlier));
            if let Some(awaited) = awaited.take().filter(|_| line.mark != RunMark::Violation) {
                if chosen.was_cut {
                    // It has had all its time. Without a result, it would begin every search.
                    let why = format!("it was stopped again while it was waiting for {}", awaited.what);
                    line.set_unproven(RunMark::Undecided, MarkReason::Other, why);
                    return Ok(Some(attempt));
                }
                searcher.give_up(turn, chosen, Some(&awaited.what));
                let hang = (awaited.is_overdue || turn.is_first && self.board().finished == 0)
                    .then(|| format!("the search ended while the run was waiting for {}", awaited.what));
                let hang = hang.map(|why| Undecided::new(Doubt::Unchecked, &why));
                match undecided.and_then(|earlier| earlier.undecided()).or(hang) {
                    Some(why) => {
                        line.set_undecided(why);
                        self.record_result(attempt.line)?;
                    }
                    None => self.context.folder.remove_run(k)?,
                }
                return Ok(None);
            }
            let has_failed_start = observed.as_ref().is_none_or(|observed| observed.has_mistake);
            if has_failed_start
                && line.mark != RunMark::Violation
                && line.undecided().is_none_or(|why| why.doubt != Doubt::CrashedAtStart)
                && let Some(draw) = self.invalid_draw(k, turn.cell, &chosen.choice.plan)?
            {
                line.set_unproven(RunMark::Idle, MarkReason::Other, draw.in_words());
                line.folder = None;
                searcher.avoid(draw);
                self.context.folder.remove_run(k)?;
                return Ok(Some(attempt));
            }
            // These prove nothing, and the next plan may: a start that faults kept from ending, and more requests than the
            // system can serve.
            let is_untested =
                observed.as_ref().is_some_and(|observed| observed.is_unstarted || chosen.saturates && !*is_final);
            if line.mark == RunMark::Undecided && is_untested {
                line.set_unproven(RunMark::Idle, MarkReason::Other, line.why.clone());
                if !self.has_new_exit(line) {
                    line.folder = None;
                    self.context.folder.remove_run(k)?;
                }
            }
            // A late host doesn't excuse a plan that has already been undecided for a reason of its own.
            if undecided.is_some() && line.reason() == Some(MarkReason::LateHost) {
                line.set_unproven(RunMark::Undecided, MarkReason::Other, line.why.clone());
            }
            let is_repeatable = observed.is_some() && undecided.is_none() && turn.cell.executor == Executor::Processes;
            let has_room = match line.undecided().filter(|_| is_repeatable && !*is_final).map(|why| why.doubt) {
                Some(Doubt::Host) => self.wait_until_alone(k, || self.left_to_search() >= chosen.expected),
                Some(Doubt::Unchecked) => self.make_room(k, chosen.expected),
                _ => false,
            };
            if !has_room {
                return Ok(Some(attempt));
            }
            undecided = Some(attempt.line);
        }
    }

    fn begin_attempt(&self, k: u64, cell: &Cell, chosen: &Chosen) {
        let patience = patience(&cell.system, cell.init_timeout_us, &chosen.choice.plan);
        let mut board = self.board();
        let slot = board.slots.of(k);
        slot.begun = Instant::now();
        slot.expected = Some(chosen.expected);
        slot.needs_verdict = chosen.was_cut || chosen.is_owed();
        slot.patience = patience;
    }

    /// Waits until fewer runs are under way, as long as one of this length still fits. Returns whether it does.
    fn make_room(&self, k: u64, expected: Duration) -> bool {
        let begun = Instant::now();
        loop {
            let mut board = self.board();
            board.slots.of(k).is_repeated = true;
            let left = self.left_to_search();
            if board.slots.busy() <= board.slots.limit(self.pace.now())
                || begun.elapsed() > expected
                || left < 2 * expected
                || self.is_over()
            {
                return left >= expected && !self.is_over();
            }
            drop(board);
            thread::sleep(POLL_INTERVAL);
        }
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
