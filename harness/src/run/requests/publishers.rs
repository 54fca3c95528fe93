//! Publishers and subscribers: the roles of a real system that only send messages, or only receive them.
//!
//! The description does not declare them, so they are inferred. A publisher's role has no way to report deliveries,
//! while another role has one. A subscriber's role refuses `broadcast` as not supported, or has no adapter.
//!
//! The drain calls `excuse_publishers`, and each broadcast is routed through `sender_for`. These methods read the roles
//! in `layout`, and the kinds of events that nodes have offered to report (`offers`).

use temblor_workloads::plan::Ask;

use super::Requests;
use crate::run::nodes::Nodes;
use crate::run::phases::obligations::Obligations;
use crate::run::state::Run;

/// Whether a node reports or logs its deliveries.
impl Requests {
    /// The nodes with adapters that owe no deliveries.
    pub(crate) fn publishers(&self, run: &Run<'_>, nodes: &Nodes) -> Vec<usize> {
        let has_receiver = (0..nodes.len()).any(|node| shows_deliveries(node, run, nodes));
        if !run.task.is_real || run.workload.asks != Ask::Broadcast || !has_receiver {
            return Vec::new();
        }

        // The decision is made for a whole role, so that one node that receives nothing is never taken for a publisher.
        let mut publishers = Vec::new();
        for (position, role) in run.layout.roles.iter().enumerate() {
            let sends = role.serves && !self.is_subscriber_role(position);
            let was_ready = role.nodes.iter().any(|node| nodes.offers.offers_deliveries(*node).is_some());
            if sends && was_ready && !role.nodes.iter().any(|node| shows_deliveries(*node, run, nodes)) {
                publishers.extend(&role.nodes);
            }
        }
        publishers
    }

    /// Stops waiting for deliveries at publishers, unless their reads have to return the messages.
    pub(crate) fn excuse_publishers(&self, run: &Run<'_>, nodes: &Nodes, obligations: &mut Obligations) {
        if run.checks_full_reads() {
            return;
        }
        for node in self.publishers(run, nodes) {
            obligations.mark_send_only(node);
        }
    }

    /// The node that gets a broadcast which was meant for this one.
    pub(super) fn sender_for(&self, node: usize, run: &Run<'_>, nodes: &Nodes) -> usize {
        if !self.is_subscriber_role(run.layout.role_of(node)) {
            return node;
        }
        let mut senders = self.senders_in_other_roles(node, run, nodes);
        senders.retain(|sender| !nodes.is_left_out(*sender));
        if senders.is_empty() { node } else { senders[node % senders.len()] }
    }

    /// The nodes of other roles that may take broadcasts.
    pub(super) fn senders_in_other_roles(&self, node: usize, run: &Run<'_>, nodes: &Nodes) -> Vec<usize> {
        let mut senders = nodes.serving_nodes();
        senders.retain(|other| {
            let role = run.layout.role_of(*other);
            role != run.layout.role_of(node) && !self.is_subscriber_role(role)
        });
        senders
    }
}

fn shows_deliveries(node: usize, run: &Run<'_>, nodes: &Nodes) -> bool {
    let mut logging = run.guarantees.logs.get("deliver").into_iter().flatten();
    nodes.offers.offers_deliveries(node) == Some(true)
        || nodes[node].deliveries > 0
        || logging.any(|name| name == run.name(node))
}
