//! Passes clients' requests to the checkers that want them (`Property::wants`), or to the ledger ([`objects`]).
//!
//! The judge does the work that all requests share: it pairs completions with invocations, and counts the requests for
//! the verdict, the coverage and the recovery times.

use serde_json::Value;

use super::Judge;
use crate::ledger::executions::is_execution;
use crate::ledger::faults::Moment;
use crate::ledger::nodes::MAX_NODES;
use crate::ledger::objects;
use crate::ledger::requests::{Counting, Number};
use crate::op::{Event, Kind, Names, Node, Op, Other};
use crate::properties::test_commands;
use crate::property::RecordedRequest;

/// The fields of an op that identify its request.
#[derive(Clone, Copy)]
pub(super) struct RequestInfo<'a> {
    pub(super) client: u32,
    pub(super) node: Node,
    pub(super) f: &'a str,
    /// Whether the request changes nothing. This only matters in the invocation.
    pub(super) only_reads: bool,
}

impl Judge {
    /// Records a client's op if it is part of an execution, which is no request. Returns whether it is.
    #[inline]
    pub(super) fn record_execution(&mut self, op: &Op, client: u32, names: &Names) -> bool {
        let Event::Other(other) = &op.event else { return false };
        // A description's custom requests may have any name and any fields.
        let has_tests = || self.header.iter().any(|header| header.promises.contains_key(test_commands::NAME));
        if !is_execution(other) || self.custom_checker.is_some() && !has_tests() {
            return false;
        }
        let node = node_of(&other.value, names);
        let is_disturbed = self.ledger.faults.all().next().is_some();
        if node.at() < MAX_NODES {
            self.ledger.executions.record(client, node, op.kind, self.last, &other.value, is_disturbed);
        }
        node.at() < MAX_NODES
    }

    /// Passes a client's op to the checkers that want it. Returns whether any does.
    pub(super) fn request_for_checkers(&mut self, op: &Op, client: u32, names: &Names) -> bool {
        let Event::Other(other) = &op.event else { return false };
        let f = other.f.as_str();
        let value = &other.value;
        if !self.checkers.wants_request(f) {
            return false;
        }

        let only_reads = op.kind == Kind::Invoke && self.checkers.only_reads(f, value);
        let info = RequestInfo { client, node: node_of(value, names), f, only_reads };
        let request = self.track_request(op, info);
        self.checkers.requested(&self.ledger, &request, f, value);
        true
    }

    /// Passes a client's op to the ledger, if that records such requests.
    pub(super) fn request_for_ledger(&mut self, op: &Op, client: u32, Other { f, value }: &Other, names: &Names) {
        let known_type = objects::find(f);
        let node = node_of(value, names);
        match known_type.filter(|known| known.fits(value) && node != Node::UNNAMED) {
            Some(request_type) => {
                let info = RequestInfo { client, node, f, only_reads: false };
                let mut request = self.track_as(op, info, request_type.counting, value);
                // The harness is rewriting keys after the final reads. No read will show this write, so it must not
                // count as acknowledged.
                if self.ledger.parts.rewrite.is_some() && op.kind == Kind::Ok && matches!(&**f, "send" | "put") {
                    request.kind = Kind::Info;
                }
                (request_type.record)(&mut self.ledger, &request, value);
            }

            // The ledger has no record for this request, or it is malformed, so it is at most counted.
            None if known_type.is_none_or(|known| known.counting.by_kind) => self.ledger.requests.count(f, op.kind),
            None => {}
        }
    }

    /// Pairs a completion with its invocation, and counts the request.
    pub(super) fn track_request(&mut self, op: &Op, info: RequestInfo<'_>) -> RecordedRequest {
        let RequestInfo { client, f, only_reads, .. } = info;
        if op.kind == Kind::Invoke {
            self.ledger.service.asked(client, f, only_reads);
        }
        self.track_as(op, info, Counting::FULLY, &Value::Null)
    }

    /// Pairs and counts a request as far as `counting` asks for it.
    fn track_as(&mut self, op: &Op, info: RequestInfo<'_>, counting: Counting, value: &Value) -> RecordedRequest {
        let RequestInfo { client, node, .. } = info;
        let kind = op.kind;
        let at = Moment::of(op);
        let request = if counting.is_paired {
            self.ledger.requests.pair(kind, at, client, node)
        } else {
            RecordedRequest { kind, asked: at, at, client, node, is_after_heal: false }
        };

        // To time the recovery from faults, the invocation and its `ok` need a common id.
        let recovery_id = counting.recovery.map(|source| match source {
            Number::Line => request.asked.index,
            Number::Field(name) => value[name].as_u64().unwrap_or_default(),
        });
        match (recovery_id, op.kind) {
            (Some(recovery_id), Kind::Invoke) => self.ledger.recovery.asked(recovery_id, op.time),
            (Some(recovery_id), Kind::Ok) => self.ledger.recovery.acknowledged(recovery_id, op.time),
            _ => {}
        }

        if counting.by_kind {
            self.ledger.requests.count(info.f, op.kind);
        }
        if counting.in_verdict {
            self.count_request(op.kind);
        }
        request
    }

    /// Counts an invocation or a completion for the verdict.
    pub(super) fn count_request(&mut self, kind: Kind) {
        match kind {
            Kind::Invoke => self.counts.invoked += 1,
            Kind::Ok => self.counts.acknowledged += 1,
            Kind::Fail => self.counts.failed += 1,
            Kind::Info => {}
        }
        if kind != Kind::Invoke {
            self.completed_requests += 1;
        }
    }
}

/// The node in the value of a client's op.
pub(super) fn node_of(value: &Value, names: &Names) -> Node {
    value.get("node").and_then(Value::as_str).and_then(|name| names.find(name)).unwrap_or(Node::UNNAMED)
}
