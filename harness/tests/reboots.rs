//! Faults that end lives of nodes that come back: on every executor each does what it says, proves it, and leaves a durable
//! system with all its promises; the node finds and reports damage on disk.

use serde_json::{Value, json};

use crate::command::Temblor;

const EXECUTORS: &[&str] = &["sim", "lockstep", "processes"];

/// The exit code, the history and the files of a run.
type Ran = (Option<i32>, Vec<Value>, Temblor);

/// Runs three nodes, all of which broadcast all the time, under this fault.
fn run(executor: &str, fault: &Value, for_us: Option<u64>) -> Ran {
    run_until(executor, fault, for_us, |code, _| code != Some(3))
}

/// Like [`run`], where a delay can explain each result that does not stand.
fn run_until(
    executor: &str,
    fault: &Value,
    for_us: Option<u64>,
    stands: impl Fn(Option<i32>, &[Value]) -> bool,
) -> Ran {
    let operation =
        |at: u64| json!({ "when": { "at_us": at * 10_000 }, "node": format!("n{}", at % 3 + 1), "broadcast": at + 1 });
    let operations: Vec<Value> = (0..40).map(operation).collect();
    let name = fault.as_object().and_then(|fault| fault.keys().next().cloned());
    let mut entry = json!({ "id": 1, "when": { "at_us": 100_000 }, "fault": fault });
    entry["for_us"] = json!(for_us);
    entry.as_object_mut().expect("it is an object").retain(|_, value| !value.is_null());
    // The heal would cut a series of restarts short, so it comes long after them.
    let plan = json!({ "format": 1, "algorithm": "fifo", "over": "durable-eager", "seed": 7, "nodes": ["n1", "n2", "n3"],
                       "length_us": 1_500_000, "requested": [name], "operations": operations, "faults": [entry] });
    let temblor = Temblor::new();
    temblor.write("plan.json", plan.to_string());
    let words = format!("run fifo --over durable-eager --plan plan.json -x {executor} --beyond-model");
    let once = || (temblor.run(&words).code, temblor.json_lines("results/latest/history.jsonl"));
    let (code, history) = temblor.unless_delayed(once, |(code, history)| stands(*code, history));
    (code, history, temblor)
}

/// The nemesis' ops of this name, by type.
fn ops_of<'h>(history: &'h [Value], f: &str, kind: &str) -> Vec<&'h Value> {
    let is = |op: &&Value| op["process"] == "nemesis" && op["f"] == f && op["type"] == kind;
    history.iter().filter(is).map(|op| &op["value"]).collect()
}

/// How many lives each node has begun.
fn incarnations(history: &[Value]) -> Vec<usize> {
    let of = |node: &str| history.iter().filter(|op| op["process"] == node && op["f"] == "start").count();
    ["n1", "n2", "n3"].map(of).to_vec()
}

#[apply(trial!)]
fn whoever_was_killed_comes_back_and_nothing_is_lost() {
    let (down_us, up_us) = (20_000, 30_000);
    let cases = [
        (json!({ "kill": { "node": "n2" } }), Some(100_000), [1, 2, 1], 1),
        (json!({ "kill": { "node": "n2" } }), None, [1, 2, 1], 1),
        (json!({ "kill-all": {} }), Some(50_000), [2, 2, 2], 3),
        (json!({ "restart": { "node": "n3" } }), None, [1, 1, 2], 1),
        (json!({ "rolling-restart": { "down_us": down_us, "up_us": up_us } }), None, [2, 2, 2], 3),
        (json!({ "crash-loop": { "node": "n1", "kills": 3, "down_us": 5_000, "up_us": up_us } }), None, [4, 1, 1], 3),
    ];
    for (fault, for_us, expected, kills) in cases {
        let name = fault.as_object().unwrap().keys().next().unwrap().clone();
        for executor in EXECUTORS {
            let (code, history, _) = run(executor, &fault, for_us);
            assert_eq!(code, Some(0), "{name} in {executor}");
            assert_eq!(incarnations(&history), expected, "{name} in {executor}");
            assert_eq!(ops_of(&history, "kill", "ok").len(), kills, "{name} in {executor}");
            let concluded = ops_of(&history, &name, "ok").iter().any(|value| value["id"] == 1);
            assert!(concluded, "{name} in {executor}");
            // A life may be over before it was ready.
            let restarts = [ops_of(&history, "restart", "ok"), ops_of(&history, "restart", "info")].concat();
            let restarts = restarts.into_iter().filter(|value| value["of"] == 1);
            assert_eq!(restarts.count(), kills, "{name} in {executor}");
        }
    }
}

#[apply(trial!)]
fn a_node_that_crashes_while_it_recovers_recovers_all_the_same() {
    let fault = json!({ "crash-during-recovery": { "node": "n2", "down_us": 10_000, "up_us": 200 } });
    for executor in EXECUTORS {
        let (code, history, _) = run(executor, &fault, None);
        assert_eq!((code, incarnations(&history)), (Some(0), vec![1, 3, 1]), "{executor}");
        let told = ops_of(&history, "crash-during-recovery", "ok");
        assert_eq!((&told[0]["kills"], &told[0]["starts"]), (&json!(2), &json!(2)), "{executor}");
    }
}

#[apply(trial!)]
fn what_was_written_and_not_synced_is_lost_and_nothing_that_anybody_knew_of() {
    // In the middle of a step: its writes are there, and nobody knows of them.
    let mut bitten = 0;
    for count in 20..40 {
        let anchor = json!({ "after": { "seen": { "input": { "node": "n2", "count": count, "cut": 0 } } } });
        let fault = json!({ "lose-unsynced": { "node": "n2", "keep_ppm": 300_000 } });
        let histories = ["sim", "lockstep"].map(|executor| {
            let (plan, temblor) = (anchored(&anchor, &fault), Temblor::new());
            temblor.write("plan.json", plan.to_string());
            let ended = temblor.run(&format!("run fifo --over durable-eager --plan plan.json -x {executor}"));
            assert_eq!(ended.code, Some(0), "{executor} {count}: {}", ended.said());
            (temblor.read("results/latest/history.jsonl"), temblor.json_lines("results/latest/history.jsonl"))
        });
        let [(simulated, history), (lockstep, _)] = histories;
        assert!(simulated == lockstep, "{count}");
        bitten += ops_of(&history, "lose-unsynced", "ok").len();
    }
    assert!(bitten >= 5, "{bitten} of 20 steps had stored something");
}

/// The result of the fault that loses unsynced data.
fn loss(history: &[Value]) -> &Value {
    [ops_of(history, "lose-unsynced", "ok"), ops_of(history, "lose-unsynced", "info")].concat()[0]
}

#[apply(trial!)]
fn who_syncs_whatever_it_writes_loses_what_it_is_just_writing() {
    let wait_us = 90_000;
    let fault = json!({ "lose-unsynced": { "node": "n2", "keep_ppm": 0, "wait_us": wait_us } });
    let mut histories = Vec::new();
    let waited_us = |history: &[Value]| loss(history)["waited_us"].as_u64().unwrap();
    // A node that gets no processor for this long writes nothing.
    let has_written = |_, history: &[Value]| waited_us(history) < wait_us;
    for executor in EXECUTORS {
        let (code, history, temblor) = run_until(executor, &fault, Some(150_000), has_written);
        assert_eq!((incarnations(&history), &loss(&history)["kills"]), (vec![1, 2, 1], &json!(1)), "{executor}");
        let waited_us = waited_us(&history);
        assert!(waited_us < wait_us, "{executor}: it wrote, and was killed after {waited_us} us");
        // On a real machine the sync may be faster than the signal; then nothing was lost, and that is said.
        let was_faster = *executor == "processes" && ops_of(&history, "lose-unsynced", "ok").is_empty();
        assert_eq!(code, Some(if was_faster { 3 } else { 0 }), "{executor}");
        histories.push(temblor.read("results/latest/history.jsonl"));
    }
    assert!(histories[0] == histories[1]);
}

#[apply(trial!)]
fn a_fault_that_waits_for_a_write_waits_no_longer_than_it_says() {
    let fault = json!({ "lose-unsynced": { "node": "n2", "keep_ppm": 0, "wait_us": 20_000 } });
    let plan = json!({ "format": 1, "algorithm": "fifo", "over": "durable-eager", "seed": 7, "nodes": ["n1", "n2", "n3"],
                       "length_us": 1_300_000, "requested": ["lose-unsynced"],
                       "operations": [{ "when": { "at_us": 0 }, "node": "n1", "broadcast": 1 }],
                       "faults": [{ "id": 1, "when": { "at_us": 200_000 }, "for_us": 1_000_000, "fault": fault }] });
    for executor in EXECUTORS {
        let temblor = Temblor::new();
        temblor.write("plan.json", plan.to_string());
        let ended = temblor.run(&format!("run fifo --over durable-eager --plan plan.json -x {executor}"));
        let history = temblor.json_lines("results/latest/history.jsonl");
        // It may lose data that it doesn't sync because the loss is harmless.
        let ends = [ops_of(&history, "lose-unsynced", "ok"), ops_of(&history, "lose-unsynced", "info")].concat();
        assert_eq!((ends.len(), &ends[0]["kills"]), (1, &json!(1)), "{executor}: {}", ended.said());
        assert!(ends[0]["waited_us"].as_u64().unwrap() >= 20_000, "{executor}");
    }
}

fn anchored(when: &Value, fault: &Value) -> Value {
    let operation =
        |at: u64| json!({ "when": { "at_us": at * 10_000 }, "node": format!("n{}", at % 3 + 1), "broadcast": at + 1 });
    let operations: Vec<Value> = (0..20).map(operation).collect();
    let entry = json!({ "id": 1, "when": when, "for_us": 50_000, "fault": fault });
    json!({ "format": 1, "algorithm": "fifo", "over": "durable-eager", "seed": 7, "nodes": ["n1", "n2", "n3"],
            "length_us": 250_000, "operations": operations, "faults": [entry] })
}

#[apply(trial!)]
fn what_was_synced_and_is_damaged_is_found_by_the_node_and_said() {
    let cases = [
        (json!({ "bitflip": { "node": "n2", "at_ppm": 100_000 } }), true),
        (json!({ "torn-write": { "node": "n2", "bytes": 5 } }), false),
        (json!({ "truncate-tail": { "node": "n2", "bytes": 5 } }), false),
        (json!({ "wipe": { "node": "n2" } }), false),
    ];
    for (fault, refused) in cases {
        let name = fault.as_object().unwrap().keys().next().unwrap().clone();
        for executor in EXECUTORS {
            let (_, history, temblor) = run_until(executor, &fault, Some(50_000), |_, _| true);
            let told = ops_of(&history, &name, "ok");
            assert_eq!(told.len(), 1, "{name} in {executor}");
            assert!(told[0]["files"][0]["file"] == "stable.log", "{name} in {executor}: {}", told[0]);
            let falls = history.iter().filter(|op| op["process"] == "n2" && op["value"]["status"] == "code 1").count();
            assert_eq!(falls, usize::from(refused), "{name} in {executor}");
            if refused && *executor != "sim" {
                let log = temblor.read("results/latest/nodes/n2.stderr");
                assert!(log.contains("stable.log is damaged") && log.contains("at byte"), "{log}");
            }
        }
    }
}

#[apply(trial!)]
fn whoever_the_heal_does_not_reach_is_owed_nothing_and_the_others_go_on() {
    let nodes = ["n1", "n2", "n3", "n4", "n5"];
    let operation = |at: usize| json!({ "when": { "at_us": at * 30_000 }, "node": nodes[at % 5], "broadcast": at + 1 });
    // By then n4 is down, and n5 is up.
    let plan = json!({ "format": 1, "algorithm": "raft", "seed": 7, "nodes": nodes,
                       "length_us": 900_000, "faulty": ["n4", "n5"], "unprobed": ["n1"],
                       "operations": (0..30).map(operation).collect::<Vec<Value>>(),
                       "faults": [{ "id": 1, "when": { "at_us": 700_000 }, "fault": { "kill": { "node": "n4" } } }] });
    for executor in EXECUTORS {
        let temblor = Temblor::new();
        temblor.write("plan.json", plan.to_string());
        let ended = temblor.run(&format!("run raft --plan plan.json -x {executor}"));
        assert_eq!(ended.code, Some(0), "{executor}: {}", ended.said());
        let history = temblor.json_lines("results/latest/history.jsonl");
        let healed = history.iter().position(|op| op["f"] == "heal").unwrap();
        assert_eq!(history[healed]["value"], json!({ "faulty": ["n4", "n5"] }), "{executor}");
        let (before, after) = history.split_at(healed);
        assert!(!after.iter().any(|op| op["f"] == "start"), "{executor}: nobody is started again");
        let cut = |op: &Value| op["f"] == "partition" && op["value"]["shape"] == "for-good";
        assert!(before.iter().any(cut), "{executor}: n5 is cut off");
        let asked = after.iter().filter(|op| op["f"] == "broadcast" && op["type"] == "invoke");
        let asked: Vec<&Value> = asked.map(|op| &op["value"]["node"]).collect();
        assert_eq!(asked, ["n2", "n3"], "{executor}");
    }
}

#[apply(trial!)]
fn a_crash_in_the_middle_of_a_compaction_loses_nothing_that_anybody_knew_of() {
    let fault = json!({ "lose-unsynced": { "node": "n2", "keep_ppm": 400_000, "wait_us": 800_000, "new_file": true } });
    let operation = |at: u64| json!({ "when": { "at_us": 400_000 + at * 5_000 }, "node": "n1", "broadcast": at + 1 });
    let plan = json!({ "format": 1, "algorithm": "raft", "seed": 7, "nodes": ["n1", "n2", "n3"], "length_us": 1_500_000,
                       "requested": ["lose-unsynced"], "operations": (0..60).map(operation).collect::<Vec<Value>>(),
                       "faults": [{ "id": 1, "when": { "at_us": 500_000 }, "for_us": 900_000, "fault": fault }] });
    let histories = ["sim", "lockstep"].map(|executor| {
        let temblor = Temblor::new();
        temblor.write("plan.json", plan.to_string());
        let ended = temblor.run(&format!("run raft --plan plan.json -x {executor}"));
        assert_eq!(ended.code, Some(0), "{executor}: {}", ended.said());
        let history = temblor.json_lines("results/latest/history.jsonl");
        let lost = ops_of(&history, "lose-unsynced", "ok")[0]["files"].clone();
        assert!(lost[0]["file"].as_str().is_some_and(|file| file.starts_with("stable.")), "{executor}: {lost}");
        assert!(lost[0]["file"] != "stable.log", "{executor}: a later generation: {lost}");
        temblor.read("results/latest/history.jsonl")
    });
    assert!(histories[0] == histories[1]);
}
