//! A system's own tests as its workload, and the assertions and test commands of Antithesis.

use std::path::Path;

use serde_json::{Value, json};

use super::{IDLE, assert_says, daemon, describe, registers, trial};
use crate::command::{Temblor, link};
use crate::runner::{Need, Trial};

pub(crate) const QUIET: &str = "run store.toml --nemesis none --time-limit 1s --seed 1";

pub(crate) fn trials() -> Vec<Trial> {
    let sdk = &[Need::Module("antithesis"), Need::Machines, Need::Fuse];
    vec![
        trial("own tests: a new system with a test passes, and its flaw is caught, explained and replayed", new_system),
        trial("own tests: a failure before any fault is a mistake, unless the test has passed", mistakes),
        trial("own tests: OK needs a judge that ends, and a fault that overlaps a test", unearned),
        trial("own tests: one that never ends, prints without end or leaves a child is ended", limits),
        trial("own tests: they run beside an adapter, in copies and on servers", beside),
        trial(
            "own tests: the inputs of a run with tests, a script and assertions give the same history again",
            replayed,
        ),
        trial("own tests: wrong keys are refused with their place", refusals),
        trial("own tests: drawn plans are valid, have no requests and leave no node down", plans),
        trial("own tests: test commands take turns by their prefixes, and may pause the faults", turns),
        trial("own tests: the assertions of the SDK for Rust are judged in each life", rust_sdk),
        Trial::needing(
            sdk,
            "own tests: a crash shows the bug of the example with the SDK for Python, and its twin passes",
            python_sdk,
        ),
    ]
}

/// A description with an idle daemon, and these lines.
pub(crate) fn idle(lines: &str) -> Temblor {
    let temblor = Temblor::new();
    let head = "format = 1\nabout = 'a'\nnodes = 1\nmodel.settle = '300ms'\nmodel.patience = '100ms'";
    temblor.write("store.toml", format!("{head}\n{}", daemon(IDLE, "")));
    describe(&temblor, lines);
    temblor
}

/// The line for these tests: when each runs, its script, and further keys.
pub(crate) fn tests(all: &[(&str, &str, &str)]) -> String {
    let test = |(when, script, keys): &(&str, &str, &str)| {
        format!("{{ {keys} name = 't', when = '{when}', command = ['sh', '-c', {script:?}] }}")
    };
    format!("test = [{}]", Vec::from_iter(all.iter().map(test)).join(", "))
}

/// The type and the value of each op of a test.
pub(crate) fn executions(temblor: &Temblor) -> Vec<(String, Value)> {
    let ops = temblor.json_lines("results/latest/history.jsonl").into_iter().filter(|op| op["f"] == "test");
    ops.map(|op| (op["type"].as_str().unwrap().to_owned(), op["value"].clone())).collect()
}

/// Writes `plan.json` with these faults.
pub(crate) fn plan(temblor: &Temblor, system: &str, length: &str, faults: Value) {
    temblor.write_plan(&format!("{system} --time-limit {length}"), &json!({ "faults": faults }));
}

pub(crate) fn kill(at_us: u64) -> Value {
    json!({ "id": at_us, "when": { "at_us": at_us }, "for_us": 100_000, "fault": { "kill": { "node": "n1" } } })
}

fn new_system() {
    let temblor = Temblor::new();
    link(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/described/counter.py").as_ref(), &temblor.file("counter.py"));
    temblor.shell("temblor new system store --test './counter.py test' -- ./counter.py serve 8080").expect(0);
    plan(&temblor, "store-test/store.toml", "1500ms", json!([kill(700_000)]));
    let run = "run store-test/store.toml --plan plan.json --settle 1s";
    assert_says(&temblor.run_in_time(run, 0), "tests-pass held (1 check): as load");
    let whens = Vec::from_iter(executions(&temblor).into_iter().map(|(_, value)| value["when"].clone()));
    assert_eq!([&whens[0], &whens[2], whens.last().unwrap()], ["before", "during", "after"]);

    temblor.write("store-test/store.toml", temblor.read("store-test/store.toml").replace("\"8080\"", "\"forgets\""));
    assert_says(
        &temblor.run_in_time(run, 1),
        "counter.keeps of the test suite failed (code 1) on client1 after the heal",
    );
    assert!(temblor.read("results/latest/verdict.json").contains("\"shape\": \"suite: counter.keeps\""));
    let explained = temblor.run("explain").expect(0);
    ["| the count fell | from", "kill n1"].iter().for_each(|words| assert_says(&explained, words));
    assert!(temblor.read("results/latest/report.html").contains("the count fell"));
    temblor.shell("cp -rL results/latest failed").expect(0);
    assert_says(&temblor.run("replay failed --times 1").expect(1), "returned in 1 of 1");
    assert_says(&temblor.run("export failed --format markdown").expect(0), "In 1 of 1 replay of the same plan.");
    temblor.nothing_is_left();
}

fn mistakes() {
    let temblor = idle(&tests(&[("before", "echo no such host; exit 3", ""), ("after", "true", "")]));
    assert_says(
        &temblor.run(QUIET).expect(4),
        "the test t failed (code 3) before any fault, so the set-up is wrong: \"no such host\"",
    );
    assert_eq!(executions(&temblor).len(), 2);
    assert_says(&temblor.run("run store.toml --for 1h --jobs 1").expect(4), "so the set-up is wrong");
    describe(&temblor, &tests(&[("during", "exit 3", ""), ("after", "true", "")]));
    temblor.run(&QUIET.replace("1s", "10m")).expect(4);
    describe(&temblor, &tests(&[("before", "true", ""), ("during", "exit 3", ""), ("after", "true", "")]));
    assert_says(&temblor.run(QUIET).expect(1), "the test t failed (code 3) on client1 without any fault");
}

fn unearned() {
    let temblor = idle(&tests(&[("during", "sleep 0.1", "")]));
    assert_says(&temblor.run(QUIET).expect(3), "no check ran to its end");
    describe(&temblor, &tests(&[("before", "true", ""), ("after", "true", "")]));
    plan(&temblor, "store.toml", "500ms", json!([kill(100_000)]));
    assert_says(
        &temblor.run("run store.toml --plan plan.json").expect(3),
        "tested too little: no fault that had an effect overlapped a test",
    );
    // Its own machine is killed, and then its limit comes under a fault.
    describe(&temblor, &tests(&[("during", "sleep 99", "on = 'node', limit = '2s',")]));
    plan(&temblor, "store.toml", "4s", json!([kill(300_000)]));
    temblor.run("run store.toml --plan plan.json --settle 3s").expect(3);
    let ends = executions(&temblor).into_iter().filter(|(kind, _)| kind != "invoke");
    let reasons = Vec::from_iter(ends.map(|(_, value)| value["reason"].clone()));
    assert_eq!(reasons[..2], ["a fault hit its own machine", "it reached its limit of 2 s under faults"]);
}

fn limits() {
    let temblor =
        idle(&tests(&[("before", "sleep 999 & true", ""), ("after", "echo waits; sleep 999", "limit = '3s',")]));
    assert_says(
        &temblor.run_in_time(QUIET, 1),
        "the test t did not end within its limit on client1 without any fault: \"waits\"",
    );
    describe(&temblor, &tests(&[("before", "true", ""), ("after", "yes", "")]));
    assert_says(&temblor.run(QUIET).expect(3), "it wrote more than 64 MB of output");
    assert!(temblor.read("results/latest/nodes/client1.test-t.log").len() < 10_000);
    temblor.nothing_is_left();
}

fn beside() {
    let temblor = registers("none");
    describe(&temblor, &daemon(IDLE, ""));
    let during = ("during", "echo {name} $TEMBLOR_NODES; test {seed} = $TEMBLOR_SEED", "copies = 2,");
    describe(&temblor, &tests(&[during, ("after", "test $(hostname) = {name}", "on = 'node.all',")]));
    assert_says(&temblor.run_in_time(QUIET, 0), "ok linearizable");
    let ends = Vec::from_iter(executions(&temblor).into_iter().filter(|(kind, _)| kind != "invoke"));
    assert!(ends.len() > 2 && ends.iter().all(|(kind, _)| kind == "ok"));
    assert_eq!([&ends[0].1["output"], &ends[0].1["node"], &ends.last().unwrap().1["node"]], ["n1 n1", "client1", "n1"]);
    assert!(!temblor.run_in_time(&format!("{QUIET} -w tests"), 0).out.contains("requests"));
}

fn refusals() {
    for (keys, said) in [
        ("copies = 2,", "can have copies only with when = \"during\""),
        ("judges = false,", "can set `judges = false` only"),
        ("on = 'nod',", "unknown role nod; did you mean node?"),
        ("folder = 'tests',", "has a relative `folder`"),
        ("limit = '0s',", "needs a limit greater than 0"),
    ] {
        let refused = idle(&tests(&[("after", "true", keys)])).run(QUIET).expect(2);
        [said, "store.toml, line 7"].iter().for_each(|words| assert_says(&refused, words));
    }
    assert_says(&idle("test = [{ name = 't', command = ['no-such'] }]").run(QUIET).expect(2), "needs no-such");
    assert_says(&idle("antithesis.tests = '{here}'").run(QUIET).expect(2), "has no test command in");
}

fn plans() {
    let temblor = idle(&format!("nodes = 3\nsurvives = ['power-failure']\n{}", tests(&[("after", "true", "")])));
    describe(&temblor, &daemon(IDLE, "leader = ['leads'],"));
    let args = temblor::internal::SystemArgs {
        algorithm: temblor.file("store.toml").display().to_string(),
        over: None,
        fanout: None,
        http: false,
    };
    let system = temblor::internal::System::find(&args, None).unwrap();
    for seed in 0..40 {
        let text = temblor
            .run(&format!("plan {} --seed {seed} --time-limit {}", args.algorithm, 1 + seed % 4 * 5))
            .expect(0)
            .out;
        let plan = temblor_workloads::plan::Plan::parse(&text).unwrap();
        plan.validate(&text, &system.setting(plan.nodes.clone())).unwrap();
        assert!(plan.operations.is_empty() && plan.faulty.is_empty(), "{text}");
    }
}

fn turns() {
    let temblor = idle("antithesis = { tests = '{here}/v1', setup-event = false }");
    let command = |name: &str, script: &str| {
        std::fs::create_dir_all(temblor.file("v1/a")).unwrap();
        temblor.write(&format!("v1/a/{name}"), format!("#!/bin/sh\n{script}\n"));
        temblor.shell(&format!("chmod +x v1/a/{name}")).expect(0);
    };
    let names = ["first_a", "first_b", "parallel_driver_a", "serial_driver_a", "anytime_a", "finally_a", "helper_a"];
    names.iter().for_each(|name| command(name, "sleep 0.05"));
    temblor.run_in_time(&QUIET.replace("1s", "3s"), 0);
    let (mut running, mut begun) = (Vec::new(), Vec::new());
    for (kind, value) in executions(&temblor) {
        let name = value["name"].as_str().unwrap().split('_').next().unwrap().to_owned();
        if kind != "invoke" {
            running.remove(running.iter().position(|other| *other == name).unwrap());
            continue;
        }
        let may_meet = |other: &String| match (name.as_str(), other.as_str()) {
            ("first" | "finally", _) | (_, "first" | "finally") => false,
            pair => pair == ("parallel", "parallel") || (pair.0 == "anytime") != (pair.1 == "anytime"),
        };
        assert!(running.iter().all(may_meet), "{name} beside {running:?}");
        running.push(name.clone());
        begun.push(name);
    }
    let count = |name: &str| begun.iter().filter(|other| *other == name).count();
    assert_eq!((count("first"), count("finally"), count("helper")), (1, 1, 0));
    assert!(["parallel", "serial", "anytime"].iter().all(|name| count(name) > 0));

    temblor.shell("rm v1/a/*").expect(0);
    let is_down = "temblor ctl status | grep -q 'n1.*down'";
    command(
        "singleton_driver_a",
        &format!("until {is_down}; do sleep 0.1; done; $ANTITHESIS_STOP_FAULTS 600; ! {is_down}"),
    );
    let lasting = json!({ "id": 1, "when": { "at_us": 1_000 }, "fault": { "kill": { "node": "n1" } } });
    plan(
        &temblor,
        "store.toml",
        "8s",
        json!([lasting, { "id": 2, "when": { "after": { "seen": { "fault": { "id": 1 } } } }, "fault": { "kill": { "node": "n1" } } }]),
    );
    assert_says(
        &temblor.run_in_time("run store.toml --plan plan.json", 0),
        "a test has asked for a pause of the faults",
    );
    assert_eq!(executions(&temblor).len(), 2);
}

/// The argument with which this program is the daemon of [`rust_sdk`].
const DAEMON: &str = "--daemon-with-assertions";

pub(crate) fn play() -> Option<std::process::ExitCode> {
    std::env::args().find(|word| word == DAEMON)?;
    antithesis_sdk::antithesis_init();
    let incarnations = std::fs::read_to_string("lives").unwrap_or_default() + "x";
    std::fs::write("lives", &incarnations).unwrap();
    antithesis_sdk::assert_always!(
        incarnations.len() != 2,
        "this is not the second life",
        &json!({ "lives": incarnations.len() })
    );
    antithesis_sdk::assert_sometimes!(incarnations.len() > 99, "it gets old", &json!({}));
    if incarnations.len() == 3 {
        antithesis_sdk::assert_unreachable!("a third life", &json!({}));
    }
    std::fs::write(format!("/tmp/life-{}", incarnations.len()), "").unwrap();
    loop {
        std::thread::park();
    }
}

fn rust_sdk() {
    let program = std::env::current_exe().unwrap();
    let process = format!("process = [{{ name = 'd', command = [{program:?}, '{DAEMON}'] }}]");
    let ready = "ready = ['sh', '-c', 'test -e /tmp/life-$(wc -c <lives)']";
    let temblor = idle(&format!("antithesis = true\n{process}\n{ready}\n{}", tests(&[("after", "true", "")])));
    assert_says(&temblor.run_in_time(QUIET, 0), "assertions-hold held (1 check)");
    let reached: Value = serde_json::from_str(&temblor.read("results/latest/run.json")).unwrap();
    assert_eq!(reached["run"]["reached"]["assertions"], json!({ "it gets old": 0, "this is not the second life": 1 }));
    let ended = temblor
        .shell("temblor up store.toml -- sh -c 'temblor ctl restart n1; temblor ctl restart n1 --on node.d'")
        .expect(1);
    assert_says(
        &ended,
        "d on n1 found \"this is not the second life\" to be false at harness/tests/described/own_tests.rs:",
    );
    ["details: {\"lives\":2}", "reached \"a third life\""].iter().for_each(|words| assert_says(&ended, words));
}

fn python_sdk() {
    let (temblor, example) = (Temblor::new(), Path::new(env!("CARGO_MANIFEST_DIR")).join("example/antithesis"));
    temblor.shell(&format!("cp -r {}/* .", example.display())).expect(0);
    let crash = json!({ "crash-at-io": { "node": "n1", "at": { "call": "rename", "file": "account-1", "nth": 2 } } });
    plan(&temblor, "ledger.toml", "3s", json!([{ "id": 1, "when": { "at_us": 0 }, "fault": crash }]));
    assert_says(
        &temblor.run_in_time("run ledger.toml --variant no-journal --plan plan.json", 1),
        "no money appears or vanishes",
    );
    temblor.run_in_time("run ledger.toml --plan plan.json", 0);
    // The SDK for Python tells of an assertion only once it has evaluated it.
    temblor
        .write("search.toml", super::searches::search("ledger.toml", "runs = 1\nsearch = {}").replace("kill", "none"));
    let quiet = temblor.run_in_time("campaign search.toml", 0);
    assert_says(&quiet, "assertion \"an account is huge\"");
}

fn replayed() {
    let script =
        "cat {here}/sdk >>$ANTITHESIS_OUTPUT_DIR/sdk.jsonl; temblor ctl restart n1; temblor ctl exec n1 -- true";
    let failing = "echo '<testsuite><testcase name=\"c\"><failure/></testcase></testsuite>' >{junit}; false";
    let temblor = idle(&format!("antithesis = true\n{}", tests(&[("during", script, ""), ("after", failing, "")])));
    describe(&temblor, &daemon(&format!("echo oops; {IDLE}"), "forbidden = ['oops'],"));
    let assertion = json!({ "assert_type": "always", "hit": true, "condition": true, "message": "m" });
    temblor.write("sdk", format!("{}\n", json!({ "antithesis_assert": assertion })));
    temblor.shell(&format!("TEMBLOR_CHECK_INPUTS=1 temblor {}", QUIET.replace("1s", "3s"))).expect(1);
    let history = temblor.read("results/latest/history.jsonl");
    for op in ["assertion", "restart", "exec", "forbidden-line", "cases"] {
        assert!(history.contains(&format!("{op:?}")), "no {op} in {history}");
    }
    assert!(temblor.read("results/latest/run.json").contains("replayed_inputs"));
}
