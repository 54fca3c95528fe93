//! A replicated log in a run: from an adapter, from logs and from a script.

use serde_json::{Value, json};

use super::{HERE, assert_says, describe};
use crate::command::Temblor;
use crate::runner::{Need, Trial};

/// The modes of `replica.py`, each with its exit code and a part of the output.
const MODES: [(&str, i32, &str); 8] = [
    ("indexes", 0, "installed"),
    ("positions", 0, "OK: every"),
    ("bad-snapshot", 1, "different states at index 6"),
    ("rewritten", 1, "at the same position"),
    ("slow", 0, "0 refused, 0 unknown"),
    ("lost", 1, "VIOLATION of validity"),
    ("thread", 1, "AssertionError: bad index"),
    ("disconnected", 0, "a connection error is no violation"),
];
const QUIET: &str = "run my.toml --nemesis none --time-limit 0.3";
/// A daemon creates this file after its lines, so that a short run can't end before them.
const READY: &str = "ready = ['test', '-e', 'up']";

pub(super) fn trials() -> impl Iterator<Item = Trial> {
    MODES.into_iter().map(|(mode, code, text)| {
        Trial::needing(&[Need::PYTHON, Need::Machines], format!("replica: {mode}"), move || {
            let temblor = Temblor::new();
            let adapter = format!(
                "command = ['{HERE}/replica.py', '{{here}}', '{mode}'], asks = ['broadcast'], forbidden = ['<crashes>']"
            );
            let promises =
                "promises.broadcast = ['gap-free-order', 'stable-log', 'validity', 'agreement', 'no-duplication']";
            describe(&temblor, &format!("nodes = 2\nadapter = {{ {adapter} }}\n{promises}"));
            let operations: Vec<Value> = (1..=6)
                .map(|number| json!({ "when": { "at_us": number * 50_000 }, "node": "n1", "broadcast": number }))
                .collect();
            let seconds = if ["slow", "lost"].contains(&mode) { 8 } else { 1 };
            temblor.write_plan(
                &format!("my.toml --time-limit {seconds}"),
                &json!({ "operations": operations, "rules": [] }),
            );
            assert_says(&temblor.run_in_time("run my.toml --plan plan.json", code), text);
        })
    })
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn the_template_checks_a_daemon_and_explain_quotes_its_lines() {
    let temblor = Temblor::new();
    let lines = "echo became leader in term $1; echo installed a snapshot through index 4; echo applied $2 at index 5";
    temblor.write("node.sh", format!("{lines}; touch up; exec sleep 99"));
    temblor.run("new system my --replicated-log -- sh node.sh {number} {others.peers}").expect(0);
    temblor
        .write("my-test/my.toml", temblor.read("my-test/my.toml").replacen("about =", &format!("{READY}\nabout ="), 1));
    let ended = temblor.run_in_time("run my-test/my.toml --nodes 2 --nemesis none --time-limit 0.3 --settle 0.5", 1);
    assert_says(&ended, r#"different entries at index 5: "10.77.0.2:7000" and "10.77.0.1:7000""#);
    assert_says(&temblor.run("explain").expect(0), "nodes/n2.my.stdout.log:3 | applied 10.77.0.1:7000 at index 5");
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_script_reports_entries_and_snapshots() {
    let temblor = Temblor::new();
    describe(
        &temblor,
        "nodes = 2\nprocess = [{ name = 'p', command = ['sleep', '99'] }]\npromises.tests = ['gap-free-order']",
    );
    for (state, code) in [("x", 0), ("y", 1)] {
        let reports = [
            "n1 deliver index=0 entry=a",
            "n1 deliver index=2 entry=a state=x",
            "n2 deliver index=0 entry=a",
            "n2 program-start",
            &format!("n2 installed index=2 state={state}"),
        ];
        let script = reports.map(|report| format!("temblor ctl report {report}")).join(" && ");
        let ended = temblor.in_time(|| temblor.shell(&format!("temblor up my.toml --plain -- sh -c '{script}'")), code);
        assert_says(&ended, if code == 0 { "OK: every" } else { "different states at index 2" });
    }
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_leader_is_not_missed_without_a_start_or_a_match() {
    let temblor = Temblor::new();
    for (command, code) in [("'false'", 4), ("'sh', '-c', 'touch up; exec sleep 99'", 3)] {
        let keys = "ready = ['test', '-e', 'up']\npromises.logs = ['eventual-leadership']";
        describe(&temblor, &format!("{keys}\nprocess = [{{ name = 'p', command = [{command}], leader = ['leads'] }}]"));
        temblor.run_in_time(QUIET, code);
    }
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn only_a_settled_command_shortens_the_wait_for_logged_leaders() {
    let temblor = Temblor::new();
    let process = "name = 'p', command = ['sh', '-c', 'echo leads; touch up; exec sleep 99'], leader = ['leads']";
    let settled = "test = [{ name = 's', when = 'settled', command = ['true'] }, { name = 't', command = ['true'] }]";
    for (tests, settle_s) in [(settled, 60), ("", 3_u64)] {
        describe(
            &temblor,
            &format!(
                "nodes = 1\n{READY}\npromises.logs = ['eventual-leadership']\nprocess = [{{ {process} }}]\n{tests}"
            ),
        );
        temblor.run_in_time(&format!("{QUIET} --settle {settle_s}"), 0);
        let ops = temblor.json_lines("results/latest/history.jsonl");
        let end_ns = ops.last().unwrap()["time"].as_u64().unwrap();
        assert_eq!(end_ns > settle_s * 1_000_000_000, tests.is_empty());
    }
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn an_untested_run_fails_on_request() {
    let temblor = Temblor::new();
    let process =
        "name = 'p', command = ['sh', '-c', 'echo leads 1; touch up; exec sleep 99'], leader = ['leads <term>']";
    describe(
        &temblor,
        &format!("nodes = 1\n{READY}\npromises.logs = ['one-leader-per-term']\nprocess = [{{ {process} }}]"),
    );
    assert_says(&temblor.run_in_time(QUIET, 0), "untested: one-leader-per-term");
    temblor.run_in_time(&format!("{QUIET} --fail-untested"), 4);
}

#[apply(trial!)]
fn plans_aim_at_the_leader_and_the_snapshots_that_an_adapter_reports() {
    let temblor = Temblor::new();
    for (supports, promise, aims) in [
        ("", "agreement", [false, false]),
        ("", "one-leader-per-term", [true, false]),
        ("'leader', 'installed'", "agreement", [true, true]),
    ] {
        let adapter = format!("command = ['true'], asks = ['broadcast'], supports = [{supports}]");
        describe(&temblor, &format!("adapter = {{ {adapter} }}\npromises.broadcast = ['{promise}']"));
        let plans = temblor
            .shell("for seed in $(seq 40); do temblor plan my.toml --nemesis all --seed $seed; done")
            .expect(0)
            .out;
        assert_eq!(["\"leader\"", "\"installed\""].map(|word| plans.contains(word)), aims, "{supports} {promise}");
    }
}
