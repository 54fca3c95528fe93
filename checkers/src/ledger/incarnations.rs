//! Records the starts and exits of nodes in the ledger, and decides which nodes are faulty. Properties such as validity
//! and agreement require deliveries only from the others.
//!
//! Under crash-stop (`Crashes::Stop`), only the first incarnation has obligations, and a killed node is faulty for
//! good. Under crash-recovery, it is correct again once restarted.

use super::Ledger;
use super::faults::Moment;
use super::logs::{DELIVER, events::EventKind};
use super::members::Members;
use super::messages::Id;
use super::nodes::{ExitCause, MAX_NODES, OWES_NOTHING};
use crate::faults::RecoveryStep;
use crate::header::{Acknowledges, Crashes};
use crate::op::Node;

impl Ledger {
    /// Sets the initial membership from the history's header, which lists `size` nodes.
    pub(crate) fn set_members(&mut self, members: Members, size: usize) {
        self.size = if members.is_dynamic { None } else { Some(size) };
        for node in (0..size.min(MAX_NODES) as u16).map(Node) {
            // A node that gets no client requests is gone from the start, so that nothing waits for its deliveries.
            if !members.serves(node) {
                self.nodes.leave(node);
            }
            if !members.is_initial_member(node) {
                self.expect_join(node);
            }
        }
        self.members = members;
    }

    /// Prepares for a node that will join later. If the system keeps no old messages that it could hand over, the node
    /// owes no deliveries until it has joined. Otherwise it owes them all.
    pub(crate) fn expect_join(&mut self, node: Node) {
        // With `Taken`, the `ok` of a broadcast promises no delivery.
        let keeps_no_messages = self.crashes == Crashes::Stop && self.ok == Acknowledges::Taken;
        self.nodes.get_mut(node).first_owed_id = if keeps_no_messages { OWES_NOTHING } else { None };
    }

    /// Records the beginning of an incarnation. Returns whether it is a restart.
    pub(crate) fn record_start(&mut self, node: Node, at: Moment) -> bool {
        // If deliveries are parsed from logs, keep the start among the events of those logs.
        self.logs.record(node, at, EventKind::Start);
        let state = self.nodes.get_mut(node);
        state.incarnations += 1;
        state.started = at.index;
        // A pending upgrade or downgrade takes effect with this incarnation.
        state.version = state.next_version.take().or(state.version);

        // Forget that the previous incarnation lost a daemon, or exited although its disk faults were over (`gave_up`).
        state.has_lost_daemon = false;
        state.gave_up = None;
        state.recover(RecoveryStep::Started);
        state.crash_recovery.restart();
        // Transient disk faults that are over no longer excuse the node.
        state.transient_faults.retain(|id| self.faults.is_in_force(*id));

        let was_down = state.down.take().is_some();
        let is_restart = was_down || state.incarnations > 1;
        if is_restart {
            // The node's replicated log is unknown until it reports it again.
            self.replicas.restarted(node);
            // A crash-stop node has lost its memory, so its new broadcasts are not ordered after its old ones.
            if self.crashes == Crashes::Stop {
                self.streams.get_mut(node).begin_incarnation();
            }
        }
        is_restart
    }

    /// Records the end of an incarnation, as soon as its line is read.
    pub(crate) fn record_exit(&mut self, node: Node, cause: ExitCause) {
        // A real system may lose the broadcasts that this node had neither acknowledged nor resent.
        self.record_sender_crash(node);

        let state = self.nodes.get_mut(node);
        state.down = Some(cause);
        match cause {
            ExitCause::Kill => state.crashes += 1,
            ExitCause::Itself => state.unprovoked_exits += 1,
        }
    }

    /// Marks a crash-stop node as gone, once the checkers have seen all events of its incarnation. That can be later
    /// than [`Self::record_exit`], because a delivery is held back until its broadcast has been read.
    pub(crate) fn finish_incarnation(&mut self, node: Node) {
        if self.crashes == Crashes::Stop {
            self.nodes.leave(node);
        }
    }

    /// Whether a node is expected to deliver messages, unlike one that only publishes.
    pub(crate) fn is_receiver(&self, node: Node) -> bool {
        let state = self.nodes.get(node);
        if state.has_delivered() {
            return true;
        }

        // If deliveries are parsed from logs, the receivers are the nodes that have a pattern for them.
        if self.logs.has_deliveries { self.logs.declares_at(DELIVER, node) } else { !state.only_sends }
    }

    /// Whether a node has no obligations, because it is [out of action](Self::is_out_of_action) or not a member.
    pub(crate) fn faulty(&self, node: Node) -> bool {
        !self.members.has(node) || self.is_out_of_action(node)
    }

    /// Whether a node may exit or fall silent now: a fault has hit its disk or cost it a daemon, or it is not a member.
    pub(crate) fn may_stop(&self, node: Node) -> bool {
        let state = self.nodes.get(node);
        state.disk_fault.is_some() || state.has_lost_daemon || !self.members.has(node)
    }

    /// Whether a fault has put a node out of action: the heal left it out, a disk fault keeps it from serving, or it
    /// was killed (and, under crash-recovery, not restarted).
    pub(crate) fn is_out_of_action(&self, node: Node) -> bool {
        let state = self.nodes.get(node);
        // Only damaged files and transient disk errors excuse a node from serving.
        let has_disk_fault = state.is_excused();
        if state.left_out_by_heal || has_disk_fault && self.fails_to_serve(node) {
            return true;
        }

        match self.crashes {
            Crashes::Stop => state.crashes > 0,
            Crashes::Recover => state.down == Some(ExitCause::Kill),
        }
    }

    /// Whether a node has not become ready since its restart, or has failed all its reads after the heal.
    fn fails_to_serve(&self, node: Node) -> bool {
        self.service.unready.contains_key(&node) || self.service.read_after_heal.get(&node) == Some(&false)
    }

    /// How many nodes may still deliver; `usize::MAX` if the number of nodes is unknown or can grow.
    #[inline]
    pub(crate) fn remaining_receivers(&self) -> usize {
        self.size.map_or(usize::MAX, |size| size.saturating_sub(self.nodes.gone()))
    }

    /// Whether it is certain that every node which may still deliver has delivered a message.
    pub(crate) fn is_everywhere(&self, id: Id) -> bool {
        let Some(size) = self.size else { return false };
        (0..size as u16).map(Node).all(|node| self.nodes.get(node).gone || self.nodes.has(node, id))
    }
}
