//! Witnesses: the few transactions that prove an anomaly, each with one sentence.
//!
//! The transactions of a cycle come first, in its order, each with the edge to the next one. After them come those that the edges
//! rely on, such as a read that shows the order of two appends.

mod cases;
mod cycle;
mod direct;

pub use cycle::of_cycle;
pub use direct::of_anomaly;

use std::collections::BTreeSet;

use super::versions::Versions;
use crate::ledger::transactions::micro_ops::Scalar;
use crate::ledger::transactions::{Access, Transaction};
use crate::op::{Kind, Names, Node};
use crate::proof::{Point, Proof};
use crate::text::shortened;
use crate::verdict::Bar;

/// How many micro-operations of a transaction are shown, and how many elements of a list.
const OPS_SHOWN: usize = 6;
const ELEMENTS_SHOWN: usize = 6;

/// An anomaly in words.
#[derive(Debug)]
pub struct Account {
    /// Its name.
    pub shape: &'static str,
    sentence: String,
    parts: Vec<Part>,
}

/// A transaction in a witness.
#[derive(Debug)]
struct Part {
    number: u32,
    transaction: Transaction,
    /// Its name and its micro-operations.
    what: String,
    fact: String,
    role: Role,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// It is part of the anomaly.
    Involved,
    /// It is part of the anomaly, and it read what it should not have.
    Misreading,
    /// It only shows something about the others.
    Evidence,
}

/// Writes an account. Transactions are called T1, T2, ... in the order in which they are added.
struct Narrator<'a> {
    versions: &'a Versions<'a>,
    parts: Vec<Part>,
    /// The micro-operations that the sentences mention.
    mentioned: Vec<u32>,
}

impl Account {
    /// How many transactions are involved, and how many it shows.
    pub fn size(&self) -> (usize, usize) {
        (self.parts.iter().filter(|part| part.role != Role::Evidence).count(), self.parts.len())
    }

    /// Whether the same transactions are involved in another one.
    pub fn involves_the_same(&self, other: &Account) -> bool {
        let involved = |account: &Account| -> BTreeSet<u32> {
            account.parts.iter().filter(|part| part.role != Role::Evidence).map(|part| part.number).collect()
        };
        involved(self) == involved(other)
    }

    /// The account as a proof.
    pub fn proof(&self, names: &Names) -> Proof {
        let point = |(at, part): (usize, &Part)| {
            let Transaction { called, ended, client, node, outcome, .. } = part.transaction;
            let point = Point::known(ended, &format!("client {client}"), part.what.clone(), part.fact.clone());
            let mut lines = vec![called.index, ended.index];
            lines.dedup();
            let bar = Bar {
                client,
                node: names.name(node).to_owned(),
                what: name(at),
                begin_ns: called.time,
                end_ns: (outcome != Kind::Info).then_some(ended.time),
                lines,
                is_wrong: part.role == Role::Misreading,
            };
            if part.role == Role::Evidence { point } else { point.with_bar(bar) }
        };
        // The node that served a wrong read comes first.
        let mut involved: Vec<&Part> = self.parts.iter().filter(|part| part.role != Role::Evidence).collect();
        involved.sort_by_key(|part| part.role != Role::Misreading);
        let mut nodes: Vec<Node> = Vec::new();
        for node in involved.iter().map(|part| part.transaction.node) {
            if node != Node::UNNAMED && !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        let (sentence, points) = (self.sentence.clone(), self.parts.iter().enumerate().map(point).collect());
        Proof { sentence, points, nodes, messages: Vec::new(), shape: self.shape, consequence_of: None }
    }
}

/// The name of the transaction at this place of a witness.
pub fn name(at: usize) -> String {
    format!("T{}", at + 1)
}

impl<'a> Narrator<'a> {
    fn new(versions: &'a Versions<'a>) -> Narrator<'a> {
        Narrator { versions, parts: Vec::new(), mentioned: Vec::new() }
    }

    /// Adds a transaction.
    fn add(&mut self, number: u32, role: Role, fact: String) {
        let transaction = *self.versions.history.transaction(number);
        self.parts.push(Part { number, transaction, what: String::new(), fact, role });
    }

    /// Adds the transaction of a micro-operation as evidence, unless it is there already.
    fn cite(&mut self, op: u32, fact: &str) {
        self.mentioned.push(op);
        self.cite_transaction(self.versions.history.op(op).transaction, fact);
    }

    fn cite_transaction(&mut self, number: u32, fact: &str) {
        if self.parts.iter().all(|part| part.number != number) {
            self.add(number, Role::Evidence, fact.to_owned());
        }
    }

    /// The name of a transaction that has been added.
    fn name(&self, number: u32) -> String {
        let at = self.parts.iter().position(|part| part.number == number);
        name(at.expect("a transaction is added before it is named"))
    }

    /// The name of the transaction of a micro-operation.
    fn who(&self, op: u32) -> String {
        self.name(self.versions.history.op(op).transaction)
    }

    fn key(&self, op: u32) -> String {
        format!("key {}", self.key_name(op))
    }

    fn key_name(&self, op: u32) -> String {
        let history = self.versions.history;
        self.scalar(history.keys[history.op(op).key as usize].name)
    }

    fn is_list(&self, op: u32) -> bool {
        !self.versions.history.keys[self.versions.history.op(op).key as usize].is_written
    }

    /// `appended` or `wrote`.
    fn verb(&self, write: u32) -> &'static str {
        if self.is_list(write) { "appended" } else { "wrote" }
    }

    fn scalar(&self, scalar: Scalar) -> String {
        shortened(&self.versions.history.scalars.text(scalar))
    }

    /// What a micro-operation wrote or read. Of a long list, the end.
    fn value(&self, op: u32) -> String {
        self.value_around(op, usize::MAX)
    }

    /// The same, with the elements around a position.
    fn value_around(&self, op: u32, position: usize) -> String {
        let history = self.versions.history;
        let list = match history.op(op).access {
            Access::Read(Scalar::NULL) if history.keys[history.op(op).key as usize].is_appended => &[],
            Access::Write(value) | Access::Read(value) => return self.scalar(value),
            Access::Prefix(_) | Access::Divergent(_) => history.list(op).unwrap_or_default(),
        };
        let end = list.len().min(position.saturating_add(2).max(ELEMENTS_SHOWN));
        let begin = end.saturating_sub(ELEMENTS_SHOWN);
        let dots = |is_cut: bool| is_cut.then(|| "...".to_owned());
        let shown = list[begin..end].iter().map(|element| self.scalar(*element));
        let words: Vec<String> = dots(begin > 0).into_iter().chain(shown).chain(dots(end < list.len())).collect();
        format!("[{}]", words.join(" "))
    }

    /// `T1 read key 5 as [1 4]`.
    fn reading(&self, read: u32) -> String {
        format!("{} read {} as {}", self.who(read), self.key(read), self.value(read))
    }

    /// Ends the account.
    fn finish(mut self, shape: &'static str, sentence: String) -> Account {
        for at in 0..self.parts.len() {
            let number = self.parts[at].number;
            if let Some(read) = self.versions.shown_by.get(&number) {
                self.cite(*read, &format!("this shows that {} took effect", self.name(number)));
            }
        }
        for at in 0..self.parts.len() {
            self.parts[at].what = self.summary(self.parts[at].number);
        }
        Account { shape, sentence, parts: self.parts }
    }

    /// `T1: append 4 2, r 1 [1 4]`. Of a long transaction, the micro-operations that matter.
    fn summary(&self, number: u32) -> String {
        let history = self.versions.history;
        let ops = history.ops_of(number);
        let is_short = ops.len() <= OPS_SHOWN;
        let word = |op: u32| {
            let f = match (history.op(op).is_write(), self.is_list(op)) {
                (false, _) => "r",
                (true, true) => "append",
                (true, false) => "w",
            };
            let is_shown = is_short || self.mentioned.contains(&op);
            if is_shown { format!("{f} {} {}", self.key_name(op), self.value(op)) } else { "...".to_owned() }
        };
        let mut words: Vec<String> = ops.map(word).collect();
        words.dedup_by(|a, b| a == "..." && b == "...");
        let outcome = match history.transaction(number).outcome {
            Kind::Fail => " (failed)",
            Kind::Info => " (outcome unknown)",
            _ => "",
        };
        format!("{}{outcome}: {}", self.name(number), words.join(", "))
    }
}
