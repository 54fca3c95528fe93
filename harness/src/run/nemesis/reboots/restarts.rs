//! Restarts a node. Its `restart` op begins with the start, and completes when the node is ready or has exited.
//!
//! A [`Reboot`] moves the node from `down` to `starting`, and notes its own id in the node's `restarted_by`. The
//! nemesis uses that id to pass the end of the restart back to the fault.

use temblor_checkers::faults::FaultOp;
use temblor_checkers::faults::RecoveryStep;
use temblor_checkers::faults::evidence::RestartEvidence;
use temblor_workloads::plan::READY;

use super::Reboot;
use crate::run::nemesis::context::{Context, Notice};
use crate::run::nemesis::running::{FaultStatus, RunningFault};
use crate::run::nemesis::{Nemesis, ops};
use crate::run::nodes::state::{MemberState, Stage};
use crate::run::recorder::Type;

/// How the restart of a node has ended.
#[derive(Clone, Copy, Debug)]
pub(in crate::run::nemesis) enum RestartEnd<'a> {
    Ready,
    /// A fault killed the node first, which is normal.
    Killed,
    /// The node exited by itself first.
    Exited,
    /// The heal has left the node out, so nobody waits for it.
    CutOff,
    /// The executor could not start the node, for this reason.
    NotStarted(&'a str),
}

impl Nemesis {
    /// Handles a node that is ready, which is the evidence if a fault has restarted it.
    pub(crate) fn on_node_ready(&mut self, node: usize, cx: &mut Context<'_>) {
        self.end_restart(node, RestartEnd::Ready, cx);
    }

    /// Handles a node that failed to start. Returns whether a fault had restarted it.
    pub(crate) fn on_failed_start(&mut self, node: usize, reason: &str, cx: &mut Context<'_>) -> bool {
        self.end_restart(node, RestartEnd::NotStarted(reason), cx)
    }

    /// Completes the restart of a node. Returns whether there was one.
    pub(in crate::run::nemesis) fn end_restart(
        &mut self,
        node: usize,
        end: RestartEnd<'_>,
        cx: &mut Context<'_>,
    ) -> bool {
        let Some(id) = cx.nodes[node].restarted_by.take() else { return false };
        complete_restart(id, node, end, cx);
        if let RestartEnd::Ready = end {
            cx.nodes[node].recover(RecoveryStep::Ready, cx.run.task.header);
            cx.notify(Notice::NodeRestarted);
            cx.fire(READY, node);
        }

        // The fault is over if it has left this node out of the heal.
        self.running.update(id, cx, &mut |fault, _, cx| match fault {
            RunningFault::Reboot(reboot) => reboot.on_restart_ended(node, end, cx),
            _ => FaultStatus::Running,
        });
        true
    }

    /// Restarts a node that has stopped because of the fault with this id, whose op has completed.
    pub(in crate::run::nemesis) fn restart_exited_node(&mut self, id: u32, node: usize, cx: &mut Context<'_>) {
        if !self.is_running(id) {
            return self.running.add(id, RunningFault::Reboot(Reboot::restarting(id, node, cx)), cx);
        }

        // The fault is restarting another node already.
        self.running.update(id, cx, &mut |fault, _, cx| match fault {
            RunningFault::Reboot(reboot) => {
                reboot.down.insert(node);
                reboot.advance(cx)
            }
            _ => FaultStatus::Running,
        });
    }
}

impl Reboot {
    /// Restarts the nodes that are down, except for those that the heal leaves out.
    pub(super) fn restart_all(&mut self, cx: &mut Context<'_>) {
        for node in std::mem::take(&mut self.down) {
            if cx.nodes.is_left_out(node) {
                cx.nodes[node].kept_down_by = Some(self.id);
            } else {
                self.restart(node, cx);
            }
        }
    }

    /// Restarts a node, unless another fault has started or removed it meanwhile.
    pub(super) fn restart(&mut self, node: usize, cx: &mut Context<'_>) {
        if cx.nodes[node].stage != Stage::Down || cx.nodes[node].membership == MemberState::Out {
            return;
        }

        let fields =
            RestartEvidence { incarnation: Some(cx.nodes[node].incarnation + 1), ..RestartEvidence::default() };
        ops::record(Type::Invoke, &restart_op(self.id, node, cx), fields, cx);

        self.starts += 1;
        self.starting.insert(node);
        cx.nodes[node].restarted_by = Some(self.id);
        cx.start_node(node);
    }

    /// Stops waiting for the nodes that the heal leaves out. A real node that is cut off may never get ready.
    pub(super) fn stop_awaiting_faulty(&mut self, cx: &mut Context<'_>) {
        if !cx.run.task.is_real {
            return;
        }

        for node in Vec::from_iter(self.starting.iter().copied().filter(|node| cx.nodes.is_left_out(*node))) {
            self.starting.remove(&node);
            // The op of a node that returns stays open, because the node has to get ready then.
            if !cx.run.task.plan.surroundings.faulty_return {
                cx.nodes[node].restarted_by = None;
                complete_restart(self.id, node, RestartEnd::CutOff, cx);
            }
        }
    }

    fn on_restart_ended(&mut self, node: usize, end: RestartEnd<'_>, cx: &mut Context<'_>) -> FaultStatus {
        self.starting.remove(&node);
        match end {
            RestartEnd::Killed | RestartEnd::Exited => self.failed_starts += 1,
            RestartEnd::NotStarted(_) => self.starts = self.starts.saturating_sub(1),
            RestartEnd::Ready | RestartEnd::CutOff => {}
        }
        self.advance(cx)
    }
}

fn restart_op(id: u32, node: usize, cx: &Context<'_>) -> FaultOp {
    FaultOp::step("restart", id.into(), None, cx.name(node))
}

/// Records the completion of a `restart` op.
fn complete_restart(id: u32, node: usize, end: RestartEnd<'_>, cx: &mut Context<'_>) {
    let mut evidence = RestartEvidence::default();
    let (kind, reason) = match end {
        RestartEnd::Ready => {
            evidence.incarnation = Some(cx.nodes[node].incarnation);
            evidence.ready_us = Some(cx.us_since(cx.nodes[node].started_ns));
            (Type::Ok, None)
        }
        RestartEnd::NotStarted(reason) => {
            evidence.incarnation = Some(cx.nodes[node].incarnation);
            (Type::Fail, Some(reason))
        }
        RestartEnd::Killed => (Type::Info, Some("killed before it was ready")),
        RestartEnd::Exited => (Type::Info, Some("exited before it was ready")),
        RestartEnd::CutOff => (Type::Info, Some("cut off for good before it was ready")),
    };

    let op = restart_op(id, node, cx);
    cx.recorder.fault(kind, &op, ops::to_value(evidence), reason);
}
