//! The failures of earlier campaigns: still there, fixed, half fixed, or not tried again.

use std::fs;

use nix::sys::signal::Signal;
use temblor::internal::Regression;

use super::parsed;
use crate::command::{Ended, Temblor, until};

/// A failure of an earlier campaign: a message was delivered twice, in a plan with a partition.
fn duplicate(system: &str, bug: Option<&str>) -> String {
    let broadcast = |at_us: u64, message: u64| serde_json::json!({ "when": { "at_us": at_us }, "node": "n3", "broadcast": message });
    let partition = serde_json::json!({ "partition": { "mode": "drop", "cut": [["n1", "n3"]] } });
    let plan = serde_json::json!({ "format": 1, "algorithm": system, "workload": "broadcast", "seed": 7, "nodes": ["n1", "n3"],
        "length_us": 300_000, "operations": [broadcast(0, 1), broadcast(200_000, 2), broadcast(200_000, 3)],
        "faults": [{ "id": 10, "when": { "at_us": 0 }, "for_us": 50_000, "fault": partition }] });
    let mut regression = serde_json::json!({ "format": 1, "property": "no-duplication", "violation": "duplicate", "shape": "duplicate",
        "sentence": "an old sentence", "executor": "sim", "needs_faults": true, "plan": plan });
    if let Some(bug) = bug {
        regression["bug"] = bug.into();
    }
    regression.to_string()
}

#[apply(trial!)]
fn a_campaign_says_what_is_fixed_and_takes_no_new_bug_for_an_old_one() {
    let temblor = Temblor::new();
    let text = "runs = 2\ncanary = false\nshrink = 60\n[[scenario]]\nalgorithms = ['total-sequencer']\nfaults = ['none']\n\
                executors = ['sim']\n[[scenario]]\nalgorithms = ['total-sequencer']\nbug = 'orders-twice'\nfaults = ['none']\n\
                executors = ['sim']\n";
    temblor.write("night.toml", text);
    fs::create_dir(temblor.file("regressions")).unwrap();
    // This one needed the partition. What breaks the promise now does not.
    temblor.write("regressions/needed-faults.json", duplicate("total-sequencer", Some("orders-twice")));
    temblor.write("regressions/fixed.json", duplicate("total-sequencer", None));
    temblor.write("regressions/elsewhere.json", duplicate("eager", None));
    let ended = temblor.run("campaign night.toml --seed 1").expect(1);
    let out = ended.out.split_whitespace().collect::<Vec<_>>().join(" ");
    for said in [
        "total-sequencer with orders-twice violated no-duplication (duplicate), in 1 run",
        "unclear: total-sequencer with orders-twice: no-duplication (duplicate): its plan now fails without faults too",
        "fixed: total-sequencer: no-duplication (duplicate): its plan now passes in sim",
        "not run: 1 regression (not part of this campaign)",
        "VIOLATION: 1 new failure, 1 fixed, 1 not run, 1 unclear; 1 of 2 runs had a violation.",
    ] {
        assert!(out.contains(said), "{said}: {}", ended.out);
    }
    assert!(!out.contains("an old sentence") && !out.contains("known"), "{}", ended.out);
    for file in ["FAILURES.md", "index.html"] {
        assert!(temblor.read(&format!("results/latest/{file}")).contains("fixed: total-sequencer: "), "{file}");
    }
    // From now on it is known, and one.
    let verified = temblor.run("regressions verify --new-plans 2").expect(1);
    assert!(verified.out.contains("\n2 fixed, 1 still there, 1 unclear\n"), "{}", verified.out);
    let closed = temblor.run("regressions verify --close --new-plans 2").expect(1);
    assert!(closed.out.contains("\n2 fixed and closed, 1 still there, 1 unclear\n"), "{}", closed.out);
    assert!(temblor.run("regressions list").expect(0).err.starts_with("2 failures in "), "both are listed");
}

#[apply(trial!)]
fn a_bug_that_only_new_plans_show_is_not_closed() {
    let temblor = Temblor::new();
    let mut kept = parsed(&duplicate("retransmit", Some("no-deduplication")));
    kept["plan"]["operations"].as_array_mut().unwrap().remove(0);
    fs::create_dir(temblor.file("regressions")).unwrap();
    temblor.write("regressions/half.json", kept.to_string());
    // Its partition now meets no message, so the saved plan alone is no evidence.
    assert!(temblor.run("regressions verify --close --new-plans 0").expect(3).out_has("had no effect"));
    let verified = temblor.run("regressions verify --close").expect(1);
    assert!(temblor.file("regressions/half.json").exists());
    let command = verified.out.lines().find_map(|line| line.strip_prefix("  temblor ")).expect("a command");
    assert!(temblor.run(command).expect(1).out.contains("no-duplication"));
}

/// A failure of fifo that only real processes showed, in a run of this length.
fn real(length_us: u64) -> String {
    let plan = serde_json::json!({ "format": 1, "algorithm": "fifo", "workload": "broadcast", "seed": 7, "nodes": ["n1", "n2"],
        "length_us": length_us, "operations": [{ "when": { "at_us": 0 }, "node": "n1", "broadcast": 1 }] });
    let found = serde_json::json!({ "failed": 1, "of": 4 });
    serde_json::json!({ "format": 1, "property": "fifo-order", "violation": "gap", "shape": format!("gap {length_us}"),
        "sentence": "", "executor": "processes", "found": found, "plan": plan })
    .to_string()
}

#[apply(trial!)]
fn the_name_of_a_failure_stays_when_it_turns_out_to_need_its_faults() {
    let name = |shape: &str, needs_faults| {
        let mut kept: Regression = serde_json::from_str(&real(1)).unwrap();
        kept.shape = shape.to_owned();
        kept.needs_faults = needs_faults;
        kept.name()
    };
    assert_eq!(name("gap", false), name("gap: faults", true));
    assert_ne!(name("gap", false), name("gap", true), "the files of earlier releases keep their names");
}

/// One run of each combination, in virtual time.
const QUICK: &str = "canary = false\n[[scenario]]\nalgorithms = ['fifo']\nfaults = ['none', 'partition', 'kill']\n\
                     executors = ['sim']\n";

#[apply(trial!)]
fn earlier_failures_leave_time_for_the_runs_and_those_without_a_try_are_named() {
    let temblor = Temblor::new();
    temblor.write("short.toml", format!("time = '4s'\n{QUICK}"));
    fs::create_dir(temblor.file("regressions")).unwrap();
    temblor.write("regressions/a.json", real(9_000_000));
    // The shorter one is tried first, and outlasts the whole budget.
    temblor.write("regressions/b.json", real(5_000_000));
    let ended = temblor.run("campaign short.toml --seed 1").expect(3);
    assert!(ended.said().contains("not seen again: 0 of 1 run failed"), "{}", ended.err);
    let out = ended.out.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(out.contains("not tried again: fifo: fifo-order (gap): time ran out"), "{out}");
    assert!(out.contains("1 regression was not tried again") && !out.contains("never ran"), "{out}");
}

#[apply(trial!)]
fn a_new_failure_without_time_for_another_try_is_tried_by_the_next_campaign() {
    let temblor = Temblor::new();
    temblor.write("node.sh", super::EXITS);
    fs::set_permissions(temblor.file("node.sh"), std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    let text = "canary = false\ntime = '10ms'\n[[scenario]]\nalgorithms = ['eager']\nfaults = ['none']\nnodes = [2]\n\
                time-limit = '100ms'\nnode = { bin = './node.sh' }\n";
    temblor.write("night.toml", text);
    let said = |ended: Ended| ended.out.split_whitespace().collect::<Vec<_>>().join(" ");
    let short = said(temblor.run("campaign night.toml --seed 1 --jobs 1").expect(1));
    assert!(short.contains("in 1 run not replayed yet not shrunk automatically"), "{short}");
    let long = said(temblor.run("campaign night.toml --seed 1 --runs 1").expect(1));
    assert!(long.contains("in 1 run fails in 4 of 4 replays on real processes without any fault not shrunk"), "{long}");
}

#[apply(trial!)]
fn an_interrupt_ends_the_trial_of_earlier_failures_at_once() {
    let temblor = Temblor::new();
    temblor.write("quick.toml", QUICK);
    fs::create_dir(temblor.file("regressions")).unwrap();
    temblor.write("regressions/a.json", real(60_000_000));
    temblor.write("regressions/b.json", real(61_000_000));
    let running = temblor.start("campaign quick.toml --seed 1 --out here");
    until("the nodes run", || temblor.processes().len() > 3);
    running.signal(Signal::SIGINT);
    let begun = std::time::Instant::now();
    let ended = running.end().expect(3);
    assert!(begun.elapsed().as_secs() < 20, "{:?}", begun.elapsed());
    let out = ended.out.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(out.contains("2 regressions were not tried again; interrupted by SIGINT"), "{out}");
    temblor.nothing_is_left();
}

#[apply(trial!)]
fn a_regression_is_judged_by_what_its_run_required() {
    let temblor = Temblor::new();
    temblor.write("plan.json", include_str!("../../../workloads/separations/answer-first.json"));
    temblor.run("run fifo -x sim --plan plan.json --require causal-order").expect(1);
    temblor.run("regressions add results/latest").expect(0);
    temblor.run("regressions verify").expect(1);
    // Causal broadcast fixes it, in new plans too.
    let kept = fs::read_dir(temblor.file("regressions")).unwrap().next().unwrap().unwrap().path();
    fs::write(&kept, fs::read_to_string(&kept).unwrap().replace("\"fifo\"", "\"causal\"")).unwrap();
    temblor.run("regressions verify --new-plans 2").expect(0);
}

#[apply(trial!)]
fn a_regression_is_only_fixed_once_all_of_its_plans_pass() {
    let temblor = Temblor::new();
    let mut regression: Regression = serde_json::from_str(&duplicate("total-sequencer", Some("orders-twice"))).unwrap();
    regression.needs_faults = false;
    let name = regression.name();
    let other = format!("regressions/{name}.plans/other.json");
    fs::create_dir_all(temblor.file(&other).parent().unwrap()).unwrap();
    temblor.write(&other, regression.plan.to_json());
    regression.plan.operations.truncate(1);
    regression.plan.faults.clear();
    temblor.write(&format!("regressions/{name}.json"), serde_json::to_string(&regression).unwrap());
    let says = |words: &str, code: i32, text: &str| {
        let out = Vec::from_iter(temblor.run(words).expect(code).out.split_whitespace()).join(" ");
        assert!(out.contains(text), "{out}");
    };
    let verify = "regressions verify --close --new-plans 0";
    says(verify, 1, "still there: its first plan passes, but in other.json");

    temblor.write(&other, "{");
    says(verify, 3, "other.json, line 1");

    regression.plan.seed += 1;
    temblor.write(&other, regression.plan.to_json());
    says(verify, 0, "1 other saved plan passed too");
    assert_eq!(fs::read_dir(temblor.file("regressions")).unwrap().count(), 0);
}
