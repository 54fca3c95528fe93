//! The end of a run: nodes that the heal left out, refused final reads, and which nodes owe which messages.

use serde_json::{Value, json};

use super::{assert_says, describe};
use crate::command::Temblor;
use crate::runner::Need;

const RUN: &str = "run store.toml --plan plan.json";
const REQUESTS: &str = "store.toml --time-limit 1s --rate 20";
const RELIABLE: &str = "promises.broadcast = ['validity', 'agreement']";
const COMPLETE: &str = "promises.g-set = ['reads-complete']";
/// Prints the copy of a node. That of the damaged node differs once it has any data.
const COPY: &str = r#"import json, sys
_, data, name, damaged = sys.argv
numbers = [int(line) for line in open(data + "/numbers")]
print(json.dumps({"position": len(numbers), "state": {"sum": sum(numbers) * (2 if name == damaged else 1)}}))
"#;

/// A folder with `gossip.py`, and with a description that has these lines.
fn system(lines: &[&str]) -> Temblor {
    let temblor = Temblor::new();
    temblor.write("gossip.py", include_str!("gossip.py"));
    temblor.write("adapter.py", include_str!("../../systems/adapter.py"));
    temblor.write("store.toml", format!("format = 1\nabout = 'gossip'\nmodel.settle = '2s'\n{}", lines.join("\n")));
    temblor
}

fn command(peers: &str, traits: &str) -> String {
    let words = ["python3", "{here}/gossip.py", "{name}", peers].into_iter().chain(traits.split_whitespace());
    format!("command = {:?}", Vec::from_iter(words))
}

fn adapter(workload: &str, traits: &str) -> String {
    format!("adapter = {{ asks = ['{workload}'], {} }}", command("n1,n2,n3", traits))
}

/// The keys of a plan in which n2 is cut off from the start, and left out of the heal.
fn cut_off() -> Value {
    let cut = json!({ "partition": { "cut": [["n2", "n1"], ["n2", "n3"]] } });
    json!({ "faulty": ["n2"], "faults": [{ "id": 1, "when": { "at_us": 0 }, "fault": cut }] })
}

fn kill(id: u32, at_us: u64, for_us: u64) -> Value {
    json!({ "id": id, "when": { "at_us": at_us }, "for_us": for_us, "fault": { "kill": { "node": "n2" } } })
}

/// The value of the first op with this `f` in the latest run.
fn value_of(temblor: &Temblor, f: &str) -> Value {
    let history = temblor.json_lines("results/latest/history.jsonl");
    history.iter().find(|op| op["f"] == f).unwrap_or_else(|| panic!("the history has no {f}"))["value"].clone()
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_left_out_node_is_read_after_its_return_or_named_as_unchecked() {
    let temblor = system(&[COMPLETE, &adapter("g-set", "forgets-n2")]);
    temblor.write_plan(REQUESTS, &json!({ "faulty": ["n2"], "length_us": 2_000_000 }));
    assert_says(&temblor.run_in_time(RUN, 1), "the final read of n2 lacks it");
    assert_says(&temblor.run_in_time("replay results/latest --times 1", 1), "returned in 1 of 1");

    temblor.write_plan(REQUESTS, &json!({ "faulty": ["n2"], "length_us": 2_000_000, "surroundings": {} }));
    assert_says(&temblor.run_in_time(RUN, 0), "n2 was left out of the heal, and was not checked");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn the_copy_of_a_left_out_node_is_compared_after_its_return() {
    for (damaged, code) in [("none", 0), ("n2", 1)] {
        let replicas =
            format!("replicas.command = ['python3', '{{here}}/copy_of.py', '{{data}}', '{{name}}', '{damaged}']");
        let temblor = system(&[COMPLETE, &adapter("g-set", ""), &replicas]);
        temblor.write("copy_of.py", COPY);
        temblor.write_plan(REQUESTS, &json!({ "faulty": ["n2"], "length_us": 2_000_000 }));
        assert_says(&temblor.run_in_time(RUN, code), "replicas-agree");
    }
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_left_out_sender_keeps_validity_but_not_uniform_agreement() {
    let temblor = system(&[RELIABLE, &adapter("broadcast", "sends delivers")]);
    temblor.write_plan(REQUESTS, &cut_off());
    assert_says(&temblor.run_in_time(RUN, 0), "n2 was left out of the heal, and returned");

    temblor.run("check results/latest --require uniform-agreement").expect(1);
    assert_says(&temblor.run("explain results/latest --require uniform-agreement").expect(0), "uniform-agreement");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_left_out_node_has_to_get_ready_after_its_return() {
    for (traits, code) in [("sends delivers", 0), ("sends delivers warms-up", 1)] {
        let adapter = adapter("broadcast", traits).replace("asks", "ready = '5s', asks");
        let temblor = system(&[RELIABLE, &adapter]);
        temblor.write_plan(REQUESTS, &json!({ "faulty": ["n2"], "faults": [kill(1, 0, 9_000_000)] }));
        assert_eq!(temblor.run_in_time(RUN, code).out_has("n2 was not ready"), code == 1);
        assert_eq!(value_of(&temblor, "return")["nodes"], json!(["n2"]));
    }
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_left_out_node_that_only_logs_owes_its_deliveries() {
    for (traits, code) in [("logs sends", 0), ("logs sends deaf-n2", 1)] {
        let patterns = "broadcast = ['sent <id>'], deliver = ['got <id>']";
        let process = format!("process = [{{ name = 'd', {patterns}, {} }}]", command("n1,n2,n3", traits));
        let temblor = system(&["promises.logs = ['validity', 'agreement']", "settled = true", &process]);
        temblor.write_plan("store.toml --time-limit 1s", &json!({ "faulty": ["n2"] }));
        assert_says(&temblor.run_in_time(RUN, code), "n2 was left out of the heal, and returned");
    }
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_refused_final_read_is_repeated() {
    let temblor = system(&[COMPLETE, &adapter("g-set", "busy")]);
    temblor.write_plan(REQUESTS, &json!({}));
    assert_says(&temblor.run_in_time(RUN, 0), "ok reads-complete");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn deliveries_before_a_node_is_ready_survive_its_kill() {
    let temblor = system(&["promises.broadcast = ['agreement']", &adapter("broadcast", "sends delivers warms-up")]);
    let faults = [kill(1, 0, 1_000_000), kill(2, 4_000_000, 1_000)];
    temblor.write_plan(REQUESTS, &json!({ "faults": faults, "length_us": 4_500_000 }));
    assert_says(&temblor.run_in_time(RUN, 0), "ok survives");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn an_adapter_with_the_library_of_an_earlier_release_still_reports() {
    let temblor = system(&[RELIABLE, &adapter("broadcast", "sends delivers")]);
    temblor.write("adapter.py", include_str!("../released/8d9be70c/adapter.py.txt"));
    temblor.write_plan(REQUESTS, &json!({ "faults": [kill(1, 0, 500_000)] }));
    assert_says(&temblor.run_in_time(RUN, 0), "ok validity");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn the_drain_does_not_wait_for_a_message_that_died_with_its_sender() {
    let temblor = system(&[RELIABLE, &adapter("broadcast", "sends delivers stalls-n2")]);
    describe(&temblor, "model.settle = '10s'");
    temblor.write_plan(REQUESTS, &json!({ "faults": [kill(1, 1_500_000, 1_000)], "length_us": 2_000_000 }));
    temblor.run_in_time(RUN, 0);
    assert_eq!(value_of(&temblor, "drained").get("unmet"), None);
}

/// A broker that does nothing, a publisher with an adapter, and two subscribers with this line.
fn publisher_and(subscribers: &str) -> Temblor {
    let temblor = system(&[
        RELIABLE,
        "[role.broker]\nnodes = 1\nprocess = [{ name = 'broker', command = ['sleep', '600'] }]",
        &format!("[role.pub]\nnodes = 1\nadapter = {{ asks = ['broadcast'], {} }}", command("sub1,sub2", "sends")),
        "[role.sub]\nnodes = 2",
        subscribers,
    ]);
    temblor.write_plan(REQUESTS, &json!({}));
    temblor
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_publisher_owes_no_deliveries_to_the_drain() {
    let reporting = format!("adapter = {{ asks = ['broadcast'], {} }}", command("pub1", "delivers"));
    let logging = format!("process = [{{ name = 'd', deliver = ['got <id>'], {} }}]", command("pub1", "logs"));
    for subscribers in [reporting, logging] {
        let temblor = publisher_and(&subscribers);
        let ended = temblor.run_in_time(RUN, 0);
        for complaint in ["topology", "the nodes refused"] {
            assert!(!ended.out_has(complaint) && !ended.err_has(complaint), "{}{}", ended.out, ended.err);
        }

        let drained = value_of(&temblor, "drained");
        assert_eq!(drained["senders_only"], json!(["pub1"]));
        assert_eq!(drained.get("unmet"), None);
    }
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_subscriber_that_takes_no_broadcasts_still_owes_deliveries() {
    let temblor =
        publisher_and(&format!("adapter = {{ asks = ['broadcast'], {} }}", command("pub1", "delivers deaf-sub2")));
    assert_says(&temblor.run_in_time(RUN, 1), "sub2");
    assert!(value_of(&temblor, "drained")["unmet"].as_u64() > Some(10));
}
