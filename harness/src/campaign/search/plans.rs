//! The plans of a search: their length, their rate, and what they take from earlier runs.

use std::time::Duration;

use anyhow::Result;
use temblor_workloads::chance::mix;
use temblor_workloads::draw::{Rate, Wishes, vary};
use temblor_workloads::generator::Generator;
use temblor_workloads::plan::Plan;

use super::Searcher;
use crate::campaign::cells::Cell;
use crate::config::options::Executor;
use crate::config::search::Search;
use crate::runner::feedback::{Choice, Planner};
use crate::runner::generator::{draw_as_guided, draw_for};
use crate::systems::needs::can_serve_disks;

/// Sets these draws apart from all others.
const PURPOSE: u64 = 0x53_45_41_52_43_48;
/// The lengths of runs, in percent of the usual one. A short run gives its feedback sooner; some bugs need time.
const LENGTHS: [u64; 8] = [60, 60, 60, 60, 100, 100, 100, 200];
/// The shortest run has room for a long fault, in times the patience.
const SHORTEST: u64 = 7;
/// Of 12 runs, so many have a low rate, and so many a saturating one.
const LOW: u32 = 9;
const SATURATING: u32 = 1;
/// A low rate is this part of the usual one, but at least so many requests a second. A saturating one is so many times as high.
const LOW_PART: u32 = 10;
const LOW_MIN: u32 = 10;
const SATURATING_TIMES: u32 = 4;

/// The plan of a run.
pub(crate) struct Chosen {
    pub choice: Choice,
    /// Whether the system is meant to get more requests than it can serve.
    pub saturates: bool,
}

impl Searcher {
    /// Whether one more run probably ends within this time.
    pub(crate) fn has_time(&self, cell: &Cell, left: Duration) -> bool {
        let varies = cell.system.search.as_ref().is_some_and(|search| search.varies_length);
        let least_us = match cell.system.real() {
            _ if cell.executor != Executor::Processes => return !left.is_zero(),
            Some(real) if varies => shortest_us(real.description.model.patience, cell),
            _ => cell.wishes.length_us,
        };
        Duration::from_micros(least_us) + self.state().overhead <= left
    }

    /// The plan for a seed, in this round, with so much time left.
    pub(crate) fn choose(&self, cell: &Cell, (round, seed): (u64, u64), left: Duration) -> Result<Chosen> {
        let search = cell.system.search.as_ref().expect("the combination is searched");
        let Some(real) = cell.system.real() else { return self.choose_for_nodes(cell, search, seed) };
        let (mut chance, mut wishes) = (Generator::new(mix(seed, &[PURPOSE])), cell.wishes_of(round)?);
        let mut state = self.state();
        let left_us = u64::try_from(left.saturating_sub(state.overhead).as_micros()).unwrap_or(u64::MAX);
        let (memory, can_serve) = (state.memory(cell), can_serve_disks() && cell.faults != ["none"]);
        let mut guide = if search.table.feedback {
            memory.guide(&mut chance, can_serve)
        } else {
            memory.blind_guide(&mut chance, can_serve)
        };
        if search.varies_length {
            // A run has only one first start, so those that are about it are the shortest.
            let percent = if guide.first_start.is_some() { 0 } else { LENGTHS[chance.random_range(0..LENGTHS.len())] };
            let length_us = (wishes.length_us / 100 * percent).min(left_us);
            wishes.length_us = length_us.max(shortest_us(real.description.model.patience, cell));
        }
        (guide.rate, wishes.rate) = match chance.random_range(0..12) {
            _ if !search.varies_rate => (Rate::Usual, wishes.rate),
            drawn if drawn < LOW => (Rate::Low, (wishes.rate / LOW_PART).max(LOW_MIN).min(wishes.rate)),
            drawn if drawn < LOW + SATURATING => (Rate::Saturating, wishes.rate.saturating_mul(SATURATING_TIMES)),
            _ => (Rate::Usual, wishes.rate),
        };
        let (plan, scenes) =
            draw_as_guided(cell.executor, &cell.system, cell.nodes_of(seed), (&wishes, Some(&guide)), seed)?;
        memory.count_aims(&scenes);
        Ok(Chosen {
            choice: Choice::new(finished(cell, search, plan), scenes),
            saturates: guide.rate == Rate::Saturating,
        })
    }

    /// The same for temblor's algorithms and the user's own nodes.
    fn choose_for_nodes(&self, cell: &Cell, search: &Search, seed: u64) -> Result<Chosen> {
        let original = |seed: u64| {
            let (_, varied) = vary(cell.system.asks(), cell.system.is_judged_as_statistic(), seed);
            let mut wishes = cell.wishes_of(mix(seed, &[PURPOSE]) >> 8)?;
            // The time-outs of the user's nodes are unknown, so their runs keep their length.
            if cell.foreign.is_none() && search.varies_length && search.varies_rate {
                wishes = Wishes { length_us: varied.length_us, rate: varied.rate, ..wishes };
            }
            if cell.foreign.is_none() && search.varies_latency {
                wishes.latency_us = varied.latency_us;
            }
            let plan = draw_for(cell.executor, &cell.system, cell.nodes_of(seed), &wishes, seed)?;
            Ok(finished(cell, search, plan))
        };
        let planner =
            Planner { system: &cell.system, executor: cell.executor, wishes: cell.wishes_of(0)?, original: &original };
        // One fault at a time, and upgrades in their order, would not survive a variation.
        let varies = search.table.feedback && cell.wishes.interval_us.is_none() && !cell.has_upgrade();
        let choice = if varies { planner.next(self.state().memory(cell), seed)? } else { planner.blind(seed)? };
        Ok(Chosen { choice, saturates: false })
    }
}

fn shortest_us(patience_us: u64, cell: &Cell) -> u64 {
    patience_us.saturating_mul(SHORTEST).max(2_000_000).min(cell.wishes.length_us)
}

/// A plan with the settings of its combination. The search as a whole has to have each named fault, not each run.
fn finished(cell: &Cell, search: &Search, mut plan: Plan) -> Plan {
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
