//! The worklist of a search, its bound and its shards; and scenes that wait for conditions.

use serde_json::{Value, json};

use super::{assert_says, trial};
use crate::command::Temblor;
use crate::runner::{Need, Trial};

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("the worklist finds a crash between two renames, and its results are old after a change", two_renames)
            .and([Need::Fuse]),
        trial("the workloads that can feed the required properties take turns", turns).and([Need::Fuse]),
        trial("a search ends although a node hangs, and names what it waited for", hang),
        trial("scenes wait for a fault, lift it, and drop one whose event never came", conditions).and([Need::Fuse]),
        trial("a scene skips a fault only if its node leads", skips),
        trial("shards of a search lose nothing in one folder, and merge unites what they learned", shards),
    ]
}

pub(super) fn store(flaw: &str) -> Temblor {
    let temblor = Temblor::new();
    temblor.write("store.py", include_str!("../stores/two_files.py"));
    let command = format!("['python3', '-S', '{{here}}/store.py', '{{data}}', '{flaw}']");
    let adapter = format!("adapter = {{ command = {command}, asks = ['lin-kv', 'g-set'], ready = '1h' }}");
    let model = "model = { crashes = 'recover', faulty = 'all', settle = '5s', patience = '200ms' }";
    let promises = "promises = { lin-kv = ['linearizable'], g-set = ['reads-complete'] }";
    temblor.write(
        "store.toml",
        format!("format = 1\nabout = 'a'\nnodes = 1\nrate = 20\n{adapter}\n{model}\n{promises}\n"),
    );
    temblor
}

fn read(temblor: &Temblor, path: &str) -> Value {
    serde_json::from_str(&temblor.read(path)).unwrap()
}

fn two_renames() {
    let temblor = store("two-renames");
    let scenario = "[[scenario]]\nsystems = ['store.toml']\nworkloads = ['lin-kv']\nfaults = ['crash-at-io,restart']\ntime-limit = '2s'";
    temblor.write("night.toml", format!("seed = 1\njobs = 1\nruns = 18\ncanary = false\nsearch = {{}}\n{scenario}"));
    let ended = temblor.run("campaign night.toml").expect(1);
    for text in ["panic: head and tail differ", "when a node recovers"] {
        assert_says(&ended, text);
    }
    let items = temblor.json_lines("results/latest/worklist.jsonl");
    let outcome =
        |text| &items.iter().find(|item| item["situation"] == "recovers" && item["item"] == text).unwrap()["outcome"];
    assert_eq!([outcome("crash after rename head"), outcome("crash after rename tail")], ["failed", "held"]);
    assert!(temblor.read("results/latest/index.html").contains("\u{a0}failed</strong>"));
    temblor.write("store.toml", temblor.read("store.toml").replace("two-renames", "none"));
    temblor.run("campaign night.toml --runs 1 --regressions none");
    let second = read(&temblor, "results/latest/search.json")["worklist"].take();
    // Another build has other kinds of recovery.
    let tried = items.iter().filter(|item| item["outcome"] != "not-tried" && item["fault"] != "screened state").count();
    assert_eq!((&second["old"], &second["failed"]), (&json!(tried), &json!(0)));
}

fn turns() {
    let temblor = store("none");
    let ended = temblor
        .run("run store.toml --for 1h --fail-fast --jobs 1 --seed 1 --require reads-complete,linearizable --verbose")
        .expect(1);
    let runs = temblor.json_lines("results/latest/runs.jsonl");
    assert_eq!(Vec::from_iter(runs.iter().filter_map(|line| line["workload"].as_str()).take(2)), ["lin-kv", "g-set"]);
    assert_says(&ended, "`all` left out power-failure");
    let left_out = read(&temblor, "results/latest/search.json")["left_out"].to_string();
    assert!(left_out.contains("power-failure") && !left_out.contains("crash-at-io"), "{left_out}");
    let ended = temblor.run_in_time("run store.toml --for 1ms --nemesis pause --seed 1 --out short --verbose", 0);
    assert_says(&ended, "workloads that were not tried: g-set");
}

fn hang() {
    let ended = store("hangs")
        .run("run store.toml -w lin-kv --for 5s --nemesis kill --time-limit 2s --jobs 1 --seed 1 --verbose")
        .expect(3);
    assert_says(&ended, "cut short when the search ended");
    assert_says(&ended, "while waiting for n1 to get ready");
}

fn conditions() {
    let (temblor, hour) = (store("none"), 3_600_000_000_u64);
    let never = json!({ "after": { "seen": { "next": { "event": "log:never", "from_us": 0, "within_us": hour } } } });
    let faults = json!([
        { "id": 1, "when": { "at_us": 0 }, "fault": { "crash-at-io": { "node": "n1", "at": { "call": "rename" } } } },
        { "id": 2, "when": never, "fault": { "pause": { "node": "n1" } } },
    ]);
    let scenes = json!([
        { "at_us": 1, "wait_us": hour, "until": [{ "served": ["n1"] }, { "fault": 1 }], "lifts": [1, 2] },
        { "at_us": 1_000, "wait_us": hour, "until": ["ready"] },
    ]);
    temblor.write_plan("store.toml --time-limit 1s", &json!({ "faults": faults, "scenes": scenes }));
    temblor.run_in_time("run store.toml --plan plan.json", 0);
    let ops = temblor.json_lines("results/latest/history.jsonl");
    let done =
        ops.iter().filter(|op| op["process"] == "nemesis" && op["type"] == "ok").filter_map(|op| op["f"].as_str());
    assert_eq!(Vec::from_iter(done), ["kill", "crash-at-io", "restart", "heal", "drained"]);
    temblor.write_plan("store.toml --time-limit 1s", &json!({ "scenes": scenes }));
    temblor.run_in_time("run store.toml --plan plan.json", 0);
}

fn skips() {
    let temblor = Temblor::new();
    let pause = |id: u64| json!({ "id": id, "when": { "at_us": id * 1_000 }, "for_us": 50_000, "fault": { "pause": { "node": "n3" } } });
    let unless_it_leads =
        |id: u64, node: &str| json!({ "at_us": id * 1_000, "wait_us": 0, "until": [{ "leads": node }], "skips": [id] });
    let first = json!({ "at_us": 0, "wait_us": 10_000_000, "leader": "n1" });
    let scenes = json!([first, unless_it_leads(1, "n1"), unless_it_leads(2, "n2")]);
    temblor.write_plan("raft --nodes 3 --time-limit 2s", &json!({ "faults": [pause(1), pause(2)], "scenes": scenes }));
    temblor.run("run raft -x sim --plan plan.json").expect(0);

    let ops = temblor.json_lines("results/latest/history.jsonl");
    let begun = ops.iter().filter(|op| op["f"] == "pause" && op["type"] == "invoke");
    assert_eq!(Vec::from_iter(begun.map(|op| &op["value"]["id"])), [2]);
}

fn shards() {
    let temblor = Temblor::new();
    let scenario = "[[scenario]]\nalgorithms = ['fifo']\nexecutors = ['sim']\nfaults = ['all']\nnodes = [3]";
    temblor.write("night.toml", format!("seed = 1\nruns = 8\ncanary = false\nsearch = {{}}\n{scenario}"));
    for running in [1, 2].map(|shard| temblor.start(&format!("campaign night.toml --shard {shard}/2"))) {
        running.end().expect(0);
    }
    let folders = temblor.run_folders("results").into_iter().filter(|path| path.is_dir());
    let folders = Vec::from_iter(folders.map(|path| path.display().to_string())).join(" ");
    assert_says(&temblor.run(&format!("merge {folders} --out all --verbose")).expect(0), "explored:");
    let runs = temblor.json_lines("all/latest/runs.jsonl").into_iter().filter(|line| line["line"] == "run");
    let runs: u64 = runs.map(|run| 1 + run["again"].as_u64().unwrap_or(0)).sum();
    for out in ["results", "all"] {
        let learned = read(&temblor, &format!("{out}/night.learned.json"));
        assert_eq!(learned["systems"].as_object().unwrap().values().next().unwrap()["runs"], runs, "{out}");
    }
}
