//! Tracks which messages the nodes still have, in a system that keeps them only in memory (`restart_forgets`).
//!
//! A message that died with the only node that had it is owed to nobody. So a delivery binds the other nodes only while
//! its node stays up, and a node no longer owes what it sent before a restart.

use std::collections::BTreeMap;

use super::Ledger;
use super::faults::Moment;
use super::logs::BROADCAST;
use super::messages::Id;
use crate::op::Node;

#[derive(Default)]
pub(crate) struct VolatileState {
    /// By node and message: the line of its latest delivery.
    deliveries: BTreeMap<Node, BTreeMap<Id, u64>>,
    /// By node: its restarts, each with the number of messages that were known by then.
    restarts: BTreeMap<Node, Vec<(Moment, usize)>>,
}

impl VolatileState {
    pub(crate) fn record_delivery(&mut self, node: Node, id: Id, at: Moment) {
        self.deliveries.entry(node).or_default().insert(id, at.index);
    }

    /// Whether a node has delivered a message, and has not restarted between that and this line.
    pub(crate) fn has(&self, node: Node, id: Id, line: u64) -> bool {
        let Some(&delivered) = self.deliveries.get(&node).and_then(|lines| lines.get(&id)) else { return false };
        !self.restarts_of(node).any(|(at, _)| (delivered..line).contains(&at.index))
    }

    /// Whether a node has restarted between its broadcast of a message and this line.
    pub(crate) fn has_forgotten_send(&self, sender: Node, id: Id, line: u64) -> bool {
        self.restarts_of(sender).any(|(at, message_count)| id.at() < *message_count && at.index < line)
    }

    fn restarts_of(&self, node: Node) -> impl Iterator<Item = &(Moment, usize)> {
        self.restarts.get(&node).into_iter().flatten().rev()
    }
}

impl Ledger {
    /// Records a restart of a node's program, if that forgets everything.
    pub(crate) fn lose_volatile_state(&mut self, node: Node, at: Moment) {
        let Some(volatile_state) = &mut self.volatile_state else { return };
        volatile_state.restarts.entry(node).or_default().push((at, self.messages.len()));

        // The node's new broadcasts are not ordered after its old ones. If they are parsed from a log, the parser marks
        // that place instead.
        let next = self.end_of_stream(node);
        let has_broadcast = next.messages_before() > next.first;
        if has_broadcast && !self.logs.declares_at(BROADCAST, node) {
            self.begin_sequence(node, at);
        }
    }

    /// Whether a node's delivery of a message still obliges the others to deliver it too, at this line.
    pub(crate) fn binds_others(&self, node: Node, id: Id, line: u64) -> bool {
        self.volatile_state.as_ref().is_none_or(|volatile_state| volatile_state.has(node, id, line))
    }

    /// Whether a message has died with its sender by this line. That can't happen to a node that only publishes, since
    /// it has handed the message to others.
    pub(crate) fn is_forgotten(&self, id: Id, line: u64) -> bool {
        let sender = self.messages.get(id).sender;
        self.volatile_state.as_ref().is_some_and(|volatile_state| {
            self.is_receiver(sender) && volatile_state.has_forgotten_send(sender, id, line)
        })
    }
}
