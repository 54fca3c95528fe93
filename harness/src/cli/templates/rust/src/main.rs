//! A node: eager reliable broadcast over stdin and stdout.
//!
//! When a node receives a new message, it sends it to all other nodes until
//! they acknowledge it, and delivers it.
//!
//! ```text
//! cargo build
//! temblor run eager --bin target/debug/node        checks every delivery
//! temblor run broadcast --bin target/debug/node    checks the final reads
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, Write};
use std::sync::mpsc::{channel, RecvTimeoutError};
use std::time::{Duration, Instant};

use serde_json::{json, Value};

/// The time until an unacknowledged message is sent again.
const AGAIN: Duration = Duration::from_millis(50);

/// The state of this node.
#[derive(Default)]
struct Node {
    me: String,
    others: Vec<String>,
    /// The events that temblor wants to see.
    watched: Vec<String>,
    /// The delivered messages ...
    seen: BTreeSet<u64>,
    /// ... and their order.
    messages: Vec<u64>,
    /// Peers with messages that they have not acknowledged, and when to send them again.
    owed: BTreeMap<(String, u64), Instant>,
}

impl Node {
    fn handle(&mut self, line: &Value) {
        let body = &line["body"];
        let message = body["message"].as_u64();
        match (body["type"].as_str().unwrap_or_default(), message) {
            ("init", _) => {
                self.me = body["node_id"].as_str().unwrap_or_default().to_owned();
                self.others = strings(&body["node_ids"]);
                self.others.retain(|node| *node != self.me);
                self.watched = strings(&body["observe"]);
                self.watched.retain(|what| what == "broadcast" || what == "deliver");
                self.reply(line, json!({ "type": "init_ok", "observe": self.watched }));
            }
            // The neighbours; this node sends to all nodes.
            ("topology", _) => self.reply(line, json!({ "type": "topology_ok" })),
            ("broadcast", Some(message)) => {
                self.report("broadcast", message);
                self.deliver(message);
                self.reply(line, json!({ "type": "broadcast_ok" }));
            }
            ("read", _) => self.reply(line, json!({ "type": "read_ok", "messages": self.messages })),
            ("relay", Some(message)) => {
                let ok = json!({ "type": "relay_ok", "message": message });
                self.write(&line["src"], Some(format!("ack/relay/{message}")), ok);
                self.deliver(message);
            }
            ("relay_ok", Some(message)) => {
                let peer = line["src"].as_str().unwrap_or_default().to_owned();
                self.owed.remove(&(peer, message));
            }
            (other, _) if body["msg_id"].is_u64() => {
                let text = format!("{other} is not supported");
                self.reply(line, json!({ "type": "error", "code": 10, "text": text }));
            }
            (other, _) => eprintln!("ignored: {other}"),
        }
    }

    /// Sends a new message to all other nodes, and then delivers it.
    fn deliver(&mut self, message: u64) {
        if self.seen.contains(&message) {
            return;
        }
        for peer in self.others.clone() {
            self.send(peer, message);
        }
        self.report("deliver", message);
        self.seen.insert(message);
        self.messages.push(message);
    }

    fn send(&mut self, peer: String, message: u64) {
        // Faults target messages by key, so a step must have the same key in every run.
        let relay = json!({ "type": "relay", "message": message });
        self.write(&json!(peer), Some(format!("relay/{message}")), relay);
        self.owed.insert((peer, message), Instant::now() + AGAIN);
    }

    fn send_again(&mut self) {
        let now = Instant::now();
        let late = self.owed.iter().filter(|(_, due)| **due <= now);
        let mut late: Vec<_> = late.map(|(step, due)| (*due, step.clone())).collect();
        // The oldest first, so that every step gets its turn. Not all at once, because a dead peer never answers.
        late.sort();
        late.into_iter().take(64).for_each(|(_, (peer, message))| self.send(peer, message));
    }

    fn report(&self, what: &str, message: u64) {
        if self.watched.iter().any(|watched| watched == what) {
            self.write(&json!("observer"), None, json!({ "type": what, "message": message }));
        }
    }

    fn reply(&self, request: &Value, mut body: Value) {
        body["in_reply_to"] = request["body"]["msg_id"].clone();
        self.write(&request["src"], None, body);
    }

    /// Prints one line. temblor sees events in the order in which they are printed.
    fn write(&self, dest: &Value, key: Option<String>, body: Value) {
        let mut line = json!({ "src": self.me, "dest": dest, "body": body });
        if let Some(key) = key {
            line["key"] = key.into();
        }
        writeln!(std::io::stdout(), "{line}").expect("stdout is open");
    }
}

fn strings(list: &Value) -> Vec<String> {
    let list = list.as_array().into_iter().flatten();
    list.filter_map(Value::as_str).map(str::to_owned).collect()
}

fn main() {
    let (lines, inbox) = channel();
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines().map_while(Result::ok) {
            let line: Value = serde_json::from_str(&line).expect("a line is an envelope");
            lines.send(line).expect("the node listens");
        }
    });
    let mut node = Node::default();
    // Until then, nothing is sent again.
    let mut rest = Instant::now();
    loop {
        match inbox.recv_timeout(AGAIN / 2) {
            Ok(line) => node.handle(&line),
            Err(RecvTimeoutError::Timeout) => {}
            // The run is over.
            Err(RecvTimeoutError::Disconnected) => return,
        }
        if Instant::now() >= rest {
            node.send_again();
            rest = Instant::now() + AGAIN / 2;
        }
    }
}
