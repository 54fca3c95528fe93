//! Agreement and uniform agreement.
//!
//! Under agreement, if a correct node delivers a message, every correct node does. Under uniform agreement, the same
//! follows if any node delivers it, faulty or not. Hadzilacos and Toueg 1994; Cachin, Guerraoui and Rodrigues 2011,
//! modules 3.2 and 3.3, RB4 and URB4. If the system's `ok` promises delivery, an acknowledged message counts as
//! delivered by some node. Nodes that only send owe no deliveries.
//!
//! Both are judged at the end, once the healed system has had time to settle. A violation is a message
//! that some correct node never delivered. Some violations are marked as consequences of others:
//! - only nodes that exited by themselves lack the message;
//! - the message violates agreement, and therefore uniform agreement too;
//! - strict FIFO order is promised, and the node lacks an earlier message of the same sender.
//!
//! Sets of messages are bit sets, processed one `u64` at a time: bit b of word w is the message with id 64 * w + b. If
//! deliveries are read from log files, lines may be missing. A message then counts as undelivered only if that is
//! proven; [`Absences`] counts the other cases.

use std::collections::BTreeMap;

use crate::ledger::bits::ones;
use crate::ledger::logs::absence::Absences;
use crate::ledger::messages::Id;
use crate::op::{Message, Node};
use crate::options::FifoGaps;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, Property, listed};
use crate::tally::{Tally, ViolationKind};

/// Whose deliveries every correct node has to match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    /// Deliveries at correct nodes: plain agreement.
    CorrectNodes,
    /// Deliveries at any node: uniform agreement.
    AllNodes,
}

/// Checks agreement or uniform agreement, at the end of the history.
struct Agreement {
    scope: Scope,
    /// The earliest message that each node lacks from each incarnation of a sender. The key is the node, the sender,
    /// and where that incarnation's messages begin in the sender's order.
    first_missing: BTreeMap<(Node, Node, u32), FirstMissing>,
}

/// A missing message, ordered by its place among its sender's messages.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct FirstMissing {
    /// How many messages of the sender precede this one.
    predecessors: u32,
    /// The number by which the history names the message.
    number: Message,
}

/// A checker of agreement.
pub(crate) fn agreement() -> Box<dyn Property> {
    Box::new(Agreement { scope: Scope::CorrectNodes, first_missing: BTreeMap::new() })
}

/// A checker of uniform agreement.
pub(crate) fn uniform_agreement() -> Box<dyn Property> {
    Box::new(Agreement { scope: Scope::AllNodes, first_missing: BTreeMap::new() })
}

/// A message that some correct node lacks.
struct Missing {
    id: Id,
    /// A node that lacks the message, preferably one without an earlier violation.
    node: Node,
    /// The earlier violation that explains the loss at `node`, if any.
    cause: Option<Cause>,
}

/// The earlier violation that explains why a node lacks a message.
#[derive(Clone, Copy)]
enum Cause {
    /// The node exited by itself.
    Exited,
    /// FIFO order holds the missing message back behind this earlier one.
    HeldBack(Message),
    /// The node has skipped this earlier message too.
    Skipped(Message),
    /// Agreement is violated by the same message.
    Agreement,
}

/// The correct receivers, and all other nodes.
struct NodeSets {
    correct: Vec<Node>,
    others: Vec<Node>,
    /// How many receivers the correct nodes are, if a consumer group counts as one.
    receiver_count: usize,
}

impl Property for Agreement {
    fn finish(mut self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let nodes = NodeSets::new(end);
        let words = end.ledger.messages.len().div_ceil(64);
        let mut absences = Absences::default();
        let mut exercised = 0;

        // Find the messages that all correct nodes owe and some lack.
        let mut missing_by_word = Vec::new();
        for word in 0..words {
            let owed = self.owed_messages(word, &nodes, end);
            // A message tests the property only if a fault could have lost it, and it had time to arrive.
            let tested = owed & self.messages_at_risk(word, &nodes, end) & !in_flight(word, end);
            exercised += u64::from(tested.count_ones());

            let mut missing = 0;
            for node in &nodes.correct {
                missing |= provably_missing(*node, word, owed, &mut absences, end);
            }
            if missing != 0 {
                missing_by_word.push((word, missing));
            }
        }

        // Two passes, because a sender's earliest missing message explains the others, whatever their ids.
        for id in message_ids(&missing_by_word) {
            self.record_first_missing(id, &nodes, end);
        }
        let mut tally = Tally::new();
        for id in message_ids(&missing_by_word) {
            self.report(&mut tally, id, &nodes, end);
        }

        let tally = tally.map(|missing| missing.into_proof(&nodes, end));
        end.finding_of_deliveries(tally, exercised, &absences)
    }
}

impl NodeSets {
    fn new(end: &HistoryEnd<'_>) -> NodeSets {
        let correct = end.correct_receivers();
        let all = end.ledger.nodes.iter().map(|(node, _)| node);
        let others = all.filter(|node| correct.binary_search(node).is_err()).collect();
        NodeSets { receiver_count: end.ledger.consumers.count_receivers(&correct), correct, others }
    }
}

impl Agreement {
    /// The messages of a word that every correct node must deliver.
    fn owed_messages(&self, word: usize, nodes: &NodeSets, end: &HistoryEnd<'_>) -> u64 {
        let by_correct = delivered_by(&nodes.correct, word, end);
        match self.scope {
            // If restarts wipe a node's state, a delivery obliges the others only if its node has kept it.
            Scope::CorrectNodes if end.ledger.volatile_state.is_some() => {
                let is_kept = |id: Id| nodes.correct.iter().any(|node| end.ledger.binds_others(*node, id, u64::MAX));
                ones(by_correct)
                    .filter(|bit| is_kept(Id((64 * word + bit) as u32)))
                    .fold(0, |bits, bit| bits | 1 << bit)
            }
            Scope::CorrectNodes => by_correct,
            Scope::AllNodes => by_correct | delivered_by(&nodes.others, word, end) | acknowledged(word, end),
        }
    }

    /// The messages of a word that a fault could have lost: for agreement, those that met a fault; for uniform
    /// agreement, those that a faulty node delivered.
    fn messages_at_risk(&self, word: usize, nodes: &NodeSets, end: &HistoryEnd<'_>) -> u64 {
        match self.scope {
            Scope::CorrectNodes if nodes.receiver_count < 2 => 0,
            Scope::CorrectNodes => end.ledger.disturbed.word(word),
            Scope::AllNodes => delivered_by(&nodes.others, word, end),
        }
    }

    /// If strict FIFO order is promised: records the nodes for which this is the earliest missing message of its
    /// sender.
    fn record_first_missing(&mut self, id: Id, nodes: &NodeSets, end: &HistoryEnd<'_>) {
        if !end.promises.contains_key("fifo-order") || end.fifo_gaps == FifoGaps::Allowed {
            return;
        }
        let Some(position) = end.ledger.position(id) else { return };

        // `position.after` counts the sender's earlier messages, and `position.first` those of its earlier
        // incarnations.
        let candidate = FirstMissing { predecessors: position.after, number: end.ledger.messages.get(id).number };
        for node in nodes_lacking(id, nodes, end) {
            let first = self.first_missing.entry((node, position.sender, position.first)).or_insert(candidate);
            *first = candidate.min(*first);
        }
    }

    /// Adds the violation for a message that some correct node lacks.
    fn report(&self, tally: &mut Tally<Missing>, id: Id, nodes: &NodeSets, end: &HistoryEnd<'_>) {
        // Prefer to blame a node at which no earlier violation explains the loss.
        let mut causes = nodes_lacking(id, nodes, end).map(|node| (node, self.cause(id, node, end)));
        let first = causes.next().expect("an unmet message is lacking somewhere");
        let (node, cause) = match first {
            (_, None) => first,
            (_, Some(_)) => causes.find(|(_, cause)| cause.is_none()).unwrap_or(first),
        };

        let cause = cause.or_else(|| self.implied_by_agreement(id, nodes, end));
        let rank = if cause.is_some() { ViolationKind::Consequence } else { ViolationKind::Independent };
        let sender = end.ledger.messages.get(id).sender;
        tally.add(Some(sender), rank, id.at() as u64, || Missing { id, node, cause });
    }

    /// The earlier violation that explains why `node` lacks a message, if any.
    fn cause(&self, id: Id, node: Node, end: &HistoryEnd<'_>) -> Option<Cause> {
        let unprovoked_exits = end.ledger.nodes.get(node).unprovoked_exits;
        if unprovoked_exits > 0 {
            return Some(Cause::Exited);
        }

        // Under strict FIFO order, an earlier missing message of the same sender explains this one.
        if self.first_missing.is_empty() {
            return None;
        }
        let position = end.ledger.position(id)?;
        let first = self.first_missing.get(&(node, position.sender, position.first))?;
        if first.predecessors >= position.after {
            return None;
        }

        // A node that has delivered the sender's last message holds nothing back.
        let stream = end.ledger.stream(position.sender);
        let has_last = stream
            .len()
            .checked_sub(1)
            .is_some_and(|last| end.ledger.nodes.get(node).has_ever_delivered(stream.at(last)));
        Some(if has_last { Cause::Skipped(first.number) } else { Cause::HeldBack(first.number) })
    }

    /// The cause, if this message already violates agreement, and therefore uniform agreement too.
    fn implied_by_agreement(&self, id: Id, nodes: &NodeSets, end: &HistoryEnd<'_>) -> Option<Cause> {
        let is_implied = self.scope == Scope::AllNodes
            && nodes.correct.iter().any(|node| end.ledger.nodes.get(*node).has_ever_delivered(id));
        is_implied.then_some(Cause::Agreement)
    }
}

/// The correct nodes that lack a message.
fn nodes_lacking<'a>(id: Id, nodes: &'a NodeSets, end: &'a HistoryEnd<'_>) -> impl Iterator<Item = Node> + 'a {
    let word = id.at() / 64;
    let bit = 1 << (id.at() % 64);
    nodes
        .correct
        .iter()
        .copied()
        .filter(move |node| provably_missing(*node, word, bit, &mut Absences::default(), end) != 0)
}

/// The subset of a word's `messages` that a node provably never delivered. Unproven cases are counted in `absences`.
fn provably_missing(node: Node, word: usize, messages: u64, absences: &mut Absences, end: &HistoryEnd<'_>) -> u64 {
    let node_state = end.ledger.nodes.get(node);
    let delivered = end.ledger.consumers.peers(node).fold(0, |any, peer| any | end.ledger.nodes.get(peer).word(word));
    let sent_before_joining = node_state.not_owed_mask(word);
    end.ledger.proven_absent(node, word, messages & !(delivered | sent_before_joining), absences)
}

/// The messages of a word that may still have been on their way when the run ended.
fn in_flight(word: usize, end: &HistoryEnd<'_>) -> u64 {
    let all_had_time_to_arrive = end.ledger.logs.due.is_none();
    if all_had_time_to_arrive {
        return 0;
    }
    let bits = (0..64).filter(|bit| end.ledger.may_be_in_flight(Id((64 * word + bit) as u32)));
    bits.fold(0, |all, bit| all | 1 << bit)
}

/// The messages of a word that any of these nodes delivered.
fn delivered_by(nodes: &[Node], word: usize, end: &HistoryEnd<'_>) -> u64 {
    nodes.iter().fold(0, |any, node| any | end.ledger.nodes.get(*node).word(word))
}

/// The messages of a word whose acknowledgement promises their delivery.
fn acknowledged(word: usize, end: &HistoryEnd<'_>) -> u64 {
    let messages = &end.ledger.messages;
    let ids = 64 * word..messages.len().min(64 * word + 64);
    ids.filter(|at| end.is_acknowledged_for_ever(Id(*at as u32))).fold(0, |bits, at| bits | 1 << (at % 64))
}

impl Missing {
    /// Builds the witness of the missing message.
    fn into_proof(self, nodes: &NodeSets, end: &HistoryEnd<'_>) -> Proof {
        let entry = end.ledger.messages.get(self.id);
        let message = end.message(self.id);
        let deliverers = nodes
            .correct
            .iter()
            .chain(&nodes.others)
            .filter(|node| end.ledger.nodes.get(**node).has_ever_delivered(self.id));

        // Prefer a deliverer whose delivery obliges the others.
        let deliverer = deliverers.copied().min_by_key(|node| !end.ledger.binds_others(*node, self.id, u64::MAX));

        // The blamed node is named first.
        let others = nodes_lacking(self.id, nodes, end).filter(|node| *node != self.node);
        let lacking: Vec<Node> = [self.node].into_iter().chain(others).collect();
        let names = listed(lacking.iter().map(|node| end.distinct_name(*node)).collect());
        let conflict_caveat = end.except_in_conflict(&lacking, self.id);
        let (obligation, obligation_op) = describe_obligation(self.id, deliverer, end);

        let name = end.name(self.node);
        let consequence_of = self.cause.map(|cause| match cause {
            Cause::Exited => format!("{name} exited by itself"),
            Cause::HeldBack(first) => format!("{name} lacks m{first}, so FIFO order holds back all later messages"),
            Cause::Skipped(first) => format!("{name} already lacks m{first} of the same sender"),
            Cause::Agreement => format!("{message} already violates agreement"),
        });

        Proof {
            sentence: format!("{obligation}, but {names} never did{conflict_caveat}"),
            cited_ops: vec![
                CitedOp::find(OpRef::Broadcast(entry.number), format!("{message} begins here")),
                obligation_op,
                end.cite_end(format!("{names} never delivered {message}")).about(end.listed_nodes(lacking.clone())),
            ],
            nodes: lacking.into_iter().chain([entry.sender]).chain(deliverer).collect(),
            messages: vec![entry.number],
            shape: "missing",
            consequence_of,
        }
    }
}

/// Why all correct nodes owe a message, as a clause and an op of the witness: a node delivered it, or else it was
/// acknowledged.
fn describe_obligation(id: Id, deliverer: Option<Node>, end: &HistoryEnd<'_>) -> (String, CitedOp) {
    let number = end.ledger.messages.get(id).number;
    let message = end.message(id);
    let Some(node) = deliverer else {
        let logged = end.ledger.logs.sends.acknowledgement(id).map(|at| OpRef::Line(at.index));
        let cited_op = CitedOp::find(
            logged.unwrap_or(OpRef::Acknowledgement(number)),
            "an acknowledged message must never be lost",
        );
        return (format!("{message} was acknowledged as delivered"), cited_op);
    };

    let aside = if !end.ledger.faulty(node) {
        ""
    } else if end.ledger.members.has_left(node) {
        ", before it left,"
    } else if !end.ledger.members.has(node) {
        ", while it was joining,"
    } else {
        ", which crashed,"
    };
    let cited_op = CitedOp::find(OpRef::DeliveryAt(number, node), "every correct node must deliver it too");
    (format!("{}{aside} delivered {message}", end.name(node)), cited_op)
}

/// The messages in a list of words, each given by its index and its bits.
fn message_ids(words: &[(usize, u64)]) -> impl Iterator<Item = Id> {
    words.iter().flat_map(|(word, bits)| ones(*bits).map(move |bit| Id((64 * word + bit) as u32)))
}
