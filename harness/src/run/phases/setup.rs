//! Starts the nodes of a cluster in dependency order, and runs their set-up steps.
//!
//! A role starts once the roles in its `after` list are ready and set up, and those in `after-start` have had a head
//! start. Its set-up steps are commands that then run one at a time on a node's machine. A step is retried until it
//! succeeds or reaches its time limit, because the system may not serve yet. Roles and steps are identified by their
//! index in the layout.
//!
//! The conductor calls `advance_start` after each event and when a timer of this file fires. The result of a step's
//! command comes back to `handle_step_outcome`.
//!
//! These methods read the roles and steps from `layout`, keep their progress in `phases.startup`, and watch each node's
//! `stage`.

use std::collections::{BTreeMap, BTreeSet};

use super::Phase;
use crate::host::text::seconds;
use crate::run::commands::{Admin, Command};
use crate::run::conductor::Conductor;
use crate::run::nodes::state::Stage;
use crate::run::outcome::Outcome;
use crate::testbed::machines::control::CommandId;

/// The pause between two attempts at a command, in ns.
pub(in crate::run) const RETRY_NS: u64 = 200_000_000;

/// How long a step or a check may fail before the user is shown why, in ns.
pub(super) const SHOW_FAILURE_AFTER_NS: u64 = 3_000_000_000;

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

impl Conductor<'_> {
    /// Starts the roles and the set-up steps whose dependencies are met, and updates the deadline of the start.
    pub(in crate::run) fn advance_start(&mut self) {
        // If the plan injects faults during the first start, the history must show when that start is complete.
        self.record_first_start_progress();

        // A plan may begin before the first start is complete, so the start can go on in later phases.
        let is_starting = matches!(self.phases.current, Phase::Starting(_));
        if !is_starting && (!self.phases.is_in_first_start() || self.is_over()) {
            return;
        }

        self.queue_due_roles();
        self.start_waiting_nodes();
        for role in self.phases.startup.started_roles.clone() {
            self.try_next_step(role);
        }

        if is_starting {
            self.phases.current = Phase::Starting(self.startup_deadline_ns());
        }
    }

    /// Queues the members of each role whose dependencies are now met.
    fn queue_due_roles(&mut self) {
        for role in 0..self.layout.roles.len() {
            let are_dependencies_met = self.layout.roles[role].after.iter().all(|before| self.is_set_up(*before))
                && self.layout.roles[role].after_start.iter().all(|before| self.has_had_head_start(*before));
            if are_dependencies_met && self.phases.startup.started_roles.insert(role) {
                let members = Vec::from_iter(
                    self.layout.roles[role].nodes.iter().filter(|node| self.cluster().is_member(**node)),
                );
                self.phases.startup.queued_nodes.extend(members);
            }
        }
    }

    /// Starts the queued nodes whose turn has come.
    fn start_waiting_nodes(&mut self) {
        for node in
            Vec::from_iter(self.phases.startup.queued_nodes.iter().copied().filter(|node| self.may_start_now(*node)))
        {
            self.phases.startup.queued_nodes.remove(&node);
            self.phases.startup.last_progress_ns = self.now_ns;
            self.start_node(node);

            // No event marks the end of a head start, so set a timer. Any `Readiness` timer just calls `advance_start`.
            let role = self.layout.role_of(node);
            if self.layout.roles.iter().any(|later| later.after_start.contains(&role)) {
                self.command_timers.set(CommandId::Readiness(role as u32), self.now_ns + HEAD_START_NS);
            }
        }
    }

    /// The earliest deadline of a pending step or, without one, the time by which the nodes must be ready.
    fn startup_deadline_ns(&self) -> u64 {
        let startup = &self.phases.startup;
        let ready_ns = self.task.init_timeout_us.saturating_mul(1_000);
        let deadlines = startup.pending_steps.iter().map(|(step, pending)| self.step_deadline_ns(*step, pending));
        deadlines.min().unwrap_or(startup.last_progress_ns.saturating_add(ready_ns))
    }

    fn step_deadline_ns(&self, step: usize, pending: &PendingStep) -> u64 {
        pending.begun_ns.saturating_add(self.step_limit_us(step) * 1_000)
    }

    /// Restarts the time limits of all nodes and steps that are still awaited.
    pub(super) fn prolong_start(&mut self) {
        self.phases.startup.last_progress_ns = self.now_ns;
        for pending in self.phases.startup.pending_steps.values_mut() {
            pending.begun_ns = self.now_ns;
        }
        self.phases.current = Phase::Starting(self.now_ns);
        self.advance_start();
    }

    /// Whether every member is ready, and every step has succeeded.
    pub(super) fn has_started(&self) -> bool {
        (0..self.layout.roles.len()).all(|role| self.is_set_up(role))
    }

    /// Whether a step is being tried.
    pub(super) fn is_setting_up(&self) -> bool {
        !self.phases.startup.pending_steps.is_empty()
    }

    /// Handles the outcome of an attempt at a step: marks the step as done, or schedules a retry.
    pub(in crate::run) fn handle_step_outcome(&mut self, step: usize, outcome: &Outcome) {
        let Some(pending) = self.phases.startup.pending_steps.get_mut(&step) else { return };
        pending.failure = outcome.failure();
        let Some(why) = &pending.failure else {
            self.phases.startup.pending_steps.remove(&step);
            self.phases.startup.done_steps.insert(step);
            self.phases.startup.last_progress_ns = self.now_ns;
            return;
        };

        // Early failures are normal while the system starts, so only a lasting one is reported.
        if self.now_ns - pending.begun_ns > SHOW_FAILURE_AFTER_NS && !pending.is_reported {
            pending.is_reported = true;

            // Users count the steps from 1.
            let number = self.layout.setup[step].step + 1;
            let node = self.layout.setup[step].node;
            self.outbox.push(Command::ShowProgress(format!(
                "setup step {number} on {} is still failing with {why}",
                self.task.plan.nodes[node]
            )));
        }

        pending.retry_ns = Some(self.now_ns + RETRY_NS);
        self.command_timers.set(CommandId::SetUp(step), self.now_ns + RETRY_NS);
    }

    /// Retries the pending steps of a node whose machine has exited.
    pub(in crate::run) fn retry_steps_of(&mut self, node: usize) {
        let steps = Vec::from_iter(
            self.phases.startup.pending_steps.keys().copied().filter(|step| self.layout.setup[*step].node == node),
        );
        for step in steps {
            self.handle_step_outcome(step, &Outcome::Refused("its machine has ended".to_owned()));
        }
    }

    /// Returns the node of the pending step with the earliest deadline, and a description of its failure. If an attempt
    /// has failed, a note points the user to its log. `limits_granted` is 1, or 2 if a busy host has earned the step
    /// its time limit a second time.
    pub(super) fn describe_failed_step(&mut self, limits_granted: u64) -> Option<(usize, String)> {
        let steps = self.phases.startup.pending_steps.iter();
        let (&step, pending) = steps.min_by_key(|(step, pending)| self.step_deadline_ns(**step, pending))?;
        let within = seconds(limits_granted * self.step_limit_us(step));
        let node = self.layout.setup[step].node;
        let number = self.layout.setup[step].step + 1;

        let last = match &pending.failure {
            Some(why) => {
                self.report.notes.push(format!("log: nodes/{}.setup-{number}.log", self.name(node)));
                format!("it ended with {why}")
            }
            None => "it was still running".to_owned(),
        };
        Some((node, format!("did not complete set-up step {number} within {within} s; {last}")))
    }

    /// Whether a queued node may start. A role with `in_turn` starts one node at a time, so its earlier members must be
    /// ready.
    fn may_start_now(&self, node: usize) -> bool {
        let role = self.layout.role(node);
        let mut before = role.nodes.iter().filter(|other| **other < node && self.cluster().is_member(**other));
        !role.in_turn || before.all(|other| self.nodes[*other].stage == Stage::Ready)
    }

    /// Whether the roles that list this one in `after-start` may start: each of its members is ready, has run for
    /// `HEAD_START_NS`, or has been restarted already.
    fn has_had_head_start(&self, role: usize) -> bool {
        let members = self.layout.roles[role].nodes.iter().filter(|node| self.cluster().is_member(**node));
        members.map(|node| &self.nodes[*node]).all(|node| match node.incarnation {
            0 => false,
            1 => node.stage == Stage::Ready || node.started_ns + HEAD_START_NS <= self.now_ns,
            _ => true,
        })
    }

    /// Whether all members of a role are ready, and all its steps have succeeded.
    fn is_set_up(&self, role: usize) -> bool {
        let mut members = self.layout.roles[role].nodes.iter().filter(|node| self.cluster().is_member(**node));
        members.all(|node| self.nodes[*node].stage == Stage::Ready) && self.next_step(role).is_none()
    }

    /// The first step of a role that has not succeeded yet.
    fn next_step(&self, role: usize) -> Option<usize> {
        (0..self.layout.setup.len()).find(|step_index| {
            self.layout.setup[*step_index].role == role && !self.phases.startup.done_steps.contains(step_index)
        })
    }

    /// Attempts the next step of a role, if that is due. The machine runs the command once its daemons have started.
    fn try_next_step(&mut self, role: usize) {
        // Steps begin only once all nodes of the role have been started.
        let is_waiting =
            self.layout.roles[role].nodes.iter().any(|node| self.phases.startup.queued_nodes.contains(node));
        if is_waiting {
            return;
        }
        let Some(step_index) = self.next_step(role) else { return };
        let now_ns = self.now_ns;
        let step = &self.layout.setup[step_index];

        // Only the first attempt waits for the nodes that the step needs.
        if !self.phases.startup.pending_steps.contains_key(&step_index)
            && step.awaits.iter().any(|node| self.nodes[*node].stage != Stage::Ready)
        {
            return;
        }

        let pending = self.phases.startup.pending_steps.entry(step_index).or_insert(PendingStep {
            begun_ns: now_ns,
            retry_ns: Some(0),
            failure: None,
            is_reported: false,
        });

        // Clearing `retry_ns` marks the attempt as running.
        if pending.retry_ns.take_if(|retry_ns| *retry_ns <= now_ns).is_some() {
            self.order_machine_command(CommandId::SetUp(step_index), step.node, Admin::SetUp(step.step));
        }
    }

    /// The time limit for all attempts at a step together.
    fn step_limit_us(&self, step: usize) -> u64 {
        self.layout.setup[step].limit_us.unwrap_or(self.task.init_timeout_us)
    }
}
