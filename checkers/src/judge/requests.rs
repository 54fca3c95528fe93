//! Requests of clients that checkers take themselves ([`Property::wants`]), or that the ledger records for them ([`objects`]).
//!
//! The judge does what is the same for all of them: it pairs completions with invocations, and counts the requests for the verdict,
//! the coverage and the recovery times.

use std::collections::BTreeMap;

use serde_json::Value;

use super::Judge;
use crate::ledger::executions::is_execution;
use crate::ledger::faults::Moment;
use crate::ledger::nodes::MAX_NODES;
use crate::ledger::objects;
use crate::ledger::requests::{Counting, Number};
use crate::op::{Event, Kind, Names, Node, Op, Other};
use crate::properties::test_commands;
use crate::property::{Property, RecordedRequest};

/// By the `f` of a request: the checkers that want it.
pub(super) type Wanted = BTreeMap<&'static str, Vec<usize>>;

/// What a line says about its request.
#[derive(Clone, Copy)]
pub(super) struct Sent<'a> {
    pub(super) client: u32,
    pub(super) node: Node,
    pub(super) f: &'a str,
    /// Whether it changes nothing. It only matters in the invocation.
    pub(super) only_reads: bool,
}

pub(super) fn wanted(checkers: &[Box<dyn Property>]) -> Wanted {
    let mut wanted = Wanted::new();
    for (at, checker) in checkers.iter().enumerate() {
        checker.wants().iter().for_each(|f| wanted.entry(f).or_default().push(at));
    }
    wanted
}

impl Judge {
    /// Takes a client's op if it is part of the execution of a test, which is no request. Returns whether it is.
    #[inline]
    pub(super) fn execution(&mut self, op: &Op, client: u32, names: &Names) -> bool {
        let Event::Other(other) = &op.event else { return false };
        // A description's own requests may have any name and any fields.
        let has_tests = || self.header.iter().any(|header| header.promises.contains_key(test_commands::NAME));
        if !is_execution(other) || self.own.is_some() && !has_tests() {
            return false;
        }
        let (node, faults) = (node_of(&other.value, names), self.ledger.faults.all().next());
        if node.at() < MAX_NODES {
            self.ledger.executions.record(client, node, op.kind, self.last, &other.value, faults.is_some());
        }
        node.at() < MAX_NODES
    }

    /// Passes a client's op to the checkers that want it. Returns whether any does.
    pub(super) fn wanted_request(&mut self, op: &Op, client: u32, names: &Names) -> bool {
        let Event::Other(other) = &op.event else { return false };
        let (f, value) = (other.f.as_str(), &other.value);
        let Some(checkers) = self.wanted.get(f) else { return false };
        let only_reads = op.kind == Kind::Invoke && checkers.iter().any(|at| self.checkers[*at].only_reads(f, value));
        let sent = Sent { client, node: node_of(value, names), f, only_reads };
        let request = self.track(op, sent);
        for at in &self.wanted[f] {
            self.checkers[*at].requested(&self.ledger, &request, f, value);
        }
        true
    }

    /// Passes a client's op to the ledger, if that records such requests.
    pub(super) fn recorded_request(&mut self, op: &Op, client: u32, Other { f, value }: &Other, names: &Names) {
        let (object, node) = (objects::find(f), node_of(value, names));
        match object.filter(|object| object.fits(value) && node != Node::UNNAMED) {
            Some(object) => {
                let sent = Sent { client, node, f, only_reads: false };
                let mut request = self.track_as(op, sent, object.counting, value);
                // The final reads are over, so nobody owes this write.
                if self.ledger.parts.rewrite.is_some() && op.kind == Kind::Ok && matches!(&**f, "send" | "put") {
                    request.kind = Kind::Info;
                }
                (object.record)(&mut self.ledger, &request, value);
            }
            None if object.is_none_or(|object| object.counting.by_kind) => self.ledger.requests.count(f, op.kind),
            None => {}
        }
    }

    /// Pairs a completion with its invocation, and counts the request.
    pub(super) fn track(&mut self, op: &Op, sent: Sent<'_>) -> RecordedRequest {
        let Sent { client, f, only_reads, .. } = sent;
        if op.kind == Kind::Invoke {
            self.ledger.service.asked(client, f, only_reads);
        }
        self.track_as(op, sent, Counting::FULLY, &Value::Null)
    }

    fn track_as(&mut self, op: &Op, sent: Sent<'_>, counting: Counting, value: &Value) -> RecordedRequest {
        let (kind, at, Sent { client, node, .. }) = (op.kind, Moment::of(op), sent);
        let request = match counting.is_paired {
            true => self.ledger.requests.take(kind, at, client, node),
            false => RecordedRequest { kind, asked: at, at, client, node, is_after_heal: false },
        };
        let number = counting.recovery.map(|number| match number {
            Number::Line => request.asked.index,
            Number::Field(name) => value[name].as_u64().unwrap_or_default(),
        });
        match (number, op.kind) {
            (Some(number), Kind::Invoke) => self.ledger.recovery.asked(number, op.time),
            (Some(number), Kind::Ok) => self.ledger.recovery.acknowledged(number, op.time),
            _ => {}
        }
        if counting.by_kind {
            self.ledger.requests.count(sent.f, op.kind);
        }
        if counting.in_verdict {
            self.counts_request(op.kind);
        }
        request
    }

    /// Counts a request, or its end.
    pub(super) fn counts_request(&mut self, kind: Kind) {
        match kind {
            Kind::Invoke => self.counts.invoked += 1,
            Kind::Ok => self.counts.acknowledged += 1,
            Kind::Fail => self.counts.failed += 1,
            Kind::Info => {}
        }
        self.completed += u64::from(kind != Kind::Invoke);
    }
}

/// The node in the value of a client's op.
pub(super) fn node_of(value: &Value, names: &Names) -> Node {
    value.get("node").and_then(Value::as_str).and_then(|name| names.find(name)).unwrap_or(Node::UNNAMED)
}
