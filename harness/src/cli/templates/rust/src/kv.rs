//! A node: a key-value store over stdin and stdout.
//!
//! The first node owns all keys. The other nodes forward requests to it and relay
//! replies to the clients. So there is one order of operations, and the store is
//! linearizable. But it is unavailable while the first node is down.
//!
//! ```text
//! cargo build
//! temblor test -w lin-kv --bin target/debug/node --nemesis partition
//! ```

use std::collections::BTreeMap;
use std::io::{BufRead, Write};

use serde_json::{json, Value};

/// Maelstrom's error codes: the request had no effect.
const NO_SUCH_KEY: u64 = 20;
const MISMATCH: u64 = 22;

/// The state of this node.
#[derive(Default)]
struct Node {
    me: Value,
    /// The node that has the keys.
    owner: Value,
    /// At the owner: the value of each key.
    values: BTreeMap<String, Value>,
    /// At the owner: the reply to each node and id, because links may duplicate a request.
    answered: BTreeMap<(String, u64), Value>,
    /// Elsewhere: the clients' requests, by the ids that they were forwarded with.
    waiting: Vec<Option<Value>>,
}

impl Node {
    fn handle(&mut self, line: Value) {
        let (src, body) = (&line["src"], &line["body"]);
        let id = body["id"].as_u64().unwrap_or_default();
        match body["type"].as_str().unwrap_or_default() {
            "init" => {
                (self.me, self.owner) = (body["node_id"].clone(), body["node_ids"][0].clone());
                self.reply(&line, json!({ "type": "init_ok" }));
            }
            "read" | "write" | "cas" if self.me == self.owner => {
                let reply = self.apply(body);
                self.reply(&line, reply);
            }
            "read" | "write" | "cas" => {
                self.write(&self.owner, &json!({ "type": "ask", "id": self.waiting.len(), "request": body }));
                self.waiting.push(Some(line));
            }
            "ask" => {
                let step = (src.to_string(), id);
                if !self.answered.contains_key(&step) {
                    let reply = self.apply(&body["request"]);
                    self.answered.insert(step.clone(), reply);
                }
                self.write(src, &json!({ "type": "answer", "id": id, "reply": self.answered[&step] }));
            }
            "answer" => {
                if let Some(request) = self.waiting[id as usize].take() {
                    self.reply(&request, body["reply"].clone());
                }
            }
            other if body["msg_id"].is_u64() => self.reply(&line, refused(10, format!("{other} is not supported"))),
            other => eprintln!("ignored: {other}"),
        }
    }

    /// Executes a request, and returns the reply.
    fn apply(&mut self, request: &Value) -> Value {
        let (kind, key) = (request["type"].as_str().unwrap_or_default(), request["key"].to_string());
        if kind == "write" {
            self.values.insert(key, request["value"].clone());
            return json!({ "type": "write_ok" });
        }
        match self.values.get_mut(&key) {
            None => refused(NO_SUCH_KEY, format!("there is no key {key}")),
            Some(value) if kind == "read" => json!({ "type": "read_ok", "value": value }),
            Some(value) if *value != request["from"] => refused(MISMATCH, format!("{key} is {value}")),
            Some(value) => {
                *value = request["to"].clone();
                json!({ "type": "cas_ok" })
            }
        }
    }

    fn reply(&self, request: &Value, mut body: Value) {
        body["in_reply_to"] = request["body"]["msg_id"].clone();
        self.write(&request["src"], &body);
    }

    fn write(&self, dest: &Value, body: &Value) {
        let line = json!({ "src": self.me, "dest": dest, "body": body });
        writeln!(std::io::stdout(), "{line}").expect("stdout is open");
    }
}

fn refused(code: u64, text: String) -> Value {
    json!({ "type": "error", "code": code, "text": text })
}

fn main() {
    let mut node = Node::default();
    for line in std::io::stdin().lock().lines().map_while(Result::ok) {
        node.handle(serde_json::from_str(&line).expect("a line is an envelope"));
    }
}
