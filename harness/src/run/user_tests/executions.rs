//! Starts, times and records executions of the user's tests, and of the commands that scripts request.
//!
//! Each execution is one op in the history, and runs on a node's machine. A test with `until_end` is meant to run until
//! the heal.
//!
//! The outcome is unknown if the test could not do its work: its own machine was hit, or temblor ended it early.
//!
//! `start_execution` orders the machine to run the command, and the outcome comes back to `handle_execution_outcome`.
//! Meanwhile `schedule.rs` polls `enforce_time_limits`. Every execution ends in `conclude_execution`.
//!
//! The running executions are in `user_tests.executions`. A test that `judges` must pass; any other is only load.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use temblor_workloads::chance::mix;

use super::execution::{Execution, Origin, TestInstance};
use super::results::{Results, has_reported_failure};
use super::{Context, UserTests};
use crate::host::text::seconds;
use crate::run::commands::{Admin, Command};
use crate::run::conductor::Conductor;
use crate::run::nodes::state::Stage;
use crate::run::outcome::{CommandStatus, Outcome};
use crate::run::recorder::Type;
use crate::store::test_cases::Junit;
use crate::systems::daemons::test_commands::{Overlap, TestLayout, When};
use crate::systems::daemons::{SHARED_LOCALHOST_HINT, names_localhost};
use crate::testbed::machines::control::CommandId;

/// How long a machine may take to confirm that it has cancelled an execution, in ns.
const CANCEL_NS: u64 = 2_000_000_000;
/// How much of the output of a success is recorded, in characters.
const OUTPUT_OF_SUCCESS: usize = 400;
/// How much of the output of any other execution is recorded, in characters.
const OUTPUT_OF_FAILURE: usize = 4_000;
/// How often an execution that is over its limit checks whether the heal is complete, in ns.
const HEAL_POLL_NS: u64 = 100_000_000;
/// How many lines of output are shown for a test that fails before any fault.
const LINES_SHOWN: usize = 20;

/// The running executions, and the facts about faults that decide their outcomes.
#[derive(Debug, Default)]
pub(in crate::run) struct Executions {
    /// The running executions, by their ids.
    pub running: BTreeMap<u32, Execution>,
    /// The number of executions so far, which is also the id of the latest.
    count: u32,
    /// When a fault was last in force, in ns.
    pub last_fault_ns: Option<u64>,
    /// The limit of an execution that has failed by reaching it, in us.
    pub missed_limit_us: Option<u64>,
    /// When the heal was complete, in ns.
    pub heal_complete_ns: Option<u64>,
    /// The node of each fault of a disk or a clock that is in force.
    disk_or_clock_faults: BTreeMap<u32, usize>,
    /// What earlier executions have shown, against which later ones are judged.
    pub results: Results,
}

impl Executions {
    pub fn has_disk_or_clock_fault(&self, node: usize) -> bool {
        self.disk_or_clock_faults.values().any(|disk_or_clock_faults| *disk_or_clock_faults == node)
    }
}

impl UserTests {
    /// Cancels an execution for this reason. Without a reason, that counts as a failure.
    pub(in crate::run) fn cancel(&mut self, cx: &mut Context<'_>, id: u32, why: Option<&str>) {
        let Some(execution) = self.executions.running.get_mut(&id).filter(|execution| !execution.is_cancelled) else {
            return;
        };
        execution.stop_reason = why.map(str::to_owned);
        execution.is_cancelled = true;
        execution.until_ns = cx.now_ns + CANCEL_NS;
        let node = execution.node;
        cx.outbox.push(Command::OnMachine { job: CommandId::Test(id), node, admin: Admin::Cancel });
    }

    /// Excuses the executions whose machines the next commands hit.
    pub(in crate::run) fn excuse_executions(&mut self, cx: &Context<'_>) {
        if cx.layout.tests.is_empty() {
            return;
        }

        // A fault of a disk or a clock only marks an execution, which excuses it if it crashes.
        self.executions.disk_or_clock_faults.retain(|fault, _| cx.nemesis.is_running(*fault));
        for command in cx.outbox.iter() {
            if let Command::DegradeMachine { fault, node, .. }
            | Command::AwaitDiskCall { fault, node, .. }
            | Command::DamageFiles { fault, node, .. } = command
            {
                self.executions.disk_or_clock_faults.insert(*fault, *node);
            }
        }

        for execution in self.executions.running.values_mut() {
            execution.has_disk_or_clock_fault |=
                self.executions.disk_or_clock_faults.values().any(|node| *node == execution.node);
            if cx.outbox.iter().any(|command| halted_node(command) == Some(execution.node)) {
                execution.excuse.get_or_insert_with(|| "a fault hit its own machine".to_owned());
            }
        }
    }

    /// Adds the result files of the execution whose outcome comes next.
    pub(in crate::run) fn add_files(&mut self, id: u32, junit: Option<Box<Junit>>, has_torn_assertion: bool) {
        if let Some(execution) = self.executions.running.get_mut(&id) {
            execution.junit = junit.map(|junit| *junit);
            execution.has_torn_assertion = has_torn_assertion;
        }
    }
}

impl Conductor<'_> {
    /// Records the `invoke` of an execution and starts it. Only a script passes a `command`; a test has its own.
    pub(in crate::run) fn start_execution(
        &mut self,
        test: TestLayout,
        node: usize,
        origin: Origin,
        command: Vec<String>,
    ) {
        self.user_tests.executions.count += 1;
        let id = self.user_tests.executions.count;
        let client = self.requests.new_client();

        // Each execution gets its own 31-bit seed.
        let run_seed = self.task.plan.surroundings.test_seed.unwrap_or(self.task.plan.seed);
        let seed = (mix(run_seed, &[id.into()]) >> 33) as u32;

        let TestLayout { name, when, judges, .. } = &test;
        let mut value = json!({ "node": self.name(node), "name": name, "when": when, "judges": judges, "seed": seed });
        // `fail_on` lists the cases or messages whose failure is a violation even in load.
        if !test.fail_on.is_empty() {
            value["fail_on"] = true.into();
        }
        let is_suite = self.layout.has_suite && matches!(origin, Origin::Test(_));
        if is_suite {
            value["suite"] = true.into();
            if self.is_control_pending() {
                value["when"] = "control".into();
            }
            self.begin_suite();
        }
        let admin = match origin {
            Origin::Test(instance) => Admin::Test { test: instance.test, server: self.server_of(instance), seed },
            Origin::Script { .. } => {
                value["command"] = json!(command);
                Admin::Execute(command)
            }
        };
        self.recorder.custom_client_op(client, Type::Invoke, "test", &value, None);
        self.order_machine_command(CommandId::Test(id), node, admin);

        let begun_ns = self.now_ns;
        let until_ns = if test.until_end { u64::MAX } else { begun_ns + test.limit_us * 1_000 };
        let execution = Execution {
            test,
            origin,
            node,
            client,
            value,
            begun_ns,
            until_ns,
            excuse: None,
            is_cancelled: false,
            stop_reason: None,
            has_met_fault: false,
            has_disk_or_clock_fault: false,
            contact_ns: None,
            junit: None,
            has_failed_assertion: false,
            has_torn_assertion: false,
            is_suite,
            fault_requesting_cases: BTreeSet::new(),
        };
        self.user_tests.executions.running.insert(id, execution);
    }

    /// The node that the placeholders in a test's command refer to. That is the test's own node if it runs servers. On
    /// a client machine, the copies of the test are spread over the first role.
    pub(super) fn server_of(&self, TestInstance { node, copy, .. }: TestInstance) -> usize {
        if self.layout.role(node).has_daemons {
            return node;
        }

        // Choose among the first role's current members. From the heal on, skip those that are down.
        let members = self.cluster().members_of_same_role(self.layout.roles[0].nodes[0]);
        let up = Vec::from_iter(
            members.iter().copied().filter(|node| !self.phases.has_heal_begun() || self.nodes[*node].is_up()),
        );
        up.get(copy % up.len().max(1)).copied().unwrap_or(node)
    }

    /// Handles the executions whose deadlines have passed.
    pub(super) fn enforce_time_limits(&mut self) {
        if !self.nemesis.is_idle() {
            self.user_tests.executions.last_fault_ns = Some(self.now_ns);
        }

        let overdue =
            self.user_tests.executions.running.iter().filter(|(_, execution)| execution.until_ns <= self.now_ns);
        for (id, is_cancelled) in Vec::from_iter(overdue.map(|(id, execution)| (*id, execution.is_cancelled))) {
            if is_cancelled {
                self.conclude_execution(id, CommandStatus::TimedOut, "");
            } else {
                self.handle_time_limit(id);
            }
        }
    }

    /// Extends or cancels an execution that has reached its time limit.
    fn handle_time_limit(&mut self, id: u32) {
        let is_cluster_healthy = self.nemesis.is_idle()
            && (0..self.nodes.len())
                .all(|node| self.cluster().is_reachable_member(node) || !self.cluster().is_member(node));
        let Some(execution) = self.user_tests.executions.running.get_mut(&id) else { return };
        let TestLayout { when, judges, limit_us, .. } = execution.test;
        let limit_ns = limit_us * 1_000;
        let settle_ns = self.task.settle_ns();
        let has_met_fault = when == When::During
            && self.user_tests.executions.last_fault_ns.is_some_and(|ns| ns + settle_ns >= execution.begun_ns);

        // Faults may hold a test up. So one whose failure is a violation gets the time to settle and its whole limit
        // from the heal. Closed-loop plans, whose operations follow each other regardless of their times, get no such
        // extension.
        if has_met_fault && judges && !self.task.plan.surroundings.closed_loop {
            let healed_ns = self.user_tests.executions.heal_complete_ns;
            let until_ns = healed_ns.map_or(self.now_ns + HEAL_POLL_NS, |ns| ns + settle_ns + limit_ns);
            if self.now_ns < until_ns {
                execution.until_ns = until_ns;
                return;
            }
            if is_cluster_healthy {
                // The test has failed, unless this sample shows that the host was too busy.
                self.sample_lag_for_overdue_test(limit_ns);
                return self.cancel(id, None);
            }
        }

        let reason = format!("it reached its limit of {} s", seconds(limit_us));
        if has_met_fault {
            self.cancel(id, Some(&format!("{reason} under faults")));
        } else if judges {
            self.cancel(id, None);
        } else {
            self.cancel(id, Some(&reason));
        }
    }

    /// Cancels an execution. With `None` for the reason, that counts as a failure of the test.
    pub(super) fn cancel(&mut self, id: u32, why: Option<&str>) {
        self.with_user_tests(|tests, cx| tests.cancel(cx, id, why));
    }

    /// Ends the executions on a node that has exited, or on all nodes, with `why` as their excuse.
    pub(in crate::run) fn end_executions(&mut self, node: Option<usize>, why: &str) {
        let on_node = self
            .user_tests
            .executions
            .running
            .iter()
            .filter(|(_, execution)| node.is_none_or(|node| node == execution.node));
        for id in Vec::from_iter(on_node.map(|(id, _)| *id)) {
            if let Some(execution) = self.user_tests.executions.running.get_mut(&id) {
                execution.excuse.get_or_insert_with(|| why.to_owned());
            }
            self.conclude_execution(id, CommandStatus::Lost, "");
        }
    }

    /// The test whose execution has this id.
    pub(crate) fn test_of(&self, id: u32) -> Option<&TestLayout> {
        self.user_tests.executions.running.get(&id).map(|execution| &execution.test)
    }

    /// Handles the outcome of an execution.
    pub(in crate::run) fn handle_execution_outcome(&mut self, id: u32, outcome: &Outcome) {
        let Some(execution) = self.user_tests.executions.running.get_mut(&id) else { return };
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
        let is_setup_mistake = self.user_tests.executions.last_fault_ns.is_none()
            && !self.user_tests.schedule.longest_pass_ns.contains_key(&execution.test.name);
        if !is_setup_mistake && execution.excuse.is_none() {
            execution.excuse = excuse;
        }
        self.conclude_execution(id, status, output);
    }

    /// Decides the outcome of an execution, records it, and passes it on to whoever asked for the execution.
    fn conclude_execution(&mut self, id: u32, mut status: CommandStatus, output: &str) {
        let Some(mut execution) = self.user_tests.executions.running.remove(&id) else { return };
        // For a test during the faults, write to the history which nodes it used, and when.
        self.record_contact(&execution);
        execution.has_met_fault = self.user_tests.executions.last_fault_ns.is_some();
        // Both kinds run after the heal: `After` once, and `Settled` until it succeeds.
        if execution.excuse.is_none() && matches!(execution.test.when, When::After | When::Settled) {
            execution.excuse = self.lost_node_excuse();
        }

        // An endless test is meant to be still running in the end, but so is one that hangs. They are not told apart if
        // the plan was interrupted or cut short (abandoned).
        if execution.test.until_end && status == CommandStatus::TimedOut && !self.phases.is_plan_abandoned() {
            if self.counts_as_running(&execution, output) {
                status = CommandStatus::StillRunning;
            } else {
                execution.stop_reason =
                    Some("it was still running, but used no server after the last fault".to_owned());
            }
        }

        let mut value = execution.value.take();
        // `decide` chooses ok, fail or info, and adds the evidence to `value`.
        let is_control = execution.is_suite && self.is_control_pending();
        let kind = match execution.is_suite {
            true if is_control => self.judge_control(&mut execution, status, output),
            true => self.judge_suite(&mut execution, status, output, &mut value),
            false => self.user_tests.executions.results.decide(&execution, status, output, &mut value),
        };
        value["status"] = status.to_string().into();
        value["output"] = json!(tail(output, if kind == Type::Ok { OUTPUT_OF_SUCCESS } else { OUTPUT_OF_FAILURE }));
        // A cleanup after failed load is retried, so only the failure of its last attempt casts doubt on the run.
        if execution.test.when == When::Cleanup && kind != Type::Ok && self.user_tests.schedule.is_last_attempt {
            value["doubt"] = "did not succeed within its limit after the heal".into();
        }
        self.recorder.custom_client_op(execution.client, kind, "test", &value, None);

        // Pass the outcome on: to the suite's logic, to the user's notes, and to the schedule or the script.
        if is_control {
            return self.end_if_control_failed(&execution, output);
        }
        if execution.is_suite && self.task.plan.faults.is_empty() {
            self.end_suite_early();
        }
        if kind == Type::Fail {
            self.note_failed_execution(&execution, status, output);
        }
        if kind == Type::Info && (execution.is_cancelled || execution.excuse.is_some()) {
            // Antithesis's `finally` tests run only if all load has ended by itself.
            self.user_tests.schedule.was_interrupted = true;
        }
        match execution.origin {
            Origin::Test(instance) => self.reschedule_test(instance, kind, self.now_ns - execution.begun_ns),
            Origin::Script { connection } => self.reply(
                connection,
                Ok(json!({ "status": status.to_string(), "output": tail(output, OUTPUT_OF_FAILURE) })),
            ),
        }
    }

    /// The excuse for a test after the heal, if a disk fault has left some node down.
    fn lost_node_excuse(&self) -> Option<String> {
        let lost = self.nodes.iter().position(|node| node.impaired_by.is_some() && node.stage != Stage::Ready)?;
        Some(format!("{} is down after a fault of its disk", self.name(lost)))
    }

    /// Whether an endless test counts as working, not as hung: its use of the system cannot be observed, it has printed
    /// a failure, or it has used the system since the last fault.
    fn counts_as_running(&self, execution: &Execution, output: &str) -> bool {
        self.has_unobservable_contact(execution)
            || (execution.junit.is_none() && has_reported_failure(&execution.test, output))
            || execution.contact_ns.map(|(_, last_ns)| last_ns) >= self.user_tests.executions.last_fault_ns
    }

    /// Remembers a missed time limit, and adds hints if the failure looks like a mistake in the set-up.
    fn note_failed_execution(&mut self, execution: &Execution, status: CommandStatus, output: &str) {
        let test = &execution.test;
        if status == CommandStatus::TimedOut {
            self.user_tests.executions.missed_limit_us = Some(test.limit_us);
        }
        if self.user_tests.schedule.longest_pass_ns.contains_key(&test.name) {
            return;
        }

        // `Free` excludes the Antithesis test commands that take turns with others.
        if status == CommandStatus::TimedOut && test.when == When::During && test.overlap == Overlap::Free {
            let hint = format!(
                "{} never finished; if it is meant to run until it finds something, set `until-end = true`",
                test.name
            );
            if !self.report.notes.contains(&hint) {
                self.report.notes.push(hint);
            }
        }

        // A failure before any fault points to the set-up, unless the command is only a helper or a script.
        let is_test = test.when == When::During || (test.judges && test.when != When::Script);
        if is_test && self.user_tests.executions.last_fault_ns.is_none() {
            self.note_mistake(&test.name, execution.node, output);
        }
    }

    /// Adds the end of a test's output to the notes.
    pub(super) fn show_output(&mut self, test: &str, node: usize, output: &str) {
        let name = self.name(node);
        let lines = Vec::from_iter(output.lines().filter(|line| !line.trim().is_empty()));
        for line in &lines[lines.len().saturating_sub(LINES_SHOWN)..] {
            self.report.notes.push(format!("{name} {test}: {line}"));
        }
        self.report.notes.push(format!("log: nodes/{name}.test-{test}.log"));
    }

    /// Marks the set-up as mistaken, and shows the output of the first test that failed before any fault.
    fn note_mistake(&mut self, test: &str, node: usize, output: &str) {
        if self.user_tests.schedule.has_failed_before_faults {
            return;
        }
        self.user_tests.schedule.has_failed_before_faults = true;
        self.show_output(test, node, output);

        let name = self.name(node);
        if self.layout.shares_localhost {
            return;
        }
        let is_local = names_localhost(output);
        if self.layout.forwards_ports && (is_local || output.to_lowercase().contains("refused")) {
            self.report.notes.push(SHARED_LOCALHOST_HINT.to_owned());
        } else if is_local && !self.layout.role(node).has_daemons {
            self.report.notes.push(format!(
                "the test runs on {name}, where no server listens on localhost; add `localhost = [PORT]` to the \
                 description to forward a port, or `localhost = \"shared\"` if the servers listen on localhost"
            ));
        }
    }
}

/// The node that a command pauses, kills or shuts down.
fn halted_node(command: &Command) -> Option<usize> {
    match command {
        Command::Pause { node, .. }
        | Command::Kill(node)
        | Command::CutPower(node)
        | Command::OnMachine { node, admin: Admin::Terminate, .. } => Some(*node),
        _ => None,
    }
}

/// The last `length` characters of a text.
fn tail(text: &str, length: usize) -> String {
    text.chars().skip(text.chars().count().saturating_sub(length)).collect()
}
