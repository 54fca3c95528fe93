//! A self-check, which temblor's tests turn on: a second conductor gets the inputs of a run, and has to write the same history.

use anyhow::{Result, bail};

use super::ProcessExecutor;
use crate::store::diff::Difference;
use crate::store::record::facts::RunFacts;

pub(super) fn is_wanted() -> bool {
    std::env::var_os("TEMBLOR_CHECK_INPUTS").is_some_and(|value| value == "1")
}

impl ProcessExecutor<'_> {
    /// Makes the check if it is wanted, and notes that in the facts of the run.
    pub(super) fn check_replay(&mut self, facts: &mut RunFacts) -> Result<()> {
        let Some(mut twin) = self.twin.take().filter(|_| self.conductor.flush()) else { return Ok(()) };
        let inputs = self.conductor.take_inputs().expect("a run with a twin records its inputs");
        twin.replay(&inputs);
        let (written, replayed) =
            (std::fs::read(self.setup.folder.file("history.jsonl"))?, twin.into_parts().0.finish()?);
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
