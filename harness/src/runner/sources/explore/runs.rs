//! One run of an exploration, and what its verdict means there.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use anyhow::{Context, Result, anyhow};
use serde_json::Value;
use temblor_checkers::options::Options;
use temblor_checkers::table::{CHECKERS, PropertyKind};
use temblor_checkers::verdict::Outcome;
use temblor_workloads::faults::name_of;
use temblor_workloads::plan::Plan;
use temblor_workloads::workloads;
use temblor_checkers::steps::TypedVerdict;

use super::Store;
use crate::config::options::Executor;
use crate::executor::processes::{Continuation, Interrupts, Recorded};
use crate::runner::engine::cause::Cause;
use crate::runner::engine::outcome::{Doubt, RunOutcome, reason};
use crate::runner::engine::settings::{RunSettings, Runner};
use crate::runner::engine::tally::Tolerance;
use crate::runner::execution::{ExecutedRun, RunSpec, block_on, complete, execute_continued};
use crate::runner::expected::sort;
use crate::store::folder::RunFolder;
use crate::store::ranking::{Violation, broken, violations};
use crate::systems::daemons::test_commands::TESTS_PASS;
use crate::store::record::RunRecord;

/// Makes the runs.
#[derive(Debug)]
pub(super) struct Runs<'a> {
    pub store: Store<'a>,
    runner: Runner,
    scratch: tempfile::TempDir,
    /// The folders of runs that are over.
    free: Mutex<Vec<PathBuf>>,
}

/// A run that has ended. Its folder is used again, unless it is [kept](Runs::keep).
pub(super) struct Run<'t> {
    pub plan: Plan,
    pub execution: ExecutedRun,
    pub recorded: Option<Recorded>,
    pub finding: Finding,
    free: &'t Mutex<Vec<PathBuf>>,
}

/// What a run has shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    Held,
    /// The store stayed away after an error, as it may.
    Stopped,
    /// A promised property lacks its events. Other states can make up for that.
    Untested,
    /// It could not be judged.
    Undecided { doubt: Doubt, why: String },
    Failed(FailureGroup),
    /// The exploration is over.
    Aborted,
}

/// A failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FailureGroup {
    /// The same text for all failures with this cause.
    pub name: String,
    /// Its violation; `None` if all are expected.
    pub violation: Option<Cause>,
    /// For the label of each expected failure, 1 if the run has it.
    pub expected: BTreeMap<String, u64>,
    /// Whether more patience could not have changed it.
    pub is_proven: bool,
}

impl<'a> Runs<'a> {
    /// Its folders lie in this one.
    pub fn new(store: Store<'a>, scratch: tempfile::TempDir) -> Result<Self> {
        let settings = RunSettings {
            system: store.system.clone(),
            launch: store.launch.clone(),
            foreign: store.foreign.cloned(),
            executor: Executor::Processes,
            init_timeout_us: store.init_timeout_us,
            options: Options::default(),
        };
        Ok(Self { store, runner: settings.runner()?, scratch, free: Mutex::default() })
    }

    pub fn run(&self, plan: Plan, mut continuation: Continuation<'_>, interrupts: &Interrupts) -> Result<Run<'_>> {
        let folder = self.run_folder()?;
        let mut execution = block_on(execute_continued(&self.order(&plan), folder, interrupts, &mut continuation))?;
        if let Some(failure) = execution.failures.pop().filter(|_| execution.record.verdict().outcome != Outcome::Violation) {
            return Err(failure);
        }
        let finding = match self.finding(&plan, &execution.record) {
            Finding::Failed(cause) if cause.is_proven => Finding::Failed(cause),
            _ if interrupts.count() > 0 => Finding::Aborted,
            finding => finding,
        };
        Ok(Run { plan, execution, recorded: continuation.recorded, finding, free: &self.free })
    }

    /// Makes the folder of a trial that of an ordinary run, at this path.
    pub fn keep(&self, trial: &mut Run<'_>, path: &Path) -> Result<()> {
        let ExecutedRun { record, notes, .. } = &mut trial.execution;
        let folder = &mut record.folder;
        let (from, to) = (folder.path().display().to_string(), path.display().to_string());
        fs::create_dir_all(path)
            .and_then(|()| fs::rename(folder.path(), path))
            .with_context(|| anyhow!("failed to create {to}"))?;
        notes.iter_mut().for_each(|note| *note = note.replace(&from, &to));
        *folder = RunFolder::again(path.to_owned())?;
        complete(&self.order(&trial.plan), &trial.execution)
    }

    pub fn run_folder(&self) -> Result<RunFolder> {
        RunFolder::again(self.folder().context("failed to create a directory for a crash state")?)
    }

    /// Lets another run have this folder.
    pub fn release(&self, folder: &RunFolder) {
        self.free.lock().expect("a panic ends the process").push(folder.path().to_owned());
    }

    pub fn order<'o>(&'o self, plan: &'o Plan) -> RunSpec<'o> {
        self.runner.spec(plan, self.scratch.path())
    }

    /// An empty folder. Stores and their configurations name their own paths; with a sign in its name, every machine sees the same ones.
    fn folder(&self) -> std::io::Result<PathBuf> {
        let Some(folder) = self.free.lock().expect("a panic ends the process").pop() else {
            return Ok(tempfile::Builder::new().prefix("run+").tempdir_in(self.scratch.path())?.keep());
        };
        // The files of a bundled system stay, with what Python has compiled of them.
        for entry in fs::read_dir(&folder)?.chain(fs::read_dir(folder.join("nodes"))?) {
            let entry = entry?;
            match entry.file_type()?.is_dir() {
                true if entry.file_name() == "nodes" || entry.file_name() == "system" => {}
                true => fs::remove_dir_all(entry.path())?,
                false => fs::remove_file(entry.path())?,
            }
        }
        Ok(folder)
    }

    fn finding(&self, plan: &Plan, run: &RunRecord) -> Finding {
        let error = plan.faults.iter().find(|fault| fault.on.is_some()).map(|fault| name_of(&fault.fault));
        let claims =
            self.store.system.real().map(|real| real.description.guarantees().recovers_from).unwrap_or_default();
        let may_stay_away = error.is_some_and(|name| !claims.iter().any(|claim| claim == name));
        match outcome(&run.judged) {
            RunOutcome::Failed | RunOutcome::Expected => Finding::Failed(self.cause(plan, error, run)),
            RunOutcome::Held => Finding::Held,
            _ if may_stay_away => Finding::Stopped,
            RunOutcome::Untested { .. } => Finding::Untested,
            RunOutcome::Undecided(doubt) => Finding::Undecided { doubt, why: reason(run.verdict()) },
        }
    }

    fn cause(&self, plan: &Plan, error: Option<&str>, run: &RunRecord) -> FailureGroup {
        let verdict = run.verdict();
        let mut sorted = sort(&self.store.system.expected_failures(), verdict, run.path());
        // A store that exits in place of opening breaks both, and `recovers` quotes its error.
        if violations(verdict).iter().any(|(property, _)| property.property == "recovers") {
            sorted.others.retain(|(of, witness)| {
                of.property != "survives" || !["exit", "first-start"].contains(&&*witness.shape)
            });
        }
        let first = sorted
            .others
            .first()
            .copied()
            .or(violations(verdict).first().copied().filter(|_| !sorted.are_all_expected()));
        let first = first.map(|violation| Cause::of(violation, run));
        let name = match &first {
            Some(violation) => name(violation, error),
            None if sorted.are_all_expected() => {
                format!(
                    "expected: {}",
                    Vec::from_iter(sorted.met.iter().filter(|of| *of.1 > 0).map(|of| &**of.0)).join(", ")
                )
            }
            None => broken(verdict)[0].property.clone(),
        };
        let unproven = || Cause { property: name.clone(), sentence: name.clone(), ..Cause::default() };
        let violation = first.or_else(|| (!sorted.are_all_expected()).then(unproven));
        let is_proof = |(of, witness): &Violation<'_>| match &*of.property {
            "survives" => witness.shape != "silent",
            TESTS_PASS => false,
            name => {
                CHECKERS.iter().any(|checker| checker.name == name && checker.kind == PropertyKind::Safety)
                    && !workloads::of_plan(plan).settles_unseen
            }
        };
        FailureGroup { name, violation, expected: sorted.met, is_proven: violations(verdict).iter().any(is_proof) }
    }
}

/// What a run with this verdict counts as in an exploration.
pub(super) fn outcome(judged: &TypedVerdict) -> RunOutcome {
    Tolerance::EXPLORE.apply(RunOutcome::of(judged))
}

/// Whether the store has opened with wrong data, and no error of its own says why.
pub(super) fn is_loss(cause: &Cause) -> bool {
    cause.error.is_none() && !["recovers", "survives"].contains(&&*cause.property)
}

impl Run<'_> {
    /// The ops of its history.
    pub fn ops(&self) -> Result<Vec<Value>> {
        let history = fs::read_to_string(self.execution.record.folder.file("history.jsonl"))
            .context("failed to read the history of a crash state")?;
        Ok(history.lines().filter_map(|line| serde_json::from_str(line).ok()).collect())
    }
}

fn name(cause: &Cause, error: Option<&str>) -> String {
    let words = cause.error.as_ref().map_or(String::new(), |words| format!(": \"{words}\""));
    let after = error.filter(|_| !is_loss(cause)).map_or(String::new(), |error| format!(" after {error}"));
    format!("{} ({}){after}{words}", cause.property, cause.shape)
}

impl Drop for Run<'_> {
    fn drop(&mut self) {
        let folder = self.execution.record.folder.path();
        if !folder.join("plan.json").exists() {
            self.free.lock().expect("a panic ends the process").push(folder.to_owned());
        }
    }
}
