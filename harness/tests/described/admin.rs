//! What an operator does: actions and shutdowns, the events that they lead to, and the faults that wait for those.

use serde_json::{Value, json};

use super::{assert_says, describe, registers, trial};
use crate::command::{Ended, Temblor};
use crate::runner::Trial;

/// A daemon that compacts when it is asked to, and takes leave after SIGTERM. Its child does not.
const DESCRIPTION: &str = r#"
process = [{ name = 'd', events = { compaction = ['compacted'], rare = ['never'] }, command = ['sh', '-c', """
trap 'echo goodbye; exit 3' TERM
(trap 'echo child; exit' TERM; touch up; while :; do sleep 0.05; done) &
while :; do rm asked 2>/dev/null && echo compacted; sleep 0.05; done"""] }]
action = [
  { name = 'compact', command = ['sh', '-c', 'until [ -e up ]; do sleep 0.05; done; touch asked; echo $(uname -n) {peer.name} $A'] },
  { name = 'fail', command = ['sh', '-c', 'echo no room >&2; exit 7'] },
  { name = 'hang', command = ['sleep', '600'] },
]
adapter.environment.A = 'b'"#;

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("an action runs on its machine, and a fault waits for the event", action_and_event),
        trial("an action that fails or hangs is no evidence", failing_actions),
        trial("a shutdown lets the daemons end, and restarts the node", shutdown),
        trial("a wait ends at its bound, or when a node is ready again", bounded_waits),
        trial("actions are drawn by name, and the rate is the description's", drawn),
        trial("mistakes in actions, events and rates have their place", mistakes),
    ]
}

fn operated() -> Temblor {
    let temblor = registers("none");
    temblor.write("store.toml", temblor.read("store.toml") + DESCRIPTION);
    temblor
}

/// Runs these faults within the first of two scenes; the second one begins when they are over.
fn run(temblor: &Temblor, faults: Value, requested: &[&str]) -> Ended {
    let drawn = temblor.run("plan store.toml --nemesis none --time-limit 1s --seed 1").expect(0);
    let mut plan: Value = serde_json::from_str(&drawn.out).unwrap();
    plan["scenes"] = json!([{ "at_us": 0, "wait_us": 60_000_000 }, { "at_us": 500_000, "wait_us": 60_000_000 }]);
    (plan["faults"], plan["requested"]) = (faults, json!(requested));
    temblor.write("plan.json", plan.to_string());
    temblor.run("run store.toml --plan plan.json")
}

fn action(id: u32, name: &str) -> Value {
    json!({ "id": id, "when": { "at_us": 100_000 }, "fault": { "action": { "name": name, "node": "n1" } } })
}

fn after(id: u32, event: &str, within_us: u64, fault: &str) -> Value {
    let seen = json!({ "next": { "event": event, "node": "n1", "from_us": 50_000, "within_us": within_us } });
    json!({ "id": id, "when": { "after": { "seen": seen } }, "for_us": 1_000, "fault": { fault: { "node": "n1" } } })
}

/// The first op with this type and name.
fn op(temblor: &Temblor, kind: &str, f: &str) -> Value {
    let history = temblor.json_lines("results/latest/history.jsonl");
    history.into_iter().find(|op| op["type"] == kind && op["f"] == f).unwrap_or_else(|| panic!("no {kind} {f}"))
}

fn index(temblor: &Temblor, kind: &str, f: &str) -> u64 {
    op(temblor, kind, f)["index"].as_u64().unwrap()
}

fn action_and_event() {
    let temblor = operated();
    let faults = json!([action(1, "compact"), after(2, "compaction", 50_000_000, "pause")]);
    let ended = run(&temblor, faults, &["compact"]).expect(0);
    let evidence = &op(&temblor, "ok", "action")["value"];
    assert_eq!((&evidence["status"], &evidence["output"]), (&json!("code 0"), &json!("n1 n1 b")));
    assert_eq!(op(&temblor, "info", "event")["value"], json!({ "name": "compaction" }));
    assert!(index(&temblor, "info", "event") < index(&temblor, "invoke", "pause"));
    assert_says(&ended, "reached: 0 restarts; actions: compact 1, fail 0, hang 0; events: compaction 1, rare 0");
}

fn failing_actions() {
    let temblor = operated();
    let mut hangs = action(2, "hang");
    hangs["for_us"] = json!(100_000);
    let ended = run(&temblor, json!([hangs]), &["admin"]).expect(3);
    assert_says(&ended, "the action hang never succeeded: it was still running when its time was over");
    let ended = run(&temblor, json!([action(1, "fail"), action(2, "compact")]), &["fail"]).expect(3);
    assert_says(&ended, "the action fail never succeeded: code 7: no room");
    assert_says(&ended, "`fail` was requested but had no effect");
}

fn shutdown() {
    let temblor = operated();
    run(&temblor, json!([action(1, "compact"), after(2, "compaction", 50_000_000, "shutdown")]), &["shutdown"])
        .expect(0);
    assert_eq!(op(&temblor, "ok", "shutdown")["value"]["statuses"], json!({ "d": "code 3" }));
    let log = temblor.read("results/latest/nodes/n1.d.log");
    assert!(log.contains("goodbye") && log.contains("child"), "{log}");
    assert!(index(&temblor, "ok", "shutdown") < index(&temblor, "ok", "restart"));
}

fn bounded_waits() {
    let temblor = operated();
    let faults = json!([after(1, "rare", 100_000, "kill"), after(2, "ready", 50_000_000, "pause")]);
    run(&temblor, faults, &["kill", "pause"]).expect(0);
    // Requests may come in between. At its bound, the wait would have outlasted the run.
    assert!(index(&temblor, "ok", "restart") < index(&temblor, "invoke", "pause"));
    let ended = run(&temblor, json!([after(1, "snapshot", 1, "kill")]), &[]).expect(2);
    assert_says(&ended, "store.toml has no event snapshot (it has ready, leader, write, compaction, rare)");
    assert_says(&run(&temblor, json!([action(1, "vacuum")]), &[]).expect(2), "has no action vacuum");
}

fn drawn() {
    let temblor = operated();
    describe(&temblor, "rate = { lin-kv = 7 }");
    let plan = |flags: &str| -> Value {
        serde_json::from_str(&temblor.run(&format!("plan store.toml --time-limit 10s {flags}")).expect(0).out).unwrap()
    };
    let requests = |flags: &str| plan(flags)["operations"].as_array().unwrap().len();
    assert_eq!((requests("--nemesis none"), requests("--nemesis none --rate 50")), (70, 500));
    let faults = plan("--nemesis compact --seed 1")["faults"].take();
    let names: Vec<&Value> = faults.as_array().unwrap().iter().map(|fault| &fault["fault"]["action"]["name"]).collect();
    assert!(!names.is_empty() && names.iter().all(|name| *name == "compact"), "{faults}");
    assert_says(&temblor.run("run store.toml --nemesis compat").expect(2), "did you mean compact?");
    assert_says(&registers("none").run("run store.toml --nemesis action").expect(2), "has no [[action]]");
    assert_says(&temblor.run("run raft --nemesis shutdown").expect(2), "it is not a real system");
}

fn mistakes() {
    for (lines, words) in [
        ("action = [{ name = 'kill', command = ['true'] }]", "kill is already the name of a fault or an action"),
        ("action = [{ name = '../x', command = ['true'] }]", "is not a valid name"),
        ("action = [{ name = 'a', command = ['true'], on = 'leader' }]", "no process has a `leader` pattern"),
        ("process = [{ name = 'd', command = ['true'], events.ready = ['x'] }]", "ready is a built-in event"),
        ("process = [{ name = 'd', command = ['true'], events.e = [''] }]", "needs a string"),
        (
            "process = [{ name = 'd', command = ['echo', '{peer.name}'] }]",
            "only actions and membership commands have a peer",
        ),
        ("adapter.supports = ['deletes']", "unknown variant `deletes`"),
        ("rate = 0", "0 is not a rate"),
        ("rate = { kv = 5 }", "unknown workload kv"),
    ] {
        let temblor = registers("none");
        describe(&temblor, lines);
        let ended = temblor.run("run store.toml").expect(2);
        assert_says(&ended, words);
        assert_says(&ended, "store.toml, line 10");
    }
}
