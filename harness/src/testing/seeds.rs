//! The loop over the seeds of a [`Check`]: it repeats runs that a late host has spoiled, and sums up the others.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use temblor_checkers::verdict::Verdict;

use super::{Check, Passed};
use crate::host::exit::Exit;
use crate::host::terminal::{self, note};
use crate::host::text::counted;
use crate::runner::engine::evidence::Evidence;
use crate::runner::engine::outcome::{RunOutcome, reason};
use crate::runner::engine::scheduler::{self, Next, Policy, next};
use crate::runner::engine::scope::Scope;
use crate::runner::engine::tally::Tally;
use crate::runner::sources::further::Further;

/// A run without a violation.
pub(super) struct Attempt {
    pub outcome: RunOutcome,
    pub verdict: Verdict,
    /// The folder to delete if the run is not needed.
    pub folder: PathBuf,
}

/// Makes a run of a seed, or of one of its further plans.
pub(super) type MakeAttempt<'a> = dyn Fn(u64, Option<&Further<'_>>) -> Result<Attempt> + 'a;

impl Check {
    /// Makes a run for each seed. If it has a `scope`, further plans follow while promises in it are untested.
    pub(super) fn run_seeds(&self, policy: Policy, scope: Option<&Scope>, attempt: &MakeAttempt<'_>) -> Result<Passed> {
        let mut runs = Runs { scope: scope.cloned().unwrap_or_default(), ..Runs::default() };
        // A plan from a file is the same for every seed.
        for seed in self.seeds.clone().take(if self.plan.is_some() { 1 } else { usize::MAX }) {
            runs.add(seed, repeated(policy, || attempt(seed, None))?);
        }

        let seed = *self.seeds.end();
        for nth in 1.. {
            let Some(further) = scope.and_then(|scope| Further::after(&runs.tally, scope, seed, nth)) else { break };
            let run = repeated(policy, || attempt(seed, Some(&further)))?;
            runs.add(seed, run);
        }
        runs.finish(&self.folder())
    }
}

/// Repeats a run as the policy says. Only a last run that is not OK keeps its files.
fn repeated(policy: Policy, attempt: impl Fn() -> Result<Attempt>) -> Result<Attempt> {
    let mut attempts = Vec::new();
    loop {
        let run = attempt()?;
        attempts.push(scheduler::Attempt::new(run.outcome.clone()));
        let is_last = next(&policy, &attempts, Duration::MAX) == Next::Keep;
        if !is_last || Exit::from(&run.verdict) == Exit::Clean {
            std::fs::remove_dir_all(&run.folder).context("failed to remove the run directory")?;
        }
        if is_last {
            return Ok(run);
        }
    }
}

/// The result of several runs, none of which violated anything.
#[derive(Debug, Default)]
struct Runs {
    scope: Scope,
    tally: Tally,
    passed: Passed,
    /// The seed and the reason of each run without a verdict, and of each that tested too little.
    without_verdict: Vec<String>,
    untested: Vec<String>,
}

impl Runs {
    fn add(&mut self, seed: u64, Attempt { outcome, verdict, .. }: Attempt) {
        self.tally.add(&outcome, &Evidence::of(&verdict, &outcome, &self.scope));
        let why = format!("seed {seed}: {}", reason(&verdict));
        match outcome {
            RunOutcome::NoVerdict(_) => self.without_verdict.push(why),
            RunOutcome::Untested(_) => self.untested.push(why),
            RunOutcome::Ok | RunOutcome::Failed | RunOutcome::Expected => {
                self.passed.runs += 1;
                self.passed.acknowledged += verdict.counts.acknowledged;
                self.passed.deliveries += verdict.counts.deliveries;
            }
        }
    }

    /// The totals, if every run had a verdict and at least one proved something.
    fn finish(self, folder: &Path) -> Result<Passed> {
        if self.tally.exit() == Exit::Clean {
            if let Some(first) = self.untested.first() {
                let runs = counted(self.tally.runs, "run", "runs");
                note(&format!("temblor: {} of {runs} untested; {first}", self.untested.len()));
                terminal::flush();
            }
            return Ok(self.passed);
        }
        anyhow::ensure!(self.tally.runs > 0, "the range of seeds is empty, so nothing was tested");
        let are_all_untested = self.untested.len() as u64 == self.tally.runs;
        let reasons = if are_all_untested { self.untested } else { self.without_verdict };
        let Some(first) = reasons.first() else {
            return Err(anyhow!(self.tally.closing(&counted(self.tally.runs, "run", "runs"))));
        };
        let count = counted(reasons.len(), "run was inconclusive", "runs were inconclusive");
        Err(anyhow!("{count}; {first}\nfiles: {}", folder.display()))
    }
}
