//! The workloads of transactions over lists or registers, as in Maelstrom and Elle.
//!
//! A few keys are live at a time, so that transactions conflict. A key is replaced after some writes, so that reads
//! stay short. A plan stores each transaction as the body of its request, such as `{"txn": [["r", 4, null], ["append",
//! 4, 17]]}`. Each micro-operation is a verb, a key and a value. After a fault, a register may be replaced by one of
//! the [`Substitutes`], so that no write overwrites evidence of a loss.
//!
//! This file is a set of callbacks. `draw` writes the bodies into a plan, and `check` validates them. In a run,
//! `accesses` reports what a request does to its keys, and `fields` and `substitute` build it. A plan's request is an
//! `Ask::Txn`, which may write, or an `Ask::Query`, which only reads.

mod clients;

use serde_json::{Value, json};

use self::clients::TxnClients;
use super::request::{Effect, Record, RequestType, are_rows, column, items, request};
use super::storage::{Access, SUBSTITUTES_MAX, Storage, Substitutes};
use super::{Asked, BASE, Bodies, Finals, Pattern, Workload};
use crate::generator::Generator;
use crate::plan::{Ask, Plan};
use crate::setting::Transactions;

/// The numbers of live keys that a plan draws from, unless the user has chosen. Write skew needs a few keys.
const KEYS: [u32; 6] = [2, 3, 5, 5, 5, 8];
/// The numbers of writes after which a key is replaced, to draw from likewise. Some bugs need new keys.
const WRITES: [u32; 4] = [4, 16, 32, 32];
/// The most micro-operations of a transaction, unless the user has chosen.
const LENGTH_MAX: u32 = 4;

const APPEND: &str = "append";
const WRITE: &str = "w";
const READ: &str = "r";

/// The request for a transaction. `form` validates the reply, and `fields` builds the request.
pub(super) const TXN: RequestType = RequestType {
    // The result is in the reply's field `txn`, and the history records it unshortened.
    result: Some("txn"),
    record: Record::Exact,
    form: Some((
        |txn| are_rows(txn, |op| op.len() == 3 && op[0].is_string()),
        r#"like [["r",4,[17]],["append",4,18]]"#,
    )),
    fields: |plan, number, key| plan.bodies.get(&number).cloned().unwrap_or_else(|| probe(plan, number, key)),
    substitute,
    // The request's `type`, and the main property that judges such requests. A workload has its own `properties`.
    ..request!("txn", "serializable")
};
/// A transaction that only reads.
pub(super) const QUERY: RequestType = RequestType { effect: Effect::Read, ..TXN };
/// The read of one key at the end of a run.
const FINAL: RequestType =
    RequestType { effect: Effect::ReadKey, fields: |_, _, key| json!({ "txn": [[READ, key, null]] }), ..TXN };

pub(super) const LIST_APPEND: Workload = Workload {
    name: "txn-list-append",
    what: "concurrent clients run transactions that read a few lists and append to them",
    options: "--key-count, --max-txn-length, --max-writes-per-key",
    asks: Ask::Txn,
    // The bundled system that this workload implies.
    algorithm: "txn-store",
    requests: &[&TXN],
    properties: &["strict-serializable"],
    // A run ends with a read of each key. These reads are not in the plan, and have the number 0.
    finals: Finals::Keys(|key| FINAL.with(0, key)),
    // If the system promises durability, these clients reread a key after the heal until it shows the acknowledged
    // writes.
    clients: |_| Box::<TxnClients>::default(),
    // Several requests go to different nodes at once.
    pattern: Pattern::Contended,
    read: Some(Ask::Query),
    bodies: Some(Bodies { draw: |plan, setting, rng| draw(plan, APPEND, setting.transactions, rng), ..BODIES }),
    storage: Some(STORAGE),
    ..BASE
};

pub(super) const RW_REGISTER: Workload = Workload {
    name: "txn-rw-register",
    what: "concurrent clients run transactions that read and write a few registers",
    bodies: Some(BODIES),
    storage: Some(Storage { substitutes_max: SUBSTITUTES_MAX, ..STORAGE }),
    ..LIST_APPEND
};

/// Lists only grow (`cumulative`), so they need no substitutes.
const STORAGE: Storage = Storage { accesses, ..Storage::cumulative(|key| FINAL.with(0, key)) };

const BODIES: Bodies = Bodies {
    draw: |plan, setting, rng| draw(plan, WRITE, setting.transactions, rng),
    check,
    keys: |body| items(&body["txn"]).iter().filter_map(|op| op[1].as_u64()).collect(),
    smaller,
};

/// The writes and appends of a body.
fn write_ops(body: &Value) -> impl Iterator<Item = &Value> {
    items(&body["txn"]).iter().filter(|op| op[0] != READ)
}

/// The keys of a transaction, each once, in the order in which they first appear.
fn distinct_keys(body: &Value) -> Vec<u64> {
    let mut keys = Vec::new();
    for key in items(&body["txn"]).iter().filter_map(|op| op[1].as_u64()) {
        if !keys.contains(&key) {
            keys.push(key);
        }
    }
    keys
}

/// What a request does to each of its keys.
fn accesses(plan: &Plan, asked: Asked) -> Vec<(u64, Access)> {
    let Asked::Body(body) = asked else { return Vec::new() };
    let body = (body.request_type.fields)(plan, body.number, body.key);
    distinct_keys(&body).into_iter().map(|key| (key, access_to(key, &body))).collect()
}

fn access_to(key: u64, body: &Value) -> Access {
    match write_ops(body).find(|op| op[1] == key) {
        Some(op) if op[0] == WRITE => Access::Overwrite,
        Some(_) => Access::Append,
        None => Access::Read,
    }
}

/// Replaces the keys of a transaction with their substitutes, which are in the order of [`distinct_keys`].
fn substitute(body: &mut Value, substitutes: &Substitutes) {
    let keys = distinct_keys(body);
    for key in column(body.get_mut("txn"), 1) {
        if let Some(position) = keys.iter().position(|other| key == other) {
            *key = substitutes.key(position, keys[position]).into();
        }
    }
}

/// The verb with which the plan's transactions write. Their bodies decide, because a plan that was written by hand need
/// not name its workload.
fn write_verb(plan: &Plan) -> &'static str {
    match plan.bodies.values().flat_map(write_ops).next() {
        Some(op) if op[0] == WRITE => WRITE,
        None if plan.workload == RW_REGISTER.name => WRITE,
        _ => APPEND,
    }
}

/// The body of a write that probes whether the system serves. Neither it nor its key is in the plan.
fn probe(plan: &Plan, number: u64, key: u64) -> Value {
    match write_verb(plan) {
        WRITE => json!({ "txn": [[READ, key, null], [WRITE, key, number]] }),
        _ => json!({ "txn": [[APPEND, key, number]] }),
    }
}

/// A key that transactions currently use.
struct LiveKey {
    key: u64,
    /// The number of writes so far, which is also the last value written.
    writes: u32,
}

/// Generates a transaction for each operation of the plan. `wanted` has the user's options.
fn draw(plan: &mut Plan, verb: &str, wanted: Transactions, rng: &mut Generator) {
    let keys = u64::from(wanted.keys.unwrap_or(KEYS[rng.random_range(0..KEYS.len())]).max(1));
    let writes_max = wanted.writes_per_key.unwrap_or(WRITES[rng.random_range(0..WRITES.len())]);
    let min_length = wanted.length_min.unwrap_or(1).max(1);
    let max_length = wanted.length_max.unwrap_or(LENGTH_MAX).max(min_length);

    // There is a slot for each live key. A slot that was never used holds the key with its own number.
    let mut slots = std::collections::BTreeMap::<u64, LiveKey>::new();
    let mut next_key = keys;
    for operation in &plan.operations {
        let length = rng.random_range(min_length..=max_length) as usize;
        let mut ops = Vec::<Value>::new();
        while ops.len() < length {
            let slot = rng.random_range(0..keys);
            let live = slots.entry(slot).or_insert(LiveKey { key: slot, writes: 0 });
            let is_write = operation.ask == Ask::Txn && rng.random_range(0..2) == 0;

            // A register is read before it is written. That names the previous version, which makes the verdict exact.
            let must_read_first = verb == WRITE && !wanted.blind_writes && !ops.iter().any(|op| op[1] == live.key);
            if !is_write || must_read_first {
                ops.push(json!([READ, live.key, null]));
            }
            // Even with a maximum length of 1, a write must fit after its read.
            if is_write && ops.len() < max_length.max(2) as usize {
                live.writes += 1;
                ops.push(json!([verb, live.key, live.writes]));
            }

            if live.writes >= writes_max.max(1) {
                *live = LiveKey { key: next_key, writes: 0 };
                next_key += 1;
            }
        }
        plan.bodies.insert(operation.number, json!({ "txn": ops }));
    }
}

/// Validates the body of a request in a plan.
fn check(plan: &Plan, _: Ask, body: Option<&Value>) -> Result<(), String> {
    let Some(body) = body.filter(|body| is_valid_txn(body)) else {
        return Err(r#"needs a body like {"txn":[["r",4,null],["append",4,17]]}"#.to_owned());
    };

    let verb = write_verb(plan);
    match write_ops(body).find(|op| op[0] != verb) {
        Some(op) => {
            Err(format!("has {}, but others have \"{verb}\"; a plan can use lists or registers, not both", op[0]))
        }
        None => Ok(()),
    }
}

fn is_valid_txn(body: &Value) -> bool {
    let has_one_field = body.as_object().is_some_and(|fields| fields.len() == 1);
    has_one_field && are_rows(&body["txn"], is_valid_op) && !items(&body["txn"]).is_empty()
}

fn is_valid_op(op: &[Value]) -> bool {
    let [verb, key, value] = op else { return false };
    let is_read = verb == READ && value.is_null();
    let is_write = (verb == APPEND || verb == WRITE) && value.is_u64();
    key.is_u64() && (is_read || is_write)
}

/// The candidates for shrinking a transaction: it loses each of its operations in turn.
fn smaller(body: &Value) -> Vec<Value> {
    let ops = items(&body["txn"]);
    if ops.len() <= 1 {
        return Vec::new();
    }
    (0..ops.len()).map(|index| json!({ "txn": ([&ops[..index], &ops[index + 1..]].concat()) })).collect()
}
