//! Total order, in the forms that the lectures and the literature distinguish.
//!
//! - *Total order*: two correct nodes that both deliver m and m' deliver them in the same order.
//! - *Uniform total order*: any two nodes, faulty or not.
//! - *One order*: a single sequence contains every node's deliveries in order. Three nodes can break this though every two
//!   agree: m before m', m' before m'', and m'' before m.
//! - *Gap-free order*: given two nodes, the deliveries of one are a prefix of the other's. Replicas need this.
//!
//! Hadzilacos and Toueg 1994 (total order, uniform and local); Défago, Schiper and Urbán 2004; the lectures, "Total order
//! broadcast". [`crate::orders`] records the delivery orders.

mod restarts;

use crate::ledger::logs::gaps;
use crate::ledger::logs::neighbours::Step;
use crate::ledger::members::UNANNOUNCED;
use crate::ledger::messages::Id;
use crate::op::Node;
use crate::orders::merge::Edge;
use crate::orders::{ForkSide, Inversion};
use crate::proof::{OpRef, Point, Proof};
use crate::property::{Ending, Finding, Property};
use crate::tally::{Rank, Tally};

/// A checker of total order among correct nodes.
pub fn total_order() -> Box<dyn Property> {
    Box::new(Pairwise::Correct)
}

/// A checker of total order among all nodes.
pub fn uniform_total_order() -> Box<dyn Property> {
    Box::new(Pairwise::All)
}

/// A checker of one order for all nodes.
pub fn one_order() -> Box<dyn Property> {
    Box::new(OneOrder)
}

/// A checker of gap-free order.
pub fn gap_free_order() -> Box<dyn Property> {
    Box::new(GapFree)
}

/// Which nodes to compare.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pairwise {
    Correct,
    All,
}

struct OneOrder;

struct GapFree;

impl Property for Pairwise {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let counts = |node: Node| *self == Pairwise::All || !end.ledger.faulty(node);
        let mut tally = Tally::new();
        for inversion in end.orders.inversions() {
            let (p, q) = inversion.nodes;
            let known = *self == Pairwise::All && !end.ledger.faulty(p) && !end.ledger.faulty(q);
            let (rank, already) = match known {
                true => (Rank::Consequence, Some("total order")),
                false => (Rank::First, None),
            };
            if counts(p) && counts(q) {
                tally.add(None, rank, inversion.at.index, || inverted(inversion, already, end));
            }
        }
        of_pairs(tally, end)
    }
}

impl Property for OneOrder {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let mut tally = Tally::new();
        let first = end.orders.inversions().iter().min_by_key(|inversion| inversion.at.index);
        if let Some(inversion) = first {
            let already = Some("uniform total order");
            tally.add(None, Rank::Consequence, inversion.at.index, || inverted(inversion, already, end));
        } else if let Some(cycle) = end.orders.circle(end.ledger.messages.len()) {
            tally.add(None, Rank::First, end.last.index, || circular(&cycle, end));
        }
        of_pairs(tally, end)
    }
}

impl Property for GapFree {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let mut tally = Tally::new();
        if let Some((position, there)) = end.orders.fork()
            && let Some((first, others)) = there.split_first()
        {
            for other in others {
                let order = other.2.or(first.2).map_or(end.last.index, |at| at.index);
                tally.add(None, Rank::First, order, || forked(position, [*first, *other], end));
            }
        } else if end.orders.are_partial() || end.ledger.nodes.iter().any(|(_, state)| state.owes_from.is_some()) {
            // A node that joined without a past, or whose log lacks lines, has no positions to compare, but it has an order.
            return restarts::with_skips(with_neighbours(Box::new(OneOrder).finish(end), end), end);
        }
        Finding::of_safety(tally, end.orders.exercised())
    }
}

/// Adds what logs with gaps show about skipped messages.
fn with_neighbours(mut finding: Finding, end: &Ending<'_>) -> Finding {
    let logs = &end.ledger.logs;
    if logs.gaps.is_empty() {
        return finding;
    }
    if let Some(steps) = logs.neighbours.fork.filter(|_| finding.tally.count(|_| true) == 0) {
        finding.tally.add(None, Rank::First, end.last.index, || parted(steps, end));
    }
    let unseen = logs.neighbours.presumed().filter(|(node, id)| !end.ledger.nodes.get(*node).ever(*id));
    finding.or_unknown(gaps::unproven(unseen.count() as u64, "skipped deliveries"))
}

/// A message has different neighbours at two nodes.
fn parted(steps: [Step; 2], end: &Ending<'_>) -> Proof {
    let number = |id: Id| end.ledger.messages.get(id).number;
    let place = |step: &Step| step.from.map_or("first".to_owned(), |from| format!("right after {}", end.message(from)));
    let [one, other] =
        steps.map(|step| format!("{} delivered {} {}", end.name(step.node), end.message(step.to), place(&step)));
    let (mut points, mut messages) = (Vec::new(), Vec::new());
    for step in &steps {
        let before = step.from.map(|from| (from, "no line is missing after this one".to_owned()));
        for (id, fact) in before.into_iter().chain([(step.to, format!("it comes {}", place(step)))]) {
            points.push(Point::find(OpRef::DeliveryAt(number(id), step.node), fact));
            messages.extend(Some(number(id)).filter(|message| !messages.contains(message)));
        }
    }
    let (sentence, nodes) = (format!("{one}, but {other}"), vec![steps[1].node, steps[0].node]);
    Proof { sentence, points, nodes, messages, shape: "gap", consequence_of: None }
}

/// The finding of a checker that compares pairs of nodes.
fn of_pairs(tally: Tally<Proof>, end: &Ending<'_>) -> Finding {
    let unknown = end.orders.has_forgotten.then(|| UNANNOUNCED.to_owned());
    Finding::of_safety(tally, end.orders.exercised()).or_unknown(unknown).noting([end.ledger.logs.left_out()])
}

/// `p` delivered `early` before `late`, and `q` did the opposite. `already` is a weaker property that this violates too.
fn inverted(inversion: &Inversion, already: Option<&str>, end: &Ending<'_>) -> Proof {
    let Inversion { nodes: (p, q), early, late, .. } = *inversion;
    let (m, m2) = (end.message(early), end.message(late));
    let number = |id: Id| end.ledger.messages.get(id).number;
    let step = |id: Id, node: Node, fact: String| Point::find(OpRef::DeliveryAt(number(id), node), fact);
    let (name_p, name_q) = (end.name(p), end.name(q));
    Proof {
        sentence: format!("{name_p} delivered {m} before {m2}, but {name_q} delivered {m2} before {m}"),
        points: vec![
            step(early, p, format!("{m} comes first at {name_p}")),
            step(late, p, format!("then {m2}")),
            step(late, q, format!("{m2} comes first at {name_q}")),
            step(early, q, format!("then {m}: the opposite order")),
        ],
        nodes: vec![q, p],
        messages: vec![number(early), number(late)],
        shape: "inversion",
        consequence_of: already.map(|weaker| format!("{m} and {m2} already violate {weaker}")),
    }
}

/// Two nodes deliver different messages at one position.
fn forked(position: u32, there: [ForkSide; 2], end: &Ending<'_>) -> Proof {
    let number = |id: Id| end.ledger.messages.get(id).number;
    let nth = position + 1;
    let [(p, m, _), (q, m2, _)] = there;
    let (name_p, name_q) = (end.name(p), end.name(q));
    let point = |(node, id, at): ForkSide, fact: String| match at {
        Some(at) => Point::delivery(at, end.name(node), number(id), fact),
        None => Point::find(OpRef::DeliveryAt(number(id), node), fact),
    };
    let (m_name, m2_name) = (end.message(m), end.message(m2));
    let lacks = |node: Node, id: Id| !end.ledger.nodes.get(node).ever(id);
    let shape = if lacks(p, m2) || lacks(q, m) { "gap" } else { "swap" };
    Proof {
        sentence: format!("{name_p} delivered {m_name} as message number {nth}, but {name_q} delivered {m2_name}"),
        points: vec![
            point(there[0], format!("number {nth} at {name_p}; both nodes agree up to here")),
            point(there[1], format!("number {nth} at {name_q} is a different message")),
        ],
        nodes: vec![q, p],
        messages: vec![number(m), number(m2)],
        shape,
        consequence_of: None,
    }
}

fn circular(cycle: &[Edge], end: &Ending<'_>) -> Proof {
    let number = |id: Id| end.ledger.messages.get(id).number;
    let parts: Vec<String> = cycle
        .iter()
        .map(|(m, m2, node)| format!("{} delivered {} before {}", end.name(*node), end.message(*m), end.message(*m2)))
        .collect();
    let points = cycle.iter().flat_map(|(m, m2, node)| {
        let name = end.name(*node);
        [
            Point::find(OpRef::DeliveryAt(number(*m), *node), format!("{} first at {name}", end.message(*m))),
            Point::find(OpRef::DeliveryAt(number(*m2), *node), format!("then {}", end.message(*m2))),
        ]
    });
    Proof {
        sentence: format!("no single order fits all nodes: {}", parts.join("; ")),
        points: points.collect(),
        nodes: cycle.iter().map(|(.., node)| *node).collect(),
        messages: cycle.iter().map(|(m, ..)| number(*m)).collect(),
        shape: "cycle",
        consequence_of: None,
    }
}
