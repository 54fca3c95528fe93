//! When faults are in force: the timeline against a naive twin, and the verdicts that depend on the end of a pause.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};
use temblor_checkers::check::check;
use temblor_checkers::faults::evidence::{self, CrashEvidence};
use temblor_checkers::faults::{FaultChange, FaultKind, FaultOp, FaultTimeline};
use temblor_checkers::options::Options;
use temblor_checkers::reader::Reader;
use temblor_checkers::verdict::{Judgement, Verdict};

/// A history from lines like `invoke pause 1 n1`, `exit n1` or `ok test`, one each second.
fn history(lines: &[&str]) -> Vec<Value> {
    let header = json!({
        "format": 1, "system": "store", "nodes": ["n1", "n2"], "crashes": "recover", "faulty_max": 1, "ok": "taken",
        "promises": { "tests-pass": "always" },
    });
    let test = json!({ "node": "n1", "name": "suite", "when": "during", "judges": true, "status": "code 1" });

    let mut ops = Vec::new();
    for (index, line) in ["info run", "start n1 1", "start n2 1"].iter().chain(lines).enumerate() {
        let (process, kind, f, value) = match Vec::from_iter(line.split(' '))[..] {
            [kind, "run"] => (json!("nemesis"), kind, "run", header.clone()),
            [kind, "test"] => (json!(1), kind, "test", test.clone()),
            [kind, "load"] => {
                (json!(2), kind, "test", json!({ "node": "n2", "name": "load", "when": "during", "judges": false }))
            }
            ["exit", node] => (json!(node), "info", "exit", json!({ "status": "signal 9" })),
            ["start", node, incarnation] => {
                (json!(node), "info", "start", json!({ "incarnation": incarnation.parse::<u32>().unwrap() }))
            }
            [kind, "left-out", id, _] => {
                (json!("nemesis"), kind, "partition", json!({ "id": id.parse::<u64>().unwrap(), "shape": "for-good" }))
            }
            [kind, f, id, node] => {
                (json!("nemesis"), kind, f, json!({ "id": id.parse::<u64>().unwrap(), "node": node }))
            }
            [kind, f] => (json!("nemesis"), kind, f, json!({})),
            _ => panic!("{line}"),
        };
        let time = index * 1_000_000_000;
        ops.push(json!({ "index": index, "time": time, "process": process, "type": kind, "f": f, "value": value }));
    }
    ops
}

fn text(ops: &[Value]) -> String {
    ops.iter().map(|op| format!("{op}\n")).collect()
}

/// The line at which each fault ends, by the line at which it begins.
fn ends(ops: &[Value]) -> BTreeMap<usize, Option<usize>> {
    let text = text(ops);
    let mut reader = Reader::new(text.as_bytes());
    let mut timeline = FaultTimeline::default();
    let mut ends = BTreeMap::new();
    while let Some(op) = reader.next().unwrap() {
        for change in timeline.observe(&op, reader.names()) {
            if let FaultChange::Ended(fault, _) | FaultChange::NotApplied(fault) = change {
                assert_eq!(ends.insert(fault.began.index as usize, Some(op.index as usize)), None);
            }
        }
    }
    ends.extend(timeline.in_force().map(|fault| (fault.began.index as usize, None)));
    ends
}

/// The twin: searches the raw lines after each `invoke` for the first one that ends it.
fn naive_end(ops: &[Value], began: usize) -> Option<usize> {
    let fault = &ops[began];
    let first = (began + 1..ops.len()).find(|&at| {
        let op = &ops[at];
        let is_own = op["value"]["id"] == fault["value"]["id"];
        match (op["f"].as_str().unwrap(), op["type"].as_str().unwrap()) {
            ("exit", _) => fault["f"] == "pause" && op["process"] == fault["value"]["node"],
            ("return", _) => fault["value"]["shape"] == "for-good",
            ("heal", kind) => kind == "ok",
            ("pause", "ok" | "info") | ("resume", "invoke" | "fail") => false,
            _ => is_own,
        }
    })?;

    if ops[first]["f"] == "heal" && fault["value"]["shape"] == "for-good" {
        return (first..ops.len()).find(|at| ops[*at]["f"] == "return");
    }
    Some(first)
}

fn any_line() -> impl Strategy<Value = String> {
    let kind = select(&["invoke", "invoke", "ok", "info", "fail"][..]);
    let f = select(&["pause", "pause", "resume", "stutter", "kill", "left-out", "meteor"][..]);
    let fault = (kind, f, 1..4, 1..3).prop_map(|(kind, f, id, node)| format!("{kind} {f} {id} n{node}"));
    let other = select(&["exit n1", "exit n2", "ok heal", "info heal", "info return"][..]).prop_map(str::to_owned);
    prop_oneof![3 => fault, 1 => other]
}

proptest! {
    #[test]
    fn the_timeline_agrees_with_its_twin(lines in prop::collection::vec(any_line(), 0..30)) {
        let ops = history(&Vec::from_iter(lines.iter().map(String::as_str)));
        let faults = (0..ops.len()).filter(|at| ops[*at]["type"] == "invoke" && ops[*at]["f"] != "resume");
        prop_assert_eq!(ends(&ops), BTreeMap::from_iter(faults.map(|began| (began, naive_end(&ops, began)))));
    }
}

#[test]
fn a_start_ends_a_pause_only_in_place_of_a_missing_exit() {
    assert_eq!(ends(&history(&["invoke pause 1 n1", "start n1 2"]))[&3], Some(4));
    assert_eq!(ends(&history(&["exit n1", "invoke pause 1 n1", "start n1 2"]))[&4], None);
}

const KILL: &str = "invoke kill 2 n1, exit n1, ok kill 2 n1";
const RESUME: &str = "invoke resume 1 n1, ok resume 1 n1";

fn verdict(lines: &str) -> Verdict {
    let text = text(&history(&Vec::from_iter(lines.split(", ").chain(["ok heal", "ok drained"]))));
    check(|| Ok(text.as_bytes()), &Options::default()).unwrap()
}

#[test]
fn a_pause_earns_an_ok_only_while_it_lasts_and_only_if_it_stopped_its_node() {
    let cases = [
        (format!("invoke test, ok test, {KILL}, ok pause 1 n1, start n1 2"), Judgement::Valid),
        (format!("invoke test, ok test, {KILL}, info pause 1 n1, start n1 2"), Judgement::Unknown),
        (format!("invoke test, ok test, {KILL}, start n1 2"), Judgement::Unknown),
        (format!("{KILL}, ok pause 1 n1, start n1 2, invoke test, ok test"), Judgement::Unknown),
        (format!("invoke test, ok pause 1 n1, {RESUME}, ok test"), Judgement::Valid),
        (format!("invoke test, info pause 1 n1, {RESUME}, ok test"), Judgement::Unknown),
        (format!("{}, invoke test, ok test, ok pause 1 n1, {RESUME}", KILL.replace("n1", "n2")), Judgement::Valid),
    ];
    for (lines, expected) in cases {
        let verdict = verdict(&format!("invoke pause 1 n1, {lines}"));
        assert_eq!(tests_pass(&verdict), expected, "{lines}");
    }
}

#[test]
fn a_fault_without_a_completion_earns_no_ok() {
    for fault in ["left-out", "stutter", "pause-process"] {
        let verdict = verdict(&format!("{KILL}, start n1 2, invoke test, invoke {fault} 1 n1, ok test"));
        assert_eq!(tests_pass(&verdict), Judgement::Unknown, "{fault}");
    }
}

#[test]
fn a_check_has_to_end_after_a_fault_that_had_an_effect() {
    for (result, expected) in [("ok", Judgement::Valid), ("info", Judgement::Unknown)] {
        let pause = format!("invoke pause 1 n1, {result} pause 1 n1, {RESUME}");
        let verdict = verdict(&format!("{pause}, invoke test, ok test, invoke load, {KILL}, start n1 2, ok load"));
        assert_eq!(tests_pass(&verdict), expected);
    }
}

fn tests_pass(verdict: &Verdict) -> Judgement {
    verdict.properties.iter().find(|property| property.property == "tests-pass").unwrap().judgement
}

#[test]
fn a_test_that_fails_after_the_kill_of_a_paused_node_fails_after_both_faults() {
    let verdict = verdict(&format!("invoke pause 1 n1, {KILL}, ok pause 1 n1, start n1 2, invoke test, fail test"));
    let witness = verdict.properties.iter().find_map(|property| property.witnesses.first()).unwrap();
    assert!(witness.sentence.contains("after a fault"), "{}", witness.sentence);
    assert!(witness.steps.iter().all(|step| !step.fact.contains("in force")), "{witness:?}");
}

#[test]
fn a_mistyped_value_is_absent_and_leaves_the_others_readable() {
    let value = json!({ "id": 7, "node": 3, "cut": [["n1"], ["n1", "n2"]], "kills": "two", "starts": 2 });
    let op = FaultOp::read("meteor", &value);
    assert_eq!((op.kind(), op.id, op.all_links().count(), &op.node), (FaultKind::Other, Some(7), 1, &None));

    let crash: CrashEvidence = evidence::read(&value);
    assert_eq!((crash.kills, crash.starts), (None, Some(2)));
}
