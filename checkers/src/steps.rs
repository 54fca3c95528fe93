//! What a witness and its steps mean, for programs. Their sentences are for people, and may change.

use crate::op::Message;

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
