//! Starts the nodes of a cluster in dependency order, and runs their set-up steps.
//!
//! A role starts once the roles in its `after` list are ready and set up, and those in `after-start` have had a head
//! start. Its set-up steps are commands that then run one at a time on a node's machine. A step is retried until it
//! succeeds or reaches its time limit, because the system may not serve yet. Roles and steps are identified by their
//! index in the layout.
//!
//! The conductor starts the due nodes and steps after each input and timer. The result of a step's command comes back
//! to `handle_step_outcome`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::Phase;
use crate::host::text::seconds;
use crate::run::commands::{Admin, Command};
use crate::run::machine_commands::CommandTimers;
use crate::run::nemesis::Nemesis;
use crate::run::nodes::Nodes;
use crate::run::nodes::state::Stage;
use crate::run::outcome::Outcome;
use crate::run::outputs::Outputs;
use crate::run::recorder::Type;
use crate::run::state::Run;
use crate::run::user_tests::UserTests;
use crate::testbed::machines::control::CommandId;

/// The pause between two attempts at a command, in ns.
pub(in crate::run) const RETRY_NS: u64 = 200_000_000;

/// How long a step or a check may fail before the user is shown why, in ns.
pub(in crate::run) const SHOW_FAILURE_AFTER_NS: u64 = 3_000_000_000;

/// The longest head start of a role in `after-start`, in ns. A container engine takes a moment for each container, and
/// some programs rely on that.
const HEAD_START_NS: u64 = 1_000_000_000;

/// The progress of the start.
#[derive(Debug, Default)]
pub(in crate::run) struct Startup {
    /// The roles that have been started.
    started_roles: BTreeSet<usize>,
    /// The nodes of started roles that have not been started themselves. Some roles start one node at a time.
    queued_nodes: BTreeSet<usize>,
    /// The set-up steps that have succeeded, by their positions in the layout.
    done_steps: BTreeSet<usize>,
    /// The steps that are being tried, at most one for each role.
    pending_steps: BTreeMap<usize, PendingStep>,
    /// When a role last started or a step last succeeded, in ns. The nodes' time to get ready begins then.
    pub last_progress_ns: u64,
}

/// A set-up step that has begun and has not succeeded yet.
#[derive(Debug)]
struct PendingStep {
    /// When the step's time limit began.
    begun_ns: u64,
    /// When the next attempt is due, in ns; `None` while one is running.
    retry_ns: Option<u64>,
    /// Why the last attempt failed.
    failure: Option<String>,
    /// Whether the user has been shown that the step keeps failing.
    is_reported: bool,
}

impl Startup {
    /// Queues the members of each role whose dependencies are now met.
    fn queue_due_roles(&mut self, run: &Run<'_>, nodes: &Nodes) {
        for role in 0..run.layout.roles.len() {
            let are_dependencies_met =
                run.layout.roles[role].after.iter().all(|before| self.is_set_up(*before, run, nodes))
                    && run.layout.roles[role].after_start.iter().all(|before| has_had_head_start(*before, run, nodes));
            if are_dependencies_met && self.started_roles.insert(role) {
                let members =
                    Vec::from_iter(run.layout.roles[role].nodes.iter().filter(|node| nodes.is_member(**node)));
                self.queued_nodes.extend(members);
            }
        }
    }

    /// Takes the nodes whose turn to start has come.
    pub(crate) fn take_due_nodes(
        &mut self,
        run: &Run<'_>,
        nodes: &Nodes,
        command_timers: &mut CommandTimers,
    ) -> Vec<usize> {
        self.queue_due_roles(run, nodes);
        let due = Vec::from_iter(self.queued_nodes.iter().copied().filter(|node| may_start_now(*node, run, nodes)));
        for &node in &due {
            self.queued_nodes.remove(&node);
            self.last_progress_ns = run.now_ns;

            // No event marks the end of a head start, so set a timer. Any `Readiness` timer just calls `advance_start`.
            let role = run.layout.role_of(node);
            if run.layout.roles.iter().any(|later| later.after_start.contains(&role)) {
                command_timers.set(CommandId::Readiness(role as u32), run.now_ns + HEAD_START_NS);
            }
        }
        due
    }

    /// The earliest deadline of a pending step or, without one, the time by which the nodes must be ready.
    pub(crate) fn deadline_ns(&self, run: &Run<'_>) -> u64 {
        let ready_ns = run.task.init_timeout_us.saturating_mul(1_000);
        let deadlines = self.pending_steps.iter().map(|(step, pending)| step_deadline_ns(*step, pending, run));
        deadlines.min().unwrap_or(self.last_progress_ns.saturating_add(ready_ns))
    }

    /// Whether every member is ready, and every step has succeeded.
    pub(crate) fn has_started(&self, run: &Run<'_>, nodes: &Nodes) -> bool {
        (0..run.layout.roles.len()).all(|role| self.is_set_up(role, run, nodes))
    }

    /// Whether a step is being tried.
    pub(crate) fn is_setting_up(&self) -> bool {
        !self.pending_steps.is_empty()
    }

    /// Handles the outcome of an attempt at a step: marks the step as done, or schedules a retry.
    pub(crate) fn handle_step_outcome(
        &mut self,
        step: usize,
        outcome: &Outcome,
        run: &Run<'_>,
        command_timers: &mut CommandTimers,
        out: &mut Outputs,
    ) {
        let Some(pending) = self.pending_steps.get_mut(&step) else { return };
        pending.failure = outcome.failure();
        let Some(why) = &pending.failure else {
            self.pending_steps.remove(&step);
            self.done_steps.insert(step);
            self.last_progress_ns = run.now_ns;
            return;
        };

        // Early failures are normal while the system starts, so only a lasting one is reported.
        if run.now_ns - pending.begun_ns > SHOW_FAILURE_AFTER_NS && !pending.is_reported {
            pending.is_reported = true;

            // Users count the steps from 1.
            let number = run.layout.setup[step].step + 1;
            let node = run.layout.setup[step].node;
            out.outbox.push(Command::ShowProgress(format!(
                "setup step {number} on {} is still failing with {why}",
                run.task.plan.nodes[node]
            )));
        }

        pending.retry_ns = Some(run.now_ns + RETRY_NS);
        command_timers.set(CommandId::SetUp(step), run.now_ns + RETRY_NS);
    }

    /// Retries the pending steps of a node whose machine has exited.
    pub(crate) fn retry_steps_of(
        &mut self,
        node: usize,
        run: &Run<'_>,
        command_timers: &mut CommandTimers,
        out: &mut Outputs,
    ) {
        let steps =
            Vec::from_iter(self.pending_steps.keys().copied().filter(|step| run.layout.setup[*step].node == node));
        for step in steps {
            self.handle_step_outcome(
                step,
                &Outcome::Refused("its machine has ended".to_owned()),
                run,
                command_timers,
                out,
            );
        }
    }

    /// Returns the node of the pending step with the earliest deadline, and a description of its failure. If an attempt
    /// has failed, a note points the user to its log. `limits_granted` is 1, or 2 if a busy host has earned the step
    /// its time limit a second time.
    pub(crate) fn describe_failed_step(
        &self,
        limits_granted: u64,
        run: &Run<'_>,
        out: &mut Outputs,
    ) -> Option<(usize, String)> {
        let steps = self.pending_steps.iter();
        let (&step, pending) = steps.min_by_key(|(step, pending)| step_deadline_ns(**step, pending, run))?;
        let within = seconds(limits_granted * step_limit_us(step, run));
        let node = run.layout.setup[step].node;
        let number = run.layout.setup[step].step + 1;

        let last = match &pending.failure {
            Some(why) => {
                out.notes.push(format!("log: nodes/{}.setup-{number}.log", run.name(node)));
                format!("it ended with {why}")
            }
            None => "it was still running".to_owned(),
        };
        Some((node, format!("did not complete set-up step {number} within {within} s; {last}")))
    }

    /// Whether all members of a role are ready, and all its steps have succeeded.
    fn is_set_up(&self, role: usize, run: &Run<'_>, nodes: &Nodes) -> bool {
        let mut members = run.layout.roles[role].nodes.iter().filter(|node| nodes.is_member(**node));
        members.all(|node| nodes[*node].stage == Stage::Ready) && self.next_step(role, run).is_none()
    }

    /// The first step of a role that has not succeeded yet.
    fn next_step(&self, role: usize, run: &Run<'_>) -> Option<usize> {
        (0..run.layout.setup.len())
            .find(|step_index| run.layout.setup[*step_index].role == role && !self.done_steps.contains(step_index))
    }

    /// Attempts the next step of a role, if that is due. The machine runs the command once its daemons have started.
    fn try_next_step(&mut self, role: usize, run: &Run<'_>, nodes: &Nodes, out: &mut Outputs) {
        // Steps begin only once all nodes of the role have been started.
        let is_waiting = run.layout.roles[role].nodes.iter().any(|node| self.queued_nodes.contains(node));
        if is_waiting {
            return;
        }
        let Some(step_index) = self.next_step(role, run) else { return };
        let now_ns = run.now_ns;
        let step = &run.layout.setup[step_index];

        // Only the first attempt waits for the nodes that the step needs.
        if !self.pending_steps.contains_key(&step_index)
            && step.awaits.iter().any(|node| nodes[*node].stage != Stage::Ready)
        {
            return;
        }

        let pending = self.pending_steps.entry(step_index).or_insert(PendingStep {
            begun_ns: now_ns,
            retry_ns: Some(0),
            failure: None,
            is_reported: false,
        });

        // Clearing `retry_ns` marks the attempt as running.
        if pending.retry_ns.take_if(|retry_ns| *retry_ns <= now_ns).is_some() {
            out.order_machine_command(CommandId::SetUp(step_index), step.node, Admin::SetUp(step.step));
        }
    }

    /// Attempts the steps that are due.
    pub(crate) fn try_next_steps(&mut self, run: &Run<'_>, nodes: &Nodes, out: &mut Outputs) {
        for role in self.started_roles.clone() {
            self.try_next_step(role, run, nodes, out);
        }
    }

    /// Restarts the time limits of all nodes and steps that are still awaited.
    pub(crate) fn restart_limits(&mut self, run: &Run<'_>) {
        self.last_progress_ns = run.now_ns;
        for pending in self.pending_steps.values_mut() {
            pending.begun_ns = run.now_ns;
        }
    }

    /// Records that the start is still open after the heal. Unless a restarted node is to blame, the run proves
    /// nothing.
    pub(crate) fn give_up_first_start(&self, run: &Run<'_>, out: &mut Outputs) {
        if run.phases.is_in_first_start() {
            // Name the pending set-up step, if any. It has had its time limit once.
            let step =
                self.describe_failed_step(1, run, out).map(|(node, what)| format!(": {} {what}", run.name(node)));
            let reason = format!("the first start was not complete after its faults{}", step.unwrap_or_default());
            out.recorder.nemesis(Type::Info, "interrupted", &json!({ "reason": reason }));
        }
    }
}

fn step_deadline_ns(step: usize, pending: &PendingStep, run: &Run<'_>) -> u64 {
    pending.begun_ns.saturating_add(step_limit_us(step, run) * 1_000)
}

/// Whether a queued node may start. A role with `in_turn` starts one node at a time, so its earlier members must be
/// ready.
fn may_start_now(node: usize, run: &Run<'_>, nodes: &Nodes) -> bool {
    let role = run.layout.role(node);
    let mut before = role.nodes.iter().filter(|other| **other < node && nodes.is_member(**other));
    !role.in_turn || before.all(|other| nodes[*other].stage == Stage::Ready)
}

/// Whether the roles that list this one in `after-start` may start: each of its members is ready, has run for
/// `HEAD_START_NS`, or has been restarted already.
fn has_had_head_start(role: usize, run: &Run<'_>, nodes: &Nodes) -> bool {
    let members = run.layout.roles[role].nodes.iter().filter(|node| nodes.is_member(**node));
    members.map(|node| &nodes[*node]).all(|node| match node.incarnation {
        0 => false,
        1 => node.stage == Stage::Ready || node.started_ns + HEAD_START_NS <= run.now_ns,
        _ => true,
    })
}

/// The time limit for all attempts at a step together.
fn step_limit_us(step: usize, run: &Run<'_>) -> u64 {
    run.layout.setup[step].limit_us.unwrap_or(run.task.init_timeout_us)
}

/// Whether the heal must wait for a first start that faults have delayed. It need not if a scene has already waited
/// in vain, or if a node is down in a closed-loop plan (back-to-back operations, immediate restarts).
pub(in crate::run) fn awaits_first_start(run: &Run<'_>, nodes: &Nodes) -> bool {
    let is_node_down = run.task.plan.surroundings.closed_loop && nodes.iter().any(|node| node.stage == Stage::Down);
    run.phases.is_in_first_start() && !run.phases.scenes.is_cut_short && !is_node_down
}

/// Whether the exit of this node shows a mistake in the set-up rather than a bug.
pub(in crate::run) fn is_exit_a_failed_start(
    node: usize,
    run: &Run<'_>,
    nodes: &Nodes,
    nemesis: &Nemesis,
    user_tests: &UserTests,
    out: &Outputs,
) -> bool {
    // A real node may count as ready, because its adapter is, before its server has failed.
    let is_early = nodes[node].stage == Stage::Starting || run.task.is_real;

    // A plan can begin before the cluster is up. An exit then still blames the set-up if no fault can explain it:
    // none has taken effect or killed this node, and the only running ones are crashes that wait for their moment.
    let is_unexplained_by_faults = run.phases.is_in_first_start()
        && !out.recorder.has_any_fault_hit
        && nemesis.has_only_crashes()
        && nodes[node].killed_by.is_none();
    // The user's tests before the faults are running, and none has passed yet.
    let is_before_first_pass = matches!(run.phases.current, Phase::Preparing { .. }) && !user_tests.has_any_passed();

    // An exit that the harness has caused says nothing about the set-up.
    (run.phases.is_starting() || is_unexplained_by_faults || is_before_first_pass)
        && is_early
        && !nodes[node].is_killed_for_misbehaving
}
