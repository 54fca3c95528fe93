//! Runs a plan as a closed loop, in which the operations follow each other as fast as their nodes serve them.
//!
//! Nothing waits for the clock, so a store gets the same requests between the same disk calls in every run. An
//! exploration of crash states relies on that.
//!
//! The conductor calls `advance_closed_loop` after each event. Its progress is `requests.closed_loop`, and it sets the
//! deadline of `Phase::Main`.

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
    /// How many of the plan's operations have been sent.
    operations_sent: usize,
    /// How many of the plan's faults have begun.
    faults_begun: usize,
    /// When the last operation ended, or a fault that waits for no call began, in ns.
    done_ns: Option<u64>,
}

impl Conductor<'_> {
    /// Sends the operations that can be sent, and decides when the main phase ends.
    pub(in crate::run) fn advance_closed_loop(&mut self) {
        let plan = self.task.plan;
        if !plan.surroundings.closed_loop || !self.is_in_main_phase() || self.phases.is_plan_abandoned() {
            return;
        }

        // Send operations while all nodes serve and a client is free. By default there is one client.
        let is_ready = |node: &ClusterNode| node.stage == Stage::Ready && node.is_up();
        let can_serve = self.nodes.iter().all(is_ready)
            && !self.phases.is_in_first_start()
            && !self.nemesis.is_crash_or_error_pending();
        while can_serve
            && self.requests.closed_loop.operations_sent < plan.operations.len()
            && self.requests.clients.has_room(plan.clients_max.or(Some(1)))
        {
            self.requests.closed_loop.operations_sent += 1;
            self.send_operation(self.requests.closed_loop.operations_sent - 1);
        }

        // After the last reply, trigger the faults that wait for the end of the operations.
        let are_operations_done = self.requests.closed_loop.operations_sent == plan.operations.len()
            && self.requests.clients.open_except_watchers().next().is_none();
        if are_operations_done
            && can_serve
            && !plan.operations.is_empty()
            && self.requests.closed_loop.done_ns.is_none()
        {
            self.requests.closed_loop.done_ns = Some(self.now_ns);
            self.fire_event(OPERATIONS_DONE, 0);
        }

        // The main phase ends now if the plan is done, or if a node is down and no fault will restart it.
        let is_node_down = self.nodes.iter().any(|node| node.stage == Stage::Down && node.incarnation > 0);
        let is_plan_done = are_operations_done
            && self.requests.closed_loop.faults_begun >= plan.faults.len()
            && self.nemesis.is_undisturbed();
        if is_plan_done && !(plan.operations.is_empty() && plan.faults.is_empty())
            || is_node_down && !self.nemesis.is_crash_or_error_pending()
        {
            self.user_tests.stop_load();
            return self.phases.enter(Phase::Main(self.now_ns));
        }

        // Otherwise it ends when a starting node runs out of time, when the faults have waited too long for their disk
        // calls, or at the end of the plan.
        let starting = self.nodes.iter().filter(|node| node.stage == Stage::Starting);
        let deadlines = starting.map(|node| node.started_ns.saturating_add(self.task.ready_ns()));
        // A shutdown has its own time limit, so `IDLE_NS` does not apply during one.
        let is_shutting_down = (0..self.nodes.len()).any(|node| self.nemesis.is_shutting_down(node));
        let deadlines = deadlines
            .chain(self.requests.closed_loop.done_ns.filter(|_| !is_shutting_down).map(|done_ns| done_ns + IDLE_NS));
        self.phases.enter(Phase::Main(deadlines.fold(self.run_time_ns(plan.length_us), u64::min)));
    }

    /// Counts a fault that begins.
    pub(in crate::run) fn count_fault_in_closed_loop(&mut self, kind: &Kind) {
        self.requests.closed_loop.faults_begun += 1;

        // In a plan without operations, a plain crash starts the time in which later faults may wait for their calls.
        if kind.is_crash() && !kind.needs_disk() && self.task.plan.operations.is_empty() {
            self.requests.closed_loop.done_ns = Some(self.now_ns);
        }
    }

    /// The progress of the loop, with which this node's disk labels its crash points.
    pub(crate) fn progress(&self, node: usize) -> Progress {
        let state = &self.nodes[node];
        let sent = self.requests.closed_loop.operations_sent;
        let period = match (state.incarnation, state.stage) {
            _ if self.nemesis.is_shutting_down(node) => Period::Closing,
            _ if state.was_impaired => Period::AfterError,
            (..=1, _) if self.phases.is_in_first_start() => Period::FirstStart,
            (..=1, _) => Period::Service,
            (_, Stage::Ready) => Period::AfterRecovery,
            _ => Period::Recovery,
        };

        // Without a period, the disk takes no crash points.
        let may_crash_here = self.is_in_main_phase()
            && state.is_up()
            && (self.requests.closed_loop.done_ns.is_none() || period == Period::Closing);
        let period = (may_crash_here && !self.nemesis.is_crash_or_error_pending()).then_some(period);
        let at_us = self.now_ns.saturating_sub(self.run_time_ns(0)) / 1_000;
        Progress {
            inputs: self.input_count(),
            at_us,
            sent,
            ended: sent.saturating_sub(self.requests.clients.open_except_watchers().count()),
            period,
        }
    }
}
