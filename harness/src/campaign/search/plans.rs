//! Draws the random plans of a search: chooses their length and request rate, and what they take from earlier runs.
//!
//! [`source_for`] picks one of two sources. [`RealSystemPlans`] is for real systems, and [`NodePlans`] for bundled
//! algorithms and the user's own nodes. A `cell.plan_options(..)` is what the user asked for, which the sources then
//! vary.

use std::time::Duration;

use anyhow::Result;
use temblor_workloads::chance::mix;
use temblor_workloads::draw::{Rate, StormLimits, Wishes, vary};
use temblor_workloads::generator::Generator;
use temblor_workloads::plan::Plan;

use super::source::{Knowledge, PlanRequest, PlannedRun, Source, with_cell_settings};
use crate::campaign::records::record::RunLine;
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::definition::Budget;
use crate::config::options::Executor;
use crate::run::coverage::behaviours::Observed;

use crate::runner::sources::feedback::{GeneratedPlan, Planner};
use crate::runner::sources::generator::{draw_as_guided, draw_for, storm};
use crate::systems::needs::can_serve_disks;

/// Mixed into the seed, to make this file's random choices independent of all others.
const SALT: u64 = 0x53_45_41_52_43_48;
/// A run's length is drawn from these percentages of the usual length. A short run gives its feedback sooner, but some
/// bugs need time.
const LENGTH_PERCENTS: [u64; 8] = [60, 60, 60, 60, 100, 100, 100, 200];
/// A run of a real system lasts at least this many times the system's patience, to have room for a long fault.
const SHORTEST_IN_PATIENCES: u64 = 7;
/// A shorter run would spend most of its time on starting.
const LENGTH_MIN_US: u64 = 2_000_000;
/// The odds of each request rate. Of 12 runs, 9 have a low rate, which lets more of them run in parallel, and 1
/// overloads the system. The others have the usual rate.
const RATE_ODDS_TOTAL: u32 = 12;
const LOW_RATE_ODDS: u32 = 9;
const OVERLOAD_ODDS: u32 = 1;
/// The low rate is the usual one divided by this, but at least [`LOW_RATE_MIN`] requests a second.
const LOW_RATE_DIVISOR: u32 = 10;
const LOW_RATE_MIN: u32 = 10;
/// The rate that overloads the system is this many times the usual one.
const OVERLOAD_FACTOR: u32 = 4;

/// Mixed into the seed, to make the choice of storms independent of all others.
const STORM_SALT: u64 = 0x53_54_4F_52_4D;
/// One random plan in this many is a storm, for a real system and for other nodes.
const REAL_STORM_ONE_IN: u64 = 4;
const STORM_ONE_IN: u64 = 2;
/// A storm of a real system takes at most the search's time divided by this.
const STORM_TIME_DIVISOR: u32 = 10;

/// In real time, a plan of [`NodePlans`] takes at most the search's total time divided by this, or its elapsed time
/// divided by [`ELAPSED_DIVISOR`] if that is more.
const BUDGET_DIVISOR: u32 = 10;
const ELAPSED_DIVISOR: u32 = 3;

/// How much longer than its plan a run takes, until that is known.
const DEFAULT_OVERHEAD: Duration = Duration::from_secs(1);

/// Random scenes and storms for a real system.
struct RealSystemPlans {
    /// The time of the whole search.
    budget: Duration,
    /// How much longer than its plan a run takes, once that has been measured.
    overhead: Option<Duration>,
}

/// For temblor's algorithms and the user's own nodes: the plans of seeds, storms, and variants of them.
struct NodePlans {
    /// The time of the whole search.
    budget: Duration,
    /// How much longer than its plan a run takes, once that has been measured.
    overhead: Option<Duration>,
    /// No plan is shortened below this, in us. It grows when a short one has tested nothing.
    length_min_us: u64,
}

/// The source of a cell's random plans.
pub(super) fn source_for(cell: &Cell, budget: Budget) -> Box<dyn Source> {
    let budget = if let Budget::Time(us) = budget { Duration::from_micros(us) } else { Duration::MAX };
    if cell.system.real().is_some() {
        Box::new(RealSystemPlans { budget, overhead: None })
    } else {
        Box::new(NodePlans { budget, overhead: None, length_min_us: LENGTH_MIN_US })
    }
}

impl Source for RealSystemPlans {
    fn shortest(&self, cell: &Cell) -> Duration {
        Duration::from_micros(shortest_us(cell)) + self.overhead.unwrap_or(DEFAULT_OVERHEAD)
    }

    fn end(&mut self, _: &mut Knowledge, _: &Cell, planned: &PlannedRun, result: Option<(&RunLine, &Observed)>) {
        if planned.items.is_none()
            && let Some((line, _)) = result
        {
            self.overhead = Some(planned.overhead(self.overhead, line));
        }
    }

    fn next(&mut self, knowledge: &mut Knowledge, request: &PlanRequest<'_>) -> Result<Option<PlannedRun>> {
        if !request.is_first && request.left < self.shortest(request.cell) {
            return Ok(None);
        }
        let mut drawn = request.cell.drawn(request.seed, &knowledge.invalid_draws)?;
        let defaults = drawn.pop();
        // The first run uses the defaults. So does a run whose drawn variants have too few nodes for the named faults.
        if let Some(planned) =
            drawn.first().filter(|_| !request.is_first).and_then(|cell| self.draw(knowledge, request, cell).ok())
        {
            return Ok(Some(planned));
        }
        self.draw(knowledge, request, defaults.as_ref().unwrap_or(request.cell)).map(Some)
    }
}

impl RealSystemPlans {
    /// Draws a plan. `cell` is the request's cell with the drawn variants that the plan is to have.
    fn draw(&self, knowledge: &mut Knowledge, request: &PlanRequest<'_>, cell: &Cell) -> Result<PlannedRun> {
        let PlanRequest { round, seed, left, is_first, .. } = *request;
        let search = cell.search.as_ref().expect("the combination is searched");
        let overhead = self.overhead.unwrap_or(DEFAULT_OVERHEAD);
        let mut rng = Generator::new(mix(seed, &[SALT]));
        let mut options = cell.plan_options(round)?;

        // Some plans are storms.
        // Each scene waits for the system, so a longer plan has more overhead. A third of the time is left for that.
        let left_us = u64::try_from(left.saturating_sub(overhead).as_micros() * 2 / 3).unwrap_or(u64::MAX);
        let low_rate = (options.rate / LOW_RATE_DIVISOR).max(LOW_RATE_MIN).min(options.rate);
        let storm_options =
            Wishes { rate: if search.varies_rate { low_rate } else { options.rate }, ..options.clone() };
        let longest = (self.budget / STORM_TIME_DIVISOR).min(left).saturating_sub(overhead);
        if !is_first
            && let Some(plan) = maybe_storm(cell, &storm_options, u64::try_from(longest.as_micros()).ok(), seed)?
        {
            return Ok(PlannedRun::new(GeneratedPlan::new(plan, Vec::new()), overhead));
        }

        // The guide says what the plan takes from earlier runs.
        let memory = knowledge.memory(request.cell);
        let serves_disks = can_serve_disks() && cell.faults != ["none"];
        let mut guide = if search.table.feedback {
            memory.guide(&mut rng, serves_disks)
        } else {
            memory.blind_guide(&mut rng, serves_disks)
        };

        if search.varies_length {
            // A run has only one first start, so those that are about it are the shortest.
            let percent = if guide.first_start.is_some() || is_first {
                0
            } else {
                LENGTH_PERCENTS[rng.random_range(0..LENGTH_PERCENTS.len())]
            };
            let length_us = (options.length_us / 100 * percent).min(left_us);
            options.length_us = length_us.max(shortest_us(cell));
        }

        // Draw the request rate.
        (guide.rate, options.rate) = match rng.random_range(0..RATE_ODDS_TOTAL) {
            _ if !search.varies_rate => (Rate::Usual, options.rate),
            drawn if drawn < LOW_RATE_ODDS => (Rate::Low, low_rate),
            drawn if drawn < LOW_RATE_ODDS + OVERLOAD_ODDS => {
                (Rate::Saturating, options.rate.saturating_mul(OVERLOAD_FACTOR))
            }
            _ => (Rate::Usual, options.rate),
        };

        let (plan, scenes) =
            draw_as_guided(cell.executor, &cell.system, cell.nodes_of(seed), (&options, Some(&guide)), seed)?;
        let planned = PlannedRun::new(GeneratedPlan::new(with_cell_settings(cell, plan), scenes), overhead);
        Ok(PlannedRun { saturates: guide.rate == Rate::Saturating, ..planned })
    }
}

impl NodePlans {
    /// The longest plan of a search in real time that has this much time left, in us; `None` if plans keep their
    /// length.
    fn length_max_us(&self, cell: &Cell, left: Duration) -> Option<u64> {
        let search = cell.search.as_ref().expect("the combination is searched");
        let is_wanted = search.table.short_first.unwrap_or(search.varies_length) && !cell.has_upgrade();
        let allowed = (self.budget / BUDGET_DIVISOR).max(self.budget.saturating_sub(left) / ELAPSED_DIVISOR);
        let fitting = allowed.min(left.saturating_sub(self.overhead.unwrap_or(DEFAULT_OVERHEAD)));
        let length_us = u64::try_from(fitting.as_micros()).unwrap_or(u64::MAX).max(self.length_min_us);
        (is_wanted && cell.executor == Executor::Processes).then_some(length_us)
    }
}

/// Adapts plan options to a run of at most this length. The number of requests and the interval of the faults shrink
/// with it.
fn shortened(options: Wishes, length_max_us: Option<u64>) -> Wishes {
    let Some(length_us) = length_max_us.filter(|us| *us < options.length_us) else { return options };
    let scaled = |value: u64| (u128::from(value) * u128::from(length_us)).div_ceil(options.length_us.into()) as u64;
    Wishes {
        length_us,
        requests: options.requests.map(scaled),
        interval_us: options.interval_us.map(scaled),
        ..options
    }
}

impl Source for NodePlans {
    fn shortest(&self, cell: &Cell) -> Duration {
        let length_us = self.length_max_us(cell, Duration::ZERO).unwrap_or(u64::MAX).min(cell.wishes.length_us);
        match cell.executor {
            Executor::Processes => Duration::from_micros(length_us) + self.overhead.unwrap_or(DEFAULT_OVERHEAD),
            _ => Duration::ZERO,
        }
    }

    fn end(&mut self, _: &mut Knowledge, _: &Cell, planned: &PlannedRun, result: Option<(&RunLine, &Observed)>) {
        if let Some((line, _)) = result {
            self.overhead = Some(planned.overhead(self.overhead, line));
        }
        if result.is_some_and(|(line, _)| line.proves_nothing()) {
            self.length_min_us = self.length_min_us.max(planned.plan().length_us.saturating_mul(2));
        }
    }

    fn next(
        &mut self,
        knowledge: &mut Knowledge,
        &PlanRequest { cell, seed, left, .. }: &PlanRequest<'_>,
    ) -> Result<Option<PlannedRun>> {
        let search = cell.search.as_ref().expect("the combination is searched");
        let length_max_us = self.length_max_us(cell, left);

        // Draws the plan of a seed. `varied` has a random length, rate and latency.
        let original = |seed: u64| {
            let (_, varied) = vary(cell.system.asks(), cell.system.is_judged_as_statistic(), seed);
            let mut options = shortened(cell.plan_options(mix(seed, &[SALT]) >> 8)?, length_max_us);
            // In real time, the search has made room for a run of the usual length.
            let longest_us = (cell.executor == Executor::Processes).then_some(options.length_us);
            if let Some(plan) = maybe_storm(cell, &options, longest_us, seed)? {
                return Ok(plan);
            }
            // The time-outs of the user's nodes are unknown, so only a short search changes the length of their runs.
            if !cell.has_user_program() && search.varies_length && search.varies_rate {
                options =
                    shortened(Wishes { length_us: varied.length_us, rate: varied.rate, ..options }, length_max_us);
            }
            if !cell.has_user_program() && search.varies_latency {
                options.latency_us = varied.latency_us;
            }
            let plan = draw_for(cell.executor, &cell.system, cell.nodes_of(seed), &options, seed)?;
            Ok(with_cell_settings(cell, plan))
        };

        // With feedback, the planner may vary an earlier plan instead.
        let planner = Planner {
            system: &cell.system,
            executor: cell.executor,
            wishes: shortened(cell.plan_options(0)?, length_max_us),
            original: &original,
        };
        // A variant would break the rule of one fault at a time, and the order of upgrades.
        let varies = search.table.feedback && cell.wishes.interval_us.is_none() && !cell.has_upgrade();
        let mut generated = if varies { planner.next(knowledge.memory(cell), seed)? } else { planner.blind(seed)? };
        // Large clusters have the rarest behaviours, so their variants would crowd out the small ones.
        if generated.plan.nodes.len() > cell.nodes_of(seed).len() {
            generated = planner.blind(seed)?;
        }
        Ok(Some(PlannedRun::new(generated, self.overhead.unwrap_or(DEFAULT_OVERHEAD))))
    }
}

/// A storm, if the seed chooses one and the cell allows it.
fn maybe_storm(cell: &Cell, options: &Wishes, longest_us: Option<u64>, seed: u64) -> Result<Option<Plan>> {
    let search = cell.search.as_ref().expect("the combination is searched");
    let is_real = cell.system.real().is_some();
    // An interval asks for one fault at a time.
    let is_allowed = search.table.storms.unwrap_or(cell.wishes.interval_us.is_none()) && !cell.has_upgrade();
    if !is_allowed || !mix(seed, &[STORM_SALT]).is_multiple_of(if is_real { REAL_STORM_ONE_IN } else { STORM_ONE_IN }) {
        return Ok(None);
    }
    let limits = StormLimits {
        keeps_length: !search.varies_length,
        keeps_rate: !search.varies_rate || is_real,
        length_max_us: longest_us,
    };
    let plan = storm(cell.executor, &cell.system, cell.nodes_of(seed), options, limits, seed)?;
    Ok(plan.map(|plan| with_cell_settings(cell, plan)))
}

/// The length of a cell's shortest plan, in us.
fn shortest_us(cell: &Cell) -> u64 {
    let varies_length = cell.search.as_ref().is_some_and(|search| search.varies_length);
    match cell.system.real() {
        Some(real) if varies_length => {
            let needed_us = real.description.model.patience.saturating_mul(SHORTEST_IN_PATIENCES).max(LENGTH_MIN_US);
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
