//! `temblor regressions verify`: tries a saved failure as often as it takes to call it fixed, without a time limit.

use std::path::Path;

use super::earlier;
use super::regressions::{self, Regression};
use super::retry_policy::{RetryEffort, RetryPolicy};
use super::retry_runner::RetryRunner;
use super::saved_settings::results_near;
use super::state::RegressionState;
use crate::campaign::records::record::RetryOutcome;
use crate::host::exit::Exit;
use crate::host::terminal::complain;

/// Verifies the regressions in a folder.
pub(crate) struct Verifier<'a> {
    pub folder: &'a Path,
    pub retries: &'a RetryRunner<'a>,
    /// How many new plans have to pass too, if the user has chosen that.
    pub new_plans: Option<u64>,
    /// Whether to delete a regression that is fixed.
    pub closes: bool,
}

/// What became of one regression.
pub(crate) struct Verified {
    pub name: String,
    pub exit: Exit,
    /// The result in a word or two: `fixed`, `still there`.
    pub word: &'static str,
    pub why: String,
    /// The command that runs a new plan which shows the failure.
    pub command: Option<String>,
}

impl Verifier<'_> {
    pub(crate) fn verify(&self, mut regression: Regression) -> Verified {
        let name = regression.name();
        regression.recover_settings(&results_near(self.folder), None);
        let mut effort =
            RetryEffort { new_plans: self.new_plans.unwrap_or(regression.new_plans()), ..regression.effort() };
        effort.substitutes = effort.substitutes.min(effort.new_plans.try_into().unwrap_or(u32::MAX));

        let base = regression.base(self.folder);
        // The clean tries of earlier searches were made with other builds.
        let earlier = RegressionState::read(self.folder, &name).reopened();
        let mut policies =
            [RetryPolicy::new(regression, Some(self.folder), &|saved| saved.settings_from(&base), earlier, effort)];
        if let passes @ 2.. = policies[0].passes_needed() {
            (self.retries.progress)(&format!("{name}: each plan has to pass {passes} runs on real processes"));
        }

        let mut outcome = self.retries.run_tries(&mut policies).map(drop);
        let [policy] = policies;
        let line = policy.line();
        let (word, why) = earlier::words(&line);
        let mut verified =
            Verified { name, exit: Exit::Violation, word, why: why.to_owned(), command: policy.command() };
        match line.outcome {
            RetryOutcome::Fails => outcome = outcome.and(policy.save(self.folder)),
            RetryOutcome::FailsOtherwise => verified.why += &format!(": {}", line.why),
            RetryOutcome::Fixed if outcome.is_ok() => {
                verified.exit = Exit::Clean;
                if self.closes {
                    outcome = regressions::forget(self.folder, &verified.name);
                    verified.word = if outcome.is_ok() { "fixed and closed" } else { word };
                }
            }
            _ => {
                verified.exit = Exit::Inconclusive;
                verified.word = "unclear";
                if self.retries.interrupts.count() > 0 {
                    verified.why = format!("interrupted by {}", self.retries.interrupts.name());
                }
            }
        }
        if let Err(error) = outcome {
            complain(&error);
            verified.exit = verified.exit.worst(Exit::Failed);
        }
        verified
    }
}
