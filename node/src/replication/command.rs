//! A command: an entry of a log. It is a message with its sender's number, or an operation of a state machine with it.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use crate::id::NodeId;
use crate::indication::PrefixHash;
use crate::layer::Context;
use crate::machines::{Machines, Operation};
use crate::packet::Packet;

/// The `seq`-th message of a sender. `{"sender":"n1","life":1,"seq":0,"m":17}`
///
/// Two commands with the same number are the same, because a sender never changes a numbered request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Command {
    /// Its sender.
    pub sender: NodeId,
    /// The incarnation of the sender for `seq`. A sender with its number on stable storage continues after a crash, and always uses 1.
    #[serde(rename = "life")]
    pub incarnation: u32,
    /// From 0.
    pub seq: u64,
    /// The message, or the number of the request for an operation.
    #[serde(rename = "m")]
    pub message: u64,
    /// The operation, if it is one.
    #[serde(rename = "op", default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<Box<Operation>>,
}

/// The application's request: to broadcast a message, or to apply an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CommandBody {
    /// The message, or the number of the request.
    #[serde(rename = "m")]
    pub message: u64,
    /// The operation.
    #[serde(rename = "op", default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<Box<Operation>>,
}

impl Command {
    /// The hash of a log after this entry, from the hash `before` and the entry's `term`.
    pub(crate) fn hashed(&self, before: PrefixHash, term: u64) -> PrefixHash {
        let sender = u64::from(self.sender.0) << 32 | u64::from(self.incarnation);
        [term, sender, self.seq, self.message].into_iter().fold(before, PrefixHash::and)
    }

    fn numbers(&self) -> (NodeId, u32, u64, u64) {
        (self.sender, self.incarnation, self.seq, self.message)
    }
}

impl PartialEq for Command {
    fn eq(&self, other: &Self) -> bool {
        self.numbers() == other.numbers()
    }
}

impl Eq for Command {}

impl PartialOrd for Command {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Command {
    fn cmp(&self, other: &Self) -> Ordering {
        self.numbers().cmp(&other.numbers())
    }
}

impl CommandBody {
    /// Parses a request from above: a plain number is a message to broadcast. `None`, with a complaint, if it is invalid.
    pub(crate) fn read(packet: &Packet, cx: &mut Context<'_>) -> Option<Self> {
        let broadcast = packet.payload.read().map(|message| Self { message, operation: None });
        broadcast.ok().or_else(|| cx.read(cx.me(), packet))
    }

    /// The same, prepared for the log by this node's machines; `None` if they have answered it.
    pub(crate) fn prepared(packet: &Packet, machines: &Machines, cx: &mut Context<'_>) -> Option<Self> {
        let mut asked = Self::read(packet, cx)?;
        let Some(reply) = asked.operation.as_mut().and_then(|operation| machines.prepare(operation, cx)) else {
            return Some(asked);
        };
        cx.reply(asked.message, reply);
        None
    }

    /// The same as the `seq`-th command of a sender in an incarnation.
    pub(crate) fn as_command(&self, sender: NodeId, incarnation: u32, seq: u64) -> Command {
        Command { sender, incarnation, seq, message: self.message, operation: self.operation.clone() }
    }

    /// Reports that a message was accepted for broadcast. Operations are only reported when they are applied.
    pub(crate) fn taken(&self, cx: &mut Context<'_>) {
        if self.operation.is_none() {
            cx.taken(self.message);
        }
    }
}
