//! What a witness and its steps mean, for programs. Their sentences are for people, and may change.

use std::collections::BTreeSet;

use crate::ledger::faults::Moment;
use crate::op::{Event, Kind, Message, Op, Process};
use crate::verdict::{Step, Witness};

/// What a witness says about a group of messages, or a test, an assertion or a program that has failed. Empty for all
/// other witnesses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Details {
    /// The program's own words, as far as the witness quotes them.
    pub message: Option<String>,
    /// How the program ended: `code 1`, `signal 6` or `timeout`.
    pub status: Option<String>,
    /// Whether a test failed before any fault had begun.
    pub is_before_faults: bool,
    /// Whether the witness is about cases that a test has reported as failed, and not about how its program ended.
    pub is_test_case: bool,
    /// Whether an assertion marks a place that must never be reached. A correct run doesn't evaluate it.
    pub is_unreachable: bool,
    /// The group of the messages, if the history has several.
    pub group: Option<std::sync::Arc<crate::messaging::Group>>,
    /// The sender of the messages, if only the order of that node's messages matters.
    pub sender: Option<String>,
}

/// The actor of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Actor<'a> {
    /// A client, by its number.
    Client(u64),
    /// A node, by its name.
    Node(&'a str),
    /// The part of the harness that injects faults.
    Nemesis,
}

/// What happened in a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Action {
    /// A node broadcast a message.
    Broadcasts(Message),
    /// A node delivered a message.
    Delivers(Message),
    /// A client read a register.
    Reads,
    /// The run was declared healed and drained.
    Drains,
    /// Anything else.
    #[default]
    Other,
}

/// Something that a witness mentions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A node, by its name, that may have no step of its own: one that lacks a message, or got a vote.
    Node(String),
    /// A number that a client wrote or added.
    Value(u64),
    /// A term.
    Term(u64),
    /// An entry of a replicated log, by its index.
    Entry(u64),
    /// A charge, by its number.
    Charge(u64),
}

impl Witness {
    /// The program's own id of each of the [`messages`](Self::messages). Empty if the program numbers them.
    pub fn ids(&self) -> impl Iterator<Item = (Message, &str)> {
        self.messages.iter().copied().zip(self.message_ids.iter().map(String::as_str))
    }

    /// The subjects of all steps.
    pub fn subjects(&self) -> impl Iterator<Item = &Subject> {
        self.steps.iter().flat_map(|step| &step.subjects)
    }

    /// The numbers of the subjects of one kind: `numbers(Subject::Term)`.
    pub fn numbers(&self, kind: fn(u64) -> Subject) -> BTreeSet<u64> {
        let number = |subject: &Subject| match *subject {
            Subject::Value(n) | Subject::Term(n) | Subject::Entry(n) | Subject::Charge(n) => Some(n),
            Subject::Node(_) => None,
        };
        self.subjects().filter_map(|subject| number(subject).filter(|number| kind(*number) == *subject)).collect()
    }
}

impl Step {
    /// A step with its words, but without an action or subjects.
    pub(crate) fn at(Moment { index, time }: Moment, process: String, what: String, fact: String) -> Self {
        Self { index, time, process, what, fact, action: Action::Other, subjects: Vec::new() }
    }

    /// The step for an op, with the action and the subject that the op alone shows.
    pub fn of(op: &Op, process: String, what: String, fact: String) -> Self {
        let (action, subject) = match (op.process, &op.event) {
            (_, Event::Broadcast(message)) => (Action::Broadcasts(*message), None),
            (_, Event::Deliver { message, .. }) => (Action::Delivers(*message), None),
            (_, Event::Leader { term }) => (Action::Other, Some(Subject::Term(*term))),
            (Process::Nemesis, Event::Other(other)) if other.f == "drained" => (Action::Drains, None),
            (Process::Client(_), Event::Other(other)) if other.f == "add" && op.kind == Kind::Invoke => (
                Action::Other,
                other.value.get("element").unwrap_or(&other.value["delta"]).as_u64().map(Subject::Value),
            ),
            _ => (Action::Other, None),
        };
        Self { index: op.index, time: op.time, process, what, fact, action, subjects: subject.into_iter().collect() }
    }

    /// The client, node or nemesis that acted.
    pub fn actor(&self) -> Actor<'_> {
        match (self.process.as_str(), self.process.strip_prefix("client ").map(str::parse)) {
            ("nemesis", _) => Actor::Nemesis,
            (_, Some(Ok(client))) => Actor::Client(client),
            (node, _) => Actor::Node(node),
        }
    }
}
