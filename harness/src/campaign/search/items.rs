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
/// Items up to this rank don't wait for random plans, which get their share later.
const FIRST: u32 = 7;
/// The most faults in one plan of the sweep.
const BATCH: usize = 6;
/// While a recording is under way, items wait that are so much less promising: it will bring better ones.
const LOOKAHEAD: u32 = 14;
/// What a recording adds to its rank under a workload that is not the first. The steps are much the same.
const OTHER_WORKLOAD: u32 = 16;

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
    /// The time of its runs and of the others.
    spent: (Duration, Duration),
    overhead: Option<Duration>,
}

/// The planner for a combination with a real system.
pub(super) fn planner(cell: &Cell) -> Result<ItemPlanner> {
    let (mut setting, mut wishes) = (cell.system.setting(cell.nodes_of(0)), cell.wishes_of(0)?);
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
    /// That of the combination at this position, in the search with this name; `None` if its settings leave no room for one.
    pub fn of(definition: &Definition, at: usize, shard: Shard, search: &str) -> Result<Option<Self>> {
        let (cells, cell) = (&definition.cells, &definition.cells[at]);
        let is_free = cell.wishes.interval_us.is_none() && cell.wishes.requests.is_none() && !cell.has_upgrade();
        let learns = cell.system.search.as_ref().is_some_and(|search| search.table.feedback);
        let Some(real) = cell.launch.real.as_ref().filter(|_| is_free && learns) else { return Ok(None) };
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
            spent: Default::default(),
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
        let recordings =
            self.progress(known).recordings.iter().map(|(name, of)| (name.clone(), of.steps.clone())).collect();
        let entry = |item: &Item| {
            // Tests and clients change more often than their build shows.
            let expiry = if item.is_recording() && !item.is_of_calls() {
                Expiry::NewBuild
            } else if item.is_sweep() || item.is_recording() {
                Expiry::NewSearch
            } else {
                Expiry::Never
            };
            let rank = item.rank
                + if item.is_recording() && !item.is_of_calls() && !self.context.is_first_workload {
                    OTHER_WORKLOAD
                } else {
                    0
                };
            // Every shard needs the recordings.
            Entry { key: key(item), rank, expiry, is_own: item.is_recording() || self.part.has(&key(item)) }
        };
        self.items = self.planner.list(&recordings).into_iter().map(|item| (entry(&item), item)).collect();
    }

    /// The positions of the items that may run now, the next one first.
    fn queue(&self, known: &Knowledge) -> Vec<(Urgency, usize)> {
        let (results, taken) = (&known.learned.worklists[&self.name].results, &known.taken[&self.name]);
        let horizon = taken.values().flatten().min().map(|rank| (Urgency::Untried, rank + LOOKAHEAD));
        let mut queue = Vec::new();
        for (at, (entry, item)) in
            self.items.iter().enumerate().filter(|(_, (entry, _))| !taken.contains_key(&entry.key))
        {
            let Some(place @ (urgency, _)) = results.place(entry, &self.context) else { continue };
            let group = match (urgency, item.is_sweep(), self.turns % TURNS) {
                (Urgency::Unfinished, ..) => 0,
                (Urgency::Untried, true, 4) if entry.rank == 0 || self.turns % (2 * TURNS) < TURNS => 1,
                (Urgency::Old, false, 2) => 1,
                (Urgency::Untried, true, _) => 3,
                (_, true, _) => continue,
                _ if horizon.is_some_and(|horizon| place > horizon) => continue,
                (Urgency::Untried, ..) => 2,
                _ => 4,
            };
            queue.push((group, place, at));
        }
        queue.sort_cold_by_key(|place| *place);
        queue.into_iter().map(|(_, (urgency, _), at)| (urgency, at)).collect()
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
        self.overhead.unwrap_or(Duration::from_secs(1) + patience * if *cell.nodes.start() > 1 { 12 } else { 3 })
    }

    fn next(&mut self, known: &mut Knowledge, turn: &Turn<'_>) -> Result<Option<Chosen>> {
        // A short random plan gives the first verdict.
        if turn.is_first && !self.planner.has_only_calls() {
            return Ok(None);
        }
        self.refresh(known, turn.cell);
        known.taken.entry(self.name.clone()).or_default();
        let queue = self.queue(known);
        for &(urgency, at) in queue.iter().take(BATCH) {
            let has_had_its_share = (urgency >= Urgency::Repeated || !self.planner.has_only_calls())
                && self.spent.0 > self.spent.1 * if urgency < Urgency::Repeated { SHARE } else { 1 };
            let (entry, first) = &self.items[at];
            // Near the end a random plan may be too long.
            if has_had_its_share
                && urgency > Urgency::Unfinished
                && entry.rank > FIRST
                && turn.left > 3 * self.shortest(turn.cell)
            {
                break;
            }
            let combines = |(other, item): &&(Entry, Item)| {
                other.key != entry.key
                    && first.combines_with(item)
                    && !self.alone.contains(&entry.key)
                    && !self.alone.contains(&other.key)
            };
            let others = queue.iter().map(|(_, at)| &self.items[*at]).filter(combines).map(|(_, item)| item);
            let items = Vec::from_iter([first].into_iter().chain(others).take(BATCH).cloned());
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
        *if chosen.items.is_some() { &mut self.spent.0 } else { &mut self.spent.1 } += chosen.expected;
    }

    fn end(&mut self, known: &mut Knowledge, cell: &Cell, chosen: &Chosen, result: Option<(&RunLine, &Observed)>) {
        let spent = if chosen.items.is_some() { &mut self.spent.0 } else { &mut self.spent.1 };
        *spent = *spent - chosen.expected + Duration::from_millis(result.map_or(0, |(line, _)| line.took_ms));
        let Some((items, drawn)) = &chosen.items else { return };
        let finished = result.filter(|(line, _)| line.mark != RunMark::Violation);
        self.overhead = finished.map(|(line, _)| chosen.overhead(self.overhead, line)).or(self.overhead);
        for (item, faults) in items.iter().zip(&drawn.faults) {
            known.taken.entry(self.name.clone()).or_default().remove(&key(item));
            let mut outcome =
                result.map_or(Outcome::NotTried, |(line, observed)| Self::outcome(faults, line, observed));
            match result {
                // Nobody knows which of its faults is to blame.
                Some((line, _)) if items.len() > 1 && line.mark == RunMark::Violation => {
                    self.alone.insert(key(item));
                    continue;
                }
                Some((line, observed))
                    if item.is_recording()
                        && (outcome != Outcome::NotMet || line.mark == RunMark::Idle && faults.is_empty()) =>
                {
                    let is_met = self.keep_steps(known, item, drawn, observed);
                    outcome = if item.is_of_calls() { outcome.max(Outcome::Held) } else { outcome };
                    outcome = if outcome == Outcome::Held && !is_met { Outcome::NotMet } else { outcome };
                }
                _ => {}
            }
            if let Some(step) = item.step().filter(|_| result.is_some()) {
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
