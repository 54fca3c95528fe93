//! Read-only queries about the running faults, for the rest of a run and for other faults.
//!
//! The conductor uses them to decide when a scene, the heal or a script may go on. All read only `running`, except
//! where they name another field.

use temblor_checkers::faults::CallHit;

use super::Nemesis;
use super::context::Context;
use super::daemons::DaemonFault;
use super::membership::MembershipChange;
use super::reboots::Reboot;
use super::running::{RunningFault, RunningFaults};

impl Nemesis {
    /// The ids of the faults that have begun and not ended.
    pub(crate) fn running_ids(&self) -> impl Iterator<Item = u32> {
        self.running.ids()
    }

    pub(crate) fn is_running(&self, id: u32) -> bool {
        self.running.get(id).is_some()
    }

    /// Whether a fault that has begun acts now, is ready to, or is over.
    pub(crate) fn is_in_force(&self, id: u32) -> bool {
        self.running.get(id).is_none_or(RunningFault::is_in_force)
    }

    /// Whether a fault that has begun has hit its call, or has done its work.
    pub(crate) fn has_hit(&self, id: u32) -> bool {
        match self.running.get(id) {
            Some(RunningFault::Reboot(reboot)) => reboot.is_op_complete(),
            Some(RunningFault::Machine(machine_fault)) => !machine_fault.is_armed(),
            _ => self.is_in_force(id),
        }
    }

    /// Whether no fault is running, and no command of an upgrade either.
    pub(crate) fn is_idle(&self) -> bool {
        self.running.is_empty() && self.rollout.command.is_none()
    }

    /// Whether all running faults are crashes, or wait for their moment to be one.
    pub(crate) fn has_only_crashes(&self) -> bool {
        self.running.iter().all(|fault| matches!(fault, RunningFault::Reboot(_)))
    }

    /// Whether no fault is running, except for crashes whose nodes have been started again.
    pub(crate) fn is_undisturbed(&self) -> bool {
        self.has_only_crashes() && self.running.reboots().all(Reboot::is_healed)
    }

    /// Whether a crash or an error has hit, and is not over yet.
    pub(crate) fn is_crash_or_error_pending(&self) -> bool {
        self.running.iter().any(|fault| match fault {
            RunningFault::Reboot(reboot) => reboot.victims().next().is_some(),
            RunningFault::Machine(machine_fault) => machine_fault.has_failed_its_call(),
            _ => false,
        })
    }

    /// Whether a fault is still killing and restarting nodes.
    pub(crate) fn is_rebooting(&self) -> bool {
        self.running.reboots().any(Reboot::is_under_way)
    }

    /// Whether the command of an action is running.
    pub(crate) fn is_running_action(&self) -> bool {
        self.running.iter().any(|fault| matches!(fault, RunningFault::Action(_)))
    }

    /// Whether a membership change is under way.
    pub(crate) fn is_changing_members(&self) -> bool {
        self.running.changes().any(MembershipChange::is_under_way)
    }

    /// Whether a membership change is under way, or a node that has left waits to come back.
    pub(crate) fn has_membership_change(&self) -> bool {
        self.running.changes().next().is_some()
    }

    /// Whether the daemons of a node have got SIGTERM, and are still running.
    pub(crate) fn is_shutting_down(&self, node: usize) -> bool {
        self.running.is_shutting_down(node)
    }

    /// How many faults of the plan were impossible.
    pub(crate) fn skipped_faults(&self) -> u64 {
        self.skipped.values().sum()
    }

    /// The positions in the plan of the changes that wait for an earlier one.
    pub(crate) fn queued_changes(&self) -> &[usize] {
        &self.queued_changes
    }

    /// The call that a `call` fault has hit, if any. The outer `None` means that no such fault has ended under this id.
    pub(crate) fn hit_of(&self, id: u32) -> Option<&Option<CallHit>> {
        self.call_hits.get(&id)
    }
}

impl RunningFaults {
    pub(crate) fn reboots(&self) -> impl Iterator<Item = &Reboot> {
        self.iter().filter_map(|fault| match fault {
            RunningFault::Reboot(reboot) => Some(reboot),
            _ => None,
        })
    }

    pub(super) fn changes(&self) -> impl Iterator<Item = &MembershipChange> {
        self.iter().filter_map(|fault| match fault {
            RunningFault::MembershipChange(change) => Some(change),
            _ => None,
        })
    }

    /// The faults of the daemons of a node.
    pub(crate) fn daemon_faults(&self, node: usize) -> impl Iterator<Item = &DaemonFault> {
        self.iter().filter_map(move |fault| match fault {
            RunningFault::Daemon(daemon) if daemon.node() == node => Some(daemon),
            _ => None,
        })
    }

    /// Whether the daemons of a node have got SIGTERM, and are still running.
    pub(crate) fn is_shutting_down(&self, node: usize) -> bool {
        self.reboots().any(|reboot| reboot.shuts_down(node))
    }

    /// Whether a fault has a node down, and will restart it.
    pub(crate) fn keeps_down(&self, node: usize) -> bool {
        self.reboots().flat_map(Reboot::victims).any(|victim| victim == node)
    }

    /// Whether a fault acts on the processes of a running node, so that an operator would not restart it now.
    pub(crate) fn is_acting_on(&self, node: usize, cx: &Context<'_>) -> bool {
        cx.nodes[node].paused_by.is_some() || self.is_shutting_down(node) || self.daemon_faults(node).next().is_some()
    }
}
