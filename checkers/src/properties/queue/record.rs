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
pub(crate) const REQUESTS: &[&str] = &["enqueue", "dequeue", "drain"];

/// The requests of a queue's clients.
#[derive(Default)]
pub(crate) struct QueueHistory {
    /// The lines of the dequeues that have no definite reply.
    pub(super) unanswered_dequeues: BTreeSet<u64>,
    /// The lines of the `drain` requests that have no definite reply. Each may have taken any number of elements.
    pub(super) unanswered_drains: BTreeSet<u64>,
    /// By node: of the dequeues that it answered, the one that began last, and whether it found the queue empty.
    pub(super) last_dequeues: BTreeMap<Node, (Dequeue, bool)>,
    /// A description of the first op whose element can't be read.
    pub(super) unreadable: Option<String>,
    /// Gives each distinct value an id.
    values: Values,
    elements: BTreeMap<Id, Element>,
    /// The enqueues without a completion yet, by their lines: the value, and the index among its enqueues.
    open_enqueues: BTreeMap<u64, (Id, usize)>,
}

/// What became of one value.
#[derive(Default)]
pub(super) struct Element {
    /// The enqueues of the value, in the order of their requests.
    pub enqueues: Vec<Enqueue>,
    /// The dequeues that returned the value, in the order of their replies.
    pub dequeues: Vec<Dequeue>,
}

/// A request to enqueue.
pub(super) struct Enqueue {
    pub node: Node,
    /// The line of the request.
    pub invoke_line: u64,
    /// The type and the line of its completion.
    completion: Option<(Kind, u64)>,
}

/// A successful dequeue.
#[derive(Clone, Copy)]
pub(super) struct Dequeue {
    pub node: Node,
    /// The line of the request.
    pub invoke_line: u64,
    /// The line of the reply.
    pub reply_line: u64,
}

impl QueueHistory {
    /// Records one of the [`REQUESTS`], or its completion.
    pub(crate) fn add(&mut self, request: &RecordedRequest, f: &str, value: &Value) {
        if f == "enqueue" {
            return self.record_enqueue(request, &value["value"]);
        }

        // A request counts as unanswered from its invocation until an `ok` or a `fail`.
        let unanswered = if f == "drain" { &mut self.unanswered_drains } else { &mut self.unanswered_dequeues };
        match request.kind {
            Kind::Invoke | Kind::Info => unanswered.insert(request.asked.index),
            Kind::Ok | Kind::Fail => unanswered.remove(&request.asked.index),
        };

        let reply = Dequeue { node: request.node, invoke_line: request.asked.index, reply_line: request.at.index };
        match (f, request.kind, &value["value"]) {
            ("dequeue", Kind::Ok, Value::Null) => self.record_dequeue(reply, &[], true),
            ("dequeue", Kind::Ok, element) => self.record_dequeue(reply, std::slice::from_ref(element), false),
            ("drain", Kind::Ok, Value::Array(elements)) => self.record_dequeue(reply, elements, true),
            // A drain that broke off may still say what it got so far.
            ("drain", Kind::Info, Value::Array(elements)) => self.record_dequeue(reply, elements, false),
            ("drain", Kind::Ok, other) => {
                self.unanswered_drains.insert(reply.invoke_line);
                self.unreadable.get_or_insert_with(|| format!("a drain returned {}, not a list", excerpt(other)));
            }
            _ => {}
        }
    }

    /// Whether a client has enqueued anything, readable or not.
    pub(crate) fn has_enqueues(&self) -> bool {
        self.unreadable.is_some() || self.elements.values().any(|element| !element.enqueues.is_empty())
    }

    /// Every value that occurs, with a function that names it.
    pub(super) fn elements(&self) -> impl Iterator<Item = (impl Fn() -> String, &Element)> {
        self.elements.iter().map(|(id, element)| (|| self.values.text(*id), element))
    }

    /// Records an enqueue, or its completion.
    fn record_enqueue(&mut self, request: &RecordedRequest, value: &Value) {
        let completion = (request.kind != Kind::Invoke).then_some((request.kind, request.at.index));
        if let Some((id, nth)) = self.open_enqueues.remove(&request.asked.index) {
            self.elements.entry(id).or_default().enqueues[nth].completion = completion;
            return;
        }
        if value.is_null() {
            self.unreadable.get_or_insert_with(|| "a client enqueued null, which also means an empty queue".to_owned());
            return;
        }
        let id = self.id(value);
        let enqueues = &mut self.elements.entry(id).or_default().enqueues;
        if completion.is_none() {
            self.open_enqueues.insert(request.at.index, (id, enqueues.len()));
        }
        enqueues.push(Enqueue { node: request.node, invoke_line: request.at.index, completion });
    }

    /// Records the `elements` that a reply returned, and whether it left the queue empty.
    fn record_dequeue(&mut self, reply: Dequeue, elements: &[Value], is_empty: bool) {
        for element in elements {
            let id = self.id(element);
            self.elements.entry(id).or_default().dequeues.push(reply);
        }
        if self.last_dequeues.get(&reply.node).is_none_or(|(last, _)| last.invoke_line < reply.invoke_line) {
            self.last_dequeues.insert(reply.node, (reply, is_empty));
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
    pub(super) fn sent(&self) -> impl Iterator<Item = &Enqueue> {
        self.enqueues.iter().filter(|enqueue| enqueue.refused().is_none())
    }

    /// The acknowledged enqueues, with the lines of their acknowledgements.
    pub(super) fn acknowledged(&self) -> impl Iterator<Item = (u64, &Enqueue)> {
        self.enqueues.iter().filter_map(|enqueue| Some((enqueue.completion_line(Kind::Ok)?, enqueue)))
    }
}

impl Enqueue {
    /// The line of the enqueue's refusal.
    pub(super) fn refused(&self) -> Option<u64> {
        self.completion_line(Kind::Fail)
    }

    fn completion_line(&self, how: Kind) -> Option<u64> {
        self.completion.filter(|(kind, _)| *kind == how).map(|(_, line)| line)
    }
}
