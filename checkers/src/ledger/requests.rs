//! Pairs clients' invocations with their completions, and counts how many requests of each kind succeeded.

use std::collections::BTreeMap;

use super::faults::Moment;
use crate::linearizability::hashing::NumberMap;
use crate::op::{Kind, Node};

/// Represents a missing line.
pub(crate) const NEVER: u64 = u64::MAX;

/// How many kinds of requests to count.
const MAX_KINDS: usize = 64;

/// One op of a client's request: its invocation or its completion.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordedRequest {
    /// The type of this op.
    pub kind: Kind,
    /// The line of the request's invocation.
    pub asked: Moment,
    /// The line of this op.
    pub at: Moment,
    /// The client.
    pub client: u32,
    /// The node; [`Node::UNNAMED`] if the history does not say.
    pub node: Node,
    /// Whether the request was sent after the heal. False in a history without one.
    pub is_after_heal: bool,
}

/// The statistics in which a type of request counts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Counting {
    /// Whether a completion is paired with its invocation. Otherwise each of its lines stands for itself.
    pub is_paired: bool,
    /// Whether the request counts in the totals of the verdict.
    pub in_verdict: bool,
    /// Whether the request counts in the statistics of each kind.
    pub by_kind: bool,
    /// How the request is identified, if it counts for the recovery times.
    pub recovery: Option<Number>,
}

/// Where the number comes from that identifies a request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Number {
    /// The line of the request's invocation.
    Line,
    /// This field of the request's value.
    Field(&'static str),
}

impl Counting {
    /// A request that counts in all statistics.
    pub(crate) const FULLY: Self =
        Self { is_paired: true, in_verdict: true, by_kind: true, recovery: Some(Number::Line) };
}

/// How many requests of a kind there were.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Count {
    /// How many were sent.
    pub asked: u64,
    /// How many completed with `ok`.
    pub ok: u64,
}

/// All requests of a history.
#[derive(Debug, Default)]
pub(crate) struct RequestLedger {
    /// By kind.
    pub counts: BTreeMap<String, Count>,
    /// By client: when it sent its open request, and to which node.
    open: NumberMap<(Moment, Node)>,
    /// The line of the heal.
    healed: Option<u64>,
}

impl RequestLedger {
    /// Counts a request, or its completion.
    pub(crate) fn count(&mut self, f: &str, kind: Kind) {
        let count = Count { asked: u64::from(kind == Kind::Invoke), ok: u64::from(kind == Kind::Ok) };
        if let Some(known) = self.counts.get_mut(f) {
            known.asked += count.asked;
            known.ok += count.ok;
        } else if self.counts.len() < MAX_KINDS {
            self.counts.insert(f.to_owned(), count);
        }
    }

    /// Records the line of the heal.
    pub(crate) fn heal(&mut self, at: u64) {
        self.healed.get_or_insert(at);
    }

    /// Finds the request that this line completes. A reply without a request counts as its own request.
    pub(crate) fn pair(&mut self, kind: Kind, at: Moment, client: u32, node: Node) -> RecordedRequest {
        let (asked, node) = match kind {
            Kind::Invoke => {
                self.open.insert(client, (at, node));
                (at, node)
            }
            _ => self.open.remove(&client).unwrap_or((at, node)),
        };
        let is_after_heal = self.healed.is_some_and(|healed| asked.index > healed);
        RecordedRequest { kind, asked, at, client, node, is_after_heal }
    }
}
