//! Trials: run plans in virtual time, judge them, and keep no files.
//!
//! A search for a planted bug, and shrinking, run thousands of plans. The result is a plan, which any executor can run
//! again with all files.

use std::collections::BTreeSet;
use std::io::{BufRead, Seek};
use std::path::Path;

use anyhow::{Context, Result, anyhow};
use serde_json::Value;
use temblor_checkers::check::check;
use temblor_checkers::options::Options;
use temblor_checkers::verdict::Verdict;
use temblor_workloads::plan::Plan;
use temblor_workloads::shrink::{Mentioned, Moments, Oracle};
use temblor_workloads::validity::check_against;

use crate::config::options::Executor;
use crate::executor::processes::Interrupts;
use crate::executor::virtual_time::{LATENCY_MAX_NS, Lockstep, RunIo, VirtualReport, run_with_facts};
use crate::host::exit::usage;
use crate::run::coverage::behaviours::Sequences;
use crate::runner::engine::cause::has_random_shape;
use crate::runner::engine::cause::{Cause, Likeness};
use crate::runner::engine::settings::{RunSettings, Runner};
use crate::runner::execution::INIT_TIMEOUT_US;
use crate::runner::expected::describes;
use crate::runner::plan_clock::PlanClock;
use crate::runner::trace_plan::{bitten, came_about};
use crate::store::ranking::violations;
use crate::store::record::facts::RunFacts;
use crate::systems::launch::Launch;
use crate::systems::{Subject, System};

/// How to run the plans.
#[derive(Debug)]
pub struct Trials<'a> {
    /// The system under test.
    pub system: &'a System,
    /// How its nodes run.
    executor: TrialExecutor<'a>,
    /// How to judge its histories, instead of by its promises.
    options: Options,
    init_timeout_us: u64,
}

#[derive(Debug)]
enum TrialExecutor<'a> {
    Simulated,
    Lockstep { launch: &'a Launch, folder: &'a Path },
    Processes { launch: &'a Launch, folder: &'a Path },
}

/// The result of one plan.
#[derive(Debug)]
pub struct Trial {
    /// The run's history and notes.
    pub report: VirtualReport,
    /// The run's verdict.
    pub verdict: Verdict,
    /// What the executor measured.
    pub(crate) facts: RunFacts,
}

/// The failure of a run, which shrinking must preserve.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The property that was violated first.
    pub property: String,
    /// The shape of the violation, such as `gap`.
    pub shape: String,
}

impl<'a> Trials<'a> {
    /// Trials of a subject in virtual time; the files of its nodes go to `folder`.
    ///
    /// # Errors
    /// The executor runs in real time.
    pub fn new(subject: Subject<'a>, executor: Executor, folder: &'a Path) -> Result<Self> {
        let Subject { system, launch } = subject;
        system.runs_on(executor)?;
        let executor = match executor {
            Executor::Sim => TrialExecutor::Simulated,
            Executor::Lockstep => TrialExecutor::Lockstep { launch, folder },
            Executor::Processes => {
                return Err(usage("this needs virtual time: --executor sim or lockstep".to_owned()));
            }
        };
        Ok(Self { system, executor, options: Options::default(), init_timeout_us: INIT_TIMEOUT_US })
    }

    /// Trials in this process.
    pub fn simulated(system: &'a System) -> Self {
        Self {
            system,
            executor: TrialExecutor::Simulated,
            options: Options::default(),
            init_timeout_us: INIT_TIMEOUT_US,
        }
    }

    /// Trials on real processes, in real time. `folder` is for the run folders, which are deleted after the judgement.
    pub fn on_processes(subject: Subject<'a>, folder: &'a Path) -> Self {
        let Subject { system, launch } = subject;
        Self {
            system,
            executor: TrialExecutor::Processes { launch, folder },
            options: Options::default(),
            init_timeout_us: INIT_TIMEOUT_US,
        }
    }

    /// Gives a node this much time to answer `init`.
    #[must_use]
    pub(crate) fn with_init_timeout(self, init_timeout_us: u64) -> Self {
        Self { init_timeout_us, ..self }
    }

    /// Judges the histories by these options.
    #[must_use]
    pub fn judged_by(self, options: Options) -> Self {
        Self { options, ..self }
    }

    /// How the plans run.
    pub fn executor(&self) -> Executor {
        match self.executor {
            TrialExecutor::Simulated => Executor::Sim,
            TrialExecutor::Lockstep { .. } => Executor::Lockstep,
            TrialExecutor::Processes { .. } => Executor::Processes,
        }
    }

    /// Runs a plan and judges it.
    pub fn run(&self, plan: &Plan) -> Result<Trial> {
        match &self.executor {
            TrialExecutor::Processes { launch, folder } => self.run_on_processes(plan, launch, folder),
            TrialExecutor::Simulated | TrialExecutor::Lockstep { .. } => {
                self.run_observed(plan, RunIo::default(), &mut None)
            }
        }
    }

    /// Whether the first failure of a plan is this one, or the first that the user does not expect.
    pub(crate) fn shows(&self, plan: &Plan, cause: &Cause) -> Result<bool> {
        self.is_shown_by(plan, &self.run(plan)?, cause)
    }

    /// Like [`Trials::shows`], for a plan that has run already.
    fn is_shown_by(&self, plan: &Plan, trial: &Trial, cause: &Cause) -> Result<bool> {
        let expected = self.system.expected_failures();
        let mut causes = violations(&trial.verdict).into_iter().map(|(judged, witness)| Cause {
            property: judged.property.clone(),
            shape: witness.shape.clone(),
            sentence: witness.sentence.clone(),
            ..Cause::default()
        });
        let unexpected = causes.find(|found| !expected.iter().any(|entry| describes(entry, found)));
        let first_failures = trial.failure().as_ref().map(Cause::of_failure).into_iter().chain(unexpected);

        // In virtual time, shrinking can afford to keep even a random shape, which `[[expected]]` entries may name.
        let keeps_shape =
            has_random_shape(&cause.property) && !matches!(self.executor, TrialExecutor::Processes { .. });
        let likeness = first_failures
            .filter(|found| !keeps_shape || found.shape == cause.shape)
            .map(|found| cause.compare(&found))
            .max()
            .unwrap_or(Likeness::Different);

        // In real time the shape is a matter of chance, so a similar failure is enough.
        match &self.executor {
            TrialExecutor::Processes { .. } => Ok(likeness >= Likeness::Similar),
            // The error of a crash is only in the files of a run.
            TrialExecutor::Lockstep { launch, folder }
                if likeness == Likeness::Same && cause.crash_error().is_some() =>
            {
                let scratch = tempfile::tempdir_in(folder).context("failed to create a directory for the run")?;
                let run = self.runner(launch)?.run(plan, scratch.path(), &Interrupts::none()).execution?;
                Ok(cause.find_in(&violations(run.record.verdict()), &run.record).is_some())
            }
            _ => Ok(likeness == Likeness::Same),
        }
    }

    fn runner(&self, launch: &Launch) -> Result<Runner> {
        let settings = RunSettings {
            system: self.system.clone(),
            launch: launch.clone(),
            foreign: None,
            executor: self.executor(),
            init_timeout_us: self.init_timeout_us,
            options: self.options.clone(),
        };
        settings.runner()
    }

    fn run_on_processes(&self, plan: &Plan, launch: &Launch, folder: &Path) -> Result<Trial> {
        let scratch = tempfile::tempdir_in(folder).context("failed to create a directory for the run")?;
        let interrupts = Interrupts::listen_urgently().context("failed to listen for signals")?;
        let run = self.runner(launch)?.run(plan, scratch.path(), &interrupts).execution?;
        if interrupts.count() > 0 {
            return Err(anyhow!("interrupted by {}", interrupts.name()));
        }
        let path = run.record.folder.file("history.jsonl");
        let history = std::fs::read(&path).with_context(|| format!("failed to read {}", path.display()))?;
        let report = VirtualReport { notes: run.notes, history, ..VirtualReport::default() };
        let facts = run.record.facts().clone();
        Ok(Trial { report, verdict: run.record.verdict, facts })
    }

    /// The plan with the effects of its link faults listed frame by frame; `None` if there are none.
    pub(crate) fn concrete(&self, plan: &Plan) -> Result<Option<Plan>> {
        let mut trace = tempfile::tempfile().context("failed to create a file for the trace")?;
        let messages = trace.try_clone().context("failed to share the trace")?;
        self.run_observed(plan, RunIo { messages: Some(messages), ..RunIo::default() }, &mut None)?;
        trace.rewind().context("failed to read the trace")?;
        bitten(plan, trace, LATENCY_MAX_NS).context("failed to read the trace")
    }

    /// Runs a plan in virtual time. `sequences`, if given, records the order in which each node met its events.
    pub(crate) fn run_observed(
        &self,
        plan: &Plan,
        files: RunIo<'_>,
        sequences: &mut Option<Sequences>,
    ) -> Result<Trial> {
        self.system.check_needs(plan, Executor::Sim)?;
        let header = self.system.header_on(plan, self.executor(), &self.options)?;
        let bound_ms = self.system.bound_ms(plan);
        let ended = match &self.executor {
            TrialExecutor::Processes { .. } => {
                return Err(usage("faults on individual messages require virtual time".to_owned()));
            }
            TrialExecutor::Simulated => {
                run_with_facts(plan, &header, bound_ms, self.system.simulated(&plan.nodes)?, files, sequences)
            }
            TrialExecutor::Lockstep { launch, folder } => {
                // A node's directory is empty at its first start.
                let scratch = tempfile::tempdir_in(folder).context("failed to create a directory for the nodes")?;
                let cluster = Lockstep::new((*launch).clone(), plan, scratch.path().to_owned())
                    .with_init_timeout(std::time::Duration::from_micros(self.init_timeout_us));
                run_with_facts(plan, &header, bound_ms, cluster, files, sequences)
            }
        };
        let (report, facts) = ended?;
        let verdict = check(|| Ok(report.history.as_slice()), &self.options)?;
        Ok(Trial { report, verdict, facts })
    }
}

impl Trial {
    /// When the main phase began, in ns; 0 in virtual time.
    fn main_phase_ns(&self) -> u64 {
        self.facts.main_phase_ns.unwrap_or(0)
    }

    /// The failure of the run, if any: its first violation that is not a consequence of another.
    pub(crate) fn failure(&self) -> Option<Failure> {
        first_failure(&self.verdict)
    }
}

/// The violation that explains the others.
pub fn first_failure(verdict: &Verdict) -> Option<Failure> {
    let (property, witness) = violations(verdict).into_iter().next()?;
    Some(Failure { property: property.property.clone(), shape: witness.shape.clone() })
}

/// The keys, numbers and time that the first violation in this history mentions.
pub(crate) fn mentioned(verdict: &Verdict, history: impl BufRead, main_phase_ns: u64) -> Option<Mentioned> {
    let (_, witness) = violations(verdict).into_iter().next()?;

    // Read the ops that the witness refers to, and collect their keys and elements.
    let op_indices: BTreeSet<usize> = witness.steps.iter().map(|step| step.index as usize).collect();
    let end_ns = witness.steps.iter().map(|step| step.time).max()?;
    let lines = history.lines().enumerate().filter(|(index, _)| op_indices.contains(index));
    let ops: Vec<Value> = lines.filter_map(|(_, line)| serde_json::from_str(&line.ok()?).ok()).collect();
    let numbers_in = |name: &'static str| {
        let values = ops.iter().map(move |op| &op["value"][name]);
        values.filter_map(|value| value.as_u64().or_else(|| value.as_str()?.parse().ok()))
    };
    let in_transactions = ops.iter().filter_map(|op| op["value"]["txn"].as_array()).flatten();
    let in_transactions = in_transactions.filter_map(|operation| operation[1].as_u64());
    Some(Mentioned {
        keys: numbers_in("key").chain(in_transactions).collect(),
        numbers: numbers_in("element").chain(witness.messages.iter().copied()).collect(),
        end_us: end_ns.saturating_sub(main_phase_ns) / 1_000,
    })
}

/// Decides whether a plan still fails in the same way.
pub(crate) struct SameFailure<'a> {
    trials: &'a Trials<'a>,
    cause: Cause,
    /// Returns false when shrinking has to stop.
    goes_on: Box<dyn Fn() -> bool + 'a>,
    /// Gets each smaller plan.
    keep: Box<dyn FnMut(&Plan) + 'a>,
    /// The number of plans so far.
    pub tried: u64,
    /// What the latest violation mentions; only on real processes.
    pub mentioned: Option<Mentioned>,
    /// What ended a run on real processes, such as Ctrl-C; it ends the search.
    pub ended: Option<anyhow::Error>,
}

impl<'a> SameFailure<'a> {
    /// An oracle for plans that fail for this cause; `goes_on` says when to stop, and `keep` gets each smaller plan.
    pub(crate) fn of_cause(
        trials: &'a Trials<'a>,
        cause: Cause,
        goes_on: impl Fn() -> bool + 'a,
        keep: impl FnMut(&Plan) + 'a,
    ) -> Self {
        Self { trials, cause, goes_on: Box::new(goes_on), keep: Box::new(keep), tried: 0, mentioned: None, ended: None }
    }
}

impl Oracle for SameFailure<'_> {
    fn fails(&mut self, plan: &Plan) -> bool {
        if check_against(plan, &self.trials.system.setting(plan.nodes.clone())).is_err() {
            return false;
        }
        self.tried += 1;
        let is_on_processes = self.trials.executor() == Executor::Processes;
        match self.trials.run(plan) {
            Ok(trial) => {
                let fails = self.trials.is_shown_by(plan, &trial, &self.cause).unwrap_or(false);
                if fails && is_on_processes {
                    self.mentioned = mentioned(&trial.verdict, trial.report.history.as_slice(), trial.main_phase_ns());
                }
                fails
            }
            // A plan that can't run does not fail in the same way.
            Err(error) => {
                self.ended = is_on_processes.then_some(error);
                false
            }
        }
    }

    fn best(&mut self, plan: &Plan) {
        (self.keep)(plan);
    }

    fn concrete(&mut self, plan: &Plan) -> Option<Plan> {
        self.trials.concrete(plan).ok().flatten()
    }

    fn moments(&mut self, plan: &Plan) -> Option<Moments> {
        let trial = self.trials.run(plan).ok()?;
        let history = trial.report.history.as_slice();
        if plan.scenes.is_empty() {
            return came_about(history).ok();
        }
        // Scenes stop the plan's clock, so the times of the run have to be converted.
        Some(PlanClock::read(plan, history, trial.main_phase_ns()).ok()?.moments())
    }

    fn mentioned(&self) -> Option<Mentioned> {
        self.mentioned.clone()
    }

    fn goes_on(&self) -> bool {
        self.ended.is_none() && (self.goes_on)()
    }
}
