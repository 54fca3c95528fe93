//! Which node a run takes for the leader, and whether that one still works.

use serde_json::{Value, json};

use super::targets::ops;
use super::{assert_says, describe};
use crate::command::Temblor;
use crate::runner::Need;

/// n1 leads throughout. n3 claims later, and then runs this script.
fn with_late_claim(script: &str) -> Temblor {
    let temblor = Temblor::new();
    let claims = format!("1) echo leading;; 2) echo following n1;; 3) sleep 0.5; echo leading; {script};;");
    temblor.write("node.sh", format!("case $1 in {claims} esac; exec sleep 99"));
    describe(
        &temblor,
        "promises.logs = ['eventual-leadership', 'one-leader-in-the-end']\n[[process]]\nname = 'app'\nflushed = true\n\
         command = ['sh', '{here}/node.sh', '{number}']\nleader = ['leading']\nfollows = ['following <node>']",
    );
    temblor
}

fn isolation_of_n3() -> Value {
    let cut = json!([["n3", "n1"], ["n1", "n3"], ["n3", "n2"], ["n2", "n3"]]);
    json!({ "id": 2, "when": { "at_us": 0 }, "fault": { "partition": { "shape": "isolate-one", "mode": "drop", "cut": cut } } })
}

/// The node that a pause of the leader hits after 2 s, beside these faults.
fn paused_leader(script: &str, others: &[Value]) -> Value {
    let temblor = with_late_claim(script);
    let pause = json!({ "id": 1, "when": { "at_us": 2_000_000 }, "for_us": 100_000, "fault": { "pause": { "node": "leader" } } });
    let faults = [others, &[pause]].concat();
    temblor.write_plan("my.toml --time-limit 3", &json!({ "faults": faults }));
    temblor.run("run my.toml --plan plan.json");
    ops(&temblor).iter().find(|op| op["f"] == "pause").unwrap()["value"]["node"].clone()
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_fault_for_the_leader_spares_a_node_that_has_stepped_down() {
    assert_eq!(paused_leader("echo following n1", &[]), "n1");
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_fault_for_the_leader_spares_a_node_that_leads_only_itself() {
    let script = "sleep 2.5; echo following n1";
    assert_eq!(paused_leader(script, &[isolation_of_n3()]), "n1");
    assert_eq!(paused_leader(script, &[]), "n3");
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_node_that_was_left_out_returns_although_it_claimed_last() {
    let temblor = with_late_claim("true");
    temblor.write_plan("my.toml --time-limit 2", &json!({ "faults": [isolation_of_n3()], "faulty": ["n3"] }));
    assert_says(&temblor.run_in_time("run my.toml --plan plan.json", 1), "VIOLATION of one-leader-in-the-end");
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn the_summary_names_a_node_that_could_not_return() {
    let temblor = with_late_claim("true");
    temblor.write("node.sh", "echo leading; [ $1 = 3 ] || echo following n3; exec sleep 99");
    temblor.write_plan("my.toml --time-limit 1", &json!({ "faults": [isolation_of_n3()], "faulty": ["n3"] }));
    let ended = temblor.run("run my.toml --plan plan.json");
    assert!(ended.out_has("left out of the heal, and not checked in the end: n3"), "{}", ended.said());
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_leader_has_to_work_again_as_often_as_its_description_says() {
    for (pause_after_restart, keys, code) in [
        ("0", "", 0),
        ("1.5", "", 0),
        ("99", "", 3),
        ("1.5", "leadership.works-every = '1s'", 0),
        ("99", "leadership.works-every = '1s'", 1),
        ("99", "leadership.works-every = '1h'", 0),
    ] {
        let temblor = Temblor::new();
        let script =
            format!("echo leading; mkdir old || sleep {pause_after_restart}; while sleep 0.1; do echo job; done");
        temblor.write("node.sh", script);
        describe(
            &temblor,
            &format!(
                "nodes = 1\n{keys}\npromises.logs = ['eventual-leadership']\n[[process]]\nname = 'app'\nflushed = true\n\
                 command = ['sh', '{{here}}/node.sh']\nleader = ['leading']\nworks = ['job']"
            ),
        );
        let kill =
            json!({ "id": 1, "when": { "at_us": 700_000 }, "for_us": 100_000, "fault": { "kill": { "node": "n1" } } });
        temblor.write_plan("my.toml --time-limit 1", &json!({ "faults": [kill] }));
        temblor.run_in_time("run my.toml --plan plan.json", code);
    }
}
