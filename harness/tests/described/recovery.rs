//! Service during faults and after them: healthy majorities, outages, and what counts as tested.

use serde_json::{Value, json};

use super::{assert_says, describe, plan_with_kill, registers, store, trial};
use crate::command::Temblor;
use crate::runner::Trial;

const RUN: &str = "run store.toml --plan plan.json";
/// Echoes, as long as it reaches so many of the three nodes.
const QUORUM: &str = r#"import json, socket, sys
server = socket.create_server(("", 7000), backlog=4096)
def reaches(node):
    try:
        return not socket.create_connection((node, 7000), 0.03).close()
    except OSError:
        return False
for line in sys.stdin:
    request = json.loads(line)
    body = request["body"]
    reply = {"type": body["type"] + "_ok", "echo": body.get("echo")}
    if body["type"] == "echo" and sum(map(reaches, ["n1", "n2", "n3"])) < int(sys.argv[1]):
        reply = {"type": "error", "code": 11}
    print(json.dumps({"src": request["dest"], "dest": request["src"], "body": reply | {"in_reply_to": body["msg_id"]}}), flush=True)
"#;

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("a healthy majority has to serve, and the longest outage is printed", majority),
        trial("probes after the heal don't make up for the plan's requests", cut_until_the_end),
        trial("a key that is gone has a witness with its last success, the fault and the errors", witness),
        trial("keys are written again only after all final reads", order),
        trial("a fault that kills a node counts once", counted_once),
        trial("a request that a crashed node never read has failed", unread),
    ]
}

/// Three nodes that need so many of them, and a plan that cuts n3 off from 0.5 s on, for so many us.
fn cut_off(needed: u32, for_us: u64) -> Temblor {
    let temblor = store("echo", "echoes-exact", "none");
    temblor.write("quorum.py", QUORUM);
    describe(&temblor, &format!("nodes = 3\nadapter.command = ['python3', '{{here}}/quorum.py', '{needed}']"));
    let drawn = temblor.run("plan store.toml --nemesis none --time-limit 4s --rate 20 --seed 1").expect(0);
    let mut plan: Value = serde_json::from_str(&drawn.out).unwrap();
    let cut = json!({ "partition": { "cut": [["n1", "n3"], ["n3", "n1"], ["n2", "n3"], ["n3", "n2"]] } });
    plan["faults"] = json!([{ "id": 1, "when": { "at_us": 500_000 }, "for_us": for_us, "fault": cut }]);
    temblor.write("plan.json", plan.to_string());
    temblor
}

fn majority() {
    let promise = "promises.echo = ['echoes-exact', 'majority-serves']\nmajority.serves-within = '1s'";
    let temblor = cut_off(3, 2_500_000);
    let ended = temblor.run_in_time(RUN, 0);
    let run: Value = serde_json::from_str(&temblor.read("results/latest/run.json")).unwrap();
    let ms = run["run"]["outages"][0]["length_us"].as_u64().unwrap() / 1_000;
    assert!(ms > 2_000, "{ms}");
    for ended in [ended, temblor.run("check results/latest").expect(0)] {
        assert_says(&ended, &format!("longest outage: {ms} ms after partition #1"));
        assert_says(&ended, &format!("back in service after: partition {ms} ms"));
    }
    describe(&temblor, promise);
    assert_says(&temblor.run_in_time(RUN, 1), "a healthy majority (n1 and n2) answered no request for");
    let temblor = cut_off(2, 2_500_000);
    describe(&temblor, promise);
    assert_says(&temblor.run_in_time(RUN, 0), "ok majority-serves held (1 check");
}

fn cut_until_the_end() {
    let temblor = cut_off(3, 3_500_000);
    // On a busy machine, requests near either end of the partition would be answered.
    let mut plan: Value = serde_json::from_str(&temblor.read("plan.json")).unwrap();
    let is_within = |operation: &Value| (Some(600_000)..Some(1_600_000)).contains(&operation["when"]["at_us"].as_u64());
    plan["operations"].as_array_mut().unwrap().retain(is_within);
    temblor.write("plan.json", plan.to_string());
    assert_says(&temblor.run(RUN).expect(3), "the run tested too little");
    let history = temblor.json_lines("results/latest/history.jsonl");
    assert!(history.iter().any(|op| op["f"] == "echo" && op["type"] == "ok"), "a probe has succeeded");
}

fn witness() {
    let temblor = registers("dead-key");
    plan_with_kill(&temblor, "store.toml");
    assert_says(&temblor.run_in_time(RUN, 1), "no read of key 0 succeeded");
    let explained = temblor.run("explain").expect(0);
    ["the last success", "kill", "the last attempt", "code 11"].iter().for_each(|words| assert_says(&explained, words));
}

fn order() {
    let temblor = registers("none");
    plan_with_kill(&temblor, "store.toml");
    temblor.run_in_time(RUN, 0);
    let history = temblor.json_lines("results/latest/history.jsonl");
    let (heal, rewrite) = ["heal", "rewrite"].map(|f| history.iter().position(|op| op["f"] == f).unwrap()).into();
    let keys = |ops: &[Value], f: &str| {
        let keys =
            ops.iter().filter(|op| op["f"] == f && op["type"] == "ok").map(|op| op["value"]["key"].as_u64().unwrap());
        std::collections::BTreeSet::from_iter(keys)
    };
    let used = keys(&history[..heal], "write");
    assert!(used.len() > 1 && used.is_subset(&keys(&history[heal..rewrite], "read")));
    assert!(
        used.is_disjoint(&keys(&history[heal..rewrite], "write"))
            && used.is_subset(&keys(&history[rewrite..], "write"))
    );
    assert!(keys(&history[rewrite..], "read").is_empty());
}

fn counted_once() {
    let temblor = registers("none");
    super::plan_with(&temblor, "restart");
    assert_says(&temblor.run_in_time(RUN, 0), "faults that took effect: restart 1 ");
}

fn unread() {
    let temblor = store("echo", "echoes-exact", "none");
    // The adapter reads one request after `init`, and then exits with more in its input.
    let script = r#"read -r init
        echo '{"src":"n1","dest":"c0","body":{"type":"init_ok","in_reply_to":1}}'
        until [[ $line == *'"echo"'* ]]; do read -r line; done
        until read -t 0; do sleep 0.01; done"#;
    temblor.write("once.sh", script);
    describe(&temblor, "nodes = 1\nadapter.command = ['bash', '{here}/once.sh']");
    temblor.run("run store.toml --nemesis none --time-limit 2s --rate 50 --seed 1").expect(1);
    let history = temblor.json_lines("results/latest/history.jsonl");
    let count = |kind: &str, why: &str| history.iter().filter(|op| op["type"] == kind && op["error"][1] == why).count();
    assert_eq!(count("info", "the node exited before it answered"), 1);
    assert!(count("fail", "the node exited before it read the request") > 0);
}
