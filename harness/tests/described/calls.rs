//! Faults of single remote calls: each form in a plan, and a search that tries every call.

use serde_json::{Value, json};

use super::{assert_says, trial};
use crate::command::Temblor;
use crate::runner::Trial;

pub fn trials() -> Vec<Trial> {
    vec![
        trial("each fault of a call leaves its evidence, and an idempotent server passes", each_form),
        trial("trying every call of a test finds an unsafe retry with one fault", every_call),
        trial("a call that only the first request makes is tried too", first_request),
    ]
}

fn orders(flag: &str, client: &str) -> Temblor {
    let temblor = Temblor::new();
    temblor.write("orders.py", include_str!("../stores/orders.py"));
    let text = format!(
        "format = 1\nabout = 'orders'\nmodel = {{ crashes = 'recover', faulty = 'all', settle = '1s', patience = '200ms' }}\n\
    role.web.process = [{{ name = 'web', command = [RUN, 'serve', '{flag}'] }}]\nrole.web.action = [{{ name = 'tidy', command = ['true'] }}]\n{client}"
    );
    temblor.write("orders.toml", text.replace("RUN", "'python3', '-S', '{here}/orders.py'"));
    temblor
}

fn each_form() {
    let client =
        "role.app = { after = 'web', faulty = 'all', adapter = { command = [RUN, 'web1'], asks = ['g-set'] } }";
    let temblor = orders("idempotent", &format!("{client}\npromises.g-set = ['reads-complete']"));
    let forms = [
        (json!({ "caller": { "status": 500 } }), json!(["200", "500", "200", null])),
        (json!({ "server": "never", "caller": { "status": 503 } }), json!([null, "503", "200", null])),
        (json!({ "server": "late", "caller": "reset" }), json!(["200", "a reset", "200", null])),
        (json!({ "caller": { "bytes": 9 } }), json!(["200", "the first 9 bytes", "200", null])),
        (json!({ "caller": "slices" }), json!(["200", "the reply in slices", null, null])),
        (json!({ "caller": "silence" }), json!(["200", "no reply", "200", null])),
        (json!({ "hold": "write" }), json!(["200", "a close", "200", "a write"])),
        (json!({ "caller": "reply", "hold": { "action": "tidy" } }), json!(["200", "the reply", null, "tidy"])),
        (json!({ "caller": "kill" }), json!(["200", "SIGKILL", null, null])),
    ];
    let (mut faults, mut operations, mut scenes) = (Vec::new(), Vec::new(), Vec::new());
    for ((fault, _), id) in forms.iter().zip(1..) {
        let mut fault = fault.clone();
        (fault["links"], fault["name"]) = (json!([["app1", "web1"]]), json!(format!("POST /orders/{id}")));
        faults.push(json!({ "id": id, "when": { "at_us": 10 * id }, "fault": { "call": fault } }));
        operations.push(json!({ "when": { "at_us": 10 * id + 1 }, "node": "app1", "add": id }));
        scenes.push(
            json!({ "at_us": 10 * id + 2, "wait_us": 60_000_000, "until": [{ "answered": ["app1"] }], "lifts": [id] }),
        );
    }
    temblor.write_plan(
        "orders.toml --time-limit 1s",
        &json!({ "faults": faults, "operations": operations, "scenes": scenes, "length_us": 200 }),
    );
    temblor.run_in_time("run orders.toml --plan plan.json", 0);
    let ops = temblor.json_lines("results/latest/history.jsonl");
    for ((_, expected), id) in forms.iter().zip(1..) {
        let hit = &ops.iter().rfind(|op| op["f"] == "call" && op["value"]["id"] == id).unwrap()["value"]["hit"];
        assert_eq!(json!([hit["reply"], hit["got"], hit["retry"]["reply"], hit["held_for"]]), *expected, "{id}");
    }
    assert!(ops.iter().any(|op| op["f"] == "restart" && op["type"] == "ok"));
    assert!(!temblor.read("results/latest/history.jsonl").contains("hunter2"));
    temblor.nothing_is_left();
}

fn every_call() {
    let temblor = orders(
        "",
        "test = [{ name = 'load', when = 'during', command = [RUN, 'web1', 'test'] }, { name = 'check', command = [RUN, 'web1', 'check'] }]",
    );
    let ended =
        temblor.run("run orders.toml --nemesis call --for 1h --fail-fast --jobs 1 --seed 1 --shard 1/1").expect(1);
    for text in ["an order is there twice", "-> web:80 POST /orders/*", "done, but 500", "not tried"] {
        assert_says(&ended, text);
    }
    let runs = temblor.json_lines("results/latest/runs.jsonl");
    let folder = format!(
        "results/latest/{}",
        runs.iter().find(|run| run["failure"].is_object()).unwrap()["folder"].as_str().unwrap()
    );
    let plan: Value = serde_json::from_str(&temblor.read(&format!("{folder}/plan.json"))).unwrap();
    assert_eq!(plan["faults"].as_array().unwrap().len(), 1);
    assert_says(&temblor.run(&format!("explain {folder}")), "POST /orders/*");
}

fn first_request() {
    let client = "role.app = { after = 'web', adapter = { command = [RUN, 'web1', 'creates'], asks = ['g-set'] } }";
    let temblor = orders("idempotent", &format!("{client}\npromises.g-set = ['reads-repeat-nothing']"));
    let ended = temblor.run("run orders.toml --nemesis call --for 4m --fail-fast --jobs 1 --seed 1").expect(1);
    assert_says(&ended, "at the call app -> web:80 POST /first/*");
    assert_says(&temblor.run("export --format markdown").expect(0), "failure 1 of 1");
    assert_says(&temblor.run("export --format zip").expect(2), "choose one of its runs, such as");
}
