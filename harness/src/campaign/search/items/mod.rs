//! The worklist of a real system as a source of plans.

mod queue;
mod results;
mod values;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use temblor_workloads::draw::items::{Item, ItemPlan, ItemPlanner};

use self::results::Miss;
use super::learned::Progress;
use super::source::{Chosen, Knowledge, Part, Source, Turn, finished, progress_name, with_value};
use super::suspects::{self, Goal};
use crate::campaign::records::record::RunLine;
use crate::campaign::records::status::RunMark;
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::definition::Definition;
use crate::campaign::settings::shard::Shard;
use crate::executor::processes::{Capture, Wanted};
use crate::run::coverage::behaviours::Observed;
use crate::runner::sources::feedback::Choice;
use crate::runner::sources::screening::{Findings, Screener};
use crate::runner::sources::worklist::{Context, Entry, Expiry, Outcome, Row, Urgency};
use crate::systems::needs::{can_serve_disks, leave_out_impossible};
use queue::Queued;
use values::DrawnValue;
pub(super) use values::ValueLists;

/// The most faults in one plan of the sweep.
const BATCH: usize = 6;
/// What a recording adds to its rank under a workload that is not the first. The steps are much the same.
const OTHER_WORKLOAD: u32 = 16;
/// Until a run has been timed, its waits are taken to last so many times the patience. Those of a cluster include elections.
const WAITS_OF_CLUSTER: u32 = 12;
const WAITS_OF_ONE_NODE: u32 = 3;

/// The worklist of one combination.
pub(super) struct Worklist {
    name: String,
    /// The value of a drawn variant that its items have; `None` for the defaults.
    value: Option<DrawnValue>,
    /// Whether the random plans of its combination send background requests.
    has_background: bool,
    context: Context,
    planner: ItemPlanner,
    part: Part,
    screener: Arc<Screener>,
    items: Vec<(Entry, Item)>,
    /// Those of the last items, which screening has added.
    goals: Vec<Goal>,
    /// What they were listed from: the number of recordings, and whether a first start had succeeded.
    listed: Option<(u64, bool)>,
    /// The items that need a plan of their own, because one with several has failed.
    alone: BTreeSet<String>,
    /// The keys of the items whose cluster has failed to start.
    unstarted: BTreeSet<String>,
    turns: u64,
    spent_on_items: Duration,
    spent_on_others: Duration,
    overhead: Option<Duration>,
}

/// The planner for a combination with a real system.
pub(super) fn planner(cell: &Cell) -> Result<ItemPlanner> {
    let mut setting = cell.system.setting(cell.nodes_of(0));
    let mut wishes = cell.wishes_of(0)?;
    if cell.faults.iter().any(|name| name.starts_with("all")) {
        leave_out_impossible(&mut setting);
    }
    // The usual rate is one that a system keeps up for a whole run. Items have short bursts.
    if cell.system.search.as_ref().is_some_and(|search| search.varies_rate) {
        wishes.rate = wishes.rate.saturating_mul(2);
    }
    Ok(ItemPlanner::new(setting, wishes)?)
}

fn key(item: &Item) -> String {
    format!("{}: {}", item.situation, item.text)
}

/// The key of an item that may be for a kind of recovery. Such an item changes with each better example.
fn key_for(item: &Item, goal: Option<&Goal>) -> String {
    goal.map_or_else(|| key(item), |goal| suspects::key(goal.id))
}

pub(super) fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

impl Worklist {
    /// The worklist of the combination at this position, in the search with this name; `None` if its settings leave no room for one.
    pub fn of(
        definition: &Definition,
        at: usize,
        shard: Shard,
        search: &str,
        known: &mut Knowledge,
    ) -> Result<Option<Self>> {
        let cells = &definition.cells;
        let cell = &cells[at];
        let is_free = cell.wishes.interval_us.is_none() && cell.wishes.requests.is_none() && !cell.has_upgrade();
        let learns = cell.system.search.as_ref().is_some_and(|search| search.table.feedback);
        if !is_free || !learns {
            return Ok(None);
        }
        let Some(real) = &cell.launch.real else { return Ok(None) };
        let build = real.build();
        let mut planner = planner(cell)?;
        planner.has_disks = can_serve_disks();
        let is_apart = planner.has_only_calls();
        let name = progress_name(cells, cell, Some(&planner));
        let earlier = &known.learned.worklists.entry(name.clone()).or_default().screening;
        let screener =
            known.screeners.entry(name.clone()).or_insert_with(|| Arc::new(Screener::new(earlier, &build, now())));
        let context = Context {
            workload: cell.workloads[0].to_owned(),
            build,
            search: search.to_owned(),
            is_first_workload: is_apart || definition.workloads_beside(at, shard).first() == Some(&at),
        };
        let has_background = real.description.sends_background_in_searches();
        let part = Part::of(shard, at, cells.len());
        Ok(Some(Self { has_background, ..Self::new(name, context, planner, part, Arc::clone(screener)) }))
    }

    fn new(name: String, context: Context, planner: ItemPlanner, part: Part, screener: Arc<Screener>) -> Self {
        Self {
            name,
            value: None,
            has_background: false,
            context,
            planner,
            part,
            screener,
            goals: Vec::new(),
            items: Vec::new(),
            listed: None,
            alone: BTreeSet::new(),
            unstarted: BTreeSet::new(),
            turns: 0,
            spent_on_items: Duration::ZERO,
            spent_on_others: Duration::ZERO,
            overhead: None,
        }
    }

    /// The worklist of a drawn value beside this one. Its crash states are not screened.
    fn for_value(&self, value: DrawnValue) -> Result<Self> {
        let mut planner = planner(&value.cell)?;
        planner.has_disks = self.planner.has_disks;
        let screener = Arc::new(Screener::new(&Findings::default(), &self.context.build, now()));
        let list =
            Self::new(with_value(&self.name, Some(&value.label)), self.context.clone(), planner, self.part, screener);
        Ok(Self { value: Some(value), has_background: self.has_background, ..list })
    }

    fn label(&self) -> Option<&str> {
        self.value.as_ref().map(|value| value.label.as_str())
    }

    fn progress<'k>(&self, known: &'k mut Knowledge) -> &'k mut Progress {
        known.learned.worklists.entry(self.name.clone()).or_default()
    }

    /// Lists the items again, if there is news.
    fn refresh(&mut self, known: &mut Knowledge, cell: &Cell) {
        self.planner.has_first_start = known.memory(cell).start_us().is_some();
        let state = (known.recorded, self.planner.has_first_start);
        self.progress(known);
        let progress = &known.learned.worklists[&self.name];
        self.items.truncate(self.items.len() - std::mem::take(&mut self.goals).len());
        Arc::clone(&self.screener).with_findings(|findings| {
            if self.listed.replace(state) != Some(state) || self.planner.screened != findings.screened() {
                self.planner.screened = findings.screened();
                // The files of an earlier build keep their items until they are recorded again.
                self.planner.disks = progress.screening.disks.clone();
                self.planner.disks.extend(findings.disks.clone());
                let recordings =
                    progress.recordings.iter().map(|(name, of)| (name.clone(), of.steps.clone())).collect();
                let mut items = self.planner.list(&recordings);
                self.value.iter().for_each(|value| value.keep_new(&mut items, &recordings, &known.learned));
                self.items = items.into_iter().map(|item| (self.entry(&item, progress, findings), item)).collect();
            }
            let recordings = Vec::from_iter(self.items.iter().map(|(_, item)| item).filter(|item| item.is_recording()));
            for (item, goal) in suspects::items(findings, &progress.results, &self.planner, &recordings) {
                let entry =
                    Entry { key: suspects::key(goal.id), rank: item.rank, expiry: Expiry::NewBuild, is_own: true };
                self.items.push((entry, item));
                self.goals.push(goal);
            }
        });
    }

    /// The goal of the item at this position, if screening has added it.
    fn goal(&self, at: usize) -> Option<&Goal> {
        self.goals.get((at + self.goals.len()).checked_sub(self.items.len())?)
    }

    /// What has to be kept of the victim's disk in the run of the item at this position.
    fn capture(&self, at: usize, drawn: &ItemPlan) -> Option<Capture> {
        let (_, item) = &self.items[at];
        if self.goal(at).is_some() {
            return Some(Capture::new(Wanted::AfterFault(drawn.faults[0][0])));
        }
        let wanted = Wanted::Points {
            victim: drawn.victim.clone(),
            scenes: drawn.scenes.clone(),
            from_start: drawn.counts_from_start,
        };
        (item.is_recording() && !item.is_of_calls() && self.value.is_none() && self.screener.wants(&item.situation))
            .then(|| Capture::new(wanted))
    }

    fn entry(&self, item: &Item, progress: &Progress, findings: &Findings) -> Entry {
        let records_steps = item.is_recording() && !item.is_of_calls();
        let lacks_states = self.planner.has_disks
            && self.value.is_none()
            && progress.recordings.contains_key(&item.situation)
            && findings.lacks(&item.situation);
        let expiry = if records_steps && !lacks_states {
            Expiry::NewBuild
        } else if item.is_sweep() || item.is_recording() {
            // Tests and clients change more often than their build shows, and crash states are not saved.
            Expiry::NewSearch
        } else {
            Expiry::Never
        };
        let mut rank = item.rank;
        if records_steps && !self.context.is_first_workload {
            rank += OTHER_WORKLOAD;
        }
        let key = key(item);
        // Every shard needs the recordings.
        let is_own = item.is_recording() || self.part.has(&key);
        Entry { key, rank, expiry, is_own }
    }

    /// The item at this position, and the queued ones that can share its plan.
    fn batch(&self, at: usize, queue: &[Queued]) -> Vec<Item> {
        let (first_entry, first) = &self.items[at];
        let mut batch = vec![first.clone()];
        if self.alone.contains(&first_entry.key) {
            return batch;
        }
        for queued in queue {
            let (entry, item) = &self.items[queued.at];
            let fits = entry.key != first_entry.key && first.combines_with(item) && !self.alone.contains(&entry.key);
            if fits && batch.len() < BATCH {
                batch.push(item.clone());
            }
        }
        batch
    }

    fn spent_on(&mut self, chosen: &Chosen) -> &mut Duration {
        if chosen.items.is_some() { &mut self.spent_on_items } else { &mut self.spent_on_others }
    }
}

impl Source for Worklist {
    fn shortest(&self, cell: &Cell) -> Duration {
        let patience = Duration::from_micros(cell.system.real().map_or(0, |real| real.description.model.patience));
        let waits = if *cell.nodes.start() > 1 { WAITS_OF_CLUSTER } else { WAITS_OF_ONE_NODE };
        self.overhead.unwrap_or(Duration::from_secs(1) + patience * waits)
    }

    fn next(&mut self, known: &mut Knowledge, turn: &Turn<'_>) -> Result<Option<Chosen>> {
        // A short random plan gives the first verdict.
        if turn.is_first && !self.planner.has_only_calls() {
            return Ok(None);
        }
        self.refresh(known, turn.cell);
        known.taken.entry(self.name.clone()).or_default();
        let queue = self.queue(known);
        // The items before a suspect may not fit any more.
        let suspects = queue.iter().skip(BATCH).filter(|queued| self.goal(queued.at).is_some_and(Goal::is_owed));
        for queued in Vec::from_iter(queue.iter().take(BATCH).chain(suspects)) {
            if self.yields(queued, turn) {
                break;
            }
            let Queued { urgency, at, .. } = *queued;
            let (entry, _) = &self.items[at];
            let items = self.batch(at, &queue);
            let goal = self.goal(at).cloned();
            let results = &self.progress(known).results;
            let round = if urgency == Urgency::Untried && !items[0].is_of_calls() || goal.is_some() {
                0
            } else {
                results.tries(&entry.key, &self.context)
            };
            let Some(mut drawn) = self.planner.draw(&items, round, turn.seed) else {
                self.record_miss(known, &items[0], goal.as_ref(), Miss::NoPlan);
                continue;
            };
            let mut plan = std::mem::take(&mut drawn.plan);
            plan.surroundings.disk = plan.surroundings.disk.map(|disk| turn.cell.system.described_disk(disk));
            let cell = self.value.as_ref().map_or(turn.cell, |value| &value.cell);
            plan.over = cell.system.real().and_then(|real| real.description.selection_of_item(turn.seed).to_text());
            let chosen = Chosen::new(Choice::new(finished(cell, plan), Vec::new()), self.shortest(cell));
            // A suspect fails early if it does. Its first run may also end after the deadline.
            let may_overrun =
                goal.as_ref().is_some_and(|goal| goal.is_owed() || goal.is_urgent && !turn.left.is_zero());
            if chosen.expected * 5 / 4 <= turn.left || turn.is_first || may_overrun {
                let taken =
                    items.iter().map(|item| (key_for(item, goal.as_ref()), item.is_recording().then_some(entry.rank)));
                known.taken.entry(self.name.clone()).or_default().extend(taken);
                self.turns += 1;
                return Ok(Some(Chosen {
                    capture: self.capture(at, &drawn).into(),
                    goal,
                    items: Some((items, drawn)),
                    value: self.label().map(str::to_owned),
                    was_cut: urgency == Urgency::Unfinished,
                    ..chosen
                }));
            }
        }
        Ok(None)
    }

    fn screener(&self) -> Option<Arc<Screener>> {
        Some(Arc::clone(&self.screener))
    }

    fn holds_back(&self, known: &Knowledge) -> bool {
        self.planner.has_only_calls()
            && known.taken.get(&self.name).is_some_and(|taken| taken.values().any(Option::is_some))
    }

    fn owes_run(&mut self, known: &mut Knowledge, cell: &Cell) -> bool {
        self.refresh(known, cell);
        known.taken.entry(self.name.clone()).or_default();
        self.queue(known).iter().any(|queued| self.goal(queued.at).is_some_and(Goal::is_owed))
    }

    fn begin(&mut self, chosen: &Chosen) {
        *self.spent_on(chosen) += chosen.expected;
    }

    fn end(&mut self, known: &mut Knowledge, cell: &Cell, chosen: &Chosen, result: Option<(&RunLine, &Observed)>) {
        *self.spent_on(chosen) -= chosen.expected;
        let took = Duration::from_millis(result.map_or(0, |(line, _)| line.took_ms));
        *self.spent_on(chosen) += took;
        self.screener.count_run(took);
        let goal = chosen.goal.as_ref();
        let Some((items, _)) = chosen.items.as_ref().filter(|_| chosen.value.as_deref() == self.label()) else {
            return;
        };
        let has_failed_start = result.is_some_and(|(line, _)| line.outcome().never_started());
        for item in items {
            let (taken, key) = (known.taken.entry(self.name.clone()).or_default(), key_for(item, goal));
            taken.remove(&key);
            // After its second failed start, an item stays taken for the rest of this search. Its own plan may be the cause.
            if has_failed_start && !self.unstarted.insert(key.clone()) {
                taken.insert(key, None);
            }
        }
        let Some((line, observed)) = result.filter(|_| !has_failed_start) else {
            for item in items {
                self.record(known, item, goal, Outcome::NotTried);
            }
            return;
        };
        if line.mark != RunMark::Violation {
            self.overhead = Some(chosen.overhead(self.overhead, line));
        } else if items.len() > 1 {
            // Nobody knows which of its faults is to blame.
            self.alone.extend(items.iter().map(key));
            return;
        }
        self.record_run(known, cell, chosen, line, observed);
    }

    fn rows(&mut self, known: &mut Knowledge, cell: &Cell) -> Vec<Row> {
        // The workloads share their items, so one of them has all.
        if !self.context.is_first_workload {
            return Vec::new();
        }
        self.refresh(known, cell);
        let results = &self.progress(known).results;
        // The items of a value are listed with those of the defaults.
        let system = self.name.strip_suffix(&with_value("", self.label())).unwrap_or(&self.name);
        let row = |(entry, item): &(Entry, Item)| {
            let (outcome, old) = results.outcome(&entry.key, &self.context.build);
            Row {
                system: system.to_owned(),
                situation: with_value(&item.situation, self.label()),
                fault: item.fault.to_owned(),
                item: item.text.clone(),
                outcome,
                old,
                reason: results.reason(&entry.key).filter(|_| outcome == Outcome::NotMet),
            }
        };
        self.items.iter().map(row).collect()
    }
}
