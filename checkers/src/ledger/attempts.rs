//! Describes a client's request for the checks of recovery: to which node it went, when, and which keys it names.
//!
//! The judge keeps an [`OpenRequest`] from the invocation on, and turns it into a [`Completion`] with the reply.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::Value;

use super::faults::Moment;
use super::transactions::micro_ops::TXN;
use crate::op::{Event, Kind, Names, Node, Other};
use crate::text::{excerpt, shortened};

/// A key, lock or log that a system may serve or not, independently of the others.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DataItem {
    /// A register, a key of transactions, or one that clients watch.
    Key(String),
    /// A lock.
    Lock(String),
    /// A log.
    Log(String),
    /// All requests with this `f`, if they name no key.
    Requests(String),
}

/// What a request does with a key, lock or log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// A read or a poll.
    Read,
    /// A write, or an attempt to acquire a lock.
    Write,
}

/// A client's request, from its invocation until it completes.
#[derive(Clone, Debug)]
pub(crate) struct OpenRequest {
    /// The line of the invocation.
    pub sent: Moment,
    /// The node that received the request.
    pub node: Node,
    /// The keys, locks and logs that the request needs.
    pub parts: Vec<(DataItem, Access)>,
    /// The lock that the request may get or keep, and the lease in ns.
    pub lease: Option<(DataItem, u64)>,
    /// Whether the request only polls an open watch, which an adapter answers without the node.
    pub is_watch: bool,
}

/// A request with its completion.
#[derive(Clone, Debug)]
pub(crate) struct Completion {
    /// The request.
    pub request: OpenRequest,
    /// The line of the completion.
    pub at: Moment,
    /// `Ok`, `Fail` or `Info`.
    pub kind: Kind,
    /// Whether the request succeeded, or was refused because of the data.
    pub is_answer: bool,
    /// Whether the request succeeded. A read that finds no such key counts as a success.
    pub is_success: bool,
    /// The error text in quotes, if it was kept.
    pub error: Option<String>,
}

/// The open requests, by their clients.
pub(crate) type OpenRequests = BTreeMap<u32, OpenRequest>;

impl OpenRequest {
    /// Parses an invocation. If a description defines the requests (`is_custom`), their names mean nothing.
    pub(crate) fn of(sent: Moment, event: &Event, names: &Names, is_custom: bool) -> Option<Self> {
        let key = |key: &u32, access| vec![(DataItem::Key(key.to_string()), access)];
        let (node, parts) = match event {
            Event::Read { node, key: name, .. } => (*node, key(name, Access::Read)),
            Event::Write { node, key: name, .. } | Event::Cas { node, key: name, .. } => {
                (*node, key(name, Access::Write))
            }
            Event::Request { node, .. } => (*node, whole_request_type("broadcast")),
            Event::Other(other) => return Some(Self::of_other(sent, other, names, is_custom)),
            _ => return None,
        };
        Some(Self { sent, node, parts, lease: None, is_watch: false })
    }

    /// Parses an invocation whose value the reader has left as JSON.
    fn of_other(sent: Moment, Other { f, value }: &Other, names: &Names, is_custom: bool) -> Self {
        // The op of a transaction may have a stale `node`, because the reader's fast path reuses it. The judge sets the
        // real one afterwards.
        let name_of_node = value["node"].as_str().filter(|_| is_custom || f != TXN);
        let node = name_of_node.and_then(|name| names.find(name)).unwrap_or(Node::UNNAMED);
        let mut request = Self { sent, node, parts: Vec::new(), lease: None, is_watch: !is_custom && f == "watch" };
        request.parts = match (f.as_str(), value.get("key").map(key_text)) {
            _ if is_custom => whole_request_type(f),
            ("read", Some(key)) => vec![(DataItem::Key(key), Access::Read)],
            ("write" | "cas" | "append" | "put", Some(key)) => vec![(DataItem::Key(key), Access::Write)],
            ("send", Some(key)) => vec![(DataItem::Log(key), Access::Write)],
            ("poll", _) => {
                let logs = value["offsets"].as_object().into_iter().flatten();
                logs.map(|(key, _)| (DataItem::Log(shortened(key)), Access::Read)).collect()
            }
            ("acquire" | "renew", Some(key)) => {
                let lease_ns = value["lease_ms"].as_u64().map_or(u64::MAX, |ms| ms.saturating_mul(1_000_000));
                request.lease = Some((DataItem::Lock(key.clone()), lease_ns));
                Vec::from_iter((f == "acquire").then_some((DataItem::Lock(key), Access::Write)))
            }
            // Other requests with a key may succeed without a change, or need a token, so they prove nothing about it.
            (_, Some(_)) => Vec::new(),
            (_, None) => whole_request_type(f),
        };
        request
    }
}

impl fmt::Display for DataItem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DataItem::Key(name) => write!(f, "key {name}"),
            DataItem::Lock(name) => write!(f, "lock {name}"),
            DataItem::Log(name) => write!(f, "log {name}"),
            DataItem::Requests(name) => write!(f, "`{name}`"),
        }
    }
}

/// For requests without a key: a single item that stands for all requests with this `f`.
fn whole_request_type(f: &str) -> Vec<(DataItem, Access)> {
    vec![(DataItem::Requests(shortened(f)), Access::Write)]
}

/// A key as text. A poll names a log by a string, whatever type its key had in a send.
fn key_text(key: &Value) -> String {
    key.as_str().map_or_else(|| excerpt(key), shortened)
}
