//! The bounds of what a backlog and the stop of the senders excuse, in simulated runs. `settle` is 2 s.

use serde_json::{Value, json};

use super::assert_says;
use super::backlogs::{beginning, check, op, restart};
use crate::command::Ended;

/// A run in which a job is sent every 100 ms. All times are in ms.
#[derive(Clone, Copy)]
struct Run {
    promise: &'static str,
    subscriptions: &'static str,
    /// When the job that is sent at a time is handled, if at all.
    handled: fn(u64) -> Option<u64>,
    /// When the server restarts, which ends the first stretch without faults.
    restart: Option<u64>,
    heal: u64,
    /// For how long the run goes on after it has stopped the producer.
    drain: Option<u64>,
}

/// The producer is stopped after 5.5 s.
const DRAINED: Run = Run {
    promise: "validity",
    subscriptions: "from-start",
    handled: |sent| Some(sent + 10),
    restart: None,
    heal: 1_000,
    drain: Some(4_000),
};

impl Run {
    fn check(self, code: i32) -> Ended {
        let stop = self.heal + 4_500;
        let end = stop + self.drain.unwrap_or(0);
        let nemesis = |ms: u64, f: &str, value: Value| op(ms, "nemesis", "info", f, &value);

        let mut ops = beginning(self.promise, self.subscriptions);
        for sent in (100..stop).step_by(100) {
            ops.push(op(sent, "producer", "info", "broadcast", &json!(sent)));
            ops.push(op(sent + 1, "producer", "info", "log-acknowledged", &json!({ "message": sent })));
            ops.extend(
                (self.handled)(sent).filter(|ms| *ms < end).map(|ms| op(ms, "w1", "info", "deliver", &json!(sent))),
            );
        }

        let calm = self.restart.unwrap_or(self.heal);
        ops.push(nemesis(calm, "fault-free", json!({ "during_us": (calm - 1) * 1_000 })));
        ops.extend(self.restart.into_iter().flat_map(restart));
        ops.push(op(self.heal, "nemesis", "ok", "heal", &json!({})));
        ops.push(nemesis(self.heal + 2_000, "demand", json!({})));
        ops.push(nemesis(stop, "demand", json!({ "ended": true })));
        if self.drain.is_some() {
            ops.push(nemesis(stop, "demand", json!({ "stopped": ["producer"] })));
            ops.push(nemesis(end, "demand", json!({ "ended": true })));
        }
        let flushing = json!({ "producer": "declared", "w1": "declared", "w2": "declared" });
        ops.push(nemesis(end, "logs-read", json!({ "flushing": flushing })));
        ops.push(op(end, "nemesis", "ok", "drained", &json!({})));
        check(ops).expect(code)
    }
}

#[apply(trial!)]
fn a_job_is_lost_once_the_workers_have_been_idle_for_twice_settle() {
    // The last job is handled after 5.41 s.
    let loses_one = Run { handled: |sent| (sent != 500).then_some(sent + 10), ..DRAINED };
    Run { drain: Some(3_950), ..loses_one }.check(1);
    assert_says(&Run { drain: Some(3_850), ..loses_one }.check(3), "still working through a backlog");
}

#[apply(trial!)]
fn a_job_that_only_comes_after_the_stop_needs_a_backlog() {
    let freed = Run { handled: |sent| Some(if sent == 500 { 5_600 } else { sent + 10 }), ..DRAINED };
    assert_says(&freed.check(3), "once its sender was stopped");

    // Two workers can hold two fresh jobs, but not three.
    Run { handled: |sent| Some(if sent == 500 || sent >= 5_200 { 5_600 } else { sent + 10 }), ..DRAINED }.check(3);
    Run { handled: |sent| Some(if sent == 500 || sent >= 5_100 { 5_600 } else { sent + 10 }), ..DRAINED }.check(0);
    // The workers are still taking old jobs.
    Run { handled: |sent| Some(if sent <= 500 { 5_100 + sent } else { sent + 10 }), ..DRAINED }.check(0);
}

#[apply(trial!)]
fn a_stopped_sender_may_have_kept_only_its_last_messages() {
    Run { handled: |sent| (sent != 3_400).then_some(sent + 10), ..DRAINED }.check(1);
    let recent = Run { handled: |sent| (sent != 3_600).then_some(sent + 10), ..DRAINED };
    assert_says(&recent.check(3), "set `server = true`");

    // An outbox passes on one message in three, until its stop or until it hangs.
    Run { handled: |sent| (sent <= 1_800).then_some(3 * sent), ..DRAINED }.check(3);
    Run { handled: |sent| (sent <= 1_200).then_some(3 * sent), ..DRAINED }.check(3);
    Run { handled: |sent| (sent <= 1_100).then_some(3 * sent), ..DRAINED }.check(1);
}

#[apply(trial!)]
fn a_late_job_waited_for_its_turn_unless_only_a_restart_can_have_freed_it() {
    let long = Run { heal: 7_000, restart: Some(6_000), ..DRAINED };

    // Job 500 comes after the stop, after the restart, or without any fault.
    Run { handled: |sent| Some(if sent == 500 || sent >= 11_000 { 11_600 } else { sent + 10 }), ..long }.check(0);
    let after_restart = Run { handled: |sent| Some(if sent == 500 { 7_500 } else { sent + 10 }), ..long };
    assert_says(&after_restart.check(3), "came after a later fault");
    Run { restart: None, ..after_restart }.check(0);

    // Every other job waits, so the backlog keeps growing.
    Run { handled: |sent| Some(if sent % 200 == 0 { sent.max(7_500) } else { sent } + 10), ..long }.check(0);

    // The workers are idle for the last `settle` before the restart, or for a little less.
    Run { handled: |sent| Some(if sent == 500 || sent >= 4_000 { sent.max(7_500) } else { sent } + 10), ..long }
        .check(1);
    Run { handled: |sent| Some(if sent == 500 || sent >= 4_100 { sent.max(7_500) } else { sent } + 10), ..long }
        .check(3);
}

#[apply(trial!)]
fn a_consumer_group_must_not_skip_a_job_after_the_heal() {
    for subscriptions in ["from-start", "from-now"] {
        let ordered = Run { promise: "fifo-order", subscriptions, drain: None, ..DRAINED };
        ordered.check(0);
        Run { handled: |sent| (sent != 5_200).then_some(sent + 10), ..ordered }.check(1);

        // The other worker may be about to log this one.
        Run { handled: |sent| (sent != 5_300).then_some(sent + 10), ..ordered }.check(0);
    }
}
