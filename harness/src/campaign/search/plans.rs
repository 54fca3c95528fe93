//! The random plans of a search: their length, their rate, and what they take from earlier runs.

use std::time::Duration;

use anyhow::Result;
use temblor_workloads::chance::mix;
use temblor_workloads::draw::{Rate, StormLimits, Wishes, vary};
use temblor_workloads::generator::Generator;
use temblor_workloads::plan::Plan;

use super::source::{Chosen, Knowledge, Source, Turn, finished};
use crate::campaign::records::record::RunLine;
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::definition::Budget;
use crate::config::options::Executor;
use crate::run::coverage::behaviours::Observed;

use crate::runner::sources::feedback::{Choice, Planner};
use crate::runner::sources::generator::{draw_as_guided, draw_for, storm};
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

/// Sets the choice of storms apart from all other draws.
const STORMS: u64 = 0x53_54_4F_52_4D;
/// One random plan in so many is a storm, for a real system and for other nodes.
const REAL_STORM_ODDS: u64 = 4;
const STORM_ODDS: u64 = 2;
/// A storm of a real system takes at most this part of the search.
const STORM_PART: u32 = 10;

/// In real time, a plan takes at most the first part of the search, or the second part of its time so far.
const SHORT_PARTS: (u32, u32) = (10, 3);

/// How much longer than its plan a run takes, until that is known.
const OVERHEAD: Duration = Duration::from_secs(1);

/// Random scenes and storms for a real system.
struct Scenes {
    /// The time of the whole search.
    budget: Duration,
    overhead: Option<Duration>,
}

/// For temblor's algorithms and the user's own nodes: the plans of seeds, storms, and variants of them.
struct Variants {
    /// The time of the whole search.
    budget: Duration,
    overhead: Option<Duration>,
    /// No plan is shortened below this, us. It grows when a short one has tested nothing.
    length_min_us: u64,
}

/// The source of a combination's random plans.
pub(super) fn source_for(cell: &Cell, budget: Budget) -> Box<dyn Source> {
    let budget = if let Budget::Time(us) = budget { Duration::from_micros(us) } else { Duration::MAX };
    if cell.system.real().is_some() {
        Box::new(Scenes { budget, overhead: None })
    } else {
        Box::new(Variants { budget, overhead: None, length_min_us: LENGTH_MIN_US })
    }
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

    fn next(&mut self, known: &mut Knowledge, turn: &Turn<'_>) -> Result<Option<Chosen>> {
        if !turn.is_first && turn.left < self.shortest(turn.cell) {
            return Ok(None);
        }
        let mut drawn = turn.cell.drawn(turn.seed, &known.invalid_draws)?;
        let defaults = drawn.pop();
        // The first verdict is about the defaults. A draw is also left out if the named faults need more nodes than it has.
        if let Some(chosen) =
            drawn.first().filter(|_| !turn.is_first).and_then(|cell| self.draw(known, turn, cell).ok())
        {
            return Ok(Some(chosen));
        }
        self.draw(known, turn, defaults.as_ref().unwrap_or(turn.cell)).map(Some)
    }
}

impl Scenes {
    /// A plan for the turn's combination, with the choices of `cell`.
    fn draw(&self, known: &mut Knowledge, turn: &Turn<'_>, cell: &Cell) -> Result<Chosen> {
        let Turn { round, seed, left, is_first, .. } = *turn;
        let search = cell.system.search.as_ref().expect("the combination is searched");
        let overhead = self.overhead.unwrap_or(OVERHEAD);
        let mut chance = Generator::new(mix(seed, &[PURPOSE]));
        let mut wishes = cell.plan_options(round)?;
        // Each scene waits for the system, so a longer plan has more overhead.
        let left_us = u64::try_from(left.saturating_sub(overhead).as_micros() * 2 / 3).unwrap_or(u64::MAX);
        let low_rate = (wishes.rate / LOW_PART).max(LOW_MIN).min(wishes.rate);
        let few = Wishes { rate: if search.varies_rate { low_rate } else { wishes.rate }, ..wishes.clone() };
        let longest = (self.budget / STORM_PART).min(left).saturating_sub(overhead);
        if !is_first && let Some(plan) = maybe_storm(cell, &few, u64::try_from(longest.as_micros()).ok(), seed)? {
            return Ok(Chosen::new(Choice::new(plan, Vec::new()), overhead));
        }
        let memory = known.memory(turn.cell);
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
            drawn if drawn < LOW => (Rate::Low, low_rate),
            drawn if drawn < LOW + SATURATING => (Rate::Saturating, wishes.rate.saturating_mul(SATURATING_TIMES)),
            _ => (Rate::Usual, wishes.rate),
        };
        let (plan, scenes) =
            draw_as_guided(cell.executor, &cell.system, cell.nodes_of(seed), (&wishes, Some(&guide)), seed)?;
        let chosen = Chosen::new(Choice::new(finished(cell, plan), scenes), overhead);
        Ok(Chosen { saturates: guide.rate == Rate::Saturating, ..chosen })
    }
}

impl Variants {
    /// The longest plan of a search in real time that has this much time left, us; `None` if plans keep their length.
    fn length_max_us(&self, cell: &Cell, left: Duration) -> Option<u64> {
        let search = cell.system.search.as_ref().expect("the combination is searched");
        let is_wanted = search.table.short_first.unwrap_or(search.varies_length) && !cell.has_upgrade();
        let part = (self.budget / SHORT_PARTS.0).max(self.budget.saturating_sub(left) / SHORT_PARTS.1);
        let fitting = part.min(left.saturating_sub(self.overhead.unwrap_or(OVERHEAD)));
        let length_us = u64::try_from(fitting.as_micros()).unwrap_or(u64::MAX).max(self.length_min_us);
        (is_wanted && cell.executor == Executor::Processes).then_some(length_us)
    }
}

/// The same wishes for a run of at most this length. Its requests and the interval of its faults shrink with it.
fn shortened(wishes: Wishes, length_max_us: Option<u64>) -> Wishes {
    let Some(length_us) = length_max_us.filter(|us| *us < wishes.length_us) else { return wishes };
    let part = |whole: u64| (u128::from(whole) * u128::from(length_us)).div_ceil(wishes.length_us.into()) as u64;
    Wishes { length_us, requests: wishes.requests.map(part), interval_us: wishes.interval_us.map(part), ..wishes }
}

impl Source for Variants {
    fn shortest(&self, cell: &Cell) -> Duration {
        let length_us = self.length_max_us(cell, Duration::ZERO).unwrap_or(u64::MAX).min(cell.wishes.length_us);
        match cell.executor {
            Executor::Processes => Duration::from_micros(length_us) + self.overhead.unwrap_or(OVERHEAD),
            _ => Duration::ZERO,
        }
    }

    fn end(&mut self, _: &mut Knowledge, _: &Cell, chosen: &Chosen, result: Option<(&RunLine, &Observed)>) {
        self.overhead = result.map(|(line, _)| chosen.overhead(self.overhead, line)).or(self.overhead);
        if result.is_some_and(|(line, _)| line.proves_nothing()) {
            self.length_min_us = self.length_min_us.max(chosen.choice.plan.length_us.saturating_mul(2));
        }
    }

    fn next(&mut self, known: &mut Knowledge, &Turn { cell, seed, left, .. }: &Turn<'_>) -> Result<Option<Chosen>> {
        let search = cell.system.search.as_ref().expect("the combination is searched");
        let length_max_us = self.length_max_us(cell, left);
        let original = |seed: u64| {
            let (_, varied) = vary(cell.system.asks(), cell.system.is_judged_as_statistic(), seed);
            let mut wishes = shortened(cell.plan_options(mix(seed, &[PURPOSE]) >> 8)?, length_max_us);
            // In real time, the search has made room for a run of the usual length.
            let longest_us = (cell.executor == Executor::Processes).then_some(wishes.length_us);
            if let Some(plan) = maybe_storm(cell, &wishes, longest_us, seed)? {
                return Ok(plan);
            }
            // The time-outs of the user's nodes are unknown, so only a short search changes the length of their runs.
            if cell.foreign.is_none() && search.varies_length && search.varies_rate {
                wishes = shortened(Wishes { length_us: varied.length_us, rate: varied.rate, ..wishes }, length_max_us);
            }
            if cell.foreign.is_none() && search.varies_latency {
                wishes.latency_us = varied.latency_us;
            }
            let plan = draw_for(cell.executor, &cell.system, cell.nodes_of(seed), &wishes, seed)?;
            Ok(finished(cell, plan))
        };
        let planner = Planner {
            system: &cell.system,
            executor: cell.executor,
            wishes: shortened(cell.plan_options(0)?, length_max_us),
            original: &original,
        };
        // One fault at a time, and upgrades in their order, would not survive a variation.
        let varies = search.table.feedback && cell.wishes.interval_us.is_none() && !cell.has_upgrade();
        let mut choice = if varies { planner.next(known.memory(cell), seed)? } else { planner.blind(seed)? };
        // Large clusters have the rarest behaviours, so their variants would crowd out the small ones.
        if choice.plan.nodes.len() > cell.nodes_of(seed).len() {
            choice = planner.blind(seed)?;
        }
        Ok(Some(Chosen::new(choice, self.overhead.unwrap_or(OVERHEAD))))
    }
}

/// A storm, if the seed chooses one and the combination allows it.
fn maybe_storm(cell: &Cell, wishes: &Wishes, longest_us: Option<u64>, seed: u64) -> Result<Option<Plan>> {
    let search = cell.system.search.as_ref().expect("the combination is searched");
    let is_real = cell.system.real().is_some();
    // An interval asks for one fault at a time.
    let is_allowed = search.table.storms.unwrap_or(cell.wishes.interval_us.is_none()) && !cell.has_upgrade();
    if !is_allowed || !mix(seed, &[STORMS]).is_multiple_of(if is_real { REAL_STORM_ODDS } else { STORM_ODDS }) {
        return Ok(None);
    }
    let mut limits = StormLimits::default();
    limits.keeps_length = !search.varies_length;
    limits.keeps_rate = !search.varies_rate || is_real;
    limits.length_max_us = longest_us;
    let plan = storm(cell.executor, &cell.system, cell.nodes_of(seed), wishes, limits, seed)?;
    Ok(plan.map(|plan| finished(cell, plan)))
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

#[cfg(test)]
mod tests {
    use super::{Wishes, shortened};

    #[test]
    fn a_shortened_run_keeps_its_rate_and_its_number_of_faults() {
        let usual = Wishes { length_us: 10_000, requests: Some(50), interval_us: Some(5_000), ..Wishes::default() };
        let parts = |length_max_us| {
            let Wishes { length_us, requests, interval_us, .. } = shortened(usual.clone(), length_max_us);
            (length_us, requests, interval_us)
        };
        assert_eq!(parts(Some(3_000)), (3_000, Some(15), Some(1_500)));
        assert_eq!([parts(None), parts(Some(20_000))], [(10_000, Some(50), Some(5_000)); 2]);
    }
}
