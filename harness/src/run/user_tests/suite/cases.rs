//! Follows one execution of a suite, and compares its cases with those of the control.
//!
//! Its state is the suite's `current`. `begin_execution` resets it, `handle_case_end` adds each case that the suite's
//! output reports, and `judge_execution` decides the outcome.
//!
//! A suite may kill its own servers. temblor turns such a kill into a power failure, and remembers the lost files,
//! since they may explain a failed case.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::Suite;
use super::incidents::{Incident, Signature};
use crate::host::text::{clipped, counted, first_listed};
use crate::run::nemesis::Nemesis;
use crate::run::nodes::Nodes;
use crate::run::outcome::CommandStatus;
use crate::run::outputs::Outputs;
use crate::run::recorder::Type;
use crate::run::scripts::Scripts;
use crate::run::state::Run;
use crate::run::user_tests::execution::Execution;
use crate::run::user_tests::results::{Results, matching_line};
use crate::store::case_lines::CaseLine;
use crate::store::test_cases::{CaseEnd, Junit};
use crate::store::test_output::TEXT_MAX;
use crate::systems::daemons::test_commands::When;

/// The most cases of one execution that are followed.
const CASES_MAX: usize = 200_000;
/// The most failed cases that get a note with their lost files.
const NOTES_MAX: usize = 10;

/// What has happened in the present execution.
#[derive(Debug, Default)]
pub(super) struct ExecutionState {
    /// The cases that have ended, as the suite's output reports them.
    pub ended_cases: Vec<CaseLine>,
    /// The number of servers that the suite has started.
    pub server_starts: u64,
    /// How many of those had a data folder.
    pub server_starts_with_folder: u64,
    /// The largest number of nodes that were missing for the servers, with the explanation.
    pub missing_nodes: Option<(usize, String)>,
    /// The crashes, exits and forbidden lines of servers that wait for the name of their case.
    pub queued_incidents: Vec<Incident>,
    /// The incidents that the control had, which are no violation.
    pub expected_incidents: Vec<Signature>,
    /// Whether the suite has asked for a fault in this execution.
    pub has_requested_fault: bool,
    /// Whether the present case has asked for a fault.
    pub is_case_requesting: bool,
    /// The cases that have asked for faults.
    pub fault_requesting_cases: BTreeSet<String>,
    /// Whether a fault was in force that the suite did not request.
    has_met_planned_fault: bool,
    /// For each data folder: the files that the last kill has lost; `None` if its server had never synced.
    pub lost_files_by_folder: BTreeMap<String, Option<Vec<String>>>,
    /// For each data folder: the cluster of its last server.
    pub cluster_by_folder: BTreeMap<String, u64>,
    /// A crash or a failure in a case that the control has not reached, so that it can't be compared.
    pub unverified_incident: Option<String>,
    /// The kills that became power failures, and that a restart has followed. Those of a teardown prove nothing.
    power_failures: u64,
    /// The kills that stayed plain ones, because their server had never synced.
    never_synced_kills: u64,
    /// The files that servers lost before a restart, each list with the position of its case in `ended_cases`.
    losses: Vec<(usize, Vec<String>)>,
    /// Why the control has ended the run, and whether that is a mistake in the set-up.
    pub control_failure: Option<(String, bool)>,
}

impl ExecutionState {
    /// Records that the present case has asked for a fault.
    pub(crate) fn note_request(&mut self) {
        self.has_requested_fault = true;
        self.is_case_requesting = true;
    }

    /// Counts a new server. Returns the files that its folder has lost, if any.
    pub(crate) fn note_start(&mut self, folder: Option<&str>) -> Option<Vec<String>> {
        self.server_starts += 1;
        self.server_starts_with_folder += u64::from(folder.is_some());

        // Go on only if the suite has killed the folder's last server, and that kill became a power failure.
        let Some(files) = self.lost_files_by_folder.remove(folder?)? else {
            self.never_synced_kills += 1;
            return None;
        };

        self.power_failures += 1;
        if files.is_empty() {
            return None;
        }
        self.losses.push((self.ended_cases.len(), files.clone()));
        Some(files)
    }

    /// A report that is built from the suite's output, for a suite that writes no JUnit file.
    pub(super) fn junit(&self, output: &str) -> Option<Junit> {
        (!self.ended_cases.is_empty()).then(|| Junit::of_lines(&self.ended_cases, output))
    }

    /// The files that were lost during a case. If the output doesn't name it, those of the whole execution.
    fn files_lost_in(&self, case: &str) -> Vec<String> {
        let is_named = self.ended_cases.iter().any(|line| line.name == case);
        let losses = self
            .losses
            .iter()
            .filter(|(at, _)| !is_named || self.ended_cases.get(*at).is_some_and(|line| line.name == case));
        let mut seen = BTreeSet::new();
        losses.rev().flat_map(|(_, files)| files).filter(|file| seen.insert(*file)).cloned().collect()
    }
}

impl Suite {
    /// Begins an execution of the suite.
    pub(crate) fn begin_execution(&mut self, run: &Run<'_>) {
        let is_control = self.is_control_pending(run);
        self.executions += u64::from(!is_control);
        let expected_incidents = self.control.as_ref().map(|control| control.incidents.clone()).unwrap_or_default();
        self.current = ExecutionState { expected_incidents, ..ExecutionState::default() };
    }

    /// Records whether a fault is in force that the suite has not asked for.
    pub(crate) fn check_for_planned_faults(&mut self, run: &Run<'_>, nemesis: &Nemesis, scripts: &Scripts) {
        let is_planned = run.layout.has_suite && nemesis.running_ids().any(|id| !scripts.faults.contains_key(&id));
        self.current.has_met_planned_fault |= is_planned;
    }

    pub(super) fn handle_case_end(
        &mut self,
        case: CaseLine,
        run: &Run<'_>,
        nodes: &mut Nodes,
        nemesis: &Nemesis,
        out: &mut Outputs,
    ) {
        self.decide_incidents(Some(&case.name), run, nodes, nemesis, out);
        self.servers.values_mut().for_each(|server| server.has_child_crashed_by_suite = false);
        let current = &mut self.current;
        if std::mem::take(&mut current.is_case_requesting) {
            current.fault_requesting_cases.insert(case.name.clone());
        }
        if current.ended_cases.len() < CASES_MAX {
            current.ended_cases.push(case);
        }
    }

    /// Decides the outcome of an execution after the control, and returns its op with the evidence.
    pub(crate) fn judge_execution(
        &mut self,
        execution: &mut Execution,
        status: CommandStatus,
        output: &str,
        results: &mut Results,
        run: &Run<'_>,
        out: &mut Outputs,
    ) -> (Type, Value) {
        let mut value = execution.value.take();
        let mut current = std::mem::take(&mut self.current);
        let has_no_junit_file = execution.junit.is_none();
        if execution.test.when != When::Script {
            execution.junit = execution.junit.take().or_else(|| current.junit(output));
        }
        let status =
            if self.ignore_control_failures(execution, status, &mut current) { CommandStatus::SUCCESS } else { status };

        // A case has to pass under its own faults, as with `temblor up`.
        let control = self.control.as_deref();
        let has_only_own_faults = current.has_requested_fault && !current.has_met_planned_fault;
        if has_only_own_faults {
            value["fail_on"] = true.into();
            execution.fault_requesting_cases.extend(
                current
                    .fault_requesting_cases
                    .iter()
                    .chain(control.iter().flat_map(|control| &control.fault_requesting_cases))
                    .cloned(),
            );
        }
        let kind = results.decide(execution, status, output, &mut value);

        if kind == Type::Fail {
            // Some runners print the reasons only after all cases. So search the whole output for a `fail-on` text that
            // the control lacked.
            let is_new_since_control = control.is_some_and(|control| !control.matches_fail_on);
            if has_no_junit_file
                && is_new_since_control
                && let Some(line) = matching_line(execution.test.fail_on.iter(), output)
            {
                value["counts"] = true.into();
                value["cause"] = clipped(line, TEXT_MAX).into();
            }

            // Without cases, the whole failure counts, unless the control had errors of its own.
            if has_only_own_faults && execution.junit.is_none() {
                if control.is_some_and(|control| control.has_other_errors) {
                    value["doubt"] = "failed, as its control did; to tell the cases apart, run them verbosely".into();
                } else {
                    value["counts"] = true.into();
                }
            }
            add_losses(&current, &mut value, out);
        }
        add_doubts(&current, execution, &mut value, run, out);
        (kind, value)
    }

    /// Marks the failed cases as expected if they also failed in the control. Returns whether the suite's exit status
    /// is due to them alone.
    fn ignore_control_failures(
        &self,
        execution: &mut Execution,
        status: CommandStatus,
        current: &mut ExecutionState,
    ) -> bool {
        let (Some(junit), Some(control)) = (&mut execution.junit, &self.control) else { return false };
        for case in &mut junit.cases {
            match &mut case.end {
                CaseEnd::Failed(_) if control.failed.contains(&case.name) => case.end = CaseEnd::Expected,
                CaseEnd::Failed(_)
                    if control.ended_before(&case.name) && !current.fault_requesting_cases.contains(&case.name) =>
                {
                    current.unverified_incident.get_or_insert_with(|| format!("a failure in {}", case.name));
                    case.end = CaseEnd::Expected;
                }
                // The suite's own process may die of a fault.
                CaseEnd::Failed(failure) => failure.crash = None,
                _ => {}
            }
        }

        let is_complete = junit.names(CaseEnd::Passed).count() >= control.passed.max(1);
        status == control.status && !status.is_success() && is_complete && junit.failed().next().is_none()
    }
}

/// Names the files that were lost before each failure.
fn add_losses(current: &ExecutionState, value: &mut Value, out: &mut Outputs) {
    let has_cases = value["cases"].as_array().is_some_and(|cases| !cases.is_empty());
    let all_lost = current.files_lost_in("");
    if !all_lost.is_empty() {
        if !has_cases {
            note_loss("the suite failed", &all_lost, out);
        }
        value["lost"] = all_lost.into();
    }

    let cases = value.get_mut("cases").and_then(Value::as_array_mut).into_iter().flatten();
    for (position, case) in cases.enumerate() {
        let name = case["name"].as_str().unwrap_or_default().to_owned();
        let lost = current.files_lost_in(&name);
        if !lost.is_empty() && position < NOTES_MAX {
            note_loss(&format!("{name} failed"), &lost, out);
        }
        if !current.losses.is_empty() {
            case["lost"] = lost.into();
        }
    }
}

/// Adds a note that `what` happened after a power failure, which lost changes to these files.
pub(super) fn note_loss(what: &str, files: &[String], out: &mut Outputs) {
    let files = first_listed(files.iter().cloned(), files.len());
    out.note_once(format!(
        "{what} after one of the suite's kills became a power failure, which lost changes to {files}"
    ));
}

/// Reports what the execution has not tested.
fn add_doubts(current: &ExecutionState, execution: &Execution, value: &mut Value, run: &Run<'_>, out: &mut Outputs) {
    if current.power_failures > 0 {
        value["power_failures"] = current.power_failures.into();
        let kills = counted(current.power_failures, "kill of the suite", "kills of the suite");
        out.note_once(format!("a server restarted after {kills} that became a power failure"));
    } else if current.never_synced_kills > 0 {
        value["doubt"] = "killed only servers that never sync, so no power failure was tested".into();
    } else if run.layout.converts_kills && run.task.plan.faults.is_empty() && !current.has_requested_fault {
        out.note_once(
            "the suite restarted no server after SIGKILL or SIGQUIT, so no power failure was tested".to_owned(),
        );
    }

    if let Some(what) = &current.unverified_incident {
        let advice = "let the suite go on after a failed case";
        value["doubt"] = format!("had {what}, but the control stopped before that case; {advice}").into();
    }
    match &current.missing_nodes {
        Some((_, why)) if execution.test.when == When::Script => {
            value["doubt"] = format!("started more servers than there are nodes: {why}").into();
        }
        // Failed cases often leave servers behind.
        Some(_) => out.note_once("some servers ran without a node, because all nodes were taken".to_owned()),
        None => {}
    }
}
