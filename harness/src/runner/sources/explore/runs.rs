//! Executes the runs of an exploration, and turns each verdict into a [`Finding`].
//!
//! An exploration makes thousands of runs, one for each recording and each crash state, so their folders are reused.
//! Failures with the same [`GroupName`] count as one [`FailureGroup`].

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use anyhow::{Context, Result};
use serde_json::Value;
use temblor_checkers::options::Options;
use temblor_checkers::table::{CHECKERS, PropertyKind};
use temblor_checkers::verdict::{Outcome, Verdict};
use temblor_workloads::faults::name_of;
use temblor_workloads::plan::Plan;
use temblor_workloads::workloads;

use super::Store;
use crate::config::options::Executor;
use crate::executor::processes::{Continuation, Recorded};
use crate::runner::engine::cause::Cause;
use crate::runner::engine::outcome::{Doubt, Gap, RunOutcome, reason};
use crate::runner::engine::pool::Slot;
use crate::runner::engine::scheduler::{Attempt, Policy, Request};
use crate::runner::engine::settings::attempt;
use crate::runner::engine::settings::{RunSettings, Runner};
use crate::runner::execution::{ExecutedRun, RunSpec, block_on, complete, execute_continued};
use crate::runner::expected::{SplitViolations, sort};
use crate::store::crashes::FIRST_START;
use crate::store::folder::{RunFolder, move_run};
use crate::store::ranking::{Violation, broken, violations};
use crate::store::record::RunRecord;
use crate::systems::daemons::test_commands::TESTS_PASS;

/// Executes runs, and owns their folders.
#[derive(Debug)]
pub(super) struct StoreRunner<'a> {
    pub store: Store<'a>,
    runner: Runner,
    scratch: tempfile::TempDir,
    /// The folders of finished runs, which can be reused.
    free_folders: Mutex<Vec<PathBuf>>,
}

/// A run that has ended. Its folder is used again, unless it is [kept](StoreRunner::keep).
pub(super) struct Run<'t> {
    pub plan: Plan,
    pub execution: ExecutedRun,
    /// The disk calls and crash points, if the run has recorded them.
    pub recorded: Option<Recorded>,
    pub finding: Finding,
    /// The runner's list, to which the folder returns when the run is dropped.
    free_folders: &'t Mutex<Vec<PathBuf>>,
}

/// What a run has shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    /// The store kept its promises.
    Passed,
    /// The store stayed down after an error that it does not claim to survive.
    Stopped,
    /// A promised property lacks its events. Other states can make up for that.
    Untested,
    /// The run could not be judged.
    NoVerdict {
        doubt: Doubt,
        why: String,
    },
    Failed(FailureGroup),
    /// The exploration is over.
    Aborted,
}

/// A failure, with the name of the group that it is counted in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FailureGroup {
    /// The printed name, which is the same for all failures in the group.
    pub name: String,
    /// The parts from which `name` is printed.
    pub(super) name_parts: Box<GroupName>,
    /// The main violation; `None` if all are expected.
    pub violation: Option<Cause>,
    /// For the label of each expected failure, 1 if the run has it.
    pub expected: BTreeMap<String, u64>,
    /// Whether longer timeouts could not have changed the verdict.
    pub is_proven: bool,
}

/// The name of a failure group, printed as `kind` or `kind: detail`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct GroupName {
    /// The property, its shape and any injected error, such as `survives (exit) after disk-full`. For an expected
    /// failure, the labels that matched.
    pub kind: String,
    pub detail: Option<Detail>,
    /// Whether the user expects all violations. The name is then printed after `expected: `.
    pub is_expected: bool,
    /// Whether the store failed to open after a crash during its first start.
    pub is_first_start: bool,
}

/// What tells failures of one kind apart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Detail {
    /// The store's own error message.
    Error(String),
    /// Why data was lost, such as "a directory was not synced".
    LossCause(String),
}

impl Finding {
    /// Whether the run failed in a way that longer timeouts could not change.
    pub(crate) fn is_proven_failure(&self) -> bool {
        matches!(self, Self::Failed(group) if group.is_proven)
    }
}

impl FailureGroup {
    pub(super) fn rename(&mut self, name: GroupName) {
        self.name = name.to_string();
        *self.name_parts = name;
    }
}

impl GroupName {
    /// Names a violation. `injected_error` is the name of the error in the plan, if it has one.
    fn of_violation(cause: &Cause, injected_error: Option<&str>) -> Self {
        let mut kind = format!("{} ({})", cause.property, cause.shape);
        // For a loss of data, the cause of the loss names the injected error instead.
        if let Some(error) = injected_error
            && !is_loss(cause)
        {
            kind = format!("{kind} after {error}");
        }
        let detail = cause.error.clone().map(Detail::Error);
        Self { kind, detail, is_expected: false, is_first_start: cause.shape == FIRST_START }
    }

    /// Names a run whose violations are all expected. `match_counts` counts the matches of each label.
    fn of_expected(match_counts: &BTreeMap<String, u64>) -> Self {
        let labels =
            Vec::from_iter(match_counts.iter().filter(|(_, count)| **count > 0).map(|(label, _)| label.as_str()));
        // Unless the user names an expected failure, its label includes its shape.
        let is_first_start = labels.iter().any(|label| label.contains(FIRST_START));
        Self { kind: labels.join(", "), detail: None, is_expected: true, is_first_start }
    }

    /// Names a broken property that has no witness.
    fn of_property(property: String) -> Self {
        Self { kind: property, detail: None, is_expected: false, is_first_start: false }
    }
}

impl fmt::Display for GroupName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = if self.is_expected { "expected: " } else { "" };
        write!(formatter, "{prefix}{}", self.kind)?;
        match &self.detail {
            Some(Detail::Error(message)) => write!(formatter, ": \"{message}\""),
            Some(Detail::LossCause(loss_cause)) => write!(formatter, ": {loss_cause}"),
            None => Ok(()),
        }
    }
}

impl<'a> StoreRunner<'a> {
    /// Prepares to run a store. The folders of the runs are created in `scratch`.
    pub(super) fn new(store: Store<'a>, scratch: tempfile::TempDir) -> Result<Self> {
        let settings = RunSettings {
            system: store.system.clone(),
            launch: store.launch.clone(),
            foreign: store.foreign.cloned(),
            executor: Executor::Processes,
            init_timeout_us: store.init_timeout_us,
            options: Options::default(),
        };
        Ok(Self { store, runner: settings.runner()?, scratch, free_folders: Mutex::default() })
    }

    /// Executes a plan and judges it.
    pub(super) fn run(&self, plan: Plan, mut continuation: Continuation<'_>, slot: &Slot) -> Result<Run<'_>> {
        let repeated = slot.attempts(Request::new(Policy::ONCE), |stop| {
            let execute = |folder| block_on(execute_continued(&self.spec(&plan), folder, stop, &mut continuation));
            let execution = self.run_folder().and_then(execute);
            // Runs with short timeouts are late all the time, which says nothing about the host.
            (Attempt { is_late: false, ..attempt(&execution, self.store.system, &plan) }, execution)
        });
        for earlier in repeated.earlier.iter().flatten() {
            // If this fails, the files are deleted with the scratch folder.
            let _ = std::fs::remove_dir_all(earlier.record.path());
        }
        let mut execution = repeated.last?;

        // A file that could not be written is an error, unless that would hide a violation.
        if let Some(failure) = execution.failures.pop()
            && execution.record.verdict().outcome != Outcome::Violation
        {
            return Err(failure);
        }
        let mut finding = self.finding(&plan, &execution.record);
        if !finding.is_proven_failure() && slot.interrupts.count() > 0 {
            finding = Finding::Aborted;
        }
        Ok(Run { plan, execution, recorded: continuation.recorded, finding, free_folders: &self.free_folders })
    }

    /// Moves the folder of a run to `path`, and adds the remaining files of an ordinary run.
    pub(super) fn keep(&self, run: &mut Run<'_>, path: &Path) -> Result<()> {
        let ExecutedRun { record, notes, .. } = &mut run.execution;
        let folder = &mut record.folder;
        let from = folder.path().display().to_string();
        let to = path.display().to_string();
        move_run(folder.path(), path)?;
        for note in notes {
            *note = note.replace(&from, &to);
        }
        *folder = RunFolder::again(path.to_owned())?;
        complete(&self.spec(&run.plan), &run.execution)
    }

    /// Takes an empty folder for a run.
    pub(crate) fn run_folder(&self) -> Result<RunFolder> {
        RunFolder::again(self.take_folder().context("failed to create a directory for a crash state")?)
    }

    /// Lets another run have this folder.
    pub(crate) fn release(&self, folder: &RunFolder) {
        self.free_folders.lock().expect("a panic ends the process").push(folder.path().to_owned());
    }

    /// The specification of a run with this plan.
    pub(crate) fn spec<'o>(&'o self, plan: &'o Plan) -> RunSpec<'o> {
        self.runner.spec(plan, self.scratch.path())
    }

    /// Empties a free folder, or creates one. Its name has a `+`, which makes every machine see the run under the same
    /// path. That is needed because stores and their configurations record their own paths.
    fn take_folder(&self) -> std::io::Result<PathBuf> {
        let Some(folder) = self.free_folders.lock().expect("a panic ends the process").pop() else {
            return Ok(tempfile::Builder::new().prefix("run+").tempdir_in(self.scratch.path())?.keep());
        };
        // The files of a bundled system stay, with what Python has compiled of them.
        for entry in fs::read_dir(&folder)?.chain(fs::read_dir(folder.join("nodes"))?) {
            let entry = entry?;
            if !entry.file_type()?.is_dir() {
                fs::remove_file(entry.path())?;
            } else if entry.file_name() != "nodes" && entry.file_name() != "system" {
                fs::remove_dir_all(entry.path())?;
            }
        }
        Ok(folder)
    }

    /// What a finished run has shown. A store may stay down after an injected error that it doesn't claim to survive.
    fn finding(&self, plan: &Plan, run: &RunRecord) -> Finding {
        let injected_error = plan.faults.iter().find(|fault| fault.on.is_some()).map(|fault| name_of(&fault.fault));
        let survivable_faults =
            self.store.system.real().map(|real| real.description.guarantees().recovers_from).unwrap_or_default();
        let may_stay_down = injected_error.is_some_and(|name| !survivable_faults.iter().any(|claim| claim == name));
        match outcome(&run.verdict) {
            RunOutcome::Failed | RunOutcome::Expected => Finding::Failed(self.failure_group(plan, injected_error, run)),
            RunOutcome::Ok => Finding::Passed,
            _ if may_stay_down => Finding::Stopped,
            RunOutcome::Untested(_) => Finding::Untested,
            RunOutcome::NoVerdict(doubt) => Finding::NoVerdict { doubt, why: reason(run.verdict()) },
        }
    }

    /// Describes the failure of a run by its first unexpected violation.
    fn failure_group(&self, plan: &Plan, injected_error: Option<&str>, run: &RunRecord) -> FailureGroup {
        let verdict = run.verdict();
        let sorted = self.sort_violations(run);
        let mut violation = None;
        let name = if sorted.are_all_expected() {
            GroupName::of_expected(&sorted.expected_counts)
        } else if let Some(first) = sorted.others.first().copied().or(violations(verdict).first().copied()) {
            let cause = violation.insert(Cause::of(first, run));
            GroupName::of_violation(cause, injected_error)
        } else {
            let property = broken(verdict)[0].property.clone();
            violation = Some(Cause { property: property.clone(), sentence: property.clone(), ..Cause::default() });
            GroupName::of_property(property)
        };
        let is_proven = violations(verdict).into_iter().any(|violation| is_proof(violation, plan));
        FailureGroup {
            name: name.to_string(),
            name_parts: Box::new(name),
            violation,
            expected: sorted.expected_counts,
            is_proven,
        }
    }

    /// Separates the expected violations of a run from the others.
    fn sort_violations<'v>(&self, run: &'v RunRecord) -> SplitViolations<'v> {
        let mut sorted = sort(&self.store.system.expected_failures(), &run.verdict, run.path());
        // A store that exits instead of opening breaks both `recovers` and `survives`. The former quotes its error.
        if violations(run.verdict()).iter().any(|(judged, _)| judged.property == "recovers") {
            sorted.others.retain(|(judged, witness)| {
                judged.property != "survives" || !["exit", FIRST_START].contains(&&*witness.shape)
            });
        }
        sorted
    }
}

/// Whether a violation would stand even if the run had had more time.
fn is_proof((judged, witness): Violation<'_>, plan: &Plan) -> bool {
    match &*judged.property {
        "survives" => witness.shape != "silent",
        TESTS_PASS => false,
        name => {
            // Only safety violations stand, and only in workloads where a write can't take effect unseen later.
            let is_safety = CHECKERS.iter().any(|checker| checker.name == name && checker.kind == PropertyKind::Safety);
            is_safety && !workloads::of_plan(plan).settles_unseen
        }
    }
}

/// What the run of one crash state has proved. Its crash is a given, and an early state has little to keep, so it only
/// has to show that the system comes back. The whole exploration has to test the promises.
pub(crate) fn outcome(verdict: &Verdict) -> RunOutcome {
    match RunOutcome::of(verdict) {
        RunOutcome::Untested(Gap::SomeFaults | Gap::AllFaults | Gap::Answers | Gap::AllButRecovery) => RunOutcome::Ok,
        RunOutcome::Untested(Gap::Everything) => RunOutcome::NoVerdict(Doubt::Unchecked),
        outcome => outcome,
    }
}

/// Whether the store has opened with wrong data, and no error of its own says why.
pub(super) fn is_loss(cause: &Cause) -> bool {
    cause.error.is_none() && !["recovers", "survives"].contains(&&*cause.property)
}

impl Run<'_> {
    /// Reads the ops of the run's history.
    pub(super) fn ops(&self) -> Result<Vec<Value>> {
        let history = fs::read_to_string(self.execution.record.folder.file("history.jsonl"))
            .context("failed to read the history of a crash state")?;
        Ok(history.lines().filter_map(|line| serde_json::from_str(line).ok()).collect())
    }
}

impl Drop for Run<'_> {
    fn drop(&mut self) {
        let folder = self.execution.record.folder.path();
        // Only a kept run has its plan in its folder.
        if !folder.join("plan.json").exists() {
            self.free_folders.lock().expect("a panic ends the process").push(folder.to_owned());
        }
    }
}
