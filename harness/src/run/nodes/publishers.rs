//! Publishers and subscribers: the roles of a real system that only send messages, or only receive them.
//!
//! The description does not declare them, so they are inferred. A publisher's role has no way to report deliveries,
//! while another role has one. A subscriber's role refuses `broadcast` as not supported, or has no adapter.
//!
//! The drain calls `excuse_publishers`, and each broadcast is routed through `sender_for`. These methods read the roles
//! in `layout`, and the kinds of events that nodes have offered to report (`offers`).

use temblor_workloads::plan::Ask;

use crate::run::conductor::Conductor;

impl Conductor<'_> {
    /// The nodes with adapters that owe no deliveries.
    pub(in crate::run) fn publishers(&self) -> Vec<usize> {
        let has_receiver = (0..self.nodes.len()).any(|node| self.shows_deliveries(node));
        if !self.task.is_real || self.workload.asks != Ask::Broadcast || !has_receiver {
            return Vec::new();
        }

        // The decision is made for a whole role, so that one node that receives nothing is never taken for a publisher.
        let mut publishers = Vec::new();
        for (position, role) in self.layout.roles.iter().enumerate() {
            let sends = role.serves && !self.requests.is_subscriber_role(position);
            let was_ready = role.nodes.iter().any(|node| self.offers.offers_deliveries(*node).is_some());
            if sends && was_ready && !role.nodes.iter().any(|node| self.shows_deliveries(*node)) {
                publishers.extend(&role.nodes);
            }
        }
        publishers
    }

    /// Whether a node reports or logs its deliveries.
    fn shows_deliveries(&self, node: usize) -> bool {
        let mut logging = self.guarantees.logs.get("deliver").into_iter().flatten();
        self.offers.offers_deliveries(node) == Some(true)
            || self.nodes[node].deliveries > 0
            || logging.any(|name| name == self.name(node))
    }

    /// Stops waiting for deliveries at publishers, unless their reads have to return the messages.
    pub(in crate::run) fn excuse_publishers(&mut self) {
        if self.checks_full_reads() {
            return;
        }
        for node in self.publishers() {
            self.obligations.mark_send_only(node);
        }
    }

    /// The node that gets a broadcast which was meant for this one.
    pub(in crate::run) fn sender_for(&self, node: usize) -> usize {
        if !self.requests.is_subscriber_role(self.layout.role_of(node)) {
            return node;
        }
        let mut senders = self.senders_in_other_roles(node);
        senders.retain(|sender| !self.cluster().is_left_out(*sender));
        if senders.is_empty() { node } else { senders[node % senders.len()] }
    }

    /// The nodes of other roles that may take broadcasts.
    pub(in crate::run) fn senders_in_other_roles(&self, node: usize) -> Vec<usize> {
        let mut senders = self.serving_nodes();
        senders.retain(|other| {
            let role = self.layout.role_of(*other);
            role != self.layout.role_of(node) && !self.requests.is_subscriber_role(role)
        });
        senders
    }
}
