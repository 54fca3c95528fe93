//! Draws the further plans with which a command tests what its own plans have left untested.

use anyhow::Result;
use temblor_checkers::tested::Tested;
use temblor_workloads::chance::mix;
use temblor_workloads::draw::{Wishes, draw_for_needs};
use temblor_workloads::plan::Plan;

use super::generator::{adapt_to_system, is_short, setting_for};
use crate::config::options::Executor;
use crate::host::exit::usage;
use crate::runner::engine::outcome::RunOutcome;
use crate::runner::engine::scope::{FURTHER_PLANS_MAX, Scope};
use crate::runner::engine::tally::Tally;
use crate::runner::trial::Trials;
use crate::systems::System;

/// Separates the seeds of further plans from all others.
const SALT: u64 = 0x46_55_52_54_48_45_52;
/// How many plans are simulated to find one that tests the promises.
const CANDIDATES: u64 = 16;
/// If this many runs have all tested too little, the cause is the set-up and not their plans.
const HOPELESS_RUNS: u64 = 2;

/// A further plan that a command wants.
pub(crate) struct Further<'a> {
    pub scope: &'a Scope,
    /// The promises that it should test. Without any, it is an ordinary plan.
    pub promises: Vec<&'a str>,
    /// The seed of the run that it belongs to.
    pub seed: u64,
    /// Which further plan of that run it is, from 1.
    pub nth: u64,
}

impl<'a> Further<'a> {
    /// The `nth` further plan after these runs; `None` if they lack nothing that one could supply.
    pub(crate) fn after(tally: &'a Tally, scope: &'a Scope, seed: u64, nth: u64) -> Option<Self> {
        if nth > FURTHER_PLANS_MAX {
            return None;
        }
        let promises = tally.wanted_promises()?;
        let is_hopeless = match promises[..] {
            [] => tally.untested == tally.runs && tally.runs >= HOPELESS_RUNS,
            _ => scope.needs_of(&promises).is_empty(),
        };
        (!is_hopeless).then_some(Self { scope, promises, seed, nth })
    }

    /// Draws the plan. `complete` adds the command's settings that play no part in drawing.
    pub(crate) fn draw(
        &self,
        executor: Executor,
        system: &System,
        nodes: Vec<String>,
        options: &Wishes,
        complete: impl Fn(&mut Plan),
    ) -> Result<Plan> {
        let (setting, options) = &setting_for(system, nodes, options)?;
        let needs = self.scope.needs_of(&self.promises);
        let candidate = |number: u64| -> Result<Plan> {
            // If the plan that is built for the needs fails in a simulation, ordinary ones get their chance.
            let needs = if number == 0 { &needs[..] } else { &[] };
            let drawn = draw_for_needs(setting, options, needs, self.nth, mix(self.seed, &[SALT, self.nth, number]));
            let mut plan = adapt_to_system(drawn.map_err(|error| usage(error.to_string()))?, executor, system);
            plan.seed = self.seed;
            complete(&mut plan);
            Ok(plan)
        };

        // Simulate without the planted bug, so that the plan does not depend on it. Other programs can't be simulated.
        let first = candidate(0)?;
        if !is_short(&first) {
            return Ok(first);
        }
        let Some(bug_free) = system.sound() else { return Ok(first) };

        let mut best = first.clone();
        let mut most_tested = 0;
        for number in 0..CANDIDATES {
            let plan = if number == 0 { first.clone() } else { candidate(number)? };
            if system.needs_machines(&plan, executor) {
                return Ok(if most_tested == 0 { plan } else { best });
            }
            match self.count_tested(&bug_free, &plan)? {
                Some(count) if count == self.promises.len() => return Ok(plan),
                Some(count) if count > most_tested => {
                    best = plan;
                    most_tested = count;
                }
                _ => {}
            }
        }
        Ok(best)
    }

    /// How many of the promises a simulation of a plan tests; `None` if that run would not count.
    fn count_tested(&self, system: &System, plan: &Plan) -> Result<Option<usize>> {
        let verdict = Trials::simulated(system).run(plan)?.verdict;
        let tested = Tested::of(&verdict);
        let count = self.promises.iter().filter(|name| tested.checks(name) > 0).count();
        Ok((RunOutcome::of(&verdict) == RunOutcome::Ok).then_some(count))
    }
}
