//! Starts, times and records executions of the user's tests, and of the commands that scripts request.
//!
//! Each execution is one op in the history, and runs on a node's machine. A test with `until_end` is meant to run until
//! the heal.
//!
//! The outcome is unknown if the test could not do its work: its own machine was hit, or temblor ended it early.
//!
//! `start_execution` orders the machine to run the command, and the outcome comes back to `handle_outcome`. Meanwhile
//! `schedule.rs` polls `enforce_time_limits`. Every execution ends in `conclude_execution`.
//!
//! A test that `judges` must pass; any other is only load.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use temblor_workloads::chance::mix;

use super::execution::{Execution, Origin};
use super::instances::server_of;
use super::results::Results;
use super::{Context, UserTests};
use crate::host::text::seconds;
use crate::run::commands::{Admin, Command};
use crate::run::nemesis::Nemesis;
use crate::run::outcome::CommandStatus;
use crate::run::outputs::Outputs;
use crate::run::recorder::Type;
use crate::run::state::Run;
use crate::store::test_cases::Junit;
use crate::systems::daemons::test_commands::{TestLayout, When};
use crate::testbed::machines::control::CommandId;

/// How long a machine may take to confirm that it has cancelled an execution, in ns.
const CANCEL_NS: u64 = 2_000_000_000;
/// How often an execution that is over its limit checks whether the heal is complete, in ns.
const HEAL_POLL_NS: u64 = 100_000_000;

/// The running executions, and the facts about faults that decide their outcomes.
#[derive(Debug, Default)]
pub(in crate::run) struct Executions {
    /// The running executions, by their ids.
    pub running: BTreeMap<u32, Execution>,
    /// The number of executions so far, which is also the id of the latest.
    pub(super) count: u32,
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
    pub(crate) fn has_disk_or_clock_fault(&self, node: usize) -> bool {
        self.disk_or_clock_faults.values().any(|disk_or_clock_faults| *disk_or_clock_faults == node)
    }
}

impl UserTests {
    /// Records the `invoke` of an execution and starts it. Only a script passes a `command`; a test has its own.
    pub(crate) fn start_execution(
        &mut self,
        test: TestLayout,
        node: usize,
        origin: Origin,
        command: Vec<String>,
        cx: &mut Context<'_>,
    ) {
        self.executions.count += 1;
        let id = self.executions.count;
        let client = cx.clients.create();

        // Each execution gets its own 31-bit seed.
        let run_seed = cx.run.task.plan.surroundings.test_seed.unwrap_or(cx.run.task.plan.seed);
        let seed = (mix(run_seed, &[id.into()]) >> 33) as u32;

        let TestLayout { name, when, judges, .. } = &test;
        let mut value =
            json!({ "node": cx.run.name(node), "name": name, "when": when, "judges": judges, "seed": seed });
        // `fail_on` lists the cases or messages whose failure is a violation even in load.
        if !test.fail_on.is_empty() {
            value["fail_on"] = true.into();
        }
        let is_suite = cx.run.layout.has_suite && matches!(origin, Origin::Test(_));
        if is_suite {
            value["suite"] = true.into();
            if cx.suite.is_control_pending(cx.run) {
                value["when"] = "control".into();
            }
            cx.suite.begin_execution(cx.run);
        }
        let admin = match origin {
            Origin::Test(instance) => {
                Admin::Test { test: instance.test, server: server_of(instance, cx.run, cx.nodes), seed }
            }
            Origin::Script { .. } => {
                value["command"] = json!(command);
                Admin::Execute(command)
            }
        };
        cx.out.recorder.custom_client_op(client, Type::Invoke, "test", &value, None);
        cx.out.order_machine_command(CommandId::Test(id), node, admin);

        let begun_ns = cx.run.now_ns;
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
        self.executions.running.insert(id, execution);
    }

    /// Handles the executions whose deadlines have passed.
    pub(super) fn enforce_time_limits(&mut self, cx: &mut Context<'_>) {
        if !cx.nemesis.is_idle() {
            self.executions.last_fault_ns = Some(cx.run.now_ns);
        }

        let overdue = self.executions.running.iter().filter(|(_, execution)| execution.until_ns <= cx.run.now_ns);
        for (id, is_cancelled) in Vec::from_iter(overdue.map(|(id, execution)| (*id, execution.is_cancelled))) {
            if is_cancelled {
                self.conclude_execution(id, CommandStatus::TimedOut, "", cx);
            } else {
                self.handle_time_limit(id, cx);
            }
        }
    }

    /// Extends or cancels an execution that has reached its time limit.
    fn handle_time_limit(&mut self, id: u32, cx: &mut Context<'_>) {
        let is_cluster_healthy = cx.nemesis.is_idle()
            && (0..cx.nodes.len()).all(|node| cx.nodes.is_reachable_member(node) || !cx.nodes.is_member(node));
        let Some(execution) = self.executions.running.get_mut(&id) else { return };
        let TestLayout { when, judges, limit_us, .. } = execution.test;
        let limit_ns = limit_us * 1_000;
        let settle_ns = cx.run.task.settle_ns();
        let has_met_fault = when == When::During
            && self.executions.last_fault_ns.is_some_and(|ns| ns + settle_ns >= execution.begun_ns);

        // Faults may hold a test up. So one whose failure is a violation gets the time to settle and its whole limit
        // from the heal. Closed-loop plans, whose operations follow each other regardless of their times, get no such
        // extension.
        if has_met_fault && judges && !cx.run.task.plan.surroundings.closed_loop {
            let healed_ns = self.executions.heal_complete_ns;
            let until_ns = healed_ns.map_or(cx.run.now_ns + HEAL_POLL_NS, |ns| ns + settle_ns + limit_ns);
            if cx.run.now_ns < until_ns {
                execution.until_ns = until_ns;
                return;
            }
            if is_cluster_healthy {
                // The test has failed, unless this sample shows that the host was too busy.
                cx.lag_samples.sample_for_overdue_test(limit_ns, cx.out);
                return self.cancel(id, None, cx.run, cx.out);
            }
        }

        let reason = format!("it reached its limit of {} s", seconds(limit_us));
        if has_met_fault {
            self.cancel(id, Some(&format!("{reason} under faults")), cx.run, cx.out);
        } else if judges {
            self.cancel(id, None, cx.run, cx.out);
        } else {
            self.cancel(id, Some(&reason), cx.run, cx.out);
        }
    }

    /// Cancels an execution for this reason. Without a reason, that counts as a failure.
    pub(super) fn cancel(&mut self, id: u32, why: Option<&str>, run: &Run<'_>, out: &mut Outputs) {
        let Some(execution) = self.executions.running.get_mut(&id).filter(|execution| !execution.is_cancelled) else {
            return;
        };
        execution.stop_reason = why.map(str::to_owned);
        execution.is_cancelled = true;
        execution.until_ns = run.now_ns + CANCEL_NS;
        let node = execution.node;
        out.outbox.push(Command::OnMachine { job: CommandId::Test(id), node, admin: Admin::Cancel });
    }

    /// Excuses the executions whose machines the next commands hit.
    pub(crate) fn excuse_executions(&mut self, run: &Run<'_>, nemesis: &Nemesis, out: &Outputs) {
        if run.layout.tests.is_empty() {
            return;
        }

        // A fault of a disk or a clock only marks an execution, which excuses it if it crashes.
        self.executions.disk_or_clock_faults.retain(|fault, _| nemesis.is_running(*fault));
        for command in out.outbox.iter() {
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
            if out.outbox.iter().any(|command| halted_node(command) == Some(execution.node)) {
                execution.excuse.get_or_insert_with(|| "a fault hit its own machine".to_owned());
            }
        }
    }

    /// Ends the executions on a node that has exited, or on all nodes, with `why` as their excuse.
    pub(crate) fn end_executions(&mut self, node: Option<usize>, why: &str, cx: &mut Context<'_>) {
        let on_node =
            self.executions.running.iter().filter(|(_, execution)| node.is_none_or(|node| node == execution.node));
        for id in Vec::from_iter(on_node.map(|(id, _)| *id)) {
            if let Some(execution) = self.executions.running.get_mut(&id) {
                execution.excuse.get_or_insert_with(|| why.to_owned());
            }
            self.conclude_execution(id, CommandStatus::Lost, "", cx);
        }
    }

    /// The test whose execution has this id.
    pub(crate) fn test_of(&self, id: u32) -> Option<&TestLayout> {
        self.executions.running.get(&id).map(|execution| &execution.test)
    }

    /// Adds the result files of the execution whose outcome comes next.
    pub(crate) fn add_files(&mut self, id: u32, junit: Option<Box<Junit>>, has_torn_assertion: bool) {
        if let Some(execution) = self.executions.running.get_mut(&id) {
            execution.junit = junit.map(|junit| *junit);
            execution.has_torn_assertion = has_torn_assertion;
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
