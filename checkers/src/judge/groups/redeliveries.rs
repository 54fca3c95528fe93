//! Checks `redelivery = "in-order"`: after a restart, a node may skip or repeat messages, but must not reorder them.
//!
//! The checkers only count a node's first delivery of a message, so they would ignore the repeats. The group is
//! therefore judged once more, with gaps allowed, and with each later incarnation as an extra node that only receives.

use std::collections::BTreeMap;

use super::projection::{Findings, Projection};
use super::sessions::Sessions;
use crate::ledger::faults::Moment;
use crate::ledger::nodes::{MAX_NODES, OWES_NOTHING};
use crate::op::{Message, Node};
use crate::options::FifoGaps;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::Finding;
use crate::table::find;

/// An incarnation of a node after its first one.
struct Incarnation {
    node: Node,
    /// The line at which the incarnation began.
    line: u64,
    deliveries: Vec<(Message, Moment)>,
}

/// Finds the violations of each order property that show once the later incarnations count too.
pub(super) fn judge(projection: &Projection<'_>, sessions: &Sessions) -> Findings {
    let incarnations = later_incarnations(sessions);
    if incarnations.is_empty() {
        return Findings::new();
    }

    let mut judge = projection.start(FifoGaps::Allowed);
    // With a known number of nodes, the checkers would forget a message before the extra nodes deliver it.
    judge.ledger.size = None;
    projection.replay(&mut judge);

    // An extra node may begin anywhere and skip messages, so only its order is checked.
    let mut names = projection.names.of_nodes();
    let mut extra_nodes = BTreeMap::new();
    for incarnation in incarnations.iter().take(MAX_NODES.saturating_sub(names.len())) {
        let extra_node = names.push(&format!("the restarted {}", names.name(incarnation.node))).expect("there is room");
        extra_nodes.insert(extra_node, incarnation);

        let state = judge.ledger.nodes.get_mut(extra_node);
        state.left_out_by_heal = projection.main_judge.ledger.faulty(incarnation.node);
        state.first_owed_id = OWES_NOTHING;
        for &(message, at) in &incarnation.deliveries {
            judge.last = at;
            judge.delivery(extra_node, message);
        }
    }

    let unchecked = (extra_nodes.len() < incarnations.len())
        .then_some("there are too many incarnations to check their redeliveries");

    let mut all_findings = projection.finish(&mut judge, &names);
    // The extra nodes may have gaps, so a violation of `gap-free-order` only counts if `one-order` is violated too.
    if all_findings.get("one-order").is_none_or(|finding| finding.tally.total() == 0) {
        all_findings.remove("gap-free-order");
    }

    // Keep only the violations of order, and the reason why they may prove nothing.
    let mut findings = Findings::new();
    for (property, finding) in all_findings {
        if find(property).is_some_and(|checker| checker.feed.is_of_order()) {
            let tally = finding.tally.map(|proof| with_real_nodes(proof, &extra_nodes));
            findings.insert(
                property,
                Finding::of_safety(tally, 0).unknown_if_violated(finding.doubt).unknown_if_held(unchecked),
            );
        }
    }
    findings
}

/// The later incarnations that have delivered enough to be out of order.
fn later_incarnations(sessions: &Sessions) -> Vec<Incarnation> {
    let mut incarnations = Vec::new();
    for (&node, sessions) in &sessions.by_node {
        for incarnation in
            sessions.chunk_by(|_, next| next.is_reconnection).filter(|incarnation| incarnation[0].follows_restart)
        {
            let deliveries = Vec::from_iter(incarnation.iter().flat_map(|session| &session.deliveries).copied());
            if deliveries.len() > 1 {
                incarnations.push(Incarnation { node, line: incarnation[0].line, deliveries });
            }
        }
    }
    incarnations
}

/// Makes a proof refer to the real nodes and lines, in place of the extra nodes.
fn with_real_nodes(mut proof: Proof, extra_nodes: &BTreeMap<Node, &Incarnation>) -> Proof {
    for cited_op in &mut proof.cited_ops {
        let line = match cited_op.op {
            OpRef::DeliveryAt(message, node) => {
                extra_nodes.get(&node).and_then(|incarnation| incarnation.line_of(message))
            }
            _ => cited_op.line(),
        };
        if let Some(line) = line {
            *cited_op = CitedOp::find(OpRef::Line(line), cited_op.fact.clone());
        }
    }

    for node in &mut proof.nodes {
        let Some(incarnation) = extra_nodes.get(node) else { continue };
        *node = incarnation.node;

        let is_its_delivery =
            |cited_op: &CitedOp| incarnation.deliveries.iter().any(|(_, at)| cited_op.op == OpRef::Line(at.index));
        let first = proof.cited_ops.iter().position(is_its_delivery).unwrap_or(0);
        proof
            .cited_ops
            .insert(first, CitedOp::find(OpRef::Line(incarnation.line), "this incarnation has to keep the order too"));
    }
    proof
}

impl Incarnation {
    fn line_of(&self, message: Message) -> Option<u64> {
        self.deliveries.iter().find(|(other, _)| *other == message).map(|(_, at)| at.index)
    }
}
