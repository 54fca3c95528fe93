//! Watches, and the requests that an adapter may support. Each planted bug is found, and the store without it gets OK.

use serde_json::{Value, json};

use super::{assert_says, describe, plan_with_kill, registers, store, trial};
use crate::command::Temblor;
use crate::runner::Trial;

const RUN: &str = "run store.toml --plan plan.json";
const SUPPORTS: &str = "adapter.supports = ['delete', 'large-values', 'renew', 'update']";

pub(super) fn trials() -> Vec<Trial> {
    let mut trials = Vec::new();
    for (flaw, code, words) in [
        ("rewinds", 1, "VIOLATION of watch-order"),
        ("loses-oldest", 1, "skipped revision"),
        ("stops-watching", 1, "never got revision"),
        ("watches-nothing", 1, "never got revision"),
        ("always-compacted", 3, "no watcher got any"),
        ("lists-old", 1, "VIOLATION of watch-consistent"),
    ] {
        trials.push(trial(format!("watchers meet the flaw {flaw}"), move || {
            let temblor = store("watch", "watch-order,watch-complete,watch-consistent", flaw);
            plan_with_kill(&temblor, "store.toml");
            assert_says(&temblor.run_in_time(RUN, code), words);
        }));
    }
    // The first holder has the lock for more than 3 s. Its rival asks after the first lease.
    for (ask, number, flaw, words) in [
        ("renew", RENEWING, "ignores-renewals", "held lock 0 at the same time"),
        ("update", STALLING, "unfenced", "both replaced null in resource 0"),
    ] {
        for (flaw, code, words) in [(flaw, 1, words), ("none", 0, "OK")] {
            trials.push(trial(format!("holders who {ask} meet the flaw {flaw}"), move || {
                let temblor = store(
                    "lock",
                    if ask == "renew" { "mutual-exclusion" } else { "mutual-exclusion,no-lost-update" },
                    flaw,
                );
                let requests = [(0, ask, number), (200, "acquire", 100), (1_200, "update", QUICK)];
                write_plan(&temblor, &requests, json!({ "length_us": 2_500_000 }));
                assert_says(&temblor.run_in_time(RUN, code), words);
            }));
        }
    }
    for (flaw, code, words) in [
        ("none", 0, "OK"),
        ("keeps-deleted", 1, "3 had been replaced by null"),
        ("truncates", 1, r#"read "1 cut to 65536 of 70000 bytes" from key 0"#),
    ] {
        trials.push(trial(format!("deletes and large values meet the flaw {flaw}"), move || {
            let temblor = registers(flaw);
            let requests = [(0, "write", 1), (100, "read", 2), (200, "cas", 3), (300, "delete", 4), (400, "read", 5)];
            write_plan(&temblor, &requests, json!({ "sizes": { "1": 70_000, "3": 2_000 } }));
            assert_says(&temblor.run_in_time(RUN, code), words);
        }));
    }
    trials.push(trial("a long holder goes on after a renewal with an unknown outcome", lost_renewal));
    trials.push(trial("a list passes as a set only while no element is added twice", repeated_elements));
    trials.push(trial("a plan may only use what the adapter supports", undeclared));
    trials.push(trial("the history says which node served a request", served_by));
    trials
}

/// Numbers of requests whose holders renew often, stall for little more than 2 s, and don't stall.
const RENEWING: u64 = 4;
const STALLING: u64 = 2;
const QUICK: u64 = 3;

/// Lets the adapter support everything, and writes a plan with these requests for key 0, each with its time in ms and its number.
fn write_plan(temblor: &Temblor, requests: &[(u64, &str, u64)], more: Value) {
    describe(temblor, SUPPORTS);
    let operation = |&(ms, ask, number): &(u64, &str, u64)| json!({ "when": { "at_us": ms * 1_000 }, "node": "n1", ask: number, "key": 0 });
    let mut plan = json!({ "format": 1, "algorithm": "store.toml", "seed": 1, "nodes": ["n1"], "length_us": 600_000,
        "clients_max": 1, "operations": requests.iter().map(operation).collect::<Value>() });
    plan.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    temblor.write("plan.json", serde_json::to_string_pretty(&plan).unwrap());
}

fn lost_renewal() {
    for (flaw, code, words) in
        [("loses-a-renewal", 0, "OK"), ("loses-later-renewals", 1, "held lock 0 at the same time")]
    {
        let temblor = store("lock", "mutual-exclusion", flaw);
        // The rival comes when the lease from before the lost renewal is long over.
        let requests = [(0, "renew", 1), (2_000, "acquire", 2)];
        write_plan(&temblor, &requests, json!({ "length_us": 2_500_000, "bodies": { "1": { "renewals": 30 } } }));
        assert_says(&temblor.run_in_time(RUN, code), words);
    }
}

fn undeclared() {
    let temblor = registers("none");
    for (request, sizes, words) in [
        ("delete", json!({}), r#"supports "delete""#),
        ("write", json!({ "1": 2_000 }), r#"supports "large-values""#),
        ("read", json!({ "1": 2_000 }), "`read` does not support large values"),
    ] {
        write_plan(&temblor, &[(0, request, 1)], json!({ "sizes": sizes }));
        describe(&temblor, "adapter.supports = []");
        let refused = temblor.run(RUN).expect(2);
        assert_says(&refused, "plan.json, line 11");
        assert_says(&refused, words);
    }
}

fn served_by() {
    let temblor = registers("names-server");
    write_plan(&temblor, &[(0, "write", 1), (100, "read", 2), (200, "cas", 3)], json!({}));
    temblor.run_in_time(&format!("{RUN} --out out"), 0);
    let history = temblor.shell("cat $(find out -name history.jsonl | head -1)").expect(0).out;
    let ops = history.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let of_clients: Vec<Value> = ops.filter(|op| op["process"].is_u64()).collect();
    assert!(of_clients.len() >= 6 && of_clients.iter().all(|op| (op["served_by"] == "n1") == (op["type"] != "invoke")));
}

fn repeated_elements() {
    let run = "run store.toml --nemesis none --time-limit 1s --rate 100 --seed 1";
    let list = store("g-set", "reads-complete,reads-repeat-nothing", "none");
    list.run_in_time(run, 0);
    describe(&list, "adapter.supports = ['repeated-elements']");
    assert_says(&list.violate_in_time(run), "VIOLATION of reads-repeat-nothing.");

    list.shell(
        "cp results/latest/plan.json . && sed -i 's|\"algorithm\": *\"[^\"]*\"|\"algorithm\":\"g-set\"|' plan.json",
    )
    .expect(0);
    list.run("run g-set -x sim --plan plan.json").expect(0);
}
