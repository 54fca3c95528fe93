//! The runs of a combination that is explored. Each is a part of one exploration, with the counts of many states.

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
use crate::runner::engine::pool::Place;
use crate::runner::sources::explore::{Explorer, FailureGroup, Kept, KeptFor, Part};

/// A part ends after this time, or after so many states, so that other combinations get their turns.
const PART_TIME: Duration = Duration::from_secs(10);
const PART_STATES: u64 = 2_000;

impl<'a> WorkerPool<'a> {
    /// The same with an explorer for each combination that is explored.
    ///
    /// # Errors
    /// This host can't serve disks.
    pub(crate) fn exploring(mut self) -> Result<Self> {
        let (context, done) = (self.context, self.board().earlier_runs);
        for (at, cell) in context.definition.cells.iter().enumerate() {
            // Other shards and later sessions make other recordings.
            let first = (0..).find(|k| context.shard.has(*k)).expect("each shard has runs");
            let seed = mix(context.seed, &[at as u64, first, done]);
            if let Some(store) = cell.store() {
                self.explorers.insert(at, Explorer::new(store, seed, context.scratch()?)?);
            }
        }
        Ok(self)
    }

    /// Whether no combination has anything left to explore.
    pub(super) fn has_explored_all(&self) -> bool {
        self.explorers.len() == self.context.definition.cells.len() && self.explorers.values().all(Explorer::is_done)
    }

    /// Makes run `k`; `None` if it got to do nothing.
    pub(super) fn explore(
        &self,
        explorer: &Explorer<'_>,
        k: u64,
        cell: &Cell,
        place: &Place,
    ) -> Result<Option<RunLine>> {
        let (begun, folder) = (Instant::now(), CampaignFolder::run(k));
        self.context.folder.remove(&folder)?;
        let is_enough = |part: &Part| {
            let is_whole =
                part.counts.reopened >= PART_STATES || part.counts.reopened > 0 && begun.elapsed() >= PART_TIME;
            is_whole || self.is_over() || self.left_to_search().is_zero()
        };
        let part = match explorer.work(&self.context.folder.below(&folder), place, is_enough) {
            Ok(part) if part.counts == Default::default() && part.kept.is_none() => return Ok(None),
            part => part,
        };
        let plan = Plan { nodes: cell.system.node_names(1), workload: cell.workloads[0].to_owned(), ..Plan::default() };
        let mut line = match part {
            Ok(part) => line(k, cell, &plan, part),
            Err(error) => RunLine::failed(k, cell, &plan, &format!("{error:#}")),
        };
        (line.took_ms, line.at_ms) = (begun.elapsed().as_millis() as u64, self.begun.elapsed().as_millis() as u64);
        Ok(Some(line))
    }
}

/// The journal line for a part of an exploration. `plan` stands in if the part has kept no run.
fn line(
    k: u64,
    cell: &Cell,
    plan: &Plan,
    Part { counts, exercised, expected, mut excused_exits, kept }: Part,
) -> RunLine {
    let mut line = RunLine::failed(k, cell, kept.as_ref().map_or(plan, |kept| &kept.plan), "");
    let mut all_expected: BTreeMap<_, _> =
        cell.system.expected_failures().iter().map(|entry| (entry.label(), 0)).collect();
    all_expected.extend(expected);
    let named = cell
        .faults
        .iter()
        .filter(|name| ["kill", "power-failure", "disk-full", "fsync-error"].contains(&name.as_str()));
    let faults = named.map(|name| (name.clone(), counts.faults.get(name).copied().unwrap_or(0))).collect();
    let states = counts.states;
    // Survival alone proves nothing about the data.
    let has_checked_data =
        exercised.iter().any(|(name, count)| !["survives", "recovers"].contains(&name.as_str()) && *count > 0);
    line.exercised = exercised;
    line.bites = [("io".to_owned(), counts.reopened)].into();
    if let Some(kept) = &kept {
        line.folder = Some(CampaignFolder::run(k));
        if let KeptFor::ExcusedExits(exits) = &kept.reason {
            let mut exits = exits.clone();
            exits.set_run(&CampaignFolder::run(k));
            excused_exits.add_all(&exits);
        }
    }
    let explored = Some(counts);
    line.reached = Some(Reached {
        expected: all_expected,
        faults,
        excused_exits,
        explored,
        fail_unexercised: cell.system.fails_unexercised,
        ..Reached::default()
    });
    let untested = |why| Class::new(RunOutcome::untested(Gap::Everything), why);
    let class = match kept {
        Some(Kept { verdict, reason: KeptFor::NoVerdict { doubt, why }, .. }) => {
            line.ops = verdict.counts.ops;
            Class::new(RunOutcome::Undecided(if doubt == Doubt::NeverStarted { doubt } else { Doubt::Unchecked }), why)
        }
        Some(Kept { verdict, reason: KeptFor::Failure(group), .. }) => {
            line.ops = verdict.counts.ops;
            let class = Class::new(RunOutcome::Failed, &group.name);
            add_failure(&mut line, group);
            class
        }
        _ if states == 0 => untested("no crash state was tried"),
        _ if !has_checked_data => untested("no crash state had acknowledged data to check"),
        _ => Class::new(RunOutcome::Held, format!("{states} crash states")),
    };
    Draft::of_line(line, class).into_line()
}

/// Gives a line the failure of the run that its part has kept.
fn add_failure(line: &mut RunLine, group: FailureGroup) {
    let reached = line.reached.get_or_insert_default();
    reached.causes.extend(group.violation.clone());
    reached.explored.get_or_insert_default().cause = Some(group.name);
    line.failure = group.violation.map(|Cause { property, shape, sentence, .. }| {
        let symptoms = [Symptom { property: property.clone(), shape: shape.clone() }].into();
        FailureLine { property, shape, sentence, symptoms }
    });
}
