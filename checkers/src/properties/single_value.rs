//! Consensus on a single value: agreement, integrity, validity and termination.
//!
//! A broadcast request is a proposal, and a delivery is a decision. Cachin, Guerraoui and Rodrigues 2011, modules 5.1
//! and 5.2 (uniform consensus); the lectures, "Consensus". Most systems broadcast many messages, so these are judged
//! only if they are promised.
//!
//! - Agreement: no two nodes decide differently, faulty or not.
//! - Integrity: no node decides twice. It may report the same decision again after a restart.
//! - Validity: every decided value was proposed.
//! - Termination: if a correct node has proposed, every correct node decides.

use crate::ledger::Ledger;
use crate::ledger::messages::{Id, MessageFlag};
use crate::op::Node;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, Property, SpuriousDelivery};
use crate::tally::{Tally, ViolationKind};

/// The decisions of each node, in the order of the message numbers.
fn decisions(ledger: &Ledger) -> Vec<(Node, Vec<Id>)> {
    let mut ids: Vec<Id> = ledger.messages.iter().map(|(id, _)| id).collect();
    ids.sort_by_key(|id| ledger.messages.get(*id).number);

    let mut decisions = Vec::new();
    for (node, state) in ledger.nodes.iter() {
        let decided: Vec<Id> = ids.iter().copied().filter(|id| state.has_ever_delivered(*id)).collect();
        if !decided.is_empty() {
            decisions.push((node, decided));
        }
    }
    decisions
}

/// Runs a checker if its property is promised; otherwise the result is unknown.
fn where_promised(name: &str, end: &HistoryEnd<'_>, find: impl FnOnce() -> Finding) -> Finding {
    if end.promises.contains_key(name) {
        return find();
    }
    let unknown = Some("this system does not promise consensus on a single value".to_owned());
    Finding::empty().unknown_if_held(unknown)
}

fn cite_decision(node: Node, id: Id, fact: &str, end: &HistoryEnd<'_>) -> CitedOp {
    CitedOp::find(OpRef::DeliveryAt(end.ledger.messages.get(id).number, node), fact)
}

/// Checks agreement, at the end of the history.
struct Agreement;

/// A checker of the agreement of consensus.
pub(crate) fn agreement() -> Box<dyn Property> {
    Box::new(Agreement)
}

impl Property for Agreement {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        where_promised("consensus-agreement", end, || {
            let mut tally = Tally::new();
            let decisions = decisions(end.ledger);
            let Some(((first_node, decided), others)) = decisions.split_first() else {
                return Finding::of_safety(tally, 0);
            };

            // Compare every other node with the first decision of the first node.
            for (node, other_decisions) in others {
                if let Some(other) = other_decisions.iter().find(|id| **id != decided[0]) {
                    let order = u64::from(node.0);
                    tally.add(None, ViolationKind::Independent, order, || {
                        two_decisions_proof([(*first_node, decided[0]), (*node, *other)], end)
                    });
                }
            }
            Finding::of_safety(tally, others.len() as u64)
        })
    }
}

fn two_decisions_proof([(first, one), (second, another)]: [(Node, Id); 2], end: &HistoryEnd<'_>) -> Proof {
    let number = |id: Id| end.ledger.messages.get(id).number;
    Proof {
        sentence: format!(
            "{} decided {}, but {} decided {}",
            end.name(first),
            end.message(one),
            end.name(second),
            end.message(another)
        ),
        cited_ops: vec![
            cite_decision(first, one, "a decision", end),
            cite_decision(second, another, "a different decision", end),
        ],
        nodes: vec![second, first],
        messages: vec![number(one), number(another)],
        shape: "two-decisions",
        consequence_of: None,
    }
}

/// Checks integrity, at the end of the history.
struct Integrity;

/// A checker of the integrity of consensus.
pub(crate) fn integrity() -> Box<dyn Property> {
    Box::new(Integrity)
}

impl Property for Integrity {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        where_promised("consensus-integrity", end, || {
            let mut tally = Tally::new();
            let decisions = decisions(end.ledger);
            for (node, decided) in decisions.iter().filter(|(_, decided)| decided.len() > 1) {
                tally.add(None, ViolationKind::Independent, u64::from(node.0), || {
                    decided_twice_proof(*node, [decided[0], decided[1]], end)
                });
            }
            Finding::of_safety(tally, decisions.len() as u64)
        })
    }
}

fn decided_twice_proof(node: Node, [one, another]: [Id; 2], end: &HistoryEnd<'_>) -> Proof {
    let number = |id: Id| end.ledger.messages.get(id).number;
    Proof {
        sentence: format!("{} decided twice: {} and {}", end.name(node), end.message(one), end.message(another)),
        cited_ops: vec![
            cite_decision(node, one, "a decision", end),
            cite_decision(node, another, "a different decision", end),
        ],
        nodes: vec![node],
        messages: vec![number(one), number(another)],
        shape: "decides-twice",
        consequence_of: None,
    }
}

/// Checks validity.
struct Validity {
    tally: Tally<SpuriousDelivery>,
}

/// A checker of the validity of consensus.
pub(crate) fn validity() -> Box<dyn Property> {
    Box::new(Validity { tally: Tally::new() })
}

impl Property for Validity {
    fn wants_spurious_deliveries(&self) -> bool {
        true
    }

    fn delivered_spurious(&mut self, spurious: &SpuriousDelivery) {
        self.tally.add(None, ViolationKind::Independent, spurious.at.index, || *spurious);
    }

    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        where_promised("consensus-validity", end, || {
            Finding::of_safety(self.tally.map(|spurious| unproposed_proof(&spurious, end)), end.deliveries)
        })
    }
}

fn unproposed_proof(&SpuriousDelivery { node, message, at }: &SpuriousDelivery, end: &HistoryEnd<'_>) -> Proof {
    let name = end.name(node);
    Proof {
        sentence: format!("{name} decided m{message}, which nobody proposed"),
        cited_ops: vec![CitedOp::delivery(at, name, message, "nobody proposed it")],
        nodes: vec![node],
        messages: vec![message],
        shape: "unproposed",
        consequence_of: None,
    }
}

/// Checks termination, at the end of the history.
struct Termination;

/// A checker of termination.
pub(crate) fn termination() -> Box<dyn Property> {
    Box::new(Termination)
}

impl Property for Termination {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        where_promised("termination", end, || {
            let mut tally = Tally::new();
            let correct = end.correct();
            let proposed = end.ledger.messages.iter().filter(|(_, entry)| {
                (entry.is(MessageFlag::Broadcast) || entry.is(MessageFlag::Acknowledged))
                    && correct.contains(&entry.sender)
            });
            let Some((proposal, _)) = proposed.min_by_key(|(_, entry)| entry.number) else {
                return end.finding_of_liveness(tally, 0);
            };

            let decided: Vec<Node> = decisions(end.ledger).into_iter().map(|(node, _)| node).collect();
            for node in correct.iter().filter(|node| !decided.contains(node)) {
                tally.add(None, ViolationKind::Independent, u64::from(node.0), || {
                    no_decision_proof(*node, proposal, end)
                });
            }
            end.finding_of_liveness(tally, correct.len() as u64)
        })
    }
}

fn no_decision_proof(node: Node, proposal: Id, end: &HistoryEnd<'_>) -> Proof {
    let name = end.distinct_name(node);
    let entry = end.ledger.messages.get(proposal);
    let fact = format!("{name} has not decided, and never will");
    Proof {
        sentence: format!("{name} never decided, though {} proposed {}", end.name(entry.sender), end.message(proposal)),
        cited_ops: vec![
            CitedOp::find(OpRef::Broadcast(entry.number), "a node that stays up proposes a value"),
            end.cite_end(fact),
        ],
        nodes: vec![node],
        messages: vec![entry.number],
        shape: "undecided",
        consequence_of: None,
    }
}
