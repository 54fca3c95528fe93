//! Screening, the items that have to tear or damage a file, and the longer wait after a failure of liveness.

use serde_json::{Value, json};

use super::{assert_says, describe, registers, trial};
use crate::command::{Ended, Temblor};
use crate::runner::{Need, Trial};

pub(super) fn trials() -> Vec<Trial> {
    let all = [
        trial("screening: it finds in a cluster what the list of crashes finds", suspect),
        trial("screening: it finds what the list of power losses finds", unsynced_rename),
        trial("screening: a correct node that exits without peers is screened, and stays OK", without_peers),
        trial("screening: a search and an exploration tear a record at a page boundary", torn_record),
        trial("screening: random plans tear a record too", torn_at_random),
        trial("screening: a store that trims a torn record holds, and a tear of nothing has no effect", trimmed_record),
        trial("screening: each kind of file gets each damage that is allowed", damage),
        trial("screening: a search says that a system is stuck", || {
            longer_wait("stays-away", "stuck: with a longer wait")
        }),
        trial("screening: a search says that a system is slow", || {
            longer_wait("returns-late", "slow: with a longer wait")
        }),
        trial("screening: a search says that a restart is slow", slow_restart),
        trial("screening: a failure that needs the leader returns when another node leads", neighbour),
    ];
    all.into_iter().map(|trial| trial.and([Need::Fuse])).collect()
}

fn store(program: &str, arguments: &str, keys: &str) -> Temblor {
    let temblor = Temblor::new();
    temblor.write("store.py", program);
    let adapter = format!("adapter.command = ['python3', '-S', '{{here}}/store.py', {arguments}]");
    let model = "model.settle = '3s'\nmodel.patience = '100ms'";
    temblor.write("store.toml", format!("format = 1\nabout = 'a'\n{adapter}\n{model}\n{keys}"));
    temblor
}

fn peers(mode: &str) -> Temblor {
    let keys = "nodes = 3\nrate = 20\nmodel.faulty = 'minority'\neach.peers = '{address}'\n\
                adapter.asks = ['echo']\npromises.echo = ['echoes-exact']";
    store(include_str!("../stores/peers.py"), &format!("'{mode}', '{{address}}', '{{others.peers...}}'"), keys)
}

fn records(mode: &str) -> Temblor {
    let keys = "nodes = 1\nrate = 200\nsurvives = ['power-failure', 'bitflip', 'truncate-tail']\n\
                adapter.asks = ['g-set']\npromises.g-set = ['reads-complete']";
    store(include_str!("../stores/records.py"), &format!("'{mode}'"), keys)
}

/// A search with so many runs, one at a time.
fn search(temblor: &Temblor, faults: &str, runs: u32) -> Ended {
    let scenario = format!("[[scenario]]\nsystems = ['store.toml']\nfaults = ['{faults}']\ntime-limit = '1s'");
    temblor
        .write("night.toml", format!("seed = 1\njobs = 1\nruns = {runs}\ncanary = false\nsearch = {{}}\n{scenario}"));
    temblor.run("campaign night.toml")
}

/// The texts of the items with this kind of fault and this outcome.
fn items(temblor: &Temblor, fault: &str, outcome: &str) -> Vec<String> {
    let all = temblor.json_lines("results/latest/worklist.jsonl");
    let own = all.iter().filter(|item| item["fault"] == fault && item["outcome"] == outcome);
    own.map(|item| item["item"].as_str().unwrap().to_owned()).collect()
}

fn screening(temblor: &Temblor) -> Value {
    serde_json::from_str::<Value>(&temblor.read("results/latest/search.json")).unwrap()["screening"].take()
}

fn suspect() {
    let temblor = peers("strict");
    assert_says(&search(&temblor, "crash-at-io", 16).expect(1), "head and tail differ");

    // Both crashes fall between the two renames, and the recording decides which one screening aims at.
    let screened = &items(&temblor, "screened state", "failed")[0];
    let aims = ["crash after rename head", "crash before rename tail"];
    assert!(aims.iter().any(|aim| screened.starts_with(aim)), "{screened}");
    assert!(items(&temblor, "crash after", "failed").contains(&"crash after rename head".to_owned()));
    assert_eq!(screening(&temblor)["suspects"], json!([]));
}

fn unsynced_rename() {
    let temblor = peers("unsynced");
    describe(&temblor, "survives = ['power-failure']");
    assert_says(&search(&temblor, "power-failure", 24).expect(1), "ValueError");
    assert!(items(&temblor, "screened state", "failed").iter().any(|item| item.starts_with("power loss")));

    // A plain power failure shows the same crash, so the items that meet it afterwards count as blocked. Which of them
    // come first depends on how long the runs take.
    let crashed = ["failed", "blocked"].map(|outcome| items(&temblor, "power loss", outcome)).concat();
    assert!(!crashed.is_empty(), "{}", temblor.read("results/latest/worklist.jsonl"));
}

fn without_peers() {
    let temblor = peers("repairs");
    let ended = temblor.in_time(|| search(&temblor, "crash-at-io", 10), 0);
    assert_says(&ended, "more), ");
    let counts = screening(&temblor);
    assert_eq!(counts["suspects"], json!([]));
    assert!(counts["kinds"].as_u64() >= Some(2) && counts["states"].as_u64() > counts["kinds"].as_u64(), "{counts}");
    assert_eq!(counts["kinds_tried"], 0, "only a recovery that fails gets a full run");
}

fn torn_record() {
    let temblor = records("appends");
    // On today's ext4 any append can come back as zeros, which would break the store before it meets a page boundary.
    describe(&temblor, "disk.profile = 'ext4-dioread-lock'");
    for command in ["run store.toml --jobs 2 --rate 200 --time-limit 200ms", "explore store.toml --out explored"] {
        let ended = temblor.run(&format!("{command} --nemesis power-failure --for 3m --fail-fast --seed 1")).expect(1);
        assert_says(&ended, "JSONDecodeError");
    }
    assert!(!items(&temblor, "torn write", "held").contains(&"torn write before sync log".to_owned()));
}

fn torn_at_random() {
    let temblor = records("appends");
    describe(&temblor, "disk.profile = 'ext4-dioread-lock'");
    let ended = temblor.run("run store.toml --nemesis power-failure,io --rate 200 --time-limit 5s --runs 24 --seed 1");
    assert_says(&ended.expect(1), "JSONDecodeError");
}

fn trimmed_record() {
    let temblor = records("trims");
    let crash = json!({ "node": "n1", "at": { "call": "sync", "tear": 0 }, "crash": { "power-failure": { "keep_ppm": 1_000_000 } } });
    let faults = json!({ "faults": [{ "id": 1, "when": { "at_us": 0 }, "fault": { "crash-at-io": crash } }] });
    temblor.write_plan("store.toml --time-limit 2s", &faults);
    temblor.run_in_time("run store.toml --plan plan.json", 0);
    assert!(temblor.read("results/latest/history.jsonl").contains(r#""bytes":[4130,4096]"#));
    temblor.write_plan("store.toml --time-limit 1s --rate 10", &faults);
    temblor.run("run store.toml --plan plan.json").expect(3);
}

fn damage() {
    let temblor = records("trims");
    search(&temblor, "bitflip,truncate-tail", 3);
    let mut listed =
        ["held", "failed", "not-met", "not-tried"].map(|outcome| items(&temblor, "damage", outcome)).concat();
    listed.sort();
    listed.dedup();
    assert_eq!(
        listed,
        ["bitflip in audit/log", "bitflip in log", "truncate-tail in audit/log", "truncate-tail in log"]
    );
    assert_ne!(screening(&temblor)["states"], 0);
    assert_eq!(screening(&temblor)["suspects"], json!([]));
    let flip = json!({ "bitflip": { "node": "n1", "at_ppm": 0 } });
    let faults = json!([{ "id": 1, "when": { "at_us": 900_000 }, "on": { "file": "./log" }, "fault": flip }]);
    temblor.write_plan("store.toml --time-limit 1s --rate 10", &json!({ "faults": faults }));
    temblor.run("run store.toml --plan plan.json");
    assert!(temblor.read("results/latest/history.jsonl").contains(r#""files":[{"file":"log""#));
}

fn longer_wait(flaw: &str, words: &str) {
    let temblor = registers(flaw);
    describe(&temblor, "model.settle = '2s'");
    let says = |ended: &Ended| Vec::from_iter(ended.out.split_whitespace()).join(" ").contains(words);
    assert_says(&temblor.unless_delayed(|| search(&temblor, "restart", 1), says).expect(1), words);
}

fn slow_restart() {
    let temblor = registers("");
    let command = "test -e {data}/seen && sleep 50; touch {data}/seen; exec {here}/store.py lin-kv none";
    describe(&temblor, &format!("adapter.command = ['sh', '-c', '{command}']"));
    let scenario = "systems = ['store.toml']\nfaults = ['kill']\ntime-limit = '1s'\nnemesis-interval = '400ms'";
    temblor.write(
        "night.toml",
        format!("seed = 1\njobs = 4\nruns = 1\ncanary = false\nsearch = {{}}\n[[scenario]]\n{scenario}"),
    );
    let ended =
        temblor.unless_delayed(|| temblor.run("campaign night.toml"), |ended| ended.out.contains("slow:")).expect(1);
    assert_says(&ended, "slow: with a longer wait, it recovered within");
    assert_says(&ended, "s of the restart");
}

fn neighbour() {
    let keys = "nodes = 3\nrate = 20\nadapter.asks = ['echo']\npromises.echo = ['echoes-exact']\n\
                process = [{ name = 'd', leader = ['leading'], command = ['python3', '-S', '{here}/store.py', 'daemon', '{name}'] }]";
    let temblor = store(include_str!("../stores/deposed.py"), "'adapter', '{name}'", keys);
    let faults = json!([{ "id": 1, "when": { "at_us": 500_000 }, "fault": { "restart": { "node": "n1" } } }]);
    temblor.write("leader", "n1");
    temblor.write_plan("store.toml --time-limit 2s", &json!({ "faults": faults }));
    temblor.run("run store.toml --plan plan.json").expect(1);
    temblor.write("leader", "n2");
    temblor.run_in_time("run store.toml --plan plan.json --out again", 0);
    assert_says(&temblor.run("shrink results/latest --out shrunk").expect(1), "it failed again in");
    assert!(temblor.read("results/latest/shrunk.json").contains(r#""leader":"n1""#));
}
