//! After an I/O error a node may exit. Every summary lists such exits, and `memory-safe` makes a memory error a violation even then.

use serde_json::{Value, json};

use super::recovery::failing;
use super::{assert_says, run, trial};
use crate::command::Temblor;
use crate::described::describe;
use crate::runner::Trial;

const SAFE: &str = "memory-safe = true";
const ASSERTION: &str = "Assertion failed: the log is closed twice";

/// How `errors.py` ends after an error, the exit code if the store is `memory-safe`, and what the run says.
const ENDS: [(&str, i32, &str); 9] = [
    ("segfaults", 1, "n1 crashed (code 139, SIGSEGV) after disk-full #1"),
    ("nil-panic", 1, "after disk-full #1: \"panic: runtime error: invalid memory address or nil pointer"),
    ("nil-in-handler", 1, "n1 has a memory error in the log of adapter after disk-full #1"),
    ("none-attribute", 1, "AttributeError: 'NoneType' object has no attribute"),
    ("asserts", 0, "1 crash (code 134, SIGABRT) after disk-full: Assertion failed"),
    ("bus-error", 0, "1 crash (code 135, SIGBUS) after disk-full"),
    ("mapped-panic", 0, "1 crash (code 2) after disk-full: panic: runtime error"),
    ("caught-earlier", 0, "1 exit (code 1) after disk-full"),
    ("exits", 0, "1 exit (code 1) after disk-full: failed to sync the log"),
];

/// A fault, what `relapse.py` does about its log, and whether its later crash is a violation.
const RELAPSES: [(&str, &str, bool); 7] = [
    ("read-error", "appends", true),
    ("disk-full", "appends", true),
    ("disk-full", "truncates", true),
    ("disk-full", "overwrites", true),
    ("disk-full", "ignores", false),
    ("disk-full", "abandons", false),
    ("fsync-error", "truncates", false),
];

pub(super) fn trials() -> Vec<Trial> {
    let ends =
        ENDS.map(|(way, code, text)| trial(format!("excuses: {way} after a full disk"), move || ends(way, code, text)));
    let others = [
        trial("excuses: with memory-safe = false a segfault is only listed", not_memory_safe),
        trial("excuses: a segfault after file damage is only listed", after_damage),
        trial("excuses: a search lists a failed assertion, with a run", || {
            listed("run store.toml --for 1h --fail-fast")
        }),
        trial("excuses: an exploration lists it too", || listed("explore store.toml")),
        trial("excuses: several runs list it once", several_runs),
    ];
    let relapses = RELAPSES.map(|(fault, way, is_violation)| {
        trial(format!("excuses: a node that {way} and serves after {fault} aborts"), move || {
            relapse(fault, way, is_violation)
        })
    });
    ends.into_iter().chain(others).chain(relapses).collect()
}

fn relapse(fault: &str, way: &str, is_violation: bool) {
    let temblor = Temblor::new();
    super::link(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/disks/relapse.py").as_ref(), &temblor.file("relapse.py"));
    let head =
        "format = 1\nabout = 'a log'\nnodes = 1\nrate = 100\nmodel.settle = '2s'\npromises.echo = ['echoes-exact']";
    let adapter = format!("adapter = {{ asks = ['echo'], command = ['{{here}}/relapse.py', '{way}', '{{here}}'] }}");
    temblor.write("store.toml", format!("{head}\n{adapter}"));

    let mut faults = vec![json!({ fault: { "node": "n1" } })];
    if fault == "read-error" {
        faults.push(json!({ "restart": { "node": "n1" } }));
    }

    // The only node stays down, so an excused crash leaves the run without a verdict.
    let ended = run(&temblor, &faults, if is_violation { 1 } else { 3 });
    let expected = if is_violation { "exited by itself (code 134" } else { "(code 134, SIGABRT) after" };
    assert_says(&ended, expected);
}

fn disk_full() -> [Value; 1] {
    [json!({ "disk-full": { "node": "n1" } })]
}

fn ends(way: &str, code: i32, text: &str) {
    let ended = run(&failing(way, SAFE), &disk_full(), code);
    assert_says(&ended, text);
    assert_eq!(ended.said().contains("Exits that a fault excused"), code == 0, "{}", ended.said());
}

fn not_memory_safe() {
    let temblor = failing("segfaults", "memory-safe = false");
    assert_says(&run(&temblor, &disk_full(), 0), "1 crash (code 139, SIGSEGV) after disk-full");
}

fn after_damage() {
    let temblor = failing("segfaults-at-damage", SAFE);
    // The only node stays down.
    let ended = run(&temblor, &[json!({ "bitflip": { "node": "n1", "at_ppm": 0 } })], 3);
    assert_says(&ended, "(code 139, SIGSEGV) after bitflip");
}

fn listed(command: &str) {
    let temblor = failing("asserts", SAFE);
    describe(&temblor, "survives = ['disk-full']");
    let running = temblor.start(&format!("{command} --nemesis disk-full --jobs 1 --seed 1 --out night"));
    let has_exit = |folder: &std::path::PathBuf| {
        std::fs::read_to_string(folder.join("runs.jsonl")).is_ok_and(|lines| lines.contains(ASSERTION))
    };
    let folders = || std::fs::read_dir(temblor.file("night")).into_iter().flatten().flatten().map(|entry| entry.path());
    crate::command::until("a run with the exit", || folders().any(|folder| has_exit(&folder)));
    running.signal(nix::sys::signal::Signal::SIGINT);
    let ended = running.end();
    assert_ne!(ended.code, Some(1), "{}", ended.said());
    assert_says(&ended, &format!("(code 134, SIGABRT) after disk-full: {ASSERTION}"));
    let summary: Value = serde_json::from_str(&temblor.read("night/latest/campaign.json")).unwrap();
    let folder = summary["matrix"][0]["reached"]["excused_exits"][0]["run"].as_str().unwrap();
    assert_says(&ended, folder);
    assert!(temblor.read(&format!("night/latest/{folder}/nodes/n1.stderr")).contains(ASSERTION));
    for report in ["index.html", "junit.xml", "FAILURES.md"] {
        assert!(temblor.read(&format!("night/latest/{report}")).contains("Assertion failed"), "{report}");
    }
}

fn several_runs() {
    let temblor = failing("asserts", SAFE);
    super::plan(&temblor, &disk_full());
    let ended = temblor.run_in_time("run store.toml --plan plan.json --runs 2", 0);
    assert_says(&ended, &format!("2 crashes (code 134, SIGABRT) after disk-full: {ASSERTION} run: results/"));
}
