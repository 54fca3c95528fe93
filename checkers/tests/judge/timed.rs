//! Histories of a real system, whose ops have times.

use serde_json::{Value, json};
use temblor_checkers::check::check;
use temblor_checkers::options::Options;
use temblor_checkers::verdict::PropertyVerdict;

pub(super) struct Timed {
    lines: Vec<Value>,
    pub now_ms: u64,
}

impl Timed {
    /// Begins a history of the nodes n0 to n3. `keys` are added to its first line.
    pub(super) fn new(property: &str, keys: &Value) -> Self {
        let mut header = json!({ "format": 1, "system": "", "nodes": ["n0", "n1", "n2", "n3"], "crashes": "recover",
            "faulty_max": 4, "ok": "taken", "promises": { property: "always" }, "guarantees": {} });
        for (key, value) in keys.as_object().unwrap() {
            header[key] = value.clone();
        }

        let mut history = Self { lines: Vec::new(), now_ms: 0 };
        history.nemesis("info", "run", header);
        (0..4).for_each(|node| history.node(node, "start", json!({ "incarnation": 1 })));
        history
    }

    pub(super) fn node(&mut self, node: usize, f: &str, value: Value) {
        self.op(json!(format!("n{node}")), "info", f, value);
    }

    pub(super) fn nemesis(&mut self, kind: &str, f: &str, value: Value) {
        self.op(json!("nemesis"), kind, f, value);
    }

    pub(super) fn op(&mut self, process: Value, kind: &str, f: &str, value: Value) {
        let time = self.now_ms * 1_000_000;
        let index = self.lines.len();
        self.lines
            .push(json!({ "index": index, "time": time, "process": process, "type": kind, "f": f, "value": value }));
    }

    pub(super) fn restart(&mut self, node: usize) {
        let kill = json!({ "id": self.lines.len(), "class": "kill", "node": format!("n{node}") });
        self.nemesis("invoke", "kill", kill.clone());
        self.node(node, "exit", json!({ "status": "signal 9" }));
        self.nemesis("ok", "kill", kill);
        self.node(node, "start", json!({ "incarnation": 2 }));
    }

    /// Ends the history, and returns the verdict on its property. The node n0 only sends, unless it has delivered.
    pub(super) fn judge(mut self) -> PropertyVerdict {
        self.nemesis("ok", "drained", json!({ "senders_only": ["n0"] }));
        let text = String::from_iter(self.lines.iter().map(|line| format!("{line}\n")));
        let verdict = check(|| Ok(text.as_bytes()), &Options::default()).unwrap();

        let promised = self.lines[0]["value"]["promises"].as_object().unwrap().keys().next().unwrap();
        let property = verdict.properties.into_iter().find(|property| property.property == *promised).unwrap();
        // A crash is its own proof. Any other witness relates several events.
        let steps_min = if promised == "survives" { 1 } else { 2 };
        assert!(property.witnesses.iter().all(|witness| witness.steps.len() >= steps_min), "{property:?}");
        property
    }
}
