//! The worklist of a real system as a source of plans.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use temblor_workloads::draw::items::{Item, ItemPlan, ItemPlanner, Step};

use super::learned::{Progress, Recording};
use super::source::{Chosen, Knowledge, Part, Source, Turn, finished, progress_name};
use crate::campaign::records::record::RunLine;
use crate::campaign::records::status::RunMark;
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::definition::Definition;
use crate::campaign::settings::shard::Shard;
use crate::host::info;
use crate::host::sort::SortCold;
use crate::run::coverage::behaviours::Observed;
use crate::runner::sources::feedback::Choice;
use crate::runner::sources::worklist::{Context, Entry, Expiry, Outcome, Row, Urgency};
use crate::systems::needs::{can_serve_disks, leave_out_impossible};

/// Items get so many times the time of random plans, until all have been tried. Then both get the same.
const SHARE: u32 = 3;
/// Of so many turns, one is for the sweep and one for a result of an earlier build, while there are any. Once the basic and the
/// claimed faults are done, the sweep takes only half of its turns.
const TURNS: u64 = 6;
const OLD_RESULT_TURN: u64 = 2;
const SWEEP_TURN: u64 = 4;
/// Items up to this rank don't wait for random plans, which get their share later.
const FIRST: u32 = 7;
/// The most faults in one plan of the sweep.
const BATCH: usize = 6;
/// While a recording is under way, items wait that are so much less promising: it will bring better ones.
const LOOKAHEAD: u32 = 14;
/// What a recording adds to its rank under a workload that is not the first. The steps are much the same.
const OTHER_WORKLOAD: u32 = 16;
/// Until a run has been timed, its waits are taken to last so many times the patience. Those of a cluster include elections.
const WAITS_OF_CLUSTER: u32 = 12;
const WAITS_OF_ONE_NODE: u32 = 3;
/// With less time left than so many short runs take, a random plan may not fit any more.
const RUNS_FOR_RANDOM_PLAN: u32 = 3;

/// The groups of the queue, in the order in which they are taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    /// Its last run was cut short, which happens most to runs that fail.
    Unfinished,
    /// This turn is reserved for the sweep, or for a result of an earlier build. A long list would starve them otherwise.
    Reserved,
    Untried,
    /// Outside its turns, the sweep runs only if no aimed fault is left.
    Sweep,
    /// It has a result, or belongs to another shard.
    Rest,
}

/// An item that may run now. The fields are compared from top to bottom, and the least comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Queued {
    group: Group,
    urgency: Urgency,
    rank: u32,
    /// Its position in the list.
    at: usize,
}

/// The worklist of one combination.
pub(super) struct Worklist {
    name: String,
    context: Context,
    planner: ItemPlanner,
    part: Part,
    items: Vec<(Entry, Item)>,
    /// What they were listed from: the number of recordings, and whether a first start had succeeded.
    listed: Option<(u64, bool)>,
    /// The items that need a plan of their own, because one with several has failed.
    alone: BTreeSet<String>,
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

pub(super) fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

impl Worklist {
    /// The worklist of the combination at this position, in the search with this name; `None` if its settings leave no room for one.
    pub fn of(definition: &Definition, at: usize, shard: Shard, search: &str) -> Result<Option<Self>> {
        let cells = &definition.cells;
        let cell = &cells[at];
        let is_free = cell.wishes.interval_us.is_none() && cell.wishes.requests.is_none() && !cell.has_upgrade();
        let learns = cell.system.search.as_ref().is_some_and(|search| search.table.feedback);
        if !is_free || !learns {
            return Ok(None);
        }
        let Some(real) = &cell.launch.real else { return Ok(None) };
        let mut identity = real.identity();
        identity["programs"].as_array_mut().into_iter().flatten().for_each(|program| program["path"] = ().into());
        let build = info::hash(identity.to_string().as_bytes());
        let mut planner = planner(cell)?;
        planner.has_disks = can_serve_disks();
        let is_apart = planner.has_only_calls();
        Ok(Some(Self {
            name: progress_name(cells, cell, Some(&planner)),
            context: Context {
                workload: cell.workloads[0].to_owned(),
                build,
                search: search.to_owned(),
                is_first_workload: is_apart || definition.workloads_beside(at, shard).first() == Some(&at),
            },
            planner,
            part: Part::of(shard, at, cells.len()),
            items: Vec::new(),
            listed: None,
            alone: BTreeSet::new(),
            turns: 0,
            spent_on_items: Duration::ZERO,
            spent_on_others: Duration::ZERO,
            overhead: None,
        }))
    }

    fn progress<'k>(&self, known: &'k mut Knowledge) -> &'k mut Progress {
        known.learned.worklists.entry(self.name.clone()).or_default()
    }

    /// Lists the items again, if there is news.
    fn refresh(&mut self, known: &mut Knowledge, cell: &Cell) {
        self.planner.has_first_start = known.memory(cell).start_us().is_some();
        let state = (known.recorded, self.planner.has_first_start);
        if self.listed.replace(state) == Some(state) {
            return;
        }
        let recordings = self.progress(known).recordings.iter();
        let recordings = recordings.map(|(name, recording)| (name.clone(), recording.steps.clone())).collect();
        self.items = self.planner.list(&recordings).into_iter().map(|item| (self.entry(&item), item)).collect();
    }

    fn entry(&self, item: &Item) -> Entry {
        let records_steps = item.is_recording() && !item.is_of_calls();
        let expiry = if records_steps {
            Expiry::NewBuild
        } else if item.is_sweep() || item.is_recording() {
            // Tests and clients change more often than their build shows.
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

    /// The items that may run now, the next one first.
    fn queue(&self, known: &Knowledge) -> Vec<Queued> {
        let results = &known.learned.worklists[&self.name].results;
        let running = &known.taken[&self.name];
        let best_running_recording = running.values().flatten().min();
        let mut queue = Vec::new();
        for (at, (entry, item)) in self.items.iter().enumerate() {
            if running.contains_key(&entry.key) {
                continue;
            }
            let Some((urgency, rank)) = results.place(entry, &self.context) else { continue };
            let Some(group) = self.group(item, urgency) else { continue };
            let waits_for_recording = match group {
                Group::Untried => best_running_recording.is_some_and(|best| rank > best + LOOKAHEAD),
                Group::Rest => best_running_recording.is_some(),
                _ => false,
            };
            if !waits_for_recording {
                queue.push(Queued { group, urgency, rank, at });
            }
        }
        queue.sort_cold_by_key(|queued| *queued);
        queue
    }

    /// The group of an item in this turn; `None` for a plain fault that has been tried, since random plans repeat those.
    fn group(&self, item: &Item, urgency: Urgency) -> Option<Group> {
        let turn = self.turns % TURNS;
        let is_even_round = (self.turns / TURNS).is_multiple_of(2);
        let is_sweep_due = turn == SWEEP_TURN && (item.rank == 0 || is_even_round);
        match urgency {
            Urgency::Unfinished => Some(Group::Unfinished),
            Urgency::Untried if item.is_sweep() && is_sweep_due => Some(Group::Reserved),
            Urgency::Untried if item.is_sweep() => Some(Group::Sweep),
            Urgency::Untried => Some(Group::Untried),
            _ if item.is_sweep() => None,
            Urgency::Old if turn == OLD_RESULT_TURN => Some(Group::Reserved),
            _ => Some(Group::Rest),
        }
    }

    /// Whether an item leaves this turn to a random plan, because items have had their share of the time.
    fn yields(&self, queued: &Queued, turn: &Turn<'_>) -> bool {
        let (entry, _) = &self.items[queued.at];
        let is_near_end = turn.left <= RUNS_FOR_RANDOM_PLAN * self.shortest(turn.cell);
        if entry.rank <= FIRST || is_near_end {
            return false;
        }
        match queued.urgency {
            Urgency::Unfinished => false,
            Urgency::Untried | Urgency::Old if self.planner.has_only_calls() => false,
            Urgency::Untried | Urgency::Old => self.spent_on_items > SHARE * self.spent_on_others,
            Urgency::Repeated | Urgency::OfOtherShard => self.spent_on_items > self.spent_on_others,
        }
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

    /// What became of the item with these faults.
    fn outcome(faults: &[u32], line: &RunLine, observed: &Observed) -> Outcome {
        let has_effect = |id: &u32| observed.effective.contains(id) || observed.crashes.contains(&u64::from(*id));
        match line.mark {
            RunMark::Violation if faults.iter().all(has_effect) => Outcome::Failed,
            RunMark::Held if faults.iter().all(has_effect) => Outcome::Held,
            _ => Outcome::NotMet,
        }
    }

    /// Keeps the steps of a recording. Returns whether its situation has come about.
    fn keep_steps(&self, known: &mut Knowledge, item: &Item, drawn: &ItemPlan, observed: &Observed) -> bool {
        let seen = observed.steps.iter().filter(|step| step.node == drawn.victim && drawn.scenes.contains(&step.scene));
        let calls = observed.calls.iter().filter(|(scene, ..)| drawn.scenes.contains(scene));
        let steps = match item.is_of_calls() {
            true => Step::of_events(calls.map(|(_, event, times)| (0, &**event, *times))),
            false => Step::of_events(seen.map(|step| (step.at_us, &*step.event, step.times))),
        };
        let is_met = observed.scenes >= drawn.scenes.end
            && drawn.proof.is_none_or(|proof| steps.iter().any(|step| step.event == proof));
        if is_met {
            let recording = Recording { build: self.context.build.clone(), at: now(), steps };
            self.progress(known).recordings.entry(item.situation.clone()).or_default().unite(recording);
            known.recorded += 1;
        }
        is_met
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
        for queued in queue.iter().take(BATCH) {
            if self.yields(queued, turn) {
                break;
            }
            let Queued { urgency, at, .. } = *queued;
            let (entry, _) = &self.items[at];
            let items = self.batch(at, &queue);
            let results = &mut self.progress(known).results;
            let round = if urgency == Urgency::Untried { 0 } else { results.tries(&entry.key, &self.context) };
            let Some(mut drawn) = self.planner.draw(&items, round, turn.seed) else {
                results.record(&entry.key, &self.context, Outcome::NotMet, now());
                continue;
            };
            let mut plan = std::mem::take(&mut drawn.plan);
            plan.surroundings.disk = plan.surroundings.disk.map(|disk| turn.cell.system.described_disk(disk));
            let chosen = Chosen::new(Choice::new(finished(turn.cell, plan), Vec::new()), self.shortest(turn.cell));
            if chosen.expected * 5 / 4 <= turn.left || turn.is_first {
                let taken = items.iter().map(|item| (key(item), item.is_recording().then_some(entry.rank)));
                known.taken.entry(self.name.clone()).or_default().extend(taken);
                self.turns += 1;
                return Ok(Some(Chosen {
                    items: Some((items, drawn)),
                    was_cut: urgency == Urgency::Unfinished,
                    ..chosen
                }));
            }
        }
        Ok(None)
    }

    fn holds_back(&self, known: &Knowledge) -> bool {
        self.planner.has_only_calls()
            && known.taken.get(&self.name).is_some_and(|taken| taken.values().any(Option::is_some))
    }

    fn begin(&mut self, chosen: &Chosen) {
        *self.spent_on(chosen) += chosen.expected;
    }

    fn end(&mut self, known: &mut Knowledge, cell: &Cell, chosen: &Chosen, result: Option<(&RunLine, &Observed)>) {
        *self.spent_on(chosen) -= chosen.expected;
        *self.spent_on(chosen) += Duration::from_millis(result.map_or(0, |(line, _)| line.took_ms));
        let Some((items, drawn)) = &chosen.items else { return };
        for item in items {
            known.taken.entry(self.name.clone()).or_default().remove(&key(item));
        }
        let Some((line, observed)) = result else {
            for item in items {
                self.progress(known).results.record(&key(item), &self.context, Outcome::NotTried, now());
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
        for (item, faults) in items.iter().zip(&drawn.faults) {
            let mut outcome = Self::outcome(faults, line, observed);
            let shows_steps = outcome != Outcome::NotMet || line.mark == RunMark::Idle && faults.is_empty();
            if item.is_recording() && shows_steps {
                let is_met = self.keep_steps(known, item, drawn, observed);
                if item.is_of_calls() {
                    outcome = outcome.max(Outcome::Held);
                }
                if outcome == Outcome::Held && !is_met {
                    outcome = Outcome::NotMet;
                }
            }
            if let Some(step) = item.step() {
                known.memory(cell).count_aim(&step.event, outcome >= Outcome::Held);
            }
            self.progress(known).results.record(&key(item), &self.context, outcome, now());
        }
    }

    fn rows(&mut self, known: &mut Knowledge, cell: &Cell) -> Vec<Row> {
        // The workloads share their items, so one of them has all.
        if !self.context.is_first_workload {
            return Vec::new();
        }
        self.refresh(known, cell);
        let results = &self.progress(known).results;
        let row = |(entry, item): &(Entry, Item)| {
            let (outcome, old) = results.outcome(&entry.key, &self.context.build);
            Row {
                system: self.name.clone(),
                situation: item.situation.clone(),
                fault: item.fault.to_owned(),
                item: item.text.clone(),
                outcome,
                old,
            }
        };
        self.items.iter().map(row).collect()
    }
}
