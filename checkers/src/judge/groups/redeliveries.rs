//! Redelivery in order: the first deliveries of each incarnation keep the weak form of every order.
//!
//! The checkers only count a node's first delivery of a message. So each later incarnation is added to the history once more, as a
//! node of its own that only listens.

use std::collections::BTreeMap;

use super::projection::{Findings, Projection};
use super::sessions::Sessions;
use crate::ledger::faults::Moment;
use crate::ledger::nodes::MAX_NODES;
use crate::op::{Message, Node};
use crate::options::FifoGaps;
use crate::proof::{OpRef, Point, Proof};
use crate::property::Finding;
use crate::table::find;

/// An incarnation of a node after its first one.
struct Life {
    node: Node,
    /// The line at which it began.
    line: u64,
    deliveries: Vec<(Message, Moment)>,
}

/// The violations of each order that show once the later incarnations count too.
pub(super) fn judge(projection: &Projection<'_>, sessions: &Sessions) -> Findings {
    let lives = later_lives(sessions);
    if lives.is_empty() {
        return Findings::new();
    }

    let mut judge = projection.start(FifoGaps::Allowed);
    // Otherwise the checkers would forget a message once all real nodes have it.
    judge.ledger.size = None;
    projection.replay(&mut judge);

    let mut names = projection.names.of_nodes();
    let mut listeners = BTreeMap::new();
    for life in lives.iter().take(MAX_NODES.saturating_sub(names.len())) {
        let listener = names.push(&format!("the restarted {}", names.name(life.node))).expect("there is room");
        listeners.insert(listener, life);

        let state = judge.ledger.nodes.get_mut(listener);
        state.unhealed = projection.whole.ledger.faulty(life.node);
        state.owes_from = Some(usize::MAX);
        for &(message, at) in &life.deliveries {
            judge.last = at;
            judge.delivery(listener, message);
        }
    }

    let unchecked =
        (listeners.len() < lives.len()).then_some("there are too many incarnations to check their redeliveries");
    let mut all = projection.finish(&mut judge, &names);
    // The weak form of gap-free order is one order.
    if all.get("one-order").is_none_or(|finding| finding.tally.count(|_| true) == 0) {
        all.remove("gap-free-order");
    }

    let mut findings = Findings::new();
    for (property, finding) in all {
        if find(property).is_some_and(|checker| checker.feed.is_of_order()) {
            let tally = finding.tally.map(|proof| with_real_nodes(proof, &listeners));
            findings.insert(property, Finding::of_safety(tally, 0).or_doubt(finding.doubt).or_unknown(unchecked));
        }
    }
    findings
}

/// The later incarnations that have delivered enough to be out of order.
fn later_lives(sessions: &Sessions) -> Vec<Life> {
    let mut lives = Vec::new();
    for (&node, sessions) in &sessions.by_node {
        for life in sessions.chunk_by(|_, next| next.continues_life).filter(|life| life[0].follows_restart) {
            let deliveries = Vec::from_iter(life.iter().flat_map(|session| &session.deliveries).copied());
            if deliveries.len() > 1 {
                lives.push(Life { node, line: life[0].line, deliveries });
            }
        }
    }
    lives
}

/// Makes a proof refer to the real nodes and lines behind the listeners.
fn with_real_nodes(mut proof: Proof, listeners: &BTreeMap<Node, &Life>) -> Proof {
    for point in &mut proof.points {
        let line = match point.op {
            OpRef::DeliveryAt(message, node) => listeners.get(&node).and_then(|life| life.line_of(message)),
            _ => point.line(),
        };
        if let Some(line) = line {
            *point = Point::find(OpRef::Line(line), point.fact.clone());
        }
    }

    for node in &mut proof.nodes {
        let Some(life) = listeners.get(node) else { continue };
        *node = life.node;

        let own = |point: &Point| life.deliveries.iter().any(|(_, at)| point.op == OpRef::Line(at.index));
        let first = proof.points.iter().position(own).unwrap_or(0);
        proof.points.insert(first, Point::find(OpRef::Line(life.line), "this incarnation has to keep the order too"));
    }
    proof
}

impl Life {
    fn line_of(&self, message: Message) -> Option<u64> {
        self.deliveries.iter().find(|(other, _)| *other == message).map(|(_, at)| at.index)
    }
}
