//! What the scheduler knows about one job.

use std::time::Duration;

use super::repetition::{Attempt, Concurrency, Policy};

/// An attempt hangs if it takes twice as long as expected, and this much more.
const SLACK: Duration = Duration::from_secs(2);

pub(crate) type JobId = u64;

/// A job's request to run one plan.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request {
    pub policy: Policy,
    /// How long an attempt probably takes; zero if nobody knows.
    pub expected: Duration,
    /// How long after the deadline a repetition may end.
    pub overrun: Duration,
    /// At the deadline, an attempt is stopped once it has run for this long. `None`: it is never stopped.
    pub grace: Option<Duration>,
    /// Whether the work is no single run, so that it can't be judged, repeated, or stopped near a limit.
    pub is_opaque: bool,
    /// Whether the work starts nodes as processes, and so uses what the host limits.
    pub starts_processes: bool,
}

impl Request {
    pub(crate) fn new(policy: Policy) -> Self {
        Self {
            policy,
            expected: Duration::ZERO,
            overrun: Duration::ZERO,
            grace: None,
            is_opaque: false,
            starts_processes: true,
        }
    }
}

/// A job that holds slots.
#[derive(Debug)]
pub(super) struct Job {
    /// The job whose slots this one shares; `None` for a job of the command itself.
    pub parent: Option<JobId>,
    pub slots: usize,
    pub is_cancelled: bool,
    pub state: State,
    /// The job's latest request, and the attempts at it that have ended.
    pub request: Request,
    pub attempts: Vec<Attempt>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum State {
    /// The job has no open request.
    Working,
    /// The job has requested an attempt, which may not start yet.
    Waiting {
        concurrency: Concurrency,
        since: Duration,
    },
    Running(Running),
}

/// An attempt that is under way.
#[derive(Clone, Copy, Debug)]
pub(super) struct Running {
    pub concurrency: Concurrency,
    pub since: Duration,
    /// The most attempts that ran at once during it, including itself.
    pub peak: usize,
    /// Whether the attempt was stopped as it started.
    pub is_stopped_at_start: bool,
    pub is_stopped: bool,
    /// Whether the attempt was stopped to keep the others within a limit.
    pub is_preempted: bool,
}

impl Job {
    pub(super) fn new(parent: Option<JobId>, slots: usize) -> Self {
        let request = Request::new(Policy::ONCE);
        Self { parent, slots, is_cancelled: false, state: State::Working, request, attempts: Vec::new() }
    }

    /// The concurrency that the job's attempt has or waits for.
    pub(crate) fn concurrency(&self) -> Option<Concurrency> {
        match self.state {
            State::Working => None,
            State::Waiting { concurrency, .. } | State::Running(Running { concurrency, .. }) => Some(concurrency),
        }
    }

    /// Whether the job's attempt takes much longer than expected. Only the command's own jobs count.
    pub(crate) fn hangs(&self, now: Duration) -> bool {
        let State::Running(running) = self.state else { return false };
        let expected = self.request.expected;
        self.parent.is_none() && !expected.is_zero() && now - running.since > 2 * expected + SLACK
    }
}
