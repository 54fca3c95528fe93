//! What a test saw decides its verdict, and OK needs a fault that met it.

use serde_json::json;

use super::own_tests::{executions, idle, kill, plan, tests};
use super::{assert_says, describe, trial};
use crate::command::Temblor;
use crate::runner::Trial;

const QUIET: &str = "run store.toml --nemesis none --time-limit 100ms --seed 1";
const PLANNED: &str = "run store.toml --plan plan.json";
/// A server that says how often it has started.
const SERVER: &str = "import socket\nwith open('lives', 'a') as f: f.write('x'); life = f.tell()\n\
    s = socket.create_server(('', 80))\nwhile True:\n  with s.accept()[0] as c: c.send(b'%d' % life)";
const LIFE: &str = "bash -c 'cat </dev/tcp/{address}/80'";
const PASSED: &str = "<testcase name='a'/><testcase name='b'/>";

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("test verdicts: exit code and JUnit have to agree", junit_counts),
        trial("test verdicts: an expected failure excuses only itself", expected),
        trial("test verdicts: lines of the SDK are repaired, or leave the run open", sdk),
        trial("test verdicts: load shows its failures, and judges by the line that is offered", load),
        trial("test verdicts: a crash or a hang is a violation, and an endless workload passes", crashes),
        trial("test verdicts: OK needs contact", contact),
        trial("test verdicts: faults wait for a suite, and cover its length", long_suite),
        trial("test verdicts: commands clean up, and say when the system has settled", helpers),
        trial("test verdicts: Antithesis commands keep their files in the run", own_files),
        trial("test verdicts: only the same cause is a return", returns),
        trial("test verdicts: replays without a verdict are counted", replays_without_verdict),
    ]
}

fn junit(cases: &str) -> String {
    format!("echo \"<testsuite>{cases}</testsuite>\" >{{junit}}")
}

/// The server with these tests, and a plan that kills it once load has had contact, and goes on when it is back.
fn served(all: &[(&str, &str, &str)]) -> Temblor {
    let process = format!("process = [{{ name = 'd', command = ['python3', '-Sc', {SERVER:?}] }}]");
    let temblor = idle(&format!("{process}\nready = ['sh', '-c', {LIFE:?}]\n{}", tests(all)));
    let scenes = [0, 300_000].map(|at_us| json!({ "at_us": at_us, "wait_us": 30_000_000 }));
    temblor.write_plan("store.toml --time-limit 800ms", &json!({ "faults": [kill(100_000)], "scenes": scenes }));
    temblor
}

/// A script that asks the server until it has restarted.
fn outlasts() -> String {
    format!("until [ \"$({LIFE} 2>/dev/null)\" = 2 ]; do sleep 0.1; done")
}

fn junit_counts() {
    for (after, code, said) in [
        (junit("<testcase name='a'><failure message='gone'/></testcase>"), 1, "a of the test t failed (code 0)"),
        (junit("<testcase name='a'/><testcase name='b'><skipped/></testcase>"), 3, "skipped b after the heal"),
        (junit("<testcase name='a'/>"), 3, "skipped b after the heal"),
        (junit("<testcase name='a'/><testcase name='b'><skipped type='pytest.xfail'/></testcase>"), 0, "OK"),
        (junit(&format!("{PASSED}<testcase")), 3, "wrote JUnit that can't be read"),
        ("true".to_owned(), 3, "it wrote no JUnit this time"),
    ] {
        let script = format!("if mkdir {{data}}/once; then {}; else {after}; fi", junit(PASSED));
        assert_says(&idle(&tests(&[("before", &script, ""), ("after", &script, "")])).run(QUIET).expect(code), said);
    }
    assert_says(&idle(&tests(&[("after", &junit(""), "")])).run(QUIET).expect(3), "none of its cases passed");
}

fn expected() {
    let failed = |name: &str| format!("<testcase name='{name}'><failure/></testcase>");
    let many = |count| String::from_iter((0..count).map(|number| failed(&format!("known{number}"))));
    for (after, code, said) in [
        (junit(&many(60)), 0, "expected"),
        (junit(&(many(60) + &failed("money"))), 1, "money of the test t"),
        (junit(&(many(300) + &failed("money"))), 1, "more cases of the test t"),
        (junit(&many(1)) + "; echo known; kill -ABRT $$", 1, "tests-pass: the test t failed (signal 6)"),
        (junit(&(many(1) + "<testcase name='b'><skipped/></testcase>")), 3, "skipped b"),
        // A stored entry may quote the last line.
        ("echo KeyError: 1; echo known; false".to_owned(), 0, "expected"),
    ] {
        let temblor = idle(&tests(&[("before", &junit(PASSED), ""), ("after", &after, "")]));
        describe(&temblor, "expected = [{ witness = 'known' }]");
        assert_says(&temblor.run(&format!("{QUIET} --runs 2 --jobs 1")).expect(code), said);
    }
}

fn sdk() {
    let temblor =
        idle(&format!("antithesis = true\n{}", tests(&[("after", "cat sdk >>$ANTITHESIS_SDK_LOCAL_OUTPUT", "")])));
    let line = |kind: &str, condition: bool| {
        format!(
            r#"{{"antithesis_assert":{{"assert_type":"{kind}","hit":true,"condition":{condition},"message":"m","details":["\udcff",NaN]}}}}"#
        )
    };
    for (text, code, said) in [
        (line("always", false), 1, "found \"m\" to be false"),
        (line("always", true) + "\n{oops\n", 3, "could not be read"),
        (line("always", true) + "\n{\"antith", 3, "half a line"),
    ] {
        temblor.write("sdk", text);
        assert_says(&temblor.run(QUIET).expect(code), said);
        assert_eq!(executions(&temblor)[1].0 == "ok", said == "could not be read");
    }
    temblor.write("sdk", line("sometimes", true));
    temblor
        .write("search.toml", super::searches::search("store.toml", "runs = 1\nsearch = {}").replace("kill", "none"));
    assert_says(&temblor.run("campaign search.toml").expect(3), "no run evaluated an `always` assertion");
}

fn load() {
    let cases = "<testcase name='a'><failure message='AssertionError: 3 are gone'/></testcase>\
        <testcase name='b'><failure message='ConnectionError: reset'/></testcase>";
    let script = format!("{}; {}", outlasts(), junit(cases));
    let run = |keys| served(&[("during", &script, keys), ("after", "true", "")]).run(&format!("{PLANNED} --settle 2s"));
    let (ended, offered) = (run("fail-on = ['b:'],").expect(3), "fail-on = [\"a: AssertionError: * are gone\"]");
    assert_says(&ended, offered);
    assert_says(&ended, "Connection errors in load tests:");
    let keys = format!("{offered},");
    let ended = run(&keys).expect(1);
    assert_says(&ended, "a of the test t failed (code 0) on client1 under faults");
    assert!(!ended.out_has("b of the test"));
}

fn crashes() {
    let endless = format!("while :; do {LIFE}; sleep 0.1; done");
    for (end, keys, code, said) in [
        ("sh -c 'kill -SEGV $$'; exit", "", 1, "\"SIGSEGV\""),
        ("kill -ABRT $$", "", 3, "t: signal 6"),
        ("echo Error: it is gone; sleep 99", "fail-on = ['is gone'], limit = '6s',", 1, "it is gone"),
        (
            "echo Error: it is gone; seq 40000; sleep 99",
            "fail-on = ['is gone'], until-end = true,",
            1,
            "failed (running)",
        ),
        ("echo '  a_test.go:9: it is gone'; seq 40000; exit 1", "fail-on = ['is gone'],", 1, "it is gone"),
        ("echo test_a ... ok; echo connection refused; exit 1", "fail-on = ['test_a'],", 0, "OK"),
        (
            "echo '  assert a, it is gone'; env; seq 40000; echo ConnectionError: refused; exit 1",
            "fail-on = ['is gone'],",
            0,
            "OK",
        ),
        ("echo a: passed; sleep 99", "fail-on = ['a:', 'a'], limit = '6s',", 0, "OK"),
        ("sleep 99", "judges = true, limit = '3s',", 1, "did not end within its limit"),
        (&endless, "judges = true, until-end = true, limit = '1s',", 0, "held (2 checks"),
    ] {
        let temblor =
            served(&[("during", &format!("ulimit -c 0; {}; {end}", outlasts()), keys), ("after", "true", "")]);
        assert_says(&temblor.run_in_time(PLANNED, code), said);
    }
}

fn contact() {
    for (script, keys, code, said) in [
        (LIFE.replace("80", "81") + "; sleep 0.2", "", 3, "no test used a server"),
        ("sleep 0.2".to_owned(), "on = 'node',", 0, "faults counted that overlapped them in time"),
    ] {
        assert_says(&served(&[("during", &script, keys), ("after", "true", "")]).run(PLANNED).expect(code), said);
    }
    // The load uses n2, which never talks to n1.
    let temblor = served(&[("during", &LIFE.replace("{address}", "n2"), ""), ("after", "true", "")]);
    describe(&temblor, "nodes = 2");
    plan(&temblor, "store.toml", "1s", json!([kill(500_000)]));
    assert_says(&temblor.run_in_time(PLANNED, 3), "hit a server while a test was using it");
}

fn long_suite() {
    let script = format!("sleep 1; for i in $(seq 12); do {LIFE}; sleep 0.4; done");
    let temblor = served(&[("before", &script, ""), ("during", &script, ""), ("after", "true", "")]);
    assert_says(&temblor.run(PLANNED).expect(0), "because a test outlasted the plan");
    let ops = temblor.json_lines("results/latest/history.jsonl");
    let first = |f: &str| ops.iter().find(|op| op["f"] == f).unwrap();
    assert!(first("contact")["value"]["from_ns"].as_u64().unwrap() < first("kill")["time"].as_u64().unwrap());
}

fn helpers() {
    let load = format!("mkdir {{data}}/scratch && {}; echo no cleanup; false", outlasts());
    let mut all = vec![("during", &*load, "may-fail = ['no cleanup'],"), ("after", "mkdir {data}/scratch", "")];
    let temblor = served(&all);
    temblor.run(PLANNED).expect(1);
    assert_says(&temblor.run("explain").expect(0), "t failed as load");
    // Every other attempt fails.
    all.extend([
        ("cleanup", "rm -rf {data}/scratch", ""),
        ("settled", "rmdir {data}/asked || ! mkdir {data}/asked", ""),
    ]);
    describe(&temblor, &tests(&all));
    temblor.run(&format!("{PLANNED} --settle 1h")).expect(0);
    let ends = Vec::from_iter(
        executions(&temblor)
            .into_iter()
            .filter(|(kind, _)| kind != "invoke")
            .map(|(kind, of)| format!("{} {kind}", of["when"].as_str().unwrap())),
    );
    assert_eq!(ends[ends.len() - 4..], ["cleanup ok", "settled fail", "settled ok", "after ok"]);
    assert_says(
        &idle(&tests(&[("settled", "false", "limit = '300ms',"), ("after", "true", "")])).run(QUIET).expect(4),
        "the set-up is wrong",
    );
}

fn own_files() {
    let temblor = idle("antithesis = { tests = '{here}/v1', setup-event = false }");
    let made = "mkdir v1; cd v1; printf '#!/bin/sh\\n./helper_a' >singleton_driver_a; printf '#!/bin/sh\\necho b >>notes; cat notes' >helper_a";
    temblor.shell(&format!("{made}; chmod +x *; echo a >notes")).expect(0);
    temblor.run(QUIET).expect(0);
    assert_eq!(temblor.read("v1/notes"), "a\n");
    assert_eq!(executions(&temblor)[1].1["output"], "a\nb");
    describe(
        &temblor,
        "antithesis = { tests = '{here}/v1', setup-event = false, folder = '{here}/v1', unseen = true }",
    );
    temblor.run(QUIET).expect(0);
    assert_eq!(temblor.read("v1/notes"), "a\nb\n");
    let contact =
        temblor.json_lines("results/latest/history.jsonl").into_iter().find(|op| op["f"] == "contact").unwrap();
    assert_eq!(contact["value"].get("nodes"), None);
}

fn returns() {
    let temblor = idle(&tests(&[("before", "true", ""), ("after", "cat why; echo 1 failed; false", "")]));
    temblor.write("why", "3 orders are lost\n");
    assert_says(&temblor.run(QUIET).expect(1), "fault: \"3 orders are lost\"");
    temblor.shell("cp -rL results/latest failed").expect(0);
    for (why, said) in [("41 orders are lost\n", "returned in 1 of 1"), ("ImportError: shop\n", "did not return")] {
        temblor.write("why", why);
        assert_says(&temblor.run("replay failed --times 1").expect(1), said);
    }
}

fn replays_without_verdict() {
    // The check fails twice, and from then on writes a report that can't be read.
    let fails = junit("<testcase name='a'><failure message='gone'/></testcase>");
    let check = format!("if mkdir first || mkdir second; then {fails}; else {}; fi", junit("<testcase"));
    let temblor = idle(&tests(&[("before", &junit(PASSED), ""), ("after", &check, "")]));
    temblor.run(QUIET).expect(1);

    let replayed = temblor.run("replay --times 3").expect(1);
    assert_says(&replayed, "returned in 1 of 3 runs");
    assert_says(&replayed, "2 of 3 runs were inconclusive");
}
