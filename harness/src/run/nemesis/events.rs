//! Passes the executor's results to the faults that ordered them.
//!
//! The conductor calls these methods with a fault's id. The result goes to the matching handler of that fault's family,
//! and any other combination is ignored.

use super::context::Context;
use super::ops::Effect;
use super::running::{FaultStatus, RunningFault, RunningFaults};
use super::{Nemesis, machines};
use crate::run::inputs::Input;
use crate::run::outcome::Outcome;

impl Nemesis {
    /// Handles an event of the fault with this id.
    pub(crate) fn on_event(&mut self, id: u32, event: &Input, cx: &mut Context<'_>) {
        // Update the node first: damage to its files, or a failed disk call, counts even if the fault has just ended.
        match event {
            Input::FilesDamaged { node, synced, .. } => cx.nodes[*node].synced.clone_from(synced),
            Input::DiskCallFailed { node, .. } => machines::impair(id, *node, cx),
            _ => {}
        }
        self.running.update(id, cx, &mut |fault, others, cx| on_event(fault, event, others, cx));
    }

    /// Handles the outcome of what an operator did for the fault with this id.
    pub(crate) fn on_outcome(&mut self, id: u32, outcome: &Outcome, cx: &mut Context<'_>) {
        self.running.update(id, cx, &mut |fault, others, cx| on_outcome(fault, outcome, others, cx));
    }
}

fn on_event(fault: &mut RunningFault, event: &Input, others: &RunningFaults, cx: &mut Context<'_>) -> FaultStatus {
    match (fault, event) {
        // `PauseInspected` reports how many bytes the node wrote while it was stopped (`restless`).
        (RunningFault::Pause(pause), Input::Paused(signal)) => pause.on_stopped(signal, cx),
        (RunningFault::Pause(pause), Input::PauseInspected { restless, .. }) => pause.on_inspected(*restless, cx),
        (RunningFault::Pause(pause), Input::Resumed(signal)) => pause.on_continued(signal, cx),

        (RunningFault::Stutter(stutter), Input::Paused(signal)) => stutter.on_stopped(signal, cx),
        (RunningFault::Stutter(stutter), Input::Resumed(signal)) => stutter.on_continued(signal, cx),

        // The executor has counted the fault's hits on each link.
        (RunningFault::Links(links), Input::LinkHits { impacts, .. }) => links.on_hits_counted(impacts, cx),
        (RunningFault::Flap(flap), Input::LinkHits { impacts, .. }) => flap.on_hits_counted(impacts, cx),

        // The write or disk call that triggers the crash has come, or the wait for it is over.
        (RunningFault::Reboot(reboot), Input::WriteCaught(_)) => reboot.on_triggered(cx),
        (RunningFault::Reboot(reboot), Input::DiskCallCaught { evidence, .. }) => reboot.on_caught(evidence, cx),
        (RunningFault::Reboot(reboot), Input::WaitCancelled(_)) => reboot.on_disarmed(cx),
        (RunningFault::Reboot(reboot), Input::FilesDamaged { node, files, .. }) => reboot.on_damaged(*node, files, cx),

        // A disk fault has made its first call fail, or a disk or clock fault has ended.
        (RunningFault::Machine(machine_fault), Input::DiskCallFailed { .. }) => machine_fault.on_failed_call(cx),
        (RunningFault::Machine(machine_fault), Input::MachineRestored { evidence, has_hit, .. }) => {
            machine_fault.on_restored(Effect::observed_if(*has_hit), evidence, cx)
        }

        (RunningFault::MembershipChange(change), Input::FilesDamaged { files, .. }) => {
            change.on_erased(files, others, cx)
        }

        _ => FaultStatus::Running,
    }
}

fn on_outcome(
    fault: &mut RunningFault,
    outcome: &Outcome,
    others: &RunningFaults,
    cx: &mut Context<'_>,
) -> FaultStatus {
    match fault {
        RunningFault::Action(action) => action.on_result(outcome, cx),
        RunningFault::Reboot(reboot) => reboot.on_terminated(outcome, cx),
        RunningFault::Daemon(daemon) => daemon.on_daemon_result(outcome, cx),
        RunningFault::MembershipChange(change) => change.on_command_result(outcome, others, cx),
        _ => FaultStatus::Running,
    }
}
