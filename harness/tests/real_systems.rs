//! Real systems, unmodified: each node is a machine of its own. The toy needs nothing but Python; the others are ignored where they are not
//! installed.

use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use temblor::testing::Check;

use crate::command::{Ended, Temblor, until};
use crate::described::assert_says;
use crate::own_node;
use crate::runner::{Need, Trial};

/// A bundled system, and the flags of a run without faults.
const RUNS: &[(&str, &str)] = &[
    ("automerge", "-w chat"),
    ("corosync", ""),
    ("etcd", "-w watch"),
    ("etcd", "-w txn-list-append"),
    ("kazoo", ""),
    // The second node gets its database by a state transfer.
    ("mariadb", "-w bank --nodes 2"),
    ("mongodb", "--nodes 1"),
    ("mosquitto", ""),
    // The adapter has to learn its workload to make a work queue.
    ("nats", "-w queue"),
    ("nats", "-w broadcast --variant terms"),
    ("nats-core", ""),
    ("patroni", "--nodes 2"),
    ("postgresql", ""),
    ("rabbitmq", "--nodes 1"),
    ("redis", ""),
    ("sqlite", ""),
    ("toy", ""),
    ("zookeeper", ""),
];

/// What has to be installed for a bundled system.
pub(crate) fn needs(system: &str) -> Vec<Need> {
    use Need::{Driver, Program};
    let own: &[Need] = match system {
        "automerge" => &[Program("node"), Need::Automerge],
        "corosync" => &[Program("corosync")],
        "etcd" => &[Program("etcd")],
        "kazoo" => &[Program("/usr/share/java/zookeeper.jar"), Program("java"), Driver("kazoo")],
        "mariadb" => &[Program("mariadbd"), Program("rsync"), Driver("pymysql")],
        "mongodb" => &[Need::MongoDb],
        "mosquitto" => &[Program("/usr/sbin/mosquitto"), Driver("paho")],
        "nats" | "nats-core" => &[Program("nats-server")],
        "patroni" => &[
            Program("patroni"),
            Program("initdb"),
            Program("etcd"),
            Program("etcdctl"),
            Driver("psycopg"),
            Driver("etcd"),
        ],
        "postgresql" => &[Program("initdb")],
        "rabbitmq" => &[Program("/usr/lib/rabbitmq/bin/rabbitmq-server"), Driver("pika")],
        "redis" => &[Program("redis-server"), Program("redis-sentinel")],
        "zookeeper" => &[Program("/usr/share/java/zookeeper.jar"), Program("java")],
        _ => &[],
    };
    [own, &[Need::PYTHON, Need::Machines]].concat()
}

pub(crate) fn trials() -> Vec<Trial> {
    let run = |&(system, flags)| {
        let words = format!("run {system} {flags}");
        Trial::needing(&needs(system), words.trim().to_owned(), move || {
            ends(&Temblor::new(), &format!("{words} --nemesis none --time-limit 2s --rate 60 --seed 1"), 0);
        })
    };
    let of_etcd: [(&str, fn()); 4] = [
        ("etcd is linearizable under a partition and a kill", || under_faults("", 0, "linearizable")),
        ("etcd keeps its locks under a partition and a kill", || under_faults("-w lock", 0, "mutual-exclusion")),
        ("etcd shows the stale read of README", || {
            under_faults("--variant serializable", 1, "VIOLATION of linearizable")
        }),
        ("etcd loses events for a watcher that restarts from now", || {
            under_faults("--variant watch-from-now", 1, "VIOLATION of")
        }),
    ];
    let of_etcd = of_etcd.map(|(name, case)| Trial::needing(&needs("etcd"), name, case));
    let more: [(&str, fn()); 7] = [
        ("no plan leaves a node behind if the system needs them all", needs_all_nodes),
        ("a description and an adapter are written to begin with", written),
        ("what exactly was tested is in run.json", identified),
        ("toy survives a request that is cut short", half_a_request),
        ("a violation is repeated, and its plan made smaller", made_smaller),
        ("virtual time is refused in one sentence", refused_in_virtual_time),
        ("an ordinary test has a service on machines, and fails with the picture of what its seeds find", in_a_test),
    ];
    let adapters: [(&str, &str, &[&str]); 3] = [
        ("python", "python3", &[]),
        ("go", "go", &["go", "build", "-o", "adapter", "."]),
        // It needs what this project needs: nothing has to be fetched.
        ("rust", "cargo", &["cargo", "build", "--offline", "--target-dir", "target"]),
    ];
    let adapters = adapters.map(|(language, program, build)| {
        let name = format!("an adapter in {language} works at once");
        Trial::needing(&needs("toy"), name, move || works_at_once(language, build)).and([Need::Program(program)])
    });
    let more = more.map(|(name, case)| Trial::needing(&needs("toy"), name, case));
    let of_groups = [
        Trial::needing(&needs("automerge"), "automerge holds a change back until its causes are there", holds_back),
        Trial::needing(&needs("automerge"), "automerge can be chosen by its library", chosen_library),
        Trial::needing(&needs("mosquitto"), "mosquitto works with the paho of Ubuntu 22.04", old_paho),
        Trial::needing(&needs("mosquitto"), "mosquitto names its version if it fails to start", failed_start),
        Trial::needing(&needs("mosquitto"), "mosquitto gets no broadcast before all have subscribed", subscribes_late),
        Trial::needing(&needs("mosquitto"), "mosquitto is untested without broadcasts", subscribes_after_the_heal),
        Trial::needing(&needs("mosquitto"), "mosquitto is not fixed because its broadcasts wait", fixed_by_waiting),
        Trial::needing(&needs("corosync"), "corosync keeps its order under faults, without agreement", keeps_order),
        Trial::needing(
            &needs("mosquitto"),
            "mosquitto keeps the order of a topic unless its queue overflows",
            overflows,
        ),
        Trial::needing(&needs("kazoo"), "kazoo has two leaders if one works on until its session is lost", cut_off),
        Trial::needing(&needs("nats-core"), "in core NATS a reply overtakes its cause", lacks_causal_order),
    ];
    RUNS.iter().map(run).chain(of_etcd).chain(of_groups).chain(more).chain(adapters).collect()
}

#[apply(trial!)]
fn every_bundled_system_is_started() {
    for (name, _) in temblor::internal::bundled() {
        assert!(RUNS.iter().any(|(system, _)| *system == name), "no test starts {name}");
    }
}

/// A fault that cuts the first node off from the other two.
fn isolate([node, one, other]: [&str; 3], for_us: u64) -> Value {
    let cut = json!({ "partition": { "cut": [[node, one], [one, node], [node, other], [other, node]] } });
    json!({ "id": 1, "when": { "at_us": 500_000 }, "for_us": for_us, "fault": cut })
}

/// Runs etcd while n1 leads: one follower is cut off, and then the other is killed.
fn under_faults(flags: &str, code: i32, words: &str) {
    let kill =
        json!({ "id": 2, "when": { "at_us": 3_000_000 }, "for_us": 1_000_000, "fault": { "kill": { "node": "n2" } } });
    let scenes = [0, 2_800_000].map(|at_us| json!({ "at_us": at_us, "wait_us": 15_000_000, "leader": "n1" }));
    let temblor = Temblor::new();
    temblor.write_plan(
        &format!("etcd {flags} --time-limit 5s --rate 100"),
        &json!({ "faults": [isolate(["n3", "n1", "n2"], 2_000_000), kill], "scenes": scenes }),
    );
    let ended = ends(&temblor, &format!("run etcd {} --plan plan.json", flags.trim_start_matches("-w lock")), code);
    assert_says(&ended, words);
    assert_says(&ended, "faults that took effect: kill 1, partition 1");
}

fn keeps_order() {
    let fault =
        |id: u32, at_us: u64, fault| json!({ "id": id, "when": { "at_us": at_us }, "for_us": 500_000, "fault": fault });
    let faults = [
        isolate(["n3", "n1", "n2"], 4_000_000),
        fault(2, 5_500_000, json!({ "pause": { "node": "n1" } })),
        fault(3, 6_500_000, json!({ "kill": { "node": "n2" } })),
    ];
    let temblor = Temblor::new();
    temblor.write_plan("corosync --time-limit 9s", &json!({ "faults": faults }));
    let ended = ends(&temblor, "run corosync --plan plan.json", 0);
    assert_says(&ended, "ok total-order held");
    assert_says(&ended, "ok fifo-order held");
    assert!(!ended.out_has("reliable"), "{}", ended.said());
}

fn overflows() {
    let kill = json!({ "id": 1, "when": { "at_us": 300_000 }, "for_us": 1_000_000, "fault": { "kill": { "node": "client2" } } });
    for (flags, code, words) in
        [("", 0, "ok fifo-order held"), ("--variant short-queue --settle 3s", 1, "in group \"temblor/")]
    {
        let temblor = Temblor::new();
        temblor.write_plan(&format!("mosquitto {flags} --time-limit 4s"), &json!({ "faults": [kill] }));
        let variant = flags.trim_end_matches(" --settle 3s");
        assert_says(&ends(&temblor, &format!("run mosquitto {variant} --plan plan.json"), code), words);
    }
}

/// Writes a plan of Mosquitto that kills client3 as it first starts.
fn kill_at_first_start(temblor: &Temblor, time_limit: &str, down_us: Option<u64>) {
    let start =
        json!({ "next": { "event": "process:start", "node": "client3", "from_us": 0, "within_us": 60_000_000 } });
    let when = json!({ "after": { "seen": start, "delay_us": 0 } });
    let kill = json!({ "id": 1, "when": when, "for_us": down_us, "fault": { "kill": { "node": "client3" } } });
    let surroundings = json!({ "from_first_start": true, "faulty_return": true });

    let plan = json!({ "faults": [kill], "surroundings": surroundings });
    temblor.write_plan(&format!("mosquitto --time-limit {time_limit}"), &plan);
}

fn subscribes_late() {
    let temblor = Temblor::new();
    kill_at_first_start(&temblor, "10s", Some(3_000_000));
    assert_says(&ends(&temblor, "run mosquitto --plan plan.json", 0), "ok validity held");
}

fn subscribes_after_the_heal() {
    let temblor = Temblor::new();
    kill_at_first_start(&temblor, "2s", None);
    let ended = temblor.run_in_time("run mosquitto --plan plan.json", 3);
    assert_says(&ended, "tested too little: the first start held back");
    assert_says(&ended, "because broadcasts wait until the first start is over");
}

fn fixed_by_waiting() {
    let temblor = Temblor::new();
    // A slow first start must leave time for some broadcasts, or the run is unclear for another reason.
    kill_at_first_start(&temblor, "15s", Some(200_000));
    let plan: Value = serde_json::from_str(&temblor.read("plan.json")).unwrap();
    let regression = json!({
        "format": 1, "property": "validity", "violation": "undelivered", "shape": "undelivered", "executor": "processes",
        "sentence": "client1 broadcast m1 but never delivered it", "found": { "failed": 4, "of": 4 }, "plan": plan,
    });
    temblor.shell("mkdir regressions").expect(0);
    temblor.write("regressions/mosquitto-validity.json", regression.to_string());

    let ended = temblor.run("regressions verify --close --new-plans 0").expect(3);
    assert_says(&ended, "unclear: its runs were inconclusive: its broadcasts waited for the first start");
}

fn cut_off() {
    // One of the two cuts hits the leader, while a rival is connected.
    let cut = |id: u64, nodes: [&str; 2]| {
        let links = nodes.map(|node| [[node, "zookeeper1"], ["zookeeper1", node]]).concat();
        json!({ "id": id, "when": { "at_us": id * 7_000_000 - 5_000_000 }, "for_us": 5_000_000, "fault": { "partition": { "cut": links } } })
    };
    let faults = [cut(1, ["app1", "app2"]), cut(2, ["app2", "app3"])];
    for (variant, code, words) in [("", 0, "ok one-leader-at-a-time held"), ("--variant until-lost", 1, "both led")] {
        let temblor = Temblor::new();
        temblor.write_plan(&format!("kazoo {variant} --time-limit 14s --settle 5s"), &json!({ "faults": faults }));
        assert_says(&ends(&temblor, &format!("run kazoo {variant} --plan plan.json"), code), words);
    }
}

fn chosen_library() {
    let temblor = Temblor::new();
    let packages = "node_modules/@automerge/automerge";
    let copy = format!("cp -R ~/.temblor/automerge/{packages} own || cp -R /opt/temblor-automerge/{packages} own");
    temblor.shell(&format!("{copy}; chmod 644 own/dist/automerge.wasm")).expect(0);
    temblor.shell(r#"sed -i 's/"version": "[^"]*"/"version": "3.99.0"/' own/package.json"#).expect(0);

    let words = "run automerge --bin automerge.wasm=own/dist/automerge.wasm --nemesis none --time-limit 2s --seed 1";
    ends(&temblor, words, 0);
    assert!(temblor.read("results/latest/run.json").contains("3.99.0"));
}

fn old_paho() {
    // In paho 1.5, `wait_for_publish` takes no argument.
    let temblor = Temblor::new();
    let patch = "from paho.mqtt.client import MQTTMessageInfo as Info\n\
                 wait = Info.wait_for_publish\n\
                 Info.wait_for_publish = lambda self: wait(self)\n";
    temblor.run("new system old --like mosquitto --folder old").expect(0);
    let adapter = temblor.read("old/mosquitto.py");
    temblor.write("old/mosquitto.py", adapter.replace("\nTOPICS = ", &format!("\n{patch}TOPICS = ")));

    let ended = ends(&temblor, "run old/old.toml --nemesis none --time-limit 2s --seed 1", 0);
    assert_says(&ended, "0 refused, 0 unknown");
}

fn failed_start() {
    let temblor = Temblor::new();
    temblor
        .write("mosquitto", "#!/bin/sh\n[ $1 = -h ] && exec echo mosquitto version 9.1\necho Unknown option\nexit 3\n");
    temblor.shell("chmod +x mosquitto").expect(0);

    for flags in ["--time-limit 1s", "--for 1m"] {
        let ended = temblor.run(&format!("run mosquitto --bin ./mosquitto --seed 1 {flags}")).expect(4);
        assert_says(&ended, r#"is "mosquitto version 9.1"; if that is the cause, choose another with --bin"#);
    }
}

fn holds_back() {
    // After the cut, n3 needs several rounds of resends to catch up, and new changes overtake those.
    let cut = isolate(["n3", "n1", "n2"], 3_000_000);
    for (flags, code, words) in
        [("", 0, "ok causal-order held"), ("--variant on-receipt", 1, "VIOLATION of causal-order")]
    {
        let temblor = Temblor::new();
        temblor.write_plan(&format!("automerge {flags} --time-limit 5s --rate 60"), &json!({ "faults": [cut] }));
        let ended =
            ends(&temblor, &format!("run automerge {flags} --plan plan.json --require causal-order,no-creation"), code);
        assert_says(&ended, words);
        assert!(temblor.read("results/latest/history.jsonl").contains(r#""name":"held-back""#));
    }
}

fn lacks_causal_order() {
    let delay = json!({ "delay": { "delay_us": 300_000, "links": [["n1", "n3"]] } });
    let temblor = Temblor::new();
    let faults = json!([{ "id": 1, "when": { "at_us": 0 }, "fault": delay }]);
    temblor.write_plan("nats-core --time-limit 2s", &json!({ "faults": faults }));
    let ended = ends(&temblor, "run nats-core --plan plan.json --require fifo-order,causal-order", 1);
    assert_says(&ended, "VIOLATION of causal-order");
    assert_says(&ended, "ok fifo-order held");
}

fn needs_all_nodes() {
    let temblor = Temblor::new();
    let leaves_one = |system: &str| {
        let plan = |seed| temblor.run(&format!("plan {system} --nemesis kill --rate 1 --seed {seed}")).expect(0).out;
        (1..=16).any(|seed| plan(seed).contains(r#""faulty""#))
    };
    assert!(leaves_one("etcd") && !leaves_one("mariadb"));
}

fn ends(temblor: &Temblor, words: &str, code: i32) -> Ended {
    let ended = temblor.run_in_time(words, code);
    assert_says(&ended, "checks)");
    temblor.nothing_is_left();
    ended
}

fn written() {
    let temblor = Temblor::new();
    temblor.run("new system store -- sleep 1000").expect(0);
    let description = temblor.read("store-test/store.toml");
    assert!(description.contains(r#"command = ["sleep", "1000"]"#), "{description}");
    // Acknowledged data must be on disk, and only the end of all nodes shows it.
    temblor.run("plan store-test/store.toml --nemesis kill-all --seed 1").expect(0);
    temblor.run("new system cluster -- sleep {peers}").expect(0);
    for (name, nodes) in [("store", json!(["n1"])), ("cluster", json!(["n1", "n2", "n3"]))] {
        let plan = temblor.run(&format!("plan {name}-test/{name}.toml --seed 1")).expect(0).out;
        assert_eq!(serde_json::from_str::<Value>(&plan).unwrap()["nodes"], nodes);
    }
    let ended = temblor.run("run store").expect(2);
    assert!(ended.said().contains("did you mean store-test/store.toml?"), "{}", ended.err);
    temblor.run("new system store -- sleep 1000").expect(2);
    temblor.write("program", "");
    let ended = temblor.run("new system store --folder program -- ./program").expect(2);
    assert!(ended.err_has("program is a file, not a directory"), "{}", ended.err);
    let ended = temblor.run("run store-test/nothing.toml");
    assert!(ended.err_has("failed to read store-test/nothing.toml"), "{}", ended.err);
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
    let words = "run store-test/store.toml --nemesis none --time-limit 2s --seed 1";
    let ended = temblor.run_in_time(words, 0);
    assert!(ended.out_has("linearizable         held (") && !ended.out_has("held, but"), "{}", ended.out);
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
    temblor.write_plan("toy -w g-set --time-limit 4s", &json!({ "faults": [isolate(["n1", "n2", "n3"], 3_400_000)] }));
    temblor.violate_in_time("run toy --plan plan.json");
    let entries = |name: &str| {
        let plan: Value = serde_json::from_str(&temblor.read(&format!("results/latest/{name}"))).unwrap();
        plan["operations"].as_array().unwrap().len() + plan["faults"].as_array().unwrap().len()
    };

    // How long the first step takes depends on the host, so the test waits for it instead of setting a budget.
    let shrinking = temblor.start("shrink results/latest --budget 10m");
    until("a smaller plan has failed", || {
        temblor.file("results/latest/shrunk.json").exists() && entries("shrunk.json") < entries("plan.json")
    });
    shrinking.signal(Signal::SIGINT);
    let shrunk = shrinking.end().out;
    assert!(shrunk.lines().any(|line| line.starts_with("shrunk: ")), "{shrunk}");

    // No run fits into this budget, so none begins.
    let hurried = temblor.run("shrink results/latest --budget 100ms").expect(1);
    assert!(hurried.out_has("after 0 runs") && !hurried.err.contains("begins"), "{}", hurried.said());
    temblor.nothing_is_left();
}

fn refused_in_virtual_time() {
    let ended = Temblor::new().run("run toy --executor sim").expect(2);
    assert!(ended.err_has("toy is a real system"), "{}", ended.err);
}

fn half_a_request() {
    let temblor = Temblor::new();
    // The server closes the connection once its handler has ended.
    let script =
        "link = socket.create_connection(('n1', 7000)); link.sendall(b'{\"do'); link.shutdown(1); link.recv(1)";
    temblor.write("half.py", format!("import socket; {script}"));
    temblor.run_in_time("up toy -- python3 half.py", 0);
}

fn in_a_test() {
    let temblor = Temblor::new();
    let check = Check::by("toy").nemesis("partition").seeds(1..=20).time_limit(Duration::from_secs(4));
    let error = check.results(temblor.file("runs")).try_run().expect_err("both sides of a partition take writes");
    let text = error.to_string();
    assert!(text.contains("VIOLATION") && text.contains("linearizable"), "{text}");
    assert!(text.contains("client") && text.contains("temblor explain"), "{text}");
}
