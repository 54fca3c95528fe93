//! Finds out whether a drawn variant has kept a system from starting, and which one.
//!
//! A search calls `invalid_draw` after a failed start, and then avoids the values that it returns. The extra starts are
//! no runs of the campaign, and use only the pool's scratch folder and deadline.

use std::time::Duration;

use anyhow::Result;
use temblor_checkers::reason::Reason;
use temblor_checkers::verdict::Outcome;
use temblor_workloads::plan::{Plan, Selection};

use super::WorkerPool;
use crate::campaign::search::InvalidDraw;
use crate::campaign::settings::cells::Cell;
use crate::runner::engine::outcome::reason;
use crate::runner::engine::pool::Slot;
use crate::runner::engine::scheduler::{Policy, Request};
use crate::store::crashes::errors_at_exits;
use crate::systems::daemons::Choices;

/// The length of a run that only starts the system, in us.
const LENGTH_US: u64 = 1_000;

/// The result of a run that only starts the system.
enum Start {
    Succeeded,
    /// The nodes or their set-up failed, with this error.
    Failed(String),
    Unknown,
}

impl WorkerPool<'_> {
    /// The fewest of a plan's drawn variants with which the system fails to start again; `None` unless it starts with
    /// the defaults.
    pub(super) fn invalid_draw(&self, cell: &Cell, plan: &Plan, slot: &Slot) -> Result<Option<InvalidDraw>> {
        let Some(real) = cell.system.real() else { return Ok(None) };
        // The user has fixed the pinned variants, so only the others can be blamed.
        let pinned = &real.description.selection.choices;
        let mut drawn = Selection::parse(plan.over.as_deref()).choices;
        drawn.retain(|name, _| real.description.is_drawn(name) && !pinned.contains_key(name));
        if drawn.is_empty() {
            return Ok(None);
        }

        // The start must fail again with the drawn values, and succeed without them.
        let start = |drawn: &Choices| {
            self.start_with(cell, plan, drawn.clone().into_iter().chain(pinned.clone()).collect(), slot)
        };
        let Start::Failed(mut error) = start(&drawn)? else { return Ok(None) };
        let Start::Succeeded = start(&Choices::new())? else { return Ok(None) };

        // Drop each value that the failure doesn't need.
        for name in Vec::from_iter(drawn.keys().cloned()) {
            let mut fewer = drawn.clone();
            fewer.remove(&name);
            if !fewer.is_empty()
                && let Start::Failed(its_error) = start(&fewer)?
            {
                drawn = fewer;
                error = its_error;
            }
        }
        Ok(Some(InvalidDraw { system: cell.system.name(), choices: drawn, error }))
    }

    /// Starts the system with these choices, without requests and faults.
    fn start_with(&self, cell: &Cell, failed_plan: &Plan, choices: Choices, slot: &Slot) -> Result<Start> {
        let Ok(cell) = cell.with_choices(choices) else { return Ok(Start::Unknown) };
        if self.is_over() || self.time_left().is_some_and(|left| left.is_zero()) {
            return Ok(Start::Unknown);
        }

        let mut plan = Plan {
            algorithm: failed_plan.algorithm.clone(),
            over: cell.system.real().and_then(|real| real.description.selection_of_plan(failed_plan.seed).to_text()),
            workload: failed_plan.workload.clone(),
            requests: failed_plan.requests.clone(),
            seed: failed_plan.seed,
            nodes: cell.nodes_of(failed_plan.seed),
            length_us: LENGTH_US,
            settle_us: failed_plan.settle_us,
            ..Plan::default()
        };
        plan.surroundings.disk = failed_plan.surroundings.disk;

        let scratch = self.context.scratch()?;
        let runner = cell.settings().runner()?;
        let request = Request { grace: Some(Duration::ZERO), ..Request::new(Policy::ONCE) };
        let finished = slot.run_with(request, |stop| runner.run(&plan, scratch.path(), stop));
        let Some(run) = finished.execution.ok().filter(|_| !finished.is_stopped) else { return Ok(Start::Unknown) };

        let verdict = run.record.verdict();
        let is_of_start = |reason: &Reason| matches!(reason, Reason::NeverStarted { .. } | Reason::WrongSetUp { .. });
        if !run.record.verdict.reasons.iter().any(is_of_start) {
            return Ok(if verdict.outcome == Outcome::Violation { Start::Unknown } else { Start::Succeeded });
        }
        // A busy host can make a start time out, but not make a node exit with an error.
        let errors = errors_at_exits(run.record.path(), run.record.events()?);
        Ok(match errors.into_iter().find_map(|error| error.line) {
            Some(line) => Start::Failed(format!("{}: {line}", reason(verdict))),
            None if finished.attempt.is_late => Start::Unknown,
            None => Start::Failed(reason(verdict)),
        })
    }
}
