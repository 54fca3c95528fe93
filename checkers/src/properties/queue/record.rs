//! Records the enqueues and dequeues of a queue's clients.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::ledger::messages::Id;
use crate::ledger::reads::as_integer;
use crate::ledger::requests::RecordedRequest;
use crate::ledger::values::Values;
use crate::op::{Kind, Node};
use crate::text::excerpt;

/// The requests for a queue. A `drain` dequeues until the queue is empty; only Jepsen's clients send it.
pub const REQUESTS: &[&str] = &["enqueue", "dequeue", "drain"];

/// The requests of a queue's clients.
#[derive(Default)]
pub struct QueueHistory {
    /// The lines of the dequeues that have no definite reply.
    pub(super) unanswered: BTreeSet<u64>,
    /// The lines of the `drain` requests that have no definite reply. Each may have taken any number of elements.
    pub(super) unanswered_drains: BTreeSet<u64>,
    /// By node: of the dequeues that it answered, the one that began last, and whether it found the queue empty.
    pub(super) last: BTreeMap<Node, (Reply, bool)>,
    /// A description of the first op whose element can't be read.
    pub(super) unreadable: Option<String>,
    values: Values,
    elements: BTreeMap<Id, Element>,
    /// The enqueues that are still open, by their lines.
    open: BTreeMap<u64, (Id, usize)>,
}

/// What became of one value.
#[derive(Default)]
pub(super) struct Element {
    /// The enqueues of the value, in the order of their requests.
    pub enqueues: Vec<Enqueue>,
    /// The dequeues that returned the value, in the order of their replies.
    pub dequeues: Vec<Reply>,
}

/// A request to enqueue.
pub(super) struct Enqueue {
    pub node: Node,
    /// The line of the request.
    pub asked: u64,
    /// The type and the line of its completion.
    end: Option<(Kind, u64)>,
}

/// A successful dequeue.
#[derive(Clone, Copy)]
pub(super) struct Reply {
    pub node: Node,
    /// The line of the request.
    pub asked: u64,
    /// The line of the reply.
    pub at: u64,
}

impl QueueHistory {
    /// Records one of the [`REQUESTS`], or its completion.
    pub fn add(&mut self, request: &RecordedRequest, f: &str, value: &Value) {
        if f == "enqueue" {
            return self.enqueue(request, &value["value"]);
        }
        let unanswered = if f == "drain" { &mut self.unanswered_drains } else { &mut self.unanswered };
        match request.kind {
            Kind::Invoke | Kind::Info => unanswered.insert(request.asked.index),
            Kind::Ok | Kind::Fail => unanswered.remove(&request.asked.index),
        };
        let reply = Reply { node: request.node, asked: request.asked.index, at: request.at.index };
        match (f, request.kind, &value["value"]) {
            ("dequeue", Kind::Ok, Value::Null) => self.record_dequeue(reply, &[], true),
            ("dequeue", Kind::Ok, element) => self.record_dequeue(reply, std::slice::from_ref(element), false),
            ("drain", Kind::Ok, Value::Array(elements)) => self.record_dequeue(reply, elements, true),
            // A drain that broke off may still say what it got so far.
            ("drain", Kind::Info, Value::Array(elements)) => self.record_dequeue(reply, elements, false),
            ("drain", Kind::Ok, other) => {
                self.unanswered_drains.insert(reply.asked);
                self.unreadable.get_or_insert_with(|| format!("a drain returned {}, not a list", excerpt(other)));
            }
            _ => {}
        }
    }

    /// Whether a client has enqueued anything, readable or not.
    pub fn has_enqueues(&self) -> bool {
        self.unreadable.is_some() || self.elements.values().any(|element| !element.enqueues.is_empty())
    }

    /// Every value that occurs, with a function that names it.
    pub(super) fn elements(&self) -> impl Iterator<Item = (impl Fn() -> String, &Element)> {
        self.elements.iter().map(|(id, element)| (|| self.values.text(*id), element))
    }

    fn enqueue(&mut self, request: &RecordedRequest, value: &Value) {
        let end = (request.kind != Kind::Invoke).then_some((request.kind, request.at.index));
        if let Some((id, nth)) = self.open.remove(&request.asked.index) {
            self.elements.entry(id).or_default().enqueues[nth].end = end;
            return;
        }
        if value.is_null() {
            self.unreadable.get_or_insert_with(|| "a client enqueued null, which also means an empty queue".to_owned());
            return;
        }
        let id = self.id(value);
        let enqueues = &mut self.elements.entry(id).or_default().enqueues;
        if end.is_none() {
            self.open.insert(request.at.index, (id, enqueues.len()));
        }
        enqueues.push(Enqueue { node: request.node, asked: request.at.index, end });
    }

    fn record_dequeue(&mut self, reply: Reply, elements: &[Value], is_empty: bool) {
        for element in elements {
            let id = self.id(element);
            self.elements.entry(id).or_default().dequeues.push(reply);
        }
        if self.last.get(&reply.node).is_none_or(|(last, _)| last.asked < reply.asked) {
            self.last.insert(reply.node, (reply, is_empty));
        }
    }

    /// Interns a value in a canonical form: some languages write 17 as 17.0, and most keep no order in a map.
    fn id(&mut self, value: &Value) -> Id {
        let mut value = as_integer(value).map_or_else(|| value.clone(), Value::from);
        value.sort_all_objects();
        self.values.intern(&value)
    }
}

impl Element {
    /// The enqueues that may have taken effect.
    pub fn sent(&self) -> impl Iterator<Item = &Enqueue> {
        self.enqueues.iter().filter(|enqueue| enqueue.refused().is_none())
    }

    /// The acknowledged enqueues, with the lines of their acknowledgements.
    pub fn acknowledged(&self) -> impl Iterator<Item = (u64, &Enqueue)> {
        self.enqueues.iter().filter_map(|enqueue| Some((enqueue.ended(Kind::Ok)?, enqueue)))
    }
}

impl Enqueue {
    /// The line of the enqueue's refusal.
    pub fn refused(&self) -> Option<u64> {
        self.ended(Kind::Fail)
    }

    fn ended(&self, how: Kind) -> Option<u64> {
        self.end.filter(|(kind, _)| *kind == how).map(|(_, line)| line)
    }
}
