//! `temblor explore`: flawed stores are found, their twins pass, and the states are those that the rules allow.

use std::collections::BTreeSet;

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use temblor::testing::Check;

use super::recovery::{failing, script};
use super::{assert_says, store, trial};
use crate::command::{Ended, Temblor, until};
use crate::described::describe;
use crate::runner::Trial;

/// So few jobs leave room for other trials. The time is never reached.
const FLAGS: &str = "--jobs 2 --for 4m --seed 1";

/// How `store.py` goes wrong, the flags that show it, and what the account of the failure says.
const MISTAKES: [(&str, &str, &str); 6] = [
    ("no-fsync", "--nemesis power-failure", "reads-complete"),
    ("acknowledges-first", "--nemesis power-failure", "(not executed: sync log"),
    ("rename-unsynced", "--nemesis power-failure", "rename snapshot.new"),
    ("forgets-directory", "--nemesis power-failure --disk posix", "log: "),
    ("retries-fsync", "--nemesis fsync-error", "EIO"),
    ("cuts-first", "--nemesis kill", "truncate log"),
];

const TWINS: [(&str, &str); 4] = [
    ("fsync", "--nemesis kill,disk"),
    ("msync", "--nemesis kill,power-failure"),
    ("renames", "--nemesis power-failure --disk posix"),
    ("compacts", "--nemesis kill,power-failure"),
];

const PROGRAMS: [(&str, &str); 5] = [
    ("create a,append a,create b,append b,append b,fsync .", "ext4-dioread-lock"),
    ("create a,append a,create b,append b,append b,fsync .", "ext4"),
    ("create a,append a,create b,fsync b,rename a c,unlink b,fsync .", "posix"),
    ("create a,append a,create b,fsync a,rename a c,create d,fsync .", "ext4"),
    ("create a,page a o,fsync a,page a n,fsync a", "ext4"),
];

pub(super) fn trials() -> Vec<Trial> {
    let found =
        MISTAKES.map(|(way, flags, why)| trial(format!("exploring finds {way}"), move || finds(way, flags, why)));
    let twins = TWINS.map(|(way, flags)| trial(format!("exploring passes {way}"), move || passes(way, flags)));
    let programs = PROGRAMS.map(|(program, profile)| {
        trial(format!("exploring agrees with brute force on {profile}: {program}"), move || agrees(program, profile))
    });
    let others: [(&str, fn()); 12] = [
        ("exploring remembers that the SDK has reported the end of the set-up", after_setup_event),
        ("exploring leaves a data directory, JUnit, and a plan that fails again", evidence),
        ("exploring finds a store that never opens after a full disk", never_opens),
        ("exploring gives the first start its own shape, which can be expected", first_start),
        ("exploring needs no adapter if a test can judge", judged_by_test),
        ("exploring works on the template of a library, and from a test", library),
        ("exploring tells SQLite's durable settings from its weak one", sqlite),
        ("exploring finds a write that was served after a kill, and lost with the power", served_then_lost),
        ("exploring leaves nothing behind when it is killed", killed),
        ("exploring a store that leaves its disk alone has nothing to judge", no_calls),
        ("a scan of batches may be larger than a line of the history", large_scan),
        ("exploring refuses what it can't do", refusals),
    ];
    found.into_iter().chain(twins).chain(programs).chain(others.map(|(name, case)| trial(name, case))).collect()
}

fn explore(temblor: &Temblor, words: &str, code: i32) -> Ended {
    temblor.run_in_time(&format!("explore {words} {FLAGS}"), code)
}

fn summary(temblor: &Temblor) -> Value {
    serde_json::from_str(&temblor.read("results/latest/campaign.json")).unwrap()
}

pub(super) fn counts(temblor: &Temblor) -> Value {
    summary(temblor)["matrix"][0]["reached"]["explored"].clone()
}

/// The folder of the first failure.
pub(super) fn example(temblor: &Temblor) -> String {
    format!("results/latest/runs/{:06}", summary(temblor)["failures"][0]["runs"][0].as_u64().unwrap())
}

fn finds(way: &str, flags: &str, why: &str) {
    let temblor = store(way, "");
    explore(&temblor, &format!("store.toml {flags} --fail-fast"), 1);
    assert_says(&temblor.run(&format!("explain {}", example(&temblor))), why);
}

fn passes(way: &str, flags: &str) {
    let temblor = store(way, "");
    explore(&temblor, &format!("store.toml {flags} --states 30"), 0);
    let counts = counts(&temblor);
    assert!(counts["states"].as_u64() >= Some(30) && counts["with_loss"].as_u64() > Some(0), "{counts}");
    temblor.nothing_is_left();
}

fn agrees(program: &str, profile: &str) {
    let temblor = Temblor::new();
    script(&temblor, "tiny.py");
    let text = format!(
        "format = 1\nabout = 'calls'\nnodes = 1\npromises.echo = ['echoes-exact']\nadapter.asks = ['echo']\n\
         adapter.command = ['{{here}}/tiny.py', 'run', '{program}', '{{here}}/seen']"
    );
    temblor.write("tiny.toml", text);
    let allowed = temblor.shell(&format!("./tiny.py states '{program}' {profile}")).expect(0).out;
    let allowed = BTreeSet::from_iter(allowed.lines());
    explore(&temblor, &format!("tiny.toml --nemesis power-failure --disk {profile} --states {}", allowed.len()), 0);
    assert_eq!(BTreeSet::from_iter(temblor.read("seen").lines()), allowed);
}

fn evidence() {
    let temblor = store("no-fsync", "");
    explore(&temblor, "store.toml --nemesis power-failure --fail-fast", 1);
    let folder = example(&temblor);
    let account = temblor.read(&format!("{folder}/crash.txt"));
    for title in ["The last calls before the crash", "What each file kept", "The acknowledged writes"] {
        assert!(account.contains(title), "{account}");
    }
    assert!(temblor.file(&format!("{folder}/crash/log")).is_file());
    assert!(temblor.read("results/latest/junit.xml").contains("<failure"));
    assert!(temblor.read("results/latest/index.html").contains("Crash states of"));
    temblor.run_in_time(&format!("run store.toml --plan {folder}/plan.json --out again"), 1);
}

fn never_opens() {
    let temblor = failing("never-opens", "");
    assert_says(&explore(&temblor, "store.toml --nemesis disk-full --fail-fast", 1), "the log is corrupt");
}

fn first_start() {
    let temblor = store("fsync", "");
    let start = "cd $TEMBLOR_DATA_DIR; [ -e begun -a ! -e log ] && { echo 'error: no log' >&2; exit 1; }; : >>begun";
    temblor.write("start.sh", format!("{start}; exec ${{0%/*}}/store.py fsync"));
    describe(&temblor, "adapter.command = ['sh', '{here}/start.sh']");
    assert_says(&explore(&temblor, "store.toml --nemesis kill --fail-fast", 1), "recovers (first-start)");
    describe(&temblor, "expected = [{ shape = 'first-start' }]");
    assert_says(&explore(&temblor, "store.toml --nemesis kill --states 15", 0), "expected");
}

fn judged_by_test() {
    for (write, code) in [("echo a$n >f; echo b$n >>f", 1), ("echo a$n >g; echo b$n >>g; mv g f", 0)] {
        let temblor = Temblor::new();
        let text = format!(
            "format = 1\nabout = 'a file'\nnodes = 1\nmodel.settle = '1s'\n\
             process = [{{ name = 'd', command = ['sleep', '1000'] }}]\n\
             [[test]]\nname = 'load'\nwhen = 'during'\non = 'node.first'\ncommand = ['sh', '-c', 'cd {{data}}; n=$(date +%N); {write}; sleep 0.1']\n\
             [[test]]\nname = 'check'\nwhen = 'after'\non = 'node.first'\ncommand = ['sh', '-c', 'cd {{data}}; [ ! -e f ] || grep b f']"
        );
        temblor.write("store.toml", text);
        explore(&temblor, "store.toml --nemesis kill --fail-fast --states 15", code);
    }
}

fn library() {
    let temblor = Temblor::new();
    temblor.run("new system mine --library").expect(0);
    let check = Check::by(temblor.file("mine-test/mine.toml").to_str().unwrap()).results(temblor.file("runs"));
    assert!(check.explore(20).with_lost_data > 0);
    let adapter = "mine-test/mine-adapter.py";
    temblor.write(adapter, temblor.read(adapter).replace("= extra", "= off"));
    let error = check.try_explore(5_000).unwrap_err().to_string();
    assert!(error.contains("The acknowledged writes") && error.contains("data directory: "), "{error}");
}

fn sqlite() {
    let temblor = Temblor::new();
    explore(&temblor, "sqlite --states 30", 0);
    assert_says(&explore(&temblor, "sqlite --variant normal --fail-fast", 1), "batches-survive");
}

/// With seed 1, the first recording has no scan of its own.
fn served_then_lost() {
    let words = "sqlite --variant plain-open --nemesis kill,power-failure --fail-fast";
    assert_says(&explore(&Temblor::new(), words, 1), "batches-survive");
}

fn no_calls() {
    let temblor = store("fsync", "");
    // A machine's /tmp would end with it, and lose the data.
    let start = "export TEMBLOR_DATA_DIR={data}.other; mkdir -p $TEMBLOR_DATA_DIR; exec {here}/store.py fsync";
    describe(&temblor, &format!("adapter.command = ['sh', '-c', '{start}']"));
    assert_says(&temblor.run(&format!("explore store.toml {FLAGS}")).expect(4), "is the data elsewhere?");
}

fn large_scan() {
    let temblor = Temblor::new();
    let drawn = temblor.run("plan sqlite --nemesis none --time-limit 1s --seed 1").expect(0);
    let mut plan: Value = serde_json::from_str(&drawn.out).unwrap();
    plan["bodies"]["1"] = json!({ "type": "batch", "writes": [["a", 500_000], ["b", 500_000]] });
    temblor.write("plan.json", plan.to_string());
    temblor.run_in_time("run sqlite --plan plan.json", 0);
    assert!(temblor.read("results/latest/history.jsonl").contains(r#""a":10,"b":11"#));
}

fn killed() {
    let temblor = store("fsync", "");
    let running = temblor.start(&format!("explore store.toml {FLAGS}"));
    until("the store runs", || temblor.processes().iter().any(|line| line.contains("store.py")));
    running.signal(Signal::SIGKILL);
    running.end();
    temblor.nothing_is_left();
}

fn refusals() {
    let temblor = store("fsync", "");
    assert_says(&temblor.run("explore fifo").expect(2), "not a real system");
    assert_says(&temblor.run("explore store.toml --nemesis partition").expect(2), "partition can't be explored");
    describe(&temblor, "model.crashes = 'stop'");
    assert_says(&temblor.run("explore store.toml").expect(2), "crash and restart");
}

fn after_setup_event() {
    let temblor = Temblor::new();
    temblor.write("sdk", "{\"antithesis_setup\":{\"status\":\"complete\"}}\n");
    temblor
        .write("d.sh", "cat ${0%/*}/sdk >>$ANTITHESIS_OUTPUT_DIR/sdk.jsonl; while :; do echo a >>f; sleep 0.1; done");
    let commands =
        "mkdir -p v1/a; cd v1/a; printf '#!/bin/sh\\nsleep 0.1' | tee first_a serial_driver_a eventually_a; chmod +x *";
    temblor.shell(commands).expect(0);
    let text = "format = 1\nabout = 'a file'\nnodes = 1\nmodel.settle = '1s'\nantithesis.tests = '{here}/v1'\n\
                process = [{ name = 'd', command = ['sh', '{here}/d.sh'] }]";
    temblor.write("store.toml", text);
    explore(&temblor, "store.toml --nemesis kill --states 5", 0);
    assert!(counts(&temblor)["states"].as_u64() >= Some(5));
}
