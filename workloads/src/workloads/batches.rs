//! The `batches` workload, which tests atomic batches in storage engines: each request puts and deletes several keys at
//! once, and a scan reads all keys.
//!
//! In a plan, the body of a batch lists keys with the sizes of their values, or null for a delete: `[["k01", 500],
//! ["k02", null]]`. A history has a unique number for each value instead: 170 is the first write of request 17. After a
//! fault, a write may go to one of the [`Substitutes`], so that it doesn't overwrite evidence of a loss.
//!
//! This file is a set of callbacks. `draw` writes the bodies into a plan, and `check` validates them. In a run,
//! `Writers` picks the request type, and `fields`, `substitute` and `size` build the request. `with(number, key)` makes
//! a request of a type. Its key is 0 here, because the real keys are in the body.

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
/// Limits on the size of a value, in bytes. A run draws one list, and each batch one limit from it. The lists are
/// small, mixed (twice as likely), and large enough to force compactions.
const LIMITS: [&[u64]; 4] = [&[30, 300], MIXED, MIXED, &[30_000, 400_000]];
const MIXED: &[u64] = &[100, 100, 4_000, 4_000, 30_000, 400_000];
/// One request in this many is a scan.
const REQUESTS_PER_SCAN: u32 = 25;
/// One write in this many is a delete.
const WRITES_PER_DELETE: u32 = 4;
/// The limit of substitute keys. It is low, because every scan returns their values.
const SUBSTITUTES_MAX: usize = 32;

/// The request that writes, checked by the property `batches-survive`. `sent` finds the value of each `[key, value]`
/// row, where a large value of `size` bytes stands in for the number.
pub(super) const BATCH: RequestType = RequestType {
    fields,
    substitute,
    sent: |fields| column(fields.get_mut("writes"), 1),
    size,
    ..request!("batch", "batches-survive")
};
/// The request that reads all keys. `returned` finds the values in its reply.
pub(super) const SCAN: RequestType = RequestType {
    // A success shows that the system serves reads of key 0, which stands for the whole store.
    effect: Effect::ReadKey,
    // The reply has its result in this field, and the history never shortens it.
    result: Some("entries"),
    record: Record::Exact,
    returned: |entries| entries.as_object_mut().into_iter().flat_map(|all| all.values_mut()).collect(),
    size,
    // Validate the result, or the checkers would take a malformed one for absent data.
    form: Some((Value::is_object, "a map from keys to values")),
    ..request!("scan", "batches-survive")
};

pub(super) const BATCHES: Workload = Workload {
    name: "batches",
    what: "clients put and delete several keys at once, with values of up to 400 kB, and scan all keys",
    // `Own`: the body, not the operation, says what kind of request it is.
    asks: Ask::Own,
    requests: &[&BATCH, &SCAN],
    // A run ends with a scan.
    finals: Finals::Keys(|key| SCAN.with(0, key)),
    clients: |_| Box::new(Writers),
    // Several requests go to different nodes at once.
    pattern: Pattern::Contended,
    bodies: Some(Bodies { draw, check, keys: |_| vec![0], smaller }),
    storage: Some(Storage {
        accesses,
        reads_all: true,
        substitutes_max: SUBSTITUTES_MAX,
        has_named_keys: true,
        // Only a scan shows which of several concurrent writes came last.
        has_blind_writes: true,
        // Defaults for the other fields, with a scan as the way to read any key.
        ..Storage::cumulative(|key| SCAN.with(0, key))
    }),
    ..BASE
};

/// Clients that send a scan where the plan has one, and otherwise a batch.
#[derive(Debug)]
struct Writers;

impl Clients for Writers {
    fn request(&mut self, plan: &Plan, turn: Turn) -> Asked {
        let is_scan = turn.is_planned && plan.bodies.get(&turn.number) == Some(&scan());
        if is_scan { SCAN.with(turn.number, 0) } else { BATCH.with(turn.number, 0) }
    }
}

fn scan() -> Value {
    json!({ "type": "scan" })
}

fn batch(writes: Vec<Value>) -> Value {
    json!({ "type": "batch", "writes": writes })
}

/// The fields of the batch with this number, with each size replaced by the value's number.
fn fields(plan: &Plan, number: u64, _key: u64) -> Value {
    // A batch that is not in the plan only probes the system. It has a key of its own, so that it hides no loss.
    let probe = [json!(["probe", 0])];
    let writes = plan.bodies.get(&number).map_or(&probe[..], |body| items(&body["writes"]));

    let numbered = writes.iter().zip(0_u64..).map(|(write, position)| {
        let value = write[1].as_u64().map(|_size| number * WRITES_MAX + position);
        json!([write[0], value])
    });
    json!({ "writes": Vec::from_iter(numbered) })
}

/// What a request does to each of its keys, which are identified by their hashes.
fn accesses(plan: &Plan, asked: Asked) -> Vec<(u64, Access)> {
    let Asked::Body(body) = asked else { return Vec::new() };
    if asked.is_read() || plan.bodies.get(&body.number) == Some(&scan()) {
        return vec![(0, Access::Read)];
    }
    items(&fields(plan, body.number, 0)["writes"]).iter().map(write_access).collect()
}

fn write_access(write: &Value) -> (u64, Access) {
    let key_hash = of_bytes(write[0].as_str().unwrap_or_default().as_bytes());
    (key_hash, if write[1].is_null() { Access::Delete } else { Access::Overwrite })
}

/// Replaces the keys of a batch with their substitutes. The second substitute of `k03` is `k03.2`.
fn substitute(fields: &mut Value, substitutes: &Substitutes) {
    for (position, key) in column(fields.get_mut("writes"), 0).into_iter().enumerate() {
        if let (Value::String(name), generation @ 1..) = (key, substitutes.generation(position)) {
            *name = format!("{name}.{generation}");
        }
    }
}

/// The size in bytes of the value with this number: 0 for a probe, which is not in the plan, and `None` for a delete.
fn size(plan: &Plan, value: u64) -> Option<u32> {
    let Some(body) = plan.bodies.get(&(value / WRITES_MAX)) else { return Some(0) };
    body["writes"][(value % WRITES_MAX) as usize][1].as_u64().map(|size| size as u32)
}

/// Generates a body for each operation of the plan.
fn draw(plan: &mut Plan, _: &Setting, rng: &mut Generator) {
    let keys = KEYS[rng.random_range(0..KEYS.len())];
    let limits = LIMITS[rng.random_range(0..LIMITS.len())];

    for operation in &plan.operations {
        let writes = draw_writes(keys, limits, rng);
        let is_scan = rng.random_range(0..REQUESTS_PER_SCAN) == 0;
        plan.bodies.insert(operation.number, if is_scan { scan() } else { batch(writes) });
    }
}

/// Generates one to six writes to distinct keys, with sizes up to one of the `limits`.
fn draw_writes(keys: u64, limits: &[u64], rng: &mut Generator) -> Vec<Value> {
    let first = rng.random_range(0..keys);
    let limit = limits[rng.random_range(0..limits.len())];
    // These steps are coprime to each number of keys, so no key repeats within eight writes.
    let step = [1, 5, 7][rng.random_range(0..3)];

    let mut writes = Vec::new();
    for nth in 0..rng.random_range(1..=6) {
        let size = (rng.random_range(0..=limit) >> rng.random_range(0..4_u32)).max(1);
        let is_delete = rng.random_range(0..WRITES_PER_DELETE) == 0;
        let size = if is_delete { None } else { Some(size) };
        writes.push(json!([format!("k{:02}", (first + nth * step) % keys), size]));
    }
    writes
}

/// Validates the body of a request in a plan.
fn check(_: &Plan, _: Ask, body: Option<&Value>) -> Result<(), String> {
    match body {
        Some(body) if *body == scan() || is_valid_batch(body) => Ok(()),
        _ => Err(format!(
            r#"needs the body {}, or one like {} with up to {WRITES_MAX} different keys, each with at most {SIZE_MAX} bytes"#,
            scan(),
            batch(vec![json!(["k1", 500]), json!(["k2", null])])
        )),
    }
}

/// Whether a body has a permitted number of writes to distinct keys, and no other fields.
fn is_valid_batch(body: &Value) -> bool {
    let writes = items(&body["writes"]);
    (1..=WRITES_MAX).contains(&(writes.len() as u64))
        && are_rows(&body["writes"], is_valid_write)
        && writes.iter().enumerate().all(|(index, write)| writes[..index].iter().all(|earlier| earlier[0] != write[0]))
        && *body == batch(writes.to_vec())
}

fn is_valid_write(write: &[Value]) -> bool {
    let [key, size] = write else { return false };
    key.is_string() && (size.is_null() || size.as_u64().is_some_and(|size| size <= SIZE_MAX))
}

/// The candidates for shrinking a batch: with small values, and without each of its writes.
fn smaller(body: &Value) -> Vec<Value> {
    let writes = items(&body["writes"]);
    let small = Vec::from_iter(writes.iter().map(|write| json!([write[0], write[1].as_u64().map(|size| size.min(1))])));

    let mut candidates = Vec::new();
    if small != writes {
        candidates.push(batch(small));
    }
    if writes.len() > 1 {
        candidates.extend((0..writes.len()).map(|index| batch([&writes[..index], &writes[index + 1..]].concat())));
    }
    candidates
}
