//! Disks that temblor serves: small stores with one mistake each are caught by written plans, and their correct twins pass.

mod excuses;
mod explore;
mod explore_causes;
mod faults;
mod limits;
mod recovery;

use serde_json::{Value, json};

use crate::command::{Ended, Temblor, link};
use crate::described::assert_says;
use crate::runner::{Need, Trial};

/// How `store.py` goes wrong, the fault that shows it, and what `explain` says.
const MISTAKES: [(&str, &str, &str); 7] = [
    ("no-fsync", POWER, "The power failed. n1 lost the "),
    (
        "acknowledges-first",
        r#"{"crash-at-io":{"node":"n1","at":{"call":"sync","file":"log"},"crash":{"power-failure":{}}}}"#,
        "of log, which it had not synced",
    ),
    ("rename-unsynced", POWER, "which it had not synced"),
    ("forgets-directory", r#"{"lose-unsynced":{"node":"n1","keep_ppm":0}}"#, "n1 lost the file log"),
    ("retries-fsync", r#"{"fsync-error":{"node":"n1","count":8}}"#, "of log on n1, whose data never reached the disk"),
    ("cuts-first", r#"{"crash-at-io":{"node":"n1","at":{"call":"rename"}}}"#, "crashed n1 just"),
    ("trusts-files", r#"{"bitflip":{"node":"n1","at_ppm":0}}"#, "damaged log on n1: changed at byte"),
];
const POWER: &str = r#"{"power-failure":{}}"#;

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

pub(crate) fn trials() -> Vec<Trial> {
    let caught =
        MISTAKES.map(|(way, fault, why)| trial(format!("{way} is caught"), move || is_caught(way, fault, why)));
    let passing = TWINS.map(|(way, flags)| trial(format!("{way} passes {flags}"), move || passes(way, flags)));
    let others =
        faults::CASES.into_iter().chain(limits::CASES).chain(recovery::CASES).map(|(name, case)| trial(name, case));
    let of_modules = [excuses::trials(), explore::trials(), explore_causes::trials()].into_iter().flatten();
    caught.into_iter().chain(passing).chain(others).chain(of_modules).collect()
}

fn trial(name: impl Into<String>, case: impl FnOnce() + Send + 'static) -> Trial {
    Trial::needing(&[Need::PYTHON, Need::Machines, Need::Fuse], name, case)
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

fn is_caught(way: &str, fault: &str, why: &str) {
    let (temblor, fault) = (store(way, ""), serde_json::from_str::<Value>(fault).unwrap());
    let name = fault.as_object().unwrap().keys().next().unwrap();
    let drawn = temblor.run(&format!("plan store.toml --nemesis {name} --time-limit 2s --seed 1")).expect(0);
    assert!(drawn.out_has(&format!("{{{name:?}:")), "the generator draws this fault too");
    // A fault that waits for a call comes amid the requests. The others, and the crash that shows an error, come after the last one.
    let entry = |id: u64, at_us: u64, fault: &Value| json!({ "id": id, "when": { "at_us": at_us }, "fault": fault });
    let faults = match name.as_str() {
        "crash-at-io" => vec![entry(1, 200_000, &fault)],
        "fsync-error" => vec![entry(1, 500_000, &fault), entry(2, 1_500_000, &json!({ "power-failure": {} }))],
        _ => vec![entry(1, 1_500_000, &fault)],
    };
    let keys = json!({ "faults": faults, "length_us": 1_600_000 });
    temblor.write_plan("store.toml --time-limit 1s --rate 30", &keys);
    let profile = if way == "forgets-directory" { "posix" } else { "ext4" };
    let ended = temblor.violate_in_time(&format!("run store.toml --plan plan.json --disk {profile}"));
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
