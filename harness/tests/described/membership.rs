//! Members that leave, join and are replaced, by commands whose outcome may be unknown.

use serde_json::{Value, json};

use super::{assert_says, trial};
use crate::command::Temblor;
use crate::runner::Trial;

const DESCRIPTION: &str = "format = 1
about = 'a set with a copy on every member'
model = { crashes = 'recover', faulty = 'minority', settle = '2s', patience = '100ms' }
promises.g-set = ['reads-complete', 'reads-invent-nothing']
each.members = '{name}'
adapter = { command = [STORE, 'serve', '{members}'], asks = ['g-set'], ready = '10s', environment.PYTHONPATH = 'ROOT/systems' }
[membership]
remove = [STORE, 'remove', '{members}', '{peer.name}']
add = [STORE, 'add', '{members}', '{peer.name}']
promote = [STORE, 'promote', '{members}', '{peer.name}']
min-members = 2
";
const RUN: &str = "run set.toml --plan plan.json";

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("membership: a correct store is OK when nodes join, leave and are replaced", a_correct_store),
        trial("membership: a store that loses data in a replacement is caught", a_lossy_store),
        trial("membership: a command with an unknown outcome is repeated before the next change", unknown_outcomes),
        trial("membership: a command that never succeeds never gives OK", a_failing_command),
    ]
}

/// A folder with the store, and a plan whose changes are all due at once. Each is a kind, a node and its `for_us`.
fn planned(flaw: &str, changes: &[(&str, &str, Option<u64>)]) -> Temblor {
    let temblor = Temblor::new();
    let text = DESCRIPTION.replace("STORE", &format!("'ROOT/tests/described/membership.py', '{flaw}'"));
    temblor.write("set.toml", text.replace("ROOT", env!("CARGO_MANIFEST_DIR")));
    let drawn = temblor.run("plan set.toml --nemesis none --time-limit 1s --rate 60 --seed 1").expect(0);
    let mut plan: Value = serde_json::from_str(&drawn.out).unwrap();
    let fault = |(id, (kind, node, for_us)): (u64, &(&str, &str, Option<u64>))| json!({ "id": id, "when": { "at_us": 300_000 + id }, "for_us": for_us, "fault": { *kind: { "node": node } } });
    plan["faults"] = (1..).zip(changes).map(fault).collect();
    // The second scene waits until the changes are over.
    plan["scenes"] = json!([{ "at_us": 0, "wait_us": 60_000_000 }, { "at_us": 600_000, "wait_us": 60_000_000 }]);
    plan["requested"] = json!(["membership"]);
    temblor.write("plan.json", plan.to_string());
    temblor
}

fn history(temblor: &Temblor) -> Vec<Value> {
    temblor.json_lines("results/latest/history.jsonl")
}

/// The ops of `leave` and `join`, as in `ok leave n2: n1 n3`.
fn changes(temblor: &Temblor) -> Vec<String> {
    let text = |op: &Value| {
        let members = op["value"].get("members").map_or(String::new(), |members| format!(": {members}"));
        format!("{} {} {}{members}", op["type"], op["f"], op["value"]["node"]).replace(['"', '[', ']'], "")
    };
    history(temblor).iter().filter(|op| op["f"] == "leave" || op["f"] == "join").map(text).collect()
}

fn a_correct_store() {
    let temblor = planned("none", &[("join", "n3", None), ("replace", "n1", None), ("leave", "n2", None)]);
    temblor.run_in_time(RUN, 0);
    let done: Vec<String> = changes(&temblor).into_iter().filter(|change| change.starts_with("ok")).collect();
    assert_eq!(done, ["ok join n3: n1,n2,n3", "ok leave n1: n2,n3", "ok join n1: n1,n2,n3", "ok leave n2: n1,n3"]);
    let log = temblor.read("results/latest/nodes/n1.stderr");
    assert_eq!(log.matches("began with 0 elements").count(), 2, "the disk was not erased: {log}");
    // The node that left for good gets no request, not even a final read. The others do.
    let history = history(&temblor);
    let left = history.iter().rposition(|op| op["f"] == "leave" && op["type"] == "invoke").unwrap();
    let asked = |node: &str, f: &str| {
        history[left..].iter().any(|op| op["type"] == "invoke" && op["f"] == f && op["value"]["node"] == node)
    };
    assert!(asked("n1", "read") && asked("n3", "read") && !asked("n2", "read") && !asked("n2", "add"));
    temblor.run("check results/latest").expect(0);
    temblor.nothing_is_left();
}

fn a_lossy_store() {
    let temblor = planned("one-copy", &[("replace", "n2", None)]);
    assert_says(&temblor.run_in_time(RUN, 1), "acknowledged-survives: n2 acknowledged");
}

/// The first `remove` acts and hangs, and the other commands act and fail. Each succeeds only when it finds its work done.
fn unknown_outcomes() {
    let temblor = planned("loses-replies", &[("leave", "n2", Some(1_000)), ("replace", "n3", None)]);
    temblor.run_in_time(RUN, 0);
    let one_after_the_other = [
        ["invoke leave n2", "ok leave n2: n1,n3", "invoke join n2", "ok join n2: n1,n2,n3"],
        ["invoke leave n3", "ok leave n3: n1,n2", "invoke join n3", "ok join n3: n1,n2,n3"],
    ];
    assert_eq!(changes(&temblor), one_after_the_other.concat());
    temblor.nothing_is_left();
}

fn a_failing_command() {
    let temblor = planned("none", &[("leave", "n2", None), ("replace", "n3", None)]);
    let fails = "remove = ['sh', '-c', 'echo not today; exit 1'] # ";
    temblor.write("set.toml", temblor.read("set.toml").replace("remove = ", fails));
    temblor.write("plan.json", temblor.read("plan.json").replace("60000000", "100000"));
    assert_says(&temblor.run(RUN).expect(3), "not today");
    assert_eq!(changes(&temblor), ["invoke leave n2", "info leave n2"]);
}
