//! An in-memory store that serves the Maelstrom-style requests of every workload. It may have one flaw, so that tests
//! can check that temblor finds it:
//!
//! - `forgets` loses all data at a restart, `invents` returns values that nobody wrote, and `lags` reads old snapshots.
//! - `refuses` rejects all requests, and `refuses-TYPE` those of one type.
//! - After a restart, `stays-away` rejects all requests, `dead-key` those for key 0, and `frozen-key` writes to key 0.
//! - `adds-twice` repeats an occasional append, and `adds-refused` applies one but reports an error.
//!
//! `tests/described/store.py` is its counterpart as a real process. The benchmark `sensitivity` builds its replicas
//! from this store.

use std::collections::{BTreeMap, VecDeque};

use serde_json::{Map, Value, json};

/// A value that no client wrote.
const INVENTED: i64 = 987_654_321;
/// The age of the snapshots that a lagging store reads, in ms.
const LAG_MS: u64 = 1_500;
/// Maelstrom's error codes.
const UNAVAILABLE: i64 = 11;
const MISMATCH: i64 = 22;

/// The fields of a reply, or an error code.
type Served = Result<Value, i64>;

pub(crate) struct Store<'a> {
    workload: &'a str,
    flaw: &'a str,
    is_restarted: bool,
    data: Data,
}

#[derive(Default)]
struct Data {
    /// The latest id or token.
    count: i64,
    /// The elements of a set or queue, the messages, the payments, or a counter's deltas.
    items: VecDeque<Value>,
    /// The value of each key; for `kafka`, its committed offset.
    values: Map<String, Value>,
    logs: BTreeMap<String, Vec<Value>>,
    /// The token of each lock, and the end of its lease in ms.
    locks: BTreeMap<String, (i64, u64)>,
    /// The key and the value of each revision, from revision 1. Null is a removal.
    changes: Vec<(u64, Value)>,
    /// The next revision to send to each watcher.
    streams: BTreeMap<u64, usize>,
    /// The net amount that each bank account has received.
    transferred: [i64; 8],
    /// The values after each transaction that wrote, with its time in ms.
    snapshots: Vec<(u64, Map<String, Value>)>,
}

fn number(value: &Value) -> u64 {
    value.as_u64().expect("the request has this number")
}

impl<'a> Store<'a> {
    pub(crate) fn new(workload: &'a str, flaw: &'a str) -> Self {
        Self { workload, flaw, is_restarted: false, data: Data::default() }
    }

    pub(crate) fn restart(&mut self) {
        self.is_restarted = true;
        self.data.streams.clear();
        if self.flaw == "forgets" {
            self.data = Data::default();
        }
    }

    #[allow(dead_code, reason = "only the benchmark needs it")]
    pub(crate) fn has_same_data(&self, other: &Self) -> bool {
        fn stored(data: &Data) -> impl PartialEq {
            let values = BTreeMap::from_iter(data.values.iter().filter(|(_, value)| !value.is_null()));
            (values, data.count, &data.items, &data.logs, &data.changes, data.transferred)
        }
        let is_counter = self.workload.ends_with("counter");
        if is_counter { self.contents() == other.contents() } else { stored(&self.data) == stored(&other.data) }
    }

    /// Executes a request of type `kind`.
    pub(crate) fn serve(&mut self, kind: &str, body: &Value, now_ms: u64) -> Served {
        if self.refuses(kind, body) {
            return Err(UNAVAILABLE);
        }

        let key = body["key"].to_string().replace('"', "");
        match self.workload {
            "echo" => Ok(json!({ "echo": self.real_or_invented(&body["echo"]) })),
            "unique-ids" => Ok(json!({ "id": self.next_id() })),
            "lin-kv" => self.register(kind, key, body),
            "kafka" => Ok(self.log(kind, key, body)),
            "lock" => self.lock(kind, key, body, now_ms),
            "watch" => Ok(self.watch(kind, body)),
            "txn-list-append" | "txn-rw-register" if self.flaw == "lags" => Ok(self.transact_with_lag(body, now_ms)),
            "txn-list-append" | "txn-rw-register" => Ok(self.transact(body)),
            "bank" => self.bank(kind, body),
            "appends" if kind == "add" => self.append(body),
            "batches" => Ok(self.batch(kind, body)),
            _ => Ok(self.collection(kind, body)),
        }
    }

    fn refuses(&self, kind: &str, body: &Value) -> bool {
        // A transaction's steps look like `["r", key, null]`.
        let mut steps = body["txn"].as_array().into_iter().flatten();
        let has_first_key = body["key"] == 0
            || body["key"] == "0"
            || body["offsets"].get("0").is_some()
            || steps.clone().any(|step| step[1] == 0);
        let writes = !["read", "watch", "list", "poll", "txn"].contains(&kind) || steps.any(|step| step[0] != "r");

        match self.flaw {
            "refuses" => true,
            "stays-away" => self.is_restarted,
            "dead-key" => self.is_restarted && has_first_key,
            "frozen-key" => self.is_restarted && has_first_key && writes,
            flaw => flaw.strip_prefix("refuses-") == Some(kind),
        }
    }

    fn next_id(&mut self) -> i64 {
        self.data.count += 1;
        if self.invents() { 1 } else { self.data.count }
    }

    fn invents(&self) -> bool {
        self.flaw == "invents"
    }

    fn real_or_invented(&self, value: &Value) -> Value {
        if self.invents() { INVENTED.into() } else { value.clone() }
    }

    fn register(&mut self, kind: &str, key: String, body: &Value) -> Served {
        let current = self.data.values.get(&key).unwrap_or(&Value::Null);
        match kind {
            "read" => return Ok(json!({ "value": self.real_or_invented(current) })),
            "cas" if *current != body["from"] => return Err(MISMATCH),
            _ => self.data.values.insert(key, body.get("to").unwrap_or(&body["value"]).clone()),
        };
        Ok(json!({}))
    }

    /// Serves the workloads that only collect items: broadcasts, sets, counters, queues and payments.
    fn collection(&mut self, kind: &str, body: &Value) -> Value {
        let item = match kind {
            "read" => return self.contents(),
            "dequeue" => return json!({ "value": self.data.items.pop_front() }),
            "enqueue" => self.real_or_invented(&body["value"]),
            "charge" => {
                json!({ "key": self.data.items.len().to_string(), "card": body["card"], "amount": body["amount"] })
            }
            _ => body.get("message").or(body.get("element")).unwrap_or(&body["delta"]).clone(),
        };
        self.data.items.push_back(item);
        json!({})
    }

    /// Serves an append. Its flaws are those of a retry that mistakes its own first attempt for another writer's.
    fn append(&mut self, body: &Value) -> Served {
        let reply = self.collection("add", body);
        match (self.flaw, self.data.items.len() % 10) {
            ("adds-twice", 0) => Ok(self.collection("add", body)),
            ("adds-refused", 0) => Err(MISMATCH),
            _ => Ok(reply),
        }
    }

    fn contents(&self) -> Value {
        let invented = if self.workload == "payments" {
            json!({ "key": "x", "card": "1", "amount": INVENTED })
        } else {
            json!(INVENTED)
        };
        let mut items = Vec::from_iter(&self.data.items);
        if self.invents() {
            items.push(&invented);
        }

        match self.workload {
            "payments" => json!({ "ledger": items }),
            "g-set" | "appends" => json!({ "value": items }),
            "g-counter" | "pn-counter" => json!({ "value": items.into_iter().filter_map(Value::as_i64).sum::<i64>() }),
            _ => json!({ "messages": items }),
        }
    }

    /// Serves `kafka`. A log's entries are `[offset, message]`, and the last arm is `list_committed_offsets`.
    fn log(&mut self, kind: &str, key: String, body: &Value) -> Value {
        let message = self.real_or_invented(&body["msg"]);
        let offsets = body["offsets"].as_object().cloned().unwrap_or_default();
        let Data { logs, values: committed, .. } = &mut self.data;
        match kind {
            "send" => {
                let log = logs.entry(key).or_default();
                log.push(json!([log.len(), message]));
                json!({ "offset": log.len() - 1 })
            }
            "poll" => {
                let mut messages = Map::new();
                for (key, offset) in &offsets {
                    let tail = logs.get(key).into_iter().flatten().skip(number(offset) as usize);
                    messages.insert(key.clone(), tail.cloned().collect());
                }
                json!({ "msgs": messages })
            }
            "commit_offsets" => {
                for (key, offset) in offsets {
                    let highest = committed.get(&key).map_or(0, number).max(number(&offset));
                    committed.insert(key, highest.into());
                }
                json!({})
            }
            _ => {
                let is_asked = |key: &str| body["keys"].as_array().is_some_and(|keys| keys.contains(&key.into()));
                json!({ "offsets": Map::from_iter(committed.clone().into_iter().filter(|(key, _)| is_asked(key))) })
            }
        }
    }

    fn lock(&mut self, kind: &str, key: String, body: &Value, now_ms: u64) -> Served {
        let (token, until_ms) = self.data.locks.get(&key).copied().unwrap_or_default();
        let held = match kind {
            "acquire" if until_ms > now_ms => return Err(UNAVAILABLE),
            "acquire" => (self.next_id(), now_ms + number(&body["lease_ms"])),
            _ if body["token"] != token => return Err(MISMATCH),
            // The holder releases the lock.
            _ => (0, 0),
        };
        self.data.locks.insert(key, held);
        Ok(json!({ "token": held.0 }))
    }

    /// Serves `watch`. Each put, and each removal of an existing key, makes a new revision.
    fn watch(&mut self, kind: &str, body: &Value) -> Value {
        let revision = self.data.changes.len();
        let mut entries = BTreeMap::new();
        entries.extend(self.data.changes.iter().map(|(key, value)| (*key, value)));
        entries.retain(|_, value| !value.is_null());
        match kind {
            "list" => json!({ "listing": { "revision": revision, "entries": Vec::from_iter(entries) } }),
            "watch" => json!({ "changes": { "events": self.next_events(body) } }),
            "remove" if !entries.contains_key(&number(&body["key"])) => json!({ "revision": null }),
            _ => {
                self.data.changes.push((number(&body["key"]), body["value"].clone()));
                json!({ "revision": revision + 1 })
            }
        }
    }

    /// The changes that a watcher has not yet received, as `[revision, key, value]`.
    fn next_events(&mut self, body: &Value) -> Vec<Value> {
        let watcher = number(&body["watcher"]);
        let from = number(&body["from"]) as usize;
        let first = match self.data.streams.get(&watcher) {
            Some(&next) if body["open"] != true => next,
            _ => from,
        };
        self.data.streams.insert(watcher, first.max(self.data.changes.len() + 1));

        let changes = self.data.changes.iter().zip(1..).skip(first.saturating_sub(1));
        changes.map(|((key, value), revision)| json!([revision, key, self.real_or_invented(value)])).collect()
    }

    /// Executes a transaction, whose steps are `[function, key, value]`, and fills in the values of its reads.
    fn transact(&mut self, body: &Value) -> Value {
        let mut txn = body["txn"].clone();
        let invents = self.invents();
        for step in txn.as_array_mut().into_iter().flatten() {
            let value = self.data.values.entry(step[1].to_string()).or_insert(Value::Null);
            match step[0].as_str() {
                Some("r") if !invents => step[2] = value.clone(),
                Some("r") if self.workload == "txn-list-append" => step[2] = json!([INVENTED]),
                Some("r") => step[2] = json!(INVENTED),
                Some("w") => *value = step[2].clone(),
                _ => *value = value.as_array().into_iter().flatten().chain([&step[2]]).cloned().collect(),
            }
        }
        json!({ "txn": txn })
    }

    /// A transaction that only reads gets an old snapshot.
    fn transact_with_lag(&mut self, body: &Value, now_ms: u64) -> Value {
        if body["txn"].as_array().into_iter().flatten().any(|step| step[0] != "r") {
            let reply = self.transact(body);
            self.data.snapshots.push((now_ms, self.data.values.clone()));
            return reply;
        }

        let old = self.data.snapshots.iter().rfind(|(at_ms, _)| at_ms + LAG_MS <= now_ms);
        let current = std::mem::replace(&mut self.data.values, old.cloned().unwrap_or_default().1);
        let reply = self.transact(body);
        self.data.values = current;
        reply
    }

    /// Serves `bank`. Each account starts with 100, and a transfer may not overdraw it.
    fn bank(&mut self, kind: &str, body: &Value) -> Served {
        let balances = self.data.transferred.map(|sum| 100 + sum);
        if kind == "balances" {
            let each = balances
                .iter()
                .enumerate()
                .map(|(at, balance)| (at.to_string(), self.real_or_invented(&json!(balance))));
            return Ok(json!({ "balances": Map::from_iter(each) }));
        }

        let [from, to, amount] = ["from", "to", "amount"].map(|field| number(&body[field]) as usize);
        if balances[from] < amount as i64 {
            return Err(MISMATCH);
        }
        self.data.transferred[from] -= amount as i64;
        self.data.transferred[to] += amount as i64;
        Ok(json!({}))
    }

    /// Serves `batches`. Each write is `[key, value]`, where null deletes the key.
    fn batch(&mut self, kind: &str, body: &Value) -> Value {
        for write in body["writes"].as_array().into_iter().flatten() {
            let value = self.real_or_invented(&write[1]);
            self.data.values.insert(write[0].as_str().expect("a key is text").to_owned(), value);
        }
        self.data.values.retain(|_, value| !value.is_null());
        if kind == "scan" { json!({ "entries": self.data.values }) } else { json!({}) }
    }
}
