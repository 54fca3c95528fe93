//! The random plans of a search: their length, their rate, and what they take from earlier runs.

use std::time::Duration;

use anyhow::Result;
use temblor_workloads::chance::mix;
use temblor_workloads::draw::{Rate, Wishes, vary};
use temblor_workloads::generator::Generator;

use super::source::{Chosen, Knowledge, Source, Turn, finished};
use crate::campaign::records::record::RunLine;
use crate::campaign::settings::cells::Cell;
use crate::config::options::Executor;
use crate::run::coverage::behaviours::Observed;

use crate::runner::sources::feedback::{Choice, Planner};
use crate::runner::sources::generator::{draw_as_guided, draw_for};
use crate::systems::needs::can_serve_disks;

/// Sets these draws apart from all others.
const PURPOSE: u64 = 0x53_45_41_52_43_48;
/// The lengths of runs, in percent of the usual one. A short run gives its feedback sooner; some bugs need time.
const LENGTHS: [u64; 8] = [60, 60, 60, 60, 100, 100, 100, 200];
/// The shortest run has room for a long fault, in times the patience.
const SHORTEST: u64 = 7;
/// A shorter run would spend most of its time on starting.
const LENGTH_MIN_US: u64 = 2_000_000;
/// Of `RATES` runs, `LOW` have a low rate, which lets more of them run in parallel, and `SATURATING` overload the system.
const RATES: u32 = 12;
const LOW: u32 = 9;
const SATURATING: u32 = 1;
/// A low rate is this part of the usual one, but at least so many requests a second. A saturating one is so many times as high.
const LOW_PART: u32 = 10;
const LOW_MIN: u32 = 10;
const SATURATING_TIMES: u32 = 4;

/// How much longer than its plan a run takes, until that is known.
const OVERHEAD: Duration = Duration::from_secs(1);

/// Random scenes for a real system.
#[derive(Default)]
struct Scenes {
    overhead: Option<Duration>,
}

/// For temblor's algorithms and the user's own nodes: the plans of seeds, and variants of them.
#[derive(Default)]
struct Variants {
    overhead: Option<Duration>,
}

/// The source of a combination's random plans.
pub(super) fn source_for(cell: &Cell) -> Box<dyn Source> {
    if cell.system.real().is_some() { Box::<Scenes>::default() } else { Box::<Variants>::default() }
}

impl Source for Scenes {
    fn shortest(&self, cell: &Cell) -> Duration {
        Duration::from_micros(shortest_us(cell)) + self.overhead.unwrap_or(OVERHEAD)
    }

    fn end(&mut self, _: &mut Knowledge, _: &Cell, chosen: &Chosen, result: Option<(&RunLine, &Observed)>) {
        if chosen.items.is_none()
            && let Some((line, _)) = result
        {
            self.overhead = Some(chosen.overhead(self.overhead, line));
        }
    }

    fn next(
        &mut self,
        known: &mut Knowledge,
        &Turn { cell, round, seed, left, is_first, .. }: &Turn<'_>,
    ) -> Result<Option<Chosen>> {
        if !is_first && left < self.shortest(cell) {
            return Ok(None);
        }
        let search = cell.system.search.as_ref().expect("the combination is searched");
        let overhead = self.overhead.unwrap_or(OVERHEAD);
        let mut chance = Generator::new(mix(seed, &[PURPOSE]));
        let mut wishes = cell.wishes_of(round)?;
        // Each scene waits for the system, so a longer plan has more overhead.
        let left_us = u64::try_from(left.saturating_sub(overhead).as_micros() * 2 / 3).unwrap_or(u64::MAX);
        let memory = known.memory(cell);
        let can_serve = can_serve_disks() && cell.faults != ["none"];
        let mut guide = if search.table.feedback {
            memory.guide(&mut chance, can_serve)
        } else {
            memory.blind_guide(&mut chance, can_serve)
        };
        if search.varies_length {
            // A run has only one first start, so those that are about it are the shortest.
            let percent = if guide.first_start.is_some() || is_first {
                0
            } else {
                LENGTHS[chance.random_range(0..LENGTHS.len())]
            };
            let length_us = (wishes.length_us / 100 * percent).min(left_us);
            wishes.length_us = length_us.max(shortest_us(cell));
        }
        (guide.rate, wishes.rate) = match chance.random_range(0..RATES) {
            _ if !search.varies_rate => (Rate::Usual, wishes.rate),
            drawn if drawn < LOW => (Rate::Low, (wishes.rate / LOW_PART).max(LOW_MIN).min(wishes.rate)),
            drawn if drawn < LOW + SATURATING => (Rate::Saturating, wishes.rate.saturating_mul(SATURATING_TIMES)),
            _ => (Rate::Usual, wishes.rate),
        };
        let (plan, scenes) =
            draw_as_guided(cell.executor, &cell.system, cell.nodes_of(seed), (&wishes, Some(&guide)), seed)?;
        let chosen = Chosen::new(Choice::new(finished(cell, plan), scenes), overhead);
        Ok(Some(Chosen { saturates: guide.rate == Rate::Saturating, ..chosen }))
    }
}

impl Source for Variants {
    fn shortest(&self, cell: &Cell) -> Duration {
        match cell.executor {
            Executor::Processes => Duration::from_micros(cell.wishes.length_us) + self.overhead.unwrap_or(OVERHEAD),
            _ => Duration::ZERO,
        }
    }

    fn end(&mut self, _: &mut Knowledge, _: &Cell, chosen: &Chosen, result: Option<(&RunLine, &Observed)>) {
        self.overhead = result.map(|(line, _)| chosen.overhead(self.overhead, line)).or(self.overhead);
    }

    fn next(&mut self, known: &mut Knowledge, &Turn { cell, seed, .. }: &Turn<'_>) -> Result<Option<Chosen>> {
        let search = cell.system.search.as_ref().expect("the combination is searched");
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
            Ok(finished(cell, plan))
        };
        let planner =
            Planner { system: &cell.system, executor: cell.executor, wishes: cell.wishes_of(0)?, original: &original };
        // One fault at a time, and upgrades in their order, would not survive a variation.
        let varies = search.table.feedback && cell.wishes.interval_us.is_none() && !cell.has_upgrade();
        let choice = if varies { planner.next(known.memory(cell), seed)? } else { planner.blind(seed)? };
        Ok(Some(Chosen::new(choice, self.overhead.unwrap_or(OVERHEAD))))
    }
}

fn shortest_us(cell: &Cell) -> u64 {
    let varies_length = cell.system.search.as_ref().is_some_and(|search| search.varies_length);
    match cell.system.real() {
        Some(real) if varies_length => {
            let needed_us = real.description.model.patience.saturating_mul(SHORTEST).max(LENGTH_MIN_US);
            needed_us.min(cell.wishes.length_us)
        }
        _ => cell.wishes.length_us,
    }
}
