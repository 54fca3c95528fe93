//! Faults of a single daemon: it is killed and started again, or stopped and continued, while the rest of its node goes
//! on.
//!
//! ```text
//! Signalled --done--> Hit --healed, then done--> ended, or Restarted if a killed daemon's node has a `ready` command
//! Restarted --ready, killed again, or out of time--> ended
//! any state --the node exits--> ended
//! ```

use temblor_checkers::faults::evidence::DaemonEvidence;
use temblor_workloads::plan::{Fault, Kind};

use super::context::{Context, Notice};
use super::ops::{self, Effect, OpenOp};
use super::running::{FaultStatus, RunningFault, RunningFaults};
use super::{Nemesis, NodeExit, NotApplied};
use crate::run::commands::Admin;
use crate::run::outcome::Outcome;
use crate::run::phases::setup::RETRY_NS;
use crate::run::schedule::ScheduleEntry;
use crate::testbed::machines::control::DaemonOrder;

/// The kill or the pause of one daemon.
#[derive(Debug)]
pub(super) struct DaemonFault {
    id: u32,
    op: OpenOp,
    node: usize,
    daemon: String,
    /// The order that lets the daemon run again.
    undo: DaemonOrder,
    state: State,
    /// Whether the fault has been asked to end. That may happen before the signal is confirmed.
    is_healed: bool,
    evidence: DaemonEvidence,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The signal has been ordered, and is not confirmed yet.
    Signalled,
    /// The daemon has been dead or stopped since this time.
    Hit { since_ns: u64 },
    /// The daemon runs again, and the fault only waits until its node is ready.
    Restarted,
}

impl Nemesis {
    /// Excuses the exit of a node while one of its daemons is killed: the others need not outlive it. Returns that
    /// fault.
    pub(crate) fn blame_killed_daemon(&self, node: usize, cx: &mut Context<'_>) -> Option<u32> {
        let mut faults = self.running.daemon_faults(node);
        let kill = faults.find(|fault| fault.undo == DaemonOrder::Start && fault.state != State::Restarted)?;
        ops::record_impairment(kill.id, node, cx);
        Some(kill.id)
    }

    /// Whether another daemon of this node has been killed, and the node is not ready again yet.
    pub(crate) fn has_killed_other_daemon(&self, node: usize, daemon: &str) -> bool {
        self.running.daemon_faults(node).any(|fault| fault.undo == DaemonOrder::Start && fault.daemon != daemon)
    }

    /// Whether the pause of a daemon of this node has been healed, and the daemon does not run yet.
    pub(super) fn is_resuming_daemon(&self, node: usize) -> bool {
        self.running.daemon_faults(node).any(|fault| fault.undo == DaemonOrder::Continue && fault.is_healed)
    }

    /// Ends the faults whose daemons have had their time to get ready. Returns a description of the first one.
    pub(crate) fn give_up_daemons(&mut self, cx: &mut Context<'_>) -> Option<String> {
        let mut first = None;
        for node in 0..cx.nodes.len() {
            let restarted = self.running.daemon_faults(node).filter(|fault| fault.state == State::Restarted);
            for daemon in Vec::from_iter(restarted.map(|fault| fault.daemon.clone())) {
                stop_awaiting(&daemon, node, &mut self.running, cx);
                first.get_or_insert(format!("{} never got ready after {daemon} was restarted", cx.name(node)));
            }
        }
        first
    }
}

impl DaemonFault {
    pub(super) fn begin(fault: &Fault, others: &mut RunningFaults, cx: &mut Context<'_>) -> Result<Self, NotApplied> {
        let daemon = fault.process().expect("it is a fault of one process");
        let node = cx.running_target(fault)?;

        // A pause leaves the wait for readiness to an earlier fault; a kill takes it over.
        if fault.fault.is_crash() {
            stop_awaiting(daemon, node, others, cx);
        }
        if others.daemon_faults(node).any(|other| other.daemon == daemon && other.state != State::Restarted) {
            return Err(NotApplied(format!("another fault has hit {daemon} on {}", cx.name(node))));
        }

        let (f, order, undo) = match fault.fault {
            // The end of the node's pause would let the daemon continue too.
            Kind::Pause { .. } if cx.nodes[node].paused_by.is_some() => {
                return Err(NotApplied(format!("{} is paused already", cx.name(node))));
            }
            Kind::Pause { .. } => ("pause-process", DaemonOrder::Stop, DaemonOrder::Continue),
            _ if cx.allows_restarts() => ("kill-process", DaemonOrder::Kill, DaemonOrder::Start),
            _ => return Err(NotApplied("the model lets no process restart".to_owned())),
        };
        cx.administer(fault.id, node, Admin::Daemon(daemon.to_owned(), order));

        // The op is named `pause-process` or `kill-process`, and keeps the plan's name for the fault in `fault`.
        let mut op = ops::at_node(fault, cx.name(node));
        op.fault = Some(std::mem::replace(&mut op.f, f.to_owned()));
        op.process = Some(daemon.to_owned());
        Ok(Self {
            id: fault.id,
            op: OpenOp::invoke(op, cx),
            node,
            daemon: daemon.to_owned(),
            undo,
            state: State::Signalled,
            is_healed: matches!(fault.fault, Kind::Restart { .. }),
            evidence: DaemonEvidence::default(),
        })
    }

    pub(super) fn node(&self) -> usize {
        self.node
    }

    /// Whether the daemon is hit, and stays so.
    pub(crate) fn is_in_force(&self) -> bool {
        self.state != State::Signalled && !self.is_healed
    }

    pub(crate) fn heal(&mut self, cx: &mut Context<'_>) -> FaultStatus {
        match self.state {
            // Run the readiness check, or repeat one that has failed. Both the retry timer and the final heal lead
            // here.
            State::Restarted => cx.administer(self.id, self.node, Admin::CheckReady),
            State::Hit { .. } if !self.is_healed => self.order_undo(cx),
            State::Signalled | State::Hit { .. } => {}
        }
        self.is_healed = true;
        FaultStatus::Running
    }

    /// Handles the result of the latest order: the signal, its opposite, or a check of readiness.
    pub(crate) fn on_daemon_result(&mut self, outcome: &Outcome, cx: &mut Context<'_>) -> FaultStatus {
        match (self.state, outcome) {
            (State::Signalled, Outcome::Done(status)) => {
                self.state = State::Hit { since_ns: cx.now_ns };
                self.evidence.status = Some(status.clone());
                if self.is_healed {
                    self.order_undo(cx);
                }
                FaultStatus::Running
            }
            (State::Hit { since_ns }, Outcome::Done(_)) => self.on_undone(since_ns, cx),
            (State::Restarted, _) if outcome.failure().is_some() => {
                cx.schedule_in(RETRY_NS, ScheduleEntry::HealFault(self.id));
                FaultStatus::Running
            }
            (State::Restarted, _) => self.conclude(Effect::Observed, cx),
            (state, Outcome::Refused(reason)) => {
                self.evidence.reason = Some(reason.clone());
                self.conclude(Effect::observed_if(state != State::Signalled), cx)
            }
            (_, Outcome::Ran { .. } | Outcome::Terminated { .. }) => FaultStatus::Running,
        }
    }

    pub(crate) fn on_node_exit(&mut self, exit: &NodeExit<'_>, cx: &mut Context<'_>) -> FaultStatus {
        if exit.node != self.node {
            return FaultStatus::Running;
        }

        // The node may follow its daemon before the kill is confirmed.
        let had_effect = self.state != State::Signalled || exit.daemon_killed_by == Some(self.id);
        self.evidence.reason = Some("its node exited".to_owned());
        self.conclude(Effect::observed_if(had_effect), cx)
    }

    fn order_undo(&self, cx: &mut Context<'_>) {
        cx.administer(self.id, self.node, Admin::Daemon(self.daemon.clone(), self.undo));
    }

    /// Handles a daemon that runs again. After a kill, the fault goes on until the node's `ready` command passes.
    fn on_undone(&mut self, hit_ns: u64, cx: &mut Context<'_>) -> FaultStatus {
        self.evidence.lasted_us = Some(cx.us_since(hit_ns));
        if self.undo == DaemonOrder::Start {
            cx.notify(Notice::DaemonRestarted);
            if cx.run.layout.role(self.node).has_ready {
                self.state = State::Restarted;
                return self.heal(cx);
            }
        }
        self.conclude(Effect::Observed, cx)
    }

    fn conclude(&mut self, effect: Effect, cx: &mut Context<'_>) -> FaultStatus {
        self.op.conclude(effect, &self.evidence, cx)
    }
}

/// Ends the fault that has restarted this daemon, if it still waits until the node is ready.
fn stop_awaiting(daemon: &str, node: usize, running: &mut RunningFaults, cx: &mut Context<'_>) {
    running.update_all(cx, &mut |fault, _, cx| match fault {
        RunningFault::Daemon(fault)
            if fault.node == node && fault.daemon == daemon && fault.state == State::Restarted =>
        {
            fault.conclude(Effect::Observed, cx)
        }
        _ => FaultStatus::Running,
    });
}
