//! How a plan is run. A run is repeated with the settings that it had, so none of them has a default.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::Value;
use temblor_checkers::options::Options;
use temblor_checkers::reason::Reason;
use temblor_checkers::verdict::Outcome;
use temblor_workloads::plan::Plan;

use super::class::Class;
use super::outcome::{Doubt, RunOutcome};
use super::scheduler::Attempt;
use crate::config::node_command::NodeCommand;
use crate::config::options::Executor;
use crate::executor::processes::{Capture, Interrupts};
use crate::host::exit::Exit;
use crate::host::info;
use crate::runner::execution::{ExecutedRun, RunSpec, block_on, execute, open, open_as};
use crate::runner::expected::sort;
use crate::runner::host_limits::{limit_behind, limit_behind_error};
use crate::runner::pace::was_late;
use crate::runner::trial::Trials;
use crate::store::folder::RunFolder;
use crate::store::record::facts::Blame;
use crate::systems::launch::Launch;
use crate::systems::{Subject, System};

/// Everything beside the plan on which a run's verdict depends.
#[derive(Clone, Debug)]
pub(crate) struct RunSettings {
    pub system: System,
    /// The command that starts a node, and whether it gets a machine.
    pub launch: Launch,
    /// The user's own program, as the user named it.
    pub foreign: Option<NodeCommand>,
    pub executor: Executor,
    pub init_timeout_us: u64,
    pub options: Options,
}

/// Runs plans with the same settings.
#[derive(Debug)]
pub(crate) struct Runner {
    pub settings: RunSettings,
    /// The hash of the program, which takes too long to compute for each run.
    program: Value,
}

/// The end of a run that may have been stopped.
pub(crate) struct Finished {
    pub execution: Result<ExecutedRun>,
    /// How long the run took, including its check.
    pub took: Duration,
    /// Whether the run was stopped before its end.
    pub is_stopped: bool,
    /// What the scheduler has to know about the run.
    pub attempt: Attempt,
}

impl RunSettings {
    /// These settings for another executor. Virtual time has no machines.
    pub(crate) fn on(&self, executor: Executor) -> Self {
        let mut settings = Self { executor, ..self.clone() };
        settings.launch.in_machines &= executor == Executor::Processes;
        settings
    }

    /// A runner with these settings, for runs that keep their files.
    pub(crate) fn runner(self) -> Result<Runner> {
        Ok(Runner { program: info::program(&self.launch.program)?, settings: self })
    }

    /// Trials with these settings, for runs in virtual time that keep no files. The nodes' files go to `scratch`.
    pub(crate) fn trials<'a>(&'a self, scratch: &'a Path) -> Result<Trials<'a>> {
        let Self { system, launch, foreign: _, executor, init_timeout_us, options } = self;
        let trials = Trials::new(Subject { system, launch }, *executor, scratch)?;
        Ok(trials.with_init_timeout(*init_timeout_us).judged_by(options.clone()))
    }
}

impl Runner {
    /// The specification of a run whose folder is created in `results`.
    pub(crate) fn spec<'a>(&'a self, plan: &'a Plan, results: &'a Path) -> RunSpec<'a> {
        let RunSettings { system, launch, foreign, executor, init_timeout_us, options } = &self.settings;
        RunSpec {
            system,
            launch,
            program: &self.program,
            foreign: foreign.as_ref(),
            plan,
            executor: *executor,
            init_timeout_us: system.ready_us().max(*init_timeout_us),
            results,
            options,
        }
    }

    /// Runs a plan in a new folder in `results`.
    pub(crate) fn run(&self, plan: &Plan, results: &Path, interrupts: &Interrupts) -> Finished {
        self.run_in(plan, open(&self.spec(plan, results)), interrupts)
    }

    /// Runs a plan in the folder at this path.
    pub(crate) fn run_at(&self, plan: &Plan, path: &Path, interrupts: &Interrupts) -> Finished {
        self.run_in(plan, self.open_at(plan, path), interrupts)
    }

    /// Like [`Runner::run_at`], and keeps copies of a node's disk.
    pub(crate) fn capture_at(
        &self,
        plan: &Plan,
        path: &Path,
        interrupts: &Interrupts,
        capture: Option<&mut Capture>,
    ) -> Result<ExecutedRun> {
        self.execute(plan, self.open_at(plan, path)?, interrupts, capture)
    }

    fn open_at(&self, plan: &Plan, path: &Path) -> Result<RunFolder> {
        open_as(&self.spec(plan, path), || RunFolder::at(path.to_owned()))
    }

    fn execute(
        &self,
        plan: &Plan,
        folder: RunFolder,
        interrupts: &Interrupts,
        capture: Option<&mut Capture>,
    ) -> Result<ExecutedRun> {
        let path = folder.path().to_owned();
        block_on(execute(&self.spec(plan, &path), folder, interrupts, capture))
    }

    /// Runs a plan in the folder that was opened for it.
    pub(crate) fn run_in(&self, plan: &Plan, folder: Result<RunFolder>, interrupts: &Interrupts) -> Finished {
        let begun = Instant::now();
        let execution = folder.and_then(|folder| self.execute(plan, folder, interrupts, None));
        let attempt = attempt(&execution, &self.settings.system, plan);
        // A run that was only being judged when it was stopped is whole.
        Finished { execution, took: begun.elapsed(), is_stopped: interrupts.count() > 0 && attempt.is_aborted, attempt }
    }
}

/// What the scheduler has to know about a run of this plan.
pub(crate) fn attempt(execution: &Result<ExecutedRun>, system: &System, plan: &Plan) -> Attempt {
    let run = match execution {
        Ok(run) => run,
        Err(error) => return broken_attempt(error),
    };
    let mut attempt = attempt_with(outcome_of(run, system), run, system, plan);
    // The pace only has to fall if lateness costs verdicts.
    attempt.is_late &= attempt.outcome != RunOutcome::Ok && run.record.verdict.outcome != Outcome::Violation;
    attempt
}

/// What a run of this system has proved.
pub(crate) fn outcome_of(run: &ExecutedRun, system: &System) -> RunOutcome {
    let record = &run.record;
    // The exit codes differ if the run was aborted or lost files, which its verdict doesn't show.
    if run.exit() != Exit::from(record.verdict()) {
        return RunOutcome::with_exit(&record.verdict, run.exit());
    }
    let sorted = sort(&system.expected_failures(), &record.verdict, record.path());
    Class::of(&record.verdict, &sorted, Some(record), system).outcome
}

/// Like [`attempt`], for a run whose outcome is known.
pub(crate) fn attempt_with(outcome: RunOutcome, run: &ExecutedRun, system: &System, plan: &Plan) -> Attempt {
    let record = &run.record;
    let has_checker_failed = record.verdict.checker_error.is_some() && !outcome.never_started();
    let has_doubt = record.verdict.reasons.iter().any(|reason| matches!(reason, Reason::InDoubt { .. }));
    Attempt {
        is_late: was_late(record.facts(), system.bound_ms(plan)),
        is_aborted: run.is_aborted,
        // A node that exits in the same way at each start would do so again.
        is_final: has_checker_failed || has_doubt || matches!(record.facts().blame, Some(Blame::ExitsOf(_))),
        limit: limit_behind(record),
        ..Attempt::new(outcome)
    }
}

/// Like [`attempt`], for a run that ended with an error.
pub(crate) fn broken_attempt(error: &anyhow::Error) -> Attempt {
    let outcome = RunOutcome::NoVerdict(Doubt::Harness);
    Attempt { is_aborted: true, limit: limit_behind_error(error), ..Attempt::new(outcome) }
}

/// How long a run of a plan may take to reach its verdict, even if the system hangs. A run that takes longer is
/// stopped.
pub(crate) fn run_timeout(system: &System, init_timeout_us: u64, plan: &Plan) -> Duration {
    let tests = system.real().into_iter().flat_map(|real| real.tests(plan.seed)).flatten();
    let limits = tests.filter(|test| !test.until_end).map(|test| Duration::from_micros(test.limit));
    let settle = Duration::from_millis(system.bound_ms(plan));
    let start = Duration::from_micros(init_timeout_us.max(system.ready_us()));
    // The replicas get up to three times their time to agree: before the load, and before and after the final writes.
    let agreement_us = system.real().map_or(0, |real| real.description.agreement_us(system.bound_ms(plan) * 1_000));

    // A node that was left out has to start, catch up and be compared when the others are done.
    let mut for_return = Duration::ZERO;
    if plan.surroundings.faulty_return && !plan.faulty.is_empty() {
        for_return = start + 2 * settle + 3 * Duration::from_micros(agreement_us);
    }

    // A run waits for a start, for the system and for its tests before a scene, after the heal, and again if the host
    // was busy.
    2 * Duration::from_micros(plan.length_us)
        + 4 * (start + 2 * settle + limits.sum::<Duration>())
        + 9 * Duration::from_micros(agreement_us)
        + for_return
}
