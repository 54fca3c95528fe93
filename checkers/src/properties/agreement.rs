//! Agreement and uniform agreement.
//!
//! *Agreement*: if a correct node delivers a message, every correct node does. *Uniform agreement*: if any node, faulty or not,
//! delivers it, every correct node does. Hadzilacos and Toueg 1994; Cachin, Guerraoui and Rodrigues 2011, modules 3.2 and 3.3,
//! RB4 and URB4. If `ok` means `delivered`, an acknowledged message counts as delivered by some node. Publishers owe nothing.
//!
//! Both are judged at the `drained` line, 64 messages at a time, with one bit per node and message. A violation is a message
//! that some correct node never delivered. Some violations are marked as consequences of others:
//! - only nodes that exited by themselves lack the message;
//! - the message violates agreement, and therefore uniform agreement too;
//! - strict FIFO order is promised, and the node lacks an earlier message of the same sender.

use std::collections::BTreeMap;

use crate::ledger::bits::ones;
use crate::ledger::logs::absence::Absences;
use crate::ledger::messages::{Id, MessageFlag};
use crate::op::{Message, Node};
use crate::options::FifoGaps;
use crate::proof::{OpRef, Point, Proof};
use crate::property::{Ending, Finding, Property, listed};
use crate::tally::{Rank, Tally};

/// Which deliveries oblige the correct nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Obliges {
    /// Those at correct nodes.
    Correct,
    /// All.
    Any,
}

/// Judges agreement, uniform or not: all at the end.
struct Agreement {
    obliges: Obliges,
    /// By node, sender and first rank of a life of the sender: the earliest missing message, as the number of messages
    /// before it and its own number.
    lacking: BTreeMap<(Node, Node, u32), (u32, Message)>,
}

/// A checker of agreement.
pub fn agreement() -> Box<dyn Property> {
    Box::new(Agreement { obliges: Obliges::Correct, lacking: BTreeMap::new() })
}

/// A checker of uniform agreement.
pub fn uniform_agreement() -> Box<dyn Property> {
    Box::new(Agreement { obliges: Obliges::Any, lacking: BTreeMap::new() })
}

/// A message that some correct node lacks.
struct Missing {
    id: Id,
    /// One such node, preferably one without an earlier violation.
    node: Node,
    cause: Option<Cause>,
}

/// The earlier violation that explains why a node lacks a message.
#[derive(Clone, Copy)]
enum Cause {
    /// The node exited by itself.
    Fell,
    /// FIFO order holds it back behind this message.
    HeldBack(Message),
    /// The node has skipped this earlier message too.
    Skipped(Message),
    /// Agreement is violated by the same message.
    Agreement,
}

/// The correct receivers, and all other nodes.
struct Sides {
    correct: Vec<Node>,
    faulty: Vec<Node>,
}

impl Property for Agreement {
    fn finish(mut self: Box<Self>, end: &Ending<'_>) -> Finding {
        let sides = Sides::of(end);
        let words = end.ledger.messages.len().div_ceil(64);
        let (mut tally, mut exercised, mut unmet) = (Tally::new(), 0, Vec::new());
        let mut absences = Absences::default();
        for word in 0..words {
            let obliged = self.obliged(word, &sides, end);
            exercised += u64::from((obliged & self.at_risk(word, &sides, end) & !in_flight(word, end)).count_ones());
            let unmet_here =
                sides.correct.iter().fold(0, |unmet, node| unmet | lacked(*node, word, obliged, &mut absences, end));
            if unmet_here != 0 {
                unmet.push((word, unmet_here));
            }
        }
        let unmet = || unmet.iter().flat_map(|(word, bits)| ones(*bits).map(move |bit| Id((64 * word + bit) as u32)));
        unmet().for_each(|id| self.note_lacking(id, &sides, end));
        unmet().for_each(|id| self.add(&mut tally, id, &sides, end));
        let tally = tally.map(|missing| missing.into_proof(&sides, end));
        end.finding_of_deliveries(tally, exercised, &absences)
    }
}

impl Sides {
    fn of(end: &Ending<'_>) -> Sides {
        let correct = end.correct_receivers();
        let all = end.ledger.nodes.iter().map(|(node, _)| node);
        let faulty = all.filter(|node| correct.binary_search(node).is_err()).collect();
        Sides { correct, faulty }
    }
}

impl Agreement {
    /// Which of the 64 messages from 64 * `word` on every correct node must deliver.
    fn obliged(&self, word: usize, sides: &Sides, end: &Ending<'_>) -> u64 {
        let by_correct = delivered_by(&sides.correct, word, end);
        match self.obliges {
            Obliges::Correct => by_correct,
            Obliges::Any if end.acknowledged_for_ever() => {
                by_correct | delivered_by(&sides.faulty, word, end) | acknowledged(word, end)
            }
            Obliges::Any => by_correct | delivered_by(&sides.faulty, word, end),
        }
    }

    /// Which of them a fault could have lost: for agreement, those that met a fault; for uniform agreement, those that
    /// a faulty node delivered.
    fn at_risk(&self, word: usize, sides: &Sides, end: &Ending<'_>) -> u64 {
        match self.obliges {
            Obliges::Correct if sides.correct.len() < 2 => 0,
            Obliges::Correct => end.ledger.disturbed.word(word),
            Obliges::Any => delivered_by(&sides.faulty, word, end),
        }
    }

    /// If strict FIFO order is promised: records the nodes for which this is the earliest missing message of its
    /// sender.
    fn note_lacking(&mut self, id: Id, sides: &Sides, end: &Ending<'_>) {
        if !end.promises.contains_key("fifo-order") || end.fifo_gaps == FifoGaps::Allowed {
            return;
        }
        let Some(place) = end.ledger.place(id) else { return };
        let this = (place.after, end.ledger.messages.get(id).number);
        for node in lacking(id, sides, end) {
            let first = self.lacking.entry((node, place.sender, place.first)).or_insert(this);
            *first = this.min(*first);
        }
    }

    fn add(&self, tally: &mut Tally<Missing>, id: Id, sides: &Sides, end: &Ending<'_>) {
        let mut causes = lacking(id, sides, end).map(|node| (node, self.cause(id, node, end)));
        let first = causes.next().expect("an unmet message is lacking somewhere");
        let (node, cause) = match first.1.is_some() {
            true => causes.find(|(_, cause)| cause.is_none()).unwrap_or(first),
            false => first,
        };
        let cause = cause.or_else(|| self.implied(id, sides, end));
        let rank = if cause.is_some() { Rank::Consequence } else { Rank::First };
        let sender = end.ledger.messages.get(id).sender;
        tally.add(Some(sender), rank, id.at() as u64, || Missing { id, node, cause });
    }

    fn cause(&self, id: Id, node: Node, end: &Ending<'_>) -> Option<Cause> {
        if end.ledger.nodes.get(node).falls > 0 {
            return Some(Cause::Fell);
        }
        if self.lacking.is_empty() {
            return None;
        }
        let place = end.ledger.place(id)?;
        let (after, first) = self.lacking.get(&(node, place.sender, place.first))?;

        // A node that has delivered the sender's last message holds nothing back.
        let stream = end.ledger.stream(place.sender);
        let goes_on = stream.len().checked_sub(1).is_some_and(|last| end.ledger.nodes.get(node).ever(stream.at(last)));
        (*after < place.after).then_some(if goes_on { Cause::Skipped(*first) } else { Cause::HeldBack(*first) })
    }

    /// The cause, if this message already violates agreement, and therefore uniform agreement too.
    fn implied(&self, id: Id, sides: &Sides, end: &Ending<'_>) -> Option<Cause> {
        let agreed = |node: &Node| end.ledger.nodes.get(*node).ever(id);
        let implied = self.obliges == Obliges::Any && sides.correct.iter().any(agreed);
        implied.then_some(Cause::Agreement)
    }
}

/// The correct nodes that lack a message.
fn lacking<'a>(id: Id, sides: &'a Sides, end: &'a Ending<'_>) -> impl Iterator<Item = Node> + 'a {
    sides
        .correct
        .iter()
        .copied()
        .filter(move |node| lacked(*node, id.at() / 64, 1 << (id.at() % 64), &mut Absences::default(), end) != 0)
}

/// Which of these messages from 64 * `word` on a node owes, and has not delivered.
fn lacked(node: Node, word: usize, messages: u64, absences: &mut Absences, end: &Ending<'_>) -> u64 {
    let state = end.ledger.nodes.get(node);
    end.ledger.proven_absent(node, word, messages & !(state.word(word) | state.spared(word)), absences)
}

/// The messages from 64 * `word` on that no node owes yet.
fn in_flight(word: usize, end: &Ending<'_>) -> u64 {
    if end.ledger.logs.due.is_none() {
        return 0;
    }
    let bits = (0..64).filter(|bit| end.ledger.may_be_in_flight(Id((64 * word + bit) as u32)));
    bits.fold(0, |all, bit| all | 1 << bit)
}

fn delivered_by(nodes: &[Node], word: usize, end: &Ending<'_>) -> u64 {
    nodes.iter().fold(0, |any, node| any | end.ledger.nodes.get(*node).word(word))
}

fn acknowledged(word: usize, end: &Ending<'_>) -> u64 {
    let messages = &end.ledger.messages;
    let ids = 64 * word..messages.len().min(64 * word + 64);
    ids.filter(|at| messages.get(Id(*at as u32)).is(MessageFlag::Acknowledged))
        .fold(0, |bits, at| bits | 1 << (at % 64))
}

impl Missing {
    fn into_proof(self, sides: &Sides, end: &Ending<'_>) -> Proof {
        let entry = end.ledger.messages.get(self.id);
        let message = end.message(self.id);
        let delivered = |node: &&Node| end.ledger.nodes.get(**node).ever(self.id);
        let deliverer = sides.correct.iter().chain(&sides.faulty).find(delivered).copied();
        let others = lacking(self.id, sides, end).filter(|node| *node != self.node);
        let lacking: Vec<Node> = [self.node].into_iter().chain(others).collect();
        let names = listed(lacking.iter().map(|node| end.distinct_name(*node)).collect());
        let except = end.except_in_conflict(&lacking, self.id);
        let (who, second) = match deliverer {
            Some(node) => {
                let fate = match end.ledger.faulty(node) {
                    true if end.ledger.members.has_left(node) => ", before it left,",
                    true if !end.ledger.members.has(node) => ", while it was joining,",
                    true => ", which crashed,",
                    false => "",
                };
                let who = format!("{}{fate} delivered {message}", end.name(node));
                let sought = OpRef::DeliveryAt(entry.number, node);
                (who, Point::find(sought, "every correct node must deliver it too"))
            }
            None => {
                let sought = OpRef::Acknowledgement(entry.number);
                let point = Point::find(sought, "an acknowledged message must never be lost");
                (format!("{message} was acknowledged as delivered"), point)
            }
        };
        let name = end.name(self.node);
        let consequence_of = self.cause.map(|cause| match cause {
            Cause::Fell => format!("{name} exited by itself"),
            Cause::HeldBack(first) => format!("{name} lacks m{first}, so FIFO order holds back all later messages"),
            Cause::Skipped(first) => format!("{name} already lacks m{first} of the same sender"),
            Cause::Agreement => format!("{message} already violates agreement"),
        });
        Proof {
            sentence: format!("{who}, but {names} never did{except}"),
            points: vec![
                Point::find(OpRef::Broadcast(entry.number), format!("{message} begins here")),
                second,
                end.last_point(format!("{names} never delivered {message}")).about(end.listed_nodes(lacking.clone())),
            ],
            nodes: lacking.into_iter().chain([entry.sender]).chain(deliverer).collect(),
            messages: vec![entry.number],
            shape: "missing",
            consequence_of,
        }
    }
}
