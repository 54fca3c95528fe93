//! Divides the time of a search of a real system. The kind of work that is furthest behind its share gets the next run.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use temblor_workloads::draw::items::Item;

use super::{Listed, Queued, Worklist, values};
use crate::campaign::records::record::RunLine;
use crate::campaign::search::source::{Chosen, Knowledge, Source, Turn, Work};
use crate::campaign::search::suspects::Goal;
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::definition::Budget;
use crate::run::coverage::behaviours::Observed;
use crate::runner::sources::screening::Screener;
use crate::runner::sources::worklist::{Row, Urgency};

/// The shares of the time, in percent. Random plans wait less than items, so they use more than their share of the processors.
const SHARES: [(Work, u32); 3] = [(Work::Items, 75), (Work::RandomPlans, 20), (Work::Values, 5)];
/// Up to this much, random plans get as much time as items. They find other bugs, and a short search would hardly try any.
const HEAD_START: Duration = Duration::from_secs(600);
/// With less time left than so many short runs take, a random plan may not fit any more.
const RUNS_FOR_RANDOM_PLAN: u32 = 3;

/// The worklists of one combination.
pub(in super::super) struct Schedule {
    defaults: Worklist,
    /// The worklists of the values of drawn variants. They take turns.
    values: Vec<Worklist>,
    /// In a search of so many runs, the fixed time that an episode counts for beyond its plan. Measured times would let the load of
    /// the machine decide which items such a search tries.
    fixed_overhead: Option<Duration>,
}

impl Schedule {
    pub fn new(defaults: Worklist, cell: &Cell, budget: Budget) -> Result<Self> {
        let fixed_overhead = matches!(budget, Budget::Runs(_)).then(|| defaults.shortest(cell));
        Ok(Self { values: values::lists(&defaults, cell)?, defaults, fixed_overhead })
    }

    /// The time that a run counts for, if it takes so long.
    fn cost(&self, chosen: &Chosen, time: Duration) -> Duration {
        let Some(overhead) = self.fixed_overhead else { return time };
        let episodes = chosen.items.as_ref().map_or(1, |(items, _)| items.len() as u32);
        Duration::from_micros(chosen.choice.plan.length_us) + overhead * episodes
    }

    /// The time that some work has had under all workloads.
    fn spent<'k>(&self, known: &'k mut Knowledge, work: Work) -> &'k mut Duration {
        self.defaults.state(known).spent.entry(work).or_default()
    }

    /// Whether random plans have had less time than items, and less than their head start.
    fn owes_head_start(&self, known: &mut Knowledge) -> bool {
        let owed = HEAD_START.min(*self.spent(known, Work::Items));
        *self.spent(known, Work::RandomPlans) < owed
    }

    /// The few items that come before the head start of random plans.
    fn next_promising(&mut self, known: &mut Knowledge, turn: &Turn<'_>) -> Option<Chosen> {
        // The steps were counted with the requests of the first workload.
        let has_same_counts = self.defaults.context.is_first_workload;
        let is_promising = |item: &Item| item.is_promising() && (has_same_counts || !item.counts_steps());
        self.next_first_try(known, turn, &Item::is_early).or_else(|| self.next_first_try(known, turn, &is_promising))
    }

    /// The first try of one of these items.
    fn next_first_try(
        &mut self,
        known: &mut Knowledge,
        turn: &Turn<'_>,
        is_wanted: &dyn Fn(&Item) -> bool,
    ) -> Option<Chosen> {
        if !self.may_have_first_try(known, is_wanted) {
            return None;
        }
        self.defaults.next(known, turn, &|queued| is_wanted(queued.item) && queued.is_first_try())
    }

    /// Whether the queue may have such a try. All workers wait while a queue is built, and these checks take far less time.
    fn may_have_first_try(&self, known: &Knowledge, is_wanted: &dyn Fn(&Item) -> bool) -> bool {
        let Worklist { name, context, items, .. } = &self.defaults;
        let (results, taken) = (&known.learned.worklists[name].results, &known.lists[name].taken);
        let is_open = |entry| results.urgency(entry, context).is_some_and(|urgency| urgency <= Urgency::Missed);
        items.iter().any(|Listed { entry, item, goal, .. }| {
            is_wanted(item) && !taken.contains_key(&entry.key) && (goal.is_some() || is_open(entry))
        })
    }

    /// The same for an urgent item.
    fn may_have_urgent(&self, known: &Knowledge) -> bool {
        let Worklist { name, context, items, .. } = &self.defaults;
        known.learned.worklists[name].results.has_unfinished(context)
            || items.iter().flat_map(|listed| &listed.goal).any(|goal| goal.is_urgent)
    }

    fn next_of_values(&mut self, known: &mut Knowledge, turn: &Turn<'_>) -> Option<Chosen> {
        for _ in 0..self.values.len() {
            self.values.rotate_left(1);
            let Some(list) = self.values.last_mut().filter(|list| list.is_valid(known, turn.cell)) else { continue };
            if let Some(chosen) = list.next(known, turn, &|queued| queued.is_open()) {
                return Some(chosen);
            }
        }
        None
    }
}

impl Source for Schedule {
    fn shortest(&self, cell: &Cell) -> Duration {
        self.defaults.shortest(cell)
    }

    fn next(&mut self, known: &mut Knowledge, turn: &Turn<'_>) -> Result<Option<Chosen>> {
        // A short random plan gives the first verdict, but it would seldom hit a remote call.
        let has_only_calls = self.defaults.planner.has_only_calls();
        if turn.is_first && !has_only_calls {
            return Ok(None);
        }
        self.defaults.refresh(known, turn.cell);
        if (has_only_calls || self.may_have_urgent(known))
            && let Some(chosen) =
                self.defaults.next(known, turn, &|queued| is_urgent(queued) || has_only_calls && queued.is_open())
        {
            return Ok(Some(chosen));
        }

        let fits_random_plan = turn.left > RUNS_FOR_RANDOM_PLAN * self.shortest(turn.cell);
        let mut shares = SHARES;
        shares.sort_by_key(|(work, share)| *self.spent(known, *work) / *share);
        for (work, _) in shares {
            let chosen = match work {
                Work::RandomPlans if fits_random_plan => return Ok(None),
                Work::RandomPlans => None,
                Work::Items => match self.next_promising(known, turn) {
                    Some(chosen) => Some(chosen),
                    None if fits_random_plan && self.owes_head_start(known) => return Ok(None),
                    None => self.defaults.next(known, turn, &|_| true),
                },
                Work::Values => self.next_of_values(known, turn),
            };
            if chosen.is_some() {
                return Ok(chosen);
            }
        }
        Ok(self.defaults.next(known, turn, &is_owed))
    }

    fn screener(&self) -> Option<Arc<Screener>> {
        Some(Arc::clone(&self.defaults.screener))
    }

    fn holds_back(&self, known: &Knowledge) -> bool {
        self.defaults.planner.has_only_calls() && self.defaults.is_recording(known)
    }

    fn owes_run(&mut self, known: &mut Knowledge, cell: &Cell) -> bool {
        self.defaults.refresh(known, cell);
        self.defaults.queue(known, 0).waiting.iter().any(is_owed)
    }

    fn begin(&mut self, known: &mut Knowledge, chosen: &Chosen) {
        *self.spent(known, chosen.work) += self.cost(chosen, chosen.expected);
    }

    fn end(&mut self, known: &mut Knowledge, cell: &Cell, chosen: &Chosen, result: Option<(&RunLine, &Observed)>) {
        let took = Duration::from_millis(result.map_or(0, |(line, _)| line.took_ms));
        let spent = self.spent(known, chosen.work);
        *spent = *spent - self.cost(chosen, chosen.expected) + self.cost(chosen, took);
        self.defaults.screener.count_run(took);

        let mut lists = self.values.iter_mut().chain([&mut self.defaults]);
        if let Some(list) = lists.find(|list| list.label() == chosen.value.as_deref()) {
            list.end(known, cell, chosen, result);
        }
    }

    fn rows(&mut self, known: &mut Knowledge, cell: &Cell) -> Vec<Row> {
        let mut rows = Vec::new();
        for list in self.values.iter_mut().chain([&mut self.defaults]) {
            // The workloads share their items, so one of them has all.
            if list.context.is_first_workload && list.is_valid(known, cell) {
                rows.extend(list.rows(known, cell));
            }
        }
        rows
    }
}

/// Whether an item comes before all shares: its run was cut short, or its node has failed to start alone.
fn is_urgent(queued: &Queued<'_>) -> bool {
    queued.urgency == Urgency::Unfinished || queued.goal.is_some_and(|goal| goal.is_urgent)
}

/// Whether it is a suspect without which a search must not end.
fn is_owed(queued: &Queued<'_>) -> bool {
    queued.goal.is_some_and(Goal::is_owed)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::super::{Context, known_bugs};
    use super::{Knowledge, Schedule, Work, Worklist};

    #[test]
    fn random_plans_keep_up_with_items_for_their_first_ten_minutes() {
        let planner = known_bugs::planner();
        let defaults = Worklist::new("etcd".to_owned(), Context::default(), planner, Arc::default(), Arc::default());
        let schedule = Schedule { defaults, values: Vec::new(), fixed_overhead: None };

        let cases = [(0, 0, false), (60, 59, true), (60, 60, false), (9_000, 599, true), (9_000, 600, false)];
        for (items, random_plans, is_owed) in cases {
            let mut known = Knowledge::default();
            *schedule.spent(&mut known, Work::Items) = Duration::from_secs(items);
            *schedule.spent(&mut known, Work::RandomPlans) = Duration::from_secs(random_plans);
            assert_eq!(schedule.owes_head_start(&mut known), is_owed, "{items} s and {random_plans} s");
        }
    }
}
