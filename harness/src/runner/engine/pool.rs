//! Executes the commands of a [`Scheduler`], and gives it the time and the host's measurements.
//!
//! A [`Source`] offers jobs and gets their results, on the caller's thread. Each job has a thread to itself, so that
//! judging one run never delays the controller of another. A job runs its plans through its [`Slot`].

mod slot;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use self::slot::Reply;
pub(crate) use self::slot::{Repeated, Slot};
use super::scheduler::{Command, Input, JobId, Limits, Pace, Resource, Scheduler};
use crate::config::options::Executor;
use crate::executor::processes::{Interrupts, Stopper};
use crate::host::limits::Meter;

/// How often the pool consults its source while no job ends.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A job gets as much stack as the main thread usually has.
const STACK_BYTES: usize = 8 << 20;
/// The bytes that a run is assumed to need at least.
pub(crate) const RUN_BYTES_MIN: u64 = 100_000_000;
/// Under a limit, a run is assumed to need this much until one has ended. Exceeding a limit may end the whole command.
const LIMITED_RUN_BYTES: u64 = 2_000_000_000;
const LIMITED_RUN_TASKS: u64 = 1_000;

/// Offers the jobs of a pool, and gets their results. The pool ends when no job runs and the source has none.
pub(crate) trait Source<'a> {
    type Output: Send + 'a;

    /// The job to begin now, when this many slots are free.
    fn next(&mut self, free: usize) -> Option<Job<'a, Self::Output>>;

    /// Whether a running job is still needed. If not, the pool interrupts it.
    fn wants(&self, id: u64) -> bool;

    /// Receives the result of a job, even of an interrupted one.
    fn finished(&mut self, id: u64, output: Self::Output);

    /// Does periodic work, such as showing a status. The pool calls it many times a second.
    fn poll(&mut self) {}
}

/// Work for one thread.
pub(crate) struct Job<'a, T> {
    id: u64,
    slots: usize,
    work: Box<dyn FnOnce(&Slot) -> T + Send + 'a>,
}

impl<'a, T> Job<'a, T> {
    /// A job with an id that no running one of its source has.
    pub(crate) fn new(id: u64, work: impl FnOnce(&Slot) -> T + Send + 'a) -> Self {
        Self { id, slots: 1, work: Box::new(work) }
    }

    /// Gives the job slots for this many jobs of its own. They start their runs as the host gets room for them.
    pub(crate) fn with_slots(self, slots: usize) -> Self {
        Self { slots, ..self }
    }
}

/// The slots of a whole command, or those of one job.
#[derive(Clone)]
pub(crate) struct Pool {
    /// The state that a command's pool shares with the pools of its jobs.
    shared: Arc<Shared>,
    /// The job whose slots this pool has; `None` for the pool of a whole command.
    parent: Option<JobId>,
}

struct Shared {
    state: Mutex<State>,
    /// Signals that a job has a reply.
    replied: Condvar,
}

struct State {
    scheduler: Scheduler,
    /// The scheduler's time counts from here.
    begun: Instant,
    /// Measures the host's free memory and tasks, if runs start processes.
    meter: Option<Meter>,
    jobs: BTreeMap<JobId, Handles>,
    next_job: JobId,
}

/// The handles by which the scheduler's commands reach a job.
struct Handles {
    /// Interrupts the whole job.
    job: Stopper,
    /// Interrupts its current attempt.
    attempt: Option<Stopper>,
    /// The scheduler's reply, until the job's thread takes it.
    reply: Option<Reply>,
}

/// How a pool uses the host.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    pub pace: Pace,
    /// How many runs may hang while others take their slots.
    pub spares: usize,
    pub deadline: Option<Instant>,
    /// The bytes that a run is assumed to need until one has ended; `None` if the runs start no processes.
    pub run_bytes: Option<u64>,
}

impl Settings {
    /// The settings for at most `width` runs at once, without a deadline.
    pub(crate) fn new(width: usize, executor: Executor) -> Self {
        let run_bytes = (executor == Executor::Processes && width > 1).then_some(RUN_BYTES_MIN);
        Self { pace: Pace::new(width), spares: 0, deadline: None, run_bytes }
    }
}

impl Pool {
    pub(crate) fn new(Settings { pace, spares, deadline, run_bytes }: Settings) -> Self {
        let begun = Instant::now();
        let mut meter = run_bytes.map(|_| Meter::new());
        let limits = meter.as_mut().zip(run_bytes).map(|(meter, run_bytes)| first_limits(meter, run_bytes));
        let deadline = deadline.map(|deadline| deadline.saturating_duration_since(begun));
        let scheduler = Scheduler::new(pace, spares, limits.unwrap_or_default(), deadline);
        let state = Mutex::new(State { scheduler, begun, meter, jobs: BTreeMap::new(), next_job: 0 });
        Self { shared: Arc::new(Shared { state, replied: Condvar::new() }), parent: None }
    }

    /// A pool for at most this many runs at once.
    pub(crate) fn of_width(width: usize, executor: Executor) -> Self {
        Self::new(Settings::new(width, executor))
    }

    /// The number of the pool's slots.
    pub(crate) fn width(&self) -> usize {
        self.state().scheduler.width(self.parent)
    }

    pub(crate) fn pace(&self) -> Pace {
        *self.state().scheduler.pace()
    }

    /// Reports the share of the processors that was busy lately, in percent, and whether most runs are still starting.
    pub(crate) fn report_load(&self, busy: u64, are_starting: bool) {
        self.send(Input::Load { busy, are_starting });
    }

    /// Runs all jobs of a source. If the host allows few threads, fewer jobs run at once.
    ///
    /// # Errors
    /// The host allows no thread at all.
    pub(crate) fn run<'a, S: Source<'a>>(&self, source: &mut S) -> Result<()> {
        let (queue, jobs) = mpsc::channel();
        let (results, ended) = mpsc::channel();
        let jobs = Mutex::new(jobs);
        thread::scope(|scope| {
            // The workers end when this is dropped.
            let queue = queue;
            // The scheduler's id of each running job, by the id that the source gave it.
            let mut running: BTreeMap<u64, JobId> = BTreeMap::new();
            let mut workers = 0;
            loop {
                source.poll();

                // Begin jobs while slots are free, with a new thread if all are busy.
                while let free @ 1.. = self.vacancies() {
                    if workers == running.len() {
                        let worker = thread::Builder::new().stack_size(STACK_BYTES);
                        match worker.spawn_scoped(scope, || work(&jobs, &results)) {
                            Ok(_) => workers += 1,
                            Err(_) if workers > 0 => break,
                            Err(error) => return Err(error).context("failed to start a thread"),
                        }
                    }
                    let Some(job) = source.next(free) else { break };
                    let slot = self.begin(job.slots);
                    assert!(running.insert(job.id, slot.id).is_none(), "two running jobs have the same id");
                    queue.send((job, slot)).expect("the receiver outlives this scope");
                }
                if running.is_empty() {
                    return Ok(());
                }

                // Collect a result, and cancel the jobs that the source no longer wants.
                if let Ok((id, output)) = ended.recv_timeout(POLL_INTERVAL) {
                    self.finish(running.remove(&id).expect("it was running"));
                    source.finished(id, output.unwrap_or_else(|panic| self.abandon(&running, panic)));
                }
                for (id, job) in &running {
                    if !source.wants(*id) {
                        self.cancel(*job);
                    }
                }
                self.tick();
            }
        })
    }

    /// Applies a function to each item in a job with this many slots, and returns the results in the order of the
    /// items. Once `goes_on` refuses, it interrupts the running jobs and leaves out the rest.
    ///
    /// # Errors
    /// The host allows no thread at all.
    pub(crate) fn map<I: Send, T: Send>(
        &self,
        items: Vec<I>,
        slots: usize,
        goes_on: &dyn Fn() -> bool,
        work: &(dyn Fn(I, &Slot) -> T + Sync),
    ) -> Result<Vec<T>> {
        let mut source = Items { items: items.into_iter(), begun: 0, slots, goes_on, work, results: BTreeMap::new() };
        self.run(&mut source)?;
        Ok(source.results.into_values().collect())
    }

    /// Does a job on the caller's thread, however many there are already. Only its runs may have to wait.
    pub(crate) fn run_here<T>(&self, work: impl FnOnce(&Slot) -> T) -> T {
        let slot = self.begin(1);
        let output = catch_unwind(AssertUnwindSafe(|| work(&slot)));
        self.finish(slot.id);
        output.unwrap_or_else(|panic| resume_unwind(panic))
    }

    fn vacancies(&self) -> usize {
        self.state().scheduler.vacancies(self.parent)
    }

    /// Registers a new job with this many slots.
    fn begin(&self, slots: usize) -> Slot {
        let (interrupts, stopper) = Interrupts::stoppable();
        let mut state = self.state();
        let job = state.next_job;
        state.next_job += 1;
        state.jobs.insert(job, Handles { job: stopper, attempt: None, reply: None });
        drop(state);

        self.send(Input::Begun { job, parent: self.parent, slots });
        Slot { id: job, pool: Self { shared: Arc::clone(&self.shared), parent: Some(job) }, interrupts }
    }

    fn cancel(&self, job: JobId) {
        self.state().jobs[&job].job.stop();
        self.send(Input::Cancelled { job });
    }

    fn finish(&self, job: JobId) {
        self.send(Input::Finished { job });
        self.state().jobs.remove(&job);
    }

    /// Passes on the panic of a job. The others would wait for this thread forever, so they are stopped first.
    fn abandon<T>(&self, running: &BTreeMap<u64, JobId>, panic: Box<dyn std::any::Any + Send>) -> T {
        for job in running.values() {
            self.cancel(*job);
        }
        resume_unwind(panic)
    }

    /// Gives the scheduler the time, and the host's room if a measurement is due.
    fn tick(&self) {
        let mut state = self.state();
        let room = state.meter.as_mut().and_then(Meter::measure_if_due);
        let now = state.begun.elapsed();
        self.execute(&mut state, Input::Tick { now, room });
    }

    fn send(&self, input: Input) {
        self.execute(&mut self.state(), input);
    }

    /// Passes an input to the scheduler, and carries out its commands.
    fn execute(&self, state: &mut State, input: Input) {
        for command in state.scheduler.handle(input) {
            let (Command::Start { job } | Command::Stop { job } | Command::Record { job, .. }) = command;
            let handles = state.jobs.get_mut(&job).expect("the job has begun");
            match command {
                Command::Start { .. } => {
                    let (interrupts, stopper) = Interrupts::stoppable();
                    handles.attempt = Some(stopper);
                    handles.reply = Some(Reply::Start(interrupts));
                }
                Command::Stop { .. } => handles.attempt.iter().for_each(Stopper::stop),
                Command::Record { attempts, next, .. } => handles.reply = Some(Reply::Record(attempts, next)),
            }
            self.shared.replied.notify_all();
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.shared.state.lock().expect("a panic ends the process")
    }
}

/// The limits before any run, which is assumed to need this many bytes.
fn first_limits(meter: &mut Meter, run_bytes: u64) -> Limits {
    let room = meter.measure();
    let guess = if meter.has_memory_limit() { LIMITED_RUN_BYTES } else { run_bytes };
    Limits::new(
        room.memory.map(|free| Resource::new(free, RUN_BYTES_MIN, guess)),
        room.tasks.map(|free| Resource::new(free, 1, LIMITED_RUN_TASKS)),
    )
}

/// The loop of a worker thread: runs jobs until the queue is closed.
fn work<T>(jobs: &Mutex<Receiver<(Job<'_, T>, Slot)>>, results: &Sender<(u64, thread::Result<T>)>) {
    loop {
        let next = jobs.lock().expect("waiting for a job can't panic").recv();
        let Ok((job, slot)) = next else { return };
        let output = catch_unwind(AssertUnwindSafe(|| (job.work)(&slot)));
        results.send((job.id, output)).expect("the receiver outlives the workers");
    }
}

/// The [`Source`] behind [`Pool::map`].
struct Items<'a, I, T> {
    items: std::vec::IntoIter<I>,
    /// How many items have begun, which is also the job id of the latest.
    begun: u64,
    slots: usize,
    goes_on: &'a dyn Fn() -> bool,
    work: &'a (dyn Fn(I, &Slot) -> T + Sync),
    results: BTreeMap<u64, T>,
}

impl<'a, I: Send, T: Send> Source<'a> for Items<'a, I, T> {
    type Output = T;

    fn next(&mut self, _: usize) -> Option<Job<'a, T>> {
        if !(self.goes_on)() {
            return None;
        }
        let item = self.items.next()?;
        let work = self.work;
        self.begun += 1;
        Some(Job::new(self.begun, move |slot| work(item, slot)).with_slots(self.slots))
    }

    fn wants(&self, _: u64) -> bool {
        (self.goes_on)()
    }

    fn finished(&mut self, id: u64, output: T) {
        self.results.insert(id, output);
    }
}
