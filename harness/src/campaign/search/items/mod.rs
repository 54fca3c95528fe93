//! The worklist of a real system as a source of plans: lists its items, draws a plan for the next chain of them, and
//! records their outcomes.
//!
//! `schedule.rs` calls `next` for a plan and `end` after its run. Each workload has its own [`Worklist`], but those
//! with the same `name` share their results and running items, which are in the search's [`Knowledge`].

mod inheritance;
#[cfg(test)]
mod known_bugs;
mod queue;
mod results;
mod schedule;
mod values;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use temblor_checkers::copies;
use temblor_workloads::draw::items::{ChainPosition, Item, ItemPlan, ItemPlanner};

use self::results::Miss;
use super::chains;
use super::failed_recoveries::{self, RecoveryGoal};
use super::learned::WorklistProgress;
use super::ownership::{Claim, Ownership};
use super::source::{
    Knowledge, ListState, PlanRequest, PlannedRun, Work, progress_name, with_cell_settings, with_value,
};
use crate::campaign::records::record::RunLine;
use crate::campaign::records::status::RunMark;
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::definition::Definition;
use crate::campaign::settings::search_settings::options;
use crate::campaign::settings::shard::Shard;
use crate::executor::processes::{self, Capture};
use crate::run::coverage::behaviours::Observed;
use crate::runner::sources::feedback::GeneratedPlan;
use crate::runner::sources::screening::{Findings, Screener};
use crate::runner::sources::worklist::{Entry, Expiry, Outcome, Results, Row, SearchContext, Urgency};
use crate::systems::needs::{can_serve_disks, leave_out_impossible};
use queue::{Queue, QueuedItem};
pub(super) use schedule::Schedule;
use values::DrawnValue;

/// The most items of a chain: at first, and once chains have worked. A longer one saves little more, and reports a
/// failure later.
const FIRST_CHAIN_LENGTH: usize = 4;
const CHAIN_LENGTH_MAX: usize = 16;
const CHAIN_TIME_MAX: Duration = Duration::from_secs(120);
/// How many plans are drawn for one request, if they are invalid or too long.
const DRAWS: usize = 6;
/// The promises that any stale read breaks.
const BROKEN_BY_STALE_READ: [&str; 2] = ["linearizable", "strict-serializable"];
/// Until a run has been timed, its waits are assumed to last this many times the system's patience. Those of a cluster
/// include elections.
const WAITS_OF_CLUSTER: u32 = 12;
const WAITS_OF_ONE_NODE: u32 = 3;

/// The worklist of one cell.
pub(super) struct Worklist {
    /// The key of its progress and its shared state in [`Knowledge`].
    name: String,
    /// The value of a drawn variant that its items have; `None` for the defaults.
    value: Option<DrawnValue>,
    /// The workload, build and search under which results are recorded.
    context: SearchContext,
    /// Lists the items, and draws their plans.
    planner: ItemPlanner,
    /// Says which items are this shard's.
    ownership: Arc<Ownership>,
    screener: Arc<Screener>,
    items: Vec<ListedItem>,
    /// What `items` was listed from: the numbers of recordings and of kinds of connection, and whether a first start
    /// had succeeded.
    listed_from: Option<(u64, usize, bool)>,
    /// The keys of the items whose cluster has failed to start.
    unstarted: BTreeSet<String>,
    /// How many items have been picked from the queue. Every other pick is random.
    picks: u64,
    /// The most items of the next chain. It falls if items miss their evidence in chains.
    chain_length: usize,
    /// How much longer than its plan the run of one item takes.
    overhead: Option<Duration>,
    /// How long an episode of a chain takes in all.
    episode_time: Option<Duration>,
}

/// An item of a worklist.
struct ListedItem {
    /// The item's key in the results, and when its result expires.
    entry: Entry,
    item: Item,
    /// Whether the item is this shard's work.
    claim: Claim,
    /// What the item has to bring about, if screening has added it.
    goal: Option<RecoveryGoal>,
}

/// Selects the items that the next plan may try.
type Wanted<'a> = &'a dyn Fn(&QueuedItem<'_>) -> bool;

/// The planner for a cell with a real system.
pub(super) fn planner(cell: &Cell) -> Result<ItemPlanner> {
    let mut setting = cell.system.setting(cell.nodes_of(0));
    let mut wishes = leave_out_impossible(&mut setting, &cell.plan_options(0)?);
    // The usual rate is one that a system keeps up for a whole run. Items have short bursts.
    if cell.search.as_ref().is_some_and(|search| search.varies_rate) {
        wishes.rate = wishes.rate.saturating_mul(2);
    }

    let mut planner = ItemPlanner::new(setting, wishes)?;
    let required = options(cell).require;
    let is_judged = |name: &str| {
        cell.system.promises(name) && required.as_ref().is_none_or(|names| names.iter().any(|listed| listed == name))
    };
    planner.judges_each_read = BROKEN_BY_STALE_READ.into_iter().any(is_judged);
    planner.compares_replicas = is_judged(copies::PROPERTY);
    planner.has_tests = cell.system.real().is_some_and(|real| real.description.has_tests());
    Ok(planner)
}

/// The key of an item in the results.
fn key(item: &Item) -> String {
    format!("{}: {}", item.situation, item.text)
}

/// The key of an item that may be for a kind of recovery. Such an item changes with each better example.
fn key_for(item: &Item, goal: Option<&RecoveryGoal>) -> String {
    goal.map_or_else(|| key(item), |goal| failed_recoveries::key(goal.id))
}

/// The time in seconds since 1970.
pub(super) fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

impl Worklist {
    /// The worklist of the cell at this position, in the search with this name; `None` if its settings leave no room
    /// for one.
    pub(super) fn of(
        definition: &Definition,
        cell_index: usize,
        shard: Shard,
        search: &str,
        knowledge: &mut Knowledge,
    ) -> Result<Option<Self>> {
        let cells = &definition.cells;
        let cell = &cells[cell_index];

        // An item decides when its fault comes, so the user must not have fixed the timing. It also needs feedback.
        let leaves_timing_open =
            cell.wishes.interval_us.is_none() && cell.wishes.requests.is_none() && !cell.has_upgrade();
        let uses_feedback = cell.search.as_ref().is_some_and(|search| search.table.feedback);
        if !leaves_timing_open || !uses_feedback {
            return Ok(None);
        }
        let Some(real) = &cell.launch.real else { return Ok(None) };

        let build = real.build();
        let mut planner = planner(cell)?;
        planner.has_disks = can_serve_disks();
        let has_own_list = planner.has_only_calls();
        let name = progress_name(cells, cell, Some(&planner));
        let context = SearchContext {
            workload: cell.workloads[0].to_owned(),
            build,
            search: search.to_owned(),
            is_first_workload: has_own_list || definition.workload_siblings(cell_index).first() == Some(&cell_index),
        };

        // The workloads of a system share its screener and its split among the shards.
        if !knowledge.screeners.contains_key(&name) {
            let share = inheritance::share(definition, cell, shard);
            let progress = knowledge.learned.worklists.entry(name.clone()).or_default();
            knowledge.screeners.insert(name.clone(), Arc::new(Screener::new(&progress.screening, &context, now())));

            let inherited = knowledge.inherited.worklists.entry(name.clone()).or_default();
            knowledge
                .ownerships
                .insert(name.clone(), Arc::new(inheritance::ownership(cell, share, inherited, &context)?));
        }
        let ownership = Arc::clone(&knowledge.ownerships[&name]);
        let screener = Arc::clone(&knowledge.screeners[&name]);
        Ok(Some(Self::new(name, context, planner, ownership, screener)))
    }

    fn new(
        name: String,
        context: SearchContext,
        planner: ItemPlanner,
        ownership: Arc<Ownership>,
        screener: Arc<Screener>,
    ) -> Self {
        Self {
            name,
            value: None,
            context,
            planner,
            ownership,
            screener,
            items: Vec::new(),
            listed_from: None,
            unstarted: BTreeSet::new(),
            picks: 0,
            chain_length: FIRST_CHAIN_LENGTH,
            episode_time: None,
            overhead: None,
        }
    }

    /// The worklist of a drawn value beside this one. Its crash states are not screened, and one shard has all of it.
    fn for_value(&self, value: DrawnValue) -> Result<Self> {
        let mut planner = planner(&value.cell)?;
        planner.has_disks = self.planner.has_disks;
        let screener = Arc::new(Screener::new(&Findings::default(), &self.context, now()));
        let list = Self::new(
            with_value(&self.name, Some(&value.label)),
            self.context.clone(),
            planner,
            Arc::default(),
            screener,
        );
        Ok(Self { value: Some(value), ..list })
    }

    /// The name of this list's drawn value, such as `batch-limit=1`.
    fn label(&self) -> Option<&str> {
        self.value.as_ref().map(|value| value.label.as_str())
    }

    /// The list's recordings and results, which are saved for the next search.
    fn progress<'k>(&self, knowledge: &'k mut Knowledge) -> &'k mut WorklistProgress {
        knowledge.learned.worklists.entry(self.name.clone()).or_default()
    }

    /// The list's state in this search, which is not saved.
    fn state<'k>(&self, knowledge: &'k mut Knowledge) -> &'k mut ListState {
        knowledge.lists.entry(self.name.clone()).or_default()
    }

    /// Lists the items again, if the search has learned something that changes them.
    fn refresh(&mut self, knowledge: &mut Knowledge, cell: &Cell) {
        self.planner.has_first_start = knowledge.memory(cell).start_us().is_some();
        let connections = Vec::from_iter(knowledge.memory(cell).connections.iter().cloned());
        let inputs = (knowledge.recordings_made, connections.len(), self.planner.has_first_start);
        self.planner.set_connections(connections);

        // Create the list's entries in `knowledge`, if they are missing.
        self.progress(knowledge);
        self.state(knowledge);
        let progress = &knowledge.learned.worklists[&self.name];

        // The items for failed recoveries change with each screened state, so they are always listed anew.
        self.items.retain(|listed| listed.goal.is_none());
        Arc::clone(&self.screener).with_findings(|findings| {
            if self.listed_from.replace(inputs) != Some(inputs) {
                // The files of an earlier build keep their items until they are recorded again.
                self.planner.disks = progress.screening.disks.clone();
                self.planner.disks.extend(findings.disks.clone());
                let recordings = progress
                    .recordings
                    .iter()
                    .map(|(name, recording)| (name.clone(), recording.steps.clone()))
                    .collect();
                let mut items = self.planner.list(&recordings);
                if let Some(value) = &self.value {
                    value.keep_new(&mut items, &recordings, &knowledge.learned);
                }
                self.ownership.break_ties(&mut items);
                self.items = items.into_iter().map(|item| self.listed_item(item, progress, findings)).collect();
            }

            let items = self.items.iter().map(|listed| &listed.item);
            let recordings = Vec::from_iter(items.filter(|item| item.is_recording()));
            for (item, goal) in failed_recoveries::items(findings, &progress.results, &self.planner, &recordings) {
                let entry = Entry { key: failed_recoveries::key(goal.id), expiry: Expiry::NewBuild };
                let claim = if self.ownership.owns_failed_recovery(goal.id) { Claim::Own } else { Claim::OtherShare };
                self.items.push(ListedItem { entry, item, claim, goal: Some(goal) });
            }
        });
    }

    /// What has to be kept of the victim's disk in the run of an item.
    fn capture(&self, item: &Item, goal: Option<&RecoveryGoal>, drawn: &ItemPlan) -> Option<Capture> {
        if goal.is_some() {
            // For a failed recovery, keep the files after the item's fault, to check which state it has left.
            return Some(Capture::new(processes::Wanted::AfterFault(drawn.faults[0][0])));
        }

        // For the first recording of a situation, keep all crash points, to screen them.
        let wanted = processes::Wanted::Points {
            victim: drawn.victim.clone(),
            scenes: drawn.scenes.clone(),
            from_start: drawn.counts_from_start,
        };
        (item.is_recording() && !item.is_of_calls() && self.value.is_none() && self.screener.wants(&item.situation))
            .then(|| Capture::new(wanted))
    }

    /// Gives an item its key, its expiry and its owner.
    fn listed_item(&self, item: Item, progress: &WorklistProgress, findings: &Findings) -> ListedItem {
        let lacks_states = self.planner.has_disks
            && self.value.is_none()
            && progress.recordings.contains_key(&item.situation)
            && findings.lacks(&item.situation);
        // Tests and clients change more often than their build shows, and crash states are not saved.
        let expires_with_search =
            item.is_sweep() || item.is_of_connection() || item.is_recording() && (item.is_of_calls() || lacks_states);
        let expiry = if expires_with_search { Expiry::NewSearch } else { Expiry::NewBuild };
        let key = key(&item);
        let claim = self.ownership.claim(&item, &key);
        ListedItem { entry: Entry { key, expiry }, item, claim, goal: None }
    }

    /// How long the shortest run of an item probably takes.
    fn shortest(&self, cell: &Cell) -> Duration {
        let patience = Duration::from_micros(cell.system.real().map_or(0, |real| real.description.model.patience));
        let waits = if *cell.nodes.start() > 1 { WAITS_OF_CLUSTER } else { WAITS_OF_ONE_NODE };
        self.overhead.unwrap_or(Duration::from_secs(1) + patience * waits)
    }

    /// Whether one of the list's recordings is running.
    fn is_recording(&self, knowledge: &Knowledge) -> bool {
        knowledge.lists.get(&self.name).is_some_and(|list| list.taken.values().any(|is_recording| *is_recording))
    }

    /// The situations whose recordings have failed. Their items would fail too, and waste the rest of a chain.
    fn failing_situations(&self, results: &Results) -> BTreeSet<&str> {
        let has_failed = |key: &str| results.outcome(key, &self.context.build) == (Outcome::Failed, false);
        let failed = self.items.iter().filter(|listed| listed.item.is_recording() && has_failed(&listed.entry.key));
        failed.map(|listed| listed.item.situation.as_str()).collect()
    }

    /// The items that may run now.
    fn queue(&self, knowledge: &Knowledge, seed: u64) -> Queue<'_> {
        let results = &knowledge.learned.worklists[&self.name].results;
        let ListState { taken, alone, .. } = &knowledge.lists[&self.name];
        let mut queue = Queue::new(self.picks, seed);
        queue.has_other_requests = !self.context.is_first_workload;
        let failing = self.failing_situations(results);
        for (list_index, ListedItem { entry, item, claim, goal }) in self.items.iter().enumerate() {
            let urgency = results.urgency(entry, &self.context).filter(|_| !taken.contains_key(&entry.key));
            queue.count(item, urgency);

            let urgency = match (urgency, goal) {
                (Some(urgency), Some(goal)) if goal.is_open && *claim == Claim::Own => urgency.min(Urgency::Untried),
                // A sweep is a plain fault without a step. Random plans repeat those, so the worklist doesn't.
                (Some(urgency), None) if urgency <= Urgency::Missed || !item.is_sweep() => urgency,
                _ => continue,
            };

            // An item runs alone if it was missed before, or if it might spoil a chain.
            let has_failing_situation = !item.is_sweep() && failing.contains(&*item.situation);
            let is_alone = urgency == Urgency::Missed || has_failing_situation || alone.contains(&entry.key);
            let position = if is_alone { ChainPosition::Alone } else { item.position };
            let tries = if urgency >= Urgency::Missed { results.tries(&entry.key, &self.context) } else { 0 };
            queue.waiting.push(QueuedItem {
                list_index,
                item,
                claim: *claim,
                goal: goal.as_ref(),
                urgency,
                tries,
                position,
            });
        }

        // A recording brings new items, which are better than any repetition.
        if self.is_recording(knowledge) {
            queue.waiting.retain(|queued| queued.is_open() && queued.claim == Claim::Own);
        } else {
            queue.keep_most_needed();
        }
        queue
    }

    /// The plan for the next of the wanted items that fit the time.
    fn next(&mut self, knowledge: &mut Knowledge, request: &PlanRequest<'_>, wanted: Wanted<'_>) -> Option<PlannedRun> {
        self.refresh(knowledge, request.cell);
        let episode_time = self.episode_time.unwrap_or(self.shortest(request.cell));
        // A chain that the deadline cuts short has no verdict on any of its items.
        let episodes_that_fit = (request.left / 2).min(CHAIN_TIME_MAX).div_duration_f64(episode_time) as usize;

        let mut queue = self.queue(knowledge, request.seed);
        self.state(knowledge).has_untried_pairs = self.value.is_none() && queue.has_untried_pairs();
        queue.keep(wanted);

        // Take chains until one has a plan that fits the time. If a chain has no plan, its first item is tried alone.
        for _ in 0..DRAWS {
            let chain = queue.take_chain(self.chain_length.min(episodes_that_fit));
            let first = chain.first()?;
            let Some(mut planned) =
                self.draw(knowledge, request, &chain).or_else(|| self.draw(knowledge, request, &chain[..1]))
            else {
                self.record_miss(knowledge, first.item, first.goal, Miss::NoPlan);
                continue;
            };
            let (items, _) = planned.items.as_ref().expect("it was drawn for items");
            planned.expected =
                planned.expected.max(episode_time * (items.len() as u32 - 1) + self.shortest(request.cell));

            // The run for a failed recovery ends early if it fails. The first such run may also end after the deadline.
            let goal = planned.goal.as_ref();
            let may_overrun = goal.is_some_and(|goal| goal.is_owed() || goal.is_urgent && !request.left.is_zero());
            if planned.expected * 5 / 4 <= request.left || request.is_first || may_overrun {
                let taken = items.iter().map(|item| (key_for(item, goal), item.is_recording()));
                self.state(knowledge).taken.extend(taken);
                self.picks = queue.picks;
                return Some(planned);
            }
        }
        None
    }

    /// The plan of a chain; `None` if the model does not allow it.
    fn draw(
        &self,
        knowledge: &mut Knowledge,
        request: &PlanRequest<'_>,
        chain: &[QueuedItem<'_>],
    ) -> Option<PlannedRun> {
        let QueuedItem { item, goal, urgency, .. } = chain[0];
        // Only a repetition gets other requests than the recording had.
        let is_varied = urgency >= Urgency::Repeated || item.is_of_calls() || item.is_of_connection();
        let round = if is_varied { self.progress(knowledge).results.tries(&key(item), &self.context) } else { 0 };
        let items = Vec::from_iter(chain.iter().map(|queued| queued.item.clone()));
        let mut drawn = self.planner.draw(&items, round, request.seed)?;

        let mut plan = std::mem::take(&mut drawn.plan);
        plan.surroundings.disk = plan.surroundings.disk.map(|disk| request.cell.system.described_disk(disk));
        let cell = self.value.as_ref().map_or(request.cell, |value| &value.cell);
        plan.over = cell.system.real().and_then(|real| real.description.selection_of_item(request.seed).to_text());
        Some(PlannedRun {
            work: if self.value.is_some() { Work::Values } else { Work::Items },
            is_shared_recording: chain[0].is_shared_recording(),
            capture: self.capture(item, goal, &drawn).into(),
            goal: goal.cloned(),
            items: Some((items, drawn)),
            value: self.label().map(str::to_owned),
            was_cut: urgency == Urgency::Unfinished,
            ..PlannedRun::new(GeneratedPlan::new(with_cell_settings(cell, plan), Vec::new()), self.shortest(cell))
        })
    }

    /// Records the end of a run, which has no `result` if it was cut short.
    fn end(
        &mut self,
        knowledge: &mut Knowledge,
        cell: &Cell,
        planned: &PlannedRun,
        result: Option<(&RunLine, &Observed)>,
    ) {
        let Some((items, drawn)) = &planned.items else { return };
        let goal = planned.goal.as_ref();
        let has_failed_start = result.is_some_and(|(line, _)| line.outcome().never_started());
        let taken = &mut self.state(knowledge).taken;
        for (position, item) in items.iter().enumerate() {
            let key = key_for(item, goal);
            taken.remove(&key);
            // An item whose cluster fails to start twice may be the cause itself. It stays taken, so that this search
            // doesn't try it again.
            if has_failed_start && position == 0 && !self.unstarted.insert(key.clone()) {
                taken.insert(key, false);
            }
        }

        let Some((line, observed)) = result.filter(|_| !has_failed_start) else {
            for item in items {
                self.record(knowledge, item, goal, Outcome::NotTried);
            }
            return;
        };

        // Update the estimates of time, unless the run has failed and so waited longer than usual.
        match chains::episodes_played(drawn, observed) {
            _ if line.mark == RunMark::Violation => {}
            _ if items.len() == 1 => self.overhead = Some(planned.overhead(self.overhead, line)),
            played => {
                let latest = Duration::from_millis(line.took_ms) / played as u32;
                self.episode_time =
                    Some(self.episode_time.map_or(latest, |so_far| (3 * so_far + latest.min(2 * so_far)) / 4));
            }
        }
        self.record_run(knowledge, cell, planned, line, observed);
    }

    /// The items with their outcomes, for the report.
    fn rows(&mut self, knowledge: &mut Knowledge, cell: &Cell) -> Vec<Row> {
        self.refresh(knowledge, cell);
        let results = &self.progress(knowledge).results;
        // The items of a value are listed with those of the defaults.
        let system = self.name.strip_suffix(&with_value("", self.label())).unwrap_or(&self.name);
        let row = |ListedItem { entry, item, .. }: &ListedItem| {
            let (outcome, old) = results.outcome(&entry.key, &self.context.build);
            Row {
                system: system.to_owned(),
                situation: with_value(&item.situation, self.label()),
                fault: item.fault.to_owned(),
                item: item.text.clone(),
                outcome,
                old,
                classes: if self.value.is_none() { item.classes.clone() } else { Vec::new() },
                reason: results.reason(&entry.key).filter(|_| outcome == Outcome::NotMet),
            }
        };
        self.items.iter().map(row).collect()
    }
}
