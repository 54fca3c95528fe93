//! The next plan for nodes that exchange messages: that of a seed, or a variant of one that reached a rare behaviour.

use std::sync::Arc;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use temblor_workloads::chance::mix;
use temblor_workloads::draw::{Wishes, mutate};
use temblor_workloads::generator::Generator;
use temblor_workloads::plan::Plan;

use super::{BehaviourStats, GeneratedPlan, Memory};
use crate::config::options::Executor;
use crate::runner::sources::generator::draw_for;
use crate::systems::System;

/// Until this many runs, everything is rare.
const WARM_UP: u64 = 20;
/// The number of runs before the first variant. Plans of seeds find most mistakes sooner than variants do.
const RUNS_BEFORE_VARIANTS: u64 = 200;
/// After that, one run in this many is a variant.
const VARIANT_ONE_IN: u32 = 3;
/// A behaviour is rare if at most one run in this many has it.
const RARE_ONE_IN: u64 = 8;
/// The most variations that a plan may have, one on top of the other.
const STEPS_MAX: usize = 24;
/// Mixed into the seed, to make this file's random choices independent of all others.
const SALT: u64 = 0x56_41_52_59;

/// How a plan came about: its seed, and for each variation the promising moment, in us, and a seed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Recipe {
    seed: u64,
    steps: Vec<(u64, u64)>,
}

/// Draws the plans of one system.
pub(crate) struct Planner<'a> {
    pub system: &'a System,
    pub executor: Executor,
    /// The faults that a variant may get.
    pub wishes: Wishes,
    /// The plan of a seed.
    pub original: &'a dyn Fn(u64) -> Result<Plan>,
}

/// Whether a behaviour that this many runs had is rare.
pub(super) fn is_rare(runs: u64, all_runs: u64) -> bool {
    runs.saturating_mul(RARE_ONE_IN) <= all_runs.max(WARM_UP)
}

impl Planner<'_> {
    /// The plan of a seed.
    pub(crate) fn blind(&self, seed: u64) -> Result<GeneratedPlan> {
        Ok(GeneratedPlan {
            recipe: Some(Recipe { seed, steps: Vec::new() }),
            ..GeneratedPlan::new((self.original)(seed)?, Vec::new())
        })
    }

    /// The next plan: now and then a variant of one that reached a rare behaviour, and otherwise that of the seed.
    pub(crate) fn next(&self, memory: &Memory, seed: u64) -> Result<GeneratedPlan> {
        let mut rng = Generator::new(mix(seed, &[SALT]));
        let is_usable =
            |stats: &BehaviourStats| stats.recipe.as_ref().is_some_and(|recipe| recipe.steps.len() < STEPS_MAX);
        let weight = |stats: &BehaviourStats| if is_usable(stats) { (stats.runs as f64).powi(-2) } else { 0.0 };
        let varies = memory.runs >= RUNS_BEFORE_VARIANTS && rng.random_range(0..VARIANT_ONE_IN) == 0;
        let Some(stats) = varies.then(|| memory.pick(&mut rng, weight)).flatten().map(|key| &memory.behaviours[&key])
        else {
            return self.blind(seed);
        };

        // Vary the plan from the moment on at which the behaviour appeared.
        let mut recipe = stats.recipe.clone().expect("it is usable");
        let parent = stats.plan.clone().map_or_else(|| self.plan_of(&recipe).map(Arc::new), Ok)?;
        recipe.steps.push((stats.spot.after_us, seed));
        match self.variant(&parent, stats.spot.after_us, seed)? {
            Some(plan) => Ok(GeneratedPlan { recipe: Some(recipe), ..GeneratedPlan::new(plan, Vec::new()) }),
            None => self.blind(seed),
        }
    }

    /// Draws the plan of a recipe again.
    fn plan_of(&self, Recipe { seed, steps }: &Recipe) -> Result<Plan> {
        let step =
            |plan: Plan, (since_us, seed): &(u64, u64)| Ok(self.variant(&plan, *since_us, *seed)?.unwrap_or(plan));
        steps.iter().take(STEPS_MAX).try_fold((self.original)(*seed)?, step)
    }

    /// Mutates a plan from `since_us` on, with parts of a fresh random plan; `None` if that gives no valid plan.
    fn variant(&self, plan: &Plan, since_us: u64, seed: u64) -> Result<Option<Plan>> {
        let wishes =
            Wishes { workload: plan.workload.clone(), length_us: plan.length_us, rate: 5, ..self.wishes.clone() };
        let donor = draw_for(self.executor, self.system, plan.nodes.clone(), &wishes, seed)?;
        Ok(mutate(plan, &donor, &self.system.setting(plan.nodes.clone()), since_us, seed))
    }
}
