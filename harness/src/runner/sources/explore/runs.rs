//! One run of an exploration, and what its verdict means there.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use anyhow::{Context, Result, anyhow};
use serde_json::Value;
use temblor_checkers::options::Options;
use temblor_checkers::table::{CHECKERS, PropertyKind};
use temblor_checkers::verdict::{Judgement, Outcome, Standing, Verdict};
use temblor_workloads::faults::name_of;
use temblor_workloads::plan::Plan;
use temblor_workloads::workloads;

use super::Store;
use crate::config::options::Executor;
use crate::executor::processes::{Continuation, Interrupts, Recorded};
use crate::host::info;
use crate::runner::engine::cause;
use crate::runner::execution::{Execution, RunSpec, block_on, complete, execute_continued};
use crate::runner::expected::sort;
use crate::store::folder::RunFolder;
use crate::store::ranking::{Violation, broken, violations};
use crate::systems::daemons::test_commands::TESTS_PASS;

/// Makes the runs.
#[derive(Debug)]
pub(super) struct Runs<'a> {
    pub store: Store<'a>,
    program: Value,
    options: Options,
    scratch: tempfile::TempDir,
    /// The folders of runs that are over.
    free: Mutex<Vec<PathBuf>>,
}

/// A run that has ended. Its folder is used again, unless it is [kept](Runs::keep).
pub(super) struct Run<'t> {
    pub plan: Plan,
    pub execution: Execution,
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
    /// Why it could not be judged.
    Undecided(String),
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
    pub violation: Option<cause::Cause>,
    /// For the label of each expected failure, 1 if the run has it.
    pub expected: BTreeMap<String, u64>,
    /// Whether more patience could not have changed it.
    pub is_proven: bool,
}

impl<'a> Runs<'a> {
    /// Its folders lie in this one.
    pub fn new(store: Store<'a>, scratch: tempfile::TempDir) -> Result<Self> {
        let (program, free) = (info::program(&store.launch.program)?, Mutex::default());
        Ok(Self { store, program, options: Options::default(), scratch, free })
    }

    pub fn run(&self, plan: Plan, mut continuation: Continuation<'_>, interrupts: &Interrupts) -> Result<Run<'_>> {
        let folder = self.run_folder()?;
        let mut execution = block_on(execute_continued(&self.order(&plan), folder, interrupts, &mut continuation))?;
        if let Some(failure) = execution.failures.pop().filter(|_| execution.verdict.outcome != Outcome::Violation) {
            return Err(failure);
        }
        let finding = match self.finding(&plan, &execution) {
            Finding::Failed(cause) if cause.is_proven => Finding::Failed(cause),
            _ if interrupts.count() > 0 => Finding::Aborted,
            finding => finding,
        };
        Ok(Run { plan, execution, recorded: continuation.recorded, finding, free: &self.free })
    }

    /// Makes the folder of a trial that of an ordinary run, at this path.
    pub fn keep(&self, trial: &mut Run<'_>, path: &Path) -> Result<()> {
        let Execution { folder, ended, .. } = &mut trial.execution;
        let (from, to) = (folder.path().display().to_string(), path.display().to_string());
        fs::create_dir_all(path)
            .and_then(|()| fs::rename(folder.path(), path))
            .with_context(|| anyhow!("failed to create {to}"))?;
        ended.notes.iter_mut().for_each(|note| *note = note.replace(&from, &to));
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
        let Store { system, launch, foreign, init_timeout_us, .. } = self.store;
        let (program, results, options) = (&self.program, self.scratch.path(), &self.options);
        RunSpec {
            system,
            launch,
            program,
            foreign,
            plan,
            executor: Executor::Processes,
            init_timeout_us,
            results,
            options,
        }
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

    fn finding(&self, plan: &Plan, Execution { verdict, folder, .. }: &Execution) -> Finding {
        let error = plan.faults.iter().find(|fault| fault.on.is_some()).map(|fault| name_of(&fault.fault));
        let reasons = match &verdict.outcome {
            Outcome::Violation => return Finding::Failed(self.cause(plan, error, verdict, folder.path())),
            Outcome::Nothing(reason) if !has_held(verdict) => reason.clone(),
            Outcome::Inconclusive(reasons) if !has_held(verdict) => reasons.join("; "),
            _ => return Finding::Held,
        };
        let claims =
            self.store.system.real().map(|real| real.description.guarantees().recovers_from).unwrap_or_default();
        match error.filter(|name| !claims.iter().any(|claim| claim == name)) {
            Some(_) => Finding::Stopped,
            None => Finding::Undecided(reasons),
        }
    }

    fn cause(&self, plan: &Plan, error: Option<&str>, verdict: &Verdict, folder: &Path) -> FailureGroup {
        let mut sorted = sort(&self.store.system.expected_failures(), verdict, folder);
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
        let first = first.map(|violation| cause::Cause::of(violation, folder));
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
        let unproven = || cause::Cause { property: name.clone(), sentence: name.clone(), ..cause::Cause::default() };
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

/// An early state has little to keep. The exploration as a whole has to test something.
pub(super) fn has_held(verdict: &Verdict) -> bool {
    let mut promised = verdict.properties.iter().filter(|property| property.standing == Standing::Promised);
    match verdict.outcome {
        Outcome::Violation => false,
        Outcome::Clean => true,
        _ if verdict.is_hardly_tested() => true,
        Outcome::Nothing(_) => {
            promised.any(|of| of.property == "recovers" && of.exercised > 0 && of.judgement == Judgement::Valid)
        }
        Outcome::Inconclusive(_) => false,
    }
}

/// Whether the store has opened with wrong data, and no error of its own says why.
pub(super) fn is_loss(cause: &cause::Cause) -> bool {
    cause.error.is_none() && !["recovers", "survives"].contains(&&*cause.property)
}

impl Run<'_> {
    /// The ops of its history.
    pub fn ops(&self) -> Result<Vec<Value>> {
        let history = fs::read_to_string(self.execution.folder.file("history.jsonl"))
            .context("failed to read the history of a crash state")?;
        Ok(history.lines().filter_map(|line| serde_json::from_str(line).ok()).collect())
    }
}

fn name(cause: &cause::Cause, error: Option<&str>) -> String {
    let words = cause.error.as_ref().map_or(String::new(), |words| format!(": \"{words}\""));
    let after = error.filter(|_| !is_loss(cause)).map_or(String::new(), |error| format!(" after {error}"));
    format!("{} ({}){after}{words}", cause.property, cause.shape)
}

impl Drop for Run<'_> {
    fn drop(&mut self) {
        let folder = self.execution.folder.path();
        if !folder.join("plan.json").exists() {
            self.free.lock().expect("a panic ends the process").push(folder.to_owned());
        }
    }
}
