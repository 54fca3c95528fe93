//! Runs jobs in parallel, and stops those whose result is no longer needed.
//!
//! A [`Source`] makes all decisions, on the caller's thread. Each job has a thread to itself, so that judging one run never
//! delays the controller of another.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Mutex;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::executor::processes::{Interrupts, Stopper};

/// How often the pool consults its source while no job ends.
const LOOK: Duration = Duration::from_millis(20);
/// A job gets as much stack as the main thread usually has.
const STACK_BYTES: usize = 8 << 20;

/// Chooses the jobs of a pool, and gets their results. The pool ends when no job runs and the source has none.
pub(crate) trait Source<'a> {
    type Output: Send + 'a;

    /// The job to start now, beside so many others.
    fn next(&mut self, running: usize) -> Option<Job<'a, Self::Output>>;

    /// Whether a running job is still needed. If not, the pool interrupts it.
    fn wants(&self, id: u64) -> bool;

    /// Takes the result of a job, even of an interrupted one.
    fn finished(&mut self, id: u64, output: Self::Output);
}

/// Work for one thread.
pub(crate) struct Job<'a, T> {
    id: u64,
    work: Box<dyn FnOnce(&Interrupts) -> T + Send + 'a>,
}

impl<'a, T> Job<'a, T> {
    /// A job with an id that no running one has. Its argument tells it when to stop.
    pub fn new(id: u64, work: impl FnOnce(&Interrupts) -> T + Send + 'a) -> Self {
        Self { id, work: Box::new(work) }
    }
}

/// Runs all jobs of a source. If the host allows few threads, fewer jobs run at once.
///
/// # Errors
/// The host allows no thread at all.
pub(crate) fn run<'a, S: Source<'a>>(source: &mut S) -> Result<()> {
    let (queue, jobs) = mpsc::channel();
    let (results, ended) = mpsc::channel();
    let jobs = Mutex::new(jobs);
    thread::scope(|scope| {
        // The workers end when this is dropped.
        let queue = queue;
        let mut running: BTreeMap<u64, Stopper> = BTreeMap::new();
        let mut workers = 0;
        loop {
            loop {
                if workers == running.len() {
                    match thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, || work(&jobs, &results)) {
                        Ok(_) => workers += 1,
                        Err(_) if workers > 0 => break,
                        Err(error) => return Err(error).context("failed to start a thread"),
                    }
                }
                let Some(job) = source.next(running.len()) else { break };
                let (interrupts, stopper) = Interrupts::stoppable();
                assert!(running.insert(job.id, stopper).is_none(), "two running jobs have the same id");
                queue.send((job, interrupts)).expect("the receiver outlives this scope");
            }
            if running.is_empty() {
                return Ok(());
            }
            if let Ok((id, output)) = ended.recv_timeout(LOOK) {
                running.remove(&id);
                source.finished(id, output.unwrap_or_else(|panic| resume_unwind(panic)));
            }
            for (id, stopper) in &running {
                if !source.wants(*id) {
                    stopper.stop();
                }
            }
        }
    })
}

fn work<T>(jobs: &Mutex<Receiver<(Job<'_, T>, Interrupts)>>, results: &Sender<(u64, thread::Result<T>)>) {
    loop {
        let next = jobs.lock().expect("waiting for a job can't panic").recv();
        let Ok((job, interrupts)) = next else { return };
        let output = catch_unwind(AssertUnwindSafe(|| (job.work)(&interrupts)));
        results.send((job.id, output)).expect("the receiver outlives the workers");
    }
}

/// Applies a function to so many items at a time, and returns the results in the order of the items. Once `goes_on` refuses, it
/// interrupts the running jobs and leaves out the rest.
///
/// # Errors
/// The host allows no thread at all.
pub(crate) fn map<I: Send, T: Send>(
    items: Vec<I>,
    width: usize,
    goes_on: &dyn Fn() -> bool,
    work: &(dyn Fn(I, &Interrupts) -> T + Sync),
) -> Result<Vec<T>> {
    let mut source = Items { items: items.into_iter(), begun: 0, width, goes_on, work, results: BTreeMap::new() };
    run(&mut source)?;
    Ok(source.results.into_values().collect())
}

struct Items<'a, I, T> {
    items: std::vec::IntoIter<I>,
    begun: u64,
    width: usize,
    goes_on: &'a dyn Fn() -> bool,
    work: &'a (dyn Fn(I, &Interrupts) -> T + Sync),
    results: BTreeMap<u64, T>,
}

impl<'a, I: Send, T: Send> Source<'a> for Items<'a, I, T> {
    type Output = T;

    fn next(&mut self, running: usize) -> Option<Job<'a, T>> {
        if running >= self.width || !(self.goes_on)() {
            return None;
        }
        let item = self.items.next()?;
        let work = self.work;
        self.begun += 1;
        Some(Job::new(self.begun, move |interrupts| work(item, interrupts)))
    }

    fn wants(&self, _: u64) -> bool {
        (self.goes_on)()
    }

    fn finished(&mut self, id: u64, output: T) {
        self.results.insert(id, output);
    }
}
