//! Faults that last for a while on one machine: its disk is full, slow or failing, or its clock is wrong.
//!
//! ```text
//! Applied --a call fails--> Failed --the node exits by itself--> Stopped
//! any state --healed, then restored--> ended
//! ```
//!
//! Disk and clock exist while the node is down, so no exit ends these faults. A node may stop when its disk reports an
//! error, and the history records from when on (`impaired`). If it has stopped, it is restarted after the fault, as an
//! operator would do it. If it has stayed up, a [`WriteCheck`] may follow.

use serde_json::Value;
use temblor_checkers::faults::RecoveryStep;
use temblor_workloads::faults::name_of;
use temblor_workloads::plan::{Call, Fault, IoPoint, Kind};

use super::context::{Context, Notice};
use super::ops::{self, Effect, OpenOp};
use super::reboots::Reboot;
use super::running::{FaultStatus, RunningFault};
use super::write_check::WriteCheck;
use super::{Nemesis, NodeExit, NotApplied, POLL_NS, START_WAIT_NS};
use crate::run::commands::Command;
use crate::run::nodes::state::Stage;
use crate::run::phases::Phase;
use crate::run::schedule::ScheduleEntry;
use crate::testbed::disk::served::is_meant;

/// A lasting fault of a machine's disk or clock.
#[derive(Debug)]
pub(super) struct MachineFault {
    id: u32,
    op: OpenOp,
    node: usize,
    scope: Scope,
    state: State,
}

/// The calls that a fault affects.
#[derive(Debug)]
enum Scope {
    /// All calls of the kind that the fault affects, or the clock.
    Any,
    /// Only reads.
    Reads,
    /// One call fails, and that ends the fault.
    OneError,
    /// One call stalls. `calls` counts the matching calls so far.
    OneStall { at: IoPoint, calls: u64 },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The fault is in force, and no call has failed yet.
    Applied,
    /// The fault has made a call fail.
    Failed,
    /// The node has exited by itself since then.
    Stopped,
}

impl Nemesis {
    /// Counts calls to the disk of a node, for the stalls that wait for them.
    pub(crate) fn count_disk_calls(&mut self, node: usize, call: Call, path: &str, times: u64) {
        for fault in self.running.iter_mut() {
            if let RunningFault::Machine(fault) = fault
                && let Scope::OneStall { at, calls } = &mut fault.scope
                && fault.node == node
                && at.call == call
                && at.file.as_ref().is_none_or(|file| is_meant(file, path))
            {
                *calls += times;
            }
        }
    }

    /// Handles a node that has exited by itself, if a fault of its disk has given it a reason.
    pub(super) fn on_stop_after_disk_fault(&mut self, exit: &NodeExit<'_>, cx: &mut Context<'_>) {
        let &NodeExit { node, how, .. } = exit;
        let Some(cause) = cx.nodes[node].impaired_by else { return };
        let kind = cx.fault_by_id(cause).map(|fault| &fault.fault);
        let fault = format!("{} #{cause}", kind.map_or("fault", name_of));

        // A system that claims to recover must not exit again once the error is over. Any other stop only earns a note.
        if cx.nodes[node].must_survive_disk_error() {
            let what = format!("exited ({how}) when it was restarted after {fault}");
            return cx.notify(Notice::Explain { node, what });
        }
        if !cx.nodes[node].has_memory_error {
            let name = cx.name(node);
            let note =
                format!("{name} stopped ({how}) after {fault}; a node may do so, and is faulty while it is down");
            cx.notify(Notice::NoteOnce(note));
        }

        // The node may stop only after its fault has ended, and is then restarted here. That happens once for each
        // error, or until the heal is over if the system claims to recover.
        let is_first_stop = cx.nodes[node].stopped_after_fault.replace(cause) != Some(cause);
        let may_restart_now = match cx.nodes[node].disk_restored_ns {
            Some(_) => !cx.run.phases.has_heal_begun || matches!(cx.run.phases.current, Phase::Healing { .. }),
            None => is_first_stop && !cx.run.phases.has_heal_begun,
        };
        let is_error = kind.is_some_and(|kind| !kind.damages());
        if is_error && may_restart_now && cx.allows_restarts() && !self.restarts_after_error(node) {
            self.restart_exited_node(cause, node, cx);
        }
    }

    /// Whether an error is still in force that has stopped this node, and will restart it.
    fn restarts_after_error(&self, node: usize) -> bool {
        self.running.iter().any(|fault| match fault {
            RunningFault::Machine(fault) => fault.node == node && fault.state == State::Stopped,
            _ => false,
        })
    }

    /// Names the nodes that may be serving from memory what their disks have refused.
    pub(crate) fn note_untested_durability(&mut self, cx: &mut Context<'_>) {
        for node in 0..cx.nodes.len() {
            if cx.nodes[node].is_up()
                && let Some(fault) = cx.nodes[node].write_failed_by.and_then(|id| cx.fault_by_id(id))
            {
                let name = cx.name(node);
                let fault = format!("{} #{}", name_of(&fault.fault), fault.id);
                cx.note(format!(
                    "{name} never restarted after {fault}, so this run can't show whether its disk lacks data"
                ));
            }
        }
    }
}

impl MachineFault {
    pub(super) fn begin(fault: &Fault, cx: &mut Context<'_>) -> Result<Self, NotApplied> {
        let node = cx.target(fault)?;
        let scope = match &fault.fault {
            Kind::StallAtIo { at, .. } => Scope::OneStall { at: at.clone(), calls: 0 },
            _ if fault.on.as_ref().is_some_and(|aim| aim.at.is_some()) => Scope::OneError,
            Kind::ReadError { .. } => Scope::Reads,
            _ => Scope::Any,
        };

        let mut op = ops::at_node(fault, cx.name(node));
        op.settings = ops::settings(&fault.fault);
        cx.outbox.push(Command::DegradeMachine {
            fault: fault.id,
            node,
            kind: fault.fault.clone(),
            aim: fault.on.clone().map(Box::new),
        });
        Ok(Self { id: fault.id, op: OpenOp::invoke(op, cx), node, scope, state: State::Applied })
    }

    /// Whether the fault is for a single call, and has not done its work yet.
    pub(crate) fn is_armed(&self) -> bool {
        match &self.scope {
            Scope::OneStall { at, calls } => *calls < u64::from(at.nth),
            Scope::OneError => true,
            Scope::Any | Scope::Reads => false,
        }
    }

    /// Whether the fault is for a single call, which has failed.
    pub(crate) fn has_failed_its_call(&self) -> bool {
        matches!(self.scope, Scope::OneError) && self.state != State::Applied
    }

    pub(crate) fn heal(&mut self, cx: &mut Context<'_>) -> FaultStatus {
        // A read error lasts until a starting node has met it, since some programs take long before they read their
        // files.
        let node = &cx.nodes[self.node];
        let is_starting = node.stage == Stage::Starting && cx.now_ns - node.started_ns < START_WAIT_NS;
        let awaits_read = matches!(self.scope, Scope::Reads) && self.state == State::Applied && is_starting;

        if awaits_read && !cx.run.phases.has_heal_begun {
            cx.schedule_in(POLL_NS, ScheduleEntry::HealFault(self.id));
        } else {
            cx.outbox.push(Command::RestoreMachine { fault: self.id, node: self.node });
        }
        FaultStatus::Running
    }

    /// Handles the first call that the fault has made fail.
    pub(crate) fn on_failed_call(&mut self, cx: &mut Context<'_>) -> FaultStatus {
        if self.state == State::Applied {
            self.state = State::Failed;
        }

        // After a short write, the program gets a moment to try the rest.
        if self.has_failed_its_call() {
            cx.schedule_in(POLL_NS, ScheduleEntry::HealFault(self.id));
        }
        FaultStatus::Running
    }

    /// Handles the end of the fault, with the evidence of the disk or the clock.
    pub(crate) fn on_restored(&mut self, effect: Effect, evidence: &Value, cx: &mut Context<'_>) -> FaultStatus {
        let status = self.op.conclude(effect, evidence, cx);
        cx.nodes[self.node].recover(RecoveryStep::FaultEnded(self.id.into()), cx.run.task.header);
        if self.state == State::Applied || !cx.allows_restarts() {
            return status;
        }

        let claims_recovery = cx.run.guarantees.recovers_from.contains(&self.op.fields.f);
        let node = &mut cx.nodes[self.node];
        if claims_recovery && node.impaired_by == Some(self.id) {
            node.disk_restored_ns = Some(cx.now_ns);
        }

        // Restart a node that the error has stopped. One that stayed up has to accept writes again, if the system
        // claims so.
        if self.state == State::Stopped && node.stage == Stage::Down {
            Reboot::restarting(self.id, self.node, cx).into_follow_up()
        } else if claims_recovery && node.is_up() {
            FaultStatus::FollowedBy(Box::new(RunningFault::WriteCheck(WriteCheck::new(self.id, self.node, cx))))
        } else {
            status
        }
    }

    pub(crate) fn on_node_exit(&mut self, exit: &NodeExit<'_>, cx: &mut Context<'_>) -> FaultStatus {
        let node = &cx.nodes[self.node];
        let may_stop = self.state == State::Failed && node.impaired_by.is_some() && !node.must_survive_disk_error();
        if exit.node == self.node && exit.is_unforced(cx) && may_stop {
            self.state = State::Stopped;
        }
        FaultStatus::Running
    }
}

/// Records that the fault with this id has made a call of a node fail, or has damaged one of its files.
pub(super) fn impair(id: u32, node: usize, cx: &mut Context<'_>) {
    let name = cx.fault_by_id(id).map_or("", |fault| name_of(&fault.fault));
    cx.nodes[node].disk_excuse.begin(id.into(), name);
    cx.nodes[node].was_impaired = true;
    cx.nodes[node].impaired_by = Some(id);
    cx.nodes[node].impairment = if name.is_empty() { "a fault of its disk" } else { name };
    cx.nodes[node].disk_restored_ns = None;
    if cx.fault_by_id(id).is_some_and(|fault| matches!(fault.fault, Kind::DiskFull { .. } | Kind::FsyncError { .. })) {
        cx.nodes[node].write_failed_by = Some(id);
    }

    cx.notify(Notice::Disruption);
    ops::record_impairment(id, node, cx);
}
