//! Concludes an execution: decides its outcome, records it, and passes it on to whoever asked for it.

use serde_json::json;

use super::execution::{Execution, Origin};
use super::results::has_reported_failure;
use super::{Context, Notice, UserTests};
use crate::run::nodes::Nodes;
use crate::run::nodes::state::Stage;
use crate::run::outcome::{CommandStatus, Outcome};
use crate::run::outputs::Outputs;
use crate::run::recorder::Type;
use crate::run::scripts::Scripts;
use crate::run::state::Run;
use crate::store::case_lines::{CaseLines, LineEnd};
use crate::store::test_cases::Junit;
use crate::systems::daemons::test_commands::{Overlap, When};
use crate::systems::daemons::{SHARED_LOCALHOST_HINT, names_localhost};

/// How much of the output of a success is recorded, in characters.
const OUTPUT_OF_SUCCESS: usize = 400;
/// How much of the output of any other execution is recorded, in characters.
const OUTPUT_OF_FAILURE: usize = 4_000;
/// How many lines of output are shown for a test that fails before any fault.
const LINES_SHOWN: usize = 20;

impl UserTests {
    /// Handles the outcome of an execution.
    pub(crate) fn handle_outcome(&mut self, id: u32, outcome: &Outcome, cx: &mut Context<'_>) {
        let Some(execution) = self.executions.running.get_mut(&id) else { return };
        let (status, output, excuse) = match outcome {
            Outcome::Ran { status: status @ CommandStatus::Flooded, output } => {
                (*status, &**output, Some(format!("it wrote {status}")))
            }
            Outcome::Ran { status, output } if execution.is_cancelled && !status.is_success() => {
                (CommandStatus::TimedOut, &**output, None)
            }
            Outcome::Ran { status, output } => (*status, &**output, None),
            Outcome::Refused(why) => (CommandStatus::NotStarted, &**why, Some(why.clone())),
            Outcome::Done(_) | Outcome::Terminated { .. } => unreachable!("a command has no such outcome"),
        };

        // A test that has never passed gets no excuse before any fault: that is a mistake in the set-up like any other.
        let is_setup_mistake = self.executions.last_fault_ns.is_none()
            && !self.schedule.longest_pass_ns.contains_key(&execution.test.name);
        if !is_setup_mistake && execution.excuse.is_none() {
            execution.excuse = excuse;
        }
        self.conclude_execution(id, status, output, cx);
    }

    /// Decides the outcome of an execution, records it, and passes it on to whoever asked for the execution.
    pub(super) fn conclude_execution(
        &mut self,
        id: u32,
        mut status: CommandStatus,
        output: &str,
        cx: &mut Context<'_>,
    ) {
        let Some(mut execution) = self.executions.running.remove(&id) else { return };
        // For a test during the faults, write to the history which nodes it used, and when.
        self.record_contact(&execution, cx.run, cx.scripts, cx.out);
        if self.is_idle_script(id, &execution, cx.run, cx.scripts) {
            execution.value["idle"] = true.into();
        }
        execution.has_met_fault = self.executions.last_fault_ns.is_some();
        // Both kinds run after the heal: `After` once, and `Settled` until it succeeds.
        if execution.excuse.is_none() && matches!(execution.test.when, When::After | When::Settled) {
            execution.excuse = lost_node_excuse(cx.run, cx.nodes);
        }

        // An endless test is meant to be still running in the end, but so is one that hangs. They are not told apart if
        // the plan was interrupted or cut short (abandoned).
        if execution.test.until_end && status == CommandStatus::TimedOut && !cx.run.phases.is_plan_abandoned() {
            if self.counts_as_running(&execution, output, cx.run, cx.scripts) {
                status = CommandStatus::StillRunning;
            } else {
                execution.stop_reason =
                    Some("it was still running, but used no server after the last fault".to_owned());
            }
        }

        // Choose ok, fail or info, and add the evidence to the value of the op.
        let is_control = execution.is_suite && cx.suite.is_control_pending(cx.run);
        if execution.is_suite {
            cx.suite.decide_incidents(None, cx.run, cx.nodes, cx.nemesis, cx.out);
        }
        let (kind, mut value) = if is_control {
            (cx.suite.judge_control(&mut execution, status, output, cx.run), execution.value.take())
        } else if execution.is_suite {
            cx.suite.judge_execution(&mut execution, status, output, &mut self.executions.results, cx.run, cx.out)
        } else {
            if execution.is_load() && status == CommandStatus::TimedOut && execution.junit.is_none() {
                execution.junit = failures_before_timeout(output);
            }
            let mut value = execution.value.take();
            (self.executions.results.decide(&execution, status, output, &mut value), value)
        };
        value["status"] = status.to_string().into();
        value["output"] = json!(tail(output, if kind == Type::Ok { OUTPUT_OF_SUCCESS } else { OUTPUT_OF_FAILURE }));
        // A cleanup after failed load is retried, so only the failure of its last attempt casts doubt on the run.
        if execution.test.when == When::Cleanup && kind != Type::Ok && self.schedule.is_last_attempt {
            value["doubt"] = "did not succeed within its limit after the heal".into();
        }
        cx.out.recorder.custom_client_op(execution.client, kind, "test", &value, None);

        // Pass the outcome on: to the suite's logic, to the user's notes, and to the schedule or the script.
        if is_control {
            return self.end_if_control_failed(&execution, output, cx);
        }
        if execution.is_suite && cx.run.task.plan.faults.is_empty() {
            self.end_suite_early(cx);
        }
        if kind == Type::Fail {
            self.note_failed_execution(&execution, status, output, cx.run, cx.out);
        }
        if kind == Type::Info && (execution.is_cancelled || execution.excuse.is_some()) {
            // Antithesis's `finally` tests run only if all load has ended by itself.
            self.schedule.was_interrupted = true;
        }
        match execution.origin {
            Origin::Test(instance) => self.reschedule_test(instance, kind, cx.run.now_ns - execution.begun_ns, cx),
            Origin::Script { connection } => cx.out.reply(
                connection,
                Ok(json!({ "status": status.to_string(), "output": tail(output, OUTPUT_OF_FAILURE) })),
            ),
        }
    }

    /// Whether an endless test counts as working, not as hung: its use of the system cannot be observed, it has printed
    /// a failure, or it has used the system since the last fault.
    fn counts_as_running(&self, execution: &Execution, output: &str, run: &Run<'_>, scripts: &Scripts) -> bool {
        self.has_unobservable_contact(execution, run, scripts)
            || (execution.junit.is_none() && has_reported_failure(&execution.test, output))
            || execution.contact_ns.map(|(_, last_ns)| last_ns) >= self.executions.last_fault_ns
    }

    /// Remembers a missed time limit, and adds hints if the failure looks like a mistake in the set-up.
    fn note_failed_execution(
        &mut self,
        execution: &Execution,
        status: CommandStatus,
        output: &str,
        run: &Run<'_>,
        out: &mut Outputs,
    ) {
        let test = &execution.test;
        if status == CommandStatus::TimedOut {
            self.executions.missed_limit_us = Some(test.limit_us);
        }
        if self.schedule.longest_pass_ns.contains_key(&test.name) {
            return;
        }

        // `Free` excludes the Antithesis test commands that take turns with others.
        if status == CommandStatus::TimedOut && test.when == When::During && test.overlap == Overlap::Free {
            let hint = format!(
                "{} never finished; if it is meant to run until it finds something, set `until-end = true`",
                test.name
            );
            out.note_once(hint);
        }

        // A failure before any fault points to the set-up, unless the command is only a helper or a script.
        let is_test = test.when == When::During || (test.judges && test.when != When::Script);
        if is_test && self.executions.last_fault_ns.is_none() {
            self.note_mistake(&test.name, execution.node, output, run, out);
        }
    }

    /// Marks the set-up as mistaken, and shows the output of the first test that failed before any fault.
    fn note_mistake(&mut self, test: &str, node: usize, output: &str, run: &Run<'_>, out: &mut Outputs) {
        if self.schedule.has_failed_before_faults {
            return;
        }
        self.schedule.has_failed_before_faults = true;
        show_output(test, node, output, run, out);

        let name = run.name(node);
        if run.layout.shares_localhost {
            return;
        }
        let is_local = names_localhost(output);
        if run.layout.forwards_ports && (is_local || output.to_lowercase().contains("refused")) {
            out.notes.push(SHARED_LOCALHOST_HINT.to_owned());
        } else if is_local && !run.layout.role(node).has_daemons {
            out.notes.push(format!(
                "the test runs on {name}, where no server listens on localhost; add `localhost = [PORT]` to the \
                 description to forward a port, or `localhost = \"shared\"` if the servers listen on localhost"
            ));
        }
    }

    /// Records the suite's control, and learns from it how long the suite takes. Call this as the faults begin.
    pub(crate) fn adopt_control(&mut self, cx: &mut Context<'_>) {
        let Some(control) = cx.suite.control.clone() else { return };
        cx.suite.record_control(&control, cx.out);
        let test = cx.run.layout.tests.iter().find(|test| test.when == When::During).expect("it has had a control");
        self.schedule.longest_pass_ns.insert(test.name.clone(), control.took_ns);

        // Without any fault, another execution could only show that the suite is flaky.
        let has_faults =
            !cx.run.task.plan.faults.is_empty() || cx.run.layout.converts_kills || cx.suite.asks_for_faults();
        if !has_faults && !cx.suite.is_control_reused {
            self.end_suite_early(cx);
        }
    }

    /// Ends the main phase of a plan without faults, whose suite has run.
    fn end_suite_early(&mut self, cx: &mut Context<'_>) {
        cx.notices.push(Notice::SkipScenes);
        self.end_script(cx);
    }

    /// Ends the run if its control has failed. The control's op is in the history by now.
    fn end_if_control_failed(&mut self, execution: &Execution, output: &str, cx: &mut Context<'_>) {
        let Some((reason, is_mistake)) = cx.suite.take_control_failure() else { return };
        show_output(&execution.test.name, execution.node, output, cx.run, cx.out);
        self.schedule.is_load_stopped = true;

        let mut value = json!({ "reason": reason });
        if is_mistake {
            value["unstarted"] = true.into();
            cx.notices.push(Notice::FailedStart);
        }
        cx.out.recorder.nemesis(Type::Info, "interrupted", &value);
        cx.out.recorder.nemesis(Type::Ok, "drained", &json!({}));
        cx.notices.push(Notice::RunOver);
    }
}

/// The cases that a runner has printed as failed. One that is stopped at its limit writes no report of them.
fn failures_before_timeout(output: &str) -> Option<Junit> {
    let mut cases = CaseLines::default().feed(format!("{output}\n").as_bytes());
    cases.retain(|case| matches!(case.end, LineEnd::Failed(_)));
    (!cases.is_empty()).then(|| Junit::of_lines(&cases, output))
}

/// The last `length` characters of a text.
fn tail(text: &str, length: usize) -> String {
    text.chars().skip(text.chars().count().saturating_sub(length)).collect()
}

/// The excuse for a test after the heal, if a disk fault has left some node down.
fn lost_node_excuse(run: &Run<'_>, nodes: &Nodes) -> Option<String> {
    let lost = nodes.iter().position(|node| node.impaired_by.is_some() && node.stage != Stage::Ready)?;
    Some(format!("{} is down after a fault of its disk", run.name(lost)))
}

/// Adds the end of a test's output to the notes.
fn show_output(test: &str, node: usize, output: &str, run: &Run<'_>, out: &mut Outputs) {
    let name = run.name(node);
    let lines = Vec::from_iter(output.lines().filter(|line| !line.trim().is_empty()));
    for line in &lines[lines.len().saturating_sub(LINES_SHOWN)..] {
        out.notes.push(format!("{name} {test}: {line}"));
    }
    out.notes.push(format!("log: nodes/{name}.test-{test}.log"));
}
