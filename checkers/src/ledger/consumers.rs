//! Consumer groups, as in Kafka: nodes that share their messages, and so count as one receiver.
//!
//! The ordinary checkers don't see the deliveries of a member, since it gets only a part of the messages. They are kept
//! here, and checked for each whole group at the end.

use std::collections::BTreeMap;
use std::ops::Range;

use super::Ledger;
use super::faults::Moment;
use super::messages::Id;
use crate::messaging::{Messaging, Subscriptions};
use crate::op::{Names, Node};

#[derive(Default)]
pub(crate) struct Consumers {
    pub groups: Vec<ConsumerGroup>,
    /// By member: the index of its group in `groups`.
    group_of_member: BTreeMap<Node, usize>,
    /// Whether a receiver must not skip messages. This is kept here because the checkers are told to allow gaps if the
    /// history has sessions.
    pub forbids_gaps: bool,
    /// By node: the lines of its `session` ops. `None` unless a receiver may miss messages between its sessions.
    sessions: Option<BTreeMap<Node, Vec<Moment>>>,
}

pub(crate) struct ConsumerGroup {
    pub members: Vec<Node>,
    /// The deliveries of all members, each in its own order.
    pub deliveries: Vec<(Node, Id, Moment)>,
}

impl Consumers {
    /// Creates the groups that the system's description lists.
    pub(crate) fn declare(&mut self, messaging: &Messaging, names: &Names) {
        self.sessions = (messaging.subscriptions == Subscriptions::FromNow).then(BTreeMap::new);
        for members in &messaging.consumer_groups {
            let members = Vec::from_iter(members.iter().filter_map(|name| names.find(name)));
            self.group_of_member.extend(members.iter().map(|member| (*member, self.groups.len())));
            self.groups.push(ConsumerGroup { members, deliveries: Vec::new() });
        }
    }

    #[inline]
    pub(crate) fn is_member(&self, node: Node) -> bool {
        !self.group_of_member.is_empty() && self.group_of_member.contains_key(&node)
    }

    /// The nodes that count as one receiver with this one, including itself.
    pub(crate) fn peers(&self, node: Node) -> impl Iterator<Item = Node> + Clone {
        let members = self.group_of_member.get(&node).map(|group| &self.groups[*group].members);
        members.into_iter().flatten().copied().chain(members.is_none().then_some(node))
    }

    /// How many receivers these nodes make up, if each consumer group counts as one.
    pub(crate) fn count_receivers(&self, nodes: &[Node]) -> usize {
        let has_node = |group: &&ConsumerGroup| group.members.iter().any(|member| nodes.contains(member));
        nodes.iter().filter(|node| !self.is_member(**node)).count() + self.groups.iter().filter(has_node).count()
    }

    /// Records a delivery of a member.
    pub(crate) fn record_delivery(&mut self, node: Node, id: Id, at: Moment) {
        self.groups[self.group_of_member[&node]].deliveries.push((node, id, at));
    }

    /// Records the `session` op with which a node reconnects.
    pub(crate) fn record_session(&mut self, node: Node, at: Moment) {
        if let Some(sessions) = &mut self.sessions {
            sessions.entry(node).or_default().push(at);
        }
    }

    /// Whether a receiver may miss messages between its sessions.
    pub(crate) fn has_sessions(&self) -> bool {
        self.sessions.is_some()
    }

    /// Whether a `session` op of a node lies between these lines.
    pub(crate) fn has_session_between(&self, node: Node, from: u64, until: u64) -> bool {
        let lines = self.sessions_of(node);
        lines.get(lines.partition_point(|at| at.index < from)).is_some_and(|at| at.index < until)
    }

    /// Whether a node, or another member of its consumer group, has a `session` op in this time, in ns.
    pub(crate) fn has_session_during(&self, node: Node, times: &Range<u64>) -> bool {
        self.peers(node).flat_map(|peer| self.sessions_of(peer)).any(|at| times.contains(&at.time))
    }

    fn sessions_of(&self, node: Node) -> &[Moment] {
        self.sessions.as_ref().and_then(|sessions| sessions.get(&node)).map_or(&[], Vec::as_slice)
    }
}

impl Ledger {
    /// Whether a node, or another member of its consumer group, ever delivered a message.
    pub(crate) fn has_received(&self, node: Node, id: Id) -> bool {
        self.consumers.peers(node).any(|peer| self.nodes.get(peer).has_ever_delivered(id))
    }
}
