//! Nodes that are more than one process: a fault of a node hits its service, wherever a wrapper has put it.

use serde_json::{Value, json};

use crate::command::Temblor;
use crate::runner::{Need, Trial};

/// When the fault begins, us ...
const BEGIN_US: u64 = 100_000;
/// ... and how long it lasts.
const FOR_US: u64 = 300_000;

/// The roles that are tried here.
pub(super) const ROLES: &[&str] = &["signals-all", "counts", "wraps", "orphans", "escapes", "locks", "locks-alone"];

/// All tests.
pub(super) fn trials() -> Vec<Trial> {
    vec![
        Trial::needing(&[Need::Landlock], "a node can neither stop nor kill the harness and other nodes", || {
            let words = words("--nodes 3 --time-limit 300ms --nemesis none --seed 1", "signals-all");
            Temblor::new().run_in_time(&words, 0);
        }),
        Trial::test("a pause reaches a service in a session of its own", || silenced("wraps")),
        Trial::test("a pause reaches a service whose parent is dead", || silenced("orphans")),
        Trial::test("who writes on while it stands still was not paused", || {
            let (code, history) = run("escapes", &json!({ "pause": { "node": "n1" } }));
            let told = completion(&history, "pause");
            assert!(
                told["type"] == "info" && told["value"]["reason"].to_string().contains("runs somewhere else"),
                "{told}"
            );
            assert_eq!(code, Some(3), "no pause has bitten");
            let stutter = json!({ "stutter": { "node": "n1", "stopped_us": 50_000, "running_us": 10_000 } });
            let (code, history) = run("escapes", &stutter);
            assert_eq!((code, &completion_type(&history, "stutter")), (Some(3), &json!("info")));
            Ok(())
        }),
        Trial::test("no life meets what an earlier one has left", || {
            let crashes = json!({ "node": "n1", "kills": 5, "down_us": 1_000, "up_us": 20_000 });
            let (_, history) = run("locks", &json!({ "crash-loop": crashes }));
            let exits = history.iter().filter(|op| op["f"] == "exit").map(|op| &op["value"]["status"]);
            assert_eq!(exits.collect::<Vec<_>>(), ["signal 9"; 5]);
            Ok(())
        }),
    ]
}

/// A node that never stops to write is silent while it is paused.
fn silenced(role: &str) -> Result<(), libtest_mimic::Failed> {
    let (_, history) = run(role, &json!({ "pause": { "node": "n1" } }));
    assert_eq!(completion_type(&history, "pause"), "ok");
    let times: Vec<u64> = history.iter().filter(|op| op["f"] == "term").filter_map(|op| op["time"].as_u64()).collect();
    let longest = times.array_windows().map(|[first, second]| second - first).max();
    // The pipe's content is read within the pause.
    assert!(longest > Some(FOR_US * 1_000 * 3 / 4), "{role}: silent for {longest:?} ns");
    Ok(())
}

/// Runs one node in a role, under a fault: the exit code and the history.
fn run(role: &str, fault: &Value) -> (Option<i32>, Vec<Value>) {
    let temblor = Temblor::new();
    let name = fault.as_object().and_then(|fault| fault.keys().next().cloned());
    let operations =
        [0, BEGIN_US + FOR_US + 10_000].map(|at| json!({ "when": { "at_us": at }, "node": "n1", "broadcast": at + 1 }));
    let mut entry = json!({ "id": 1, "when": { "at_us": BEGIN_US }, "for_us": FOR_US, "fault": fault });
    if name.as_deref() == Some("crash-loop") {
        entry.as_object_mut().expect("it is an object").remove("for_us");
    }
    let plan = json!({ "format": 1, "algorithm": "best-effort", "seed": 1, "nodes": ["n1"], "length_us": 500_000,
                       "requested": [name], "operations": operations, "faults": [entry] });
    temblor.write("plan.json", plan.to_string());
    let ended = temblor.run(&words("--plan plan.json --beyond-model", role));
    let history = temblor.json_lines("results/latest/history.jsonl");
    (ended.code, history)
}

/// A run whose nodes play this role.
fn words(options: &str, role: &str) -> String {
    let node = std::env::current_exe().expect("this program has a path");
    format!("run best-effort {options} --bin {} -- role {role}", node.display())
}

/// The completion of the fault of this name.
fn completion<'h>(history: &'h [Value], f: &str) -> &'h Value {
    history.iter().rfind(|op| op["process"] == "nemesis" && op["f"] == f).expect("every fault is told")
}

fn completion_type(history: &[Value], f: &str) -> Value {
    completion(history, f)["type"].clone()
}
