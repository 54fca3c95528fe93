//! Finding planted bugs: whether a run shows one, and runs that learn from each other without a campaign.

use anyhow::Result;
use temblor_checkers::verdict::{Judgement, Standing, Verdict};
use temblor_workloads::draw::Wishes;

use crate::executor::virtual_time::RunIo;
use crate::run::coverage::behaviours::Sequences;
use crate::runner::sources::feedback::{Memory, Planner};
use crate::runner::sources::generator::varied;
use crate::runner::trial::Trials;

/// Trials in virtual time with the feedback of a search. The benchmark `planted_bugs` measures what that gains.
pub struct GuidedTrials<'a> {
    trials: Trials<'a>,
    memory: Memory,
}

impl<'a> GuidedTrials<'a> {
    /// Begins without knowledge of earlier runs.
    pub fn new(trials: Trials<'a>) -> Self {
        Self { trials, memory: Memory::default() }
    }

    /// Runs the plan of a seed, or a variant of an earlier plan that reached a rare behaviour.
    ///
    /// # Errors
    /// The plan can't be drawn or run.
    pub fn run(&mut self, seed: u64) -> Result<Verdict> {
        let system = self.trials.system;
        let executor = self.trials.executor();
        let original = &|seed| varied(executor, system, seed);
        let generated = Planner { system, executor, wishes: Wishes::default(), original }.next(&self.memory, seed)?;

        let mut sequences = Some(Sequences::default());
        let trial = self.trials.run_observed(&generated.plan, RunIo::default(), &mut sequences)?;
        if let Some(sequences) = sequences {
            self.memory.learn(&generated, sequences.observed(0));
        }
        Ok(trial.verdict)
    }
}

/// Whether a promise of this property was broken. If its condition did not hold, the promise does not count.
pub fn violates(verdict: &Verdict, property: &str) -> bool {
    let named = verdict.properties.iter().find(|judged| judged.property == property);
    named.is_some_and(|judged| judged.standing == Standing::Promised && judged.judgement == Judgement::Invalid)
}
