//! Maelstrom's services for nodes: `lin-kv`, `seq-kv`, `lww-kv` and `lin-tso`.
//!
//! Each uses the full freedom of its promise, with random choices from the plan's seed: a node that treats `seq-kv` as
//! linearizable fails sooner or later.
//!
//! | service | promise | its freedom |
//! | --- | --- | --- |
//! | `lin-kv` | linearizable | none |
//! | `seq-kv` | sequential | a request that changes nothing sees one of the last 32 states, monotonically per node |
//! | `lww-kv` | the last writer wins, in the end | there are three copies; each request is for one of them |
//! | `lin-tso` | timestamps rise | they leave some out |

mod calls;

use std::collections::BTreeMap;

use serde_json::{Value, json};
use temblor_workloads::chance::mix;

pub(crate) use calls::{Call, Calls};

/// The number of later states after which an old one is not visible any more.
const VISIBLE_STATES: u64 = 32;
/// The number of copies in `lww-kv`.
const COPIES: u64 = 3;
/// The approximate number of requests between two synchronisations of `lww-kv`.
const MERGE_INTERVAL: u64 = 8;

/// The names of the services.
pub(crate) const NAMES: [&str; 4] = ["lin-kv", "seq-kv", "lww-kv", "lin-tso"];

/// All services of a run.
#[derive(Debug, Default)]
pub(crate) struct Services {
    seed: u64,
    /// The number of requests so far.
    pub requests: u64,
    /// The data of `lin-kv`.
    linearizable: Store,
    /// The data of `seq-kv`.
    sequential: Store,
    /// The last state of `seq-kv` that each node has seen.
    last_state_by_node: BTreeMap<usize, u64>,
    /// The copies of `lww-kv`.
    lww_copies: [Store; COPIES as usize],
    /// The latest timestamp of `lin-tso`.
    last_timestamp: u64,
}

/// A key-value store that remembers its recent states. Each write creates a state with a higher number.
#[derive(Clone, Debug, Default)]
struct Store {
    /// The number of the latest state.
    state: u64,
    /// For each key, as JSON: its recent values, each with the number of the state that introduced it.
    values: BTreeMap<String, Vec<(u64, Value)>>,
}

/// The content of a request.
struct Request<'a> {
    kind: &'a str,
    key: String,
    body: &'a Value,
}

/// A refusal: Maelstrom's code and the reason.
type Refusal = (u64, String);

impl Services {
    /// Services with random choices from this seed.
    pub(crate) fn new(seed: u64) -> Self {
        Self { seed, ..Self::default() }
    }

    /// The reply of the service with this name to a node; `None` if it needs none.
    pub(crate) fn answer(&mut self, service: &str, node: usize, body: &Value) -> Option<Value> {
        self.requests += 1;
        let random = mix(self.seed, &[self.requests]);
        let kind = body.get("type").and_then(Value::as_str).unwrap_or_default();
        let key = body.get("key").map(Value::to_string).unwrap_or_default();
        let request = Request { kind, key, body };

        let result = match service {
            "lin-kv" => self.linearizable.apply(&request, self.requests),
            "seq-kv" => self.answer_seq_kv(node, &request, random),
            "lww-kv" => self.answer_lww_kv(&request, random),
            _ => self.answer_lin_tso(&request, random),
        };

        let in_reply_to = body.get("msg_id")?.clone();
        let mut reply = result.unwrap_or_else(|(code, text)| json!({ "type": "error", "code": code, "text": text }));
        reply["in_reply_to"] = in_reply_to;
        Some(reply)
    }

    fn answer_lin_tso(&mut self, request: &Request<'_>, random: u64) -> Result<Value, Refusal> {
        if request.kind != "ts" {
            return Err(unsupported(request));
        }
        self.last_timestamp += 1 + random % 3;
        Ok(json!({ "type": "ts_ok", "ts": self.last_timestamp }))
    }

    /// Answers from a random recent state, which is never older than one that the node has seen.
    fn answer_seq_kv(&mut self, node: usize, request: &Request<'_>, random: u64) -> Result<Value, Refusal> {
        let store = &mut self.sequential;
        let oldest = self
            .last_state_by_node
            .get(&node)
            .copied()
            .unwrap_or(0)
            .max(store.state.saturating_sub(VISIBLE_STATES - 1));
        let state = oldest + random % (store.state - oldest + 1);
        // A request that changes nothing in the old state can be ordered there, even a successful write or cas. Any
        // other is applied to the latest state.
        let reply_in_past = store.reply_at_state(request, state);
        let changes_state =
            reply_in_past.is_ok() && request.written().is_some_and(|new| store.value(&request.key, state) != Some(new));
        let result = if changes_state { store.apply(request, self.requests) } else { reply_in_past };
        self.last_state_by_node.insert(node, if changes_state { store.state } else { state });
        result
    }

    /// Answers from a random copy, after merging the copies now and then.
    fn answer_lww_kv(&mut self, request: &Request<'_>, random: u64) -> Result<Value, Refusal> {
        if (random >> 32).is_multiple_of(MERGE_INTERVAL) {
            self.merge_lww_copies();
        }
        self.lww_copies[(random % COPIES) as usize].apply(request, self.requests)
    }

    /// Each copy gets the latest value of each key.
    fn merge_lww_copies(&mut self) {
        let mut merged = Store::default();
        for copy in &self.lww_copies {
            merged.state = merged.state.max(copy.state);
            for (key, values) in &copy.values {
                let merged_state =
                    merged.values.get(key).and_then(|values| values.last()).map_or(0, |(state, _)| *state);
                if let Some(last) = values.last().filter(|(state, _)| *state > merged_state) {
                    merged.values.insert(key.clone(), vec![last.clone()]);
                }
            }
        }
        self.lww_copies.fill(merged);
    }
}

impl Request<'_> {
    /// The value that the request writes if it succeeds.
    fn written(&self) -> Option<&Value> {
        match self.kind {
            "write" => Some(&self.body["value"]),
            "cas" => Some(&self.body["to"]),
            _ => None,
        }
    }
}

impl Store {
    /// The value of a key in the state with this number.
    fn value(&self, key: &str, state: u64) -> Option<&Value> {
        self.values.get(key)?.iter().rev().find(|(since, _)| *since <= state).map(|(_, value)| value)
    }

    /// The reply that a request would get in the state with this number. Nothing is written.
    fn reply_at_state(&self, request: &Request<'_>, state: u64) -> Result<Value, Refusal> {
        let value = self.value(&request.key, state);
        let absent = || (20, format!("there is no key {}", request.key));
        match request.kind {
            "read" => Ok(json!({ "type": "read_ok", "value": value.ok_or_else(absent)? })),
            "write" => Ok(json!({ "type": "write_ok" })),
            "cas" => {
                let may_create = request.body.get("create_if_not_exists").and_then(Value::as_bool) == Some(true);
                match value {
                    None if !may_create => Err(absent()),
                    Some(value) if Some(value) != request.body.get("from") => {
                        Err((22, format!("{} is {value}, and not what was expected", request.key)))
                    }
                    _ => Ok(json!({ "type": "cas_ok" })),
                }
            }
            _ => Err(unsupported(request)),
        }
    }

    /// Applies a request to the latest state, and returns its reply. A write creates a state whose number is at least
    /// `next`.
    fn apply(&mut self, request: &Request<'_>, next: u64) -> Result<Value, Refusal> {
        let answer = self.reply_at_state(request, self.state)?;
        let Some(written) = request.written() else { return Ok(answer) };
        self.state = next.max(self.state + 1);
        let values = self.values.entry(request.key.clone()).or_default();
        values.push((self.state, written.clone()));
        // Drop the values from before the visible states, except for the newest, which the oldest visible state still
        // has.
        let invisible = values.iter().filter(|(since, _)| since + VISIBLE_STATES <= self.state).count();
        values.drain(..invisible.saturating_sub(1));
        Ok(answer)
    }
}

fn unsupported(request: &Request<'_>) -> Refusal {
    (10, format!("{:?} is not supported here", request.kind))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::Services;

    fn write(services: &mut Services, service: &str, value: u64) -> Value {
        let body = json!({ "type": "write", "msg_id": 1, "key": "x", "value": value });
        services.answer(service, 0, &body).expect("somebody waits")
    }

    fn read(services: &mut Services, service: &str, node: usize) -> Option<u64> {
        let body = json!({ "type": "read", "msg_id": 2, "key": "x" });
        services.answer(service, node, &body)?["value"].as_u64()
    }

    #[test]
    fn lin_kv_reads_what_was_written_last_and_refuses_what_does_not_match() {
        let mut services = Services::new(7);
        assert_eq!(read(&mut services, "lin-kv", 0), None);
        let mut cas = |from: u64, create: bool| {
            let body = json!({ "type": "cas", "msg_id": 3, "key": "x", "from": from, "to": from + 1, "create_if_not_exists": create });
            services.answer("lin-kv", 0, &body).expect("somebody waits")
        };
        assert_eq!(cas(4, false)["code"], 20);
        assert_eq!(cas(4, true), json!({ "type": "cas_ok", "in_reply_to": 3 }));
        assert_eq!(cas(4, false)["code"], 22);
        assert_eq!(read(&mut services, "lin-kv", 1), Some(5));
    }

    #[test]
    fn seq_kv_shows_old_states_to_others_and_never_goes_back() {
        let mut services = Services::new(7);
        let (mut last, mut stale) = (0, 0);
        for value in 1..1_000 {
            write(&mut services, "seq-kv", value);
            assert_eq!(read(&mut services, "seq-kv", 0), Some(value), "who wrote it has seen it");
            let seen = read(&mut services, "seq-kv", 1).unwrap_or(0);
            assert!(seen >= last && seen + 33 > value, "{last}, then {seen} at {value}");
            stale += u64::from(seen < value);
            last = seen;
        }
        assert!(stale > 300, "{stale}");
    }

    #[test]
    fn in_seq_kv_only_a_request_that_changes_something_brings_a_node_up_to_date() {
        let may_stay_behind = |body: Value| {
            (0..50).any(|seed| {
                let mut services = Services::new(seed);
                (1..=2).for_each(|value| drop(write(&mut services, "seq-kv", value)));
                let succeeds = services.answer("seq-kv", 1, &body).is_some_and(|reply| reply["type"] != "error");
                succeeds && read(&mut services, "seq-kv", 1) != read(&mut services, "seq-kv", 0)
            })
        };
        assert!(may_stay_behind(json!({ "type": "cas", "msg_id": 1, "key": "x", "from": 1, "to": 1 })));
        assert!(!may_stay_behind(json!({ "type": "write", "msg_id": 1, "key": "y", "value": 1 })));
    }

    #[test]
    fn lww_kv_forgets_for_a_while_and_keeps_the_last_write() {
        let mut services = Services::new(7);
        (1..=100).for_each(|value| drop(write(&mut services, "lww-kv", value)));
        let reads: Vec<_> = (0..200).map(|_| read(&mut services, "lww-kv", 0)).collect();
        assert!(reads[..8].iter().any(|read| *read != Some(100)) || reads[0] == Some(100));
        assert_eq!(reads[199], Some(100));
    }

    #[test]
    fn timestamps_rise() {
        let mut services = Services::new(7);
        let mut next = || services.answer("lin-tso", 0, &json!({ "type": "ts", "msg_id": 1 }))?["ts"].as_u64();
        let stamps: Vec<_> = (0..50).map(|_| next()).collect();
        assert!(stamps.array_windows().all(|[first, second]| first < second));
    }
}
