//! Disks that temblor serves: small stores with one mistake each are caught by drawn plans, and their correct twins pass.

mod explore;
mod faults;
mod limits;
mod recovery;

use std::fs::File;

use libtest_mimic::Trial;
use serde_json::{Value, json};

use crate::command::{Ended, Temblor, link};
use crate::described::assert_says;
use crate::in_machines::refusal;
use crate::{obstacle, unless};

/// How `store.py` goes wrong, the flags that show it, and what `explain` says.
const MISTAKES: [(&str, &str, &str); 7] = [
    ("no-fsync", "--nemesis power-failure", "The power failed. n1 lost the "),
    ("acknowledges-first", "--nemesis power-failure", "of log, which it had not synced"),
    ("rename-unsynced", "--nemesis power-failure", "which it had not synced"),
    ("forgets-directory", "--nemesis lose-unsynced --disk posix", "n1 lost the file log"),
    ("retries-fsync", "--nemesis fsync-error", "of log on n1, whose data never got to the disk"),
    ("cuts-first", "--nemesis crash-at-io", "crashed n1 just"),
    ("trusts-files", "--nemesis bitflip", "damaged log on n1: changed at byte"),
];

const TWINS: [(&str, &str); 9] = [
    ("fsync", "--nemesis power-failure,fsync-error,stall-at-io"),
    ("o-sync", "--nemesis power-failure"),
    ("msync", "--nemesis power-failure"),
    ("sync", "--nemesis power-failure"),
    ("syncfs", "--nemesis power-failure"),
    ("mapped-sync", "--nemesis power-failure"),
    ("renames", "--nemesis power-failure --disk posix"),
    ("compacts", "--nemesis crash-at-io,power-failure"),
    ("forgets-directory", "--nemesis power-failure"),
];

pub fn trials() -> Vec<Trial> {
    let caught = MISTAKES.map(|(way, flags, why)| {
        trial(format!("{way} is caught by chance, in 30 runs with {flags}"), move || is_caught(way, flags, why))
    });
    let passing = TWINS.map(|(way, flags)| trial(format!("{way} passes {flags}"), move || passes(way, flags)));
    let others =
        faults::CASES.into_iter().chain(limits::CASES).chain(recovery::CASES).map(|(name, case)| trial(name, case));
    caught.into_iter().chain(passing).chain(others).chain(explore::trials()).collect()
}

fn trial(name: impl Into<String>, case: impl FnOnce() + Send + 'static) -> Trial {
    let device =
        || File::options().read(true).write(true).open("/dev/fuse").err().map(|error| format!("/dev/fuse: {error}"));
    unless(move || device().or_else(|| obstacle("python3", &["-V"])).or_else(refusal), name, case)
}

/// A folder with `store.toml`, for one node of `store.py`, with these further lines.
fn store(way: &str, lines: &str) -> Temblor {
    let temblor = Temblor::new();
    link(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/disks/store.py").as_ref(), &temblor.file("store.py"));
    let text = format!(
        "format = 1\nabout = 'a set'\nnodes = 1\nrate = 100\nsurvives = ['disk']\nmodel.settle = '2s'\nmodel.patience = '100ms'\n\
         promises.g-set = ['reads-complete', 'reads-invent-nothing']\nadapter.asks = ['g-set']\n\
         adapter.command = ['{{here}}/store.py', '{way}']\n{lines}"
    );
    temblor.write("store.toml", text);
    temblor
}

/// Writes `plan.json`: three scenes with many requests. These faults begin in the second one, and last for most of it.
fn plan(temblor: &Temblor, faults: &[Value]) {
    let drawn = temblor.run("plan store.toml --nemesis none --time-limit 3s --seed 1").expect(0);
    let mut plan: Value = serde_json::from_str(&drawn.out).unwrap();
    plan["scenes"] = [0, 500_000, 2_500_000].map(|at_us| json!({ "at_us": at_us, "wait_us": 30_000_000 })).into();
    let entry = |(fault, id): (&Value, u64)| {
        let mut entry = json!({ "id": id, "when": { "at_us": 500_000 + id }, "fault": fault });
        entry["for_us"] = json!(fault["restart"].is_null().then_some(1_800_000));
        entry
    };
    plan["faults"] = faults.iter().zip(1..).map(entry).collect();
    temblor.write("plan.json", plan.to_string());
}

fn run(temblor: &Temblor, faults: &[Value], code: i32) -> Ended {
    plan(temblor, faults);
    temblor.run_in_time("run store.toml --plan plan.json", code)
}

/// The value of the first op of the latest run with this type and name.
fn value(temblor: &Temblor, kind: &str, f: &str) -> Value {
    let history = temblor.json_lines("results/latest/history.jsonl");
    let op = history.iter().find(|op| op["type"] == kind && op["f"] == f);
    op.unwrap_or_else(|| {
        panic!("no {kind} {f} in {:?}", Vec::from_iter(history.iter().filter(|op| op["process"] == "nemesis")))
    })["value"]
        .clone()
}

fn is_caught(way: &str, flags: &str, why: &str) {
    let temblor = store(way, "");
    let ended = temblor.run(&format!("run store.toml {flags} --time-limit 2s --runs 30 --seed 1")).expect(1);
    let profile = if flags.contains("posix") { "posix" } else { "ext4" };
    assert_says(&ended, &format!("with the guarantees of {profile}"));
    assert!(temblor.read("results/latest/verdict.json").contains(&format!("store.toml ({profile} disks)")));
    assert_says(&temblor.run("explain results/latest --all"), why);
    assert!(temblor.file("results/latest/nodes/n1/log").is_file(), "a failed run keeps its files");
    assert!(way != "no-fsync" || temblor.read("results/latest/report.html").contains(why));
}

fn passes(way: &str, flags: &str) {
    let temblor = store(way, "");
    temblor.run_in_time(&format!("run store.toml {flags} --time-limit 3s --seed 1"), 0);
    temblor.nothing_is_left();
}
