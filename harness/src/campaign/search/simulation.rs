//! A search whose runs only sleep, to measure its scheduler with more workers than the host could run.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::{PlanRequest, PlannedRun, Searcher};
use crate::campaign::records::draft::Draft;
use crate::campaign::records::folder::{CampaignFolder, FORMAT, Invocation};
use crate::campaign::records::outline::Outline;
use crate::campaign::settings::definition::Definition;
use crate::campaign::settings::shard::Shard;
use crate::run::coverage::behaviours::{Observed, SeenStep};
use crate::runner::engine::class::Class;
use crate::runner::engine::outcome::RunOutcome;

/// The time of a start, and of each episode. Real clusters take several times as long.
const START: Duration = Duration::from_millis(500);
const EPISODE: Duration = Duration::from_millis(500);
/// Each situation shows these calls on this many files. For etcd, that makes a list of the real one's size.
const CALLS: [&str; 4] = ["create", "write", "sync", "rename"];
const FILES: usize = 4;

/// What the workers of a simulated search have done together.
#[derive(Clone, Copy, Debug, Default)]
pub struct SimulatedWork {
    /// The number of runs.
    pub runs: u64,
    /// The time of those runs.
    pub running: Duration,
    /// The time in the scheduler, including the waits for it.
    pub scheduling: Duration,
    /// The number of items on the worklist in the end.
    pub listed: usize,
}

/// What the simulated workers share.
struct Simulation<'a> {
    definition: &'a Definition,
    folder: &'a CampaignFolder,
    searcher: &'a Searcher,
    next_run: AtomicU64,
    until: Instant,
}

/// Simulates the search in this campaign file for some time, with its files in `results`.
///
/// # Errors
/// The file has a mistake or is no search, or the results can't be written.
pub fn simulate_search(text: &str, results: &Path, workers: usize, time: Duration) -> Result<SimulatedWork> {
    let definition = Definition::new("simulated", text, results);
    let definition = definition.map_err(|mistake| anyhow::anyhow!(mistake.show("the campaign", text)))?;
    let folder = CampaignFolder::create(results, text, &invocation(&definition))?;
    let searcher = Searcher::open(&definition, &folder, Shard::default())?.context("the campaign is no search")?;

    let until = Instant::now() + time;
    let simulation = Simulation {
        definition: &definition,
        folder: &folder,
        searcher: &searcher,
        next_run: AtomicU64::new(0),
        until,
    };
    let per_worker = thread::scope(|scope| {
        let threads = Vec::from_iter((0..workers).map(|_| scope.spawn(|| simulation.work())));
        threads.into_iter().map(|thread| thread.join().expect("no worker panics")).collect::<Result<Vec<_>>>()
    })?;

    Ok(SimulatedWork {
        runs: per_worker.iter().map(|work| work.runs).sum(),
        running: per_worker.iter().map(|work| work.running).sum(),
        scheduling: per_worker.iter().map(|work| work.scheduling).sum(),
        listed: searcher.explored(&definition)?.2.len(),
    })
}

impl Simulation<'_> {
    /// Makes runs until the time is up, and asks the searcher what the pool asks it.
    fn work(&self) -> Result<SimulatedWork> {
        let mut work = SimulatedWork::default();
        let begun = Instant::now();
        while Instant::now() < self.until {
            let run_number = self.next_run.fetch_add(1, Ordering::Relaxed);
            // The first workload gets every other turn.
            let cell_index =
                if run_number.is_multiple_of(2) { 0 } else { (run_number / 2) as usize % self.definition.cells.len() };
            let cell = &self.definition.cells[cell_index];
            let request = PlanRequest {
                cell,
                cell_index,
                round: run_number,
                seed: run_number,
                left: Duration::from_secs(3_600),
                is_first: run_number == 0,
            };

            let may_run =
                self.searcher.has_time(cell_index, cell, request.left) && !self.searcher.awaits_recording(cell_index);
            let Some(planned) = self.searcher.choose(&request)?.filter(|_| may_run) else { continue };
            // The pool makes this call too, so its time counts.
            self.searcher.has_untried_pairs();

            let took = START + EPISODE * planned.items.as_ref().map_or(1, |(items, _)| items.len() as u32);
            thread::sleep(took);
            work.runs += 1;
            work.running += took;

            let mut line = Draft::new(run_number, cell, planned.plan(), Class::new(RunOutcome::Ok, "")).into_line();
            line.took_ms = took.as_millis() as u64;
            self.searcher.learn(&request, &planned, Some(observed(&planned)), &mut line);
            self.searcher.save_if_due(self.definition, self.folder)?;
        }
        work.scheduling = begun.elapsed().saturating_sub(work.running);
        Ok(work)
    }
}

/// What a run shows in which all goes according to plan.
fn observed(planned: &PlannedRun) -> Observed {
    let plan = planned.plan();
    let mut observed = Observed {
        effective: plan.faults.iter().map(|fault| fault.id).collect(),
        start_us: Some(START.as_micros() as u64),
        scenes: plan.scenes.len(),
        ..Observed::default()
    };
    for scene in 0..plan.scenes.len() {
        observed.served.extend(plan.nodes.iter().map(|node| (scene, node.clone())));
    }

    let Some((items, drawn)) = planned.items.as_ref().filter(|(items, _)| items[0].is_recording()) else {
        return observed;
    };
    // A situation only gets items if it has a call of its own.
    let files = (1..FILES).map(|file| format!("file-{file}")).chain([format!("own-{}", items[0].situation.len())]);
    for file in files {
        for call in CALLS {
            observed.steps.push(SeenStep {
                scene: drawn.scenes.start,
                node: drawn.victim.clone(),
                event: format!("disk:{call} {file}"),
                at_us: observed.steps.len() as u64,
                times: 5,
                incarnation: 0,
            });
        }
    }
    observed
}

/// The record that a campaign's folder needs of its invocation.
fn invocation(definition: &Definition) -> Invocation {
    Invocation {
        format: FORMAT,
        temblor: env!("CARGO_PKG_VERSION").to_owned(),
        outline: Outline::of(definition),
        base: definition.base.clone(),
        seed: 0,
        time_us: None,
        shard: Shard::default(),
        jobs: None,
        canary: false,
        keep: definition.keep,
        regressions: definition.regressions.clone(),
    }
}
