//! The table of requests that the ledger records, because several checkers need them: to sets, counters, logs, locks,
//! payments, and stores that clients watch. A request that only one checker needs has no row here; see
//! `Property::wants`.

use serde_json::Value;

use super::Ledger;
use super::answers::RecordedReply;
use super::payments::{Author, Reading};
use super::requests::{Counting, Number, RecordedRequest};
use crate::op::Kind;

/// A type of request.
pub(crate) struct RequestType {
    /// The `f` of the request's ops.
    pub f: &'static str,
    /// The keys that the request's value must have, besides a node.
    pub needs: Needs,
    /// The statistics in which the request counts.
    pub counting: Counting,
    /// Records an invocation or a completion, with its value.
    pub record: Record,
}

type Record = fn(&mut Ledger, &RecordedRequest, &Value);

/// Which keys an op's value must have to be a request of this type. The name alone is not enough: in a foreign history
/// without a header, it may mean anything.
#[derive(Clone, Copy)]
pub(crate) enum Needs {
    /// The value needs no key.
    Nothing,
    /// The value needs one of these keys. Without one, a history with a header is wrong.
    OneOf(&'static [&'static str]),
    /// Like `OneOf`, for a request that was added to format 1 later, so that a history may use its name for custom ops.
    /// An op without a key is one of those, unless the history promises a property that needs the request.
    OneOfOrCustom(&'static [&'static str]),
    /// The value must not have this key, which would make it a request to a register.
    No(&'static str),
}

/// Requests whose success does not show that the system has recovered from a fault.
const UNTIMED: Counting = Counting { recovery: None, ..Counting::FULLY };
/// Requests whose ops carry a `number`, which identifies them, so that they need no pairing.
const NUMBERED: Counting = Counting { is_paired: false, recovery: Some(Number::Field("number")), ..Counting::FULLY };
/// Payments, which the field `charge` identifies.
const CHARGES: Counting = Counting { by_kind: false, recovery: Some(Number::Field("charge")), ..NUMBERED };
/// Reads of a node's whole content, which the verdict does not count as requests.
const FULL_READ: Counting = Counting { in_verdict: false, ..UNTIMED };
/// The read of the payment service's list of charges, which counts in no statistic.
const AUDIT: Counting = Counting { is_paired: false, by_kind: false, ..FULL_READ };

const REQUEST_TYPES: &[RequestType] = &[
    RequestType { f: "read", needs: Needs::No("key"), counting: FULL_READ, record: read },
    untimed("add", Needs::OneOf(&["element", "delta"]), add),
    untimed("send", Needs::OneOf(&["msg"]), |ledger, request, value| ledger.topics.send(request, value)),
    untimed("poll", Needs::OneOf(&["offsets"]), |ledger, request, value| {
        ledger.topics.poll(request, value, request.is_after_heal)
    }),
    untimed("commit_offsets", Needs::OneOf(&["offsets"]), |ledger, request, value| {
        ledger.topics.commit(request, value)
    }),
    untimed("list_committed_offsets", Needs::OneOf(&["keys"]), |ledger, request, value| {
        ledger.topics.list(request, value)
    }),
    untimed("acquire", Needs::OneOf(&["key"]), |ledger, request, value| ledger.locks.acquire(request, value)),
    untimed("release", Needs::OneOf(&["key"]), |ledger, request, value| ledger.locks.release(request, value)),
    untimed("renew", Needs::OneOfOrCustom(&["token"]), |ledger, request, value| ledger.locks.renew(request, value)),
    untimed("load", Needs::OneOfOrCustom(&["key"]), load),
    untimed("store", Needs::OneOfOrCustom(&["value"]), store),
    untimed("put", Needs::OneOfOrCustom(&["value"]), |ledger, request, value| ledger.watches.change(request, value)),
    untimed("remove", Needs::OneOfOrCustom(&["key"]), |ledger, request, value| ledger.watches.change(request, value)),
    untimed("list", Needs::OneOfOrCustom(&["node"]), |ledger, request, value| ledger.watches.list(request, value)),
    untimed("watch", Needs::OneOfOrCustom(&["from"]), |ledger, request, value| ledger.watches.watch(request, value)),
    RequestType { f: "charge", needs: Needs::Nothing, counting: CHARGES, record: charge },
    RequestType { f: "ledger", needs: Needs::Nothing, counting: AUDIT, record: read_charges },
    RequestType { f: "echo", needs: Needs::Nothing, counting: NUMBERED, record: echo },
    RequestType { f: "generate", needs: Needs::Nothing, counting: NUMBERED, record: generate },
];

/// The type of request with this `f`.
pub(crate) fn find(f: &str) -> Option<&'static RequestType> {
    REQUEST_TYPES.iter().find(|request_type| request_type.f == f)
}

impl RequestType {
    /// Whether an op that has this `f` and this value is a request of this type.
    pub(crate) fn fits(&self, value: &Value) -> bool {
        match self.needs {
            Needs::Nothing | Needs::OneOf(_) => true,
            Needs::OneOfOrCustom(keys) => keys.iter().any(|key| value.get(key).is_some()),
            Needs::No(key) => value.get(key).is_none(),
        }
    }
}

/// A type of request that counts everywhere except in the recovery times.
const fn untimed(f: &'static str, needs: Needs, record: Record) -> RequestType {
    RequestType { f, needs, counting: UNTIMED, record }
}

/// Records a read of a node's whole content, which may be a set, broadcast messages or a counter.
fn read(ledger: &mut Ledger, request: &RecordedRequest, value: &Value) {
    // If reads are not judged, broadcasts were not recorded for them either.
    if ledger.judges_reads || value.get("messages").is_none() {
        ledger.reads.record(request, value);
        ledger.counters.read(request, value);
    }
}

/// Records an add to a set or to a counter.
fn add(ledger: &mut Ledger, request: &RecordedRequest, value: &Value) {
    match value.get("element") {
        Some(element) => ledger.reads.elements.add(request, element),
        None => ledger.counters.record_add(request, &value["delta"]),
    }
}

/// Records a read of the value that a lock guards.
fn load(ledger: &mut Ledger, request: &RecordedRequest, value: &Value) {
    ledger.locks.access(request, value);
    ledger.resources.load(request, value);
}

/// Records a write of the value that a lock guards.
fn store(ledger: &mut Ledger, request: &RecordedRequest, value: &Value) {
    ledger.locks.access(request, value);
    ledger.resources.store(request, value);
}

fn charge(ledger: &mut Ledger, &RecordedRequest { kind, at, client, node, .. }: &RecordedRequest, value: &Value) {
    ledger.payments.request(kind, at, Author::Client(client, node), value, ledger.faults.fault_state());
}

fn read_charges(ledger: &mut Ledger, &RecordedRequest { kind, at, client, node, .. }: &RecordedRequest, value: &Value) {
    let records = value["ledger"].as_array().map_or(&[][..], Vec::as_slice);
    match kind {
        Kind::Invoke => ledger.payments.request_charges(at, client),
        Kind::Ok => ledger.payments.read(Reading { at, client, server: node }, records),
        Kind::Fail | Kind::Info => {}
    }
}

fn echo(ledger: &mut Ledger, &RecordedRequest { kind, at, client, node, .. }: &RecordedRequest, value: &Value) {
    match kind {
        Kind::Invoke => ledger.answers.request_echo(at, client, &value["echo"]),
        Kind::Ok => ledger.answers.receive_echo(RecordedReply { at, client, node }, &value["echo"]),
        Kind::Fail | Kind::Info => ledger.answers.end_echo(client),
    }
}

fn generate(ledger: &mut Ledger, &RecordedRequest { kind, at, client, node, .. }: &RecordedRequest, value: &Value) {
    if kind == Kind::Ok {
        ledger.answers.receive_id(RecordedReply { at, client, node }, &value["id"]);
    }
}
