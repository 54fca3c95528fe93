//! Makes the runs of a cell that explores crash states. Each line of the journal is one [`Batch`] of the exploration,
//! with the counts of many states.
//!
//! The pool has an [`Explorer`] for each such cell, and `make_run` calls `explore` in place of running a plan.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use temblor_workloads::chance::mix;
use temblor_workloads::plan::Plan;

use super::WorkerPool;
use crate::campaign::records::draft::Draft;
use crate::campaign::records::folder::CampaignFolder;
use crate::campaign::records::identity::Symptom;
use crate::campaign::records::reached::Reached;
use crate::campaign::records::record::{FailureLine, RunLine};
use crate::campaign::settings::cells::Cell;
use crate::runner::engine::cause::Cause;
use crate::runner::engine::class::Class;
use crate::runner::engine::outcome::{Doubt, Gap, RunOutcome};
use crate::runner::engine::pool::Slot;
use crate::runner::sources::explore::{Batch, Explorer, FailureGroup, KeptFor, KeptRun};

/// A batch ends after this time, or after this many states, so that other cells get their turns.
const BATCH_TIME: Duration = Duration::from_secs(10);
const BATCH_STATES: u64 = 2_000;

impl<'a> WorkerPool<'a> {
    /// Adds an explorer for each cell that explores crash states.
    ///
    /// # Errors
    /// This host can't serve disks.
    pub(crate) fn with_explorers(mut self) -> Result<Self> {
        let context = self.context;
        let earlier_runs = self.state().earlier_runs;
        for (cell_index, cell) in context.definition.cells.iter().enumerate() {
            // Other shards and later invocations make other recordings.
            let first_run = (0..).find(|run_number| context.shard.has(*run_number)).expect("each shard has runs");
            let seed = mix(context.seed, &[cell_index as u64, first_run, earlier_runs]);
            if let Some(store) = cell.explored_store() {
                self.explorers.insert(cell_index, Explorer::new(store, seed, context.scratch()?)?);
            }
        }
        Ok(self)
    }

    /// Whether no cell has anything left to explore.
    pub(super) fn has_explored_all(&self) -> bool {
        self.explorers.len() == self.context.definition.cells.len() && self.explorers.values().all(Explorer::is_done)
    }

    /// Explores one batch, which counts as one run; `None` if the batch is empty.
    pub(super) fn explore(
        &self,
        explorer: &Explorer<'_>,
        run_number: u64,
        cell: &Cell,
        slot: &Slot,
    ) -> Result<Option<RunLine>> {
        let begun = Instant::now();
        let folder = CampaignFolder::run(run_number);
        self.context.folder.remove(&folder)?;
        let is_enough = |batch: &Batch| {
            let is_full =
                batch.counts.reopened >= BATCH_STATES || batch.counts.reopened > 0 && begun.elapsed() >= BATCH_TIME;
            is_full || self.is_over() || self.time_left_or_max().is_zero()
        };
        let batch = match explorer.work(&self.context.folder.below(&folder), slot, is_enough) {
            Ok(batch) if batch.counts == Default::default() && batch.kept.is_none() => return Ok(None),
            batch => batch,
        };

        let plan = Plan { nodes: cell.system.node_names(1), workload: cell.workloads[0].to_owned(), ..Plan::default() };
        let mut line = match batch {
            Ok(batch) => batch_line(run_number, cell, &plan, batch),
            Err(error) => RunLine::failed(run_number, cell, &plan, &format!("{error:#}")),
        };
        line.took_ms = begun.elapsed().as_millis() as u64;
        line.at_ms = self.begun.elapsed().as_millis() as u64;
        Ok(Some(line))
    }
}

/// The journal line for a batch. `plan` is a placeholder for a batch that has kept no run.
fn batch_line(
    run_number: u64,
    cell: &Cell,
    plan: &Plan,
    Batch { counts, exercised, expected, mut excused_exits, kept }: Batch,
) -> RunLine {
    // Start from the line of a run that didn't start. Its class is replaced at the end.
    let mut line = RunLine::failed(run_number, cell, kept.as_ref().map_or(plan, |kept| &kept.plan), "");

    // The reports list every expected failure and every requested fault, even with a count of zero.
    let mut all_expected: BTreeMap<_, _> =
        cell.system.expected_failures().iter().map(|entry| (entry.label(), 0)).collect();
    all_expected.extend(expected);
    let explored_faults = cell
        .faults
        .iter()
        .filter(|name| ["kill", "power-failure", "disk-full", "fsync-error"].contains(&name.as_str()));
    let faults = explored_faults.map(|name| (name.clone(), counts.faults.get(name).copied().unwrap_or(0))).collect();
    let states = counts.states;
    // Survival alone proves nothing about the data.
    let has_checked_data =
        exercised.iter().any(|(name, count)| !["survives", "recovers"].contains(&name.as_str()) && *count > 0);

    // An exploration's faults all count as class `io`, with one hit for each state on which the store was reopened.
    line.exercised = exercised;
    line.hits = [("io".to_owned(), counts.reopened)].into();
    if let Some(kept) = &kept {
        line.folder = Some(CampaignFolder::run(run_number));
        if let KeptFor::ExcusedExits(exits) = &kept.reason {
            let mut exits = exits.clone();
            exits.set_run(&CampaignFolder::run(run_number));
            excused_exits.add_all(&exits);
        }
    }
    let explored = Some(counts);
    line.details_mut().reached = Reached {
        expected: all_expected,
        faults,
        excused_exits,
        explored,
        fail_unexercised: cell.fails_unexercised,
        ..Reached::default()
    };

    let untested = |why| Class::new(RunOutcome::Untested(Gap::Everything), why);
    let class = match kept {
        Some(KeptRun { verdict, reason: KeptFor::NoVerdict { doubt, why }, .. }) => {
            line.ops = verdict.counts.ops;
            Class::new(RunOutcome::NoVerdict(if doubt == Doubt::NeverStarted { doubt } else { Doubt::Unchecked }), why)
        }
        Some(KeptRun { verdict, reason: KeptFor::Failure(group), .. }) => {
            line.ops = verdict.counts.ops;
            let class = Class::new(RunOutcome::Failed, &group.name);
            add_failure(&mut line, group);
            class
        }
        _ if states == 0 => untested("no crash state was tried"),
        _ if !has_checked_data => untested("no crash state had acknowledged data to check"),
        _ => Class::new(RunOutcome::Ok, format!("{states} crash states")),
    };
    Draft::of_line(line, class).into_line()
}

/// Adds the failure of a batch's kept run to its line.
fn add_failure(line: &mut RunLine, group: FailureGroup) {
    let details = line.details_mut();
    details.causes.extend(group.violation.clone());
    details.reached.explored.get_or_insert_default().cause = Some(group.name);
    line.failure = group.violation.map(|Cause { property, shape, sentence, .. }| {
        let symptoms = [Symptom { property: property.clone(), shape: shape.clone() }].into();
        FailureLine { property, shape, sentence, symptoms }
    });
}
