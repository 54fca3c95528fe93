//! Requests of clients for objects, each with its end. A client asks for one thing at a time.

use serde_json::Value;
use temblor_checkers::header::Acknowledges;
use temblor_checkers::op::{Event, Kind, Op, Process};

use super::Past;

const OBJECTS: [&str; 21] = [
    "add",
    "read",
    "send",
    "poll",
    "commit_offsets",
    "list_committed_offsets",
    "acquire",
    "release",
    "renew",
    "load",
    "store",
    "put",
    "remove",
    "list",
    "watch",
    "transfer",
    "balances",
    "enqueue",
    "dequeue",
    "batch",
    "scan",
];

/// A request, and what became of it.
#[derive(Clone, Debug)]
pub(super) struct Request<'a> {
    pub client: u32,
    pub node: u16,
    pub f: &'a str,
    /// Where it was asked for; where its answer stands, if that was nowhere.
    pub asked: usize,
    /// What was asked for, if that is known.
    pub question: Option<&'a Value>,
    /// How it ended, where, and with which value.
    pub end: Option<(Kind, usize, &'a Value)>,
}

impl<'a> Request<'a> {
    /// Where it was answered `ok`, and with which value.
    pub(super) fn ok(&self) -> Option<(usize, &'a Value)> {
        self.end.filter(|(kind, ..)| *kind == Kind::Ok).map(|(_, at, value)| (at, value))
    }

    /// What it is about: a part of the question, or if that is not known of the answer.
    pub(super) fn part(&self, name: &str) -> &'a Value {
        let value = self.question.or(self.end.map(|(_, _, value)| value)).expect("there is a question or an answer");
        &value[name]
    }

    /// Whether it may have taken effect.
    pub(super) fn may_be(&self) -> bool {
        !self.end.is_some_and(|(kind, ..)| kind == Kind::Fail)
    }
}

fn object(op: &Op) -> Option<(u32, &str, &Value)> {
    match (op.process, &op.event) {
        (Process::Client(client), Event::Other(other)) if OBJECTS.contains(&other.f.as_str()) => {
            Some((client, &other.f, &other.value))
        }
        _ => None,
    }
}

/// All requests for objects, by the place of their question.
pub(super) fn requests<'a>(past: &Past<'a>) -> Vec<Request<'a>> {
    let ops: Vec<(usize, (u32, &str, &Value))> =
        past.ops.iter().enumerate().filter_map(|(at, op)| Some((at, object(op)?))).collect();
    let mut requests = Vec::new();
    for (nth, (at, (client, f, value))) in ops.iter().enumerate() {
        let node =
            past.header.nodes.iter().position(|name| value["node"] == name.as_str()).expect("tests know nodes") as u16;
        let kind = past.ops[*at].kind;
        let own = |other: &&(usize, (u32, &str, &Value))| other.1.0 == *client;
        let (asked, question, end) = if kind == Kind::Invoke {
            let next = ops[nth + 1..].iter().find(own).filter(|(at, _)| past.ops[*at].kind != Kind::Invoke);
            (*at, Some(*value), next.map(|(at, (.., value))| (past.ops[*at].kind, *at, *value)))
        } else if ops[..nth].iter().rev().find(own).is_some_and(|(at, _)| past.ops[*at].kind == Kind::Invoke) {
            continue;
        } else {
            (*at, None, Some((kind, *at, *value)))
        };
        requests.push(Request { client: *client, node, f, asked, question, end });
    }
    requests
}

/// Whether what a node acknowledged has to last.
pub(super) fn binds(past: &Past, node: u16) -> bool {
    past.header.ok == Acknowledges::Delivered || past.correct(node) || past.left_in_order(node)
}

/// Where the history says that all was healed.
pub(super) fn healed(past: &Past) -> Option<usize> {
    let heal =
        |op: &Op| op.process == Process::Nemesis && matches!(&op.event, Event::Other(other) if other.f == "heal");
    past.ops.iter().position(|op| heal(op) && matches!(op.kind, Kind::Ok | Kind::Info))
}
