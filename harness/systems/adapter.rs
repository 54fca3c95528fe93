//! The part that all adapters share: node/PROTOCOL.md on stdin and stdout, each request on a thread of its own.
//! Put this file beside your `main.rs`; it needs `serde_json`. An adapter turns requests into calls to the daemon on its own
//! machine:
//!
//! ```ignore
//! fn main() {
//!     adapter::serve(|_nodes| put("ready", 1).is_ok(), |kind, body| match kind {
//!         "read" => Ok(json!({ "value": get(&body["key"])? })),
//!         "write" => Ok(put(&body["key"], &body["value"]).map(|()| json!({}))?),
//!         _ => Err(Failure::Refused(10, format!("{kind} is not supported"))),
//!     });
//! }
//! ```

use std::io::{self, Write as _};
use std::time::Duration;
use std::{env, process, thread};

use serde_json::{Value, json};

/// Why a request was not answered.
#[derive(Debug)]
pub enum Failure {
    /// It had no effect, and never will have one: 11, or 20 for no such key, 22 for a `cas` of another value, 30 for a
    /// conflict of transactions, 10 for a request that is not supported.
    Refused(u32, String),
    /// Nobody knows whether it had an effect. Every error that `?` passes on is taken for this.
    Unknown(String),
}

impl<E: std::error::Error> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::Unknown(error.to_string())
    }
}

/// Answers requests until stdin ends. `ready` is called with the names of all nodes until it returns true, which should be once a
/// write was acknowledged. Calls should give up after 2 to 4 seconds.
#[allow(dead_code, reason = "a library has a store to close")]
pub fn serve(ready: impl Fn(&Value) -> bool + Sync, answer: impl Fn(&str, &Value) -> Result<Value, Failure> + Sync) {
    serve_and_close(ready, answer, || {});
}

/// The same for a library. `close` is called when stdin ends.
pub fn serve_and_close(
    ready: impl Fn(&Value) -> bool + Sync,
    answer: impl Fn(&str, &Value) -> Result<Value, Failure> + Sync,
    close: impl FnOnce(),
) {
    let handle = |request: Value| {
        let body = &request["body"];
        let kind = body["type"].as_str().unwrap_or_default();
        let (said, mut reply) = match kind {
            "init" => {
                observer::set_node(request["dest"].as_str().unwrap_or_default());
                while !ready(&body["node_ids"]) {
                    thread::sleep(Duration::from_millis(100));
                }
                return observer::answer_init(&request);
            }
            "topology" => ("topology_ok".to_owned(), json!({})),
            _ => match answer(kind, body) {
                Ok(reply) => (format!("{kind}_ok"), reply),
                Err(Failure::Refused(code, text)) => ("error".to_owned(), json!({ "code": code, "text": text })),
                Err(Failure::Unknown(text)) => {
                    let code = if changes_nothing(kind, body) { 11 } else { 0 };
                    ("error".to_owned(), json!({ "code": code, "text": text }))
                }
            },
        };
        reply["type"] = said.into();
        reply["in_reply_to"] = body["msg_id"].clone();
        write(&request["dest"], &request["src"], &reply);
    };
    thread::scope(|scope| {
        for line in io::stdin().lines().map_while(Result::ok) {
            let request = serde_json::from_str(&line).expect("the harness writes JSON");
            scope.spawn(|| handle(request));
        }
        close();
        process::exit(0); // nobody waits for requests that are still open
    });
}

fn write(src: &Value, dest: &Value, body: &Value) {
    let line = json!({ "src": src, "dest": dest, "body": body });
    writeln!(io::stdout().lock(), "{line}").expect("the harness reads what its nodes write");
}

/// Reports what this node does.
#[allow(dead_code, reason = "few adapters make every report")]
pub mod observer {
    use std::sync::{Mutex, MutexGuard, PoisonError};

    use serde_json::{Value, json};

    use super::{Failure, write};

    struct State {
        kinds: &'static [&'static str],
        /// The node's name. It is empty until `init`; temblor knows a node by its pipe.
        node: String,
    }

    fn state() -> MutexGuard<'static, State> {
        static STATE: Mutex<State> = Mutex::new(State { kinds: &[], node: String::new() });
        STATE.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Before `serve`, names what the adapter reports: `broadcast`, `deliver`, `leader`, `follows`, `vote`, `steps-down`.
    pub fn offer(kinds: &'static [&'static str]) {
        state().kinds = kinds;
    }

    /// Reports a message, which `send` puts on the node's one ordered channel. Calls run one at a time, so messages leave in the
    /// order of their reports. A report can't be taken back, so no failure of `send` is a refusal.
    pub fn broadcast<T>(message: u64, send: impl FnOnce() -> Result<T, Failure>) -> Result<T, Failure> {
        send_in_turn(json!({ "type": "broadcast", "message": message }), send)
    }

    /// Like [`broadcast`], for a message that is only ordered within its group: a topic, a partition or a key.
    pub fn broadcast_in<T>(group: &str, message: u64, send: impl FnOnce() -> Result<T, Failure>) -> Result<T, Failure> {
        send_in_turn(json!({ "type": "broadcast", "message": message, "group": group }), send)
    }

    fn send_in_turn<T>(body: serde_json::Value, send: impl FnOnce() -> Result<T, Failure>) -> Result<T, Failure> {
        static SENDING: Mutex<()> = Mutex::new(());
        let _turn = SENDING.lock().unwrap_or_else(PoisonError::into_inner);
        report(body);
        send().map_err(|(Failure::Refused(_, text) | Failure::Unknown(text))| Failure::Unknown(text))
    }

    /// Call this from the thread that receives.
    pub fn deliver(message: u64) {
        report(json!({ "type": "deliver", "message": message }));
    }

    /// Like [`deliver`], for a message of a group. It is only needed if the sender does not report the group.
    pub fn deliver_in(group: &str, message: u64) {
        report(json!({ "type": "deliver", "message": message, "group": group }));
    }

    /// Like [`deliver`], for a message that came as a long text under `large-payloads`. temblor checks every byte.
    pub fn deliver_payload(payload: &str) {
        report(json!({ "type": "deliver", "message": payload }));
    }

    /// Reports a new subscription or view. Call this before the first delivery in that session.
    pub fn session() {
        report(json!({ "type": "session" }));
    }

    /// Like [`session`], once the server has confirmed the subscription. It then owes all later messages.
    pub fn subscribed() {
        report(json!({ "type": "session", "confirmed": true }));
    }

    /// A message of a replicated log, at the log's own index. It counts as a `deliver`.
    pub fn applied(index: u64, message: u64) {
        report(json!({ "type": "deliver", "index": index, "message": message }));
    }

    /// Any other command of such a log.
    pub fn applied_entry(index: u64, entry: &str) {
        report(json!({ "type": "deliver", "index": index, "entry": entry }));
    }

    /// A snapshot has replaced the state, up to and including this index.
    pub fn installed(index: u64) {
        report(json!({ "type": "installed", "index": index }));
    }

    /// A hash of the state after all entries at this index.
    pub fn state_hash(index: u64, hash: &str) {
        report(json!({ "type": "state-hash", "index": index, "state": hash }));
    }

    /// The replica has restarted, though the adapter has not. It may now apply its log again.
    pub fn started() {
        report(json!({ "type": "program-start" }));
    }

    /// This node leads the term.
    pub fn leader(term: u64) {
        report(json!({ "type": "leader", "term": term }));
    }

    /// Whom this node follows in the term.
    pub fn follows(term: u64, leader: &str) {
        report(json!({ "type": "follows", "term": term, "leader": leader }));
    }

    /// This node's vote in the term.
    pub fn vote(term: u64, candidate: &str) {
        report(json!({ "type": "vote", "term": term, "for": candidate }));
    }

    /// This node no longer leads.
    pub fn steps_down() {
        report(json!({ "type": "steps-down" }));
    }

    /// This node leads, in a system without terms.
    pub fn leads() {
        report(json!({ "type": "leader" }));
    }

    /// A piece of a leader's work. Such reports then decide when this node leads.
    pub fn works() {
        report(json!({ "type": "works" }));
    }

    /// For reports with further fields, such as `pos` or `group`.
    pub fn report(body: Value) {
        // Even before `init_ok`: a kill would destroy a report that waits.
        write(&json!(state().node), &json!("observer"), &body);
    }

    pub(super) fn set_node(node: &str) {
        node.clone_into(&mut state().node);
    }

    pub(super) fn answer_init(request: &Value) {
        let kinds = state().kinds;
        let mut reply = json!({ "type": "init_ok", "in_reply_to": request["body"]["msg_id"] });
        if !kinds.is_empty() {
            reply["observe"] = json!(kinds);
        }
        write(&request["dest"], &request["src"], &reply);
    }
}

/// Whether a request only reads, so that any failure is a refusal.
fn changes_nothing(kind: &str, body: &Value) -> bool {
    // The description defines the requests, so their names say nothing.
    if let Ok(reads) = env::var("TEMBLOR_READS") {
        return reads.split(',').any(|read| read == kind);
    }
    match kind {
        "txn" => body["txn"].as_array().is_some_and(|steps| steps.iter().all(|step| step[0] == "r")),
        _ => ["read", "poll", "list_committed_offsets", "load", "list", "watch", "balances", "scan"].contains(&kind),
    }
}
