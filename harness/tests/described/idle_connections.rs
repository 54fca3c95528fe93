//! What a partition does to connections that carry no packets.

use serde_json::json;

use crate::command::Temblor;
use crate::runner::Need;

const NODE: &str = "import socket, sys, time
server = socket.create_server(('', 7000))
while (peer := socket.socket()).connect_ex((sys.argv[1], 7000)):
    time.sleep(0.05)
open('/tmp/up', 'w')
time.sleep(600)";

const DESCRIPTION: &str = r#"format = 1
about = "a"
nodes = 2
model.settle = "1s"
each.peers = "{address}"
ready = ["test", "-e", "/tmp/up"]
process = [{ name = "d", command = ["python3", "-S", "{here}/node.py", "{others.peers...}"], leader = ["leads <term>"] }]
"#;

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_partition_has_an_effect_if_it_resets_a_connection() {
    let temblor = Temblor::new();
    temblor.write("node.py", NODE);
    temblor.write("idle.toml", DESCRIPTION);
    let partition = |id: u64, mode: &str| {
        let fault = json!({ "partition": { "mode": mode, "cut": [["n1", "n2"], ["n2", "n1"]] } });
        json!({ "id": id, "when": { "at_us": id * 400_000 }, "for_us": 100_000, "fault": fault })
    };
    let faults = [partition(1, "drop"), partition(2, "reset"), partition(3, "reset")];
    temblor.write_plan("idle.toml --time-limit 2s", &json!({ "faults": faults }));
    temblor.run("run idle.toml --plan plan.json");

    let history = temblor.json_lines("results/latest/history.jsonl");
    let ends = Vec::from_iter(history.iter().filter(|op| op["f"] == "partition" && op["type"] != "invoke"));
    assert_eq!(Vec::from_iter(ends.iter().map(|op| &op["type"])), ["info", "ok", "info"]);
    assert_eq!(ends[1]["value"]["closed"], json!([["n1", "n2", 1], ["n2", "n1", 1]]));
}
