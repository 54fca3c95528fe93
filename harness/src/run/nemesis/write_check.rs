//! Checks that a node accepts writes again after a disk error from which the system claims to recover.
//!
//! ```text
//! waiting --the node takes writes, or exits--> ended
//! waiting --it takes none, and the model allows one more node to be down--> followed by a restart
//! ```
//!
//! Many stores refuse writes after a disk error until they are restarted, so their operators restart them.

use super::context::Context;
use super::reboots::Reboot;
use super::running::{FaultStatus, RunningFault, RunningFaults};
use super::{Nemesis, NodeExit, POLL_NS};
use crate::run::nodes::state::Stage;
use crate::run::schedule::ScheduleEntry;

/// How long a node has to show that it takes writes, in ns.
const WAIT_NS: u64 = 1_000_000_000;

/// A wait for a node to accept writes after a disk error.
#[derive(Debug)]
pub(super) struct WriteCheck {
    /// The id of the fault that caused the error.
    id: u32,
    node: usize,
    /// The number of the last request before the error ended.
    last_request_before: u64,
}

impl Nemesis {
    /// Ends the checks that have waited in vain for other nodes to come back.
    pub(crate) fn give_up_write_checks(&mut self, cx: &mut Context<'_>) {
        self.running
            .update_each(|fault| matches!(fault, RunningFault::WriteCheck(_)), cx, &mut |_, _, _| FaultStatus::Ended);
    }
}

impl WriteCheck {
    pub(super) fn new(id: u32, node: usize, cx: &Context<'_>) -> Self {
        Self { id, node, last_request_before: cx.clients.latest_msg_id() }
    }

    pub(crate) fn start_timer(&self, cx: &mut Context<'_>) -> FaultStatus {
        // No requests come during the heal, so there is nothing to wait for.
        let length_ns = if cx.run.phases.has_heal_begun { 0 } else { WAIT_NS };
        cx.schedule_in(length_ns, ScheduleEntry::HealFault(self.id));
        FaultStatus::Running
    }

    /// Decides the check once its timer is due: ends it, waits longer, or restarts the node.
    pub(crate) fn heal(&mut self, others: &RunningFaults, cx: &mut Context<'_>) -> FaultStatus {
        let state = &cx.nodes[self.node];
        let takes_writes =
            state.last_served_write > self.last_request_before && state.last_failed_write <= self.last_request_before;
        if takes_writes || !cx.nodes.is_reachable_member(self.node) {
            return FaultStatus::Ended;
        }

        let mut peers = cx.nodes.members_of_same_role(self.node, cx.run);
        peers.retain(|peer| *peer != self.node);
        let faulty_max = self.faulty_max(cx);

        // If too many peers are never coming back, the model never allows the restart.
        let lost_peers = peers.iter().filter(|&&peer| {
            cx.nodes.is_left_out(peer) || cx.nodes[peer].stage == Stage::Down && !others.keeps_down(peer)
        });
        if lost_peers.count() >= faulty_max {
            return FaultStatus::Ended;
        }

        // Wait until the model allows one more node to be down, and no other fault acts on this one.
        let unavailable_peers =
            peers.iter().filter(|&&peer| !cx.nodes.is_reachable_member(peer) || cx.nodes[peer].stage != Stage::Ready);
        if unavailable_peers.count() >= faulty_max || others.is_acting_on(self.node, cx) {
            cx.schedule_in(POLL_NS, ScheduleEntry::HealFault(self.id));
            return FaultStatus::Running;
        }
        Reboot::killing_and_restarting(self.id, self.node, cx).into_follow_up()
    }

    pub(crate) fn on_node_exit(&self, exit: &NodeExit<'_>) -> FaultStatus {
        if exit.node == self.node { FaultStatus::Ended } else { FaultStatus::Running }
    }

    /// How many nodes with the role of this one may be down.
    fn faulty_max(&self, cx: &Context<'_>) -> usize {
        let header = cx.run.task.header;
        let role = header.roles.iter().find(|role| role.nodes.iter().any(|name| name == cx.name(self.node)));
        role.map_or(header.faulty_max, |role| role.faulty_max) as usize
    }
}
