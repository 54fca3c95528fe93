//! Shrinks the plan of a campaign's failure on real processes, within a time budget, and records the result.
//!
//! The parent module calls `shrink` once per [`Stage`], and then saves the failure. The first stage only isolates it,
//! by trying its best suspects alone. A [`Checkpoint`] has the smallest failing plan so far, so a later stage or a
//! resumed campaign continues from it. The result may replace the plan of the failure's regression.

use std::ops::ControlFlow;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use temblor_workloads::faults;
use temblor_workloads::plan::Plan;

use super::{PendingFailure, Stage};
use crate::campaign::records::identity::Tries;
use crate::campaign::records::line_state::NEEDS;
use crate::campaign::records::line_state::Shrinking;
use crate::campaign::regression::situations;
use crate::campaign::triage::checkpoint::Checkpoint;
use crate::campaign::triage::{UNFINISHED, UNSHRUNK, shrunk_folder};
use crate::config::options::Executor;
use crate::host::terminal::progress;
use crate::host::text::counted;
use crate::report::html::run::{self as page, REPORT};
use crate::runner::engine::pool::Pool;
use crate::runner::engine::real_shrink::{Budget, RealSearch};
use crate::runner::engine::shrink::{Depth, Smallest, on_processes};
use crate::runner::replay::PastRun;
use crate::store::folder::move_run;
use crate::store::history::History;
use crate::store::ranking::violations;
use crate::store::record::RunRecord;
use crate::store::replays::Replays;
use crate::store::shrunk::{FailingFaults, Progress, SHRUNK, Shrunk};
use crate::systems::System;

impl PendingFailure<'_> {
    /// Shrinks the failure in the slots of this pool, and records how far that got. An error only becomes a note.
    pub(super) fn shrink(&mut self, stage: Stage, budget: Budget, pool: &Pool) {
        match self.try_shrink(stage, budget, pool) {
            Ok((shrinking, note)) => self.line.state.set_shrinking(shrinking, note),
            Err(error) => self.line.state.set_shrinking(Shrinking::Skipped, format!("not shrunk: {error:#}")),
        }

        // An outlier gets one attempt.
        if self.is_outlier && !self.context.is_interrupted() {
            self.line.state.is_isolated = true;
        }
    }

    /// Looks for a smaller plan, and returns the result with a note for the reports.
    fn try_shrink(&mut self, stage: Stage, budget: Budget, pool: &Pool) -> Result<(Shrinking, String)> {
        // Don't begin with less than half the time that the failed run took.
        if self.context.is_interrupted() || budget.left() < Duration::from_millis(self.run.took_ms / 2) {
            return Ok(self.postponed());
        }
        let depth = self.depth(stage);
        progress(&format!("run {}: shrinking its plan", self.run.number));

        // `RealSearch` runs the candidate plans, and calls `save_plan` to save its progress.
        let cell = self.cell();
        let failed_run = self.failed_run()?;
        let scratch = self.context.scratch()?;
        let runner = cell.settings().on(Executor::Processes).runner()?;
        let checkpoint = Checkpoint::new(self.run, &self.cause, &failed_run);
        let save_plan =
            |plan: &Plan, failed_with: &FailingFaults| checkpoint.save(plan, &Progress::unconfirmed(failed_with));
        let search = RealSearch::new(&runner, scratch.path(), &failed_run, self.cause.clone(), budget, save_plan)?;
        let mut search = search.beside_others(pool);
        // Pass on what earlier stages have found out: a plan that needs all its faults, and the faults that sufficed.
        search.proven_plan = if self.line.state.needed_faults.is_empty() { None } else { self.shown_plan() };
        search.failed_with = self.line.state.failed_with.clone().into();
        let first = match self.first_plan(&mut search, &checkpoint, &failed_run, &runner.settings.system) {
            ControlFlow::Continue(plan) => plan,
            ControlFlow::Break(result) => return Ok(result),
        };

        // `smallest_run` is the folder of a failed run of the smallest plan, with the counts of that plan's reruns.
        // `needs` has the configuration variants and background requests that the plan still uses. `is_proven` means
        // that it fails reliably, and passes without any one of its faults.
        let Smallest { plan, lacked_time, failing_run: smallest_run, needs, is_proven, .. } =
            on_processes(&mut search, first, depth);
        // Isolation counts as done unless it was interrupted, or time ran out before any run had ended.
        self.line.state.is_isolated |= (search.tried > 0 || !lacked_time) && !self.context.is_interrupted();
        self.line.state.failed_with = search.failed_with.take();
        let is_done =
            depth != Depth::Suspects && !lacked_time && search.error.is_none() && !self.context.is_interrupted();

        // If the reports already show this plan, only reruns with a verdict add anything.
        let is_shown = self.shown_plan().as_ref() == Some(&plan);
        let Some((smallest_run, reruns)) = smallest_run.filter(|(_, reruns)| !is_shown || reruns.judged > 0) else {
            return match search.error.take() {
                Some(error) => Err(error),
                None if is_done => Ok((Shrinking::Finished, "no smaller plan failed".to_owned())),
                None => Ok(self.postponed()),
            };
        };

        // Store the plan and its counts with that run, and make it the one that the reports show.
        let progress = Progress { is_finished: is_done, is_proven, failed_with: self.line.state.failed_with.clone() };
        Shrunk::write(&smallest_run, &plan, &self.cause.property, &progress)
            .context("failed to write the smallest plan")?;
        // The control was of the larger plan, but a failure that needs no fault there needs none here.
        if reruns.judged > 0 {
            Replays::of_plan(&self.folder(), reruns.judged, reruns.failed)
                .write(&smallest_run)
                .context("failed to write the counts")?;
        }
        checkpoint.save(&plan, &progress);
        self.show_in_reports(&smallest_run)?;

        // The failure rate includes the run that the reports show.
        let tries = Tries { failed: 1 + reruns.failed as u32, of: 1 + reruns.judged as u32 };
        let verb = if plan == failed_run.plan { "its plan has" } else { "shrunk to" };
        let mut note = format!("{verb} {}", size_and_rate(&plan, tries));
        self.line.state.needed_faults.clear();
        if is_proven {
            note += &self.note_needed_faults(&plan);
        }
        note.extend(needs.in_words().map(|needs| format!("; {needs}")));
        self.adopt(plan, tries)?;

        Ok(if is_done { (Shrinking::Finished, note) } else { self.stopped_early(depth, note) })
    }

    /// The result of shrinking that has made progress, but has not finished. Only a `Pending` one is continued.
    fn stopped_early(&self, depth: Depth, note: String) -> (Shrinking, String) {
        // An outlier is only isolated.
        if self.is_outlier && !self.context.is_interrupted() {
            return (Shrinking::Unfinished, note);
        }
        let goes_on_later = depth == Depth::Suspects || self.context.is_interrupted();
        let shrinking = if goes_on_later { Shrinking::Pending } else { Shrinking::Unfinished };
        (shrinking, format!("{note}; {UNFINISHED}"))
    }

    /// The failing plan with which shrinking begins, or the result if there is none.
    fn first_plan(
        &self,
        search: &mut RealSearch<'_>,
        checkpoint: &Checkpoint<'_>,
        failed_run: &PastRun,
        system: &System,
    ) -> ControlFlow<(Shrinking, String), Plan> {
        let saved = checkpoint.load(system).filter(|plan| search.still_fails(plan));
        if let Some(plan) = saved.or_else(|| self.shown_plan()) {
            progress(&format!("run {}: resuming from {SHRUNK}", self.run.number));
            return ControlFlow::Continue(plan);
        }
        if search.lacked_time || self.context.is_interrupted() {
            return ControlFlow::Break(self.postponed());
        }

        // An outlier must first fail without the fault classes that explain the known bug.
        if !self.explaining_classes.is_empty() {
            return match search.failing_without(&self.explaining_classes) {
                Some(plan) => ControlFlow::Continue(plan),
                None => {
                    ControlFlow::Break((Shrinking::Skipped, "it did not fail without the needed faults".to_owned()))
                }
            };
        }
        if self.regression.percent() > 0 {
            return ControlFlow::Continue(failed_run.plan.clone());
        }

        // No replay of the original plan has failed. Try its neighbours: variations that each keep only the scene of
        // one suspect.
        let tries_of_saved = search.tried;
        if let Some(plan) = search.failing_neighbour(failed_run) {
            checkpoint.save(&plan, &Progress::unconfirmed(&self.line.state.failed_with));
            return ControlFlow::Continue(plan);
        }
        // The reports append this note to the one that says that the replays did not fail.
        let note = match search.tried - tries_of_saved {
            0 => "so it was not shrunk".to_owned(),
            runs => format!("nor in {} of its scene alone, so it was not shrunk", counted(runs, "run", "runs")),
        };
        ControlFlow::Break((Shrinking::Skipped, note))
    }

    /// How far this stage shrinks: `Suspects` only isolates, `Rest` does all that follows, and `Full` does both.
    fn depth(&self, stage: Stage) -> Depth {
        match stage {
            Stage::Isolate => Depth::Suspects,
            _ if self.line.state.is_isolated => Depth::Rest,
            _ => Depth::Full,
        }
    }

    /// Records that the failure needs the faults of this plan, and returns a clause for the reports.
    fn note_needed_faults(&mut self, plan: &Plan) -> String {
        let names = Vec::from_iter(plan.faults.iter().map(|fault| faults::name_of(&fault.fault)));
        self.line.state.needed_faults =
            names.iter().filter_map(|name| Some(faults::find(name)?.class.to_owned())).collect();
        format!("; {NEEDS} {}", names.join(" and the "))
    }

    /// Gives the regression a smaller plan, which has failed as often as `tries` says.
    fn adopt(&mut self, plan: Plan, tries: Tries) -> Result<()> {
        if self.is_outlier {
            // Save it as a further plan of the regression, so that a fix of the other bug does not close this one.
            let run = self.context.folder.below(self.line.folder.as_deref().unwrap_or_default());
            let situation = format!("run {} of seed {}", self.run.number, self.context.seed);
            situations::keep(&self.context.definition.regressions, &self.regression.name(), &situation, &run)?;
            return Ok(());
        }

        // Replace a reproducible plan only by one that mostly fails, or the failure would look fixed.
        let has_returned = self.regression.percent() > 0;
        if 2 * tries.failed > tries.of || !has_returned {
            self.regression.plan = self.regression.with_own_settings(plan);
            // A neighbour that failed once must not look as if it always did, so the original's passes count too.
            let passed = match self.regression.found {
                Some(found) if !has_returned && tries.failed == 1 => found.of,
                _ => 0,
            };
            self.regression.found = Some(Tries { of: tries.of + passed, ..tries });
        }
        Ok(())
    }

    /// The shrunk plan that the reports show, from an earlier stage or invocation. A larger plan must not replace it.
    fn shown_plan(&self) -> Option<Plan> {
        let shrunk_run = shrunk_folder(self.context, &self.line, &self.cause);
        let own = self.line.folder.as_ref().filter(|folder| **folder == shrunk_run)?;
        Some(PastRun::open(&self.context.folder.below(own)).ok()?.plan)
    }

    /// The result of shrinking that made no progress. It keeps the note on an earlier result.
    fn postponed(&self) -> (Shrinking, String) {
        let note = if self.line.folder.is_some() { self.line.state.shrinking_note.as_str() } else { UNSHRUNK };
        (Shrinking::Pending, note.to_owned())
    }

    /// Makes the run in this folder the one that the reports show.
    fn show_in_reports(&mut self, run: &Path) -> Result<()> {
        let shrunk_run = shrunk_folder(self.context, &self.line, &self.cause);
        // An interrupted invocation may have left a larger run of this failure.
        if self.line.folder.as_ref() == Some(&shrunk_run) {
            self.context.folder.remove(&shrunk_run)?;
        }
        let path = self.context.folder.below(&shrunk_run);
        move_run(run, &path)?;
        self.line.folder = Some(shrunk_run);

        // Take the violation's wording from the smaller run, and write that run's HTML page.
        let history = History::open(&path)?;
        let record = RunRecord::judge(&path, &history, &self.regression.judged_by)?;
        if let Some((own, _)) = self.cause.find_in(&violations(record.verdict()), &record) {
            self.line.sentence = own.sentence;
        }
        page::write(&history, record.verdict(), &path, &path.join(REPORT))
    }
}

/// Describes a plan: `3 operations and 1 fault, which failed in 5 of 5 runs`.
fn size_and_rate(plan: &Plan, tries: Tries) -> String {
    // A rule is a broadcast that a delivery triggers, so it counts as an operation.
    let operations = counted(plan.operations.len() + plan.rules.len(), "operation", "operations");
    let faults = counted(plan.faults.len(), "fault", "faults");
    format!("{operations} and {faults}, which failed in {} of {}", tries.failed, counted(tries.of, "run", "runs"))
}
