//! Who gets the blame for a lost message, and for an entry on which nodes disagree.

use serde_json::{Value, json};

use super::diagnosis::{diagnosis, isolate, op, request, stored};
use crate::command::Temblor;

const SENDERS: [&str; 2] = ["pub1", "pub2"];
const RECEIVERS: [&str; 2] = ["sub1", "sub2"];

fn restart(id: u64, ms: u64, node: &str) -> Vec<Value> {
    let (kill, restart) = (json!({ "id": id, "class": "kill", "node": node }), json!({ "of": id, "node": node }));
    vec![
        op(ms, "nemesis", "invoke", "kill", &kill),
        op(ms + 1, node, "info", "exit", &json!({ "incarnation": 1, "status": "signal 9" })),
        op(ms + 2, "nemesis", "ok", "kill", &kill),
        op(ms + 200, "nemesis", "invoke", "restart", &restart),
        op(ms + 210, node, "info", "start", &json!({ "incarnation": 2 })),
        op(ms + 220, "nemesis", "ok", "restart", &restart),
    ]
}

fn pause(id: u64, ms: u64, node: &str) -> Vec<Value> {
    let pause = json!({ "id": id, "class": "pause", "node": node });
    vec![
        op(ms, "nemesis", "invoke", "pause", &pause),
        op(ms + 1, "nemesis", "ok", "pause", &pause),
        op(ms + 300, "nemesis", "invoke", "resume", &pause),
        op(ms + 301, "nemesis", "ok", "resume", &pause),
    ]
}

/// Each publisher sends a message every second, for ten seconds. `is_lost` gets its sender, its time and a receiver.
fn messaging(faults: &[Vec<Value>], is_lost: impl Fn(&str, u64, &str) -> bool) -> Temblor {
    let roles = json!([
        { "name": "broker", "nodes": ["broker1"], "serves": false, "faulty_max": 1 },
        { "name": "sub", "nodes": RECEIVERS, "serves": true, "faulty_max": 2 },
        { "name": "pub", "nodes": SENDERS, "serves": true, "faulty_max": 2 },
    ]);
    let nodes = ["broker1", "sub1", "sub2", "pub1", "pub2"];
    let header = json!({ "format": 1, "system": "mq", "nodes": nodes, "crashes": "recover", "faulty_max": 5, "ok": "delivered",
        "promises": { "validity": "always", "agreement": "always" }, "settle_us": 4_000_000, "roles": roles,
        "guarantees": { "logs": { "broadcast": SENDERS, "deliver": RECEIVERS } } });

    let mut ops = vec![op(0, "nemesis", "info", "run", &header)];
    ops.extend(nodes.map(|node| op(1, node, "info", "start", &json!({ "incarnation": 1 }))));
    for (ms, sender) in (1..=10).flat_map(|second| SENDERS.map(|sender| (second * 1_000, sender))) {
        let message = json!(format!("{sender}-{ms}"));
        ops.push(op(ms, sender, "info", "broadcast", &message));
        let receivers = RECEIVERS.into_iter().filter(|receiver| !is_lost(sender, ms, receiver));
        ops.extend(receivers.map(|receiver| op(ms + 10, receiver, "info", "deliver", &message)));
    }
    ops.extend(faults.concat());
    ops.push(op(11_000, "nemesis", "ok", "heal", &json!({})));
    ops.push(op(20_000, "nemesis", "info", "logs-read", &json!({ "settled": true })));
    ops.push(op(20_001, "nemesis", "ok", "drained", &json!({})));
    stored(ops)
}

/// The wrong node, and the id of the likeliest cause.
fn blame(temblor: &Temblor) -> Value {
    let diagnosis = diagnosis(temblor);
    json!([diagnosis[0], diagnosis[1][0]])
}

#[apply(trial!)]
fn a_message_that_nobody_got_blames_the_broker_that_crashed_with_it() {
    let faults =
        [pause(1, 1_500, "pub1"), restart(2, 3_005, "broker1"), pause(3, 9_500, "pub1"), pause(4, 10_500, "broker1")];
    let temblor = messaging(&faults, |sender, ms, _| (sender, ms) == ("pub1", 3_000));
    assert_eq!(blame(&temblor), json!(["broker1", 2]));
}

#[apply(trial!)]
fn a_publisher_that_alone_goes_unheard_is_named() {
    let faults = [pause(1, 1_300, "broker1"), pause(2, 4_800, "pub2"), pause(3, 8_300, "broker1")];
    let temblor = messaging(&faults, |sender, ms, _| sender == "pub2" && ms >= 5_000);
    assert_eq!(blame(&temblor), json!(["pub2", 2]));
}

#[apply(trial!)]
fn a_message_that_another_subscriber_got_blames_the_one_that_lacks_it() {
    let faults = [pause(1, 2_900, "sub1"), pause(2, 2_950, "pub1"), pause(3, 2_990, "sub2"), pause(4, 9_200, "sub2")];
    let temblor = messaging(&faults, |sender, ms, receiver| (sender, ms, receiver) == ("pub1", 3_000, "sub2"));
    assert_eq!(blame(&temblor), json!(["sub2", 3]));
}

#[apply(trial!)]
fn the_member_that_is_alone_with_its_entry_is_the_suspect() {
    let header = json!({ "format": 1, "system": "log", "nodes": ["n1", "n2", "n3"], "crashes": "recover", "faulty_max": 1,
        "ok": "taken", "promises": { "total-order": "always" } });
    for (odd, id) in [("n1", 1), ("n2", 2), ("n3", 3)] {
        let mut ops = vec![op(0, "nemesis", "info", "run", &header)];
        for (at, node) in (1..).zip(["n1", "n2", "n3"]) {
            ops.extend(request(100 * at, "broadcast", &json!({ "node": node, "message": at })));
            ops.extend(isolate(at, 1_000 + at, node, "ok"));
            let messages = if node == odd { [1, 3, 2] } else { [1, 2, 3] };
            for (position, message) in (1..).zip(messages) {
                ops.push(op(2_000 + 10 * at + position, node, "info", "deliver", &json!(message)));
            }
        }
        assert_eq!(blame(&stored(ops)), json!([odd, id]));
    }
}
