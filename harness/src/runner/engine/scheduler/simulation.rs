//! Drives the scheduler through simulated nightly campaigns with late hosts, OOM kills, failed starts, hangs and
//! interrupts.
//!
//! The simulation keeps its own account of which runs were concurrent, and checks the scheduler's commands against it.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use temblor_workloads::chance::mix;

use super::job::State;
use super::{Attempt, Command, Concurrency, Input, JobId, Limits, Next, Pace, Policy, Request, Resource, Scheduler};
use crate::host::limits::{Limit, Room};
use crate::runner::engine::outcome::{Doubt, Gap, RunOutcome};

const CAMPAIGNS: u64 = 10_000;
/// All times are in seconds, which is also the interval of ticks. The longest run that doesn't hang takes this long.
const LONGEST_RUN: u64 = 5;
/// A run that hangs ends by itself after this time, which is also the grace of a run that needs a verdict.
const HANG_TIME: u64 = 15;
/// The memory of a host with a limit. A run needs 100 to 400.
const MEMORY: u64 = 1_000;

/// A flaw of the scheduler, which the simulation plants by changing its state or its input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mistake {
    ForgetsCompany,
    StartsOthersBesideALoneRun,
    IgnoresTheDeadline,
    ForgetsAWaitingJob,
    ExcusesEveryViolation,
}

/// A job, as the simulation sees it.
#[derive(Default)]
struct Worker {
    parent: Option<JobId>,
    /// How many more jobs of its own it offers, if it is a follow-up.
    children_left: Option<u64>,
    is_waiting: bool,
    running: Option<Run>,
    /// The attempts at its request that have ended.
    ended: Vec<Run>,
}

/// An attempt, with what the simulation has decided about it.
#[derive(Clone)]
struct Run {
    attempt: Attempt,
    ends_at: u64,
    memory: u64,
    had_concurrent_runs: bool,
    is_stopped: bool,
}

/// One simulated campaign.
struct Campaign {
    seed: u64,
    /// How many random numbers have been drawn.
    draws: u64,
    mistake: Option<Mistake>,
    scheduler: Scheduler,
    now: u64,
    is_search: bool,
    deadline: u64,
    interrupted_at: u64,
    /// Whether the host's memory is limited.
    has_limit: bool,
    width_max: usize,
    workers: BTreeMap<JobId, Worker>,
    /// How many jobs have begun, which is also the id of the latest.
    begun: u64,
    /// The scheduler's commands that have yet to be carried out.
    commands: VecDeque<Command>,
    /// When the host was last left to a single run.
    alone_until: u64,
}

/// The result of a check; the error names the broken rule.
type Checked = Result<(), &'static str>;

fn require(holds: bool, rule: &'static str) -> Checked {
    if holds { Ok(()) } else { Err(rule) }
}

impl Campaign {
    fn new(seed: u64, mistake: Option<Mistake>) -> Self {
        let draw = |what: u64, below: u64| mix(seed, &[0, what]) % below;
        let width_max = 1 + draw(0, 5) as usize;
        let is_search = draw(1, 2) == 0;
        let has_limit = draw(2, 2) == 0;
        let deadline = 5 + draw(3, 20);
        let limits = Limits::new(has_limit.then(|| Resource::new(MEMORY, 50, 50 + draw(4, MEMORY))), None);
        let pace = Pace::growing(1 + draw(5, width_max as u64) as usize, width_max, width_max);
        let known_deadline = (mistake != Some(Mistake::IgnoresTheDeadline)).then_some(Duration::from_secs(deadline));
        Self {
            seed,
            draws: 0,
            mistake,
            scheduler: Scheduler::new(pace, usize::from(is_search), limits, known_deadline),
            now: 0,
            is_search,
            deadline,
            interrupted_at: if draw(6, 5) == 0 { 1 + draw(7, deadline) } else { u64::MAX },
            has_limit,
            width_max,
            workers: BTreeMap::new(),
            begun: 0,
            commands: VecDeque::new(),
            alone_until: 0,
        }
    }

    /// A random number below this one.
    fn draw(&mut self, below: u64) -> u64 {
        self.draws += 1;
        mix(self.seed, &[1, self.draws]) % below
    }

    /// Simulates the campaign, second by second, until no job is left.
    fn play(mut self) -> Checked {
        loop {
            self.offer_jobs()?;
            self.check_slots()?;
            if self.workers.is_empty() {
                return Ok(());
            }

            self.now += 1;
            self.check_overrun()?;
            self.measure()?;
            if self.now == self.interrupted_at {
                for job in Vec::from_iter(self.workers.keys().copied()) {
                    self.send(Input::Cancelled { job })?;
                }
            }
            self.end_runs()?;
        }
    }

    /// Fills the free slots with runs and follow-ups, until the deadline.
    fn offer_jobs(&mut self) -> Checked {
        let goes_on = self.now < self.deadline.min(self.interrupted_at);
        let follow_ups =
            Vec::from_iter(self.workers.iter().filter_map(|(id, worker)| worker.children_left.map(|_| *id)));
        for job in follow_ups {
            while goes_on && self.workers[&job].children_left > Some(0) && self.scheduler.vacancies(Some(job)) > 0 {
                self.worker(job).children_left = self.workers[&job].children_left.map(|left| left - 1);
                self.begin_run(Some(job))?;
            }
            if self.workers.values().all(|worker| worker.parent != Some(job)) {
                self.finish(job)?;
            }
        }

        while goes_on && self.scheduler.vacancies(None) > 0 {
            if self.draw(10) == 0 {
                let job = self.begin(None, self.width_max.div_ceil(2))?;
                self.worker(job).children_left = Some(3);
                self.begin_run(Some(job))?;
            } else {
                self.begin_run(None)?;
            }
        }
        Ok(())
    }

    fn begin(&mut self, parent: Option<JobId>, slots: usize) -> Result<JobId, &'static str> {
        self.begun += 1;
        self.workers.insert(self.begun, Worker { parent, ..Worker::default() });
        self.send(Input::Begun { job: self.begun, parent, slots })?;
        Ok(self.begun)
    }

    fn begin_run(&mut self, parent: Option<JobId>) -> Checked {
        let job = self.begin(parent, 1)?;
        let policy = match (parent, self.is_search) {
            (Some(_), _) => Policy::SHRINK,
            (None, true) => Policy::SEARCH,
            (None, false) => Policy::CAMPAIGN,
        };
        let grace = Duration::from_secs(if self.draw(10) == 0 { HANG_TIME } else { 0 });
        let request = Request {
            expected: Duration::from_secs(LONGEST_RUN / 2),
            grace: self.is_search.then_some(grace),
            ..Request::new(policy)
        };
        self.worker(job).is_waiting = true;
        self.send(Input::Requested { job, request })
    }

    fn finish(&mut self, job: JobId) -> Checked {
        self.workers.remove(&job);
        self.send(Input::Finished { job })
    }

    /// Sends a tick. If the runs need more memory than there is, the kernel kills one first.
    fn measure(&mut self) -> Checked {
        let used: u64 = self.runs().map(|run| run.memory).sum();
        let runs = self.workers.values_mut().filter_map(|worker| worker.running.as_mut());
        if let Some(victim) = runs.max_by_key(|run| run.memory).filter(|_| self.has_limit && used > MEMORY) {
            victim.attempt = Attempt { limit: Some(Limit::Memory), ..Attempt::new(RunOutcome::Failed) };
            victim.ends_at = self.now;
        }

        let room = Room { memory: Some(MEMORY.saturating_sub(used)), tasks: None };
        let is_alone = self.runs().count() == 1;
        let commands = self.scheduler.handle(Input::Tick { now: Duration::from_secs(self.now), room: Some(room) });
        let has_stop = commands.iter().any(|command| matches!(command, Command::Stop { .. }));
        require(!is_alone || !has_stop || self.now >= self.deadline, "a run that is alone is not stopped for a limit")?;
        self.execute(commands)?;

        let busy = self.draw(101);
        self.send(Input::Load { busy, are_starting: false })
    }

    fn end_runs(&mut self) -> Checked {
        let has_ended = |worker: &Worker| worker.running.as_ref().is_some_and(|run| run.ends_at <= self.now);
        for job in Vec::from_iter(self.workers.iter().filter(|(_, worker)| has_ended(worker)).map(|(id, _)| *id)) {
            let worker = self.worker(job);
            let run = worker.running.take().unwrap();
            let mut attempt = run.attempt.clone();
            worker.ended.push(run);
            worker.is_waiting = true;

            if self.mistake == Some(Mistake::ExcusesEveryViolation) && attempt.outcome == RunOutcome::Failed {
                attempt.limit = Some(Limit::Memory);
            }
            self.send(Input::Ended { job, attempt })?;
        }
        Ok(())
    }

    fn send(&mut self, input: Input) -> Checked {
        self.plant_mistake();
        let commands = self.scheduler.handle(input);
        self.execute(commands)
    }

    fn plant_mistake(&mut self) {
        let Some(mistake) = self.mistake else { return };
        if mistake == Mistake::ForgetsAWaitingJob {
            self.scheduler.queue.truncate(1);
        }
        for job in self.scheduler.jobs.values_mut() {
            match (&mut job.state, mistake) {
                (State::Running(running), Mistake::ForgetsCompany) => running.peak = 1,
                (State::Running(running), Mistake::StartsOthersBesideALoneRun) => {
                    running.concurrency = Concurrency::Any
                }
                _ => {}
            }
        }
    }

    fn execute(&mut self, commands: Vec<Command>) -> Checked {
        // A job that finishes causes more commands, which come after these.
        self.commands.extend(commands);
        while let Some(command) = self.commands.pop_front() {
            match command {
                Command::Start { job } => self.start(job)?,
                Command::Stop { job } => self.stop(job)?,
                Command::Record { job, attempts, next } => self.record(job, &attempts, next)?,
            }
        }
        Ok(())
    }

    fn start(&mut self, job: JobId) -> Checked {
        require(self.workers[&job].is_waiting, "only a job that waits is started")?;
        let undecided = |doubt| Attempt::new(RunOutcome::NoVerdict(doubt));
        let attempt = match self.draw(24) {
            0 => Attempt::new(RunOutcome::Failed),
            1 | 2 => Attempt { is_late: true, ..undecided(Doubt::Host) },
            3 => Attempt { was_host_busy: true, ..undecided(Doubt::NeverStarted) },
            4 => undecided(Doubt::Unchecked),
            5 => undecided(Doubt::Harness),
            6 => Attempt::new(RunOutcome::Untested(Gap::Everything)),
            _ => Attempt::new(RunOutcome::Ok),
        };
        let took = if self.draw(30) == 0 { HANG_TIME } else { 1 + self.draw(LONGEST_RUN) };
        // A leak takes all memory, whatever runs beside it.
        let memory = if self.draw(60) == 0 { 2 * MEMORY } else { 100 + self.draw(300) };

        let had_concurrent_runs = self.runs().next().is_some();
        for other in self.workers.values_mut().filter_map(|worker| worker.running.as_mut()) {
            other.had_concurrent_runs = true;
        }
        let run = Run { attempt, ends_at: self.now + took, memory, had_concurrent_runs, is_stopped: false };
        let worker = self.worker(job);
        worker.running = Some(run);
        worker.is_waiting = false;
        Ok(())
    }

    fn stop(&mut self, job: JobId) -> Checked {
        let now = self.now;
        let run = self.worker(job).running.as_mut().ok_or("only a job that runs is stopped")?;
        run.is_stopped = true;
        if run.ends_at > now {
            // It is still judged, and may have shown its violation already.
            if run.attempt.outcome != RunOutcome::Failed {
                run.attempt = Attempt::new(RunOutcome::NoVerdict(Doubt::Unchecked));
            }
            run.attempt.is_aborted = true;
            run.ends_at = now;
            run.memory = 0;
        }
        Ok(())
    }

    /// Checks the attempts of a finished request, and ends its job.
    fn record(&mut self, job: JobId, attempts: &[Attempt], next: Next) -> Checked {
        let Worker { ended, is_waiting, .. } = self.workers.get(&job).ok_or("each run is recorded once")?;
        require(*is_waiting && ended.len() == attempts.len(), "each attempt is recorded")?;
        require(!matches!(next, Next::Repeat(_)), "a recorded run is not repeated")?;

        let was_killed_in_company = |run: &Run| run.attempt.limit.is_some() && run.had_concurrent_runs;
        let (last, earlier) = ended.split_last().ok_or("each run has an attempt")?;
        let is_violation = |run: &&Run| run.attempt.outcome == RunOutcome::Failed;
        require(earlier.iter().filter(is_violation).all(was_killed_in_company), "no violation is lost")?;
        require(!was_killed_in_company(last), "a kill beside other runs is no violation")?;

        for (at, (run, attempt)) in ended.iter().zip(attempts).enumerate() {
            let follows_kill = at > 0 && was_killed_in_company(&ended[at - 1]) && !run.is_stopped;
            require(
                !run.had_concurrent_runs || !follows_kill && attempt.concurrency != Concurrency::Alone,
                "a lone run has no company",
            )?;
        }
        self.finish(job)
    }

    /// Checks that no more runs are under way than allowed, and that no slot is wasted.
    fn check_slots(&mut self) -> Checked {
        let running = self.runs().filter(|run| !run.is_stopped).count();
        require(running <= self.width_max + usize::from(self.is_search), "no more runs than jobs and spares")?;

        let mut waiting = self.workers.values().filter(|worker| worker.is_waiting);
        if self.scheduler.has_job_with(Concurrency::Alone) {
            self.alone_until = self.now;
        } else if self.runs().count() < self.scheduler.pace.now() {
            require(
                waiting.clone().all(|worker| !worker.ended.is_empty()),
                "no place is idle while a job could start",
            )?;
        }
        require(waiting.next().is_none() || self.runs().next().is_some(), "no place is idle while a job could start")
    }

    /// A search stops its runs at the deadline, except those that need a verdict. A campaign lets all of them end. The
    /// runs that have had to wait for a slot, or for a repetition alone, come after those.
    fn check_overrun(&self) -> Checked {
        let has_grace = |id: &JobId| self.scheduler.jobs[id].request.grace != Some(Duration::ZERO);
        let is_overdue = |since: u64| self.now > since.saturating_add(2);
        let may_go_on = !is_overdue(self.deadline.max(self.alone_until.saturating_add(1)))
            || self.workers.iter().all(|(id, worker)| worker.children_left.is_some() || has_grace(id));
        let latest = self.deadline + HANG_TIME * 3 * (self.width_max as u64 + 1);
        require(may_go_on && self.now <= latest && !is_overdue(self.interrupted_at), "the night ends in time")
    }

    fn runs(&self) -> impl Iterator<Item = &Run> + Clone {
        self.workers.values().filter_map(|worker| worker.running.as_ref())
    }

    fn worker(&mut self, job: JobId) -> &mut Worker {
        self.workers.get_mut(&job).unwrap()
    }
}

/// The seed of the first campaign that breaks a rule, and that rule.
fn first_broken_rule(mistake: Option<Mistake>) -> Option<(u64, &'static str)> {
    (0..CAMPAIGNS).find_map(|seed| Some((seed, Campaign::new(seed, mistake).play().err()?)))
}

#[test]
fn the_scheduler_keeps_its_rules_in_ten_thousand_nights() {
    assert_eq!(first_broken_rule(None), None);
}

#[test]
fn each_planted_mistake_breaks_its_rule() {
    for (mistake, rule) in [
        (Mistake::ForgetsCompany, "a kill beside other runs is no violation"),
        (Mistake::StartsOthersBesideALoneRun, "a lone run has no company"),
        (Mistake::IgnoresTheDeadline, "the night ends in time"),
        (Mistake::ForgetsAWaitingJob, "no place is idle while a job could start"),
        (Mistake::ExcusesEveryViolation, "no violation is lost"),
    ] {
        assert_eq!(first_broken_rule(Some(mistake)).map(|(_, rule)| rule), Some(rule), "{mistake:?}");
    }
}
