//! Replicated registers without a leader: each node has a copy with a timestamp, and the latest counts.
//!
//! With a quorum for every read and every write, a read sees each write that was done before it began. One thing more is needed: a
//! value that a read has seen must not be unseen by the next one. So a read writes back what it has found before it answers. That is
//! linearizable, as long as nobody asks for a compare-and-set, which takes consensus. (Attiya, Bar-Noy and Dolev 1995, "Sharing memory
//! robustly in message-passing systems"; Kleppmann, lectures, "Linearizability".)
//!
//! ```text
//! on request read(k) or write(k, v) at node Ni do
//!     ask every node for its copy of k; wait for a quorum; (t, j, w) := the latest
//!     to write: put (t + 1, i, v) on every node; wait for a quorum; answer ok
//!     to read:  put (t, j, w) on every node;     wait for a quorum; answer w   // left out `WithoutWriteBack`
//! on receiving put(k, copy) do
//!     if copy is later than store[k] then store[k] := copy
//!     acknowledge
//! ```
//!
//! `AtOnce` waits for nobody: a node answers from its own copy, and sends what is written to the others. Of two writes at one time the
//! one with the larger timestamp wins everywhere, and the other is lost although it was acknowledged. (Last writer wins: Thomas 1979;
//! Kleppmann, lectures, "Eventual consistency".)

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::id::NodeId;
use crate::layer::{Context, Layer, To};
use crate::packet::{Key, Packet, Payload};
use crate::reply::{MALFORMED, NOT_SUPPORTED, Reply};
use crate::request::Request;

/// For whom a node waits before it answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RegisterMode {
    /// For a quorum, and reads write back what they have found.
    WithWriteBack,
    /// For a quorum, and reads write nothing.
    WithoutWriteBack,
    /// For nobody.
    AtOnce,
}

/// One node's copies, and the requests that wait for others.
#[derive(Debug)]
pub(crate) struct Registers {
    mode: RegisterMode,
    copies: BTreeMap<String, Copy>,
    open: BTreeMap<u64, Open>,
}

/// A value and its timestamp; of two the larger is the later one, and nodes break ties.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Copy {
    time: u64,
    writer: Option<NodeId>,
    value: Value,
}

impl Copy {
    fn is_later_than(&self, other: &Copy) -> bool {
        (self.time, self.writer) > (other.time, other.writer)
    }
}

/// A request that waits for a quorum.
#[derive(Debug)]
struct Open {
    key: String,
    /// What is to be written; none for a read.
    write: Option<Value>,
    /// The latest copy that was found, or the one that is being put.
    latest: Copy,
    phase: Phase,
    /// The nodes that replied in this phase.
    answered: BTreeSet<NodeId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Ask,
    Put,
}

/// What nodes send each other, about the request of this number.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Message {
    Ask { request: u64, key: String },
    Have { request: u64, copy: Copy },
    Put { request: u64, key: String, copy: Copy },
    Stored { request: u64 },
}

impl Message {
    /// The frame, about a request to `node`.
    fn packet(&self, node: NodeId) -> Packet {
        let (step, request) = match self {
            Self::Ask { request, .. } => ("ask", request),
            Self::Have { request, .. } => ("have", request),
            Self::Put { request, .. } => ("put", request),
            Self::Stored { request } => ("stored", request),
        };
        Packet { key: Key::of(step, &[u64::from(node.0), *request]), payload: Payload::encode(self) }
    }
}

impl Registers {
    /// Registers of which each node has a copy.
    pub(crate) fn new(mode: RegisterMode) -> Self {
        Self { mode, copies: BTreeMap::new(), open: BTreeMap::new() }
    }

    fn copy(&self, key: &str) -> Copy {
        self.copies.get(key).cloned().unwrap_or_default()
    }

    fn store(&mut self, key: &str, copy: &Copy) {
        if copy.is_later_than(&self.copy(key)) {
            self.copies.insert(key.to_owned(), copy.clone());
        }
    }

    fn begin(&mut self, request: u64, key: String, write: Option<Value>, cx: &mut Context<'_>) {
        let latest = self.copy(&key);
        if self.mode == RegisterMode::AtOnce {
            return self.answer_at_once(request, key, write, cx);
        }
        let answered = BTreeSet::from([cx.me()]);
        self.open.insert(request, Open { key: key.clone(), write, latest, phase: Phase::Ask, answered });
        cx.send(To::Others, Message::Ask { request, key }.packet(cx.me()));
        self.advance(request, cx);
    }

    fn answer_at_once(&mut self, request: u64, key: String, write: Option<Value>, cx: &mut Context<'_>) {
        let copy = self.copy(&key);
        let Some(value) = write else { return cx.reply(request, Reply::value("value", &copy.value)) };
        let copy = Copy { time: copy.time + 1, writer: Some(cx.me()), value };
        self.store(&key, &copy);
        cx.send(To::Others, Message::Put { request, key, copy }.packet(cx.me()));
        cx.reply(request, Reply::Done);
    }

    /// Somebody has answered a request of this node.
    fn answered(&mut self, request: u64, from: NodeId, copy: Option<Copy>, cx: &mut Context<'_>) {
        let Some(open) = self.open.get_mut(&request) else { return };
        // An answer to the question says nothing of what was put after it.
        if copy.is_some() != (open.phase == Phase::Ask) {
            return;
        }
        open.answered.insert(from);
        if let Some(copy) = copy.filter(|copy| copy.is_later_than(&open.latest)) {
            open.latest = copy;
        }
        self.advance(request, cx);
    }

    /// With a quorum a request enters its next phase, or is done.
    fn advance(&mut self, request: u64, cx: &mut Context<'_>) {
        let Some(open) = self.open.get_mut(&request) else { return };
        if open.answered.len() <= cx.identity.nodes.len() / 2 {
            return;
        }
        let is_read = open.write.is_none();
        if open.phase == Phase::Put || is_read && self.mode == RegisterMode::WithoutWriteBack {
            let value = Reply::value("value", &open.latest.value);
            self.open.remove(&request);
            return cx.reply(request, if is_read { value } else { Reply::Done });
        }
        if let Some(value) = &open.write {
            // Another write of this node may have been put meanwhile, and no two have the same timestamp.
            let own = self.copies.get(&open.key).map_or(0, |copy| copy.time);
            let time = open.latest.time.max(own) + 1;
            open.latest = Copy { time, writer: Some(cx.me()), value: value.clone() };
        }
        (open.phase, open.answered) = (Phase::Put, BTreeSet::from([cx.me()]));
        let (key, copy) = (open.key.clone(), open.latest.clone());
        self.store(&key, &copy);
        cx.send(To::Others, Message::Put { request, key, copy }.packet(cx.me()));
        self.advance(request, cx);
    }
}

impl Layer for Registers {
    fn request(&mut self, _: To, packet: Packet, cx: &mut Context<'_>) {
        let Some(Request { number, kind, body }) = Request::read(&packet, cx) else { return };
        let key = body.get("key").map(Value::to_string);
        match (kind.as_str(), key, body.get("value")) {
            ("read", Some(key), _) => self.begin(number, key, None, cx),
            ("write", Some(key), Some(value)) => self.begin(number, key, Some(value.clone()), cx),
            ("cas", ..) => cx.reply(number, Reply::refused(NOT_SUPPORTED, "compare-and-set takes consensus")),
            _ => cx.reply(number, Reply::refused(MALFORMED, format!("{kind} needs a key, and write a value"))),
        }
    }

    fn receive(&mut self, from: NodeId, packet: Packet, cx: &mut Context<'_>) {
        match cx.read(from, &packet) {
            Some(Message::Ask { request, key }) => {
                let copy = self.copy(&key);
                cx.send(To::One(from), Message::Have { request, copy }.packet(from));
            }
            Some(Message::Put { request, key, copy }) => {
                self.store(&key, &copy);
                if self.mode != RegisterMode::AtOnce {
                    cx.send(To::One(from), Message::Stored { request }.packet(from));
                }
            }
            Some(Message::Have { request, copy }) => self.answered(request, from, Some(copy), cx),
            Some(Message::Stored { request }) => self.answered(request, from, None, cx),
            None => {}
        }
    }

    fn takes(&self, kind: &str) -> bool {
        matches!(kind, "read" | "write" | "cas")
    }

    fn broadcasts(&self) -> bool {
        false
    }

    fn answers_later(&self) -> bool {
        true
    }
}
