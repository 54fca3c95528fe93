//! Bounds in time, on both sides: what a kill excuses if a logger writes on a timer, and when a crash message is fatal.

use serde_json::json;
use temblor_checkers::verdict::Status::{self, Held, InDoubt, Violated};

use super::timed::Timed;

/// n0 sends a message that n1 never logs, and one that it does if `is_overtaken`. n1 is killed at `kill_ms`, after a
/// pause of `pause_ms`. Its logger has a delay of one second, and the system settles within three.
fn lost(is_overtaken: bool, pause_ms: u64, kill_ms: u64) -> Status {
    let logs = json!({ "broadcast": ["n0"], "deliver": ["n1"] });
    let keys = json!({ "settle_us": 3_000_000, "guarantees": { "logs": logs, "watches_logs": true } });
    let mut history = Timed::new("validity", &keys);
    history.node(0, "broadcast", json!(0));
    history.node(1, "deliver", json!(0));
    history.now_ms = 1_000;
    history.node(0, "broadcast", json!(1));
    if is_overtaken {
        history.node(0, "broadcast", json!(2));
        history.node(1, "deliver", json!(2));
    }

    if pause_ms > 0 {
        let pause = json!({ "id": 99, "class": "pause", "node": "n1" });
        history.now_ms = kill_ms - pause_ms;
        history.nemesis("invoke", "pause", pause.clone());
        history.now_ms = kill_ms;
        history.nemesis("ok", "pause", pause);
    }
    history.now_ms = kill_ms;
    history.node(1, "log-cut", json!({ "busy": 0 }));
    history.restart(1);
    history.nemesis("ok", "heal", json!({}));

    history.now_ms += 9_000;
    let flushing = json!({ "n0": "declared", "n1": "buffered" });
    history.nemesis("info", "logs-read", json!({ "flushing": flushing, "flush_delays_us": { "n1": 1_000_000 } }));
    history.judge().status.unwrap()
}

#[test]
fn a_message_fits_if_it_was_sent_within_the_delay() {
    assert_eq!([2_000, 2_001].map(|kill_ms| lost(true, 0, kill_ms)), [Held, InDoubt]);
}

#[test]
fn the_delay_does_not_run_during_a_pause() {
    assert_eq!([2_500, 2_501].map(|kill_ms| lost(true, 500, kill_ms)), [Held, InDoubt]);
}

#[test]
fn an_older_message_fits_while_it_may_be_waiting_for_its_turn() {
    assert_eq!([3_000, 3_001].map(|kill_ms| lost(false, 0, kill_ms)), [Held, InDoubt]);
}

#[test]
fn a_message_is_lost_once_it_is_overtaken_and_overdue() {
    assert_eq!([5_000, 5_001].map(|kill_ms| lost(true, 0, kill_ms)), [InDoubt, Violated]);
}

#[test]
fn an_exit_replaces_a_crash_message_as_the_witness_only_within_three_seconds() {
    let shapes = [3_000, 3_001].map(|later_ms| {
        let mut history = Timed::new("survives", &json!({}));
        history.node(1, "forbidden-line", json!({ "lines": ["panic: torn"], "implied": true }));
        history.now_ms += later_ms;
        history.node(1, "exit", json!({ "status": "code 2" }));
        history.judge().witnesses[0].shape.clone()
    });
    assert_eq!(shapes, ["exit", "forbidden-line"]);
}
