//! Wrong clocks: daemons see them, however they are built and started, and nobody else does.
//!
//! No case depends on time. A node is ready once its daemon has read the true clock, and a run goes on until an action has found
//! the expected lines in the daemon's output.

use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::command::Temblor;
use crate::described::{describe, store};
use crate::own_node::build;
use crate::runner::{Need, Trial};

const HOUR_US: i64 = 3_600_000_000;
const LONG_US: u64 = 60_000_000;

/// A test: the sentence that it proves, the program that it takes, and what it does.
type Case = (&'static str, &'static str, fn());

const CASES: [Case; 9] = [
    ("a static Go program behind a script sees jumps add up and end, and the adapter sees none", "go", jumps),
    ("a static Go program sees a drift", "go", drift),
    ("a static Go program sees a strobe", "go", strobe),
    ("timed waits, raw calls and new programs follow a clock that is ahead", "cc", || waits("ahead", HOUR_US)),
    ("timed waits, raw calls and new programs follow a clock that is behind", "cc", || waits("behind", -HOUR_US)),
    ("a clock outlives a restart, and its machine can be paused", "date", restart),
    ("a clock that nobody reads has no effect", "sleep", unread),
    ("a program of 32 bits keeps running, and the evidence counts it", "cc", unreached),
    ("a lease on the wall clock is caught, and one on the monotonic clock passes", "python3", leases),
];

pub(crate) fn trials() -> Vec<Trial> {
    let trial = |(name, program, case): Case| {
        Trial::needing(&[Need::PYTHON, Need::Machines, Need::Clocks, Need::Program(program)], name, case)
            .and(name.contains("32 bits").then_some(Need::Programs32))
    };
    CASES.map(trial).into()
}

/// Runs a daemon, which is this script, under these faults, until a shell's test holds for its output in the file `out`.
/// `$0` is the test's folder.
fn observe(temblor: &Temblor, script: &str, faults: &[Value], until: &str) -> Vec<String> {
    let adapter = "cd $0; until [ -s out ]; do sleep 0.02; done; \
                   (until [ -e seen ]; do sleep 0.02; done; date +%s > adapter) & exec ./store.py lin-kv none";
    let action = format!(
        "cd $0; until {until}; do sleep 0.02; done; touch seen; until [ -s adapter ]; do sleep 0.02; done; date +%s"
    );
    let lines = [
        format!("adapter.command = {}", json!(["sh", "-c", adapter, "{here}"])),
        format!(
            "process = [{{ name = 'd', command = {} }}]",
            json!(["sh", "-c", format!("exec >> $0/out 2>&1; {script}"), "{here}"])
        ),
        format!("action = [{{ name = 'observe', command = {} }}]", json!(["sh", "-c", action, "{here}"])),
        "model.crashes = 'recover'\nmodel.faulty = 'all'\nadapter.ready = '60s'".to_owned(),
    ];
    describe(temblor, &lines.join("\n"));
    let drawn = temblor.run("plan store.toml --nemesis none --time-limit 600ms --seed 1").expect(0);
    let mut plan: Value = serde_json::from_str(&drawn.out).unwrap();
    plan["scenes"] = json!([0, 200_000, 400_000].map(|at_us| json!({ "at_us": at_us, "wait_us": LONG_US })));
    let observe = json!({ "action": { "name": "observe", "node": "n1" } });
    let observe = json!({ "id": 99, "when": { "at_us": 300_000 }, "for_us": LONG_US, "fault": observe });
    plan["faults"] = faults.iter().cloned().chain([observe]).collect();
    temblor.write("plan.json", plan.to_string());
    temblor.run_in_time("run store.toml --plan plan.json", 0);
    temblor.nothing_is_left();
    let out = temblor.read("out");
    assert_eq!(completion(temblor, 99)["type"], "ok", "the daemon wrote:\n{out}");
    out.lines().map(str::to_owned).collect()
}

/// A fault on n1 that lasts until the heal, or for this time.
fn fault(id: u32, name: &str, mut numbers: Value, for_us: Option<u64>) -> Value {
    numbers["node"] = json!("n1");
    let mut fault = json!({ "id": id, "when": { "at_us": 10_000 * id }, "fault": { name: numbers } });
    fault.as_object_mut().unwrap().extend(for_us.map(|for_us| ("for_us".to_owned(), json!(for_us))));
    fault
}

fn jump(id: u32, offset_us: i64, for_us: Option<u64>) -> Value {
    fault(id, "clock-jump", json!({ "offset_us": offset_us }), for_us)
}

/// The op that ends a fault.
fn completion(temblor: &Temblor, id: u32) -> Value {
    let history = temblor.json_lines("results/latest/history.jsonl");
    history.into_iter().rfind(|op| op["process"] == "nemesis" && op["value"]["id"] == id).expect("the fault began")
}

fn registers() -> Temblor {
    store("lin-kv", "linearizable", "none")
}

/// By how many hours a time in seconds is ahead of the true clock.
fn hours_ahead(seconds: &str) -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64();
    ((seconds.trim().parse::<f64>().unwrap() - now) / 3_600.0).round() as i64
}

fn with_go_program() -> Temblor {
    // The first build fills the cache for the others.
    let temblor = registers();
    temblor.write("offsets.go", include_str!("offsets.go"));
    let _turn = crate::command::lock("go");
    build(temblor.folder(), &["go", "build", "-o", "offsets", "offsets.go"]);
    temblor
}

fn jumps() {
    let temblor = with_go_program();
    let faults = [jump(1, 7 * HOUR_US, Some(1_000)), jump(2, 3 * HOUR_US, None), jump(3, -HOUR_US, None)];
    // env tries the first folder in vain.
    let seen = observe(&temblor, "env PATH=/absent:$0 offsets; exit", &faults, "grep -qx 120 out");
    assert_eq!(seen[0], "0");
    let evidence = completion(&temblor, 3);
    assert_eq!((&evidence["type"], &evidence["value"]["offset_us"]), (&json!("ok"), &json!(-HOUR_US)));
    assert!(evidence["value"]["reads"].as_u64() > Some(0), "{evidence}");
    assert_eq!(hours_ahead(&temblor.read("adapter")), 0);
    assert_eq!(hours_ahead(completion(&temblor, 99)["value"]["output"].as_str().unwrap()), 0);
}

fn drift() {
    let temblor = with_go_program();
    let faults = [fault(1, "clock-drift", json!({ "rate_ppm": 1_000_000_000 }), None)];
    let seen = observe(&temblor, "exec $0/offsets", &faults, "[ $(wc -l < out) -ge 4 ]");
    let minutes: Vec<i64> = seen.iter().map(|line| line.parse().unwrap()).collect();
    assert!(minutes[..4].is_sorted(), "{minutes:?}");
    let reached_us = completion(&temblor, 1)["value"]["offset_us"].as_i64().unwrap();
    assert!(reached_us >= (minutes[3] - 1) * 60_000_000, "{reached_us}, {minutes:?}");
}

fn strobe() {
    let temblor = with_go_program();
    let faults = [fault(1, "clock-strobe", json!({ "offset_us": -HOUR_US, "period_us": 5_000 }), None)];
    let seen = observe(&temblor, "exec $0/offsets", &faults, "[ $(wc -l < out) -ge 5 ]");
    assert_eq!(seen[..5], ["0", "-60", "0", "-60", "0"]);
}

fn waits(direction: &str, offset_us: i64) {
    let temblor = registers();
    temblor.write("waits.c", include_str!("waits.c"));
    build(temblor.folder(), &["cc", "-pthread", "-o", "waits", "waits.c"]);
    let seen =
        observe(&temblor, &format!("exec $0/waits {direction}"), &[jump(1, offset_us, None)], "grep -qx done out");
    let expected = "up clock_gettime gettimeofday time condition sleep timer monotonic-timer woken spawned last done";
    assert_eq!(seen.join(" "), expected);
}

fn restart() {
    let temblor = registers();
    let mut pause = fault(3, "pause", json!({}), Some(10_000));
    pause["when"] = json!({ "at_us": 210_000 });
    let faults = [jump(1, HOUR_US, None), fault(2, "restart", json!({}), None), pause];
    let seen = observe(&temblor, "date +%s; exec sleep 600", &faults, "[ $(wc -l < out) = 2 ]");
    assert_eq!(seen.iter().map(|line| hours_ahead(line)).collect::<Vec<_>>(), [0, 1]);
    assert_eq!(completion(&temblor, 3)["type"], "ok");
}

fn unread() {
    let temblor = registers();
    observe(&temblor, "echo up; exec sleep 600", &[jump(1, HOUR_US, None)], "true");
    let evidence = completion(&temblor, 1);
    assert_eq!((&evidence["type"], &evidence["value"]["reads"]), (&json!("info"), &json!(0)));
}

fn unreached() {
    let temblor = registers();
    temblor.write("exit.s", ".globl _start\n_start: mov $1, %eax; mov $0, %ebx; int $0x80\n");
    temblor.shell("cc -m32 -nostdlib -static -o exit exit.s").expect(0);
    let seen = observe(&temblor, "$0/exit; echo $?; exec sleep 600", &[jump(1, HOUR_US, None)], "true");
    assert_eq!(seen, ["0"]);
    assert_eq!(completion(&temblor, 1)["value"]["programs_on_true_clock"], 1);
}

/// This store has no daemon, so its adapter gets the machine's clock.
fn leases() {
    let [wall, monotonic] = ["none", "monotonic"].map(|flaw| store("lock", "mutual-exclusion", flaw));
    // Each jump ends the leases of that moment.
    let jump_at = |id: u32| {
        let mut fault = jump(id, HOUR_US, None);
        fault["when"]["at_us"] = json!(id * 250_000);
        fault
    };
    for temblor in [&wall, &monotonic] {
        describe(temblor, "survives = ['clock']");
        temblor.write_plan(
            "store.toml --time-limit 2s --rate 200",
            &json!({ "faults": Vec::from_iter((1..=6).map(jump_at)) }),
        );
    }
    assert!(wall.violate_in_time("run store.toml --plan plan.json").out_has("VIOLATION of mutual-exclusion"));
    monotonic.run_in_time("run store.toml --plan plan.json", 0);
}
