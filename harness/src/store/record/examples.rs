//! For tests: small histories with each reason and with failed tests, judged by the real checker.

use serde_json::{Value, json};
use temblor_checkers::options::Options;
use tempfile::TempDir;

use super::RunRecord;

/// An op without its index and time: process, type, `f` and value.
pub(crate) type Op = (Value, &'static str, &'static str, Value);

/// A judged run in a folder of its own.
pub(crate) struct Example {
    pub record: RunRecord,
    pub history: String,
    _folder: TempDir,
}

impl Example {
    /// A clean run, or one whose only reason has this `kind`.
    pub(crate) fn of_reason(kind: &str) -> Self {
        let ids = ["ids-unique"];
        let usual = || [pause(), generate("ok", 1..3)].concat();
        match kind {
            "clean" => Self::new(&ids, &["pause"], [usual(), end(1)]),
            "never-started" => {
                let value = json!({ "reason": "n1 exited during the start", "unstarted": true });
                Self::new(&ids, &[], [vec![nemesis("info", "interrupted", value)]])
            }
            "wrong-set-up" => Self::new(&["tests-pass"], &[], [test("fail", "code 1", "no such table"), end(0)]),
            "nothing-happened" => Self::new(&ids, &[], [pause(), end(1)]),
            "too-few-answers" => Self::new(&ids, &[], [generate("ok", 1..3), pause(), generate("fail", 3..23), end(1)]),
            "no-fault-had-effect" => Self::new(&ids, &[], [generate("ok", 1..3), end(1)]),
            "no-effect" => {
                let partition =
                    ["invoke", "ok"].map(|kind| nemesis(kind, "partition", json!({ "id": 1, "class": "partition" })));
                Self::new(&ids, &["pause"], [partition.to_vec(), generate("ok", 1..3), end(1)])
            }
            "faults-missed-tests" => {
                let partition =
                    ["invoke", "ok"].map(|kind| nemesis(kind, "partition", json!({ "id": 1, "class": "partition" })));
                Self::new(&["tests-pass"], &[], [partition.to_vec(), test("ok", "code 0", ""), end(1)])
            }
            "hidden-by-faults" => {
                let adds = [(1, "ok"), (2, "info"), (3, "info")].map(|(client, kind)| {
                    let add = json!({ "node": "n1", "delta": 1 });
                    request(client, "add", add.clone(), kind, add)
                });
                let read = request(1, "read", json!({ "node": "n1" }), "ok", json!({ "node": "n1", "value": 2 }));
                Self::new(&["counter-sums"], &[], [pause(), adds.concat(), heal(1), read, drained(json!({}))])
            }
            "no-events" => Self::new(&["ids-unique", "offsets-unique"], &[], [usual(), end(1)]),
            "untested" => {
                let claim = vec![(json!("n1"), "info", "leader", json!({ "term": 1 }))];
                let header = json!({ "require": ["ids-unique", "one-leader-per-term"] });
                Self::of_nodes(&["n1"], &ids, header, [usual(), claim, end(1)].concat())
            }
            "in-doubt" => {
                let death = json!({ "process": "db", "line": "LockTimeout", "pattern": "LockTimeout" });
                Self::new(&ids, &[], [usual(), vec![(json!("n1"), "info", "dead-thread", death)], end(1)])
            }
            "cut-short" => Self::new(&ids, &[], [usual()]),
            "unresolved" => Self::new(&ids, &[], [usual(), heal(1), drained(json!({ "guess": "two ops may be one" }))]),
            "unknown" => Self::new(&["ids-unique", "linearizable"], &[], [usual(), end(1)]),
            _ => panic!("there is no example of {kind}"),
        }
    }

    /// A test that fails after a fault, with this status and output.
    pub(crate) fn of_failed_test(status: &str, output: &str) -> Self {
        Self::new(&["tests-pass"], &[], [pause(), test("fail", status, output), end(1)])
    }

    /// A test that passes once and then fails, in a run without faults.
    pub(crate) fn of_flaky_test(status: &str, output: &str) -> Self {
        Self::new(&["tests-pass"], &[], [test("ok", "code 0", ""), test("fail", status, output), end(0)])
    }

    /// A failed assertion of this kind: `always` or `unreachable`.
    pub(crate) fn of_assertion(kind: &str, message: &str) -> Self {
        let value = json!({ "kind": kind, "condition": false, "message": message, "process": "db" });
        Self::new(&["assertions-hold"], &[], [pause(), vec![(json!("n1"), "info", "assertion", value)], end(1)])
    }

    /// A node that exits by itself.
    pub(crate) fn of_exit(status: &str) -> Self {
        let exit = (json!("n1"), "info", "exit", json!({ "status": status }));
        Self::new(&["ids-unique"], &[], [pause(), generate("ok", 1..3), vec![exit], end(1)])
    }

    /// A node that logs a crash, and then hands out an id for the second time.
    pub(crate) fn of_crash_and_anomaly() -> Self {
        let value = json!({ "process": "db", "text": "panic", "lines": ["panic: oops"] });
        let crash = vec![(json!("n1"), "info", "forbidden-line", value)];
        Self::new(&["ids-unique"], &[], [pause(), generate("ok", 1..3), crash, generate("ok", 1..2), end(1)])
    }

    /// A drained run of three nodes, of which one may be faulty. `ok` is what their acknowledgements mean.
    pub(crate) fn of_three_nodes(promises: &[&str], ok: &str, ops: Vec<Op>) -> Self {
        Self::of_nodes(&["n1", "n2", "n3"], promises, json!({ "ok": ok }), [ops, drained(json!({}))].concat())
    }

    /// A healed run of three nodes that have to recover from a full disk.
    pub(crate) fn of_three_stores(ops: Vec<Op>) -> Self {
        let header = json!({ "faulty_max": 3, "settle_us": 4_000, "guarantees": { "recovers_from": ["disk-full"] } });
        Self::of_nodes(&["n1", "n2", "n3"], &["recovers"], header, [generate("ok", 1..3), ops, end(1)].concat())
    }

    fn new<const N: usize>(promises: &[&str], requested: &[&str], parts: [Vec<Op>; N]) -> Self {
        Self::of_nodes(&["n1"], promises, json!({ "requested": requested }), parts.concat())
    }

    /// `fields` override those of the usual header.
    fn of_nodes(nodes: &[&str], promises: &[&str], mut fields: Value, ops: Vec<Op>) -> Self {
        let promises = Value::from_iter(promises.iter().map(|name| (*name, "always")));
        let mut header = json!({ "format": 1, "system": "fifo", "nodes": nodes, "crashes": "recover", "faulty_max": 1,
            "ok": "taken", "promises": promises, "requested": [] });
        header.as_object_mut().unwrap().append(fields.as_object_mut().unwrap());
        let mut start = vec![nemesis("info", "run", header)];
        start.extend(nodes.iter().map(|node| (json!(node), "info", "start", json!({ "incarnation": 1 }))));
        let mut history = String::new();
        for (index, (process, kind, f, value)) in start.into_iter().chain(ops).enumerate() {
            let op = json!({ "index": index, "time": index * 1_000_000, "process": process, "type": kind, "f": f, "value": value });
            history += &format!("{op}\n");
        }
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("history.jsonl"), &history).unwrap();
        std::fs::create_dir(folder.path().join("nodes")).unwrap();
        Self { record: RunRecord::open(folder.path(), &Options::default()).unwrap(), history, _folder: folder }
    }
}

pub(crate) fn nemesis(kind: &'static str, f: &'static str, value: Value) -> Op {
    (json!("nemesis"), kind, f, value)
}

pub(crate) fn request(client: u64, f: &'static str, asked: Value, kind: &'static str, reply: Value) -> Vec<Op> {
    vec![(json!(client), "invoke", f, asked), (json!(client), kind, f, reply)]
}

fn generate(kind: &'static str, numbers: std::ops::Range<u64>) -> Vec<Op> {
    let one = |number: u64| {
        let asked = json!({ "node": "n1", "number": number });
        request(1, "generate", asked, kind, json!({ "node": "n1", "number": number, "id": number }))
    };
    numbers.flat_map(one).collect()
}

fn test(kind: &'static str, status: &str, output: &str) -> Vec<Op> {
    let began = json!({ "node": "n1", "name": "check", "when": "during", "judges": true });
    let mut ended = began.clone();
    ended["status"] = status.into();
    ended["output"] = output.into();
    request(2, "test", began, kind, ended)
}

fn pause() -> Vec<Op> {
    let pause = json!({ "id": 1, "class": "pause", "node": "n1" });
    vec![
        nemesis("invoke", "pause", pause.clone()),
        nemesis("ok", "pause", pause.clone()),
        nemesis("ok", "resume", pause),
    ]
}

fn heal(planned_faults: u64) -> Vec<Op> {
    vec![nemesis("ok", "heal", json!({ "planned_faults": planned_faults }))]
}

fn drained(value: Value) -> Vec<Op> {
    vec![nemesis("ok", "drained", value)]
}

fn end(planned_faults: u64) -> Vec<Op> {
    [heal(planned_faults), drained(json!({}))].concat()
}
