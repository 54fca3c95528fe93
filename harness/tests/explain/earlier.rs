//! A fault that was over before the witness began may still be its cause.

use serde_json::{Value, json};

use crate::command::Temblor;

/// A history in which n1 returns a stale value after 20 s, and after these ops of the nemesis and the nodes.
fn stale_read(before: &[(u64, &str, &str, &str, Value)]) -> Temblor {
    let header = json!({ "format": 1, "system": "store", "nodes": ["n1", "n2", "n3"], "crashes": "recover", "faulty_max": 1,
        "ok": "taken", "promises": { "linearizable": "always" } });
    let op = |ms: u64, process: Value, kind: &str, f: &str, value: &Value| json!({ "time": ms * 1_000_000, "process": process, "type": kind, "f": f, "value": value });
    let mut ops = vec![op(0, json!("nemesis"), "info", "run", &header)];
    ops.extend(before.iter().map(|(ms, process, kind, f, value)| op(*ms, json!(process), kind, f, value)));
    for (ms, kind, f, value) in [
        (0, "invoke", "write", json!(7)),
        (5, "ok", "write", json!(7)),
        (9, "invoke", "read", Value::Null),
        (12, "ok", "read", Value::Null),
    ] {
        ops.push(op(20_000 + ms, json!(1), kind, f, &json!({ "node": "n1", "key": 0, "value": value })));
    }
    ops.iter_mut().enumerate().for_each(|(index, op)| op["index"] = json!(index));
    let temblor = Temblor::new();
    temblor.write("history.jsonl", String::from_iter(ops.iter().map(|op| format!("{op}\n"))));
    temblor
}

fn crash(id: u64, ms: u64, node: &'static str) -> [(u64, &'static str, &'static str, &'static str, Value); 4] {
    let kill = json!({ "id": id, "class": "kill", "node": node });
    [
        (ms, "nemesis", "invoke", "kill", kill.clone()),
        (ms + 1, node, "info", "exit", json!({ "status": "signal 9" })),
        (ms + 1, "nemesis", "ok", "kill", kill),
        (ms + 500, node, "info", "start", json!({ "incarnation": 2 })),
    ]
}

fn explained(temblor: &Temblor) -> String {
    temblor.run("explain .").expect(0).out.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[apply(trial!)]
fn the_only_fault_is_named_and_drawn_however_long_ago_it_ended() {
    let cut = json!({ "id": 1, "class": "link", "cut": [["n2", "n3"], ["n3", "n2"]], "blocked": [["n2", "n3", 4]] });
    let temblor = stale_read(&[
        (9_000, "nemesis", "invoke", "partition", cut.clone()),
        (10_005, "nemesis", "ok", "partition", cut),
    ]);
    let text = explained(&temblor);
    assert!(text.contains("The closest is partition #1 (n2 | n3), from 9.0 s to 10.0 s"), "{text}");
    assert!(text.contains("partition #1 is healed"), "{text}");
    temblor.run("report .").expect(0);
    assert!(temblor.read("report.html").contains("from 9.0 s to 10.0 s"));
    let text = explained(&stale_read(&crash(1, 9_000, "n3")));
    assert!(text.contains("kill #1 at n3") && text.contains("ms n1 n3") && text.contains("starts again"), "{text}");
}

#[apply(trial!)]
fn after_shrinking_the_necessary_fault_takes_the_place_of_the_latest_ones() {
    let temblor = stale_read(&[crash(1, 3_000, "n3"), crash(2, 6_000, "n2"), crash(3, 9_000, "n2")].concat());
    let text = explained(&temblor);
    assert!(text.contains("may need none. The closest is kill #3 at n2"), "{text}");
    let mut plan: Value = serde_json::from_str(&temblor.run("plan kv --nemesis none --seed 1").expect(0).out).unwrap();
    plan["faults"] = json!([{ "id": 1, "when": { "at_us": 1 }, "fault": { "kill": { "node": "n3" } } }]);
    temblor.write("shrunk.json", plan.to_string());
    assert!(explained(&temblor).contains("The smallest failing plan so far has only kill #1 at n3."));
    temblor.write("shrink-result.json", r#"{ "property": "linearizable", "minimal": [1] }"#);
    assert!(!explained(&temblor).contains("needs"), "no control has shown that");
    temblor.write("shrink-result.json", r#"{ "property": "linearizable", "minimal": [1], "needs": [1] }"#);
    let text = explained(&temblor);
    assert!(text.contains("needs kill #1 at n3, and no other fault.") && text.contains("ms n1 n3"), "{text}");
}

#[apply(trial!)]
fn a_power_failure_of_one_node_names_it_once() {
    let fault = json!({ "id": 1, "class": "disk", "nodes": ["n3"], "node": "n3", "kills": 1 });
    let mut ops = crash(1, 3_000, "n3");
    ops[0] = (3_000, "nemesis", "invoke", "power-failure", fault.clone());
    ops[2] = (3_001, "nemesis", "ok", "power-failure", fault);
    let temblor = stale_read(&ops);
    let mut plan: Value = serde_json::from_str(&temblor.run("plan kv --nemesis none --seed 1").expect(0).out).unwrap();
    let fault = json!({ "power-failure": { "nodes": ["n3"], "keep_ppm": 0 } });
    plan["faults"] = json!([{ "id": 1, "when": { "at_us": 1 }, "fault": fault }]);
    temblor.write("shrunk.json", plan.to_string());
    let text = explained(&temblor);
    assert!(text.contains("has only power-failure #1 at n3."), "{text}");
}

#[apply(trial!)]
fn a_kill_of_a_server_during_a_failed_test_is_named_beside_another_fault() {
    let header = json!({ "format": 1, "system": "store", "nodes": ["n1", "n2"], "crashes": "recover", "faulty_max": 1,
        "ok": "taken", "promises": { "tests-pass": "always" } });
    let test = json!({ "node": "n2", "name": "suite", "when": "during", "judges": true, "status": "code 1" });
    let pause = |id: u64| json!({ "id": id, "class": "pause", "node": "n1", "process": "app" });
    let mut ops = vec![(0, "nemesis", "info", "run", header), (100, "nemesis", "invoke", "pause-process", pause(1))];
    ops.extend([(200, "1", "invoke", "test", test.clone()), (300, "nemesis", "ok", "pause-process", pause(1))]);
    ops.extend([
        (400, "nemesis", "invoke", "pause-process", pause(2)),
        (900, "nemesis", "ok", "pause-process", pause(2)),
    ]);
    ops.extend(crash(3, 2_000, "n1").into_iter().chain([(4_000, "1", "fail", "test", test)]));
    let lines = ops.iter().enumerate().map(|(index, (ms, process, kind, f, value))| {
        let process = process.parse().unwrap_or(json!(process));
        json!({ "index": index, "time": ms * 1_000_000, "process": process, "type": kind, "f": f, "value": value })
            .to_string()
            + "\n"
    });
    let temblor = Temblor::new();
    temblor.write("history.jsonl", String::from_iter(lines));
    let text = explained(&temblor);
    assert!(text.contains("(a guess): kill #3 at n1") && text.contains("Other suspects: pause #2 at n1"), "{text}");
}

#[apply(trial!)]
fn a_partition_that_has_just_healed_is_named_beside_the_one_in_force() {
    let cut = |id, peer| json!({ "id": id, "class": "link", "cut": [["n1", peer], [peer, "n1"]], "blocked": [["n1", peer, 4]] });
    let temblor = stale_read(&[
        (15_000, "nemesis", "invoke", "partition", cut(1, "n2")),
        (19_900, "nemesis", "ok", "partition", cut(1, "n2")),
        (19_990, "nemesis", "invoke", "partition", cut(2, "n3")),
    ]);
    let packet = json!({ "in": 20_007_000_000_u64, "from": "n1", "to": "n3", "key": "tcp 50000>80", "bytes": 60, "what": "dropped", "fault": 2 });
    temblor.write("messages.jsonl", format!("{}\n{packet}\n", json!({ "format": 1, "f": "messages" })));
    let text = explained(&temblor);
    assert!(text.contains("(a guess): partition #2") && text.contains("suspect is partition #1 (n1 | n2)"), "{text}");
}
