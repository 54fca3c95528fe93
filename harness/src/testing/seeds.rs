//! The loop over the seeds of a [`Check`]: it repeats runs that prove nothing, and sums up the others.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use temblor_checkers::verdict::Verdict;

use super::{Check, Passed};
use crate::host::exit::Exit;
use crate::host::terminal::{self, note};
use crate::host::text::counted;
use crate::runner::engine::outcome::{RunOutcome, reason};
use crate::runner::engine::scheduler::{self, Next, Policy, next};
use crate::runner::engine::tally::{Tally, Tolerance};

/// A run without a violation.
pub(super) struct Attempt {
    pub outcome: RunOutcome,
    pub verdict: Verdict,
    /// The folder to delete if the run is not needed.
    pub folder: PathBuf,
}

impl Check {
    /// Calls `attempt` for each seed until its run proves something. Only the last run of a seed that proves nothing
    /// keeps its files.
    pub(super) fn run_seeds(&self, policy: Policy, attempt: &dyn Fn(u64) -> Result<Attempt>) -> Result<Passed> {
        let mut runs = Runs::new();
        for seed in self.seeds.clone() {
            let mut attempts = Vec::new();
            loop {
                let Attempt { outcome, verdict, folder } = attempt(seed)?;
                let outcome = Tolerance::CHECK.apply(outcome);
                attempts.push(scheduler::Attempt::new(outcome.clone()));
                let is_last = next(&policy, &attempts, Duration::MAX) == Next::Keep;
                if !is_last || outcome == RunOutcome::Ok {
                    std::fs::remove_dir_all(folder).context("failed to remove the run directory")?;
                }
                if is_last {
                    runs.add(seed, &outcome, &verdict);
                    break;
                }
            }
            // A plan from a file is the same for every seed.
            if self.plan.is_some() {
                break;
            }
        }
        runs.finish(&self.folder())
    }
}

/// The result of several runs, none of which violated anything.
#[derive(Debug)]
struct Runs {
    tally: Tally,
    passed: Passed,
    /// The seed and the reason of each run without a verdict, and of each that tested too little.
    without_verdict: Vec<String>,
    untested: Vec<String>,
}

impl Runs {
    fn new() -> Self {
        let tally = Tally::new(Tolerance::CHECK);
        Self { tally, passed: Passed::default(), without_verdict: Vec::new(), untested: Vec::new() }
    }

    fn add(&mut self, seed: u64, outcome: &RunOutcome, verdict: &Verdict) {
        self.tally.add(outcome);
        let why = format!("seed {seed}: {}", reason(verdict));
        match outcome {
            RunOutcome::NoVerdict(_) => self.without_verdict.push(why),
            RunOutcome::Untested { .. } => self.untested.push(why),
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
                note(&format!("temblor: {} of {runs} hardly tested; {first}", self.untested.len()));
                terminal::flush();
            }
            return Ok(self.passed);
        }
        let reasons = if self.without_verdict.is_empty() { self.untested } else { self.without_verdict };
        let first = reasons.first().context("the range of seeds is empty, so nothing was tested")?;
        let count = counted(reasons.len(), "run was inconclusive", "runs were inconclusive");
        Err(anyhow!("{count}; {first}\nfiles: {}", folder.display()))
    }
}
