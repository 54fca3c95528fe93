//! Explains an isolation anomaly: shows the few transactions that prove it, each with one sentence.
//!
//! The transactions of a cycle come first, in its order, each with the edge to the next one. After them come those that
//! the edges rely on, such as a read that shows the order of two appends.
//!
//! The submodules build an [`Explanation`], which then becomes a [`Proof`] for the verdict.

mod cases;
mod cycle;
mod direct;
mod edge_ops;

pub(super) use cycle::of_cycle;
pub(super) use direct::of_anomaly;

use std::collections::BTreeSet;

use super::versions::Versions;
use crate::ledger::transactions::micro_ops::Scalar;
use crate::ledger::transactions::{Access, Transaction};
use crate::op::{Kind, Names, Node};
use crate::proof::{CitedOp, Proof};
use crate::text::shortened;
use crate::verdict::Bar;

/// How many micro-operations of a transaction are shown, and how many elements of a list.
const OPS_SHOWN: usize = 6;
const ELEMENTS_SHOWN: usize = 6;

/// An anomaly in words.
#[derive(Debug)]
pub(crate) struct Explanation {
    /// The name of the anomaly, such as `G1c`.
    pub shape: &'static str,
    /// The anomaly in one sentence.
    sentence: String,
    participants: Vec<Participant>,
}

/// A transaction in a witness.
#[derive(Debug)]
struct Participant {
    /// The transaction's number in the history.
    number: u32,
    transaction: Transaction,
    /// The transaction's name and its micro-operations.
    summary: String,
    /// What the transaction shows, for the note beside it.
    fact: String,
    role: Role,
}

/// Why a transaction is in a witness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// The transaction is part of the anomaly.
    Involved,
    /// The transaction is part of the anomaly, and it read what it should not have.
    WrongRead,
    /// The transaction only shows something about the others.
    Evidence,
}

/// Builds an [`Explanation`]. Transactions are called T1, T2, ... in the order in which they are added.
struct ExplanationBuilder<'a> {
    versions: &'a Versions<'a>,
    participants: Vec<Participant>,
    /// The micro-operations that the sentences mention.
    mentioned_ops: Vec<u32>,
}

impl Explanation {
    /// How many transactions are involved, and how many are shown in all.
    pub(crate) fn size(&self) -> (usize, usize) {
        (self.involved().count(), self.participants.len())
    }

    /// Whether the same transactions are involved in another explanation.
    pub(crate) fn involves_the_same(&self, other: &Explanation) -> bool {
        let [ours, theirs] = [self, other]
            .map(|explanation| BTreeSet::from_iter(explanation.involved().map(|participant| participant.number)));
        ours == theirs
    }

    /// The transactions that are part of the anomaly.
    fn involved(&self) -> impl Iterator<Item = &Participant> {
        self.participants.iter().filter(|participant| participant.role != Role::Evidence)
    }

    /// Converts the explanation into a witness.
    pub(crate) fn proof(&self, names: &Names) -> Proof {
        // The node that served a wrong read comes first.
        let mut involved: Vec<&Participant> = self.involved().collect();
        involved.sort_by_key(|participant| participant.role != Role::WrongRead);
        let mut nodes: Vec<Node> = Vec::new();
        for node in involved.iter().map(|participant| participant.transaction.node) {
            if node != Node::UNNAMED && !nodes.contains(&node) {
                nodes.push(node);
            }
        }

        let sentence = self.sentence.clone();
        let cited_ops = self
            .participants
            .iter()
            .enumerate()
            .map(|(index, participant)| participant.cited_op(index, names))
            .collect();
        Proof { sentence, cited_ops, nodes, messages: Vec::new(), shape: self.shape, consequence_of: None }
    }
}

impl Participant {
    /// The transaction as op number `index` of a witness. Unless it is only evidence, it gets an interval in the
    /// diagram.
    fn cited_op(&self, index: usize, names: &Names) -> CitedOp {
        let Transaction { called, ended, client, node, outcome, .. } = self.transaction;
        let cited_op = CitedOp::known(ended, &format!("client {client}"), self.summary.clone(), self.fact.clone());
        if self.role == Role::Evidence {
            return cited_op;
        }

        // The two lines are the same if the history lacks the invocation or the completion.
        let mut lines = vec![called.index, ended.index];
        lines.dedup();
        cited_op.with_bar(Bar {
            client,
            node: names.name(node).to_owned(),
            what: name(index),
            begin_ns: called.time,
            end_ns: (outcome != Kind::Info).then_some(ended.time),
            lines,
            is_wrong: self.role == Role::WrongRead,
        })
    }
}

/// The name of the transaction at this position of a witness.
pub(super) fn name(index: usize) -> String {
    format!("T{}", index + 1)
}

impl<'a> ExplanationBuilder<'a> {
    fn new(versions: &'a Versions<'a>) -> ExplanationBuilder<'a> {
        ExplanationBuilder { versions, participants: Vec::new(), mentioned_ops: Vec::new() }
    }

    /// Adds a transaction.
    fn add(&mut self, number: u32, role: Role, fact: String) {
        let transaction = *self.versions.history.transaction(number);
        self.participants.push(Participant { number, transaction, summary: String::new(), fact, role });
    }

    /// Adds the transaction of a micro-operation as evidence, unless it is there already.
    fn cite(&mut self, op: u32, fact: &str) {
        self.mentioned_ops.push(op);
        self.cite_transaction(self.versions.history.op(op).transaction, fact);
    }

    /// Adds a transaction as evidence, unless it is there already.
    fn cite_transaction(&mut self, number: u32, fact: &str) {
        if self.participants.iter().all(|participant| participant.number != number) {
            self.add(number, Role::Evidence, fact.to_owned());
        }
    }

    /// The name of a transaction that has been added.
    fn name(&self, number: u32) -> String {
        let index = self.participants.iter().position(|participant| participant.number == number);
        name(index.expect("a transaction is added before it is named"))
    }

    /// The name of the transaction of a micro-operation.
    fn transaction_name(&self, op: u32) -> String {
        self.name(self.versions.history.op(op).transaction)
    }

    /// The key of a micro-operation, as in `key 5`.
    fn key_text(&self, op: u32) -> String {
        format!("key {}", self.key_name(op))
    }

    fn key_name(&self, op: u32) -> String {
        let history = self.versions.history;
        self.scalar_text(history.keys[history.op(op).key as usize].name)
    }

    /// Whether the key of a micro-operation is a list, rather than a register.
    fn is_list(&self, op: u32) -> bool {
        !self.versions.history.keys[self.versions.history.op(op).key as usize].is_written
    }

    /// `appended` or `wrote`.
    fn verb(&self, write: u32) -> &'static str {
        if self.is_list(write) { "appended" } else { "wrote" }
    }

    fn scalar_text(&self, scalar: Scalar) -> String {
        shortened(&self.versions.history.scalars.text(scalar))
    }

    /// What a micro-operation wrote or read. Of a long list, the end.
    fn value_text(&self, op: u32) -> String {
        self.value_text_around(op, usize::MAX)
    }

    /// What a micro-operation wrote or read. Of a long list, the elements up to the one after `position`.
    fn value_text_around(&self, op: u32, position: usize) -> String {
        let history = self.versions.history;
        // `Prefix` and `Divergent` are the two ways to store a read of a list. A list that was read as null is empty.
        let list = match history.op(op).access {
            Access::Read(Scalar::NULL) if history.keys[history.op(op).key as usize].is_appended => &[],
            Access::Write(value) | Access::Read(value) => return self.scalar_text(value),
            Access::Prefix(_) | Access::Divergent(_) => history.list(op).unwrap_or_default(),
        };

        let end = list.len().min(position.saturating_add(2).max(ELEMENTS_SHOWN));
        let begin = end.saturating_sub(ELEMENTS_SHOWN);
        let mut words = Vec::from_iter(list[begin..end].iter().map(|element| self.scalar_text(*element)));
        if begin > 0 {
            words.insert(0, "...".to_owned());
        }
        if end < list.len() {
            words.push("...".to_owned());
        }
        format!("[{}]", words.join(" "))
    }

    /// Describes a read, as in `T1 read key 5 as [1 4]`.
    fn describe_read(&self, read: u32) -> String {
        format!("{} read {} as {}", self.transaction_name(read), self.key_text(read), self.value_text(read))
    }

    /// Completes the explanation.
    fn finish(mut self, shape: &'static str, sentence: String) -> Explanation {
        // A transaction with an unknown outcome counts only because some read shows it, so cite that read.
        for index in 0..self.participants.len() {
            let number = self.participants[index].number;
            if let Some(read) = self.versions.observed_by.get(&number) {
                self.cite(*read, &format!("this shows that {} took effect", self.name(number)));
            }
        }

        // Summaries come last, when all mentioned micro-operations are known.
        for index in 0..self.participants.len() {
            self.participants[index].summary = self.summary(self.participants[index].number);
        }
        Explanation { shape, sentence, participants: self.participants }
    }

    /// Summarises a transaction, as in `T1: append 4 2, r 1 [1 4]`. Of a long transaction, the micro-operations that
    /// matter.
    fn summary(&self, number: u32) -> String {
        let history = self.versions.history;
        let ops = history.ops_of(number);
        let is_short = ops.len() <= OPS_SHOWN;
        let mut words = Vec::from_iter(ops.map(|op| {
            if is_short || self.mentioned_ops.contains(&op) { self.describe_op(op) } else { "...".to_owned() }
        }));
        words.dedup_by(|a, b| a == "..." && b == "...");

        let outcome = match history.transaction(number).outcome {
            Kind::Fail => " (failed)",
            Kind::Info => " (outcome unknown)",
            _ => "",
        };
        format!("{}{outcome}: {}", self.name(number), words.join(", "))
    }

    /// A micro-operation in Elle's notation, such as `append 4 2`.
    fn describe_op(&self, op: u32) -> String {
        let function = if !self.versions.history.op(op).is_write() {
            "r"
        } else if self.is_list(op) {
            "append"
        } else {
            "w"
        };
        format!("{function} {} {}", self.key_name(op), self.value_text(op))
    }
}
