//! Work queues whose workers fall behind, or keep up, in simulated runs whose truth is known.

use serde_json::{Value, json};

use super::assert_says;
use crate::command::{Ended, Temblor};

const SETTLE_MS: u64 = 2_000;
const SEND_INTERVAL_MS: u64 = 50;
const WORKERS: [&str; 2] = ["w1", "w2"];

/// A run without faults, in which two workers take a producer's jobs in order.
#[derive(Clone, Copy)]
struct Queue {
    promise: &'static str,
    /// How long a worker takes for one job, in ms.
    work_ms: u64,
    heal_ms: u64,
    /// The producer is silent between these times, in ms.
    silence_ms: (u64, u64),
    /// A job that is acknowledged, but never handed out.
    lost: Option<u64>,
    /// When job 5 is handled, if it needs a retry, in ms.
    straggler_ms: Option<u64>,
    /// When the workers stop for good, in ms.
    stuck_ms: u64,
    /// When the server restarts, with all its jobs, in ms.
    restart_ms: Option<u64>,
    /// Whether the jobs are spread over many groups.
    has_groups: bool,
}

const KEEPS_UP: Queue = Queue {
    promise: "validity",
    work_ms: 20,
    heal_ms: 1_000,
    silence_ms: (0, 0),
    lost: None,
    straggler_ms: None,
    stuck_ms: u64::MAX,
    restart_ms: None,
    has_groups: false,
};
/// The workers handle one job in four.
const FALLS_BEHIND: Queue = Queue { work_ms: 400, ..KEEPS_UP };

impl Queue {
    fn check(self, code: i32) -> Ended {
        let demand_ms = self.heal_ms + SETTLE_MS;
        let end_ms = demand_ms + 500 + SETTLE_MS;
        let subscriptions = if self.promise == "fifo-order" { "from-now" } else { "from-start" };
        let mut ops = beginning(self.promise, subscriptions);
        ops.extend(self.jobs(end_ms));
        ops.extend(self.restart_ms.into_iter().flat_map(restart));

        let summary = json!({ "flushing": { "producer": "declared", "w1": "declared", "w2": "declared" } });
        ops.extend([
            op(self.heal_ms, "nemesis", "info", "fault-free", &json!({ "during_us": (self.heal_ms - 1) * 1_000 })),
            op(self.heal_ms, "nemesis", "ok", "heal", &json!({})),
            op(demand_ms, "nemesis", "info", "demand", &json!({})),
            op(end_ms, "nemesis", "info", "demand", &json!({ "ended": true, "met": false })),
            op(end_ms, "nemesis", "info", "logs-read", &summary),
            op(end_ms, "nemesis", "ok", "drained", &json!({})),
        ]);

        check(ops).expect(code)
    }

    /// The sends and the deliveries until this time.
    fn jobs(self, end_ms: u64) -> Vec<Value> {
        let mut ops = Vec::new();
        let mut free_from_ms = [0; 2];
        for job in 1..end_ms / SEND_INTERVAL_MS {
            let sent_ms = job * SEND_INTERVAL_MS;
            if (self.silence_ms.0..self.silence_ms.1).contains(&sent_ms) {
                continue;
            }
            let value = if self.has_groups { json!({ "message": job, "group": job % 30 }) } else { json!(job) };
            ops.push(op(sent_ms, "producer", "info", "broadcast", &value));
            ops.push(op(sent_ms + 1, "producer", "info", "log-acknowledged", &json!({ "message": job })));
            if self.lost == Some(job) {
                continue;
            }
            if let Some(retry_ms) = self.straggler_ms.filter(|_| job == 5) {
                ops.push(op(retry_ms, WORKERS[0], "info", "deliver", &value));
                continue;
            }

            let worker = usize::from(free_from_ms[1] < free_from_ms[0]);
            free_from_ms[worker] = free_from_ms[worker].max(sent_ms + 2) + self.work_ms;
            if free_from_ms[worker] < end_ms.min(self.stuck_ms) {
                ops.push(op(free_from_ms[worker], WORKERS[worker], "info", "deliver", &value));
            }
        }
        ops
    }
}

/// The first line of a history, and the starts of its nodes.
pub(super) fn beginning(promise: &str, subscriptions: &str) -> Vec<Value> {
    let role = |name: &str, nodes: &[&str]| json!({ "name": name, "nodes": nodes, "serves": name != "server", "faulty_max": 1 });
    let header = json!({
        "format": 1, "system": "queue", "nodes": ["server", "producer", "w1", "w2"], "crashes": "recover", "faulty_max": 3,
        "ok": "delivered", "promises": { promise: "always" }, "settle_us": SETTLE_MS * 1_000,
        "roles": [role("server", &["server"]), role("producer", &["producer"]), role("worker", &WORKERS)],
        "guarantees": {
            "logs": { "acknowledged": ["producer"], "broadcast": ["producer"], "deliver": WORKERS },
            "messaging": { "subscriptions": subscriptions, "consumer_groups": [WORKERS] },
            "watches_logs": true,
        },
    });
    let mut ops = vec![op(0, "nemesis", "info", "run", &header)];
    for node in ["server", "producer", "w1", "w2"] {
        ops.push(op(1, node, "info", "start", &json!({ "incarnation": 1 })));
    }
    ops
}

/// Checks these ops, in the order of their times.
pub(super) fn check(mut ops: Vec<Value>) -> Ended {
    ops.sort_by_key(|op| op["time"].as_u64());
    let mut history = String::new();
    for (index, mut op) in ops.into_iter().enumerate() {
        op["index"] = index.into();
        history += &format!("{op}\n");
    }
    let temblor = Temblor::new();
    temblor.write("history.jsonl", history);
    temblor.run("check history.jsonl")
}

pub(super) fn op(ms: u64, process: &str, kind: &str, f: &str, value: &Value) -> Value {
    json!({ "time": ms * 1_000_000, "process": process, "type": kind, "f": f, "value": value })
}

pub(super) fn restart(ms: u64) -> [Value; 4] {
    let kill = json!({ "id": 1, "class": "kill", "node": "server" });
    [
        op(ms, "nemesis", "invoke", "kill", &kill),
        op(ms, "server", "info", "exit", &json!({ "status": "signal 9" })),
        op(ms, "nemesis", "ok", "kill", &kill),
        op(ms + 5, "server", "info", "start", &json!({ "incarnation": 2 })),
    ]
}

#[apply(trial!)]
fn a_correct_queue_is_never_red_at_any_pace() {
    for (promise, has_groups) in [("validity", false), ("validity", true), ("agreement", false), ("fifo-order", false)]
    {
        for work_ms in [20, 100] {
            Queue { promise, has_groups, work_ms, heal_ms: 9_000, ..KEEPS_UP }.check(0);
        }
        // Agreement is only owed once a worker has delivered the job.
        let code = if promise == "agreement" { 0 } else { 3 };
        for work_ms in [130, 200, 900] {
            let ended = Queue { promise, has_groups, work_ms, heal_ms: 9_000, ..KEEPS_UP }.check(code);
            assert!(code == 0 || ended.out_has("still working through a backlog"), "{}", ended.out);
        }
    }
}

#[apply(trial!)]
fn a_long_backlog_that_clears_before_the_end_passes_with_a_caveat() {
    // The last jobs before the silence wait for almost 4 s.
    let queue = Queue { work_ms: 200, heal_ms: 6_000, silence_ms: (3_900, 7_900), ..KEEPS_UP };
    assert_says(&queue.check(0), "w1 and w2 did not clear a backlog");
}

#[apply(trial!)]
fn one_late_job_is_no_backlog() {
    // Job 5 comes in the last second, and job 69 is the last one that is due.
    let queue = Queue { straggler_ms: Some(5_000), ..KEEPS_UP };
    queue.check(0);
    Queue { lost: Some(69), ..queue }.check(1);
    Queue { stuck_ms: 1_000, ..queue }.check(1);
}

#[apply(trial!)]
fn a_job_that_busy_workers_have_passed_may_be_at_the_back_of_the_queue() {
    for has_groups in [false, true] {
        Queue { lost: Some(20), has_groups, ..FALLS_BEHIND }.check(3);
        assert_says(&Queue { lost: Some(20), has_groups, ..KEEPS_UP }.check(1), "violated once");
    }
}

#[apply(trial!)]
fn workers_that_stop_or_keep_up_have_no_backlog() {
    // The run ends after 5.5 s.
    Queue { stuck_ms: 4_400, ..FALLS_BEHIND }.check(1);
    Queue { stuck_ms: 5_000, ..FALLS_BEHIND }.check(3);

    // This is the last job that is due.
    Queue { lost: Some(69), ..KEEPS_UP }.check(1);
    Queue { lost: Some(69), work_ms: 100, ..KEEPS_UP }.check(1);
}

#[apply(trial!)]
fn a_restart_proves_that_jobs_are_stored_only_if_more_wait_than_the_workers_hold() {
    let queue = Queue { heal_ms: 1_500, silence_ms: (1_000, 3_000), restart_ms: Some(960), ..KEEPS_UP };
    for work_ms in [20, 90] {
        let ended = Queue { work_ms, ..queue }.check(0);
        assert_says(&ended, "untested: too few jobs were seen waiting when server restarted");
    }
    assert_says(&Queue { work_ms: 115, ..queue }.check(0), "OK: every promised property held");
    assert_says(&Queue { restart_ms: None, ..queue }.check(0), "OK: every promised property held");
}
