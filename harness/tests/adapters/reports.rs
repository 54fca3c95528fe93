//! Each library reports what its adapter tells it, and sends broadcasts in the order of their reports.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::command::Temblor;
use crate::own_node;

// Each reports an election before it is ready. Its channel is slow, delivers to itself, and then claims a refusal.
const PYTHON: &str = r#"#!/usr/bin/env python3
import time
from adapter import Refused, observer, serve
def broadcast(message):
    with observer.broadcasting(message):
        time.sleep(0.01)
        observer.deliver(message)
        raise Refused("no")
observer.vote(1, "n1"), observer.leader(1), observer.steps_down(), observer.follows(2, "n2")
observer.session()
with observer.broadcasting(9, "a"):
    observer.deliver(9, group="a")
serve(bool, {"broadcast message": broadcast}, reports=["broadcast", "deliver"])
"#;
const GO: &str = r#"package main
import "time"
func main() {
    Observer.Vote(1, "n1"); Observer.Leader(1); Observer.StepsDown(); Observer.Follows(2, "n2")
    Observer.Session(); Observer.BroadcastIn("a", 9, func() error { Observer.DeliverIn("a", 9); return nil })
    Serve(func([]string) error { return nil }, func(_ string, body Body) (Body, error) {
        return nil, Observer.Broadcast(body["message"], func() error {
            time.Sleep(10 * time.Millisecond)
            Observer.Deliver(body["message"])
            return Refused{11, "no"}
        })
    }, "broadcast", "deliver")
}
"#;
const RUST: &str = r#"mod adapter;
use adapter::observer::*;
fn main() {
    offer(&["broadcast", "deliver"]);
    vote(1, "n1"); leader(1); steps_down(); follows(2, "n2");
    session(); let _ = broadcast_in("a", 9, || Ok(deliver_in("a", 9)));
    adapter::serve(|_| true, |_, body| {
        let message = body["message"].as_u64().unwrap();
        broadcast(message, || {
            std::thread::sleep(std::time::Duration::from_millis(10));
            deliver(message);
            Err(adapter::Failure::Refused(11, "no".into()))
        })
    });
}
"#;

pub(super) fn are_in_order(language: &str, build: &[&str], adapter: &str) {
    let temblor = Temblor::new();
    temblor.run(&format!("new system http --lang {language} -- store 7000")).expect(0);
    let (file, source) = match language {
        "go" => ("main.go", GO),
        "rust" => ("src/main.rs", RUST),
        _ => (adapter, PYTHON),
    };
    let folder = temblor.file("http-test");
    std::fs::write(folder.join(file), source).unwrap();
    if !build.is_empty() {
        own_node::build(&folder, build);
    }
    // With the time limit, a missing line ends the output.
    let mut command = Command::new("timeout");
    command.arg("60").arg(folder.join(adapter)).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut bodies = lines.map(|line| serde_json::from_str::<Value>(&line.unwrap()).unwrap()["body"].take());
    let mut stdin = child.stdin.as_ref().unwrap();
    let mut ask = |body: Value| writeln!(stdin, "{}", json!({ "src": "c1", "dest": "n1", "body": body })).unwrap();

    // These reports don't wait for `init`, so no kill can destroy them.
    let expected = [
        json!({ "type": "vote", "term": 1, "for": "n1" }),
        json!({ "type": "leader", "term": 1 }),
        json!({ "type": "steps-down" }),
        json!({ "type": "follows", "term": 2, "leader": "n2" }),
        json!({ "type": "session" }),
        json!({ "type": "broadcast", "message": 9, "group": "a" }),
        json!({ "type": "deliver", "message": 9, "group": "a" }),
    ];
    assert_eq!(Vec::from_iter(bodies.by_ref().take(expected.len())), expected);

    ask(json!({ "type": "init", "msg_id": 0, "node_ids": ["n1"], "observe": ["broadcast", "deliver", "synced"] }));
    assert_eq!(
        bodies.next(),
        Some(json!({ "type": "init_ok", "in_reply_to": 0, "observe": ["broadcast", "deliver"] }))
    );

    (1..=5).for_each(|number| ask(json!({ "type": "broadcast", "msg_id": number, "message": number })));
    let (replies, reports): (Vec<Value>, _) = bodies.take(15).partition(|body| body["type"] == "error");
    assert_eq!(Vec::from_iter(replies.iter().map(|reply| reply["code"].as_u64())), [Some(0); 5]);
    assert_eq!(reports.len(), 10);
    for pair in reports.chunks(2) {
        assert_eq!(pair, ["broadcast", "deliver"].map(|kind| json!({ "type": kind, "message": pair[0]["message"] })));
    }
    child.wait().unwrap();
}
