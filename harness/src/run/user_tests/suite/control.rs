//! Runs the control of a suite: one execution before any fault, in which no kill becomes a power failure.
//!
//! The control shows which cases fail, and which servers crash, even without faults. Later executions are not blamed
//! for those. A case that requests a fault gets a refusal here, so its failure is expected.
//!
//! `judge_control` stores the result in the suite's `control`, or else `end_if_control_failed` ends the run.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::json;

use super::Suite;
use super::incidents::Signature;
use crate::host::text::{counted, first_listed, seconds};
use crate::run::outcome::CommandStatus;
use crate::run::outputs::Outputs;
use crate::run::recorder::Type;
use crate::run::state::Run;
use crate::run::user_tests::execution::Execution;
use crate::run::user_tests::results::matching_line;
use crate::store::test_cases::CaseEnd;
use crate::store::test_output::messages;

/// The answer to a request for a fault.
pub(in crate::run) const REFUSAL: &str = "the control runs without faults";
/// The most failed cases and incidents that a history lists.
const LISTED_MAX: usize = 200;

/// What the suite did without faults.
#[derive(Debug)]
pub(crate) struct Control {
    pub took_ns: u64,
    /// The suite's exit status.
    pub(super) status: CommandStatus,
    /// The number of cases that passed.
    pub(super) passed: usize,
    /// The cases that have failed although they asked for no fault. Later executions ignore them.
    pub(super) failed: BTreeSet<String>,
    /// Whether the suite has asked for faults.
    pub(super) has_requested_fault: bool,
    /// The cases that are known to have asked for faults.
    pub(super) fault_requesting_cases: BTreeSet<String>,
    /// Whether the suite's output shows when each case ends.
    pub(super) reports_case_ends: bool,
    /// Whether the output has a text from the test's `fail-on` list.
    pub(super) matches_fail_on: bool,
    /// Whether the suite's output has error messages other than temblor's refusal.
    pub(super) has_other_errors: bool,
    /// The cases that the control ran, if it ended right after a refusal, as `pytest -x` does.
    cases_before_abort: Option<BTreeSet<String>>,
    /// The crashes and exits of servers, which later executions may repeat.
    pub(super) incidents: Vec<Signature>,
}

impl Control {
    /// Whether a refusal may have ended the control early.
    pub(super) fn is_cut_short(&self) -> bool {
        self.cases_before_abort.is_some()
    }

    /// Whether the control ended before this case, and so knows nothing of it.
    pub(super) fn ended_before(&self, case: &str) -> bool {
        self.cases_before_abort.as_ref().is_some_and(|cases_before_abort| !cases_before_abort.contains(case))
    }
}

impl Suite {
    /// Whether the suite has yet to finish its control. The script of `temblor up` has none.
    pub(crate) fn is_control_pending(&self, run: &Run<'_>) -> bool {
        run.layout.has_suite && self.control.is_none() && !run.is_scripted()
    }

    /// Handles the end of the control. Returns the type of its op.
    pub(crate) fn judge_control(
        &mut self,
        execution: &mut Execution,
        status: CommandStatus,
        output: &str,
        run: &Run<'_>,
    ) -> Type {
        let current = std::mem::take(&mut self.current);
        let junit = execution.junit.take().or_else(|| current.junit(output)).unwrap_or_default();

        // Find the cases that have requested faults, and whether a refusal has ended the suite early.
        let is_refused = |texts: &[String]| texts.iter().any(|text| text.contains(REFUSAL));
        let refused = junit.failed().filter(|(_, failure)| is_refused(&failure.texts)).map(|(name, _)| name.to_owned());
        let fault_requesting_cases = BTreeSet::from_iter(refused.chain(current.fault_requesting_cases));
        let last_case = current.ended_cases.last();
        let is_cut_short = !status.is_success()
            && last_case.is_some_and(|case| current.is_case_requesting || fault_requesting_cases.contains(&case.name));

        let names = current.ended_cases.iter().map(|case| &case.name).chain(junit.cases.iter().map(|case| &case.name));
        let control = Control {
            has_other_errors: messages(output).iter().any(|message| !message.contains(REFUSAL)),
            cases_before_abort: is_cut_short.then(|| names.cloned().collect()),
            took_ns: run.now_ns - execution.begun_ns,
            status,
            passed: junit.names(CaseEnd::Passed).count(),
            failed: junit
                .failed()
                .map(|(name, _)| name.to_owned())
                .filter(|name| !fault_requesting_cases.contains(name))
                .collect(),
            has_requested_fault: current.has_requested_fault,
            fault_requesting_cases,
            reports_case_ends: !current.ended_cases.is_empty(),
            matches_fail_on: matching_line(execution.test.fail_on.iter(), output).is_some(),
            incidents: current.expected_incidents,
        };

        // Keep the control, unless it shows a mistake in the set-up or did not end.
        let name = &execution.test.name;
        let has_failed = control.passed == 0 && !control.has_requested_fault && !status.is_success();
        let mistake = if let Some((_, why)) = current.missing_nodes {
            format!("the test {name} started more servers than there are nodes: {why}")
        } else if execution.is_cancelled || execution.excuse.is_some() {
            let limit = format!("it reached its limit of {} s; raise `limit`", seconds(execution.test.limit_us));
            let why = execution.excuse.as_ref().unwrap_or(&limit);
            self.current.control_failure = Some((format!("the control of the test {name} did not end: {why}"), false));
            return Type::Info;
        } else if has_failed {
            format!("the test {name} fails without any fault ({status})")
        } else if current.server_starts == 0 {
            format!("the test {name} started no server that matches `started-as`")
        } else if current.server_starts_with_folder == 0 && run.layout.converts_kills {
            "`data-folder` matches no server's arguments, variables or configuration files".to_owned()
        } else {
            self.control = Some(Arc::new(control));
            return Type::Ok;
        };
        self.current.control_failure = Some((mistake, true));
        Type::Info
    }

    /// Records the control, so that the history can be judged by itself.
    pub(crate) fn record_control(&self, control: &Control, out: &mut Outputs) {
        let value = json!({
            "reused": self.is_control_reused,
            "took_us": control.took_ns / 1_000,
            "status": control.status.to_string(),
            "passed": control.passed,
            "set_aside": Vec::from_iter(control.failed.iter().take(LISTED_MAX)),
            "asking": Vec::from_iter(control.fault_requesting_cases.iter().take(LISTED_MAX)),
            "expected": Vec::from_iter(control.incidents.iter().take(LISTED_MAX)),
        });
        out.recorder.nemesis(Type::Info, "control", &value);

        // Summarize the control for the user.
        let mut note = format!("the control took {} s", seconds(control.took_ns / 100_000_000 * 100_000));
        if control.passed > 0 {
            note += &format!(", and {} passed", counted(control.passed, "case", "cases"));
        }
        if !control.failed.is_empty() {
            note += &format!(
                "; set aside, because they failed: {}",
                first_listed(control.failed.iter().cloned(), control.failed.len())
            );
        }
        if let count @ 1.. = control.incidents.iter().filter(|incident| incident.is_crash).count() {
            note += &format!("; {} expected from now on", counted(count, "sign of a crash is", "signs of crashes are"));
        }
        out.notes.push(note);
    }
}
