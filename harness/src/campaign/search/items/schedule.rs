//! Divides the time of a search of a real system. The kind of work that is furthest behind its share gets the next run.
//!
//! A [`Schedule`] is the source of plans that a cell asks before its random plans. It gives those their turn by
//! returning no plan.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use temblor_workloads::draw::items::Item;

use super::{ListedItem, QueuedItem, Worklist, values};
use crate::campaign::records::record::RunLine;
use crate::campaign::search::failed_recoveries::RecoveryGoal;
use crate::campaign::search::source::{Knowledge, PlanRequest, PlannedRun, Source, Work};
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::definition::Budget;
use crate::run::coverage::behaviours::Observed;
use crate::runner::sources::screening::Screener;
use crate::runner::sources::worklist::{Row, Urgency};

/// The shares of the time, in percent. Random plans wait less than items, so they use more than their share of the
/// processors.
const SHARES: [(Work, u32); 3] = [(Work::Items, 75), (Work::RandomPlans, 20), (Work::Values, 5)];
/// Up to this much, random plans get as much time as items. They find other bugs, and a short search would hardly try
/// any.
const HEAD_START: Duration = Duration::from_secs(600);
/// With less time left than this many short runs take, a random plan may not fit any more.
const RUNS_FOR_RANDOM_PLAN: u32 = 3;

/// The worklists of one cell.
pub(in super::super) struct Schedule {
    /// The worklist of the system with its default configuration.
    defaults: Worklist,
    /// The worklists of the values of drawn variants. They take turns.
    values: Vec<Worklist>,
    /// If the budget is a number of runs: the fixed time that an episode is charged beyond its plan. Measured times
    /// would let the load of the host decide which items such a search tries.
    fixed_overhead: Option<Duration>,
}

impl Schedule {
    pub(crate) fn new(defaults: Worklist, cell: &Cell, budget: Budget) -> Result<Self> {
        let fixed_overhead = matches!(budget, Budget::Runs(_)).then(|| defaults.shortest(cell));
        Ok(Self { values: values::lists(&defaults, cell)?, defaults, fixed_overhead })
    }

    /// The time that a run counts for, if it takes this long.
    fn cost(&self, planned: &PlannedRun, time: Duration) -> Duration {
        let Some(overhead) = self.fixed_overhead else { return time };
        let episodes = planned.items.as_ref().map_or(1, |(items, _)| items.len() as u32);
        Duration::from_micros(planned.plan().length_us) + overhead * episodes
    }

    /// The time that some work has had under all workloads.
    fn spent<'k>(&self, knowledge: &'k mut Knowledge, work: Work) -> &'k mut Duration {
        self.defaults.state(knowledge).spent.entry(work).or_default()
    }

    /// Whether random plans have had less time than items, and less than their head start.
    fn owes_head_start(&self, knowledge: &mut Knowledge) -> bool {
        let owed = HEAD_START.min(*self.spent(knowledge, Work::Items));
        *self.spent(knowledge, Work::RandomPlans) < owed
    }

    /// The plan for one of the few items that come before the head start of random plans.
    fn next_promising(&mut self, knowledge: &mut Knowledge, request: &PlanRequest<'_>) -> Option<PlannedRun> {
        // An item that counts calls is only promising under the first workload, with which its steps were recorded.
        let has_same_counts = self.defaults.context.is_first_workload;
        let is_promising = |item: &Item| item.is_promising() && (has_same_counts || !item.counts_steps());
        self.next_first_try(knowledge, request, &Item::is_early)
            .or_else(|| self.next_first_try(knowledge, request, &is_promising))
    }

    /// The first try of one of these items.
    fn next_first_try(
        &mut self,
        knowledge: &mut Knowledge,
        request: &PlanRequest<'_>,
        is_wanted: &dyn Fn(&Item) -> bool,
    ) -> Option<PlannedRun> {
        if !self.may_have_first_try(knowledge, is_wanted) {
            return None;
        }
        self.defaults.next(knowledge, request, &|queued| is_wanted(queued.item) && queued.is_first_try())
    }

    /// Whether the queue may have the first try of a wanted item. All workers wait while a queue is built, and these
    /// checks take far less time.
    fn may_have_first_try(&self, knowledge: &Knowledge, is_wanted: &dyn Fn(&Item) -> bool) -> bool {
        let Worklist { name, context, items, .. } = &self.defaults;
        let results = &knowledge.learned.worklists[name].results;
        let taken = &knowledge.lists[name].taken;
        let is_open = |entry| results.urgency(entry, context).is_some_and(|urgency| urgency <= Urgency::Missed);
        items.iter().any(|ListedItem { entry, item, goal, .. }| {
            is_wanted(item) && !taken.contains_key(&entry.key) && (goal.is_some() || is_open(entry))
        })
    }

    /// Like [`Schedule::may_have_first_try`], for an urgent item.
    fn may_have_urgent(&self, knowledge: &Knowledge) -> bool {
        let Worklist { name, context, items, .. } = &self.defaults;
        knowledge.learned.worklists[name].results.has_unfinished(context)
            || items.iter().flat_map(|listed| &listed.goal).any(|goal| goal.is_urgent)
    }

    /// The plan for an open item of a drawn value. The values take turns.
    fn next_of_values(&mut self, knowledge: &mut Knowledge, request: &PlanRequest<'_>) -> Option<PlannedRun> {
        for _ in 0..self.values.len() {
            self.values.rotate_left(1);
            let Some(list) = self.values.last_mut().filter(|list| list.is_valid(knowledge, request.cell)) else {
                continue;
            };
            if let Some(planned) = list.next(knowledge, request, &|queued| queued.is_open()) {
                return Some(planned);
            }
        }
        None
    }
}

impl Source for Schedule {
    fn shortest(&self, cell: &Cell) -> Duration {
        self.defaults.shortest(cell)
    }

    fn next(&mut self, knowledge: &mut Knowledge, request: &PlanRequest<'_>) -> Result<Option<PlannedRun>> {
        // A short random plan gives the first verdict, unless the worklist has only remote calls, which it would miss.
        let has_only_calls = self.defaults.planner.has_only_calls();
        if request.is_first && !has_only_calls {
            return Ok(None);
        }

        // Urgent items come before all shares of the time.
        self.defaults.refresh(knowledge, request.cell);
        if (has_only_calls || self.may_have_urgent(knowledge))
            && let Some(planned) = self
                .defaults
                .next(knowledge, request, &|queued| is_urgent(queued) || has_only_calls && queued.is_open())
        {
            return Ok(Some(planned));
        }

        // Offer the turn to each kind of work, the one furthest behind its share first.
        let fits_random_plan = request.left > RUNS_FOR_RANDOM_PLAN * self.shortest(request.cell);
        let mut shares = SHARES;
        shares.sort_by_key(|(work, share)| *self.spent(knowledge, *work) / *share);
        for (work, _) in shares {
            let planned = match work {
                Work::RandomPlans if fits_random_plan => return Ok(None),
                Work::RandomPlans => None,
                Work::Items => match self.next_promising(knowledge, request) {
                    Some(planned) => Some(planned),
                    None if fits_random_plan && self.owes_head_start(knowledge) => return Ok(None),
                    None => self.defaults.next(knowledge, request, &|_| true),
                },
                Work::Values => self.next_of_values(knowledge, request),
            };
            if planned.is_some() {
                return Ok(planned);
            }
        }

        // Nothing fits the time, so only a run that is owed may begin.
        Ok(self.defaults.next(knowledge, request, &is_owed))
    }

    fn screener(&self) -> Option<Arc<Screener>> {
        Some(Arc::clone(&self.defaults.screener))
    }

    fn waits_for_recording(&self, knowledge: &Knowledge) -> bool {
        self.defaults.planner.has_only_calls() && self.defaults.is_recording(knowledge)
    }

    fn owes_run(&mut self, knowledge: &mut Knowledge, cell: &Cell) -> bool {
        self.defaults.refresh(knowledge, cell);
        self.defaults.queue(knowledge, 0).waiting.iter().any(is_owed)
    }

    fn begin(&mut self, knowledge: &mut Knowledge, planned: &PlannedRun) {
        *self.spent(knowledge, planned.work) += self.cost(planned, planned.expected);
    }

    fn end(
        &mut self,
        knowledge: &mut Knowledge,
        cell: &Cell,
        planned: &PlannedRun,
        result: Option<(&RunLine, &Observed)>,
    ) {
        // Replace the expected time, which `begin` has charged, by the real one.
        let took = Duration::from_millis(result.map_or(0, |(line, _)| line.took_ms));
        let spent = self.spent(knowledge, planned.work);
        *spent = *spent - self.cost(planned, planned.expected) + self.cost(planned, took);
        self.defaults.screener.count_run(took);

        let mut lists = self.values.iter_mut().chain([&mut self.defaults]);
        if let Some(list) = lists.find(|list| list.label() == planned.value.as_deref()) {
            list.end(knowledge, cell, planned, result);
        }
    }

    fn rows(&mut self, knowledge: &mut Knowledge, cell: &Cell) -> Vec<Row> {
        let mut rows = Vec::new();
        for list in self.values.iter_mut().chain([&mut self.defaults]) {
            // The workloads share their items, so one of them has all.
            if list.context.is_first_workload && list.is_valid(knowledge, cell) {
                rows.extend(list.rows(knowledge, cell));
            }
        }
        rows
    }
}

/// Whether an item comes before all shares: its run was cut short, or its node has failed to start alone.
fn is_urgent(queued: &QueuedItem<'_>) -> bool {
    queued.urgency == Urgency::Unfinished || queued.goal.is_some_and(|goal| goal.is_urgent)
}

/// Whether an item is for a failed recovery that the search must try before it ends.
fn is_owed(queued: &QueuedItem<'_>) -> bool {
    queued.goal.is_some_and(RecoveryGoal::is_owed)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::super::{SearchContext, known_bugs};
    use super::{Knowledge, Schedule, Work, Worklist};

    #[test]
    fn random_plans_keep_up_with_items_for_their_first_ten_minutes() {
        let planner = known_bugs::planner();
        let defaults =
            Worklist::new("etcd".to_owned(), SearchContext::default(), planner, Arc::default(), Arc::default());
        let schedule = Schedule { defaults, values: Vec::new(), fixed_overhead: None };

        let cases = [(0, 0, false), (60, 59, true), (60, 60, false), (9_000, 599, true), (9_000, 600, false)];
        for (items, random_plans, is_owed) in cases {
            let mut knowledge = Knowledge::default();
            *schedule.spent(&mut knowledge, Work::Items) = Duration::from_secs(items);
            *schedule.spent(&mut knowledge, Work::RandomPlans) = Duration::from_secs(random_plans);
            assert_eq!(schedule.owes_head_start(&mut knowledge), is_owed, "{items} s and {random_plans} s");
        }
    }
}
