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
pub fn serve(ready: impl Fn(&Value) -> bool + Sync, answer: impl Fn(&str, &Value) -> Result<Value, Failure> + Sync) {
    let handle = |request: Value| {
        let body = &request["body"];
        let kind = body["type"].as_str().unwrap_or_default();
        let (said, mut reply) = match kind {
            "init" => {
                while !ready(&body["node_ids"]) {
                    thread::sleep(Duration::from_millis(100));
                }
                ("init_ok".to_owned(), json!({}))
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
        let line = json!({ "src": request["dest"], "dest": request["src"], "body": reply });
        writeln!(io::stdout().lock(), "{line}").expect("the harness reads what its nodes write");
    };
    thread::scope(|scope| {
        for line in io::stdin().lines().map_while(Result::ok) {
            let request = serde_json::from_str(&line).expect("the harness writes JSON");
            scope.spawn(|| handle(request));
        }
        process::exit(0); // nobody waits for requests that are still open
    });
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
