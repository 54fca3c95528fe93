//! The exact output of a campaign for CI services, and the reasons for an inconclusive result.

use std::path::Path;

use expect_test::expect;
use serde_json::{Value, json};
use temblor_checkers::reason::NEVER_STARTED;

use crate::campaign::records::migration;
use crate::campaign::records::outline::Outline;
use crate::campaign::records::record::{Line, TriageLine};
use crate::campaign::reports::junit;
use crate::campaign::reports::page::page;
use crate::campaign::reports::report;
use crate::campaign::reports::services::{annotations, section, step_summary};
use crate::campaign::reports::summary::Summary;
use crate::campaign::settings::definition::Definition;
use crate::campaign::settings::shard::Shard;

const FILE: &str = "runs = 2\n[[scenario]]\nname = \"shop\"\nalgorithms = [\"fifo\"]\nfaults = [\"none\", \"kill\"]\nexecutors = [\"sim\"]\n";

const RECORDING: &str = "a recording without faults";
const TOO_LATE: &str = "clients sent no requests after the first fault";
const WHY: &str = "nodes answered 1 of 99 requests";

/// Two runs; the second one came to this mark. A canary that was `found` or missed.
fn summary(mark: &str, found: bool) -> Summary {
    summary_with(mark, found, None)
}

/// Like [`summary`], with a further line in the journal.
fn summary_with(mark: &str, found: bool, further: Option<Value>) -> Summary {
    let Ok(definition) = Definition::new("trial", FILE, Path::new(".")) else { panic!("the file is sound") };
    let run = |k: u64, under: &str, mark: &str| {
        let failure = json!({ "property": "fifo-order", "shape": "gap", "sentence": "n1 delivered m2 | <b>, 100% early:\nnever m1" });
        let failure = (mark == "violation").then_some(failure);
        let folder = failure.as_ref().map(|_| format!("runs/{k:06}"));
        // A campaign that began in another folder had another name for a description.
        let system = if k == 0 { "../fifo" } else { "fifo" };
        json!({ "line": "run", "k": k, "scenario": "shop", "system": system, "under": under, "nodes": 5, "executor": "sim",
            "workload": "broadcast", "seed": 7 + k, "plan": "00", "mark": mark, "why": WHY, "failure": failure, "ops": 9,
            "exercised": { "fifo-order": 3 }, "bites": {}, "folder": folder, "took_ms": 4, "at_ms": 5 })
    };
    let lines = [
        json!({ "line": "canary", "executor": "sim", "bug": "skips-gap", "property": "fifo-order", "found": found }),
        run(0, "none", "held"),
        run(1, "kill", mark),
    ];
    let entries = lines.into_iter().chain(further).map(stored).collect();
    Summary::new(&Outline::of(&definition), 7, &entries, &[Shard { number: 1, of: 1 }])
}

/// A line of a journal of any release.
fn stored(line: Value) -> Line {
    migration::line(line.to_string().as_bytes()).expect("a line")
}

#[test]
fn a_canary_that_is_not_found_makes_a_clean_campaign_inconclusive() {
    assert_eq!(summary("held", true).exit, 0);
    let blind = summary("held", false);
    assert_eq!((blind.exit, blind.outcome.as_str()), (3, "inconclusive"));
    assert_eq!(blind.reasons, ["temblor missed the planted bug skips-gap in sim"]);
    // Nothing hides a violation, not even a missed canary.
    assert_eq!(summary("violation", false).exit, 1);
}

#[test]
fn what_was_untested_is_not_green_and_says_why() {
    let idle = summary("idle", true);
    let folder = Path::new("c");
    expect![[r#"
        INCONCLUSIVE: 2 of 2 runs: 1 OK, 1 untested; untested: shop: fifo under kill
        (nodes answered 1 of 99 requests). Seed 7.

                    none      kill
        shop: fifo  no run    untested
        ../fifo     held
    "#]]
    .assert_eq(&report::text(&idle, folder));
    assert_eq!(idle.exit, 3);
    for shown in [report::failures(&idle, folder), junit::junit(&idle, folder), page(&idle, folder)] {
        assert!(shown.contains(WHY), "{shown}");
    }
    assert!(junit::junit(&idle, folder).contains("<error message=\"untested: "));
}

#[test]
fn each_cell_says_what_it_reached_and_the_campaign_what_it_never_did() {
    let Ok(definition) = Definition::new("trial", FILE, Path::new(".")) else { panic!("the file is sound") };
    let run = |(k, under, snapshots): (u64, &str, Option<u64>)| {
        let reached = snapshots.map(|count| {
            json!({ "elections": 2, "restarts": 1, "skipped_faults": count, "actions": { "<compact>": 0 }, "events": { "snapshot": count } })
        });
        let line = json!({ "line": "run", "k": k, "scenario": "shop", "system": "fifo", "under": under, "nodes": 5, "executor": "sim",
            "workload": "", "seed": k, "plan": "", "mark": "held", "why": "", "ops": 9, "exercised": {}, "bites": {},
            "reached": reached, "took_ms": 4, "at_ms": 5 });
        serde_json::from_value(line).expect("a line")
    };
    // The first run is from a release that recorded none of this.
    let lines: [Line; 4] =
        [(0, "none", None), (1, "kill", Some(3)), (2, "none", Some(0)), (3, "kill", Some(1))].map(run);
    let summary = Summary::new(
        &Outline { runs: Some(4), ..Outline::of(&definition) },
        7,
        &lines.iter().cloned().collect(),
        &[Shard { number: 1, of: 1 }],
    );
    expect![[r#"
        OK: 4 of 4 runs: 4 OK. Seed 7.

                    none    kill
        shop: fifo  ok 2/2  ok 2/2

        reached:
          shop: fifo under none: 2 elections, 1 restart; actions: <compact> 0; events:
            snapshot 0
          shop: fifo under kill: 4 elections, 2 restarts; actions: <compact> 0;
            events: snapshot 4; 4 planned faults skipped
        never reached by fifo: action <compact>
    "#]]
    .assert_eq(&report::text(&summary, Path::new("c")));
    assert!(page(&summary, Path::new("c")).contains("Never reached by fifo: action &lt;compact&gt;."));
}

#[test]
fn github_is_told_in_its_commands() {
    expect![[r#"
        ::error title=fifo violated fifo-order (new)::n1 delivered m2 | <b>, 100%25 early:%0Anever m1%0Afifo violated fifo-order (gap), in 1 run of shop%0Atemblor explain c/runs/000001
    "#]].assert_eq(&annotations(&summary("violation", true), Path::new("c")));
    expect![[r#"
        ::warning title=temblor::INCONCLUSIVE: 2 of 2 runs: 2 OK; temblor missed the planted bug skips-gap in sim. Seed 7.
    "#]].assert_eq(&annotations(&summary("held", false), Path::new("c")));
    expect![[r#"
        ## temblor: trial

        VIOLATION: 1 new failure; 1 of 2 runs had a violation. Seed 7.

        | | none | kill |
        |---|---|---|
        | shop: fifo | no run | 1 of 1 failed |
        | ../fifo | ok |  |

        ## 1. One
    "#]]
    .assert_eq(&step_summary(&summary("violation", true), "# Failures of trial\n\n## 1. One\n"));
}

#[test]
fn gitlab_is_told_in_a_section() {
    let summary = summary("violation", true);
    expect![[r#"
        temblor: VIOLATION: 1 new failure; 1 of 2 runs had a violation. Seed 7.
        VIOLATION: 1 new failure; 1 of 2 runs had a violation. Seed 7.

                    none           kill
        shop: fifo  no run         1 of 1 failed
        ../fifo     ok

        new: n1 delivered m2 | <b>, 100% early: never m1
          fifo violated fifo-order (gap), in 1 run of shop
          temblor explain results/c/runs/000001
          temblor shrink results/c/runs/000001
    "#]]
    .assert_eq(&section(&summary, &report::text(&summary, Path::new("results/c"))));
}

#[test]
fn junit_has_a_case_for_each_scenario_and_failure() {
    expect![[r#"
        <?xml version="1.0" encoding="UTF-8"?>
        <testsuites name="temblor" tests="5" failures="1" errors="1" skipped="0" time="0.008">
          <testsuite name="trial" tests="5" failures="1" errors="1" skipped="0" time="0.008">
            <testcase classname="shop: fifo" name="none">
              <error message="no run">no run</error>
            </testcase>
            <testcase classname="../fifo" name="none"/>
            <testcase classname="shop: fifo" name="fifo-order (gap)">
              <failure message="new: n1 delivered m2 | &lt;b&gt;, 100% early:">new: n1 delivered m2 | &lt;b&gt;, 100% early:
        never m1
        fifo violated fifo-order (gap), in 1 run of shop
        seed 8, run 1
        temblor explain c/runs/000001
        temblor replay c/runs/000001
        temblor shrink c/runs/000001</failure>
            </testcase>
            <testcase classname="campaign" name="canary in sim"/>
            <testcase classname="campaign" name="as a whole"/>
            <system-out>VIOLATION: 1 new failure; 1 of 2 runs had a violation. Seed 7.</system-out>
          </testsuite>
        </testsuites>
    "#]].assert_eq(&junit::junit(&summary("violation", true), Path::new("c")));
}

#[test]
fn one_bug_may_show_under_several_workloads_but_not_in_several_programs() {
    use crate::campaign::records::identity::is_same_system;
    assert!(
        is_same_system("etcd (lock)", "etcd (watch)") && is_same_system("a.toml (orders, new)", "a.toml (bank, new)")
    );
    assert!(!is_same_system("etcd (lock, old)", "etcd (lock, new)") && !is_same_system("raft (old)", "raft (new)"));
}

#[test]
fn a_panic_that_interrupts_another_line_has_the_same_cause() {
    let message = |log| crate::store::error_line::last(log).unwrap().message;
    assert_eq!(message("serving a writepanic: no index"), message("panic: no index"));
}

/// A campaign whose runs have these marks and reasons. They alternate between its two cells.
fn of_runs(runs: &[(&str, &str)]) -> Summary {
    let Ok(definition) = Definition::new("trial", FILE, Path::new(".")) else { panic!("the file is sound") };
    let lines = runs.iter().enumerate().map(|(k, (mark, why))| {
        let under = ["none", "kill"][k % 2];
        let line = json!({ "line": "run", "k": k, "scenario": "shop", "system": "fifo", "under": under, "nodes": 5,
            "executor": "sim", "workload": "", "seed": k, "plan": "", "mark": mark, "why": why, "ops": 9,
            "exercised": {}, "bites": {}, "took_ms": 4, "at_ms": 5 });
        stored(line)
    });
    let outline = Outline { runs: None, ..Outline::of(&definition) };
    Summary::new(&outline, 7, &lines.collect(), &[Shard { number: 1, of: 1 }])
}

#[test]
fn a_campaign_without_a_tested_run_has_nothing_to_judge() {
    assert!(report::closing(&of_runs(&[])).starts_with("NOTHING TO JUDGE: 0"));
    let idle = of_runs(&[("idle", WHY); 4]);
    assert!(report::closing(&idle).starts_with("NOTHING TO JUDGE: 4 runs"));
    assert_eq!(idle.matrix[0].result(), "untested 2/2");
}

#[test]
fn an_error_fails_a_campaign_but_hides_no_violation() {
    for (mark, exit, outcome, word) in [("held", 5, "failed", "FAILED"), ("violation", 1, "violation", "VIOLATION")] {
        let mut summary = summary(mark, true);
        summary.add_error();
        assert_eq!((summary.exit, summary.outcome.as_str()), (exit, outcome));
        assert!(report::closing(&summary).starts_with(word));
    }
}

#[test]
fn no_cell_is_ok_in_a_campaign_without_a_verdict() {
    for (why, exit, closing) in [(WHY, 3, "INCONCLUSIVE: "), (NEVER_STARTED, 4, "NOTHING TO JUDGE: ")] {
        let summary = of_runs(&[("held", ""), ("undecided", why)]);
        assert_eq!(summary.exit, exit);
        for text in [report::text(&summary, Path::new("c")), step_summary(&summary, "")] {
            assert!(text.contains(closing) && !text.contains(" ok"), "{text}");
        }
    }
}

#[test]
fn a_recording_is_not_untested() {
    let (recording, held) = (("idle", RECORDING), ("held", ""));
    let clean = of_runs(&[recording, held, held]);
    assert_eq!(report::closing(&clean), "OK: 3 runs: 2 OK, 1 recorded without faults. Seed 7.");
    assert_eq!(clean.matrix[0].result(), "ok");
    let short = of_runs(&[recording; 2]);
    assert_eq!(short.exit, 4);
    assert!(!report::text(&short, Path::new("c")).contains("hardly"));
}

#[test]
fn more_time_is_only_advised_where_it_can_help() {
    let advises = |why| report::closing(&of_runs(&[("idle", why); 2])).contains("longer");
    assert_eq!([RECORDING, TOO_LATE, NEVER_STARTED, WHY].map(advises), [true, true, false, false]);
}

#[test]
fn shrinking_is_only_advised_where_it_can_help() {
    for (note, flags) in [
        ("not replayed yet; not shrunk yet", Some("")),
        ("shrunk to 2 operations and 1 fault; shrinking stopped early", Some("")),
        ("not shrunk automatically, because node.py has no virtual clock", Some(" --executor processes")),
        ("shrunk to 2 operations and 1 fault", None),
        ("no smaller plan failed", None),
        ("not reproduced in 7 replays on real processes; so it was not shrunk", None),
    ] {
        let triage =
            json!({ "line": "triage", "k": 1, "shape": "gap", "size": [2, 1], "sentence": "", "unshrunk": note });
        let summary = summary_with("violation", true, Some(triage));
        let commands = report::commands(&summary, &summary.failures[0], Path::new("c"));
        let advised = commands.iter().find_map(|command| command.strip_prefix("temblor shrink c/runs/000001"));
        assert_eq!(advised, flags, "{note}");
    }
}

#[test]
fn unfinished_work_is_not_blamed_on_time_even_in_an_old_journal() {
    let unshrunk = "there was no time to try it again; there was no time to shrink it".to_owned();
    let stored = json!(TriageLine { unshrunk, ..TriageLine::default() });
    let read: TriageLine = serde_json::from_value(stored).expect("a line");
    assert_eq!(read.unshrunk, "not replayed yet; not shrunk yet");
}
