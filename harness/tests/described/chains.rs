//! Chains: a flaw late in a chain is found although the next item would repair it, is blamed on its item, and shrinks to it.

use serde_json::{Map, Value, json};

use super::{assert_says, describe, trial};
use crate::command::{Ended, Temblor};
use crate::runner::{Need, Trial};

const FILES: [&str; 4] = ["a", "b", "c", "d"];

pub(super) fn trials() -> Vec<Trial> {
    let all = [
        trial("chains: items hold in one run, but not one whose node refused its reads", refused_reads),
        trial("chains: a key that refuses writes until the next restart is blamed on its item", || {
            blame(&store("locks"), "no write of");
        }),
        trial("chains: a divergence on overwriting is blamed on its item", divergence_on_write),
        trial("chains: a peer that refuses reads for a while is asked again", || {
            blame(&store("misleads-peer-late"), "linearizable");
        }),
        trial("chains: a crash is blamed on its item", || late_flaw("panics", "c and d differ", 1)),
        trial("chains: the loss of an old key is blamed on its item", || late_flaw("forgets", "linearizable", 1)),
        trial("chains: a divergence is blamed on its item", || late_flaw("diverges", "n3 has diverged", 1)),
        trial("chains: a failure stands although its item passes alone", || {
            late_flaw("wears-out", "c and d differ", 2)
        }),
        trial("chains: wrong reads of a peer are blamed on their item", || {
            blame(&store("misleads-peer"), "linearizable");
        }),
        trial("chains: keys are read before they are written again", || {
            assert_says(&two_episodes("forgets-at-start", &[200]).expect(1), "linearizable");
        }),
        trial("chains: an old value stays for the next restart to lose", || {
            assert_says(&two_episodes("forgets-later", &[200, 700]).expect(1), "linearizable");
            two_episodes("none", &[200, 700]).expect(0);
        }),
        trial("chains: no restart hides a key that nobody can read", || {
            assert_says(&two_episodes("unreadable", &[200, 700]).expect(1), "recovers");
        }),
        trial("chains: items run alone if a test judges the end of a run", with_test),
        trial("chains: an item does not hold if the event before its step did not recur", no_recurrence),
    ];
    all.into_iter().map(|trial| trial.and([Need::Fuse])).collect()
}

fn store(flaw: &str) -> Temblor {
    let temblor = Temblor::new();
    temblor.write("store.py", include_str!("../stores/markers.py"));
    // Only a flaw changes the copies, so they would leave `replicas-agree` untested without one.
    let replicas = "replicas.command = ['cat', '{data}/copy']\nreplicas.within = '1s'";
    let replicas = if flaw.starts_with("diverges") { replicas } else { "" };
    temblor.write(
        "store.toml",
        format!(
            "format = 1\nabout = 'a'\nnodes = 3\nrate = 30\nmodel.settle = '5s'\nmodel.patience = '300ms'\n\
             promises.lin-kv = ['linearizable']\n{replicas}\n\
             adapter.asks = ['lin-kv']\nadapter.command = ['python3', '-S', '{{here}}/store.py', '{flaw}']\n"
        ),
    );
    temblor
}

/// Makes a search whose second run crashes the victim after each rename in turn. An earlier search has cut those items short.
fn search(temblor: &Temblor, situation: &str, events: &[&str]) -> Ended {
    let steps = Vec::from_iter(events.iter().map(|event| json!({ "event": event, "times": 1 })));
    let cut = json!({ "lin-kv": { "outcome": "not-tried", "build": "", "search": "", "tries": 0, "at": 1 } });
    let results = Map::from_iter(FILES.map(|file| (format!("{situation}: crash after rename {file}"), cut.clone())));
    let list = json!({ "recordings": { situation: { "build": "", "at": 1, "steps": steps } }, "results": results });
    std::fs::create_dir_all(temblor.file("results")).unwrap();
    temblor.write(
        "results/night.learned.json",
        json!({ "format": 1, "worklists": { "store.toml under restart, 3 nodes": list } }).to_string(),
    );

    let scenario =
        "[[scenario]]\nsystems = ['store.toml']\nworkloads = ['lin-kv']\nfaults = ['restart']\ntime-limit = '1s'";
    temblor.write("night.toml", format!("seed = 1\njobs = 1\nruns = 2\ncanary = false\nsearch = {{}}\n{scenario}"));
    temblor.run("campaign night.toml")
}

/// Runs a written plan on one node, with kills at these times in ms. Its second episode begins at 500 ms, and uses another key.
fn two_episodes(flaw: &str, kills_ms: &[u64]) -> Ended {
    let mut operations = Vec::new();
    for nth in 1..=9 {
        operations.push(json!({ "when": { "at_us": nth * 10_000 }, "node": "n1", "write": nth, "key": nth % 3 }));
    }
    for nth in 10..20 {
        let ask = if nth % 2 == 0 { "write" } else { "read" };
        operations.push(json!({ "when": { "at_us": 420_000 + nth * 10_000 }, "node": "n1", ask: nth, "key": 5 }));
    }
    let kill = |(id, at_ms): (u32, &u64)| {
        let fault = json!({ "kill": { "node": "n1" } });
        json!({ "id": id, "when": { "at_us": at_ms * 1_000 }, "for_us": 50_000, "fault": fault })
    };
    let plan = json!({
        "format": 1, "algorithm": "store.toml", "workload": "lin-kv", "seed": 1, "nodes": ["n1"], "length_us": 1_000_000,
        "operations": operations, "faults": Vec::from_iter((1..).zip(kills_ms).map(kill)),
        "scenes": [{ "at_us": 0, "wait_us": 5_000_000 }, { "at_us": 500_000, "wait_us": 5_000_000, "check": "recovered" }],
    });

    let temblor = store(flaw);
    temblor.write("plan.json", plan.to_string());
    temblor.run("run store.toml --plan plan.json")
}

fn search_renames(temblor: &Temblor) -> Ended {
    search(temblor, "serves", &["disk:rename a", "disk:rename b", "disk:rename c", "disk:rename d"])
}

fn item(temblor: &Temblor, file: &str) -> Value {
    let items = temblor.json_lines("results/latest/worklist.jsonl");
    items.into_iter().find(|item| item["item"] == format!("crash after rename {file}")).unwrap()
}

fn refused_reads() {
    let temblor = store("refuses");
    temblor.in_time(|| search_renames(&temblor), 0);
    assert!(temblor.read("results/latest/matrix.txt").contains("tried 4 of"));
    assert_eq!(FILES.map(|file| item(&temblor, file)["outcome"].take()), ["held", "held", "not-met", "held"]);
}

fn with_test() {
    let temblor = store("none");
    describe(&temblor, "test = [{ name = 'integrity', when = 'after', on = 'all', command = ['true'] }]");
    temblor.in_time(|| search_renames(&temblor), 0);
    assert_eq!(
        FILES.map(|file| item(&temblor, file)["outcome"].take()),
        ["held", "not-tried", "not-tried", "not-tried"]
    );
}

fn divergence_on_write() {
    let temblor = store("diverges-on-write");
    let command = "['sh', '-c', '[ {name} = n3 ] && cat $(dirname {data})/diverged 2>/dev/null || cat {data}/copy']";
    temblor.write("store.toml", temblor.read("store.toml").replace("['cat', '{data}/copy']", command));
    blame(&temblor, "n3 has diverged");
}

fn blame(temblor: &Temblor, symptom: &str) {
    assert_says(&search_renames(temblor).expect(1), symptom);
    assert_eq!(FILES.map(|file| item(temblor, file)["outcome"].take()), ["held", "held", "failed", "not-tried"]);
}

fn late_flaw(flaw: &str, symptom: &str, faults: usize) {
    let temblor = store(flaw);
    blame(&temblor, symptom);

    // The episodes go first. The rest of shrinking has its own tests.
    let shrinking = temblor.start("shrink results/latest/runs/000001 --out shrunk");
    crate::command::until("only the needed faults are left", || {
        let text = std::fs::read_to_string(temblor.file("results/latest/runs/000001/shrunk.json")).unwrap_or_default();
        let plan: Value = serde_json::from_str(&text).unwrap_or_default();
        plan["faults"][faults].is_null() && plan["faults"][faults - 1]["fault"]["crash-at-io"]["at"]["file"] == "c"
    });
    shrinking.signal(nix::sys::signal::Signal::SIGINT);
    shrinking.end();
}

fn no_recurrence() {
    let temblor = store("none");
    let events = "events = { replayed = ['replayed'], repaired = ['repaired'] },";
    // A node only repairs its files after the item's crash, which is too late.
    let script = format!("echo replayed; cmp -s {{data}}/a {{data}}/d || echo repaired; {}", super::IDLE);
    describe(&temblor, &super::daemon(&script, events));
    temblor.in_time(|| search(&temblor, "recovers", &["replayed", "disk:rename a", "repaired", "disk:rename b"]), 0);

    assert_eq!(item(&temblor, "a")["outcome"], "held");
    assert!(item(&temblor, "b")["reason"].as_str().unwrap().contains("its situation did not come about"));
}
