//! What a description needs no shell for: words in the texts of logs, lists as arguments, versions, and Python's modules.

use serde_json::{Value, json};

use super::{IDLE, assert_says, daemon, describe, registers, trial};
use crate::command::Temblor;
use crate::runner::{Need, Trial};

const QUIET: &str = "run store.toml --nemesis none --time-limit 1s --seed 1";

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("words in braces work in leader and events, and a list becomes arguments", words),
        trial("a version that a variant is not for is refused before anything starts", versions),
        trial("scripts run with a Python that has their modules, wherever those are", modules),
        trial("two roles have actions of one name, and the heal waits for an action's limit", actions),
        trial("--bin replaces a program, but not an argument that is spelled like it", same_word),
        trial("--bin runs a file named *.py as it is in a bundled system", script_as_program)
            .and([Need::Program("redis-server")]),
    ]
}

/// The processes and values of the ops with this type and name.
fn ops(temblor: &Temblor, kind: &str, f: &str) -> Vec<(Value, Value)> {
    let ops = temblor.json_lines("results/latest/history.jsonl").into_iter();
    ops.filter(|op| op["type"] == kind && op["f"] == f).map(|op| (op["process"].clone(), op["value"].clone())).collect()
}

fn words() {
    let temblor = super::store("echo", "echoes-exact", "none");
    let script = format!("echo the leader is {{first.name}}; echo $# arguments, then $2; {IDLE}");
    let keys = "leader = ['the leader is {name}'], events.second = ['2 arguments, then --peer={address}'],";
    let process = daemon(&script, keys).replace("] }]", ", 'd', '--peer={peers...}'] }]");
    describe(&temblor, &format!("nodes = 2\neach.peers = '{{address}}'\n{process}"));
    temblor.run_in_time(QUIET, 0);
    assert_eq!(ops(&temblor, "info", "leader"), [(json!("n1"), json!({}))]);
    assert_eq!(ops(&temblor, "info", "event"), [(json!("n2"), json!({ "name": "second" }))]);
}

fn versions() {
    let temblor = registers("none");
    describe(&temblor, "version = ['echo', 'store 4.2.5']\nmin-version = '4.2'\nvariant.old.max-version = '3'");
    temblor.run_in_time(QUIET, 0);
    let refused = temblor.run(&format!("{QUIET} --variant old")).expect(2);
    assert_says(&refused, "needs version 3.x or earlier with these settings, not 4.2.5");
    describe(&temblor, "min-version = '4.10'");
    assert_says(&temblor.run(QUIET).expect(2), "needs version 4.10 or later");
}

fn modules() {
    let temblor = registers("none");
    describe(&temblor, "python-modules = ['json', 'own_driver']\nsetup = [{ command = ['{here}/setup.py'] }]");
    temblor.write("setup.py", "import own_driver\n");
    std::fs::set_permissions(temblor.file("setup.py"), std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    assert_says(&temblor.run(QUIET).expect(2), "needs a python3 with json and own_driver, which is not installed");
    let elsewhere = tempfile::tempdir().unwrap();
    std::fs::write(elsewhere.path().join("own_driver.py"), "").unwrap();
    temblor.run_below(&format!("export PYTHONPATH={}", elsewhere.path().display()), QUIET).expect(0);
    assert!(!ops(&temblor, "ok", "write").is_empty());
}

fn actions() {
    let temblor = registers("none");
    let action = |script: &str| format!("[{{ name = 'vacuum', command = ['sh', '-c', '{script}'], limit = '60s' }}]");
    let (top, other) = (action("sleep 11; echo top"), action("echo other"));
    describe(&temblor, &format!("action = {top}\nrole.db.action = {other}\nrole.db.{}", daemon(IDLE, "")));
    let drawn =
        |name: &str| temblor.run(&format!("plan store.toml --nemesis {name} --time-limit 3s --seed 1")).expect(0).out;
    let mut plan: Value = serde_json::from_str(&drawn("vacuum:db")).unwrap();
    assert!(plan["faults"].as_array().unwrap().iter().all(|fault| fault["fault"]["action"]["node"] == "db1"), "{plan}");
    let on = |id: u32, node: &str| json!({ "id": id, "when": { "at_us": 100_000 }, "on": (node == "db1").then_some("db"), "fault": { "action": { "name": "vacuum", "node": node } } });
    (plan["faults"], plan["scenes"]) = (json!([on(1, "n1"), on(2, "db1")]), json!([]));
    temblor.write("plan.json", plan.to_string());
    temblor.run_in_time("run store.toml --plan plan.json", 0);
    let outputs = Vec::from_iter(ops(&temblor, "ok", "action").into_iter().map(|(_, value)| value["output"].clone()));
    assert_eq!(outputs, ["other", "top"]);
}

fn same_word() {
    let temblor = Temblor::new();
    temblor.shell("mkdir other && cp \"$(command -v sleep)\" other/sleep").expect(0);
    let check = r#"test "$0" = sleep && readlink /proc/[0-9]*/exe | grep -c /other/sleep | grep -x 3"#;
    let daemons = "process = [{ name = 'a', command = ['sleep', '600'] }, { name = 'b', command = ['nice', 'sleep', '600'] }, \
                   { name = 'c', command = ['env', 'A=1', 'sleep', '600'] }]";
    let test = format!("test = [{{ name = 't', on = 'node.first', command = ['sh', '-c', {check:?}, 'sleep'] }}]");
    temblor.write(
        "s.toml",
        format!("format = 1\nabout = 'a'\nprograms = ['sleep']\nnodes = 1\nmodel.settle = '500ms'\n{daemons}\n{test}"),
    );
    temblor.run_in_time("run s.toml --nemesis none --time-limit 100ms --bin other/sleep", 0);
}

fn script_as_program() {
    let temblor = Temblor::new();
    temblor
        .shell(r#"printf '#!/bin/sh\nexec %s "$@"\n' "$(command -v redis-server)" >wrap.py && chmod +x wrap.py"#)
        .expect(0);
    temblor.run_in_time("run redis --bin redis-server=./wrap.py --nemesis none --time-limit 1s", 0);
}
