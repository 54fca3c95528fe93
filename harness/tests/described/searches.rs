//! Searches, and what their plans can say: `run --for`, expected failures, and runs that wait for nothing in vain.

use nix::sys::signal::Signal::SIGINT;
use serde_json::{Value, json};
use temblor_workloads::plan::{Plan, When};

use super::{assert_says, trial};
use crate::command::{Temblor, link, until};
use crate::runner::{Need, Trial};

/// Echoes, if it reaches n1 at the port of its first argument.
const RELAY: &str = r#"import json, socket, sys
servers = [socket.create_server(("", port), backlog=4096) for port in (7000, 7001)]
for line in sys.stdin:
    request = json.loads(line)
    body = request["body"]
    reply = {"type": body["type"] + "_ok", "echo": body.get("echo")}
    try:
        if body["type"] == "echo":
            socket.create_connection(("n1", int(sys.argv[1])), 0.3).close()
    except OSError:
        reply = {"type": "error", "code": 11}
    print(json.dumps({"src": request["dest"], "dest": request["src"], "body": reply | {"in_reply_to": body["msg_id"]}}), flush=True)
"#;

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial("a search finds a crash during the first start, and goes past it if it is expected", first_start)
            .and([Need::Fuse]),
        trial("a kill after a quiet time shows a flaw, and such plans are drawn", quiet),
        trial("a search reports what it explored, and the next one goes on from there", explored).and([Need::Fuse]),
        trial("an interrupted search has its summary at once, and can be resumed", interrupted),
        trial("a new failure beside an expected one of the same property is reported", expected),
        trial("a frequent cause hides no other of its property", two_causes),
        trial("some holders keep their locks for the whole run", long_holders),
        trial("a run of a dead system leaves out the rest of its plan", cut_short),
        trial("a run goes on until a requested fault has had its effect", overtime).and([Need::Fuse]),
        trial("a fault can wait for a line of a log or for a call, and damage can name its file", moments)
            .and([Need::Fuse]),
        trial("a fault of links can be limited to ports", ports),
        trial("runs side by side are reported in the order of their seeds", side_by_side),
    ]
}

/// A folder with `single.toml`, which has these further lines.
fn single(lines: &str) -> Temblor {
    let temblor = Temblor::new();
    link(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stores/single.py").as_ref(), &temblor.file("single.py"));
    temblor.write("single.toml", format!("{lines}\n{}", include_str!("../stores/single.toml")));
    temblor
}

fn read(temblor: &Temblor, name: &str) -> Value {
    serde_json::from_str(&temblor.read(&format!("results/latest/{name}"))).unwrap()
}

/// Writes `plan.json`: a second of requests without faults, with these keys in place of its own.
fn plan(temblor: &Temblor, system: &str, keys: &Value) {
    temblor.write_plan(&format!("{system} --time-limit 1s --rate 30"), keys);
}

/// The values of the faults with this name that had an effect.
fn effects(temblor: &Temblor, f: &str) -> Vec<Value> {
    let ops = temblor.json_lines("results/latest/history.jsonl").into_iter();
    ops.filter(|op| op["f"] == f && op["type"] == "ok").map(|op| op["value"].clone()).collect()
}

fn first_start() {
    let temblor = single("expected = [{ shape = 'first-start' }]");
    let variant = "single.toml --variant needs-whole-creation";
    let next = json!({ "event": "process:start", "node": "n1", "from_us": 0, "within_us": 1_000_000 });
    let crash = json!({ "crash-at-io": { "node": "n1", "at": { "call": "create", "file": "log" } } });
    let faults =
        json!([{ "id": 1, "when": { "after": { "seen": { "next": next } } }, "for_us": 3_000_000, "fault": crash }]);
    let scenes = json!([{ "at_us": 1, "wait_us": 3_000_000 }]);
    plan(
        &temblor,
        variant,
        &json!({ "surroundings": { "from_first_start": true }, "faults": faults, "scenes": scenes }),
    );
    temblor.run_in_time("run single.toml --plan plan.json", 0);
    assert_eq!(effects(&temblor, "crash-at-io").len(), 1);
    assert_says(
        &temblor.run_in_time(&format!("run {variant} --plan plan.json --runs 2"), 4),
        "expected, in 2 runs: first-start",
    );

    // That the search gets there by itself is checked here for this one flaw. `bench stores` has the others.
    let temblor = single("");
    temblor.write("search.toml", search("single.toml needs-whole-creation", "runs = 60\nsearch.fail-fast = true"));
    let ended = temblor.run("campaign search.toml").expect(1);
    let failure = &read(&temblor, "campaign.json")["failures"][0];
    assert_eq!(failure["shape"], "first-start");
    assert_says(&ended, failure["folder"].as_str().unwrap());
    temblor.run(&format!("explain results/latest/{}", failure["folder"].as_str().unwrap())).expect(0);
}

/// A campaign that searches a system under kills. These lines bound it by a number of runs, which `--for` can't.
pub(crate) fn search(system: &str, lines: &str) -> String {
    format!(
        "seed = 1\njobs = 2\ncanary = false\n{lines}\n[[scenario]]\nsystems = ['{system}']\nfaults = ['kill']\ntime-limit = '2s'\nrate = 30"
    )
}

fn quiet() {
    let temblor = single("");
    let kill = json!({ "id": 1, "when": { "at_us": 2_500_000 }, "fault": { "kill": { "node": "n1" } } });
    plan(&temblor, "single.toml", &json!({ "faults": [kill], "length_us": 2_700_000 }));
    assert_says(
        &temblor.violate_in_time("run single.toml --variant parks-its-log --plan plan.json"),
        "VIOLATION of linearizable",
    );
    let has_quiet_kill = |seed| {
        let plan = Plan::parse(&temblor.run(&format!("plan single.toml --time-limit 30s --seed {seed}")).expect(0).out)
            .unwrap();
        let at_us = |when: &When| if let When::AtUs(at_us) = when { Some(*at_us) } else { None };
        let requests = Vec::from_iter(plan.operations.iter().filter_map(|operation| at_us(&operation.when)));
        let mut kills = plan.faults.iter().filter_map(|fault| at_us(&fault.when)).filter(|at_us| *at_us > 1_000_000);
        kills.any(|kill| !requests.iter().any(|request| (kill - 600_000..kill).contains(request)))
    };
    assert!((1..=10).any(has_quiet_kill), "the generator draws such plans too");
}

fn explored() {
    let temblor = single("expected = [{ name = 'cold cache', log = 'cache is cold' }]");
    temblor.write("search-single.toml", search("single.toml", "runs = 3\nsearch.disk = 'ext4'"));
    let ended = temblor.run_in_time("campaign search-single.toml --verbose", 0);
    assert_says(&ended, "the last new one came in run");
    assert_says(&ended, "expected, but did not occur: cold cache");
    assert!(temblor.read("results/latest/index.html").contains("<polyline"));
    let file = "results/search-single.learned.json";
    for behaviour in ["log:stored key *", "disk:write db/log", "first start: disk:create db/log"] {
        assert!(temblor.read(file).contains(&format!("{behaviour:?}")), "{behaviour}");
    }
    let known = read(&temblor, "search.json")["behaviours"].as_u64().unwrap();

    temblor.write("complains.toml", search("single.toml complains", "runs = 2\nsearch = {}"));
    let ended = temblor.run_in_time("campaign complains.toml", 0);
    assert_says(&ended, ": cold cache");
    let summary = read(&temblor, "campaign.json");
    assert_eq!((&summary["runs"]["expected"], &summary["failures"]), (&summary["finished"], &json!([])));
    assert!(temblor.read("results/latest/junit.xml").contains(r#"failures="0" errors="0""#));

    temblor.run_in_time("campaign search-single.toml --runs 1 --seed 2", 0);
    let report = read(&temblor, "search.json");
    let new: u64 = report["new"].as_array().unwrap().iter().map(|run| run[2].as_u64().unwrap()).sum();
    assert!(report["behaviours"].as_u64() >= Some(known + new) && known > 3, "{report}");
    temblor.write(file, "{\"format\":2}");
    assert_says(&temblor.run("run single.toml --for 3s").expect(2), "it has format 2");
}

fn interrupted() {
    let temblor = single("");
    let running = temblor.start("run single.toml --for 1h --time-limit 2s --jobs 1 --seed 1");
    let journal =
        || temblor.run_folders("results").first().and_then(|run| std::fs::read_to_string(run.join("runs.jsonl")).ok());
    until("a run", || {
        temblor.file("results").exists() && journal().is_some_and(|text| text.contains(r#""line":"run""#))
    });
    running.signal(SIGINT);
    let runs = || journal().unwrap().matches(r#""line":"run""#).count();
    let (finished, ended) = (runs(), running.end().expect(3));
    assert!(runs() <= finished + 1, "no run begins after the signal");
    assert_says(&ended, "items (recordings, targeted faults)");
    let parts = ["INCONCLUSIVE", "\ntested:", "\nnot tested:", "\nnext:"].map(|label| ended.out.find(label));
    assert!(parts[0] == Some(0) && parts.is_sorted(), "{}", ended.out);
    temblor.nothing_is_left();
    let before = read(&temblor, "campaign.json")["finished"].as_u64();
    let (finished, resumed) = (runs(), temblor.start("run --resume results/latest"));
    until("one more run", || runs() > finished);
    resumed.signal(SIGINT);
    resumed.end().expect(3);
    let summary = read(&temblor, "campaign.json");
    assert!(summary["finished"].as_u64() > before && summary["here"]["sessions"][1].is_object(), "{summary}");
}

fn two_causes() {
    let run = json!({ "format": 1, "system": "a store", "nodes": ["n1"], "crashes": "recover", "faulty_max": 1,
        "ok": "delivered", "promises": { "watch-complete": "always" } });
    let mut ops =
        vec![(json!("nemesis"), "info", "run", run), (json!("n1"), "info", "start", json!({ "incarnation": 1 }))];
    let mut request = |f, mut value: Value, field: &str, result: Value| {
        ops.push((json!(1), "invoke", f, value.clone()));
        value[field] = result;
        ops.push((json!(1), "ok", f, value));
    };
    (1..=5).for_each(|n| request("put", json!({ "node": "n1", "key": 0, "value": n }), "revision", json!(n)));
    for watcher in 1..=12 {
        let events = (1..=5).filter(|n| *n != if watcher < 12 { 1 } else { 4 }).map(|n| [n, 0, n]);
        let watch = json!({ "node": "n1", "watcher": watcher, "from": 1, "open": true });
        request("watch", watch, "changes", json!({ "events": Vec::from_iter(events) }));
    }
    let lines = ops.iter().enumerate().map(|(index, (process, kind, f, value))| {
        format!(
            "{}\n",
            json!({ "index": index, "time": index, "process": process, "type": kind, "f": f, "value": value })
        )
    });
    let temblor = Temblor::new();
    temblor.write("history.jsonl", String::from_iter(lines));
    let ended = temblor.run("check history.jsonl").expect(1);
    for text in ["watcher 1 on n1 skipped revision 1", "watcher 12 on n1 skipped revision 4", "and 10 more"] {
        assert_says(&ended, text);
    }
}

fn expected() {
    let temblor = single("expected = [{ property = 'survives', shape = 'forbidden-line' }]");
    plan(&temblor, "single.toml", &json!({}));
    temblor.run("run single.toml --variant complains --plan plan.json").expect(1);
    let ended = temblor.run_in_time("run single.toml --variant complains --plan plan.json --runs 2", 0);
    assert_says(&ended, "2 of 2 runs, 0 with a violation, 2 with an expected failure");
    temblor.run("run single.toml --variant complains-and-exits --for 1m --fail-fast --jobs 1 --seed 1").expect(1);
    let summary = read(&temblor, "campaign.json");
    assert_eq!(
        (&summary["failures"][0]["property"], &summary["failures"][0]["shape"]),
        (&json!("survives"), &json!("exit"))
    );
    assert!(summary["matrix"][0]["reached"]["expected"]["survives forbidden-line"].as_u64() > Some(0), "{summary}");
    let refused = single("expected = [{ property = 'survives' }]").run("run single.toml").expect(2);
    assert_says(&refused, "a property alone would hide new bugs too");
}

fn long_holders() {
    single("").run("run single.toml --variant evicts-old-locks --time-limit 9s --seed 1 --runs 3 --jobs 3").expect(1);
}

fn cut_short() {
    for (variant, why) in [("wedges", "the system was unavailable"), ("exits", "n1 exited by itself")] {
        let temblor = single("");
        let ended =
            temblor.run_in_time(&format!("run single.toml --variant {variant} --time-limit 10m --rate 20 --seed 1"), 1);
        assert_says(&ended, &format!("the rest of the plan was skipped because {why}"));
    }
}

fn overtime() {
    let temblor = single("");
    let crash = json!({ "crash-at-io": { "node": "n1", "at": { "call": "unlink" } } });
    let faults = json!([{ "id": 1, "when": { "at_us": 100_000 }, "for_us": 200_000, "fault": crash }]);
    let mut keys = json!({ "faults": faults, "requested": ["crash-at-io"] });
    plan(&temblor, "single.toml", &keys);
    assert_says(&temblor.run("run single.toml --plan plan.json").expect(3), "had no effect");
    keys["surroundings"] = json!({ "overtime_us": 15_000_000 });
    plan(&temblor, "single.toml", &keys);
    assert_says(&temblor.run_in_time("run single.toml --plan plan.json", 0), "the run was extended by");
    assert_eq!(effects(&temblor, "crash-at-io").len(), 1);
}

fn moments() {
    let temblor = single("");
    for event in ["log:stored key *", "disk:sync lo?"] {
        // The plan's end comes long before that of the wait.
        let next = json!({ "event": event, "from_us": 0, "within_us": 600_000_000 });
        let fault = json!({ "id": 1, "when": { "after": { "seen": { "next": next } } }, "fault": { "restart": { "node": "n1" } } });
        plan(&temblor, "single.toml", &json!({ "faults": [fault], "length_us": 3_000_000 }));
        temblor.run_in_time("run single.toml --plan plan.json --disk ext4", 0);
        assert!(!effects(&temblor, "kill").is_empty(), "{event}");
    }
    let damage = |file: &str, fault: Value| {
        let fault = json!({ "id": 1, "when": { "at_us": 900_000 }, "on": { "file": file }, "fault": fault });
        plan(&temblor, "single.toml", &json!({ "faults": [fault], "beyond_model": true }));
        temblor.run("run single.toml --plan plan.json")
    };
    damage("format", json!({ "bitflip": { "node": "n1", "at_ppm": 0 } })).expect(0);
    assert_eq!(effects(&temblor, "bitflip")[0]["files"][0]["file"], "db/format");
    assert_says(&damage("log", json!({ "pause": { "node": "n1" } })).expect(2), "pause can't target a file");
}

fn ports() {
    let temblor = Temblor::new();
    temblor.write("relay.py", RELAY);
    for (port, is_cut) in [(7000, true), (7001, false)] {
        let adapter = format!("adapter = {{ command = ['python3', '{{here}}/relay.py', '{port}'], asks = ['echo'] }}");
        temblor.write(
            "relay.toml",
            format!(
                "format = 1\nabout = 'a'\nnodes = 2\nmodel.settle = '2s'\npromises.echo = ['echoes-exact']\n{adapter}"
            ),
        );
        let cut = json!({ "partition": { "cut": [["n2", "n1"]] } });
        let fault = json!({ "id": 1, "when": { "at_us": 0 }, "on": { "ports": [7000] }, "fault": cut });
        plan(&temblor, "relay.toml", &json!({ "faults": [fault] }));
        temblor.run_in_time("run relay.toml --plan plan.json", if is_cut { 0 } else { 3 });
        let cuts = effects(&temblor, "partition");
        assert_eq!(
            Vec::from_iter(cuts.iter().map(|cut| cut["ports"][0].clone())),
            Vec::from_iter(is_cut.then_some(7000))
        );
    }
}

fn side_by_side() {
    let temblor = single("");
    let ended = temblor.run_in_time("run single.toml --runs 4 --jobs 4 --seed 5 --time-limit 2s", 0);
    let seeds = Vec::from_iter(ended.out.lines().filter_map(|line| line.strip_prefix("seed ")?.split(':').next()));
    assert_eq!(seeds, ["5", "6", "7", "8"]);
    let began = |run: &std::path::PathBuf| {
        let record: Value = serde_json::from_str(&std::fs::read_to_string(run.join("run.json")).unwrap()).unwrap();
        record["run"]["began_unix_ms"].as_u64().unwrap()
    };
    let times = Vec::from_iter(temblor.run_folders("results").iter().map(began));
    assert!(times.iter().max().unwrap() - times.iter().min().unwrap() < 6_000, "{times:?}");
    let ended = temblor.run("run single.toml --variant exits --runs 9 --jobs 3 --seed 1 --out failed").expect(1);
    assert_says(&ended, "1 of 9 runs, 1 with a violation");
    assert_eq!(temblor.run_folders("failed").len(), 1);
}
