//! The interface between a search and its sources of plans. The search sends a [`PlanRequest`] to each [`Source`] of a
//! cell, until one answers with a [`PlannedRun`].

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use foldhash::fast::RandomState;
use temblor_workloads::draw::items::{Item, ItemPlan, ItemPlanner};
use temblor_workloads::plan::Plan;
use temblor_workloads::shrink::shorter_chains;

use super::failed_recoveries::RecoveryGoal;
use super::learned::Learned;
use super::occurrences::{FailureOccurrences, Faults};
use super::ownership::Ownership;
use super::{InvalidDraw, chains};
use crate::campaign::records::details::RunItem;
use crate::campaign::records::record::RunLine;
use crate::campaign::records::status::RunMark;
use crate::campaign::settings::cells::Cell;
use crate::executor::processes::Capture;
use crate::run::coverage::behaviours::Observed;
use crate::runner::sources::feedback::{GeneratedPlan, Memory};
use crate::runner::sources::screening::{CapturedRun, Screener, ScreeningContext};
use crate::runner::sources::worklist::Row;

/// Where the plans of one cell come from. Each source is notified of all runs of its cell.
pub(super) trait Source: Send {
    /// How long the source's shortest run probably takes.
    fn shortest(&self, cell: &Cell) -> Duration;

    /// The source's next plan; `None` passes the request on to the next source.
    fn next(&mut self, knowledge: &mut Knowledge, request: &PlanRequest<'_>) -> Result<Option<PlannedRun>>;

    /// Whether the later sources should wait, to leave the host to a recording.
    fn waits_for_recording(&self, _knowledge: &Knowledge) -> bool {
        false
    }

    /// Whether the source has a run that the search must not end without.
    fn owes_run(&mut self, _knowledge: &mut Knowledge, _cell: &Cell) -> bool {
        false
    }

    /// Notes that a run begins.
    fn begin(&mut self, _knowledge: &mut Knowledge, _planned: &PlannedRun) {}

    /// Notes that a run has ended. It has no `result` if it was cut short.
    fn end(
        &mut self,
        knowledge: &mut Knowledge,
        cell: &Cell,
        planned: &PlannedRun,
        result: Option<(&RunLine, &Observed)>,
    );

    /// The screener for the crash states of the source's recordings.
    fn screener(&self) -> Option<Arc<Screener>> {
        None
    }

    /// The source's items, if it has a worklist.
    fn rows(&mut self, _knowledge: &mut Knowledge, _cell: &Cell) -> Vec<Row> {
        Vec::new()
    }
}

/// What all sources share.
#[derive(Default)]
pub(super) struct Knowledge {
    /// What this and earlier searches have learned.
    pub learned: Learned,
    /// What all shards knew when the search began; empty without shards.
    pub inherited: Learned,
    /// The state of each worklist, by its name.
    pub lists: BTreeMap<String, ListState>,
    /// How many recordings this invocation has made.
    pub recordings_made: u64,
    /// The screener of each worklist, and how its items are split among the shards.
    pub screeners: BTreeMap<String, Arc<Screener>>,
    pub ownerships: BTreeMap<String, Arc<Ownership>>,
    /// The draws that this invocation avoids.
    pub invalid_draws: Vec<InvalidDraw>,
    /// Under which faults each failure has appeared.
    pub occurrences: FailureOccurrences,
}

/// What the workloads of one worklist share during a search. None of it is saved.
#[derive(Default)]
pub(super) struct ListState {
    /// The keys of the items that are being tried, each with whether it is a recording.
    pub taken: HashMap<String, bool, RandomState>,
    /// The time of the runs so far. A run counts with its expected time until it ends.
    pub spent: BTreeMap<Work, Duration>,
    /// The keys of the items that need a plan of their own, because it is unclear which of a chain has failed.
    pub alone: HashSet<String, RandomState>,
    /// Whether some pair of a step and a fault had yet to be tried with the default settings, at the last request.
    pub has_untried_pairs: bool,
}

/// The kinds of work that share the time of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Work {
    /// The items of the worklist, including its recordings. A recording ranks where its items would.
    Items,
    RandomPlans,
    /// The recordings and items of drawn variants.
    Values,
}

/// A worker's request for the plan of its next run.
pub(crate) struct PlanRequest<'a> {
    /// The cell of the run, and its position in the campaign.
    pub cell: &'a Cell,
    pub cell_index: usize,
    /// The round of the campaign, which selects the workload.
    pub round: u64,
    pub seed: u64,
    /// The time that the search has left.
    pub left: Duration,
    /// Whether this is the first run of its system, which is made even if it does not fit the time.
    pub is_first: bool,
}

/// The plan of a search's next run, with what the search means to test with it.
pub(crate) struct PlannedRun {
    pub generated: GeneratedPlan,
    /// The kind of work that the run's time is charged to.
    pub work: Work,
    /// Whether the run is a first recording with a short prelude.
    pub is_shared_recording: bool,
    /// Whether the system is meant to get more requests than it can serve.
    pub saturates: bool,
    /// How long the run probably takes.
    pub expected: Duration,
    /// Whether an earlier run of the plan was cut short. This one then gets the time for a verdict.
    pub was_cut: bool,
    /// The items that the run tries, and where they are in its plan.
    pub items: Option<(Vec<Item>, ItemPlan)>,
    /// The value of a drawn variant whose worklist has these items: `batch-limit=1`.
    pub value: Option<String>,
    /// The failed recovery that the run has to reproduce, if screening has added its item.
    pub goal: Option<RecoveryGoal>,
    /// Whether the run has reproduced that kind of recovery, once that is known.
    pub has_met_goal: Option<bool>,
    /// The copies of the victim's disk that the run makes for screening.
    pub capture: RefCell<Option<Capture>>,
}

impl Knowledge {
    /// What is learned, with the latest findings of screening.
    pub(super) fn snapshot(&self) -> Learned {
        let mut learned = self.learned.clone();
        for (name, screener) in &self.screeners {
            learned.worklists.entry(name.clone()).or_default().screening =
                screener.with_findings(|findings| findings.clone());
        }
        learned
    }

    /// Whether the run of an item failed only for causes that are known to appear without the item's fault. That never
    /// applies to an item from screening, whose crash state has already failed a node.
    pub(crate) fn is_blocked(&self, cell: &Cell, planned: &PlannedRun, episode: usize, line: &RunLine) -> bool {
        let Some((items, drawn)) = &planned.items else { return false };
        let faults = Faults::of(planned.plan(), items.get(episode), |id| drawn.faults[episode].contains(&id));
        planned.goal.is_none() && self.occurrences.have_occurred_without(&cell.system.name(), line, &faults)
    }

    /// Notes under which faults a run of a real system has failed, if it has.
    pub(crate) fn add_occurrence(&mut self, cell: &Cell, planned: &PlannedRun, line: &RunLine) {
        if cell.system.real().is_some() && line.mark == RunMark::Violation {
            let episode = line.item().and_then(|item| item.episode).unwrap_or(0);
            let item = planned.items.as_ref().and_then(|(items, _)| items.get(episode));
            // Of a chain, only the faults up to the end of the failed episode count.
            let shorter = shorter_chains(planned.plan(), episode);
            let plan = shorter.as_ref().map_or(planned.plan(), |[_, beginning]| &beginning.plan);
            self.occurrences.add(&cell.system.name(), line, &Faults::of(plan, item, |_| true));
        }
    }

    /// What random plans have shown about a cell's system.
    pub(super) fn memory(&mut self, cell: &Cell) -> &mut Memory {
        self.learned.systems.entry(memory_name(cell)).or_default()
    }
}

impl PlannedRun {
    pub(super) fn new(generated: GeneratedPlan, overhead: Duration) -> Self {
        Self {
            expected: Duration::from_micros(generated.plan.length_us) + overhead,
            generated,
            work: Work::RandomPlans,
            is_shared_recording: false,
            saturates: false,
            was_cut: false,
            items: None,
            value: None,
            goal: None,
            has_met_goal: None,
            capture: RefCell::new(None),
        }
    }

    pub(crate) fn plan(&self) -> &Plan {
        &self.generated.plan
    }

    /// Takes the copies of the victim's disk that the run has made.
    pub(super) fn take_recording(&self, cell: &Cell) -> Option<CapturedRun> {
        let (items, _) = self.items.as_ref()?;
        Some(CapturedRun::new(
            items[0].clone(),
            cell.settings(),
            Plan::clone(self.plan()),
            self.capture.take()?.captured?,
        ))
    }

    /// Finds out whether the run has brought about the kind of recovery that it was for.
    pub(crate) fn check_goal(&mut self, cell: &Cell, screener: &Screener, context: &ScreeningContext<'_>) {
        if let Some(goal) = &self.goal {
            self.has_met_goal = self
                .take_recording(cell)
                .map_or(Some(false), |run| screener.is_of_kind(&run, &goal.state, goal.id, context));
        }
    }

    /// Whether the run is work that a system's first workload does on behalf of all.
    pub(crate) fn is_for_all_workloads(&self) -> bool {
        let is_of_calls = self.items.as_ref().is_some_and(|(items, _)| items[0].is_of_calls());
        (self.is_shared_recording || self.work == Work::Values) && !is_of_calls
    }

    /// Whether this is the first full run for a failed recovery, which the deadline does not cut short.
    pub(crate) fn is_owed(&self) -> bool {
        self.goal.as_ref().is_some_and(RecoveryGoal::is_owed)
    }

    /// The run's item, for the journal. For a chain, it is the item in whose episode a violation showed, or else the
    /// first.
    pub(super) fn item(&self, observed: Option<&Observed>) -> Option<RunItem> {
        let (items, item_plan) = self.items.as_ref()?;
        let observed_chain = observed.filter(|_| items.len() > 1);
        // `harm_ns` is only set for a chain that has failed.
        let blamed =
            observed_chain.filter(|run| run.harm_ns.is_some()).map(|run| chains::blamed_episodes(item_plan, run));
        let episode = blamed.as_ref().map(|blamed| *blamed.end());
        let is_unclear = blamed.is_some_and(|blamed| blamed.start() < blamed.end());

        let item = &items[episode.unwrap_or(0)];
        let step = item.step().map_or(&item.text, |step| &step.event).clone();
        Some(RunItem {
            step: (!item.is_sweep() && !item.is_recording() && !is_unclear).then_some(step),
            is_blocked: false,
            situation: with_value(&item.situation, self.value.as_deref()),
            text: match (episode, items.len() - 1) {
                (None, more @ 1..) => format!("{}, and {more} more in a chain", item.text),
                _ if is_unclear => format!("{}, or an earlier item of its chain", item.text),
                _ => item.text.clone(),
            },
            episodes: observed_chain.map(|run| chains::episodes_played(item_plan, run)),
            episode,
        })
    }

    /// The moving average of how much longer than their plans runs take, with this run in it.
    pub(super) fn overhead(&self, so_far: Option<Duration>, line: &RunLine) -> Duration {
        let latest = Duration::from_millis(line.took_ms).saturating_sub(Duration::from_micros(self.plan().length_us));
        // A run that hangs says little about the next one.
        so_far.map_or(latest, |so_far| (3 * so_far + latest.min(4 * so_far + Duration::from_secs(4))) / 4)
    }
}

/// A situation, with the value of a drawn variant if it has one.
pub(super) fn with_value(situation: &str, value: Option<&str>) -> String {
    value.map_or(situation.to_owned(), |value| format!("{situation}, with {value}"))
}

/// The name of a cell's memory. It has no path and no program, so another version finds it.
pub(super) fn memory_name(cell: &Cell) -> String {
    let name = cell.system.name();
    let parts = name.rsplit('/').next().into_iter().chain(cell.system.bug()).chain(cell.system.served());
    parts.collect::<Vec<_>>().join(" ")
}

/// The name under which the progress of a cell is kept.
pub(super) fn progress_name(cells: &[Cell], cell: &Cell, planner: Option<&ItemPlanner>) -> String {
    // Another program is another build of the same system, unless one campaign has both.
    let has_other_program =
        cells.iter().any(|other| other.system.name() == cell.system.name() && other.program != cell.program);
    let program =
        cell.program.as_ref().filter(|_| has_other_program).map_or(String::new(), |program| format!(" ({program})"));
    let name = format!(
        "{}{program} under {}, {}",
        cell.system.name().rsplit('/').next().unwrap_or_default(),
        cell.fault_list(),
        cell.sizes()
    );
    // Each workload makes other remote calls, so a list of only those is not shared.
    if planner.is_some_and(ItemPlanner::has_only_calls) { format!("{name}, {}", cell.workloads[0]) } else { name }
}

/// Applies the settings of a cell to a plan. The search as a whole has to have each named fault, not each run.
pub(super) fn with_cell_settings(cell: &Cell, mut plan: Plan) -> Plan {
    let search = cell.search.as_ref().expect("the combination is searched");
    plan.topology = cell.topology;
    plan.limit_clients(search.concurrency.map(|clients| clients.of(cell.system.main_size(&plan.nodes))));
    plan.maelstrom |= search.table.maelstrom;
    plan.settle_us = search.table.settle.or(plan.settle_us);
    if let Some(profile) = search.table.disk {
        plan.surroundings.disk.get_or_insert_default().profile = profile;
    }
    plan.requested.retain(|_| cell.has_upgrade());
    plan
}
