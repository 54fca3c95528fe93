//! `temblor explore` reaches errors and closes, dismisses no real failure, and tells lost writes apart.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::explore::{counts, example};
use super::{assert_says, trial};
use crate::command::{Ended, Temblor};
use crate::runner::Trial;

/// Flaws of `ledger.py`, the fault that shows them, and their cause.
const FLAWS: [(&str, &str, &str); 7] = [
    ("ignores-full", "disk-full", "after a failed write"),
    ("later-error", "fsync-error", "after a failed sync"),
    ("error-in-recovery", "fsync-error", "after a failed sync"),
    ("closes", "kill", "a crash after unlink log"),
    ("sigterm", "kill", "a crash after unlink log"),
    ("rewrites links", "kill", "a crash after unlink log"),
    ("rewrites maps", "kill", "a crash after unlink log"),
];

pub(super) fn trials() -> Vec<Trial> {
    let found = FLAWS.map(|(flaws, fault, cause)| {
        trial(format!("exploring finds and replays {flaws}"), move || finds(flaws, fault, cause))
    });
    let others: [(&str, fn()); 12] = [
        ("linux: O_DSYNC does not sync the other writes to a file", synchronous_header),
        ("linux: a kill can't come between a write with O_DSYNC and its sync", killed_synchronous_write),
        ("linux: a write with O_DSYNC is also synced if only its process is killed", killed_synchronous_writer),
        ("linux: a file that replaces another needs a sync, except with dioread_lock", replacement),
        ("linux: a failed sync is also reported to a second descriptor", two_descriptors),
        ("exploring retries only the saved plans whose faults were requested", plans_in_scope),
        ("exploring reports a new cause of a known failure as new, within the claims", new_cause),
        ("exploring knows its failures on the next night, until they are fixed", nights),
        ("exploring shares its failures with a search, within the same options", shared_with_a_search),
        ("exploring finds the same causes with and without shortcuts", shortcuts),
        ("exploring lets real kills refute missing mapped pages, and says what it did not try", refuted),
        ("exploring takes a load and a check in place of an adapter", commands),
    ];
    found.into_iter().chain(others.map(|(name, case)| trial(name, case))).collect()
}

fn explore(flaws: &str, flags: &str, code: i32) -> (Temblor, Ended) {
    let (temblor, flaws) = (Temblor::new(), flaws.replace(' ', "', '"));
    temblor.write("ledger.py", include_str!("../stores/ledger.py"));
    temblor.write("adapter.py", include_str!("../../systems/adapter.py"));
    let adapter =
        format!("adapter = {{ command = ['python3', '-S', '{{here}}/ledger.py', '{flaws}'], asks = ['batches'] }}");
    let model = "model = { settle = '2s', patience = '200ms' }\npromises.batches = ['batches-survive']";
    temblor.write("store.toml", format!("format = 1\nabout = 'a log'\nnodes = 1\n{model}\n{adapter}"));
    let ended = temblor.run_in_time(&format!("explore store.toml --jobs 1 --for 4m --seed 1 {flags}"), code);
    (temblor, ended)
}

fn finds(flaws: &str, fault: &str, cause: &str) {
    // Below 60 states, no large recording is made.
    let (temblor, ended) = explore(flaws, &format!("--nemesis {fault} --fail-fast --states 59"), 1);
    assert_says(&ended, cause);
    let folder = example(&temblor);
    let account = temblor.read(&format!("{folder}/crash.txt"));
    for title in ["The last calls before the crash", "What each file kept", "The lost or damaged writes"] {
        assert!(account.contains(title), "{account}");
    }
    let log = std::fs::read_to_string(temblor.file(&format!("{folder}/crash/log"))).unwrap_or_default();
    assert!(!log.contains("probe"), "these are the files after the recovery");
    temblor.run_in_time(&format!("run store.toml --plan {folder}/plan.json --out again"), 1);
}

fn shortcuts() {
    for (flaws, flag) in [("forks unsynced truncates", ""), ("unsynced truncates", "--no-shortcuts")] {
        let (temblor, _) = explore(flaws, &format!("--nemesis kill,power-failure --states 12 {flag}"), 1);
        let counts = counts(&temblor);
        let causes = counts["failures"].as_object().unwrap().keys().map(|name| name.rsplit(": ").next().unwrap());
        assert_eq!(
            BTreeSet::from_iter(causes),
            ["a crash after truncate log", "log was not synced"].into(),
            "{counts}"
        );
        assert_eq!(counts["shortcuts"].as_u64() > Some(0), flag.is_empty(), "{counts}");
        let plans = temblor.shell("ls results/latest/regressions/*.plans").expect(0).out;
        assert!(plans.contains("truncate-log.json") && plans.contains("not-synced.json"), "{plans}");
        temblor.nothing_is_left();
    }
}

/// Whether each failure of the latest campaign is new, and what became of each saved one.
fn news(temblor: &Temblor) -> (Vec<bool>, Vec<String>) {
    let summary: Value = serde_json::from_str(&temblor.read("results/latest/campaign.json")).unwrap();
    let failures = summary["failures"].as_array().unwrap().iter().map(|failure| failure["is_new"] == true);
    let saved =
        summary["regressions"].as_array().unwrap().iter().map(|line| line["today"].as_str().unwrap().to_owned());
    (failures.collect(), saved.collect())
}

fn nights() {
    let flags = "--nemesis kill,power-failure --states 12";
    let (temblor, _) = explore("unsynced truncates", flags, 1);
    let night = |code| {
        temblor.run_in_time(&format!("explore store.toml --jobs 1 --for 8m --seed 1 {flags}"), code);
        news(&temblor)
    };
    let (found, saved) = news(&temblor);
    assert!(found.len() > 1 && found.iter().all(|is_new| *is_new) && saved.is_empty(), "{found:?} {saved:?}");

    let (found, saved) = night(1);
    assert!(found.len() > 1 && !found.contains(&true), "{found:?}");
    assert!(!saved.is_empty() && saved.iter().all(|today| today == "fails"), "{saved:?}");

    let flawed = temblor.read("store.toml");
    temblor.write("store.toml", flawed.replace("'unsynced', 'truncates'", "'sound'"));
    let (found, saved) = night(0);
    assert!(found.is_empty() && !saved.is_empty() && saved.iter().all(|today| today == "fixed"), "{saved:?}");

    temblor.write("store.toml", flawed);
    let (found, saved) = night(1);
    assert!(!found.contains(&true) && saved.contains(&"fails".to_owned()), "{found:?} {saved:?}");
}

fn shared_with_a_search() {
    let (temblor, _) = explore("unsynced", "--nemesis power-failure --states 12 --fail-fast", 1);
    temblor.run_in_time("run store.toml --for 4m --fail-fast --nemesis power-failure --jobs 1", 1);
    assert_eq!(news(&temblor), (vec![false], vec!["fails".to_owned()]));
    // A kill keeps unsynced data, and nobody asked for a power failure.
    temblor.run_in_time("explore store.toml --for 4m --nemesis kill --states 12 --jobs 1", 0);
    assert_eq!(news(&temblor), (Vec::new(), vec!["not-run".to_owned()]));
}

fn plans_in_scope() {
    let (temblor, _) = explore("unsynced truncates", "--nemesis kill,power-failure --states 12", 1);
    let night = |nemesis: &str, code| {
        temblor.run_in_time(&format!("explore store.toml --jobs 1 --for 8m --states 4 --nemesis {nemesis}"), code);
        news(&temblor).1
    };
    for nemesis in ["kill", "power-failure"] {
        assert_eq!(night(nemesis, 1), ["fails"], "under {nemesis}");
    }
    // Kills do no harm now, but the plan with the power failure would still fail.
    temblor.write("store.toml", temblor.read("store.toml").replace(", 'truncates'", ""));
    assert_eq!(night("kill", 0), ["not-seen"]);
    assert_eq!(night("power-failure", 1), ["fails"]);
}

fn new_cause() {
    let (temblor, _) = explore("sound", "--states 1", 0);
    let sound = temblor.read("store.toml");
    let night = |claims: &str, flaws: &str, code| {
        temblor.write("store.toml", format!("survives = [{claims}]\n{}", sound.replace("'sound'", flaws)));
        temblor.run_in_time("explore store.toml --jobs 1 --for 8m --seed 1 --states 12", code);
        let (mut found, saved) = news(&temblor);
        found.sort_unstable();
        (found, saved)
    };
    assert_eq!(night("'power-failure'", "'unsynced'", 1), (vec![true], Vec::new()));
    // Without the claim, `all` has no power failures.
    assert_eq!(night("", "'unsynced'", 0), (Vec::new(), vec!["not-run".to_owned()]));
    assert_eq!(night("'power-failure'", "'unsynced', 'truncates'", 1), (vec![false, true], vec!["fails".to_owned()]));
}

fn synchronous_header() {
    let (_, ended) = explore("header", "--nemesis power-failure --fail-fast --states 59", 1);
    assert_says(&ended, "log was not synced");
}

fn killed_synchronous_write() {
    let flags = "--nemesis kill,power-failure --fail-fast --states 59";
    let (temblor, _) = explore("serves-at-once", flags, 1);
    temblor.write("store.toml", temblor.read("store.toml").replace("'serves-at-once'", "'serves-at-once', 'dsync'"));
    temblor.run_in_time(&format!("run store.toml --plan {}/plan.json --out again", example(&temblor)), 0);
    explore("serves-at-once dsync", flags, 0);
}

fn killed_synchronous_writer() {
    let temblor = Temblor::new();
    temblor.write("store.py", include_str!("synchronous.py"));
    temblor.write(
        "store.toml",
        "format = 1\nabout = 'a'\nnodes = 1\nsurvives = ['disk', 'io']\nmodel.settle = '5s'\npromises.lin-kv = ['linearizable']\n\
         adapter = { asks = ['lin-kv'], command = ['python3', '-S', '{here}/store.py'] }\n\
         process = [{ name = 'db', command = ['python3', '-S', '{here}/store.py', '{data}'] }, \
                    { name = 'idle', command = ['sleep', '600'] }]",
    );

    // The kill comes during the last write. The restarted server serves its value, and then the power fails.
    let mut operations = Vec::new();
    for (number, at_ms) in (1..).zip([10, 15, 20, 25, 30, 35, 150, 2_200, 2_210, 2_220, 2_230, 2_240, 2_250]) {
        let ask = if at_ms < 1_000 { "write" } else { "read" };
        operations.push(json!({ "when": { "at_us": at_ms * 1_000 }, "node": "n1", ask: number, "key": 0 }));
    }
    let slow = json!({ "disk-slow": { "node": "n1", "delay_us": 300_000, "writes": true } });
    let faults = json!([
        { "id": 1, "when": { "at_us": 100_000 }, "for_us": 500_000, "fault": slow },
        { "id": 2, "when": { "at_us": 300_000 }, "for_us": 400_000, "on": "node.db", "fault": { "kill": { "node": "n1" } } },
        { "id": 3, "when": { "at_us": 2_500_000 }, "for_us": 50_000, "fault": { "power-failure": { "keep_ppm": 0 } } },
    ]);
    let plan = json!({
        "format": 1, "algorithm": "store.toml", "workload": "lin-kv", "seed": 1, "nodes": ["n1"], "length_us": 2_900_000,
        "operations": operations, "faults": faults,
    });
    temblor.write("plan.json", plan.to_string());
    temblor.run_in_time("run store.toml --plan plan.json", 0);
}

fn replacement() {
    let flags = "--nemesis power-failure --fail-fast --states 25";
    let (temblor, _) = explore("replaces", flags, 1);
    let plan = temblor.read(&format!("{}/plan.json", example(&temblor)));
    assert!(plan.contains(r#""profile":"ext4-dioread-nolock""#), "{plan}");
    temblor.write("old.json", plan.replace("ext4-dioread-nolock", "ext4"));
    temblor.run_in_time("run store.toml --plan old.json --out old", 0);
    explore("replaces", &format!("{flags} --disk ext4-dioread-lock"), 0);
}

fn two_descriptors() {
    let (temblor, _) = explore("two-descriptors", "--nemesis fsync-error --states 12", 0);
    assert!(counts(&temblor)["faults"]["fsync-error"].as_u64() > Some(0), "{}", counts(&temblor));
}

fn refuted() {
    let (_, ended) = explore("maps needs-map", "--states 5", 0);
    for text in
        ["real kills there passed", "not tried: power-failure, disk-full, fsync-error", "log (create, sync, write)"]
    {
        assert_says(&ended, text);
    }
}

fn commands() {
    let temblor = Temblor::new();
    // Only the first load replaces the file. The end of the workload could stop a later one between its two commands.
    temblor.write("load", "#!/bin/sh\n[ -L note ] || { rm note; ln -s /dev/null note; }; sleep 0.3");
    temblor.write("check", "#!/bin/sh\nls note");
    temblor.shell("chmod +x load check").expect(0);
    temblor.run("new system mine --library --init :>note --load ./load --check ./check").expect(0);
    temblor.run_in_time("explore mine-test/mine.toml --nemesis kill --fail-fast --jobs 1 --for 4m", 1);
    assert!(temblor.read(&format!("{}/crash.txt", example(&temblor))).contains("(not executed: symlink note)"));
}
