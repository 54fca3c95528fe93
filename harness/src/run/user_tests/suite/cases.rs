//! Follows one execution of a suite, and compares its cases with those of the control.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use temblor_checkers::status::ProcessStatus;

use super::incidents::{Incident, Signature};
use crate::host::text::{clipped, counted, first_listed};
use crate::run::conductor::Conductor;
use crate::run::recorder::Type;
use crate::run::user_tests::execution::Execution;
use crate::run::user_tests::results::matching_line;
use crate::store::case_lines::CaseLine;
use crate::store::test_cases::{CaseEnd, Junit};
use crate::store::test_output::TEXT_MAX;
use crate::systems::daemons::test_commands::When;

/// The most cases of one execution that are followed, and the most failed ones that get a note with their lost files.
const CASES_MAX: usize = 200_000;
const NOTES_MAX: usize = 10;

/// What has happened in the present execution.
#[derive(Debug, Default)]
pub(super) struct ExecutionState {
    pub lines: Vec<CaseLine>,
    /// The number of servers, and of those with a data folder.
    pub starts: u64,
    pub starts_with_folder: u64,
    /// The largest number of nodes that were missing for the servers, with the explanation.
    pub missing_nodes: Option<(usize, String)>,
    /// The incidents that wait for the name of their case, and those that the control had.
    pub incidents: Vec<Incident>,
    pub expected: Vec<Signature>,
    /// Whether the suite has asked for a fault in this execution.
    pub has_asked: bool,
    /// Whether the present case has asked for a fault.
    pub is_asking: bool,
    /// The cases that have asked for faults.
    pub asking: BTreeSet<String>,
    has_met_planned_fault: bool,
    /// For each data folder: the files that the last kill has lost; `None` if its server had never synced.
    pub killed: BTreeMap<String, Option<Vec<String>>>,
    /// For each data folder: the cluster of its last server.
    pub clusters: BTreeMap<String, u64>,
    /// An incident in a case that the control has not reached.
    pub uncontrolled: Option<String>,
    /// The kills that a restart has followed. Those of a teardown are no evidence.
    power_failures: u64,
    spared_kills: u64,
    /// The files that servers lost before a restart, each list with the position of its case in `lines`.
    losses: Vec<(usize, Vec<String>)>,
    /// Why the control has ended the run, and whether that is a mistake in the set-up.
    pub control_failure: Option<(String, bool)>,
}

impl ExecutionState {
    pub fn note_request(&mut self) {
        self.has_asked = true;
        self.is_asking = true;
    }

    /// Counts a new server. Returns the files that its folder has lost, if any.
    pub fn note_start(&mut self, folder: Option<&str>) -> Option<Vec<String>> {
        self.starts += 1;
        self.starts_with_folder += u64::from(folder.is_some());
        let Some(files) = self.killed.remove(folder?)? else {
            self.spared_kills += 1;
            return None;
        };
        self.power_failures += 1;
        if files.is_empty() {
            return None;
        }
        self.losses.push((self.lines.len(), files.clone()));
        Some(files)
    }

    pub fn junit(&self, output: &str) -> Option<Junit> {
        (!self.lines.is_empty()).then(|| Junit::of_lines(&self.lines, output))
    }

    /// The files that were lost during a case. If the output doesn't name it, those of the whole execution.
    fn lost_in(&self, case: &str) -> Vec<String> {
        let is_named = self.lines.iter().any(|line| line.name == case);
        let losses =
            self.losses.iter().filter(|(at, _)| !is_named || self.lines.get(*at).is_some_and(|line| line.name == case));
        let mut seen = BTreeSet::new();
        losses.rev().flat_map(|(_, files)| files).filter(|file| seen.insert(*file)).cloned().collect()
    }
}

impl Conductor<'_> {
    /// Begins an execution of the suite.
    pub(in crate::run::user_tests) fn begin_suite(&mut self) {
        let is_control = self.is_in_control();
        let suite = &mut self.user_tests.suite;
        suite.executions += u64::from(!is_control);
        let expected = suite.control.as_ref().map(|control| control.incidents.clone()).unwrap_or_default();
        suite.progress = ExecutionState { expected, ..ExecutionState::default() };
    }

    /// Records whether a fault is in force that the suite has not asked for.
    pub(in crate::run::user_tests) fn check_for_planned_faults(&mut self) {
        let is_planned =
            self.layout.has_suite && self.nemesis.running_ids().any(|id| !self.scripts.faults.contains_key(&id));
        self.user_tests.suite.progress.has_met_planned_fault |= is_planned;
    }

    pub(super) fn case_ended(&mut self, case: CaseLine) {
        self.settle_incidents(Some(&case.name));
        self.user_tests.suite.servers.values_mut().for_each(|server| server.has_provoked_child = false);
        let progress = &mut self.user_tests.suite.progress;
        if std::mem::take(&mut progress.is_asking) {
            progress.asking.insert(case.name.clone());
        }
        if progress.lines.len() < CASES_MAX {
            progress.lines.push(case);
        }
    }

    /// Decides the outcome of an execution after the control, and adds the evidence to the value of its op.
    pub(in crate::run::user_tests) fn judge_suite(
        &mut self,
        execution: &mut Execution,
        status: &str,
        output: &str,
        value: &mut Value,
    ) -> Type {
        self.settle_incidents(None);
        let mut progress = std::mem::take(&mut self.user_tests.suite.progress);
        let is_from_lines = execution.junit.is_none();
        if execution.test.when != When::Script {
            execution.junit = execution.junit.take().or_else(|| progress.junit(output));
        }
        let status = if self.set_cases_aside(execution, status, &mut progress) { "code 0" } else { status };

        // A case has to pass under its own faults, as with `temblor up`.
        let control = self.control();
        let has_only_own_faults = progress.has_asked && !progress.has_met_planned_fault;
        if has_only_own_faults {
            value["fail_on"] = true.into();
            execution
                .asking
                .extend(progress.asking.iter().chain(control.iter().flat_map(|control| &control.asking)).cloned());
        }
        let kind = self.user_tests.executions.results.decide(execution, status, output, value);

        if kind == Type::Fail {
            // Some runners print the reasons after all cases.
            let is_new = control.is_some_and(|control| !control.matches_fail_on);
            if is_from_lines
                && is_new
                && let Some(line) = matching_line(execution.test.fail_on.iter(), output)
            {
                value["counts"] = true.into();
                value["cause"] = clipped(line, TEXT_MAX).into();
            }
            if has_only_own_faults && execution.junit.is_none() {
                if self.control().is_some_and(|control| control.has_other_errors) {
                    value["doubt"] = "failed, as its control did; to tell the cases apart, run them verbosely".into();
                } else {
                    value["counts"] = true.into();
                }
            }
            self.add_losses(&progress, value);
        }
        self.add_doubts(&progress, execution, value);
        kind
    }

    /// Sets the cases aside that have failed in the control. Returns whether only they explain the status.
    fn set_cases_aside(&self, execution: &mut Execution, status: &str, progress: &mut ExecutionState) -> bool {
        let (Some(junit), Some(control)) = (&mut execution.junit, self.control()) else { return false };
        for case in &mut junit.cases {
            match &mut case.end {
                CaseEnd::Failed(_) if control.failed.contains(&case.name) => case.end = CaseEnd::Expected,
                CaseEnd::Failed(_) if control.has_missed(&case.name) && !progress.asking.contains(&case.name) => {
                    progress.uncontrolled.get_or_insert_with(|| format!("a failure in {}", case.name));
                    case.end = CaseEnd::Expected;
                }
                // The suite's own process may die of a fault.
                CaseEnd::Failed(failure) => failure.crash = None,
                _ => {}
            }
        }

        let is_complete = junit.names(CaseEnd::Passed).count() >= control.passed.max(1);
        status == control.status
            && !ProcessStatus::parse(status).is_success()
            && is_complete
            && junit.failed().next().is_none()
    }

    /// Names the files that were lost before each failure.
    fn add_losses(&mut self, progress: &ExecutionState, value: &mut Value) {
        let has_cases = value["cases"].as_array().is_some_and(|cases| !cases.is_empty());
        let all = progress.lost_in("");
        if !all.is_empty() {
            if !has_cases {
                self.note_loss("the suite failed", &all);
            }
            value["lost"] = all.into();
        }

        let cases = value.get_mut("cases").and_then(Value::as_array_mut).into_iter().flatten();
        for (position, case) in cases.enumerate() {
            let name = case["name"].as_str().unwrap_or_default().to_owned();
            let lost = progress.lost_in(&name);
            if !lost.is_empty() && position < NOTES_MAX {
                self.note_loss(&format!("{name} failed"), &lost);
            }
            if !progress.losses.is_empty() {
                case["lost"] = lost.into();
            }
        }
    }

    pub(super) fn note_loss(&mut self, what: &str, files: &[String]) {
        let files = first_listed(files.iter().cloned(), files.len());
        self.note_once(format!(
            "{what} after one of the suite's kills became a power failure, which lost changes to {files}"
        ));
    }

    /// Reports what the execution has not tested.
    fn add_doubts(&mut self, progress: &ExecutionState, execution: &Execution, value: &mut Value) {
        if progress.power_failures > 0 {
            value["power_failures"] = progress.power_failures.into();
            let kills = counted(progress.power_failures, "kill of the suite", "kills of the suite");
            self.note_once(format!("a server restarted after {kills} that became a power failure"));
        } else if progress.spared_kills > 0 {
            value["doubt"] = "killed only servers that never sync, so no power failure was tested".into();
        } else if self.layout.converts_kills && self.task.plan.faults.is_empty() && !progress.has_asked {
            self.note_once(
                "the suite restarted no server after SIGKILL or SIGQUIT, so no power failure was tested".to_owned(),
            );
        }

        if let Some(what) = &progress.uncontrolled {
            let advice = "let the suite go on after a failed case";
            value["doubt"] = format!("had {what}, but the control stopped before that case; {advice}").into();
        }
        match &progress.missing_nodes {
            Some((_, why)) if execution.test.when == When::Script => {
                value["doubt"] = format!("started more servers than there are nodes: {why}").into();
            }
            // Failed cases often leave servers behind.
            Some(_) => self.note_once("some servers ran without a node, because all nodes were taken".to_owned()),
            None => {}
        }
    }
}
