//! The evidence of each fault, and what a node may do about it.

use serde_json::{Value, json};

use super::{assert_says, link, plan, run, store, value};
use crate::command::Temblor;

pub(super) const CASES: [(&str, fn()); 13] = [
    ("a wiped first node joins the others, unless it is a fixed primary", rejoins),
    ("the end of a slow disk ends its delays", lifted),
    ("a node that is down loses its power too", crashed_first),
    ("a crash comes before or after its call, which the evidence names", crash_points),
    ("a call that never comes is no evidence", missing_call),
    ("a fault that waits for a start meets the node's first call", first_call),
    ("a stalled call goes on, and a slow disk counts its calls", stalled),
    ("a node that stops on a full disk is restarted", full),
    ("a node that stops on a read error is restarted", unreadable),
    ("a node that stops on a damaged file has violated nothing, and shown nothing", damaged),
    ("configuration is never damaged, and is written again after a wipe", configured),
    ("a served disk is a file system like any other", conforms),
    ("nodes that report their syncs lose no more on a served disk", own_nodes),
];

fn crash_points() {
    for after in [false, true] {
        let temblor = store("renames", "");
        let at = json!({ "call": "rename", "file": "snap*", "nth": 2, "after": after });
        run(&temblor, &[json!({ "crash-at-io": { "node": "n1", "at": at, "crash": { "power-failure": {} } } })], 0);
        let evidence = value(&temblor, "ok", "crash-at-io");
        assert_eq!(
            evidence["at"],
            json!({ "call": "rename", "file": "snapshot.new", "to": "snapshot", "after": after })
        );
        // Only a rename that has happened can be lost.
        let undone = evidence["files"].as_array().unwrap().iter().any(|file| file["name"] == "older");
        assert_eq!(undone, after, "{evidence}");
    }
}

fn first_call() {
    // n1 makes its call long before the last of these nodes has been started.
    let temblor = Temblor::new();
    temblor.write(
        "early.toml",
        "format = 1\nabout = 'a daemon that writes at once'\nnodes = 12\nsurvives = ['disk']\nmodel.settle = '1s'\n\
         process = [{ name = 'd', command = ['sh', '-c', 'mkdir -p {data}/first; exec sleep 600'] }]\n\
         test = [{ name = 't', when = 'after', command = ['true'] }]",
    );
    let start = json!({ "event": "process:start", "node": "n1", "from_us": 0, "within_us": 60_000_000 });
    let when = json!({ "after": { "seen": { "next": start } } });
    let until_it_is_over = json!([{ "at_us": 1_000, "wait_us": 10_000_000, "until": [{ "fault": 1 }] }]);
    let mkdir = json!({ "call": "mkdir", "file": "first" });
    let crash = json!({ "node": "n1", "at": mkdir });
    let stall = json!({ "node": "n1", "at": mkdir, "stall_us": 50_000 });

    for (name, settings) in [("crash-at-io", crash), ("stall-at-io", stall)] {
        let fault = json!({ "id": 1, "when": when, "fault": { name: settings } });
        let keys =
            json!({ "surroundings": { "from_first_start": true }, "faults": [fault], "scenes": until_it_is_over });
        temblor.write_plan("early.toml --time-limit 3s", &keys);
        temblor.run("run early.toml --plan plan.json");
        assert_eq!(value(&temblor, "ok", name)["at"]["file"], "first");
    }
}

fn missing_call() {
    let temblor = store("compacts", "");
    let crash = |at: Value| json!({ "crash-at-io": { "node": "n1", "at": at } });
    run(&temblor, &[crash(json!({ "call": "unlink" })), crash(json!({ "call": "create", "nth_file": 1 }))], 0);
    assert_eq!(value(&temblor, "info", "crash-at-io")["reason"], "no such call came");
    assert_eq!(value(&temblor, "ok", "crash-at-io")["at"]["file"], "snapshot.new");
}

fn stalled() {
    let temblor = store("fsync", "");
    let stall = json!({ "stall-at-io": { "node": "n1", "at": { "call": "sync" }, "stall_us": 50_000 } });
    run(&temblor, &[stall, json!({ "disk-slow": { "node": "n1", "delay_us": 1_000 } })], 0);
    let (stall, slow) = (value(&temblor, "ok", "stall-at-io"), value(&temblor, "ok", "disk-slow"));
    assert!(
        stall["stalled_us"].as_u64() > Some(0) && stall["at"]["file"] == "log" && stall["kills"].is_null(),
        "{stall}"
    );
    assert_eq!(slow["files"], json!([{ "file": "log", "calls": slow["calls"] }]));
}

fn is_restarted(faults: &[Value], name: &str) {
    let temblor = store("fsync", "");
    assert_says(&run(&temblor, faults, 0), &format!("n1 stopped (code 1) after {name} #1"));
    assert_eq!(value(&temblor, "ok", name)["files"][0]["file"], "log");
    assert_eq!(value(&temblor, "info", "impaired"), json!({ "of": 1, "node": "n1" }));
    let history = temblor.json_lines("results/latest/history.jsonl");
    assert!(history.iter().any(|op| op["f"] == "restart" && op["type"] == "ok" && op["value"]["of"] == 1));
}

fn full() {
    is_restarted(&[json!({ "disk-full": { "node": "n1" } })], "disk-full");
}

fn unreadable() {
    is_restarted(&[json!({ "read-error": { "node": "n1" } }), json!({ "restart": { "node": "n1" } })], "read-error");
}

fn damaged() {
    let temblor = store("fsync", "");
    let ended = run(&temblor, &[json!({ "bitflip": { "node": "n1", "at_ppm": 0 } })], 3);
    assert_says(&ended, "n1 stopped (code 1) after bitflip #1");
    assert_says(&ended, "survives no violation");
    assert_eq!(value(&temblor, "ok", "bitflip")["files"][0]["at"], 0);
}

fn configured() {
    let lines = "file = [{ path = 'etc/conf', text = 'whole' }]\nprepare = [{ first = ['sh', '-c', 'cp etc/conf copy'] }]\n\
                 process = [{ name = 'd', command = ['sh', '-c', 'cat etc/conf copy; echo; exec sleep 1000'] }]";
    for (name, fault, code) in [("wipe", json!({ "node": "n1" }), 1), ("power-failure", json!({}), 1)] {
        let temblor = store("no-fsync", lines);
        run(&temblor, &[json!({ name: fault })], code);
        assert_eq!(temblor.read("results/latest/nodes/n1.d.log"), "wholewhole\n".repeat(2), "{name}");
        let evidence = value(&temblor, "ok", name).to_string();
        assert!(evidence.contains("\"log\"") && !evidence.contains("conf"), "{evidence}");
    }
}

fn rejoins() {
    for (key, again) in [("", "joins n2"), ("fixed-primary = true", "founds")] {
        let prepare = "prepare = [{ first = ['echo', 'founds'], others = ['echo', 'joins', '{first.name}'] }, \
                       { all = ['echo', '{first.name}'] }]";
        let temblor = store("fsync", &format!("{key}\n{prepare}"));
        temblor.write("store.toml", temblor.read("store.toml").replace("nodes = 1", "nodes = 3"));
        plan(&temblor, &[json!({ "wipe": { "node": "n1" } })]);
        // The nodes share no data, so the verdict is of no interest.
        temblor.run("run store.toml --plan plan.json");
        assert_eq!(temblor.read("results/latest/nodes/n1.prepare-1.log"), format!("founds\n{again}\n"));
        assert_eq!(temblor.read("results/latest/nodes/n1.prepare-2.log"), "n1\nn1\n");
        assert_eq!(temblor.read("results/latest/nodes/n2.prepare-1.log"), "joins n1\n");
    }
}

fn conforms() {
    let temblor = store("fsync", "prepare = [{ first = ['{here}/conformance.py'] }]");
    link(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/disks/conformance.py").as_ref(), &temblor.file("conformance.py"));
    temblor.run_in_time("run store.toml --disk ext4 --nemesis none --time-limit 500ms --seed 1", 0);
    assert_eq!(temblor.read("results/latest/nodes/n1.prepare-1.log"), "fuse behaves like tmpfs\n");
}

fn own_nodes() {
    let temblor = Temblor::new();
    let words = "run fifo --over durable-eager --nodes 3 --time-limit 2s --seed 1 --nemesis power-failure";
    temblor.run_in_time(&format!("{words},disk-slow --disk posix"), 0);
    assert_eq!(value(&temblor, "info", "run")["disk"], "posix");
    temblor.run(&format!("{words} -x sim")).expect(0);
    assert_eq!(value(&temblor, "ok", "power-failure")["files"][0]["file"], "stable.log");
    assert_says(&temblor.run(&format!("{words},disk-slow -x sim")).expect(2), "disk-slow only works in real time");
}

fn lifted() {
    let temblor = store("fsync", "");
    run(&temblor, &[json!({ "disk-slow": { "node": "n1", "delay_us": 600_000_000 } })], 0);
    assert_eq!(value(&temblor, "ok", "disk-slow")["calls"], 1);
}

fn crashed_first() {
    let temblor = store("no-fsync", "");
    // The power fails while the node is still dying, or when it has long been down.
    for at_us in [500_002, 1_500_000] {
        plan(&temblor, &[json!({ "kill": { "node": "n1" } }), json!({ "power-failure": {} })]);
        let mut plan: Value = serde_json::from_str(&temblor.read("plan.json")).unwrap();
        (plan["faults"][1]["when"]["at_us"], plan["faults"][1]["for_us"]) = (json!(at_us), json!(500_000));
        temblor.write("plan.json", plan.to_string());
        temblor.run_in_time("run store.toml --plan plan.json", 1);
        assert_eq!(value(&temblor, "ok", "power-failure")["files"][0]["file"], "log");
    }
}
