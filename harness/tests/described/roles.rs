//! Clusters with roles: the order of the start, set-up steps, and faults that aim at a daemon or at the links between two roles.

use serde_json::{Value, json};

use super::{assert_says, trial};
use crate::command::{Temblor, link};
use crate::runner::Trial;

const RUN: &str = "run tiers.toml --plan plan.json --out out";

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("roles start in their order, and a drawn plan hits what it aims at", aimed),
        trial("a client that repeats a request whose reply was lost adds twice", lost_reply),
        trial("a proxy that hides the death of one daemon loses writes", hidden_death),
        trial("a daemon that never gets ready after its kill never gives OK", never_back),
        trial("a set-up step that never succeeds ends the run with its last words", failed_setup),
    ]
}

fn tiers() -> Temblor {
    let temblor = Temblor::new();
    link(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/described/tiers.py").as_ref(), &temblor.file("tiers.py"));
    temblor.write("tiers.toml", include_str!("tiers.toml"));
    temblor
}

/// Writes a plan with a few adds, all during this fault.
fn plan_with(temblor: &Temblor, on: &str, fault: Value) {
    let add = |number: u64| json!({ "when": { "at_us": 100_000 * number }, "node": "client1", "add": number });
    let plan = json!({ "format": 1, "algorithm": "tiers.toml", "workload": "g-set", "seed": 1, "length_us": 900_000,
        "nodes": ["db1", "proxy1", "proxy2", "client1"], "operations": (1..=5).map(add).collect::<Value>(),
        "faults": [{ "id": 1, "when": { "at_us": 0 }, "on": on, "fault": fault }] });
    temblor.write("plan.json", plan.to_string());
}

fn history(temblor: &Temblor) -> Vec<Value> {
    temblor.read("out/latest/history.jsonl").lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn aimed() {
    let temblor = tiers();
    let nemesis = "kill:db.store,pause:store,partition:proxy/db";
    temblor.run_in_time(&format!("run tiers.toml --nemesis {nemesis} --time-limit 2s --rate 10 --seed 2 --out out"), 0);
    let history = history(&temblor);
    let of = |f: &'static str| history.iter().filter(move |op| op["f"] == f);
    // No node was started twice, and the proxies assert that the set exists when they start.
    let started: Vec<&Value> = of("start").map(|op| &op["process"]).collect();
    assert_eq!(started, ["db1", "proxy1", "proxy2", "client1", "client2"]);
    assert_eq!(temblor.read("out/latest/nodes/db1.store.log").matches("created the set").count(), 1);
    assert!(of("add").all(|op| op["value"]["node"].as_str().unwrap().starts_with("client")));
    assert!(of("kill-process").any(|op| op["type"] == "ok" && op["value"]["status"] == "signal 9"));
    assert!(of("pause-process").any(|op| op["type"] == "ok" && op["value"]["status"] == "stopped"));
    let links = of("partition").flat_map(|op| op["value"]["cut"].as_array().unwrap());
    assert!(links.map(Value::to_string).all(|link| link.contains("db1") && link.contains("proxy")));
}

fn lost_reply() {
    let temblor = tiers();
    plan_with(&temblor, "proxy/db", json!({ "delay": { "delay_us": 200_000, "links": [["db1", "proxy1"]] } }));
    // A run in which no request gets an answer is never OK.
    let mut plan: Value = serde_json::from_str(&temblor.read("plan.json")).unwrap();
    (plan["faults"][0]["for_us"], plan["operations"][4]["when"]["at_us"]) = (json!(600_000), json!(1_400_000));
    plan["length_us"] = json!(1_500_000);
    temblor.write("plan.json", plan.to_string());
    assert_says(&temblor.run_in_time(&format!("{RUN} --variant retries"), 1), "VIOLATION of reads-repeat-nothing");
    // A failed run keeps its data.
    assert_eq!(temblor.shell("cd out/latest/nodes/db1; stat -c %a copy; cat copy").expect(0).out, "600\ndb 1 of 2");
    temblor.run_in_time(RUN, 0);
}

fn hidden_death() {
    let temblor = tiers();
    plan_with(&temblor, "db.store", json!({ "kill": { "node": "db1" } }));
    assert_says(
        &temblor.run_in_time(&format!("{RUN} --variant hides-errors --settle 500ms"), 1),
        "VIOLATION of reads-complete",
    );
    assert!(history(&temblor).iter().all(|op| op["f"] != "exit"));
}

fn never_back() {
    let temblor = tiers();
    // The clients ask only proxy1, so nothing but `ready` can show that proxy2 hangs.
    let hangs = "['sh', '-c', 'test {name} = proxy2 -a -e connected && exec sleep 99; exec \"$0\" \"$@\"', \"{here}/tiers.py\", \"proxy\"";
    temblor.write("tiers.toml", include_str!("tiers.toml").replace("[\"{here}/tiers.py\", \"proxy\"", hangs));
    plan_with(&temblor, "proxy.proxy", json!({ "kill": { "node": "proxy2" } }));
    assert_says(&temblor.run_in_time(RUN, 3), "proxy2 never got ready after proxy was restarted");
}

fn failed_setup() {
    let temblor = tiers();
    let step = "[[setup]]\non = 'db'\ncommand = ['sh', '-c', 'echo no luck on {name}; exit 3']\nlimit = '1s'\n";
    temblor.write("tiers.toml", format!("{}\n{step}", include_str!("tiers.toml")));
    let ended = temblor.run_in_time("run tiers.toml --nemesis none --out out", 4);
    assert_says(&ended, "db1 did not complete set-up step 2");
    assert_says(&ended, "code 3: no luck on db1");
    assert!(temblor.read("out/latest/nodes/db1.setup-2.log").lines().count() > 1);
    assert_eq!(history(&temblor).iter().filter(|op| op["f"] == "start").count(), 1);
}
