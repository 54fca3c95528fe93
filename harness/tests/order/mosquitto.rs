//! A real broker: its losses are found after a kill too, and a persistent session has none.

use serde_json::{Value, json};

use super::assert_says;
use crate::command::{Ended, Temblor};
use crate::runner::Need;

const BROKER: Need = Need::Program("/usr/sbin/mosquitto");
const CLIENTS: Need = Need::Program("mosquitto_sub");

/// Runs a variant with these faults: a kind, a node, and the times of its start and end in ms.
fn run(variant: &str, faults: &[(&str, &str, u64, u64)], code: i32) -> Ended {
    let faults = Value::from_iter((1..).zip(faults).map(|(id, &(kind, node, start, end))| {
        json!({ "id": id, "when": { "at_us": start * 1_000 }, "for_us": (end - start) * 1_000, "fault": { kind: { "node": node } } })
    }));

    let temblor = Temblor::new();
    temblor.write("my.toml", include_str!("mosquitto.toml"));
    temblor.write_plan(&format!("my.toml --variant {variant} --time-limit 6"), &json!({ "faults": faults }));
    temblor.run_in_time(&format!("run my.toml --variant {variant} --plan plan.json"), code)
}

#[apply(trial!)]
#[needs(Need::Machines, BROKER, CLIENTS)]
fn only_a_clean_session_loses_what_is_sent_while_it_is_down() {
    let faults = [("kill", "sub1", 1_000, 4_000)];
    assert_says(&run("clean", &faults, 1), "but sub1 never did");
    run("default", &faults, 0);
}

#[apply(trial!)]
#[needs(Need::Machines, BROKER, CLIENTS)]
fn an_overflow_is_found_after_a_restart() {
    let faults = [("kill", "sub1", 200, 210), ("pause", "sub1", 3_000, 5_500)];
    assert_says(&run("short-queue", &faults, 1), "but sub1 never did");
}

#[apply(trial!)]
#[needs(Need::Machines, BROKER, CLIENTS)]
fn messages_that_die_with_the_broker_violate_validity() {
    let faults = [("kill", "sub1", 500, 5_000), ("kill", "sub2", 500, 5_000), ("kill", "broker1", 3_500, 4_000)];
    assert_says(&run("default", &faults, 1), "but no correct receiver delivered it");
}

#[apply(trial!)]
#[needs(Need::Machines, BROKER, CLIENTS)]
fn a_live_subscriber_may_miss_messages_only_between_its_sessions() {
    run("live", &[("kill", "sub1", 1_000, 4_000)], 0);
    assert_says(&run("live", &[("pause", "sub1", 1_500, 5_800)], 1), "in one session, but never");
}
