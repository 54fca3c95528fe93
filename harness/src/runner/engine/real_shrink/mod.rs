//! The oracle for shrinking on real processes: it runs candidates side by side, within a budget, and reports each
//! result.
//!
//! The shrinker in `temblor_workloads` proposes candidates through [`Oracle`], and `run` turns each list into a round.

mod budget;
mod choices;
mod milestones;
mod round;

use std::cell::RefCell;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use temblor_checkers::steps::Actor;
use temblor_workloads::plan::Plan;
use temblor_workloads::shrink::{Candidate, Mentioned, Oracle, RankedFault, Suspects};

pub(crate) use self::budget::Budget;
use self::budget::Estimate;
pub(crate) use self::choices::NeededChoices;
pub(super) use self::milestones::Milestone;
use self::round::{Purpose, Round};
use super::cause::Cause;
use super::pool::Pool;
use super::settings::Runner;
use crate::executor::processes::{Interrupts, provide_descriptors};
use crate::report::violations::diagnosis;
use crate::runner::expected::sort;
use crate::runner::pace;
use crate::runner::plan_clock::PlanClock;
use crate::runner::replay::PastRun;
use crate::runner::trial::mentioned;
use crate::store::history::History;
use crate::store::ranking::violations;
use crate::store::record::RunRecord;
use crate::store::record::facts::RunFile;
use crate::store::shrunk::{FailingFaults, SHRUNK};

/// How often the smallest plan runs again, to see how reliably it fails.
const CONFIRMATIONS: usize = 4;
/// This many of the best suspects are tried together, if no one or two of them are enough.
const TOP_SUSPECTS: usize = 4;

/// Stores a smaller plan, with the faults of all plans that have failed so far.
type SavePlan<'a> = dyn Fn(&Plan, &FailingFaults) + 'a;

/// Decides on real processes whether plans break the same promise as a past run.
pub(crate) struct RealSearch<'a> {
    runner: &'a Runner,
    /// The folder for its runs.
    scratch: &'a Path,
    /// The failure. In real time, the shape of a violation is a matter of chance.
    cause: Cause,
    /// Whether the user expects the failure. If not, an expected violation never counts as its return.
    is_expected: bool,
    /// Whether the results of single runs are not printed.
    is_quiet: bool,
    budget: Budget,
    /// The time that the current stage has to leave for later ones.
    for_later: Duration,
    interrupts: Interrupts,
    pool: Pool,
    /// What the latest failing run says about promising candidates.
    clues: Clues,
    /// The plan of the past run.
    original: Plan,
    /// The plan of the past run without its faults.
    fault_free: Candidate,
    /// The faults of the smaller plans that have failed, including those that were dropped again.
    pub failed_with: RefCell<FailingFaults>,
    /// A plan whose faults earlier shrinking has shown to be needed.
    pub proven_plan: Option<Plan>,
    /// The time of a failing run of the smallest plan so far.
    smallest_run_time: Duration,
    save_plan: Box<SavePlan<'a>>,
    /// The plan that `save_plan` got last.
    saved: RefCell<Option<Plan>>,
    /// The folder of the latest failing run of the smallest plan, unless that is the past run.
    pub failing_run: Option<PathBuf>,
    /// The number of runs that came to an end.
    pub tried: u64,
    /// Whether a run was left out or stopped for want of time.
    pub lacked_time: bool,
    /// What ended the search.
    pub error: Option<anyhow::Error>,
}

/// What a failing run says about the next ones.
#[derive(Clone)]
struct Clues {
    /// The part of the run that the violation's witness refers to.
    mentioned: Option<Mentioned>,
    /// The faults that may have caused the failure, the likeliest first.
    suspects: Suspects,
    /// How long a failing run takes.
    estimate: Estimate,
}

/// How often the smallest plan failed again.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RerunCounts {
    /// The runs that had the failure.
    pub failed: u64,
    /// The runs that had a verdict.
    pub judged: u64,
    /// The runs that could have shown the failure, and did not.
    pub passed: u64,
}

impl<'a> RealSearch<'a> {
    /// A search for one failure of a past run. `save_plan` gets each smaller plan.
    pub(crate) fn new(
        runner: &'a Runner,
        scratch: &'a Path,
        past: &PastRun,
        cause: Cause,
        budget: Budget,
        save_plan: impl Fn(&Plan, &FailingFaults) + 'a,
    ) -> Result<Self> {
        let run = RunRecord::open(&past.folder, &runner.settings.options)?;
        let unexpected = sort(&runner.settings.system.expected_failures(), &run.verdict, run.path()).others;
        let clues = Clues::read(&past.plan, &run, &cause, None)?;

        // Run as many plans at once as the file descriptors allow.
        let fits = |width: &usize| provide_descriptors(past.plan.nodes.len(), *width).is_ok();
        let width = (2..=pace::on_processes()).rev().find(fits).unwrap_or(1);
        Ok(Self {
            original: past.plan.clone(),
            fault_free: clues.suspects.without_faults(&past.plan),
            failed_with: RefCell::default(),
            proven_plan: None,
            smallest_run_time: clues.estimate.of(&past.plan),
            interrupts: Interrupts::listen().context("failed to listen for signals")?,
            save_plan: Box::new(save_plan),
            saved: RefCell::default(),
            runner,
            scratch,
            is_expected: unexpected.is_empty(),
            cause,
            is_quiet: false,
            budget,
            for_later: Duration::ZERO,
            pool: Pool::of_width(width, runner.settings.executor),
            clues,
            failing_run: None,
            tried: 0,
            lacked_time: false,
            error: None,
        })
    }

    /// Makes this one of several searches: it uses the slots of their pool, and prints no line for each run.
    pub(crate) fn beside_others(self, pool: &Pool) -> Self {
        Self { pool: pool.clone(), is_quiet: true, ..self }
    }

    /// The most simultaneous runs.
    pub(crate) fn width(&self) -> usize {
        self.pool.width()
    }

    /// The time of one run of the smallest plan, and roughly that of shrinking it further.
    pub(crate) fn needs(&self, plan: &Plan) -> (Duration, Duration) {
        // Two runs without each fault, two for each halving of the requests, and the last ones.
        let runs = 2 * (plan.faults.len() + plan.operations.len().max(1).ilog2() as usize) + CONFIRMATIONS;
        (self.smallest_run_time, self.smallest_run_time.saturating_mul(runs.div_ceil(self.width()) as u32))
    }

    /// A similar plan that has the failure, for a past run whose own plan does not show it again.
    pub(crate) fn failing_neighbour(&mut self, past: &PastRun) -> Option<Plan> {
        let leaders = RunFile::read(&past.folder).into_facts().leaders_at_faults;
        let wait_us = self.runner.settings.system.bound_ms(&past.plan).saturating_mul(1_000);
        let mut runs = self.clues.suspects.neighbours(&past.plan, &leaders, wait_us);
        self.run(&runs, Purpose::Search).0.map(|index| runs.swap_remove(index).plan)
    }

    /// The plan of the past run without the faults of these classes, if it still fails.
    pub(crate) fn failing_without(&mut self, classes: &[String]) -> Option<Plan> {
        let candidate = self.clues.suspects.without_classes(&self.original, classes);
        self.run(std::slice::from_ref(&candidate), Purpose::Shrink).0.map(|_| candidate.plan)
    }

    /// Whether the plan that earlier shrinking has left fails again. It gets several tries, because its failure may be
    /// intermittent.
    pub(crate) fn still_fails(&mut self, plan: &Plan) -> bool {
        self.run(&vec![Candidate::new(SHRUNK, plan.clone()); CONFIRMATIONS], Purpose::Search).0.is_some()
    }

    /// Whether a plan is a result of shrinking, and not that of the past run.
    pub(crate) fn is_smaller(&self, plan: &Plan) -> bool {
        *plan != self.original
    }

    /// Whether a plan has drawn variants or background requests.
    pub(crate) fn has_choices(&self, plan: &Plan) -> bool {
        !choices::choices_of(&self.runner.settings.system, plan).is_empty()
    }

    /// Runs the smallest plan a few more times, as far as the budget allows.
    fn confirm(&mut self, plan: &Plan) -> RerunCounts {
        let runs = vec![Candidate::new("confirming the result", plan.clone()); CONFIRMATIONS];
        self.run(&runs, Purpose::Confirm).1
    }

    /// Runs these candidates. Returns the position of the preferred one that failed, and the counts.
    fn run(&mut self, candidates: &[Candidate], purpose: Purpose) -> (Option<usize>, RerunCounts) {
        let mut round = Round::new(self, candidates, purpose);
        let pool_error = self.pool.run(&mut round).err();
        let round::Outcome { chosen, counts, lacked_time, error } = round.outcome;
        self.tried += counts.judged;
        self.lacked_time |= lacked_time;
        self.error = self.error.take().or(error).or(pool_error);

        // The failing run becomes the example, and unless it only confirms a plan, it also gives new clues.
        let Some((index, execution, took)) = chosen else { return (None, counts) };
        let plan = &candidates[index].plan;
        let folder = execution.record.path();
        if purpose != Purpose::Confirm {
            match Clues::read(plan, &execution.record, &self.cause, Some(took)) {
                Ok(clues) => {
                    self.clues = clues;
                    self.smallest_run_time = took;
                }
                Err(error) => self.error = Some(error),
            }
        }
        self.failing_run.replace(folder.to_owned()).as_deref().map(round::discard);
        (Some(index), counts)
    }

    /// Passes on the smallest plan so far, unless it is the same as before.
    fn save(&self, plan: &Plan) {
        if self.saved.replace(Some(plan.clone())).as_ref() != Some(plan) {
            self.failed_with.borrow_mut().add(plan);
            (self.save_plan)(plan, &self.failed_with.borrow());
        }
    }

    /// The time that the search may still take.
    fn left(&self) -> Duration {
        // Keep time to confirm the result, if there is a smaller plan to confirm.
        let turns = if self.failing_run.is_some() { CONFIRMATIONS.div_ceil(self.width()) as u32 } else { 0 };
        self.budget.for_runs(self.smallest_run_time.saturating_mul(turns).mul_f32(1.1)).saturating_sub(self.for_later)
    }
}

impl Oracle for RealSearch<'_> {
    fn fails(&mut self, plan: &Plan) -> bool {
        self.first_failing(&[Candidate::new("a smaller plan", plan.clone())]).is_some()
    }

    fn first_failing(&mut self, candidates: &[Candidate]) -> Option<usize> {
        self.run(candidates, Purpose::Shrink).0
    }

    fn best(&mut self, plan: &Plan) {
        self.save(plan);
    }

    fn mentioned(&self) -> Option<Mentioned> {
        self.clues.mentioned.clone()
    }

    fn suspects(&self) -> Option<Suspects> {
        Some(self.clues.suspects.clone())
    }

    fn goes_on(&self) -> bool {
        self.error.is_none() && self.interrupts.count() == 0
    }
}

impl Clues {
    /// Reads the run of a plan. Unless `took` is known, its history says how long it took.
    fn read(plan: &Plan, run: &RunRecord, cause: &Cause, took: Option<Duration>) -> Result<Self> {
        let verdict = run.verdict();
        let main_phase_ns = run.facts().main_phase_ns.unwrap_or(0);
        let history = History::open(run.path())?;
        let clock = PlanClock::read(plan, history.bytes()?, main_phase_ns).with_context(|| history.failed())?;

        // Find the violation that is being shrunk. `mentioned` only describes the first one.
        let all_violations = violations(verdict);
        let index =
            all_violations.iter().position(|violation| cause.find_in(&[*violation], run).is_some()).unwrap_or(0);
        let mut mentioned = mentioned(verdict, BufReader::new(history.bytes()?), 0).filter(|_| index == 0);
        mentioned.iter_mut().for_each(|mentioned| mentioned.end_us = clock.plan_us(mentioned.end_us));

        // Rank the faults by suspicion. All times are converted from the run's clock to the plan's.
        let mut suspects = Suspects { moments: clock.moments(), ..Suspects::default() };
        if let Some(violation) = all_violations.get(index) {
            let steps = violation.1.steps.iter().filter(|step| step.actor() != Actor::Nemesis);
            suspects.steps_us = steps.map(|step| clock.plan_us(step.time / 1_000)).collect();

            let diagnosis = diagnosis(&history, verdict, *violation)?;
            suspects.first_bad_us = clock.plan_us(diagnosis.first_bad_ns() / 1_000);
            suspects.may_need_no_fault = diagnosis.may_need_no_fault();
            for suspect in &diagnosis.suspects {
                // The partition around a node that is left out has no entry in the plan.
                let Some(fault) = plan.faults.iter().find(|fault| u64::from(fault.id) == suspect.id) else { continue };
                let end_us = suspect.end_ns.map_or(plan.length_us, |ns| clock.plan_us(ns / 1_000));
                let leader = run.facts().leaders_at_faults.get(&fault.id).cloned();
                suspects.ranking.push(RankedFault::new(fault.id, end_us, leader));
            }
            suspects.faults = suspects.ranking.iter().take(TOP_SUSPECTS).map(|fault| fault.id).collect();
        }

        let took = took.unwrap_or(Duration::from_micros(clock.length_us()));
        Ok(Self {
            mentioned,
            suspects,
            estimate: Estimate::new(plan, took, Duration::from_micros(clock.mean_wait_us())),
        })
    }
}
