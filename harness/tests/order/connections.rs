//! Faults that follow the traffic between a server and its clients.

use serde_json::{Value, json};

use super::{HERE, assert_says};
use crate::command::Temblor;
use crate::runner::Need;

fn shipper(story: &str) -> Temblor {
    let temblor = Temblor::new();
    temblor.write(
        "my.toml",
        format!(
            "format = 1\nabout = 'a test'\nmodel = {{ settle = '3s', patience = '1s' }}\n\
             promises.logs = ['validity', 'no-creation']\n\
             [role.collector]\nfaulty = 'all'\nready.port = 7000\n[[role.collector.process]]\nname = 'collector'\n\
             command = ['{HERE}/ship.py', 'collector']\ndeliver = ['stored <id>']\nflushed = true\n\
             [role.shipper]\nfaulty = 'none'\nafter = 'collector'\n[[role.shipper.process]]\nname = 'shipper'\n\
             command = ['{HERE}/ship.py', 'shipper', '{{collector.first.address}}', '{story}']\n\
             broadcast = ['shipping <id>']\nflushed = true\n"
        ),
    );
    temblor
}

/// Searches for so many runs, and returns the items about the connection that got a result.
fn search(story: &str, runs: u32, code: i32) -> Vec<Value> {
    let temblor = shipper(story);
    let scenario = "[[scenario]]\nsystems = ['my.toml']\nfaults = ['partition']\ntime-limit = '2s'";
    temblor.write(
        "campaign.toml",
        format!("runs = {runs}\njobs = 1\ncanary = false\nsearch = {{ fail-fast = true }}\n{scenario}"),
    );
    temblor.run("campaign campaign.toml --seed 1").expect(code);

    let mut items = temblor.json_lines("results/latest/worklist.jsonl");
    items.retain(|item| item["situation"] == "shipper: is connected to collector" && item["outcome"] != "not-tried");
    items
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_correct_client_survives_the_first_breaks_of_a_search() {
    let items = search("right", 8, 0);
    assert!(items.iter().any(|item| item["outcome"] == "held"), "{items:?}");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn no_break_holds_for_a_client_that_connects_again_but_is_stuck() {
    let items = search("gets-stuck", 4, 3);
    assert!(!items.is_empty() && items.iter().all(|item| item["outcome"] != "held"), "{items:?}");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_search_soon_finds_a_client_that_resends_too_little() {
    search("keeps-last", 8, 1);
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_search_breaks_a_connection_during_its_repair() {
    search("takes-backlog", 16, 1);
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn the_summary_names_a_role_that_was_spared() {
    let temblor = shipper("right");
    let pause = json!({ "id": 1, "when": { "at_us": 200_000 }, "for_us": 200_000, "fault": { "pause": { "node": "shipper1" } } });
    temblor.write_plan("my.toml --time-limit 1", &json!({ "faults": [pause] }));

    let ended = temblor.run_in_time("run my.toml --plan plan.json", 0);
    assert_says(&ended, "faults by role: collector 0, shipper 1 no fault hit collector, which may fail");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_pause_right_after_a_stutter_ends_before_the_heal() {
    let temblor = shipper("right");
    let stutter = json!({ "stutter": { "node": "shipper1", "stopped_us": 109_141, "running_us": 33_823 } });
    let faults = json!([
        { "id": 1, "when": { "at_us": 500_000 }, "for_us": 840_000, "on": "shipper", "fault": stutter },
        { "id": 2, "when": { "at_us": 1_340_000 }, "for_us": 500_000, "on": "shipper.shipper",
          "fault": { "pause": { "node": "shipper1" } } },
    ]);
    temblor.write_plan("my.toml --time-limit 3", &json!({ "faults": faults }));
    temblor.run_in_time("run my.toml --plan plan.json", 0);

    let history = temblor.json_lines("results/latest/history.jsonl");
    for name in ["pause-process", "heal"] {
        assert!(history.iter().any(|op| op["f"] == name && op["type"] == "ok"), "no {name} is ok");
    }
}

/// One node that delivers its own messages, but only so many characters of each.
const ADAPTER: &str = r#"import sys
from adapter import decode_message, observer, serve
def broadcast(message):
    with observer.broadcasting(message):
        observer.deliver(decode_message(str(message).encode()[: int(sys.argv[1])]))
serve(lambda _: True, {"broadcast message": broadcast}, reports=["broadcast", "deliver"])
"#;

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_payload_that_is_cut_short_is_a_violation() {
    for (length, code, text) in [(70_000, 0, "OK"), (65_536, 1, "n1 delivered m2 with a damaged payload")] {
        let temblor = Temblor::new();
        temblor.write("client.py", ADAPTER);
        temblor.write("adapter.py", std::fs::read_to_string(format!("{HERE}/../../systems/adapter.py")).unwrap());
        super::describe(
            &temblor,
            &format!(
                "nodes = 1\npromises.broadcast = ['no-creation']\n[adapter]\nasks = ['broadcast']\n\
                 command = ['python3', '{{here}}/client.py', '{length}']\nsupports = ['large-payloads']"
            ),
        );
        let operations =
            [1, 2].map(|message| json!({ "when": { "at_us": message }, "node": "n1", "broadcast": message }));
        let keys = json!({ "operations": operations, "rules": [], "sizes": { "2": 70_000 } });
        temblor.write_plan("my.toml --time-limit 0.5", &keys);
        assert_says(&temblor.run_in_time("run my.toml --plan plan.json", code), text);
    }
}
