//! Atomic batches, for storage engines: each request puts and deletes several keys at once, and a scan reads all keys.
//!
//! A plan has the size of each value. A history has its number, which is unique: that of the batch, and its position there.

use serde_json::{Value, json};

use super::clients::{Clients, Turn};
use super::request::{Effect, Record, RequestType, are_rows, column, items, request};
use super::storage::{Access, Storage, Substitutes};
use super::{Asked, BASE, Bodies, Finals, Pattern, Workload};
use crate::chance::of_bytes;
use crate::generator::Generator;
use crate::plan::{Ask, Plan};
use crate::setting::Setting;

/// The most writes of a batch; so the last digit of a value is its position.
const WRITES_MAX: u64 = 10;
/// The largest value, bytes.
const SIZE_MAX: u64 = 1 << 20;
/// The numbers of keys that a run may use.
const KEYS: [u64; 3] = [8, 24, 64];
/// The limits of the values of a batch, in bytes: in a run with small ones, with all kinds, and with enough to force compactions.
const LIMITS: [&[u64]; 4] = [&[30, 300], MIXED, MIXED, &[30_000, 400_000]];
const MIXED: &[u64] = &[100, 100, 4_000, 4_000, 30_000, 400_000];
/// One request in so many is a scan, and one write in so many a delete.
const SCANS: u32 = 25;
const DELETES: u32 = 4;
/// The limit of substitute keys. It is low, because every scan returns their values.
const SUBSTITUTES_MAX: usize = 32;

pub(super) const BATCH: RequestType = RequestType {
    fields,
    substitute,
    sent: |fields| column(fields.get_mut("writes"), 1),
    size,
    ..request!("batch", "batches-survive")
};
pub(super) const SCAN: RequestType = RequestType {
    effect: Effect::ReadKey,
    result: Some("entries"),
    record: Record::Exact,
    returned: |entries| entries.as_object_mut().into_iter().flat_map(|all| all.values_mut()).collect(),
    size,
    form: Some((Value::is_object, "a map from keys to values")),
    ..request!("scan", "batches-survive")
};

pub(super) const BATCHES: Workload = Workload {
    name: "batches",
    what: "clients put and delete several keys at once, with values of up to 400 kB, and scan all keys",
    asks: Ask::Own,
    requests: &[&BATCH, &SCAN],
    finals: Finals::Keys(|key| SCAN.with(0, key)),
    clients: |_| Box::new(Writers),
    pattern: Pattern::Contended,
    bodies: Some(Bodies { draw, check, keys: |_| vec![0], smaller }),
    storage: Some(Storage {
        accesses,
        reads_all: true,
        substitutes_max: SUBSTITUTES_MAX,
        has_named_keys: true,
        has_blind_writes: true,
        ..Storage::cumulative(|key| SCAN.with(0, key))
    }),
    ..BASE
};

#[derive(Debug)]
struct Writers;

impl Clients for Writers {
    fn request(&mut self, plan: &Plan, turn: Turn) -> Asked {
        match turn.is_planned && plan.bodies.get(&turn.number) == Some(&scan()) {
            true => SCAN.with(turn.number, 0),
            false => BATCH.with(turn.number, 0),
        }
    }
}

fn scan() -> Value {
    json!({ "type": "scan" })
}

fn batch(writes: Vec<Value>) -> Value {
    json!({ "type": "batch", "writes": writes })
}

/// A batch that is not in the plan has a key of its own, so it covers no loss.
fn fields(plan: &Plan, number: u64, _key: u64) -> Value {
    let probe = [json!(["probe", 0])];
    let writes = plan.bodies.get(&number).map_or(&probe[..], |body| items(&body["writes"]));
    let numbered = |(write, at): (&Value, u64)| json!([write[0], write[1].as_u64().map(|_| number * WRITES_MAX + at)]);
    json!({ "writes": Vec::from_iter(writes.iter().zip(0..).map(numbered)) })
}

fn accesses(plan: &Plan, asked: Asked) -> Vec<(u64, Access)> {
    let Asked::Body(body) = asked else { return Vec::new() };
    if asked.is_read() || plan.bodies.get(&body.number) == Some(&scan()) {
        return vec![(0, Access::Read)];
    }
    let hash = |write: &Value| of_bytes(write[0].as_str().unwrap_or_default().as_bytes());
    let access = |write: &Value| if write[1].is_null() { Access::Delete } else { Access::Overwrite };
    items(&fields(plan, body.number, 0)["writes"]).iter().map(|write| (hash(write), access(write))).collect()
}

/// The second substitute of `k03` is `k03.2`.
fn substitute(fields: &mut Value, substitutes: &Substitutes) {
    for (position, key) in column(fields.get_mut("writes"), 0).into_iter().enumerate() {
        if let (Value::String(name), generation @ 1..) = (key, substitutes.generation(position)) {
            *name = format!("{name}.{generation}");
        }
    }
}

/// The bytes of the value with this number.
fn size(plan: &Plan, value: u64) -> Option<u32> {
    let Some(body) = plan.bodies.get(&(value / WRITES_MAX)) else { return Some(0) };
    body["writes"][(value % WRITES_MAX) as usize][1].as_u64().map(|size| size as u32)
}

fn draw(plan: &mut Plan, _: &Setting, chance: &mut Generator) {
    let (keys, limits) = (KEYS[chance.random_range(0..KEYS.len())], LIMITS[chance.random_range(0..LIMITS.len())]);
    for operation in &plan.operations {
        let (first, limit) = (chance.random_range(0..keys), limits[chance.random_range(0..limits.len())]);
        // An odd step never comes back to the same key within eight writes, unless it is a multiple of 3.
        let step = [1, 5, 7][chance.random_range(0..3)];
        let mut writes = Vec::new();
        for nth in 0..chance.random_range(1..=6) {
            let size = (chance.random_range(0..=limit) >> chance.random_range(0..4_u32)).max(1);
            let size = (chance.random_range(0..DELETES) > 0).then_some(size);
            writes.push(json!([format!("k{:02}", (first + nth * step) % keys), size]));
        }
        plan.bodies.insert(operation.number, if chance.random_range(0..SCANS) == 0 { scan() } else { batch(writes) });
    }
}

fn check(_: &Plan, _: Ask, body: Option<&Value>) -> Result<(), String> {
    let fits = |body: &Value| {
        let writes = items(&body["writes"]);
        let is_write = |write: &[Value]| match write {
            [key, size] => key.is_string() && (size.is_null() || size.as_u64().is_some_and(|size| size <= SIZE_MAX)),
            _ => false,
        };
        let is_first = |(at, write): (usize, &Value)| writes[..at].iter().all(|earlier| earlier[0] != write[0]);
        (1..=WRITES_MAX).contains(&(writes.len() as u64))
            && are_rows(&body["writes"], is_write)
            && writes.iter().enumerate().all(is_first)
            && *body == batch(writes.to_vec())
    };
    match body {
        Some(body) if *body == scan() || fits(body) => Ok(()),
        _ => Err(format!(
            r#"needs the body {}, or one like {} with up to {WRITES_MAX} different keys, each with at most {SIZE_MAX} bytes"#,
            scan(),
            batch(vec![json!(["k1", 500]), json!(["k2", null])])
        )),
    }
}

/// The batch with small values, and without each of its writes.
fn smaller(body: &Value) -> Vec<Value> {
    let writes = items(&body["writes"]);
    let small = Vec::from_iter(writes.iter().map(|write| json!([write[0], write[1].as_u64().map(|size| size.min(1))])));
    let without = |at: usize| batch([&writes[..at], &writes[at + 1..]].concat());
    let fewer = (0..writes.len()).filter(|_| writes.len() > 1).map(without);
    (small != writes).then(|| batch(small)).into_iter().chain(fewer).collect()
}
