//! The lines of a campaign's journal, `runs.jsonl`. All reports are computed from them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use temblor_checkers::verdict::Verdict;
use temblor_workloads::plan::Plan;

use super::details::{RunDetails, RunItem};
use super::identity::{Identity, Symptom, Trouble, split_error};
use super::line_state::{RetryState, TriageState};
use super::migration;
use super::reached::Reached;
use crate::campaign::records::status::RunMark;
use crate::campaign::settings::cells::Cell;
use crate::campaign::settings::cells::in_scenario;
use crate::runner::engine::cause::Cause;
use crate::runner::trial::Failure;
use crate::store::ranking::violations;

/// One line of the journal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "line", rename_all = "kebab-case")]
pub(crate) enum Line {
    /// The start of an invocation. An interrupted campaign continues in a new one.
    Began(Began),
    /// A search for a planted bug.
    Canary(CanaryLine),
    /// Another attempt at a failure of an earlier campaign.
    Regression(RegressionLine),
    /// The end of a run.
    Run(Box<RunLine>),
    /// The triage of a run's failure.
    Triage(TriageLine),
    /// The removal of a run's files, because the campaign keeps too much.
    Dropped(DroppedLine),
    /// The end of an invocation, whether it finished or was interrupted.
    Ended(Ended),
}

/// When and where an invocation began. A campaign's result does not depend on that.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Began {
    /// The date and time.
    pub date: String,
    /// The shard, such as `2/3`.
    pub shard: String,
    /// Processor, kernel and memory.
    pub machine: serde_json::Value,
}

/// The end of an invocation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ended {
    /// How long the invocation took, in ms.
    pub took_ms: u64,
    /// The signal that ended the invocation, if one did.
    pub interrupted: Option<String>,
    /// The smallest and largest number of simultaneous runs, if it depended on the host's load.
    pub at_once: (usize, usize),
}

/// The result of the search for a planted bug.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CanaryLine {
    /// How the nodes ran.
    pub executor: String,
    /// The bug.
    pub bug: String,
    /// The property that it violates.
    pub property: String,
    /// Whether temblor found it.
    pub found: bool,
}

/// The new result for a failure of an earlier campaign.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RegressionLine {
    /// The name of the regression's file.
    pub name: String,
    /// What identifies the failure.
    pub identity: Identity,
    /// The result of the retry.
    #[serde(rename = "today")]
    pub outcome: RetryOutcome,
    /// Whether the user's program has changed since it was found.
    #[serde(default)]
    pub is_changed: bool,
    /// The result in words: how the plan breaks the promise now, or the reason for another result.
    pub why: String,
    /// Why there is no result, if there is none.
    #[serde(default)]
    pub(crate) state: RetryState,
}

/// The result of retrying a regression in this campaign.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RetryOutcome {
    /// The failure is still there.
    Fails,
    /// The saved plan fails, but now without its faults too. So this is another failure, which may hide the old one.
    FailsOtherwise,
    /// The saved plan passes.
    Fixed,
    /// The saved plan passed, but did not fail each time before either.
    NotSeen,
    /// The saved plan could not be run or judged.
    Unclear,
    /// The saved plan was not run, because it is up to another shard, or outside this campaign.
    NotRun,
    /// The saved plan was not run, for lack of time or because the user ended the campaign.
    Untried,
}

/// A finished run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct RunLine {
    /// The number of the run, from 0.
    #[serde(rename = "k")]
    pub number: u64,
    /// The name of its scenario; empty if the file gives none.
    #[serde(default)]
    pub scenario: String,
    /// The system under test.
    pub system: String,
    /// The faults, as for `--nemesis`.
    pub under: String,
    /// The number of nodes.
    pub nodes: u16,
    /// The executor: `sim`, `lockstep` or `processes`.
    pub executor: String,
    /// The workload.
    pub workload: String,
    /// The seed of the plan.
    pub seed: u64,
    /// A hash of the plan.
    pub plan: String,
    /// The result.
    pub mark: RunMark,
    /// The result in one sentence.
    pub why: String,
    /// The run's first failure, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<FailureLine>,
    /// The number of lines in the history.
    pub ops: u64,
    /// How often each promised property could have failed.
    pub exercised: BTreeMap<String, u64>,
    /// How often each fault class had an effect.
    #[serde(rename = "bites")]
    pub hits: BTreeMap<String, u64>,
    /// The longest recovery time of the service after a fault, in us, by fault.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub recovery_us: BTreeMap<String, u64>,
    /// The run's coverage and further optional facts, such as its causes and the reason for its mark.
    #[serde(rename = "reached", default, skip_serializing_if = "Option::is_none")]
    pub(crate) details: Option<RunDetails>,
    /// How often the run was repeated because of the host or of temblor.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub again: u32,
    /// The run's folder, relative to that of the campaign, if it was kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
    /// How long the run took, in ms.
    pub took_ms: u64,
    /// The time since the invocation began, in ms.
    pub at_ms: u64,
}

/// How a run failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FailureLine {
    /// The property that was violated first.
    pub property: String,
    /// The shape of the violation.
    pub shape: String,
    /// The violation in words.
    pub sentence: String,
    /// All promises that the run broke.
    #[serde(default)]
    pub symptoms: BTreeSet<Symptom>,
}

/// The result of a failure's triage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TriageLine {
    /// The number of the run.
    #[serde(rename = "k")]
    pub run_number: u64,
    /// The executor that reproduced it: `sim` or `lockstep`.
    pub reproduced: Option<String>,
    /// The shape, the faults that it needs, and its error, if any. With the property, this identifies the failure.
    pub shape: String,
    /// The number of operations and faults in the smallest plan.
    pub size: (usize, usize),
    /// The violation in the smallest plan's run, in words.
    pub sentence: String,
    /// The folder of the smallest plan's run, relative to that of the campaign.
    pub folder: Option<String>,
    /// The name of its regression file.
    pub regression: Option<String>,
    /// Whether there was no such file yet.
    #[serde(default)]
    pub is_new: bool,
    /// How the smallest plan's run broke promises, all of them.
    #[serde(default)]
    pub symptoms: BTreeSet<Symptom>,
    /// Whether the smallest plan disturbs messages, crashes nodes, or both.
    #[serde(default)]
    pub needs: BTreeSet<Trouble>,
    /// How many of a hundred tries of its plan would fail.
    #[serde(default)]
    pub percent: u32,
    /// The note for reports on the failure's replays, and on its shrinking or why there was none.
    #[serde(default, deserialize_with = "migration::read_note")]
    pub unshrunk: String,
    /// Whether the last campaign broke this promise too, but along with another. A fix has then merely uncovered it.
    #[serde(default)]
    pub was_hidden: bool,
    /// How far the triage has got.
    #[serde(default)]
    pub(crate) state: TriageState,
}

fn is_zero(count: &u32) -> bool {
    *count == 0
}

impl RunLine {
    /// What the run reached, if it recorded any details.
    pub(crate) fn reached(&self) -> Option<&Reached> {
        Some(&self.details.as_ref()?.reached)
    }

    /// The run's details, which are added if it has none.
    pub(crate) fn details_mut(&mut self) -> &mut RunDetails {
        self.details.get_or_insert_default()
    }

    /// A key for each distinct exit of a process that a fault has excused.
    pub(crate) fn excused_exits(&self) -> impl Iterator<Item = String> {
        self.reached().into_iter().flat_map(|reached| reached.excused_exits.keys())
    }

    /// The record of a run that failed to start or could not be judged.
    pub(crate) fn failed(run_number: u64, cell: &Cell, plan: &Plan, why: &str) -> Self {
        Self {
            number: run_number,
            scenario: cell.scenario.clone(),
            system: cell.system_label(),
            under: cell.fault_list(),
            nodes: plan.nodes.len() as u16,
            executor: cell.executor.name().to_owned(),
            workload: plan.workload.clone(),
            seed: plan.seed,
            plan: hash(plan),
            mark: RunMark::DidNotRun,
            why: why.to_owned(),
            failure: None,
            ops: 0,
            exercised: BTreeMap::new(),
            hits: BTreeMap::new(),
            recovery_us: BTreeMap::new(),
            details: None,
            again: 0,
            folder: None,
            took_ms: 0,
            at_ms: 0,
        }
    }

    /// A key for each distinct failure, if all of them are expected.
    pub(crate) fn expected_causes(&self) -> impl Iterator<Item = &String> {
        self.reached().into_iter().flat_map(|reached| reached.expected_causes.keys())
    }

    /// The distinct failures that `Draft::find_causes` has recorded.
    pub(crate) fn recorded_causes(&self) -> &[Cause] {
        self.details.as_ref().map_or(&[], |details| &details.causes)
    }

    /// The run's distinct failures: the recorded ones, or else just its first failure.
    pub(crate) fn causes(&self) -> Vec<Cause> {
        match self.recorded_causes() {
            [] => self.failure.iter().map(FailureLine::cause).collect(),
            causes => causes.to_vec(),
        }
    }

    /// The item of a search's worklist that the run tried.
    pub(crate) fn item(&self) -> Option<&RunItem> {
        self.details.as_ref()?.item.as_ref()
    }

    /// The cause that an exploration of crash states has given this failure, if the run is its example.
    pub(crate) fn explored_cause(&self) -> Option<&str> {
        self.reached()?.explored.as_ref()?.cause.as_deref()
    }

    /// The run's row (system) and column (faults) in the matrix of results.
    pub(crate) fn place(&self) -> (String, String) {
        (in_scenario(&self.scenario, &self.system), self.under.clone())
    }
}

/// Whether a cell's failures differ by cause, not only by smallest plan. That is so for real systems, and for the
/// user's own node programs.
pub(crate) fn has_causes(cell: &Cell) -> bool {
    cell.system.real().is_some() || cell.has_user_program()
}

impl TriageLine {
    /// Whether this triage is about this failure of a run. The stored shape ends with the failure's error.
    pub(crate) fn is_about(&self, run_number: u64, cause: &Cause) -> bool {
        self.run_number == run_number && split_error(&self.shape).1 == cause.error.as_deref()
    }
}

impl FailureLine {
    /// The failure's cause, as far as that is known without the logs.
    pub(crate) fn cause(&self) -> Cause {
        let Self { property, shape, sentence, .. } = self.clone();
        Cause { property, shape, sentence, ..Cause::default() }
    }

    /// The failure of a run according to its verdict.
    pub(crate) fn new(failure: Failure, verdict: &Verdict) -> Self {
        // The same witness that `explain` shows first.
        let candidates = violations(verdict).into_iter().filter(|(broken, _)| broken.property == failure.property);
        let witness = candidates.map(|(_, witness)| witness).min_by_key(|witness| witness.shape != failure.shape);
        let sentence = witness.map_or(String::new(), |witness| witness.sentence.clone());
        let symptoms = violations(verdict).into_iter().map(Symptom::of).collect();
        Self { property: failure.property, shape: failure.shape, sentence, symptoms }
    }
}

/// A hash of a plan, to compare the plans of two campaigns.
pub(crate) fn hash(plan: &Plan) -> String {
    format!("{:016x}", temblor_workloads::chance::of_bytes(plan.to_json().as_bytes()))
}

/// The removal of a run's files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DroppedLine {
    /// The number of the run.
    #[serde(rename = "k")]
    pub run_number: u64,
    /// Whether the run's whole folder was removed, and not only the nodes' data.
    pub is_whole: bool,
    /// The space that this freed.
    pub bytes: u64,
    /// The space that the campaign's runs still took.
    pub kept_bytes: u64,
    /// The campaign's `disk` limit.
    pub bound_bytes: u64,
}

/// The removals of files among these lines.
pub(crate) fn dropped(lines: &[Line]) -> Vec<DroppedLine> {
    let removals = lines.iter().filter_map(|line| match line {
        Line::Dropped(dropped) => Some(dropped.clone()),
        _ => None,
    });
    removals.collect()
}
