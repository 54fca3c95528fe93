//! One plan for each fault of the table, on every executor: the same ops of the nemesis in the same order, the same requests at each node
//! with the same ends, and the same deliveries.
//!
//! There are gaps between the entries of a plan, so that a busy machine does not change their order. Facts that only one executor knows (times,
//! how often a fault bit) are omitted.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use temblor_workloads::faults::{FAULTS, class_of, name_of};
use temblor_workloads::plan::Kind;

use crate::command::Temblor;
use crate::runner::Trial;

/// A fault of this name. Those of nodes hit n2, those of links what goes from n1 to n2.
fn fault(name: &str) -> Value {
    let (links, up_us, down_us) = (json!([["n1", "n2"]]), 250_000, 100_000);
    let parameters = match name {
        "kill" | "restart" | "pause" | "wipe" => json!({ "node": "n2" }),
        "lose-unsynced" => json!({ "node": "n2", "keep_ppm": 0 }),
        "power-failure" => json!({ "nodes": ["n2"] }),
        "torn-write" | "truncate-tail" => json!({ "node": "n2", "bytes": 5 }),
        "bitflip" => json!({ "node": "n2", "at_ppm": 100_000 }),
        "kill-all" => json!({}),
        "rolling-restart" => json!({ "down_us": down_us, "up_us": up_us }),
        "crash-loop" => json!({ "node": "n2", "kills": 2, "down_us": down_us, "up_us": up_us }),
        "crash-during-recovery" => json!({ "node": "n2", "down_us": down_us, "up_us": up_us }),
        "stutter" => json!({ "node": "n2", "stopped_us": 40_000, "running_us": 40_000 }),
        "partition" => json!({ "cut": links }),
        "half-open" | "reset-connections" => json!({ "links": links }),
        "bites" => json!({ "frames": [{ "link": ["n1", "n2"], "key": "relay/4", "nth": 1, "fate": "lost" }] }),
        "delay" => json!({ "delay_us": 5_000, "links": links }),
        "jitter" => json!({ "delay_max_us": 5_000, "links": links }),
        "duplicate" | "loss" => json!({ "chance_ppm": 500_000, "links": links }),
        "reorder" => json!({ "chance_ppm": 500_000, "delay_us": 5_000, "links": links }),
        "rate" => json!({ "bytes_per_second": 100_000, "links": links }),
        "flap" => json!({ "up_us": 40_000, "down_us": 40_000, "links": links }),
        name => panic!("{name} is not tried on every ground yet: give it its parameters here"),
    };
    json!({ name: parameters })
}

/// Each node broadcasts before the fault, n1 and n3 while it is in force, and each again some time after it.
fn plan(name: &str) -> Value {
    let fault = fault(name);
    let kind: Kind = serde_json::from_value(fault.clone()).expect("a fault of the table can be read");
    let takes_time = !kind.is_crash() && name != "reset-connections" || kind.leaves_down();
    let entry = match takes_time {
        true => json!({ "id": 1, "when": { "at_us": 500_000 }, "for_us": 700_000, "fault": fault }),
        false => json!({ "id": 1, "when": { "at_us": 500_000 }, "fault": fault }),
    };
    let early = [(20_000, "n1"), (30_000, "n2"), (40_000, "n3")].map(|(at_us, node)| (json!({ "at_us": at_us }), node));
    let amid = if name == "kill-all" || name == "rolling-restart" { vec![] } else { vec!["n1", "n3"] };
    let amid = amid.into_iter().map(|node| (json!({ "at_us": 850_000 }), node));
    let after = |delay_us: u64| json!({ "after": { "seen": { "fault": { "id": 1 } }, "delay_us": delay_us } });
    let late = [(500_000, "n1"), (510_000, "n2"), (520_000, "n3")].map(|(delay_us, node)| (after(delay_us), node));
    let operations = early.into_iter().chain(amid).chain(late).zip(1..);
    let operations: Vec<Value> =
        operations.map(|((when, node), number)| json!({ "when": when, "node": node, "broadcast": number })).collect();
    json!({ "format": 1, "algorithm": "fifo", "over": "durable-eager", "seed": 7, "nodes": ["n1", "n2", "n3"],
            "length_us": 3_000_000, "operations": operations, "faults": [entry] })
}

/// A run's result, as far as every executor has to agree.
#[derive(Debug, Default, PartialEq)]
struct Course {
    /// By the node that they name: which of several nodes ends first is up to the machine.
    nemesis: BTreeMap<String, Vec<String>>,
    /// By node: what was asked, and how that ended.
    requests: BTreeMap<String, BTreeSet<String>>,
    /// Node and message.
    deliveries: BTreeSet<(String, u64)>,
}

impl Course {
    fn of(history: &[Value], is_certain: bool) -> Self {
        let mut course = Self::default();
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        for op in history {
            let (kind, f, value) = (text(&op["type"]), text(&op["f"]), &op["value"]);
            if f == "restart" && kind != "invoke" && !value["of"].is_null() {
                // How soon a node is ready, or whether it is before its next kill, depends on the machine.
                continue;
            }
            if op["process"] == "nemesis" && f != "run" {
                let kind = if is_certain || kind == "invoke" { kind } else { "ended".to_owned() };
                let told = format!("{kind} {f} {} {}", value["id"], value["of"]);
                course.nemesis.entry(text(&value["node"])).or_default().push(told);
            } else if op["process"].is_number() && kind != "invoke" {
                let end = format!("{kind} {f} {} {}", value["message"], op["error"][0]);
                course.requests.entry(text(&value["node"])).or_default().insert(end);
            } else if f == "deliver" {
                let message = value["message"].as_u64().or(value.as_u64()).expect("a delivery has a message");
                course.deliveries.insert((text(&op["process"]), message));
            }
        }
        course
    }
}

fn run(temblor: &Temblor, name: &str, executor: &str) -> Course {
    temblor.write("plan.json", plan(name).to_string());
    let ended = temblor.run(&format!("run fifo --over durable-eager --plan plan.json -x {executor} --beyond-model"));
    assert_eq!(ended.code, temblor.run("check results/latest").code, "{name} in {executor}: {}", ended.err);
    let kind: Kind = serde_json::from_value(fault(name)).expect("a fault of the table can be read");
    assert!(class_of(&kind) == "disk" || ended.code != Some(1), "{name} in {executor}: {}", ended.out);
    // Whether a frame was disturbed, or a byte not synced, is a matter of luck on a real machine.
    let is_certain = ["kill", "pause"].contains(&class_of(&kind)) && name_of(&kind) != "stutter";
    let mut course = Course::of(&temblor.json_lines("results/latest/history.jsonl"), is_certain);
    if class_of(&kind) == "disk" {
        // Nor does anybody know who delivers what once files were damaged, or when their node gives up.
        course.deliveries.clear();
        course.requests.remove("n2");
    }
    course
}

/// A trial for each fault.
pub(crate) fn trials() -> Vec<Trial> {
    // Only real systems have operators and members. They have one executor, and so have machines and upgrades.
    let faults = FAULTS.iter().filter(|fault| !["admin", "membership", "version"].contains(&fault.class));
    let names = faults.filter(|fault| !fault.needs_machines()).map(|fault| fault.name);
    names.map(|name| Trial::needing(&[], format!("{name} takes the same course"), move || compare(name))).collect()
}

fn compare(name: &str) {
    let temblor = Temblor::new();
    let [simulated, lockstep] = ["sim", "lockstep"].map(|executor| run(&temblor, name, executor));
    assert_eq!(simulated, lockstep, "in sim and lockstep");
    let real = temblor.unless_delayed(|| run(&temblor, name, "processes"), |real| *real == simulated);
    assert_eq!(simulated, real, "in sim and on processes");
}
