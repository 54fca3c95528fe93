//! Runs a plan as a closed loop, in which the operations follow each other as fast as their nodes serve them.
//!
//! Nothing waits for the clock, so a store gets the same requests between the same disk calls in every run. An
//! exploration of crash states relies on that.
//!
//! After each input, the conductor calls `send_next_in_loop`, and takes the end of the main phase from
//! `loop_deadline_ns`.

use temblor_workloads::plan::Kind;

use super::{Context, Requests};
use crate::run::nemesis::Nemesis;
use crate::run::nodes::Nodes;
use crate::run::nodes::state::Stage;
use crate::run::state::Run;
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

impl Requests {
    /// Sends operations while a client is free; by default there is one. Returns whether the last one has just ended.
    pub(crate) fn send_next_in_loop(&mut self, cx: &mut Context<'_>) -> bool {
        let plan = cx.run.task.plan;
        while self.closed_loop.operations_sent < plan.operations.len()
            && self.clients.has_room(plan.clients_max.or(Some(1)))
        {
            self.closed_loop.operations_sent += 1;
            self.send_operation(self.closed_loop.operations_sent - 1, cx);
        }

        let has_just_ended =
            self.are_operations_done(cx.run) && !plan.operations.is_empty() && self.closed_loop.done_ns.is_none();
        if has_just_ended {
            self.closed_loop.done_ns = Some(cx.run.now_ns);
        }
        has_just_ended
    }

    fn are_operations_done(&self, run: &Run<'_>) -> bool {
        self.closed_loop.operations_sent == run.task.plan.operations.len() && self.are_all_answered()
    }

    /// When the main phase ends at the latest, in ns; `None` if it ends now.
    pub(crate) fn loop_deadline_ns(&self, run: &Run<'_>, nodes: &Nodes, nemesis: &Nemesis) -> Option<u64> {
        let plan = run.task.plan;

        // The main phase ends now if the plan is done, or if a node is down and no fault will restart it.
        let is_node_down = nodes.iter().any(|node| node.stage == Stage::Down && node.incarnation > 0);
        let is_plan_done = self.are_operations_done(run)
            && self.closed_loop.faults_begun >= plan.faults.len()
            && nemesis.is_undisturbed();
        if is_plan_done && !(plan.operations.is_empty() && plan.faults.is_empty())
            || is_node_down && !nemesis.is_crash_or_error_pending()
        {
            return None;
        }

        // Otherwise it ends when a starting node runs out of time, when the faults have waited too long for their disk
        // calls, or at the end of the plan.
        let starting = nodes.iter().filter(|node| node.stage == Stage::Starting);
        let deadlines = starting.map(|node| node.started_ns.saturating_add(run.task.ready_ns()));
        // A shutdown has its own time limit, so `IDLE_NS` does not apply during one.
        let is_shutting_down = (0..nodes.len()).any(|node| nemesis.is_shutting_down(node));
        let deadlines =
            deadlines.chain(self.closed_loop.done_ns.filter(|_| !is_shutting_down).map(|done_ns| done_ns + IDLE_NS));
        Some(deadlines.fold(run.run_time_ns(plan.length_us), u64::min))
    }

    /// Counts a fault that begins.
    pub(crate) fn count_fault_in_closed_loop(&mut self, kind: &Kind, run: &Run<'_>) {
        self.closed_loop.faults_begun += 1;

        // In a plan without operations, a plain crash starts the time in which later faults may wait for their calls.
        if kind.is_crash() && !kind.needs_disk() && run.task.plan.operations.is_empty() {
            self.closed_loop.done_ns = Some(run.now_ns);
        }
    }

    /// The progress of the loop, with which this node's disk labels its crash points. The conductor has had so many
    /// `inputs`.
    pub(crate) fn loop_progress(
        &self,
        node: usize,
        inputs: usize,
        run: &Run<'_>,
        nodes: &Nodes,
        nemesis: &Nemesis,
    ) -> Progress {
        let state = &nodes[node];
        let sent = self.closed_loop.operations_sent;
        let period = match (state.incarnation, state.stage) {
            _ if nemesis.is_shutting_down(node) => Period::Closing,
            _ if state.was_impaired => Period::AfterError,
            (..=1, _) if run.phases.is_in_first_start() => Period::FirstStart,
            (..=1, _) => Period::Service,
            (_, Stage::Ready) => Period::AfterRecovery,
            _ => Period::Recovery,
        };

        // Without a period, the disk takes no crash points.
        let may_crash_here = run.is_in_main_phase()
            && state.is_up()
            && (self.closed_loop.done_ns.is_none() || period == Period::Closing);
        let period = (may_crash_here && !nemesis.is_crash_or_error_pending()).then_some(period);
        let at_us = run.now_ns.saturating_sub(run.run_time_ns(0)) / 1_000;
        Progress {
            inputs,
            at_us,
            sent,
            ended: sent.saturating_sub(self.clients.open_except_watchers().count()),
            period,
        }
    }
}
