//! Real systems, unmodified: each node is a machine of its own. The toy needs nothing but Python; the others are ignored where they are not
//! installed.

use std::time::Duration;

use libtest_mimic::Trial;
use serde_json::Value;
use temblor::testing::Check;

use crate::command::Temblor;
use crate::in_machines::refusal;
use crate::{is_there, own_node, unless};

/// What is run, what has to be installed for it, and the exit codes that are right. A real system may be undecided on a busy machine, and what
/// a fault may break need not break each time.
const RUNS: [(&str, &str, &[i32]); 9] = [
    ("run toy --nemesis none --time-limit 3s --seed 1", "python3", &[0, 3]),
    ("run etcd --nemesis partition,kill --time-limit 15s --seed 2", "etcd", &[0, 3]),
    ("run etcd -w lock --nemesis partition --time-limit 10s --seed 3", "etcd", &[0, 3]),
    ("run etcd --variant serializable --nemesis partition --time-limit 15s --seed 13", "etcd", &[0, 1, 3]),
    ("run etcd --variant watch-from-now --time-limit 5s --seed 2", "etcd", &[1, 3]),
    ("run etcd -w watch --nemesis none --time-limit 3s --seed 1", "etcd", &[0, 3]),
    ("run redis --nemesis none --time-limit 5s --seed 1", "redis-server", &[0]),
    ("run etcd -w txn-list-append --nemesis none --time-limit 2s --seed 1", "etcd", &[0, 3]),
    // The second node gets its database by a state transfer.
    ("run mariadb -w bank --nodes 2 --nemesis none --time-limit 3s --seed 1", "mariadbd", &[0, 3]),
];

const PYMYSQL: &str = "/usr/lib/python3/dist-packages/pymysql/__init__.py";

pub fn trials() -> Vec<Trial> {
    let run = |(words, program, codes): (&'static str, &'static str, &'static [i32])| {
        let mut needed = [program].into_iter().chain((program == "mariadbd").then_some(PYMYSQL));
        let absent = needed.find(|program| !is_there(program));
        let absent = move || absent.map(|program| format!("there is no {program}")).or_else(refusal);
        unless(absent, words, move || runs(words, codes))
    };
    let more: [(&str, fn()); 6] = [
        ("no plan leaves a node behind if the system needs them all", needs_all_nodes),
        ("a description and an adapter are written to begin with", written),
        ("what exactly was tested is in run.json", identified),
        ("a violation that 20 runs find by chance is repeated, and its plan made smaller", made_smaller),
        ("virtual time is refused in one sentence", refused_in_virtual_time),
        ("an ordinary test has a service on machines, and fails with the picture, by chance in 20 runs", in_a_test),
    ];
    let adapters: [(&str, &str, &[&str]); 3] = [
        ("python", "python3", &[]),
        ("go", "go", &["go", "build", "-o", "adapter", "."]),
        // It needs what this project needs: nothing has to be fetched.
        ("rust", "cargo", &["cargo", "build", "--offline", "--target-dir", "target"]),
    ];
    let adapters = adapters.map(|(language, program, build)| {
        let absent = move || (!is_there(program)).then(|| format!("there is no {program}")).or_else(refusal);
        unless(absent, format!("an adapter in {language} works at once"), move || works_at_once(language, build))
    });
    let absent = || (!is_there("nats-server")).then(|| "there is no nats-server".to_owned()).or_else(refusal);
    let queue = unless(absent, "an adapter learns its workload, so NATS has a work queue", has_a_work_queue);
    let more = more.map(|(name, case)| unless(refusal, name, case));
    RUNS.into_iter().map(run).chain(more).chain(adapters).chain([queue]).collect()
}

fn has_a_work_queue() {
    Temblor::new().run_in_time("run nats -w queue --nemesis none --time-limit 2s --seed 1", 0);
}

fn needs_all_nodes() {
    let temblor = Temblor::new();
    let leaves_one = |system: &str| {
        let plan = |seed| temblor.run(&format!("plan {system} --nemesis kill --rate 1 --seed {seed}")).expect(0).out;
        (1..=16).any(|seed| plan(seed).contains(r#""faulty""#))
    };
    assert!(leaves_one("etcd") && !leaves_one("mariadb"));
}

fn runs(words: &str, codes: &[i32]) {
    let temblor = Temblor::new();
    let ended = temblor.run(words);
    assert!(ended.code.is_some_and(|code| codes.contains(&code)), "{:?}: {}\n{}", ended.code, ended.out, ended.err);
    assert!(ended.out.contains("chances to fail"), "nothing was tested: {}\n{}", ended.out, ended.err);
    temblor.nothing_is_left();
}

fn written() {
    let temblor = Temblor::new();
    temblor.run("new system store -- sleep 1000").expect(0);
    let description = temblor.read("store-test/store.toml");
    assert!(description.contains(r#"command = ["sleep", "1000"]"#), "{description}");
    // Acknowledged data must be on disk, and only the end of all nodes shows it.
    temblor.run("plan store-test/store.toml --nemesis kill-all --seed 1").expect(0);
    let ended = temblor.run("run store").expect(2);
    assert!(ended.said().contains("did you mean store-test/store.toml?"), "{}", ended.err);
    temblor.run("new system store -- sleep 1000").expect(2);
    temblor.write("program", "");
    let ended = temblor.run("new system store --folder program -- ./program").expect(2);
    assert!(ended.err.contains("program is a file, not a folder"), "{}", ended.err);
    let ended = temblor.run("run store-test/nothing.toml");
    assert!(ended.err.contains("failed to read store-test/nothing.toml"), "{}", ended.err);
    temblor.run("new system other -- ./not-built").expect(0);
    let ended = temblor.run("run other-test/other.toml").expect(2);
    assert!(ended.said().contains("not-built, which does not exist; build it first"), "{}", ended.err);
}

/// A store for one machine, which speaks HTTP as the templates expect it.
const STORE: &str = r#"import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

values = {}

class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.answer(200 if self.path in values else 404, values.get(self.path, b""))

    def do_PUT(self):
        values[self.path] = self.rfile.read(int(self.headers["Content-Length"]))
        self.answer(200, b"")

    def answer(self, status, body):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

ThreadingHTTPServer(("", int(sys.argv[1])), Handler).serve_forever()
"#;

/// The output of `new system` works as it is, from where it was called.
fn works_at_once(language: &str, build: &[&str]) {
    let temblor = Temblor::new();
    temblor.write("store.py", STORE);
    temblor.run(&format!("new system store --lang {language} -- python3 store.py 7001")).expect(0);
    if !build.is_empty() {
        own_node::build(&temblor.file("store-test"), build);
    }
    let words = "run store-test/store.toml --node-count 1 --nemesis none --time-limit 2s --seed 1";
    let ended = temblor.run_in_time(words, 0);
    assert!(ended.out.contains("linearizable         held,") && !ended.out.contains("held, but"), "{}", ended.out);
}

fn identified() {
    let temblor = Temblor::new();
    temblor.run_in_time("run toy --nemesis none --time-limit 1s --seed 1", 0);
    let nodes = temblor.file("results/latest/nodes");
    assert!(nodes.join("n1.toy.log").exists() && !nodes.join("n1").exists(), "what a clean run stored is deleted");
    let record: Value = serde_json::from_str(&temblor.read("results/latest/run.json")).unwrap();
    let system = &record["system"];
    assert!(system["version"].as_str().is_some_and(|version| version.starts_with("Python 3")), "{system}");
    assert!(system["programs"][0]["hash"].is_string() && system["description"].is_string(), "{system}");
    assert!(system["adapter"]["toy.py"].is_string() && system["adapter"]["adapter.py"].is_string(), "{system}");
}

fn made_smaller() {
    let temblor = Temblor::new();
    // Both sides of a partition take elements, and only one side's survive. The workload is not the first one of the system.
    let found = temblor.run("run toy -w g-set --nemesis partition --time-limit 4s --runs 20 --seed 2");
    assert_eq!(found.code, Some(1), "{}\n{}", found.out, found.err);
    let shrunk = temblor.run("shrink results/latest --budget 8s").out;
    // On a busy machine the budget may end before a smaller plan has failed.
    assert!(shrunk.contains("shrunk: "), "{shrunk}");
    assert_eq!(shrunk.contains("\nit failed "), !shrunk.contains("not shrunk: "), "{shrunk}");
    // No run fits into this budget, so none begins.
    let hurried = temblor.run("shrink results/latest --budget 100ms").expect(1);
    assert!(hurried.out.contains("after 0 runs") && !hurried.err.contains("begins"), "{}", hurried.said());
    temblor.nothing_is_left();
}

fn refused_in_virtual_time() {
    let ended = Temblor::new().run("run toy --executor sim").expect(2);
    assert!(ended.err.contains("toy is a real system"), "{}", ended.err);
}

fn in_a_test() {
    let temblor = Temblor::new();
    let check = Check::by("toy").nemesis("partition").seeds(1..=20).time_limit(Duration::from_secs(4));
    let error = check.results(temblor.file("runs")).try_run().expect_err("both sides of a partition take writes");
    let text = error.to_string();
    assert!(text.contains("VIOLATION") && text.contains("linearizable"), "{text}");
    assert!(text.contains("client") && text.contains("temblor explain"), "{text}");
}
