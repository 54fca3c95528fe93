//! Passes the exit of a node to the running faults.
//!
//! The history has the consequences of an exit in a fixed order, and the ops of the node's tests come in the middle. So
//! the conductor calls [`Nemesis::on_node_exit`], ends the tests, and then calls [`Nemesis::after_node_exit`].

use temblor_checkers::status::ProcessStatus;

use super::Nemesis;
use super::context::{Context, Notice};
use super::reboots::RestartEnd;
use super::running::{FaultStatus, RunningFault};

/// The exit of a node.
#[derive(Debug)]
pub(in crate::run) struct NodeExit<'a> {
    pub node: usize,
    pub status: ProcessStatus,
    /// The status with the name of the daemon that had it, for the user.
    pub how: &'a str,
    /// The fault that killed the node.
    pub killed_by: Option<u32>,
    /// The fault that had killed one of the node's daemons, if the node then exited by itself.
    pub daemon_killed_by: Option<u32>,
}

/// The order in which the families of faults handle an exit.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ExitOrder {
    Crashes,
    Pauses,
    Actions,
    Daemons,
    Others,
}

impl Nemesis {
    /// Ends the restart, the kill, the pause and the actions of a node that has exited.
    pub(crate) fn on_node_exit(&mut self, exit: &NodeExit<'_>, cx: &mut Context<'_>) {
        let end = if exit.killed_by.is_some() { RestartEnd::Killed } else { RestartEnd::Exited };
        self.end_restart(exit.node, end, cx);

        // The power may have failed since the kill. That comes first, because the kill's fault may restart the node at
        // once.
        for reboot in self.running.reboots() {
            reboot.damage_if_power_was_cut(exit.node, cx);
        }

        for exit_order in [ExitOrder::Crashes, ExitOrder::Pauses, ExitOrder::Actions] {
            self.pass_exit_to(exit_order, exit, cx);
        }
    }

    /// Lets the other faults handle an exit, and restarts the node if one of them has caused it.
    pub(crate) fn after_node_exit(&mut self, exit: &NodeExit<'_>, cx: &mut Context<'_>) {
        self.rollout.on_node_exit(exit.node, cx);
        self.end_shutdown_of(exit.node, cx);
        self.pass_exit_to(ExitOrder::Daemons, exit, cx);

        let is_member = cx.nodes.is_member(exit.node);
        if is_member && let Some(id) = exit.daemon_killed_by {
            let note = format!("{} exited while one of its daemons was killed, and was restarted", cx.name(exit.node));
            cx.notify(Notice::NoteOnce(note));
            self.restart_exited_node(id, exit.node, cx);
        }

        self.pass_exit_to(ExitOrder::Others, exit, cx);
        if exit.is_unforced(cx) {
            self.on_stop_after_disk_fault(exit, cx);
        }
    }

    /// Passes the exit to the faults that handle it at this point of the order.
    fn pass_exit_to(&mut self, exit_order: ExitOrder, exit: &NodeExit<'_>, cx: &mut Context<'_>) {
        self.running.update_each(|fault| fault.exit_order() == exit_order, cx, &mut |fault, _, cx| {
            fault.on_node_exit(exit, cx)
        });
    }
}

impl NodeExit<'_> {
    /// Whether a member has exited although none of its processes was killed.
    pub(super) fn is_unforced(&self, cx: &Context<'_>) -> bool {
        self.killed_by.is_none() && self.daemon_killed_by.is_none() && cx.nodes.is_member(self.node)
    }
}

impl RunningFault {
    /// Handles the exit of any node.
    fn on_node_exit(&mut self, exit: &NodeExit<'_>, cx: &mut Context<'_>) -> FaultStatus {
        match self {
            Self::Pause(pause) => pause.on_node_exit(exit, cx),
            Self::Stutter(stutter) => stutter.on_node_exit(exit, cx),
            Self::Reboot(reboot) => reboot.on_node_exit(exit, cx),
            Self::Action(action) => action.on_node_exit(exit, cx),
            Self::Machine(machine_fault) => machine_fault.on_node_exit(exit, cx),
            Self::WriteCheck(write_check) => write_check.on_node_exit(exit),
            Self::Daemon(daemon) => daemon.on_node_exit(exit, cx),
            Self::MembershipChange(change) => change.on_node_exit(exit, cx),
            // The network outlasts the processes at its ends.
            Self::Links(_) | Self::Flap(_) | Self::Call(_) => FaultStatus::Running,
        }
    }

    fn exit_order(&self) -> ExitOrder {
        match self {
            Self::Reboot(_) => ExitOrder::Crashes,
            Self::Pause(_) | Self::Stutter(_) => ExitOrder::Pauses,
            Self::Action(_) => ExitOrder::Actions,
            Self::Daemon(_) => ExitOrder::Daemons,
            Self::Links(_)
            | Self::Flap(_)
            | Self::Call(_)
            | Self::Machine(_)
            | Self::WriteCheck(_)
            | Self::MembershipChange(_) => ExitOrder::Others,
        }
    }
}
