//! Runs a plan as a closed loop, in which the operations follow each other as fast as their nodes serve them.
//!
//! Nothing waits for the clock. So a store gets the same requests between the same calls on its disk each time.

use temblor_workloads::plan::{Kind, OPERATIONS_DONE};

use crate::run::conductor::Conductor;
use crate::run::nodes::state::{ClusterNode, Stage};
use crate::run::phases::Phase;
use crate::testbed::disk::served::{Period, Progress};

/// How long faults may wait for their calls after the last operation, in ns.
const IDLE_NS: u64 = 2_000_000_000;

/// The progress of a closed loop.
#[derive(Debug, Default)]
pub(in crate::run) struct ClosedLoop {
    /// How many operations and faults of the plan have begun.
    sent: usize,
    faults: usize,
    /// When the last operation ended, or a fault that waits for no call began, in ns.
    done_ns: Option<u64>,
}

impl Conductor<'_> {
    /// Sends the operations that can be sent, and decides when the main phase ends.
    pub(in crate::run) fn advance_loop(&mut self) {
        let plan = self.task.plan;
        if !plan.surroundings.closed_loop || !self.is_in_main_phase() || self.phases.is_plan_abandoned() {
            return;
        }
        let is_ready = |node: &ClusterNode| node.stage == Stage::Ready && node.is_up();
        let serves =
            self.nodes.iter().all(is_ready) && !self.phases.is_in_first_start() && !self.nemesis.is_handling_a_fault();
        while serves
            && self.requests.closed_loop.sent < plan.operations.len()
            && self.requests.clients.has_room(plan.clients_max.or(Some(1)))
        {
            self.requests.closed_loop.sent += 1;
            self.send_operation(self.requests.closed_loop.sent - 1);
        }

        let is_idle =
            self.requests.closed_loop.sent == plan.operations.len() && self.requests.clients.awaited().next().is_none();
        if is_idle && serves && !plan.operations.is_empty() && self.requests.closed_loop.done_ns.is_none() {
            self.requests.closed_loop.done_ns = Some(self.now_ns);
            self.fire_event(OPERATIONS_DONE, 0);
        }

        let is_gone = self.nodes.iter().any(|node| node.stage == Stage::Down && node.incarnation > 0);
        let is_over = is_idle && self.requests.closed_loop.faults >= plan.faults.len() && self.nemesis.is_undisturbed();
        if is_over && !(plan.operations.is_empty() && plan.faults.is_empty())
            || is_gone && !self.nemesis.is_handling_a_fault()
        {
            self.user_tests.stop_load();
            return self.phases.enter(Phase::Main(self.now_ns));
        }

        let starting = self.nodes.iter().filter(|node| node.stage == Stage::Starting);
        let bounds = starting.map(|node| node.started_ns.saturating_add(self.task.ready_ns()));
        // A shutdown has its own limit.
        let is_closing = (0..self.nodes.len()).any(|node| self.nemesis.is_shutting_down(node));
        let bounds =
            bounds.chain(self.requests.closed_loop.done_ns.filter(|_| !is_closing).map(|done_ns| done_ns + IDLE_NS));
        self.phases.enter(Phase::Main(bounds.fold(self.due_ns(plan.length_us), u64::min)));
    }

    /// Counts a fault that begins.
    pub(in crate::run) fn count_fault_in_loop(&mut self, kind: &Kind) {
        self.requests.closed_loop.faults += 1;
        if kind.ends_lives() && !kind.needs_disk() && self.task.plan.operations.is_empty() {
            self.requests.closed_loop.done_ns = Some(self.now_ns);
        }
    }

    /// The progress of the loop, with which this node's disk labels its crash points.
    pub(crate) fn progress(&self, node: usize) -> Progress {
        let state = &self.nodes[node];
        let sent = self.requests.closed_loop.sent;
        let period = match (state.incarnation, state.stage) {
            _ if self.nemesis.is_shutting_down(node) => Period::Closing,
            _ if state.was_impaired => Period::AfterError,
            (..=1, _) if self.phases.is_in_first_start() => Period::FirstStart,
            (..=1, _) => Period::Service,
            (_, Stage::Ready) => Period::AfterRecovery,
            _ => Period::Recovery,
        };

        let is_open = self.is_in_main_phase()
            && state.is_up()
            && (self.requests.closed_loop.done_ns.is_none() || period == Period::Closing);
        let period = (is_open && !self.nemesis.is_handling_a_fault()).then_some(period);
        let at_us = self.now_ns.saturating_sub(self.due_ns(0)) / 1_000;
        Progress {
            inputs: self.input_count(),
            at_us,
            sent,
            ended: sent.saturating_sub(self.requests.clients.awaited().count()),
            period,
        }
    }
}
