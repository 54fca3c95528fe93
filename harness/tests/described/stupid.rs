//! Stupid systems under every workload. None gets OK, and the same system without its flaw does.
//!
//! Here each workload and each flaw has one real run. `src/testing/flaws` has all their pairs, in virtual time.

#[path = "../../src/testing/flaws/promises.rs"]
mod promises;

use self::promises::row;
use serde_json::{Value, json};
use temblor_workloads::workloads::WORKLOADS;

use super::{IDLE, assert_says, daemon, describe, plan_with, plan_with_kill, registers, store, trial};
use crate::runner::Trial;

const RUN: &str = "run store.toml --plan plan.json";

pub(super) fn trials() -> Vec<Trial> {
    let mut trials = Vec::new();
    let correct = WORKLOADS.iter().map(|workload| (workload.name, "none", 0));
    let flawed = [
        ("echo", "refuses", 4),
        ("lin-kv", "refuses-cas", 3),
        ("queue", "stays-away", 1),
        ("watch", "invents", 1),
        ("bank", "forgets", 1),
        ("kafka", "dead-key", 1),
        ("txn-list-append", "frozen-key", 1),
    ];
    for (workload, flaw, code) in correct.chain(flawed) {
        trials.push(trial(format!("{workload} with the flaw {flaw}"), move || judged(workload, flaw, code)));
    }
    for (workload, promises, flaw, code, words) in [
        ("lin-kv", "linearizable", "never-ready", 1, "recovers: n1 was not ready"),
        ("lin-kv", "linearizable", "slow-start", 0, "OK"),
        ("lin-kv", "linearizable", "slow-service", 0, "OK"),
        ("lin-kv", "linearizable", "lacks-cas", 0, "cas"),
        ("g-set", "reads-invent-nothing", "none", 0, "OK"),
        ("g-set", "acknowledged-survives", "forgets", 1, "VIOLATION of acknowledged-survives"),
        ("kafka", "acknowledged-survives", "forgets", 1, "VIOLATION of acknowledged-survives"),
        ("kafka", "offsets-unique", "polls-nothing", 3, "no poll returned any"),
        ("unique-ids", "ids-unique", "rarely", 3, "tested too little: nodes answered"),
        ("txn-list-append", "serializable", "conflicts", 4, "no request was acknowledged"),
        ("txn-rw-register", "read-uncommitted", "reads-nothing", 4, "nothing happened that could break"),
        ("bank", "total-constant", "lacks-funds", 3, "`transfer` requests succeeded"),
        ("bank", "transfers-survive", "moves-nothing", 1, "VIOLATION of transfers-survive"),
        ("batches", "batches-atomic", "halves", 1, "VIOLATION of batches-atomic"),
        ("batches", "deletes-stay", "keeps-deleted", 1, "VIOLATION of deletes-stay"),
        ("queue", "acknowledged-survives", "always-empty", 1, "VIOLATION of acknowledged-survives"),
        ("queue", "acknowledged-survives", "never-empty", 3, "never found the queue empty"),
    ] {
        trials.push(trial(format!("{promises} of {workload} with the flaw {flaw}"), move || {
            let temblor = store(workload, promises, flaw);
            plan_with_kill(&temblor, "store.toml");
            assert_says(&temblor.run_in_time(RUN, code), words);
        }));
    }
    let (quiet, kills) = ("--nemesis none --time-limit 2s", "--nemesis kill --time-limit 6s --nemesis-interval 1");
    for (workload, flaw, flags, code, words) in [
        ("g-set", "overloaded", quiet, 3, "n1 was still serving old requests"),
        ("echo", "wears-out", quiet, 1, "the system served none of"),
        ("kafka", "lists-text", quiet, 1, "`offsets` is not a map from keys to whole numbers"),
        ("lin-kv", "stops-cas", kills, 3, "`cas` requests after the first fault"),
        // How many requests become a `cas` depends on their timing, and the verdict needs four.
        ("lin-kv", "refuses-cas", "--nemesis none --time-limit 2s --rate 45", 3, "`cas` requests"),
    ] {
        trials.push(trial(format!("a drawn plan of {workload} meets the flaw {flaw}"), move || {
            let temblor = store(workload, row(workload).0, flaw);
            assert_says(&temblor.run_in_time(&format!("run store.toml {flags} --seed 1"), code), words);
        }));
    }
    trials.extend(shutdowns_and_leases());
    trials.push(trial("each node is asked until it serves again", one_node_away));
    trials.push(trial("an adapter may lose a request before the heal, if it answers later ones", lost_request));
    trials.push(trial("a fault of a late scene waits for its node", late_scene));
    trials.push(trial("one register is written only at the beginning", cold_register));
    trials.push(trial("a write counts though its node is gone for good", lost_with_node));
    trials.push(trial("a refusal proves something only if the model says so", refusals));
    trials.push(trial("a node of the user that does not come back is inconclusive", own_node));
    trials
}

fn shutdowns_and_leases() -> Vec<Trial> {
    let mut trials = Vec::new();
    for (workload, signal, code, words) in [
        ("lin-kv", "ABRT", 1, "n1 crashed (d: signal 6, SIGABRT) after SIGTERM"),
        ("g-set", "SEGV", 1, "n1 crashed (d: signal 11, SIGSEGV) after SIGTERM"),
        ("queue", "TERM", 0, "OK"),
    ] {
        trials.push(trial(format!("{workload} with a daemon that ends by SIG{signal} at a shutdown"), move || {
            let temblor = store(workload, row(workload).0, "none");
            describe(&temblor, &daemon(&format!("trap 'trap - TERM; kill -{signal} $$' TERM; {IDLE}"), ""));
            plan_with(&temblor, "shutdown");
            assert_says(&temblor.run_in_time(RUN, code), words);
        }));
    }
    for (flaw, code, words) in [("none", 0, "ok lease-kept held ("), ("takes-leases-back", 1, "before the lease ended")]
    {
        trials.push(trial(format!("lease-kept with the flaw {flaw}"), move || {
            let temblor = store("lock", "mutual-exclusion,lease-kept", flaw);
            describe(&temblor, "adapter.supports = ['renew']\nlock.lease = '600ms'");
            assert_says(&temblor.run_in_time("run store.toml --nemesis none --time-limit 3s --seed 1", code), words);
            assert!(temblor.read("results/latest/history.jsonl").contains(r#""lease_ms":600"#));
        }));
    }
    trials
}

fn judged(workload: &str, flaw: &str, code: i32) {
    let temblor = store(workload, row(workload).0, flaw);
    // Payments are drawn for a server and its client.
    plan_with_kill(&temblor, "store.toml --nodes 2");
    let mut plan: Value = serde_json::from_str(&temblor.read("plan.json")).unwrap();
    plan["nodes"] = json!(["n1"]);
    temblor.write("plan.json", plan.to_string());
    temblor.run_in_time(RUN, code);
}

fn lost_with_node() {
    let temblor = store("g-set", "reads-complete", "none");
    describe(&temblor, "nodes = 2\nmodel.crashes = 'stop'\nmodel.faulty = 'all-but-one'");
    plan_with_kill(&temblor, "store.toml");
    assert_says(&temblor.run_in_time(RUN, 1), "acknowledged-survives: n1 acknowledged");
}

fn one_node_away() {
    for (flaw, code, words) in [("slow-service", 0, "OK"), ("stays-away", 3, "n1 served no read after the heal")] {
        // The nodes share no data, so only their service is judged.
        let temblor = store("lin-kv", "recovers", flaw);
        plan_with_kill(&temblor, "store.toml --nodes 2");
        let mut plan: Value = serde_json::from_str(&temblor.read("plan.json")).unwrap();
        plan["operations"].as_array_mut().unwrap().iter_mut().step_by(2).for_each(|of| of["node"] = json!("n2"));
        temblor.write("plan.json", plan.to_string());
        assert_says(&temblor.run_in_time(RUN, code), words);
    }
}

fn lost_request() {
    let temblor = store("echo", "echoes-exact", "loses-a-request");
    plan_with(&temblor, "pause");
    describe(&temblor, "model.settle = '6s'");
    temblor.run_in_time(RUN, 0);
}

fn late_scene() {
    // The scene waits in vain, for longer than the pause may wait for its node.
    let temblor = registers("refuses");
    let kill = json!({ "id": 1, "when": { "at_us": 0 }, "for_us": 200_000, "fault": { "kill": { "node": "n1" } } });
    let pause = json!({ "id": 2, "when": { "at_us": 150_000 }, "fault": { "pause": { "node": "n1" } } });
    let plan = json!({ "format": 1, "algorithm": "store.toml", "workload": "lin-kv", "seed": 1, "nodes": ["n1"],
        "length_us": 5_000_000, "scenes": [{ "at_us": 0, "wait_us": 5_100_000 }], "faults": [kill, pause],
        "operations": [{ "when": { "at_us": 0 }, "node": "n1", "write": 1, "key": 0 }] });
    temblor.write("plan.json", plan.to_string());
    assert_says(&temblor.run(RUN), "kill 1, pause 1");
}

fn cold_register() {
    let drawn = registers("none").run("plan store.toml --nemesis kill --time-limit 1s --seed 1").expect(0);
    let plan: Value = serde_json::from_str(&drawn.out).unwrap();
    let writes = plan["operations"].as_array().unwrap().iter().filter(|of| of.get("write").is_some());
    let cold: Vec<usize> = writes.enumerate().filter(|(_, of)| of["key"] == 2).map(|(nth, _)| nth).collect();
    assert!(cold.len() == 3 && cold[2] < 8, "{cold:?}");
}

fn refusals() {
    let temblor = registers("lies");
    plan_with_kill(&temblor, "store.toml");
    temblor.run_in_time(RUN, 0);
    describe(&temblor, "model.refusals = 'observe'");
    temblor.run_in_time(RUN, 1);
}

fn own_node() {
    let temblor = registers("none");
    plan_with_kill(&temblor, "kv --nodes 1");
    let run = "run kv --plan plan.json --beyond-model --settle 1s --require linearizable --bin ./store.py -- lin-kv";
    assert_says(&temblor.run(&format!("{run} stays-away")).expect(3), "the system served none of");
    let test = "test -w lin-kv --node-count 1 --rate 200 --time-limit 1 --seed 1 --bin ./store.py -- lin-kv lacks-cas";
    assert_says(&temblor.run(test).expect(3), "`cas` requests succeeded");
}
