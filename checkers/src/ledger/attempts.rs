//! The open requests of a system that has to come back: where each went, when, and which keys it names.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::Value;

use super::faults::Moment;
use super::transactions::micro_ops::TXN;
use crate::op::{Event, Kind, Names, Node, Other};
use crate::text::{excerpt, shortened};

/// A part of a system that may be served or not, whatever becomes of the rest.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// A register, a key of transactions, or one that clients watch.
    Key(String),
    /// A lock.
    Lock(String),
    /// A log.
    Log(String),
    /// All requests with this `f`, if they name no key.
    Requests(String),
}

/// What a request does with a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// It reads.
    Read,
    /// It writes, or acquires.
    Write,
}

/// A request.
#[derive(Clone, Debug)]
pub struct Attempt {
    /// Its invocation.
    pub sent: Moment,
    /// Its node.
    pub node: Node,
    /// What it needs.
    pub parts: Vec<(Part, Access)>,
    /// The lock that it may get or keep, and the lease in ns.
    pub lease: Option<(Part, u64)>,
    /// Whether it only looks at a stream, which an adapter answers by itself.
    pub is_stream: bool,
}

/// The end of a request.
#[derive(Clone, Debug)]
pub struct Completion {
    /// The request.
    pub attempt: Attempt,
    /// The line of its end.
    pub at: Moment,
    /// Its type.
    pub kind: Kind,
    /// Whether it succeeded, or was refused because of the data.
    pub is_answer: bool,
    /// Whether it succeeded. A read that finds no such key has.
    pub is_success: bool,
    /// Its error in quotes, if that was kept.
    pub error: Option<String>,
}

/// The open requests, by their clients.
pub type Attempts = BTreeMap<u32, Attempt>;

impl Attempt {
    /// The request in an invocation. The names of a description's own requests mean nothing.
    pub fn of(sent: Moment, event: &Event, names: &Names, is_own: bool) -> Option<Self> {
        let key = |key: &u32, access| vec![(Part::Key(key.to_string()), access)];
        let (node, parts) = match event {
            Event::Read { node, key: name, .. } => (*node, key(name, Access::Read)),
            Event::Write { node, key: name, .. } | Event::Cas { node, key: name, .. } => {
                (*node, key(name, Access::Write))
            }
            Event::Request { node, .. } => (*node, all("broadcast")),
            Event::Other(other) => return Some(Self::of_other(sent, other, names, is_own)),
            _ => return None,
        };
        Some(Self { sent, node, parts, lease: None, is_stream: false })
    }

    fn of_other(sent: Moment, Other { f, value }: &Other, names: &Names, is_own: bool) -> Self {
        // The reader's fast path leaves the node of an earlier line in the invocation of a transaction.
        let name_of_node = value["node"].as_str().filter(|_| is_own || f != TXN);
        let node = name_of_node.and_then(|name| names.find(name)).unwrap_or(Node::UNNAMED);
        let mut attempt = Self { sent, node, parts: Vec::new(), lease: None, is_stream: !is_own && f == "watch" };
        attempt.parts = match (f.as_str(), value.get("key").map(name)) {
            _ if is_own => all(f),
            ("read", Some(key)) => vec![(Part::Key(key), Access::Read)],
            ("write" | "cas" | "append" | "put", Some(key)) => vec![(Part::Key(key), Access::Write)],
            ("send", Some(key)) => vec![(Part::Log(key), Access::Write)],
            ("poll", _) => {
                let logs = value["offsets"].as_object().into_iter().flatten();
                logs.map(|(key, _)| (Part::Log(shortened(key)), Access::Read)).collect()
            }
            ("acquire" | "renew", Some(key)) => {
                let lease_ns = value["lease_ms"].as_u64().map_or(u64::MAX, |ms| ms.saturating_mul(1_000_000));
                attempt.lease = Some((Part::Lock(key.clone()), lease_ns));
                Vec::from_iter((f == "acquire").then_some((Part::Lock(key), Access::Write)))
            }
            // They may succeed without a change, or need a token.
            (_, Some(_)) => Vec::new(),
            (_, None) => all(f),
        };
        attempt
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Part::Key(name) => write!(f, "key {name}"),
            Part::Lock(name) => write!(f, "lock {name}"),
            Part::Log(name) => write!(f, "log {name}"),
            Part::Requests(name) => write!(f, "`{name}`"),
        }
    }
}

fn all(f: &str) -> Vec<(Part, Access)> {
    vec![(Part::Requests(shortened(f)), Access::Write)]
}

/// A poll names a log by a text, whatever its key was.
fn name(key: &Value) -> String {
    key.as_str().map_or_else(|| excerpt(key), shortened)
}
