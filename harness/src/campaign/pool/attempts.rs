//! The attempts at one plan of a campaign, and the class of each.

use std::time::Instant;

use anyhow::Result;
use temblor_workloads::plan::Plan;

use super::WorkerPool;
use crate::campaign::records::draft::Draft;
use crate::campaign::search::{Chosen, harm_ns};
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
use crate::runner::engine::pool::{Place, Repeated};
use crate::runner::engine::scheduler::{Attempt, FULL, Next, Request, final_class};
use crate::runner::engine::settings::{attempt_with, broken_attempt};
use crate::runner::engine::undecided::BUSY_HOST;
use crate::runner::expected::sort;
use crate::runner::sources::feedback::observed_in;
use crate::runner::trial::{Trials, TypedTrial};
use crate::store::free_space::DiskFull;
use crate::store::history::History;
use crate::store::record::RunRecord;
use crate::systems::Subject;

/// The result of an attempt.
pub(super) struct Made {
    pub draft: Draft,
    pub files: Option<RunRecord>,
    /// What it has shown to a search, if the system has started.
    pub observed: Option<Observed>,
    /// What it waited for, if it was cut short.
    pub awaited: Option<Awaited>,
    /// The class of the latest earlier attempt that had no verdict.
    pub earlier_undecided: Option<Class>,
    pub next: Next,
}

impl Made {
    fn new(draft: Draft) -> Self {
        Self { draft, files: None, observed: None, awaited: None, earlier_undecided: None, next: Next::Keep }
    }
}

impl WorkerPool<'_> {
    /// Runs a plan until an attempt counts; `None` if the campaign ended before any violation. A search has `chosen` the plan.
    pub(super) fn attempts(
        &self,
        k: u64,
        plan: &Plan,
        chosen: Option<&Chosen>,
        request: Request,
        place: &Place,
    ) -> Result<Option<Made>> {
        let cell = &self.context.definition.cells[self.rotation.cell(k)];
        let request = Request { starts_processes: cell.executor == Executor::Processes, ..request };
        let mut is_disk_full = false;
        let Repeated { attempts, earlier, last: mut made, next } = place.attempts(request, |stop| {
            let begun = Instant::now();
            self.board().running.entry(k).and_modify(|running| running.begun = begun);
            let (attempt, mut made) = self.attempt(k, plan, chosen, stop, place).unwrap_or_else(|error| {
                // Another attempt would only fill the disk again.
                is_disk_full = error.is::<DiskFull>();
                let why = if is_disk_full { error.to_string() } else { self.keep_failed(k, &error) };
                (
                    Attempt { is_final: is_disk_full, ..broken_attempt(&error) },
                    Made::new(Draft::broken(k, cell, plan, why)),
                )
            });
            made.draft.line.took_ms = begun.elapsed().as_millis() as u64;
            made.draft.line.at_ms = self.begun.elapsed().as_millis() as u64;
            (attempt, made)
        });

        self.end_if(is_disk_full);
        if self.is_over() && !made.draft.is_violation() {
            self.context.folder.remove_run(k)?;
            if is_disk_full {
                self.record_result(made.draft.into_line())?;
            }
            return Ok(None);
        }

        for (Made { mut draft, .. }, attempt) in earlier.into_iter().zip(&attempts).rev() {
            if attempt.is_excused_by_limit() {
                if let Some(limit) = attempt.limit {
                    let why = format!("{}, perhaps for lack of {limit}, and was not repeated in time", draft.class.why);
                    made.earlier_undecided.get_or_insert(Class::new(RunOutcome::Undecided(Doubt::Unchecked), why));
                }
                draft.class =
                    Class::new(RunOutcome::Undecided(Doubt::Harness), "it was too close to a limit of the host");
            } else if attempt.is_crowded_start {
                draft.class.why += &format!("; {BUSY_HOST}");
            } else if draft.class.undecided().is_some() {
                made.earlier_undecided.get_or_insert(draft.class.clone());
            }
            made.draft.line.replace_attempt(&draft.into_line());
        }
        made.draft.class = final_class(&request.policy, &attempts, made.draft.class);
        Ok(Some(Made { next, ..made }))
    }

    /// Makes a run once.
    fn attempt(
        &self,
        k: u64,
        plan: &Plan,
        chosen: Option<&Chosen>,
        stop: &Interrupts,
        place: &Place,
    ) -> Result<(Attempt, Made)> {
        self.context.folder.remove_run(k)?;
        let cell = &self.context.definition.cells[self.rotation.cell(k)];
        let in_memory = self.run_in_memory(k, cell, plan, place)?;
        let (mut attempt, mut made) = match in_memory {
            Some(made) => (Attempt::new(made.draft.class.outcome.clone()), made),
            // That is over in a moment, and may have shown a violation in memory already.
            None if cell.executor == Executor::Sim => self.run_with_files(k, cell, plan, chosen, &place.interrupts)?,
            None => self.run_with_files(k, cell, plan, chosen, stop)?,
        };

        if let Some(chosen) = chosen {
            made.draft.class = class_in_search(&made, chosen, attempt.is_final);
        }
        attempt.outcome = made.draft.class.outcome.clone();
        attempt.is_final = match attempt.outcome {
            // In virtual time, a plan always gives the same history.
            RunOutcome::Untested { gap: Gap::PlantedBug, .. } => cell.executor != Executor::Processes,
            RunOutcome::Undecided(_) => attempt.is_final || cell.executor != Executor::Processes,
            // Reports list the exits that a fault has excused, and the worklist the items that were tried.
            _ => made.draft.line.excused_exits().next().is_some() || chosen.is_some_and(|of| of.items.is_some()),
        };
        Ok((attempt, made))
    }

    /// Makes a run in `sim` without any files; `None` if it needs them.
    fn run_in_memory(&self, k: u64, cell: &Cell, plan: &Plan, place: &Place) -> Result<Option<Made>> {
        if cell.executor != Executor::Sim || self.context.definition.keep == Keep::All {
            return Ok(None);
        }
        let mut sequences = cell.system.search.is_some().then(Sequences::default);
        let subject = Subject { system: &cell.system, launch: &cell.launch };
        let trials = Trials::new(subject, Executor::Sim, self.context.folder.path())?.judged_by(options(cell));
        let TypedTrial { judged, facts, .. } = trials.run_observed(plan, RunIo::default(), &mut sequences)?;

        let mut draft = Draft::in_memory(k, cell, plan, &judged, &facts, self.context.folder.path());
        let is_plain =
            cell.planted.is_none() && matches!(draft.class.outcome, RunOutcome::Held | RunOutcome::Untested { .. });
        if !is_plain && !self.skip_repeat(cell, &mut draft.line, place) {
            return Ok(None);
        }
        Ok(Some(Made { observed: sequences.map(|sequences| sequences.observed(0)), ..Made::new(draft) }))
    }

    fn run_with_files(
        &self,
        k: u64,
        cell: &Cell,
        plan: &Plan,
        chosen: Option<&Chosen>,
        stop: &Interrupts,
    ) -> Result<(Attempt, Made)> {
        self.context.folder.make_scratch()?;
        let mut load = Load::begin();
        let mut capture = chosen.map(|chosen| chosen.capture.borrow_mut());
        let capture = capture.as_mut().and_then(|capture| capture.as_mut());
        let mut run = cell.settings().runner()?.capture_at(plan, &self.context.folder.running(k), stop, capture)?;
        let record = &run.record;
        let mut draft = Draft::of_run(k, cell, plan, record);
        if !run.failures.is_empty() && !draft.is_violation() {
            return Err(run.failures.remove(0));
        }

        let mut attempt = attempt_with(draft.class.outcome.clone(), &run, &cell.system, plan);
        let is_undecided = matches!(attempt.outcome, RunOutcome::Undecided(_));
        // A search fills the machine on purpose. That is only too much if it costs verdicts.
        attempt.is_late &= chosen.is_none() || is_undecided;
        let may_lack_cpu = attempt.outcome == RunOutcome::Undecided(Doubt::NeverStarted) && !attempt.is_final;
        if may_lack_cpu && load.since_last_look() >= FULL {
            attempt.was_host_busy = true;
            draft.line.reached.get_or_insert_default().was_host_busy = true;
        }

        let has_started = !RunOutcome::of(&record.judged).never_started();
        let mut observed = (chosen.is_some() && has_started).then(|| observed_in(&run, &plan.nodes));
        if let Some(observed) = observed.as_mut().filter(|_| draft.is_violation() && plan.episodes().len() > 1) {
            let unexpected = sort(&cell.system.expected_failures(), &record.judged, record.path()).others;
            observed.harm_ns = harm_ns(&History::open(record.path())?, record.verdict(), unexpected);
        }
        let awaited = (run.is_aborted && stop.count() > 0).then(|| {
            let said = run.observed.as_ref().and_then(|observed| observed.awaited.clone());
            said.unwrap_or(Awaited { what: "the end of the run".to_owned(), is_overdue: false })
        });
        Ok((attempt, Made { files: Some(run.record), observed, awaited, ..Made::new(draft) }))
    }
}

/// The class of an attempt, given what the search meant its plan for.
fn class_in_search(Made { draft, observed, awaited, .. }: &Made, chosen: &Chosen, is_final: bool) -> Class {
    // These prove nothing, and the next plan may: a start that faults kept from ending, and more requests than the system can serve.
    let is_unfair = observed.as_ref().is_some_and(|observed| observed.is_unstarted || chosen.saturates && !is_final);
    match draft.class.outcome {
        RunOutcome::Undecided(_) if is_unfair && awaited.is_none() => {
            Class::new(RunOutcome::untested(Gap::Everything), &draft.class.why)
        }
        RunOutcome::Held if chosen.items.is_some() && draft.line.bites.values().all(|count| *count == 0) => {
            Class::new(RunOutcome::untested(Gap::Recording), "a recording without faults")
        }
        _ => draft.class.clone(),
    }
}
