//! Runs one plan of a campaign, repeats it as the scheduler decides, and classifies each attempt.
//!
//! A worker calls `run_until_counted` for each plan, whether it comes from a seed or from a search. Of the pool's
//! shared state, these methods only update the run's entry in `running`.

use std::time::Instant;

use anyhow::Result;
use temblor_workloads::plan::Plan;

use super::WorkerPool;
use crate::campaign::records::draft::Draft;
use crate::campaign::search::{PlannedRun, harm_ns};
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::search_settings::options;
use crate::config::options::{Executor, Keep};
use crate::executor::processes::Interrupts;
use crate::executor::virtual_time::RunIo;
use crate::host::load::Load;
use crate::run::coverage::behaviours::{Observed, Sequences};
use crate::run::phases::awaited::Awaited;
use crate::runner::engine::class::Class;
use crate::runner::engine::outcome::{Doubt, Gap, RunOutcome};
use crate::runner::engine::pool::{Repeated, Slot};
use crate::runner::engine::scheduler::{Attempt, FULL_PERCENT, Next, Request, final_class};
use crate::runner::engine::settings::{attempt_with, broken_attempt};
use crate::runner::engine::undecided::BUSY_HOST;
use crate::runner::expected::sort;
use crate::runner::sources::feedback::observed_in;
use crate::runner::trial::{Trial, Trials};
use crate::store::free_space::DiskFull;
use crate::store::history::History;
use crate::store::record::RunRecord;
use crate::systems::Subject;

/// The result of an attempt.
pub(super) struct AttemptResult {
    /// The run's line for the journal, and its class.
    pub draft: Draft,
    /// The run's files; `None` if it ran in memory, or could not be executed.
    pub files: Option<RunRecord>,
    /// The behaviours and steps that a search learns from, if the system has started.
    pub observed: Option<Observed>,
    /// What the attempt was waiting for, if it was cut short.
    pub awaited: Option<Awaited>,
    /// The class of the latest earlier attempt that had no verdict.
    pub earlier_without_verdict: Option<Class>,
    /// Whether the scheduler keeps this result, or wants another plan.
    pub next: Next,
}

impl AttemptResult {
    fn new(draft: Draft) -> Self {
        Self { draft, files: None, observed: None, awaited: None, earlier_without_verdict: None, next: Next::Keep }
    }
}

impl WorkerPool<'_> {
    /// Runs a plan until an attempt counts; `None` if the campaign ended before any violation. `planned` is set if the
    /// plan comes from a search.
    pub(super) fn run_until_counted(
        &self,
        run_number: u64,
        plan: &Plan,
        planned: Option<&PlannedRun>,
        request: Request,
        slot: &Slot,
    ) -> Result<Option<AttemptResult>> {
        let cell = self.cell_of(run_number);
        let request = Request { starts_processes: cell.executor == Executor::Processes, ..request };
        let mut is_disk_full = false;
        let Repeated { attempts, earlier, last: mut result, next } = slot.attempts(request, |stop| {
            let begun = Instant::now();
            self.state().running.entry(run_number).and_modify(|running| running.begun = begun);
            let (attempt, mut result) = self.attempt(run_number, plan, planned, stop, slot).unwrap_or_else(|error| {
                // Another attempt would only fill the disk again.
                is_disk_full = error.is::<DiskFull>();
                let why =
                    if is_disk_full { error.to_string() } else { self.keep_files_after_error(run_number, &error) };
                (
                    Attempt { is_final: is_disk_full, ..broken_attempt(&error) },
                    AttemptResult::new(Draft::broken(run_number, cell, plan, why)),
                )
            });
            result.draft.line.took_ms = begun.elapsed().as_millis() as u64;
            result.draft.line.at_ms = self.begun.elapsed().as_millis() as u64;
            (attempt, result)
        });

        self.end_if(is_disk_full);
        if self.is_over() && !result.draft.is_violation() {
            self.context.folder.remove_run(run_number)?;
            if is_disk_full {
                self.record_result(result.draft.into_line())?;
            }
            return Ok(None);
        }

        // Fold the earlier attempts into the last one's line, latest first. Each gets the reason why it didn't count.
        for (AttemptResult { mut draft, .. }, attempt) in earlier.into_iter().zip(&attempts).rev() {
            if attempt.is_excused_by_limit() {
                if let Some(limit) = attempt.limit {
                    let why = format!("{}, perhaps for lack of {limit}, and was not repeated in time", draft.class.why);
                    result
                        .earlier_without_verdict
                        .get_or_insert(Class::new(RunOutcome::NoVerdict(Doubt::Unchecked), why));
                }
                draft.class =
                    Class::new(RunOutcome::NoVerdict(Doubt::Harness), "it was too close to a limit of the host");
            } else if attempt.is_crowded_start {
                draft.class.why += &format!("; {BUSY_HOST}");
            } else if draft.class.undecided().is_some() {
                result.earlier_without_verdict.get_or_insert(draft.class.clone());
            }
            result.draft.line.replace_attempt(&draft.into_line());
        }
        result.draft.class = final_class(&request.policy, &attempts, result.draft.class);
        Ok(Some(AttemptResult { next, ..result }))
    }

    /// Executes a plan once. Returns what the scheduler needs to decide on a repeat, and the result for the campaign.
    fn attempt(
        &self,
        run_number: u64,
        plan: &Plan,
        planned: Option<&PlannedRun>,
        stop: &Interrupts,
        slot: &Slot,
    ) -> Result<(Attempt, AttemptResult)> {
        self.context.folder.remove_run(run_number)?;
        let cell = self.cell_of(run_number);
        let in_memory = self.run_in_memory(run_number, cell, plan, slot)?;
        let (mut attempt, mut result) = match in_memory {
            Some(result) => (Attempt::new(result.draft.class.outcome.clone()), result),
            // A simulated run is not stopped: it ends in a moment, and may have shown a violation in memory already.
            None if cell.executor == Executor::Sim => {
                self.run_with_files(run_number, cell, plan, planned, &slot.interrupts)?
            }
            None => self.run_with_files(run_number, cell, plan, planned, stop)?,
        };

        if let Some(planned) = planned {
            result.draft.class = class_in_search(&result, planned, attempt.is_final);
        }
        attempt.outcome = result.draft.class.outcome.clone();

        // A final attempt is not repeated, even if it proved nothing.
        attempt.is_final = match attempt.outcome {
            // In virtual time, a plan always gives the same history.
            RunOutcome::Untested(Gap::PlantedBug) => cell.executor != Executor::Processes,
            RunOutcome::NoVerdict(_) => attempt.is_final || cell.executor != Executor::Processes,
            // Reports list the exits that a fault has excused, and the worklist the items that were tried.
            _ => {
                result.draft.line.excused_exits().next().is_some()
                    || planned.is_some_and(|planned| planned.items.is_some())
            }
        };
        Ok((attempt, result))
    }

    /// Makes a run in `sim` without any files; `None` if it needs them.
    fn run_in_memory(&self, run_number: u64, cell: &Cell, plan: &Plan, slot: &Slot) -> Result<Option<AttemptResult>> {
        if cell.executor != Executor::Sim || self.context.definition.keep == Keep::All {
            return Ok(None);
        }
        let mut sequences = cell.search.is_some().then(Sequences::default);
        let subject = Subject { system: &cell.system, launch: &cell.launch };
        let trials = Trials::new(subject, Executor::Sim, self.context.folder.path())?.judged_by(options(cell));
        let Trial { verdict, facts, .. } = trials.run_observed(plan, RunIo::default(), &mut sequences)?;

        let mut draft = Draft::in_memory(run_number, cell, plan, &verdict, &facts, self.context.folder.path());
        let needs_no_files =
            cell.planted.is_none() && matches!(draft.class.outcome, RunOutcome::Ok | RunOutcome::Untested(_));
        if !needs_no_files && !self.skip_repeat(cell, &mut draft.line, slot) {
            return Ok(None);
        }
        Ok(Some(AttemptResult {
            observed: sequences.map(|sequences| sequences.observed(0)),
            ..AttemptResult::new(draft)
        }))
    }

    /// Executes a plan in the run's folder, and collects what a search learns from it.
    fn run_with_files(
        &self,
        run_number: u64,
        cell: &Cell,
        plan: &Plan,
        planned: Option<&PlannedRun>,
        stop: &Interrupts,
    ) -> Result<(Attempt, AttemptResult)> {
        self.context.folder.make_scratch()?;
        let mut load = Load::begin();
        // A search may want a copy of the disk at the crash point, for screening.
        let mut capture = planned.map(|planned| planned.capture.borrow_mut());
        let capture = capture.as_mut().and_then(|capture| capture.as_mut());
        let mut run =
            cell.settings().runner()?.capture_at(plan, &self.context.folder.running(run_number), stop, capture)?;
        let record = &run.record;
        let mut draft = Draft::of_run(run_number, cell, plan, record);
        if !run.failures.is_empty() && !draft.is_violation() {
            return Err(run.failures.remove(0));
        }

        let mut attempt = attempt_with(draft.class.outcome.clone(), &run, &cell.system, plan);
        let lacks_verdict = matches!(attempt.outcome, RunOutcome::NoVerdict(_));
        // A search fills the host on purpose. That is only too much if it costs verdicts.
        attempt.is_late &= planned.is_none() || lacks_verdict;
        let may_lack_cpu = attempt.outcome == RunOutcome::NoVerdict(Doubt::NeverStarted) && !attempt.is_final;
        if may_lack_cpu && load.since_last_sample() >= FULL_PERCENT {
            attempt.was_host_busy = true;
            draft.line.details_mut().was_host_busy = true;
        }

        let has_started = !RunOutcome::of(&record.verdict).never_started();
        let mut observed = (planned.is_some() && has_started).then(|| observed_in(&run, &plan.nodes));
        // In a chain, the time of the first harm tells the search which episode failed.
        if let Some(observed) = observed.as_mut().filter(|_| draft.is_violation() && plan.episodes().len() > 1) {
            let unexpected = sort(&cell.system.expected_failures(), &record.verdict, record.path()).others;
            observed.harm_ns = harm_ns(&History::open(record.path())?, record.verdict(), unexpected);
        }

        let awaited = (run.is_aborted && stop.count() > 0).then(|| {
            let reported = run.observed.as_ref().and_then(|observed| observed.awaited.clone());
            reported.unwrap_or(Awaited { what: "the end of the run".to_owned(), is_overdue: false })
        });
        Ok((attempt, AttemptResult { files: Some(run.record), observed, awaited, ..AttemptResult::new(draft) }))
    }
}

/// The class of an attempt, given what the search meant its plan for.
fn class_in_search(
    AttemptResult { draft, observed, awaited, .. }: &AttemptResult,
    planned: &PlannedRun,
    is_final: bool,
) -> Class {
    // Two kinds of plan give the system no fair chance, so the next plan may still get a verdict: those whose faults
    // kept the start from finishing, and those with more requests than the system can serve.
    let is_plan_unfair =
        observed.as_ref().is_some_and(|observed| observed.is_unstarted || planned.saturates && !is_final);
    match draft.class.outcome {
        RunOutcome::NoVerdict(_) if is_plan_unfair && awaited.is_none() => {
            Class::new(RunOutcome::Untested(Gap::Everything), &draft.class.why)
        }
        RunOutcome::Ok if planned.items.is_some() && draft.line.hits.values().all(|count| *count == 0) => {
            Class::new(RunOutcome::Untested(Gap::Recording), "a recording without faults")
        }
        _ => draft.class.clone(),
    }
}
