//! Runs the tries of saved failures, the most urgent first, within the time that a command has for them.
//!
//! The time only decides whether a try begins. Failing runs wait longest, so stopping the late ones would leave only
//! passes.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use temblor_workloads::plan::Plan;

use super::retry_policy::{Priority, Purpose, RetryPolicy, Try};
use super::try_result::{TryJudge, TryResult};
use crate::campaign::records::record::RetryOutcome;
use crate::executor::processes::Interrupts;
use crate::host::exit::Exit;
use crate::host::terminal::progress;
use crate::host::text::harmless;
use crate::runner::engine::outcome::RunOutcome;
use crate::runner::engine::pool::{self, Job, Pool, Source};
use crate::runner::engine::scheduler::{Pace, Policy, Request};
use crate::runner::engine::settings::{Finished, Runner, run_timeout};

/// Runs a plan in a new folder. That is [`Runner::run`], except in tests.
pub(crate) type Run<'a> = &'a (dyn Fn(&Runner, &Plan, &Path, &Interrupts) -> Finished + Sync);

/// When tries may begin. `None` is no limit.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Deadlines {
    /// For the tries without which nothing can be said about a failure that is not fixed yet.
    pub required: Option<Instant>,
    /// For all other tries.
    pub optional: Option<Instant>,
    /// The end of a search. No plan begins that lasts beyond it, and afterwards runs that exceed their timeout are
    /// stopped.
    pub end: Option<Instant>,
}

/// How tries are run.
pub(crate) struct RetryRunner<'a> {
    pub run: Run<'a>,
    /// Prints a line of progress.
    pub progress: fn(&str),
    pub scratch: &'a Path,
    /// The most tries at once.
    pub width: usize,
    /// The bytes that a try is assumed to need, if several run at once.
    pub run_bytes: Option<u64>,
    pub deadlines: Deadlines,
    /// Whether the first failure that returns ends all tries. After a different one, the search still has to find and
    /// save that.
    pub fails_fast: bool,
    pub interrupts: &'a Interrupts,
}

impl<'a> RetryRunner<'a> {
    /// A runner that makes one try at a time, without a time limit.
    pub(crate) fn unlimited(run: Run<'a>, scratch: &'a Path, interrupts: &'a Interrupts) -> Self {
        Self {
            run,
            progress,
            scratch,
            width: 1,
            run_bytes: None,
            deadlines: Deadlines::default(),
            fails_fast: false,
            interrupts,
        }
    }

    /// Makes the tries of these policies. Returns how long all required ones would take, with those that had no time.
    ///
    /// # Errors
    /// The host failed. What the policies have learned until then is valid.
    pub(crate) fn run_tries(&self, policies: &mut [RetryPolicy]) -> Result<Duration> {
        let begun = Instant::now();
        let mut tries = TryJobs {
            retries: self,
            longest: vec![Duration::ZERO; policies.len()],
            policies,
            running: BTreeMap::new(),
            next_policy: 0,
            begun: 0,
            is_over: false,
            error: None,
        };
        let pace = Pace::new(self.width);
        let deadline = self.deadlines.end;
        Pool::new(pool::Settings { pace, spares: 0, deadline, run_bytes: self.run_bytes }).run(&mut tries)?;

        // Add an estimate for the required tries that are left.
        let mut needed = begun.elapsed();
        for (policy, longest) in tries.policies.iter().zip(tries.longest) {
            let time_per_try = longest.max(plan_length(policy) + Duration::from_secs(1));
            needed += time_per_try * policy.required_runs().div_ceil(self.width) as u32;
        }
        tries.error.map_or(Ok(needed), Err)
    }
}

/// How long the plan of a failure lasts in real time.
fn plan_length(RetryPolicy { regression, .. }: &RetryPolicy) -> Duration {
    // A closed loop ends with its last operation, whatever its length says.
    let is_timed = regression.needs_real_time() && !regression.plan.surroundings.closed_loop;
    Duration::from_micros(if is_timed { regression.plan.length_us } else { 0 })
}

/// The [`Source`] of the jobs that run tries.
struct TryJobs<'a> {
    /// The settings for all tries.
    retries: &'a RetryRunner<'a>,
    policies: &'a mut [RetryPolicy],
    /// The longest run of each policy.
    longest: Vec<Duration>,
    /// The position of the policy after the one that had the latest try.
    next_policy: usize,
    /// Each running try, with the position of its policy.
    running: BTreeMap<u64, (usize, Try)>,
    /// How many tries have begun, which is also the job id of the latest.
    begun: u64,
    /// Whether a failure has returned, and `fails_fast` is set.
    is_over: bool,
    error: Option<anyhow::Error>,
}

impl TryJobs<'_> {
    fn goes_on(&self) -> bool {
        !self.is_over && self.error.is_none() && self.retries.interrupts.count() == 0
    }

    /// The most urgent try that there is time for, with the position of its policy.
    fn choose(&mut self) -> Option<(usize, Try)> {
        let Deadlines { required, optional, end } = self.retries.deadlines;
        let now = Instant::now();
        let queues =
            [(Priority::Required, required), (Priority::RecheckFixed, optional), (Priority::Optional, optional)];
        for (priority, deadline) in queues {
            // Required tries take turns, so that a failure which needs many can't keep the others from getting theirs.
            let first = if priority == Priority::Required { self.next_policy } else { 0 };
            for policy_index in (first..self.policies.len()).chain(0..first) {
                let policy = &mut self.policies[policy_index];
                let expected = if priority == Priority::Optional { self.longest[policy_index] } else { Duration::ZERO };
                let has_time = deadline.is_none_or(|deadline| now + expected < deadline)
                    && end.is_none_or(|end| now + plan_length(policy) < end);
                if has_time && let Some(next) = policy.next(priority) {
                    self.next_policy = policy_index + 1;
                    return Some((policy_index, next));
                }
            }
        }
        None
    }
}

impl<'a> Source<'a> for TryJobs<'a> {
    type Output = (Finished, TryResult);

    fn next(&mut self, _: usize) -> Option<Job<'a, Self::Output>> {
        if !self.goes_on() {
            return None;
        }
        let (policy, tried) = self.choose()?;
        let Try { plan, runner, needed, .. } = tried.clone();
        let saved = self.policies[policy].cause.clone();
        let RetryRunner { run, scratch, .. } = *self.retries;
        self.begun += 1;
        self.running.insert(self.begun, (policy, tried));

        let grace = run_timeout(&runner.settings.system, runner.settings.init_timeout_us, &plan);
        let request = Request { grace: Some(grace), ..Request::new(Policy::ONCE) };
        Some(Job::new(self.begun, move |slot| {
            let finished = slot.run_with(request, |stop| run(&runner, &plan, scratch, stop));
            let try_result = match &finished.execution {
                Ok(run) => {
                    TryJudge { saved: &saved, settings: &runner.settings, plan: &plan, needed: &needed }.result_of(run)
                }
                Err(error) => TryResult::NoVerdict(format!("{error:#}")),
            };
            (finished, try_result)
        }))
    }

    fn wants(&self, id: u64) -> bool {
        let (policy, tried) = &self.running[&id];
        self.goes_on() && self.policies[*policy].wants(&tried.purpose)
    }

    fn finished(&mut self, id: u64, (finished, try_result): Self::Output) {
        let (policy_index, tried) = self.running.remove(&id).expect("it was running");
        let policy = &mut self.policies[policy_index];
        self.longest[policy_index] = self.longest[policy_index].max(finished.took);
        policy.was_cut |= finished.is_stopped;
        if !finished.is_stopped && policy.regression.needs_real_time() {
            (self.retries.progress)(&in_words(policy, &tried.purpose, &try_result));
        }

        let is_shown = policy.record(tried, try_result);
        self.is_over |= self.retries.fails_fast && policy.outcome() == RetryOutcome::Fails && !policy.is_expected();

        // Keep the run's folder only if the reports show it, and then delete the one that they showed before.
        let Ok(mut run) = finished.execution else { return };
        policy.has_failed_to_start |= RunOutcome::of(&run.record.verdict).never_started();
        if run.exit() == Exit::Failed {
            self.error = run.failures.drain(..).next();
        }
        let folder = run.record.path().to_owned();
        if let Some(unneeded) = if is_shown { policy.run.replace(folder) } else { Some(folder) } {
            // If this fails, the files are deleted with the scratch folder.
            let _ = fs::remove_dir_all(unneeded);
        }
    }
}

/// Describes a try and its result.
fn in_words(policy: &RetryPolicy, purpose: &Purpose, try_result: &TryResult) -> String {
    let what = match purpose {
        Purpose::SavedPlan(_) => "saved plan".to_owned(),
        Purpose::MovedFault { fault, .. } => format!("with {fault}"),
        Purpose::New(seed) => format!("new plan {seed}"),
        Purpose::WithoutFaults => "without faults".to_owned(),
    };
    let result = match try_result {
        TryResult::Returned(_) => "failed",
        TryResult::Hidden(_) => "failed in another way",
        TryResult::Clean { .. } => "held",
        TryResult::Untested(_) => "untested",
        TryResult::StepGone { why, .. } => why,
        TryResult::NoVerdict(_) => "inconclusive",
    };
    harmless(&format!("{}: {what}: {result}", policy.regression.name()))
}
