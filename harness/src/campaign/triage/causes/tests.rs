use serde_json::json;

use super::*;
use crate::campaign::records::migration;
use crate::campaign::records::record::Line;
use crate::campaign::reports::report::news;
use crate::store::crashes::FIRST_START;

/// A run that failed: its number, the property, the properties that its smallest plan breaks, and what that needs.
type Row<'a> = (u64, &'a str, &'a [&'a str], &'a [&'a str]);

/// What a campaign says of these runs, after these regressions. Runs from 100 on were not shrunk, and failed again in
/// `k % 5` of 4 runs.
fn found(rows: &[Row<'_>], regressions: &[RegressionLine]) -> Vec<String> {
    let symptom = |property: &&str| json!({ "property": property, "shape": "missing" });
    let lines = rows.iter().flat_map(|(k, property, broken, needs)| {
        let symptoms: Vec<_> = broken.iter().map(symptom).collect();
        [
            json!({ "line": "run", "k": k, "system": "shop", "under": "all", "nodes": 3, "executor": "sim", "workload": "chat",
                "seed": k, "plan": "", "mark": "violation", "why": "", "ops": 1, "exercised": {}, "bites": {}, "took_ms": 1,
                "at_ms": 1, "failure": { "property": property, "shape": "missing", "sentence": "" } }),
            json!({ "line": "triage", "k": k, "reproduced": (*k < 100).then_some("sim"), "shape": "missing", "size": [1, 1],
                "sentence": "", "folder": null, "regression": format!("{property}-{}", needs.join("-")),
                "percent": if *k < 100 { 100 } else { k % 5 * 25 }, "symptoms": symptoms, "needs": needs }),
        ]
    });
    let entries: Entries = lines.map(stored).collect();
    let runs = Vec::from_iter(entries.lines().iter().filter_map(|line| match line {
        Line::Run(line) => Some(Runs { line, count: 1 }),
        _ => None,
    }));
    let outline = |failure: FailureSummary| {
        let news = news(&failure);
        format!("{news}: {} and {:?} in {:?}", failure.property, failure.also, failure.runs)
    };
    distinct_failures(&runs, &entries, regressions).failures.into_iter().map(outline).collect()
}

/// The failure of an earlier campaign, and what became of it.
fn earlier(today: &str, property: &str, shape: &str, needs: &[&str], is_small: bool) -> RegressionLine {
    let identity = json!({ "system": "shop", "symptom": { "property": property, "shape": shape }, "shows": [],
        "needs": needs, "is_small": is_small });
    let line = json!({ "name": property, "identity": identity, "today": today, "why": "" });
    serde_json::from_value(line).expect("a line")
}

/// A line of a journal of any release.
fn stored(line: serde_json::Value) -> Line {
    migration::line(line.to_string().as_bytes()).expect("a line")
}

fn each_once(runs: &[RunLine]) -> Vec<Runs<'_>> {
    runs.iter().map(|line| Runs { line, count: 1 }).collect()
}

#[test]
fn a_better_run_that_awaits_its_triage_leaves_the_failure_an_example() {
    let failure = json!({ "property": "linearizable", "shape": "unwritten", "sentence": "" });
    let run = |k: u64, took_ms: u64| {
        json!({ "line": "run", "k": k, "system": "shop", "under": "all", "nodes": 1, "executor": "processes", "workload": "lin-kv",
            "seed": k, "plan": "", "mark": "violation", "why": "", "ops": 1, "exercised": {}, "bites": {}, "took_ms": took_ms,
            "at_ms": 1, "failure": failure, "reached": { "restarts": 0, "skipped_faults": 0, "causes": [failure] } })
    };
    let triage = |k: u64| {
        json!({ "line": "triage", "k": k, "reproduced": null, "shape": "unwritten", "size": [1, 1], "sentence": "",
            "folder": null, "regression": "shop-linearizable", "percent": 0, "symptoms": [], "needs": [] })
    };
    let example_runs = |lines: &[serde_json::Value]| {
        let entries: Entries = lines.iter().cloned().map(stored).collect();
        Vec::from_iter(examples(&entries).iter().map(|example| example.run.number))
    };
    let lines = [run(0, 900), run(1, 500), triage(0), triage(1)];
    assert_eq!(example_runs(&lines[..3]), [0]);
    assert_eq!(example_runs(&lines), [1]);
}

#[test]
fn a_late_anomaly_is_listed_before_crashes_and_outages() {
    let rows: [Row<'_>; 3] = [
        (1, "survives", &["survives"], &[]),
        (2, "availability", &["availability"], &[]),
        (3, "linearizable", &["linearizable"], &[]),
    ];
    assert_eq!(
        found(&rows, &[]),
        ["new: linearizable and [] in [3]", "new: survives and [] in [1]", "new: availability and [] in [2]"]
    );
}

#[test]
fn crashes_differ_by_their_errors_and_list_their_items() {
    let rows = [
        ("leads", &["torn"][..], ""),
        ("joins", &["torn", "lost"], "; the first in its situation"),
        ("joins", &["torn"], ""),
    ];
    let (mut runs, mut lines) = (Vec::<RunLine>::new(), Vec::new());
    for (k, (situation, errors, unshrunk)) in (0..).zip(rows) {
        let cause = |error| json!({ "property": "survives", "shape": "exit", "sentence": error, "error": error });
        let causes = Vec::from_iter(errors.iter().map(cause));
        let run = json!({ "k": k, "system": "shop", "under": "all", "nodes": 3, "executor": "processes", "workload": "",
            "seed": k, "plan": "", "mark": "violation", "why": "", "ops": 1, "exercised": {}, "bites": {}, "took_ms": 1,
            "at_ms": 1, "failure": causes[0],
            "reached": { "causes": causes, "item": { "situation": situation, "text": format!("crash {k}") } } });
        runs.push(serde_json::from_value(run).expect("a run"));
        lines.push(stored(json!({ "line": "triage", "k": k, "shape": "exit; error: torn", "size": [0, 0],
            "sentence": "", "needs": [], "unshrunk": unshrunk })));
    }
    let known = [earlier("not-seen", "recovers", "never-ready; error: torn", &[], false)];
    let DistinctFailures { failures: all, items, .. } =
        distinct_failures(&each_once(&runs), &Entries::from_iter(lines), &known);
    assert_eq!(Vec::from_iter(all.iter().map(|of| (news(of), of.count))), [("new", 1), ("known", 3)]);
    assert_eq!(
        Vec::from_iter(items.iter().map(|of| of.in_words(1))),
        [
            "trigger (run 1): crash 1, when a node joins",
            "new trigger (run 1): crash 1, when a node joins; 1 more in FAILURES.md",
            "trigger (run 0): crash 0, when a node leads"
        ]
    );
}

#[test]
fn an_explored_crash_is_one_failure_and_its_example_is_not_the_first_start() {
    let runs = [(1, FIRST_START), (2, "never-ready")].map(|(k, shape)| {
        let cause = json!({ "property": "recovers", "shape": shape, "sentence": "", "error": "torn" });
        let run = json!({ "k": k, "system": "store", "under": "all", "nodes": 1, "executor": "processes", "workload": "",
            "seed": k, "plan": "", "mark": "violation", "why": "", "ops": k, "exercised": {}, "bites": {}, "took_ms": 1,
            "at_ms": 1, "failure": cause, "reached": { "causes": [cause], "explored": { "cause": shape } } });
        serde_json::from_value::<RunLine>(run).expect("a run")
    });
    let all = distinct_failures(&each_once(&runs), &Entries::default(), &[]).failures;
    assert_eq!(Vec::from_iter(all.into_iter().map(|of| of.runs)), [[2, 1]]);
}

#[test]
fn each_wording_of_a_failure_has_a_witness() {
    let sentences = [
        "a watch on n1 skipped revision 7, a delete",
        "a watch on n2 skipped 477 revisions",
        "a watch on n3 skipped revision 19, a delete",
        "a watch on n1 skipped 3 revisions",
    ];
    let runs = Vec::from_iter((0..).zip(sentences).map(|(k, sentence)| {
        let cause = json!({ "property": "watch-complete", "shape": "gap", "sentence": sentence });
        let run = json!({ "k": k, "system": "store", "under": "all", "nodes": 3, "executor": "processes", "workload": "",
            "seed": k, "plan": "", "mark": "violation", "why": "", "ops": 1, "exercised": {}, "bites": {}, "took_ms": 1,
            "at_ms": 1, "failure": cause, "reached": { "causes": [cause] } });
        serde_json::from_value::<RunLine>(run).expect("a run")
    }));
    let DistinctFailures { failures: all, wordings, .. } =
        distinct_failures(&each_once(&runs), &Entries::default(), &[]);
    assert_eq!(Vec::from_iter(all.iter().map(|failure| &failure.sentence)), [sentences[0]]);
    assert_eq!(wordings, [Wording { failure: 0, sentence: sentences[1].to_owned(), run: 1, count: 2 }]);

    // The run from which the example was shrunk is not another bug.
    let sentence = "a watch on n1 skipped revision 2, a put".to_owned();
    let shrunk =
        TriageLine { run_number: 0, shape: "gap".to_owned(), sentence: sentence.clone(), ..TriageLine::default() };
    let found = distinct_failures(&each_once(&runs[..1]), &Entries::from_iter([Line::Triage(shrunk)]), &[]);
    assert_eq!(found.failures[0].sentence, sentence);
    assert!(found.wordings.is_empty(), "{:?}", found.wordings);
}

/// The note on a failure whose example is run 0, with this many faults left. Each run is given by its classes of fault.
fn note_on(classes: &[&[&str]], faults: usize, state: &TriageState) -> String {
    let runs = Vec::from_iter((0..).zip(classes).map(|(k, classes)| {
        let cause = json!({ "property": "replicas-agree", "shape": "stuck", "sentence": "" });
        let hits = BTreeMap::from_iter(classes.iter().map(|class| (class, 1)));
        let run = json!({ "k": k, "system": "store", "under": "all", "nodes": 3, "executor": "processes", "workload": "",
            "seed": k, "plan": "", "mark": "violation", "why": "", "ops": 1, "exercised": {}, "bites": hits, "took_ms": 1,
            "at_ms": 1, "failure": cause, "reached": { "causes": [cause] } });
        serde_json::from_value::<RunLine>(run).expect("a run")
    }));
    let state = TriageState { is_replayed: true, ..state.clone() };
    let line =
        TriageLine { run_number: 0, shape: "stuck".to_owned(), size: (1, faults), state, ..TriageLine::default() };
    let entries = Entries::from_iter([Line::Triage(line)]);

    let found = distinct_failures(&each_once(&runs), &entries, &[]).failures;
    assert_eq!(found.len(), 1);
    found[0].unshrunk.clone()
}

#[test]
fn runs_that_failed_without_the_faults_of_the_example_are_named() {
    let runs: &[&[&str]] = &[&["io", "pause"], &["io"], &["partition"], &["pause", "link"]];
    let isolated = TriageState { is_isolated: true, ..TriageState::default() };
    let proven = TriageState { needed_faults: vec!["io".to_owned()], ..isolated.clone() };

    assert_eq!(note_on(runs, 1, &isolated), "; run 2 lacked one of its faults, and may show another bug");
    assert_eq!(note_on(runs, 1, &proven), "; run 2 and 1 more lacked one of its faults, and may show another bug");
    assert_eq!(note_on(&runs[..2], 1, &proven), "");

    // Such a failure may need no fault, and then every run can have it.
    assert_eq!(note_on(runs, 1, &TriageState::default()), "");
    assert_eq!(note_on(runs, 0, &isolated), "");
}

#[test]
fn one_bug_with_three_symptoms_is_one_failure() {
    let rows: &[Row<'_>] = &[
        (2, "fifo-order", &["fifo-order", "agreement", "validity"], &["messages"]),
        (3, "agreement", &["agreement"], &["messages"]),
        (4, "validity", &["validity"], &["messages", "crashes"]),
    ];
    assert_eq!(found(rows, &[]), [r#"new: fifo-order and ["agreement", "validity"] in [2, 3, 4]"#]);
}

#[test]
fn two_bugs_are_two_failures_though_they_break_the_same_promise() {
    let rows: &[Row<'_>] =
        &[(1, "agreement", &["agreement"], &["crashes"]), (2, "agreement", &["agreement"], &["messages"])];
    let known = earlier("fails", "agreement", "missing", &["crashes"], true);
    let both = ["new: agreement and [] in [2]", "known: agreement and [] in [1]"];
    assert_eq!(found(rows, &[known]), both);
}

#[test]
fn a_long_run_in_which_a_known_bug_breaks_another_of_its_promises_first_is_no_news() {
    let rows: &[Row<'_>] =
        &[(1, "total-order", &["total-order", "one-order"], &[]), (177, "one-order", &["one-order"], &["messages"])];
    let known = earlier("fails", "total-order", "missing", &[], true);
    assert_eq!(found(rows, &[known]), [r#"known: total-order and ["one-order"] in [1, 177]"#]);
}

#[test]
fn a_failure_without_faults_is_new_where_the_known_one_needs_them() {
    let rows: &[Row<'_>] =
        &[(136, "agreement", &["agreement"], &[]), (140, "agreement", &["agreement"], &["messages"])];
    let earlier = |today| earlier(today, "agreement", "missing", &["messages"], false);
    assert_eq!(
        found(rows, &[earlier("fails")]),
        ["new: agreement and [] in [136]", "known: agreement and [] in [140]"]
    );
    // What was fixed does not make news old.
    assert_eq!(found(rows, &[earlier("fixed")]), ["new: agreement and [] in [136, 140]"]);
    assert_eq!(found(&rows[1..], &[earlier("untried")]), ["known: agreement and [] in [140]"]);
    // Its old plan held, so nobody knows.
    assert_eq!(found(&rows[1..], &[earlier("not-seen")]), ["back again: agreement and [] in [140]"]);
}

#[test]
fn the_plan_that_fails_most_often_stands_for_a_failure() {
    let row = |k| (k, "linearizable", &["linearizable"][..], &["crashes"][..]);
    assert_eq!(found(&[101, 103, 104, 108].map(row), &[]), ["new: linearizable and [] in [104, 101, 103, 108]"]);
}

#[test]
fn a_failure_with_another_shape_and_other_needs_is_not_back_but_new() {
    let rows: &[Row<'_>] = &[(104, "reads-complete", &["reads-complete"], &["crashes"])];
    for (shape, needs, today, news) in [
        ("lost", &[][..], "not-seen", "new"),
        ("lost", &[], "untried", "new"),
        ("missing", &[], "not-seen", "back again"),
        ("lost", &["crashes"], "not-seen", "back again"),
    ] {
        let earlier = earlier(today, "reads-complete", shape, needs, false);
        let outline = format!("{news}: reads-complete and [] in [104]");
        assert_eq!(found(rows, &[earlier]), [outline], "{shape} {needs:?} {today}");
    }
}

#[test]
fn another_shape_of_a_violation_of_linearizability_is_no_new_failure() {
    let rows: &[Row<'_>] = &[(104, "linearizable", &["linearizable"], &["crashes"])];
    let earlier = earlier("not-seen", "linearizable", "no-order", &[], false);
    assert_eq!(found(rows, &[earlier]), ["back again: linearizable and [] in [104]"]);
}

#[test]
fn a_known_failure_does_not_hide_a_new_one_in_the_same_run() {
    let rows: &[Row<'_>] = &[(101, "no-duplication", &["agreement", "no-duplication"], &[])];
    let known = earlier("fails", "agreement", "missing", &[], false);
    assert_eq!(found(rows, &[known]), ["new: no-duplication and [] in [101]", "known: agreement and [] in []"]);
}

#[test]
fn failures_at_the_same_step_follow_each_other() {
    let steps = [&["rename"][..], &[], &["fsync"], &["unlink", "rename"], &["unlink"], &["fsync"]];
    let order = order_by_shared_step(&steps.map(BTreeSet::from_iter));
    assert_eq!(order, [(0, None), (3, Some(0)), (1, None), (2, None), (5, Some(3)), (4, None)]);
}
