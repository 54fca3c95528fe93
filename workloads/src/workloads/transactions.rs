//! Transactions over lists or registers, as in Maelstrom and Elle.
//!
//! A few keys are live at a time, so that transactions meet. A key is replaced after some writes, so that reads stay short.

mod sessions;

use serde_json::{Value, json};

use self::sessions::Sessions;
use super::request::{Effect, Record, RequestType, are_rows, column, items, request};
use super::storage::{Access, SUBSTITUTES_MAX, Storage, Substitutes};
use super::{Asked, BASE, Bodies, Finals, Pattern, Workload};
use crate::generator::Generator;
use crate::plan::{Ask, Plan};
use crate::setting::Transactions;

/// The choices of a plan where the user made none: how many keys are live, and how often each is written. Write skew needs a few
/// keys, and some bugs need new ones.
const KEYS: [u32; 6] = [2, 3, 5, 5, 5, 8];
const WRITES: [u32; 4] = [4, 16, 32, 32];
const LENGTH_MAX: u32 = 4;

const APPEND: &str = "append";
const WRITE: &str = "w";
const READ: &str = "r";

pub(super) const TXN: RequestType = RequestType {
    result: Some("txn"),
    record: Record::Exact,
    form: Some((
        |txn| are_rows(txn, |op| op.len() == 3 && op[0].is_string()),
        r#"like [["r",4,[17]],["append",4,18]]"#,
    )),
    fields: |plan, number, key| plan.bodies.get(&number).cloned().unwrap_or_else(|| probe(plan, number, key)),
    substitute,
    ..request!("txn", "serializable")
};
/// One that only reads.
pub(super) const QUERY: RequestType = RequestType { effect: Effect::Read, ..TXN };
const FINAL: RequestType =
    RequestType { effect: Effect::ReadKey, fields: |_, _, key| json!({ "txn": [[READ, key, null]] }), ..TXN };

pub(super) const LIST_APPEND: Workload = Workload {
    name: "txn-list-append",
    what: "concurrent clients run transactions that read a few lists and append to them",
    options: "--key-count, --max-txn-length, --max-writes-per-key",
    asks: Ask::Txn,
    algorithm: "txn-store",
    requests: &[&TXN],
    properties: &["strict-serializable"],
    finals: Finals::Keys(|key| FINAL.with(0, key)),
    clients: |_| Box::<Sessions>::default(),
    pattern: Pattern::Contended,
    read: Some(Ask::Query),
    bodies: Some(Bodies {
        draw: |plan, setting, chance| draw(plan, APPEND, setting.features.transactions, chance),
        ..BODIES
    }),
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

const STORAGE: Storage = Storage { accesses, ..Storage::cumulative(|key| FINAL.with(0, key)) };

const BODIES: Bodies = Bodies {
    draw: |plan, setting, chance| draw(plan, WRITE, setting.features.transactions, chance),
    check,
    keys: |body| items(&body["txn"]).iter().filter_map(|op| op[1].as_u64()).collect(),
    smaller,
};

/// The writes and appends of a body.
fn written(body: &Value) -> impl Iterator<Item = &Value> {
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

fn accesses(plan: &Plan, asked: Asked) -> Vec<(u64, Access)> {
    let Asked::Body(body) = asked else { return Vec::new() };
    let body = (body.of.fields)(plan, body.number, body.key);
    let access = |key: u64| match written(&body).find(|op| op[1] == key) {
        Some(op) if op[0] == WRITE => Access::Overwrite,
        Some(_) => Access::Append,
        None => Access::Read,
    };
    distinct_keys(&body).into_iter().map(|key| (key, access(key))).collect()
}

fn substitute(body: &mut Value, substitutes: &Substitutes) {
    let keys = distinct_keys(body);
    for key in column(body.get_mut("txn"), 1) {
        if let Some(position) = keys.iter().position(|other| key == other) {
            *key = substitutes.key(position, keys[position]).into();
        }
    }
}

/// How the plan's transactions write. A plan that was written by hand need not name its workload.
fn verb(plan: &Plan) -> &'static str {
    match plan.bodies.values().flat_map(written).next() {
        Some(op) if op[0] == WRITE => WRITE,
        None if plan.workload == RW_REGISTER.name => WRITE,
        _ => APPEND,
    }
}

/// A write that is not in the plan. Its key is not either.
fn probe(plan: &Plan, number: u64, key: u64) -> Value {
    match verb(plan) {
        WRITE => json!({ "txn": [[READ, key, null], [WRITE, key, number]] }),
        _ => json!({ "txn": [[APPEND, key, number]] }),
    }
}

fn draw(plan: &mut Plan, verb: &str, wanted: Transactions, chance: &mut Generator) {
    let keys = u64::from(wanted.keys.unwrap_or(KEYS[chance.random_range(0..KEYS.len())]).max(1));
    let writes = wanted.writes_per_key.unwrap_or(WRITES[chance.random_range(0..WRITES.len())]);
    let least = wanted.length_min.unwrap_or(1).max(1);
    let most = wanted.length_max.unwrap_or(LENGTH_MAX).max(least);
    // The live keys, each with the number of its writes. A slot that was never used holds the key with its own number.
    let mut live = std::collections::BTreeMap::<u64, (u64, u32)>::new();
    let mut next_key = keys;
    for operation in &plan.operations {
        let (length, mut ops) = (chance.random_range(least..=most) as usize, Vec::<Value>::new());
        while ops.len() < length {
            let slot = chance.random_range(0..keys);
            let (key, count) = live.entry(slot).or_insert((slot, 0));
            let is_write = operation.ask == Ask::Txn && chance.random_range(0..2) == 0;
            // A write that follows a read names the version before it, which makes the verdict exact.
            let is_blind = verb == WRITE && !wanted.blind_writes && !ops.iter().any(|op| op[1] == *key);
            if !is_write || is_blind {
                ops.push(json!([READ, *key, null]));
            }
            if is_write && ops.len() < most.max(2) as usize {
                *count += 1;
                ops.push(json!([verb, *key, *count]));
            }
            if *count >= writes.max(1) {
                (*key, *count, next_key) = (next_key, 0, next_key + 1);
            }
        }
        plan.bodies.insert(operation.number, json!({ "txn": ops }));
    }
}

fn check(plan: &Plan, _: Ask, body: Option<&Value>) -> Result<(), String> {
    let fits = |op: &[Value]| match op {
        [f, key, value] => {
            key.is_u64() && (f == READ && value.is_null() || (f == APPEND || f == WRITE) && value.is_u64())
        }
        _ => false,
    };
    let is_txn = |body: &&Value| body.as_object().is_some_and(|it| it.len() == 1) && are_rows(&body["txn"], fits);
    let Some(body) = body.filter(is_txn).filter(|body| !items(&body["txn"]).is_empty()) else {
        return Err(r#"needs a body like {"txn":[["r",4,null],["append",4,17]]}"#.to_owned());
    };
    let verb = verb(plan);
    match written(body).find(|op| op[0] != verb) {
        Some(op) => {
            Err(format!("has {}, but others have \"{verb}\"; a plan can use lists or registers, not both", op[0]))
        }
        None => Ok(()),
    }
}

/// The transaction without each of its operations.
fn smaller(body: &Value) -> Vec<Value> {
    let ops = items(&body["txn"]);
    let without = |at: usize| json!({ "txn": ([&ops[..at], &ops[at + 1..]].concat()) });
    (0..ops.len()).filter(|_| ops.len() > 1).map(without).collect()
}
