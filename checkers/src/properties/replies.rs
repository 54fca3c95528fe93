//! Replies that a node gives without its peers: the first two exercises of Maelstrom's course.
//!
//! - An echo returns exactly the text of its request.
//! - Every generated id is unique, across all nodes, clients and crashes.

use crate::ledger::answers::{RecordedReply, RepeatedId, WrongEcho};
use crate::proof::{CitedOp, Proof};
use crate::property::{Finding, HistoryEnd, Property};
use crate::tally::{Tally, ViolationKind};

/// Checks echoes.
struct Echoes;

/// Checks unique ids.
struct Ids;

/// A checker of echoes.
pub(crate) fn echoes() -> Box<dyn Property> {
    Box::new(Echoes)
}

/// A checker of ids.
pub(crate) fn ids() -> Box<dyn Property> {
    Box::new(Ids)
}

impl Property for Echoes {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let mut tally = Tally::new();
        for wrong in &end.ledger.answers.wrong_echoes {
            tally.add(None, ViolationKind::Independent, wrong.answer.at.index, || wrong_echo_proof(wrong, end));
        }
        Finding::of_safety(tally, end.ledger.answers.echoes)
    }
}

impl Property for Ids {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let mut tally = Tally::new();
        for repeated in &end.ledger.answers.repeated_ids {
            tally.add(None, ViolationKind::Independent, repeated.again.at.index, || repeated_id_proof(repeated, end));
        }

        // The first id has nothing to collide with.
        Finding::of_safety(tally, end.ledger.answers.ids.saturating_sub(1))
    }
}

fn wrong_echo_proof(wrong: &WrongEcho, end: &HistoryEnd<'_>) -> Proof {
    let WrongEcho { asked, sent, answer, received } = wrong;
    let client = format!("client {}", answer.client);
    let node = end.name(answer.node);
    let cited_ops = vec![
        CitedOp::known(*asked, &client, format!("asks {node} to echo {sent}"), "the reply must be the same"),
        CitedOp::known(answer.at, &client, format!("gets {received} from {node}"), "the reply is different"),
    ];
    let sentence = format!("{node} echoed {sent} as {received}");
    let nodes = vec![answer.node];
    Proof { sentence, cited_ops, nodes, messages: Vec::new(), shape: "wrong-echo", consequence_of: None }
}

fn repeated_id_proof(repeated: &RepeatedId, end: &HistoryEnd<'_>) -> Proof {
    let RepeatedId { id, first, again } = repeated;
    let cited_op = |answer: &RecordedReply, fact: &str| {
        let what = format!("gets the id {id} from {}", end.name(answer.node));
        CitedOp::known(answer.at, &format!("client {}", answer.client), what, fact)
    };
    let cited_ops = vec![cited_op(first, "the id is taken now"), cited_op(again, "the id was already taken")];

    let first_node = end.name(first.node);
    let second_node = end.name(again.node);
    let sentence = match first.node == again.node {
        true => format!("{first_node} gave the id {id} twice"),
        false => format!("{first_node} and {second_node} both gave the id {id}"),
    };
    let mut nodes = vec![again.node, first.node];
    nodes.dedup();
    Proof { sentence, cited_ops, nodes, messages: Vec::new(), shape: "repeated-id", consequence_of: None }
}
