//! What the scheduler knows about one job.

use std::time::Duration;

use super::repetition::{Attempt, Company, Policy};

/// An attempt hangs if it takes twice as long as expected, and this much more.
const SLACK: Duration = Duration::from_secs(2);

pub(crate) type JobId = u64;

/// A job's wish to run one plan.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request {
    pub policy: Policy,
    /// How long an attempt probably takes; zero if nobody knows.
    pub expected: Duration,
    /// How long after the deadline a repetition may end.
    pub overrun: Duration,
    /// At the deadline, an attempt is stopped once it has run for so long. `None`: it is never stopped.
    pub grace: Option<Duration>,
    /// Whether the work is no single run, so that it can't be judged, repeated, or stopped near a limit.
    pub is_opaque: bool,
    /// Whether it starts nodes as processes, and so uses what the host limits.
    pub starts_processes: bool,
}

impl Request {
    pub fn new(policy: Policy) -> Self {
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

#[derive(Debug)]
pub(super) struct Job {
    pub parent: Option<JobId>,
    pub places: usize,
    pub is_cancelled: bool,
    pub state: State,
    /// Its latest request, and the attempts at it that have ended.
    pub request: Request,
    pub attempts: Vec<Attempt>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum State {
    /// It has no open request.
    Working,
    Waiting {
        company: Company,
        since: Duration,
    },
    Running(Running),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Running {
    pub company: Company,
    pub since: Duration,
    /// The most attempts that ran at once during it, including itself.
    pub peak: usize,
    /// Whether it was stopped as it started.
    pub is_void: bool,
    pub is_stopped: bool,
    /// Whether it was stopped to keep the others within a limit.
    pub makes_way: bool,
}

impl Job {
    pub fn new(parent: Option<JobId>, places: usize) -> Self {
        let request = Request::new(Policy::ONCE);
        Self { parent, places, is_cancelled: false, state: State::Working, request, attempts: Vec::new() }
    }

    /// The company that its attempt has or waits for.
    pub fn company(&self) -> Option<Company> {
        match self.state {
            State::Working => None,
            State::Waiting { company, .. } | State::Running(Running { company, .. }) => Some(company),
        }
    }

    pub fn hangs(&self, now: Duration) -> bool {
        let State::Running(running) = self.state else { return false };
        let expected = self.request.expected;
        self.parent.is_none() && !expected.is_zero() && now - running.since > 2 * expected + SLACK
    }
}
