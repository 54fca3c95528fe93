//! A job's side of a pool. Through its [`Slot`], a job asks the scheduler before it starts any node, and learns whether
//! to repeat the run.

use std::path::Path;

use temblor_workloads::plan::Plan;

use super::Pool;
use crate::executor::processes::Interrupts;
use crate::host::terminal::note;
use crate::runner::engine::outcome::RunOutcome;
use crate::runner::engine::scheduler::{Attempt, Input, JobId, Next, Policy, Request};
use crate::runner::engine::settings::{Finished, Runner};

/// A running job's permission for one run at a time.
pub(crate) struct Slot {
    pub(super) id: JobId,
    /// The job's slots, as a pool for jobs of its own.
    pub pool: Pool,
    /// Signals that nobody needs the job's result any more.
    pub interrupts: Interrupts,
}

/// The scheduler's answer to a request, or to the end of an attempt.
pub(super) enum Reply {
    Start(Interrupts),
    Record(Vec<Attempt>, Next),
}

/// The attempts at one plan.
pub(crate) struct Repeated<T> {
    /// All attempts, as the scheduler has seen them.
    pub attempts: Vec<Attempt>,
    /// The results of the attempts that were repeated.
    pub earlier: Vec<T>,
    /// The result of the attempt that counts.
    pub last: T,
    /// Whether to keep that result, or to try another plan.
    pub next: Next,
}

impl Slot {
    /// Calls `work` for each attempt that the scheduler starts. Its argument tells it when to stop.
    pub(crate) fn attempts<T>(
        &self,
        request: Request,
        mut work: impl FnMut(&Interrupts) -> (Attempt, T),
    ) -> Repeated<T> {
        let mut results = Vec::new();
        let mut input = Input::Requested { job: self.id, request };
        // The limit of the host that the previous attempt has met.
        let mut limit = None;
        loop {
            match self.ask(input) {
                Reply::Start(stop) => {
                    if let Some(limit) = limit.filter(|_| stop.count() == 0) {
                        note(&format!("parallel runs may have been short of {limit}; repeating an affected run alone"));
                    }
                    let (attempt, result) = work(&stop);
                    limit = attempt.limit;
                    results.push(result);
                    input = Input::Ended { job: self.id, attempt };
                }
                Reply::Record(attempts, next) => {
                    let last = results.pop().expect("each request gets an attempt");
                    return Repeated { attempts, earlier: results, last, next };
                }
            }
        }
    }

    /// Runs a plan once, in a new folder in `scratch`.
    pub(crate) fn run(&self, runner: &Runner, plan: &Plan, scratch: &Path) -> Finished {
        self.run_with(Request::new(Policy::ONCE), |stop| runner.run(plan, scratch, stop))
    }

    /// Like [`Slot::attempts`], for runs in a scratch folder. Only the last one keeps its files.
    pub(crate) fn run_with(&self, request: Request, mut run: impl FnMut(&Interrupts) -> Finished) -> Finished {
        let repeated = self.attempts(request, |stop| {
            let finished = run(stop);
            (finished.attempt.clone(), finished)
        });
        for execution in repeated.earlier.iter().flat_map(|finished| &finished.execution) {
            // If this fails, the files are deleted with the scratch folder.
            let _ = std::fs::remove_dir_all(execution.record.path());
        }
        // A preempted run only counts if it has a violation, which the caller still needs.
        let was_preempted = repeated.attempts.last().is_some_and(|attempt| attempt.was_preempted);
        Finished { is_stopped: repeated.last.is_stopped && !was_preempted, ..repeated.last }
    }

    /// Does other work that loads the host. It counts as a concurrent run, and waits while a run is alone.
    pub(crate) fn beside_runs<T>(&self, work: impl FnOnce() -> T) -> T {
        let mut work = Some(work);
        let request = Request { is_opaque: true, ..Request::new(Policy::ONCE) };
        let once = |_: &Interrupts| (Attempt::new(RunOutcome::Ok), work.take().map(|work| work()));
        self.attempts(request, once).last.expect("opaque work is not repeated")
    }

    /// Sends an input to the scheduler, and waits for its reply.
    fn ask(&self, input: Input) -> Reply {
        let mut state = self.pool.state();
        self.pool.execute(&mut state, input);
        loop {
            if let Some(reply) = state.jobs.get_mut(&self.id).and_then(|handles| handles.reply.take()) {
                return reply;
            }
            state = self.pool.shared.replied.wait(state).expect("a panic ends the process");
        }
    }
}
