//! Total order, in the forms that the lectures and the literature distinguish.
//!
//! - Total order: two correct nodes that both deliver m and m' deliver them in the same order.
//! - Uniform total order: any two nodes, faulty or not.
//! - One order: a single sequence contains every node's deliveries in order. Three nodes can break this though every
//!   two agree: m before m', m' before m'', and m'' before m.
//! - Gap-free order: given two nodes, the deliveries of one are a prefix of the other's. Replicas need this.
//!
//! Hadzilacos and Toueg 1994 (total order, uniform and local); Défago, Schiper and Urbán 2004; the lectures, "Total
//! order broadcast".
//!
//! [`crate::orders`] compares the delivery orders while the history is read. These checkers run at the end, and each
//! reports the conflicts that violate its form. A conflict that also violates a weaker form may be ranked as a
//! consequence of that violation.

mod restarts;

use crate::ledger::logs::gaps;
use crate::ledger::logs::neighbours::Succession;
use crate::ledger::members::UNANNOUNCED;
use crate::ledger::messages::Id;
use crate::op::{Message, Node};
use crate::orders::merge::Edge;
use crate::orders::{ForkSide, Inversion};
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, Property};
use crate::tally::{Tally, ViolationKind};

/// A checker of total order among correct nodes.
pub(crate) fn total_order() -> Box<dyn Property> {
    Box::new(Pairwise::Correct)
}

/// A checker of total order among all nodes.
pub(crate) fn uniform_total_order() -> Box<dyn Property> {
    Box::new(Pairwise::All)
}

/// A checker of one order for all nodes.
pub(crate) fn one_order() -> Box<dyn Property> {
    Box::new(OneOrder)
}

/// A checker of gap-free order.
pub(crate) fn gap_free_order() -> Box<dyn Property> {
    Box::new(GapFree)
}

/// Checks total order on pairs of nodes. The variant selects the nodes to compare.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pairwise {
    Correct,
    All,
}

/// Checks whether one sequence fits all nodes.
struct OneOrder;

/// Checks whether the nodes' deliveries are prefixes of one another.
struct GapFree;

impl Property for Pairwise {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let mut tally = Tally::new();
        for inversion in end.orders.inversions() {
            let (first_node, second_node) = inversion.nodes;
            let both_correct = !end.ledger.faulty(first_node) && !end.ledger.faulty(second_node);
            // An inversion between correct nodes already violates plain total order, the weaker form.
            let weaker = match *self {
                Pairwise::Correct if !both_correct => continue,
                Pairwise::All if both_correct => Some("total order"),
                Pairwise::Correct | Pairwise::All => None,
            };

            let rank = if weaker.is_some() { ViolationKind::Consequence } else { ViolationKind::Independent };
            tally.add(None, rank, inversion.at.index, || inversion_proof(inversion, weaker, end));
        }

        let finding = pairwise_finding(tally, end);

        // With fewer than two correct nodes that deliver, plain total order can't be violated.
        let correct =
            end.ledger.nodes.iter().filter(|(node, state)| state.has_delivered() && !end.ledger.faulty(*node));
        if *self == Pairwise::Correct && correct.count() < 2 { Finding { exercised: 0, ..finding } } else { finding }
    }
}

impl Property for OneOrder {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let mut tally = Tally::new();

        // Longer cycles only matter if every two nodes agree. `find_cycle` needs a bound on the message ids.
        let first = end.orders.inversions().iter().min_by_key(|inversion| inversion.at.index);
        if let Some(inversion) = first {
            let weaker = Some("uniform total order");
            tally.add(None, ViolationKind::Consequence, inversion.at.index, || inversion_proof(inversion, weaker, end));
        } else if let Some(cycle) = end.orders.find_cycle(end.ledger.messages.len()) {
            tally.add(None, ViolationKind::Independent, end.last.index, || cycle_proof(&cycle, end));
        }
        pairwise_finding(tally, end)
    }
}

impl Property for GapFree {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let mut tally = Tally::new();
        // Report the first position at which nodes delivered different messages. Each side is a node, its message, and
        // the line of that delivery, if known.
        if let Some((position, sides)) = end.orders.fork()
            && let Some((first, others)) = sides.split_first()
        {
            // At the first position where nodes differ, each that disagrees with the lowest node is one violation.
            let (_, _, first_at) = *first;
            for other in others {
                let (_, _, other_at) = *other;
                let order = other_at.or(first_at).map_or(end.last.index, |at| at.index);
                tally.add(None, ViolationKind::Independent, order, || fork_proof(position, [*first, *other], end));
            }
        } else if end.orders.are_partial() || end.ledger.nodes.iter().any(|(_, state)| state.first_owed_id.is_some()) {
            // A node that joined late and need not deliver old messages (`first_owed_id`), or whose log lacks lines,
            // has no positions to compare, but it has an order.
            let finding = Finding { exercised: end.orders.compared_positions(), ..Box::new(OneOrder).finish(end) };

            // One order still lets a node skip messages. Look for skips in logs with holes (missing lines), then in
            // logs that go on after a kill. Each check adds a violation only if there is none yet.
            let finding = check_neighbours(finding, end);
            return restarts::check_skips_after_kills(finding, end);
        }

        Finding::of_safety(tally, end.orders.compared_positions())
    }
}

/// Adds what logs with holes (`logs.gaps`) show about skipped messages. Positions mean nothing in such logs, but a
/// message must still have the same neighbours at every node.
fn check_neighbours(mut finding: Finding, end: &HistoryEnd<'_>) -> Finding {
    let logs = &end.ledger.logs;
    if logs.gaps.is_empty() {
        return finding;
    }

    if let Some(successions) = logs.neighbours.fork
        && finding.tally.total() == 0
    {
        finding.tally.add(None, ViolationKind::Independent, end.last.index, || neighbour_proof(successions, end));
    }

    // Other logs show which message belongs at the end of a hole (`presumed`). If the node never logged it, it may have
    // delivered or skipped it, so the result is unknown.
    let unlogged = logs.neighbours.presumed().filter(|(node, id)| !end.ledger.nodes.get(*node).has_ever_delivered(*id));
    finding.unknown_if_held(gaps::may_hide(unlogged.count() as u64, "skipped deliveries"))
}

/// Proves that a message has different neighbours at two nodes. Each [`Succession`] is two consecutive deliveries of a
/// node.
fn neighbour_proof(successions: [Succession; 2], end: &HistoryEnd<'_>) -> Proof {
    let mut cited_ops = Vec::new();
    let mut messages = Vec::new();
    for succession in &successions {
        if let Some(from) = succession.from {
            cited_ops.push(cite_delivery(from, succession.node, "no line is missing after this one".to_owned(), end));
        }
        cited_ops.push(cite_delivery(
            succession.to,
            succession.node,
            format!("it comes {}", describe_position(succession, end)),
            end,
        ));

        for id in succession.from.into_iter().chain([succession.to]) {
            let message = number(id, end);
            if !messages.contains(&message) {
                messages.push(message);
            }
        }
    }

    let [one, other] = successions.map(|succession| {
        format!(
            "{} delivered {} {}",
            end.name(succession.node),
            end.message(succession.to),
            describe_position(&succession, end)
        )
    });
    Proof {
        sentence: format!("{one}, but {other}"),
        cited_ops,
        // A proof lists the node that it blames first.
        nodes: vec![successions[1].node, successions[0].node],
        messages,
        shape: "gap",
        consequence_of: None,
    }
}

/// Describes where `succession.to` comes in its node's order.
fn describe_position(succession: &Succession, end: &HistoryEnd<'_>) -> String {
    match succession.from {
        Some(from) => format!("right after {}", end.message(from)),
        None => "first".to_owned(),
    }
}

/// The finding of a checker that compares pairs of nodes.
fn pairwise_finding(tally: Tally<Proof>, end: &HistoryEnd<'_>) -> Finding {
    // If a node joined unannounced, positions that it had to be compared with may already have been freed. The result
    // is then unknown. `left_out` is a note on the deliveries that were not compared.
    let unknown = end.orders.has_forgotten.then(|| UNANNOUNCED.to_owned());
    Finding::of_safety(tally, end.orders.exercised()).unknown_if_held(unknown).with_notes([end.ledger.logs.left_out()])
}

/// Proves that two nodes delivered two messages in opposite orders. `weaker` is a property that this violates too.
fn inversion_proof(inversion: &Inversion, weaker: Option<&str>, end: &HistoryEnd<'_>) -> Proof {
    let Inversion { nodes: (first_node, second_node), early, late, .. } = *inversion;
    let early_name = end.message(early);
    let late_name = end.message(late);
    let first = end.name(first_node);
    let second = end.name(second_node);

    Proof {
        sentence: format!(
            "{first} delivered {early_name} before {late_name}, but {second} delivered {late_name} before {early_name}"
        ),
        cited_ops: vec![
            cite_delivery(early, first_node, format!("{early_name} comes first at {first}"), end),
            cite_delivery(late, first_node, format!("then {late_name}"), end),
            cite_delivery(late, second_node, format!("{late_name} comes first at {second}"), end),
            cite_delivery(early, second_node, format!("then {early_name}: the opposite order"), end),
        ],
        nodes: vec![second_node, first_node],
        messages: vec![number(early, end), number(late, end)],
        shape: "inversion",
        consequence_of: weaker.map(|weaker| format!("{early_name} and {late_name} already violate {weaker}")),
    }
}

/// Proves that two nodes delivered different messages at one position, counted from 0.
fn fork_proof(position: u32, sides: [ForkSide; 2], end: &HistoryEnd<'_>) -> Proof {
    let nth = position + 1;
    let [(first_node, first_id, _), (second_node, second_id, _)] = sides;
    let first = end.name(first_node);
    let second = end.name(second_node);
    let first_message = end.message(first_id);
    let second_message = end.message(second_id);

    let both_have_both = end.ledger.nodes.get(first_node).has_ever_delivered(second_id)
        && end.ledger.nodes.get(second_node).has_ever_delivered(first_id);
    Proof {
        sentence: format!(
            "{first} delivered {first_message} as message number {nth}, but {second} delivered {second_message}"
        ),
        cited_ops: vec![
            cite_fork_side(sides[0], format!("number {nth} at {first}; both nodes agree up to here"), end),
            cite_fork_side(sides[1], format!("number {nth} at {second} is a different message"), end),
        ],
        nodes: vec![second_node, first_node],
        messages: vec![number(first_id, end), number(second_id, end)],
        shape: if both_have_both { "swap" } else { "gap" },
        consequence_of: None,
    }
}

/// Proves that the nodes' orders form a cycle, so that no sequence fits them all.
fn cycle_proof(cycle: &[Edge], end: &HistoryEnd<'_>) -> Proof {
    let mut clauses = Vec::new();
    let mut cited_ops = Vec::new();
    for &(earlier, later, node) in cycle {
        let name = end.name(node);
        clauses.push(format!("{name} delivered {} before {}", end.message(earlier), end.message(later)));
        cited_ops.push(cite_delivery(earlier, node, format!("{} first at {name}", end.message(earlier)), end));
        cited_ops.push(cite_delivery(later, node, format!("then {}", end.message(later)), end));
    }

    Proof {
        sentence: format!("no single order fits all nodes: {}", clauses.join("; ")),
        cited_ops,
        nodes: cycle.iter().map(|(.., node)| *node).collect(),
        messages: cycle.iter().map(|(earlier, ..)| number(*earlier, end)).collect(),
        shape: "cycle",
        consequence_of: None,
    }
}

/// The delivery on one side of a fork, as an op of a witness.
fn cite_fork_side((node, id, at): ForkSide, fact: String, end: &HistoryEnd<'_>) -> CitedOp {
    match at {
        Some(at) => CitedOp::delivery(at, end.name(node), number(id, end), fact),
        None => cite_delivery(id, node, fact, end),
    }
}

/// A delivery as an op of a witness. A second pass over the history has to find its line.
fn cite_delivery(id: Id, node: Node, fact: String, end: &HistoryEnd<'_>) -> CitedOp {
    CitedOp::find(OpRef::DeliveryAt(number(id, end), node), fact)
}

/// The number by which the history names a message.
fn number(id: Id, end: &HistoryEnd<'_>) -> Message {
    end.ledger.messages.get(id).number
}
