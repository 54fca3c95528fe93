//! Decides when runs start, stop and are repeated. It does no I/O: [`super::pool`] gives it the time and the host's
//! measurements, and executes its commands.
//!
//! A job holds slots, and may have jobs of its own, which share them. To run a plan, a job makes a [`Request`]. The
//! scheduler answers with one or more attempts, and then has the job record the last.

mod job;
mod limits;
mod pace;
mod repetition;
#[cfg(test)]
mod simulation;

use std::collections::BTreeMap;
use std::time::Duration;

use self::job::{Job, Running, State};
pub(crate) use self::job::{JobId, Request};
pub(crate) use self::limits::{Limits, Resource};
pub(crate) use self::pace::{FULL_PERCENT, IDLE_PERCENT, Pace};
pub(crate) use self::repetition::{Attempt, Concurrency, Next, Policy, final_class, next};
use super::outcome::RunOutcome;
use crate::host::limits::Room;

/// Attempts are cut short this long before the deadline, which leaves the time to judge them.
pub(crate) const CLOSING: Duration = Duration::from_millis(800);

/// An event that the scheduler receives.
#[derive(Clone, Debug)]
pub(crate) enum Input {
    /// The time since the scheduler was created, and what the host has left, if that was measured.
    Tick {
        now: Duration,
        room: Option<Room>,
    },
    /// The share of the processors that was busy lately, in percent. It comes about once a second, or never.
    Load {
        busy: u64,
        are_starting: bool,
    },
    /// A job takes its slots.
    Begun {
        job: JobId,
        parent: Option<JobId>,
        slots: usize,
    },
    Requested {
        job: JobId,
        request: Request,
    },
    Ended {
        job: JobId,
        attempt: Attempt,
    },
    /// Nobody needs the job's result any more, for example after an interrupt.
    Cancelled {
        job: JobId,
    },
    /// A job gives its slots back.
    Finished {
        job: JobId,
    },
}

/// What the scheduler decides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Command {
    Start {
        job: JobId,
    },
    Stop {
        job: JobId,
    },
    /// The request is over, and the last of these attempts counts.
    Record {
        job: JobId,
        attempts: Vec<Attempt>,
        next: Next,
    },
}

/// The state of all jobs of one command.
#[derive(Debug)]
pub(crate) struct Scheduler {
    now: Duration,
    deadline: Option<Duration>,
    pace: Pace,
    /// How many attempts may hang while others take their slots.
    spares: usize,
    limits: Limits,
    /// Whether processors are idle. On a busy host, a slow attempt does not hang.
    is_idle: bool,
    /// Whether a start has succeeded, or has failed while no other run was under way. Until then, a busy host may
    /// explain a failed start.
    has_tried_start: bool,
    jobs: BTreeMap<JobId, Job>,
    /// The jobs that wait for an attempt, the earliest first.
    queue: Vec<JobId>,
}

impl Scheduler {
    pub(crate) fn new(pace: Pace, spares: usize, limits: Limits, deadline: Option<Duration>) -> Self {
        Self {
            now: Duration::ZERO,
            deadline,
            pace: pace.within(limits.fitting()),
            spares,
            limits,
            is_idle: false,
            has_tried_start: false,
            jobs: BTreeMap::new(),
            queue: Vec::new(),
        }
    }

    pub(crate) fn pace(&self) -> &Pace {
        &self.pace
    }

    /// How many slots there are for the jobs of this parent.
    pub(crate) fn width(&self, parent: Option<JobId>) -> usize {
        parent.map_or(self.pace.now(), |parent| self.jobs[&parent].slots)
    }

    /// How many of the slots for the jobs of this parent are free.
    pub(crate) fn vacancies(&self, parent: Option<JobId>) -> usize {
        let taken: usize = self.jobs.values().filter(|job| job.parent == parent).map(|job| job.slots).sum();
        if parent.is_some() {
            return self.width(parent).saturating_sub(taken);
        }
        if self.has_job_with(Concurrency::Alone) {
            return 0;
        }
        let width = if self.has_job_with(Concurrency::Fewer) { self.reduced_pace() } else { self.pace.now() };
        (width + self.hanging()).saturating_sub(taken)
    }

    /// Handles one input, and returns the commands that follow from it.
    pub(crate) fn handle(&mut self, input: Input) -> Vec<Command> {
        let mut commands = Vec::new();
        match input {
            Input::Tick { now, room } => {
                self.now = now;
                commands.extend(room.and_then(|room| self.follow_room(room)));
            }
            Input::Load { busy, are_starting } => self.follow_load(busy, are_starting),
            Input::Begun { job, parent, slots } => _ = self.jobs.insert(job, Job::new(parent, slots)),
            Input::Requested { job, request } => {
                self.job(job).request = request;
                self.enqueue(job, Concurrency::Any);
            }
            Input::Ended { job, attempt } => commands.extend(self.end_attempt(job, attempt)),
            Input::Cancelled { job } => self.job(job).is_cancelled = true,
            Input::Finished { job } => _ = self.jobs.remove(&job),
        }

        self.pace.limit(self.limits.fitting());
        self.serve_queue(&mut commands);
        self.stop_unwanted(&mut commands);
        commands
    }

    /// Adapts the pace to the load of the processors.
    fn follow_load(&mut self, busy: u64, are_starting: bool) {
        self.is_idle = busy < IDLE_PERCENT && self.running().count() < self.limits.fitting();
        // While a repetition keeps other runs from starting, idle processors are no reason to add runs.
        let is_held_back = self.has_job_with(Concurrency::Fewer) || self.has_job_with(Concurrency::Alone);
        if !is_held_back {
            let taken: usize = self.jobs.values().filter(|job| job.parent.is_none()).map(|job| job.slots).sum();
            self.pace.follow(taken.saturating_sub(self.hanging()));
        }
        self.pace.adapt(if is_held_back || are_starting { busy.max(IDLE_PERCENT) } else { busy });
    }

    /// Learns what a run needs. Near a limit, stops the youngest run before the kernel kills one.
    fn follow_room(&mut self, room: Room) -> Option<Command> {
        let starts_processes = |(id, _): &(JobId, &Running)| self.jobs[id].request.starts_processes;
        let running = self.running().filter(starts_processes).count();
        let stopping = self.running().filter(starts_processes).filter(|(_, running)| running.is_stopped).count();
        let stoppable = self
            .running()
            .filter(starts_processes)
            .filter(|(id, attempt)| !attempt.is_stopped && !self.jobs[id].request.is_opaque);
        let youngest = stoppable.max_by_key(|(id, running)| (running.since, *id)).map(|(id, _)| id);

        self.limits.observe(self.now, room, running);
        // The last run is never stopped: if it needs more than there is, it may have a leak.
        let job = youngest.filter(|_| running - stopping >= 2 && self.limits.is_near(stopping > 0))?;
        self.limits.lower(running);
        if let State::Running(running) = &mut self.job(job).state {
            running.is_stopped = true;
            running.is_preempted = true;
        }
        Some(Command::Stop { job })
    }

    fn end_attempt(&mut self, id: JobId, mut attempt: Attempt) -> Option<Command> {
        let State::Running(running) = std::mem::replace(&mut self.job(id).state, State::Working) else {
            unreachable!("only an attempt that has started can end");
        };
        if self.jobs[&id].request.is_opaque {
            return Some(self.record(id, Next::Keep));
        }

        attempt.concurrency = running.concurrency;
        attempt.had_concurrent_runs = running.peak > 1;
        attempt.was_preempted = running.is_preempted && attempt.is_aborted;
        attempt.is_crowded_start = attempt.was_host_busy && attempt.had_concurrent_runs && !self.has_tried_start;
        if running.is_stopped_at_start && attempt.outcome != RunOutcome::Failed {
            // The attempt has no verdict anyway, and a repetition would be stopped too, so no limit excuses it.
            attempt.limit = None;
        }
        if !running.is_stopped {
            self.learn_from(id, &attempt, running.peak);
        }

        let time_left = self.time_left(id);
        let job = self.job(id);
        job.attempts.push(attempt);
        match next(&job.request.policy, &job.attempts, time_left) {
            Next::Repeat(concurrency) => {
                self.enqueue(id, concurrency);
                None
            }
            next => Some(self.record(id, next)),
        }
    }

    /// Adapts the pace and the limits to an attempt that came to its end as one of this many.
    fn learn_from(&mut self, id: JobId, attempt: &Attempt, running: usize) {
        let has_started = !attempt.outcome.never_started();
        self.has_tried_start |= has_started || attempt.concurrency == Concurrency::Alone;
        if attempt.is_crowded_start {
            self.pace.restart();
        } else if attempt.is_late || has_started {
            self.pace.record_run(attempt.is_late);
        }

        if attempt.is_excused_by_limit() {
            self.limits.lower(running);
        } else if has_started && self.jobs[&id].request.starts_processes {
            self.limits.confirm_need();
        }
    }

    /// Starts the waiting attempts that may start, and drops the repetitions that are no longer of use.
    fn serve_queue(&mut self, commands: &mut Vec<Command>) {
        for id in self.queue.clone() {
            if self.is_repetition_futile(id) {
                self.queue.retain(|other| *other != id);
                commands.push(self.record(id, Next::Keep));
            }
        }
        for id in self.queue.clone() {
            if self.may_start(id) {
                self.queue.retain(|other| *other != id);
                self.start(id);
                commands.push(Command::Start { job: id });
            }
        }
    }

    /// Whether a waiting repetition should be dropped, so that the last attempt counts.
    fn is_repetition_futile(&self, id: JobId) -> bool {
        let job = &self.jobs[&id];
        match job.attempts.last() {
            // An attempt that a limit has broken says nothing about the system, so it must not be the last.
            Some(last) if last.is_excused_by_limit() => false,
            Some(last) if last.is_crowded_start => self.has_tried_start || self.is_unwanted(job, Duration::ZERO),
            Some(_) => self.time_left(id).is_zero(),
            None => false,
        }
    }

    fn may_start(&self, id: JobId) -> bool {
        let job = &self.jobs[&id];
        let State::Waiting { concurrency, since } = job.state else { return false };
        if self.running().any(|(_, running)| running.concurrency == Concurrency::Alone) {
            return false;
        }
        // An unwanted attempt is stopped as it starts, and so needs no room.
        if self.is_unwanted(job, Duration::ZERO) {
            return true;
        }

        let running = self.running().count();
        if concurrency == Concurrency::Alone {
            return running == 0;
        }
        if self.has_job_with(Concurrency::Alone) || running >= self.limits.fitting() {
            return false;
        }

        // A repetition that wants fewer runs beside it waits for that, but no longer than one run takes.
        let expected = job.request.expected;
        let can_wait =
            concurrency == Concurrency::Fewer && self.now - since <= expected && self.time_left(id) > expected;
        let slots = if can_wait { self.reduced_pace() } else { self.pace.now() };
        running - self.hanging() < slots
    }

    fn start(&mut self, id: JobId) {
        let peak = self.running().count() + 1;
        for job in self.jobs.values_mut() {
            if let State::Running(other) = &mut job.state {
                other.peak = other.peak.max(peak);
            }
        }

        let job = &self.jobs[&id];
        let is_stopped_at_start = self.is_unwanted(job, Duration::ZERO);
        let concurrency = job.concurrency().filter(|_| !is_stopped_at_start).unwrap_or(Concurrency::Any);
        let running =
            Running { concurrency, since: self.now, peak, is_stopped_at_start, is_stopped: false, is_preempted: false };
        self.job(id).state = State::Running(running);
    }

    fn stop_unwanted(&mut self, commands: &mut Vec<Command>) {
        let unwanted = self
            .running()
            .filter(|(id, running)| !running.is_stopped && self.is_unwanted(&self.jobs[id], self.now - running.since));
        for id in Vec::from_iter(unwanted.map(|(id, _)| id)) {
            if let State::Running(running) = &mut self.job(id).state {
                running.is_stopped = true;
            }
            commands.push(Command::Stop { job: id });
        }
    }

    /// Whether an attempt that has run for this long has to stop.
    fn is_unwanted(&self, job: &Job, running_for: Duration) -> bool {
        let is_closing = self.deadline.is_some_and(|deadline| self.now + CLOSING >= deadline);
        job.is_cancelled || is_closing && job.request.grace.is_some_and(|grace| running_for >= grace)
    }

    /// For how much longer another attempt of this job can start, and probably still end in time.
    fn time_left(&self, id: JobId) -> Duration {
        let job = &self.jobs[&id];
        match self.deadline {
            _ if self.is_unwanted(job, Duration::ZERO) => Duration::ZERO,
            Some(deadline) => (deadline + job.request.overrun).saturating_sub(self.now + job.request.expected),
            None => Duration::MAX,
        }
    }

    fn enqueue(&mut self, id: JobId, concurrency: Concurrency) {
        self.job(id).state = State::Waiting { concurrency, since: self.now };
        self.queue.push(id);
    }

    /// Ends a job's request, so that its last attempt counts.
    fn record(&mut self, id: JobId, next: Next) -> Command {
        let job = self.job(id);
        job.state = State::Working;
        Command::Record { job: id, attempts: std::mem::take(&mut job.attempts), next }
    }

    /// The pace while a repetition needs fewer runs beside it.
    fn reduced_pace(&self) -> usize {
        (self.pace.now() - self.pace.now().div_ceil(3)).max(1)
    }

    /// How many attempts hang, and have left their slots to others.
    fn hanging(&self) -> usize {
        if !self.is_idle || self.spares == 0 {
            return 0;
        }
        self.jobs.values().filter(|job| job.hangs(self.now)).count().min(self.spares)
    }

    fn has_job_with(&self, concurrency: Concurrency) -> bool {
        self.jobs.values().any(|job| job.concurrency() == Some(concurrency))
    }

    fn running(&self) -> impl Iterator<Item = (JobId, &Running)> {
        self.jobs.iter().filter_map(|(id, job)| match &job.state {
            State::Running(running) => Some((*id, running)),
            State::Working | State::Waiting { .. } => None,
        })
    }

    fn job(&mut self, id: JobId) -> &mut Job {
        self.jobs.get_mut(&id).expect("the job has begun")
    }
}
