//! Runs several plans on real processes side by side, and stops those whose result is no longer needed.

use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use temblor_workloads::plan::Plan;

use super::execution::{Execution, RunSpec, block_on, execute, open};
use super::pace::{self, Pace};
use crate::executor::processes::{Interrupts, Stopper};
use crate::host::exit::Exit;

/// How often the batch asks whether its runs are still wanted.
const LOOK: Duration = Duration::from_millis(20);

/// Chooses the runs of a batch, and gets their results. A run is known by its number.
pub(crate) trait Batch {
    /// The run to begin now, if there is one.
    fn next(&mut self) -> Option<(usize, Plan)>;

    /// Whether a run that has begun is still needed.
    fn wants(&self, number: usize) -> bool;

    /// Takes the end of a run.
    fn take(&mut self, number: usize, finished: Finished);
}

/// The end of a run in a batch.
pub(crate) struct Finished {
    /// Its files and its verdict.
    pub execution: Result<Execution>,
    /// How long it took, with the judgement.
    pub took: Duration,
    /// Whether the batch stopped it.
    pub is_stopped: bool,
    /// Whether the machine was too busy for a verdict.
    pub is_late: bool,
}

/// Makes the runs of a batch, each like `spec` but for its plan. Each has its own thread, so that no judgement delays another run.
///
/// # Errors
/// The system allows no thread at all.
pub(crate) fn run(spec: &RunSpec<'_>, pace: &Pace, batch: &mut dyn Batch) -> Result<()> {
    let (sender, ends) = mpsc::channel();
    let mut running: Vec<(usize, Stopper)> = Vec::new();
    thread::scope(|scope| {
        let mut trouble = Ok(());
        loop {
            while running.len() < pace.now() && trouble.is_ok() {
                let Some((number, plan)) = batch.next() else { break };
                let ((interrupts, stopper), sender) = (Interrupts::stoppable(), sender.clone());
                let work =
                    move || sender.send((number, run_one(&RunSpec { plan: &plan, ..*spec }, &interrupts))).is_ok();
                trouble = thread::Builder::new().spawn_scoped(scope, work).map(|_| running.push((number, stopper)));
            }
            if running.is_empty() {
                return trouble.context("failed to start a thread");
            }
            if let Ok((number, finished)) = ends.recv_timeout(LOOK) {
                running.retain(|(other, _)| *other != number);
                if !finished.is_stopped {
                    pace.heed(finished.is_late);
                }
                batch.take(number, finished);
            }
            running.iter().filter(|(number, _)| !batch.wants(*number)).for_each(|(_, stopper)| stopper.stop());
        }
    })
}

fn run_one(spec: &RunSpec<'_>, interrupts: &Interrupts) -> Finished {
    let begun = Instant::now();
    let execution = open(spec).and_then(|folder| block_on(execute(spec, folder, interrupts)));
    let ended = execution.as_ref().ok().map(|execution| &execution.ended);
    // A run that was only being judged when it was stopped is whole.
    let is_stopped = interrupts.count() > 0 && ended.is_none_or(|ended| ended.aborted);
    let is_late = execution.as_ref().is_ok_and(|Execution { ended, verdict, .. }| {
        let is_judged = matches!(Exit::from(verdict), Exit::Clean | Exit::Violation);
        !is_judged && (ended.aborted || pace::was_late(ended, spec.system.bound_ms(spec.plan)))
    });
    Finished { execution, took: begun.elapsed(), is_stopped, is_late }
}
