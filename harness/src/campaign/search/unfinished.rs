//! The random plans that a search had to cut short, as a source of plans for the next search. Failing runs wait
//! longest, so they are the likeliest to be cut short.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use temblor_workloads::faults::{find, name_of};
use temblor_workloads::plan::{Plan, Selection};
use temblor_workloads::validity;

use super::items::{now, planner};
use super::ownership::ShardShare;
use super::source::{Knowledge, PlanRequest, PlannedRun, Source, progress_name, with_cell_settings};
use crate::campaign::records::record::RunLine;
use crate::campaign::settings::cells::Cell;
use crate::run::coverage::behaviours::Observed;
use crate::runner::sources::feedback::GeneratedPlan;
use crate::runner::sources::worklist::{Outcome, SearchContext};
use crate::systems::upgrade::upgrades;

/// The most plans that are kept for the next search, and the most requests of all of them.
const PLANS_MAX: usize = 128;
const REQUESTS_MAX: usize = 320_000;
/// How much longer than its plan a run is expected to take.
const OVERHEAD: Duration = Duration::from_secs(1);

/// The unfinished plans of one cell.
pub(super) struct Unfinished {
    /// The name of the worklist whose saved progress has the plans.
    name: String,
    /// Which of the plans are this shard's.
    share: ShardShare,
    /// The faults that a real system may get.
    allowed: Option<Vec<&'static str>>,
    /// The keys of the plans that this search has begun.
    taken: BTreeSet<String>,
}

impl Unfinished {
    /// The unfinished plans of the cell at this position.
    pub(super) fn of(cells: &[Cell], cell_index: usize, share: ShardShare) -> Result<Self> {
        let cell = &cells[cell_index];
        let planner = cell.system.real().map(|_| planner(cell)).transpose()?;
        Ok(Self {
            name: progress_name(cells, cell, planner.as_ref()),
            share,
            allowed: planner.map(|planner| planner.faults()),
            taken: BTreeSet::new(),
        })
    }

    /// Adapts a saved plan to this cell; `None` if its system no longer allows the plan.
    fn adapted(&self, plan: &Plan, cell: &Cell) -> Option<Plan> {
        let is_real = cell.system.real().is_some();
        // The plan's drawn variants may have chosen the number of nodes.
        let choices = Selection::parse(plan.over.as_deref()).choices;
        let has_choices = cell.system.real().is_some_and(|real| real.description.has_choices());
        let cell = &if has_choices { cell.with_choices(choices).ok()? } else { cell.clone() };
        let setting = cell.system.setting(if is_real { cell.nodes_of(plan.seed) } else { plan.nodes.clone() });
        let plan =
            Plan { algorithm: setting.algorithm.clone(), beyond_model: cell.wishes.beyond_model, ..plan.clone() };

        let is_allowed = |name| {
            self.allowed.as_ref().is_none_or(|allowed| allowed.contains(&name))
                || find(name).is_some_and(|fault| !fault.is_disk_or_clock_fault())
        };
        let is_valid = plan.nodes == setting.nodes
            && upgrades(&plan) == cell.has_upgrade()
            && plan.faults.iter().all(|fault| is_allowed(name_of(&fault.fault)))
            && validity::check(&plan).and_then(|()| validity::check_against(&plan, &setting)).is_ok();
        is_valid.then(|| with_cell_settings(cell, plan))
    }

    /// Removes a plan, and records a result for it. That keeps copies in the files of other shards from restoring it.
    fn settle(&self, knowledge: &mut Knowledge, key: &str) {
        let progress = knowledge.learned.worklists.entry(self.name.clone()).or_default();
        progress.unfinished.remove(key);
        progress.results.record(key, &SearchContext::default(), Outcome::NotMet, now());
    }
}

impl Source for Unfinished {
    fn shortest(&self, _: &Cell) -> Duration {
        // A search doesn't continue just for its unfinished plans.
        Duration::MAX
    }

    fn next(&mut self, knowledge: &mut Knowledge, request: &PlanRequest<'_>) -> Result<Option<PlannedRun>> {
        // A short random plan gives the first verdict.
        if request.is_first {
            return Ok(None);
        }
        let Some(progress) = knowledge.learned.worklists.get(&self.name) else { return Ok(None) };
        let next = progress.unfinished.iter().find(|(key, plan)| {
            !self.taken.contains(*key)
                && self.share.has(key)
                && request.cell.workloads.contains(&&*plan.workload)
                && Duration::from_micros(plan.length_us) < request.left
        });

        let Some((key, plan)) = next else { return Ok(None) };
        let key = key.clone();
        let Some(plan) = self.adapted(plan, request.cell) else {
            self.settle(knowledge, &key);
            return Ok(None);
        };
        self.taken.insert(key);
        Ok(Some(PlannedRun { was_cut: true, ..PlannedRun::new(GeneratedPlan::new(plan, Vec::new()), OVERHEAD) }))
    }

    fn end(
        &mut self,
        knowledge: &mut Knowledge,
        _: &Cell,
        planned: &PlannedRun,
        result: Option<(&RunLine, &Observed)>,
    ) {
        let plan = planned.plan();
        let seed = format!("seed {}", plan.seed);

        // A plan that has now run to its end is removed, and a random plan that was cut short for the first time is
        // kept.
        match result {
            _ if planned.items.is_some() => {}
            Some(_) if planned.was_cut => {
                let keys = self.taken.iter().filter(|key| key.split(',').next() == Some(&seed));
                keys.for_each(|key| self.settle(knowledge, key));
            }
            None if !planned.was_cut => {
                let kept = &mut knowledge.learned.worklists.entry(self.name.clone()).or_default().unfinished;
                let requests: usize = kept.values().map(|plan| plan.operations.len()).sum();
                if kept.len() < PLANS_MAX && requests + plan.operations.len() <= REQUESTS_MAX {
                    // A search with a fixed seed can cut the same plan again.
                    kept.insert(format!("{seed}, cut at {}", now()), Plan::clone(plan));
                }
            }
            _ => {}
        }
    }
}
