//! The table of requests that the ledger records, because several checkers need them: to sets, counters, logs, locks, payments, and
//! stores that clients watch. A request that only its own checker needs has no row here; see `Property::wants`.

use serde_json::Value;

use super::Ledger;
use super::answers::RecordedReply;
use super::payments::{Author, Reading};
use super::requests::{Counting, Number, RecordedRequest};
use crate::op::Kind;

/// A type of request.
pub struct Object {
    /// The `f` of its ops.
    pub f: &'static str,
    /// What its value must have, besides a node.
    pub needs: Needs,
    /// Where it counts.
    pub counting: Counting,
    /// Records an invocation or a completion, with its value.
    pub record: Record,
}

type Record = fn(&mut Ledger, &RecordedRequest, &Value);

/// The keys of which a value needs one. In a foreign history without a header, the name of a request may mean anything.
#[derive(Clone, Copy)]
pub enum Needs {
    /// None.
    Nothing,
    /// Without one, a history with a header is wrong.
    OneOf(&'static [&'static str]),
    /// Format 1 did not know this request at first, so a history may use its name for ops of its own. Without a key, the op is one
    /// of those, unless the history promises a property that needs the request.
    Lately(&'static [&'static str]),
    /// With this key, it is a request to a register.
    No(&'static str),
}

/// Requests whose success does not show that the system has recovered from a fault.
const UNTIMED: Counting = Counting { recovery: None, ..Counting::FULLY };
const NUMBERED: Counting = Counting { is_paired: false, recovery: Some(Number::Field("number")), ..Counting::FULLY };
const OF_CHARGES: Counting = Counting { by_kind: false, recovery: Some(Number::Field("charge")), ..NUMBERED };
/// A look at all that a node has.
const LOOK: Counting = Counting { in_verdict: false, ..UNTIMED };
const AUDIT: Counting = Counting { is_paired: false, by_kind: false, ..LOOK };

const OBJECTS: &[Object] = &[
    Object { f: "read", needs: Needs::No("key"), counting: LOOK, record: read },
    object("add", Needs::OneOf(&["element", "delta"]), add),
    object("send", Needs::OneOf(&["msg"]), |to, of, value| to.topics.send(of, value)),
    object("poll", Needs::OneOf(&["offsets"]), |to, of, value| to.topics.poll(of, value, of.is_after_heal)),
    object("commit_offsets", Needs::OneOf(&["offsets"]), |to, of, value| to.topics.commit(of, value)),
    object("list_committed_offsets", Needs::OneOf(&["keys"]), |to, of, value| to.topics.list(of, value)),
    object("acquire", Needs::OneOf(&["key"]), |to, of, value| to.locks.acquire(of, value)),
    object("release", Needs::OneOf(&["key"]), |to, of, value| to.locks.release(of, value)),
    object("renew", Needs::Lately(&["token"]), |to, of, value| to.locks.renew(of, value)),
    object("load", Needs::Lately(&["key"]), load),
    object("store", Needs::Lately(&["value"]), store),
    object("put", Needs::Lately(&["value"]), |to, of, value| to.watches.change(of, value)),
    object("remove", Needs::Lately(&["key"]), |to, of, value| to.watches.change(of, value)),
    object("list", Needs::Lately(&["node"]), |to, of, value| to.watches.list(of, value)),
    object("watch", Needs::Lately(&["from"]), |to, of, value| to.watches.watch(of, value)),
    Object { f: "charge", needs: Needs::Nothing, counting: OF_CHARGES, record: charge },
    Object { f: "ledger", needs: Needs::Nothing, counting: AUDIT, record: charges },
    Object { f: "echo", needs: Needs::Nothing, counting: NUMBERED, record: echo },
    Object { f: "generate", needs: Needs::Nothing, counting: NUMBERED, record: generate },
];

/// The type of request with this `f`.
pub fn find(f: &str) -> Option<&'static Object> {
    OBJECTS.iter().find(|object| object.f == f)
}

impl Object {
    /// Whether an op with its `f` and this value is such a request.
    pub fn fits(&self, value: &Value) -> bool {
        match self.needs {
            Needs::Nothing | Needs::OneOf(_) => true,
            Needs::Lately(keys) => keys.iter().any(|key| value.get(key).is_some()),
            Needs::No(key) => value.get(key).is_none(),
        }
    }
}

const fn object(f: &'static str, needs: Needs, record: Record) -> Object {
    Object { f, needs, counting: UNTIMED, record }
}

fn read(ledger: &mut Ledger, request: &RecordedRequest, value: &Value) {
    // If reads are not judged, broadcasts were not recorded for them either.
    if ledger.judges_reads || value.get("messages").is_none() {
        ledger.reads.take(request, value);
        ledger.counters.read(request, value);
    }
}

fn add(ledger: &mut Ledger, request: &RecordedRequest, value: &Value) {
    match value.get("element") {
        Some(element) => ledger.reads.elements.add(request, element),
        None => ledger.counters.take(request, &value["delta"]),
    }
}

fn load(ledger: &mut Ledger, request: &RecordedRequest, value: &Value) {
    ledger.locks.access(request, value);
    ledger.resources.load(request, value);
}

fn store(ledger: &mut Ledger, request: &RecordedRequest, value: &Value) {
    ledger.locks.access(request, value);
    ledger.resources.store(request, value);
}

fn charge(ledger: &mut Ledger, &RecordedRequest { kind, at, client, node, .. }: &RecordedRequest, value: &Value) {
    ledger.payments.request(kind, at, Author::Client(client, node), value, ledger.faults.fault_state());
}

fn charges(ledger: &mut Ledger, &RecordedRequest { kind, at, client, node, .. }: &RecordedRequest, value: &Value) {
    let records = value["ledger"].as_array().map_or(&[][..], Vec::as_slice);
    match kind {
        Kind::Invoke => ledger.payments.seeks(at, client),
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
