//! A self-check that temblor's tests turn on. The conductor must depend on its inputs alone, so a second conductor
//! replays the run's inputs, and has to write the same history.
//!
//! Teardown calls `check_replay`. The executor has a `replay_conductor` only if the check is turned on.

use anyhow::{Result, bail};

use super::ProcessExecutor;
use crate::store::diff::Difference;
use crate::store::record::facts::RunFacts;

pub(super) fn is_wanted() -> bool {
    std::env::var_os("TEMBLOR_CHECK_INPUTS").is_some_and(|value| value == "1")
}

impl ProcessExecutor<'_> {
    /// Runs the check if it is turned on, and records that in the facts of the run.
    pub(super) fn check_replay(&mut self, facts: &mut RunFacts) -> Result<()> {
        let Some(mut replay_conductor) = self.replay_conductor.take() else { return Ok(()) };
        // A history that could not be written can't be compared.
        if !self.conductor.flush() {
            return Ok(());
        }

        let inputs = self.conductor.take_inputs().expect("a run with a twin records its inputs");
        replay_conductor.replay(&inputs);
        let written = std::fs::read(self.setup.folder.file("history.jsonl"))?;
        let (recorder, _) = replay_conductor.into_parts();
        let replayed = recorder.finish()?;

        if let Some(difference) = Difference::first(&written, &replayed) {
            bail!(
                "the recorded inputs produce a different history, starting at line {}\n{difference}",
                difference.line
            );
        }
        facts.replayed_inputs = Some(inputs.len() as u64);
        Ok(())
    }
}
