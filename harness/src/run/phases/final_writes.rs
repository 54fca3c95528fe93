//! Writes every key, lock and log once more, to show that none is stuck after the faults.
//!
//! A write could repair what a fault left behind, so this follows all final reads. First, logs that no final poll has
//! reached are polled again. The check between two episodes uses the same code for a few keys.
//!
//! Each key has one request at a time, which goes to node after node until one serves it. If all nodes fail, another
//! round begins, for as long as the system may take to settle. Written values must be unique, also among probes.
//!
//! The conductor calls `begin_final_writes` and then `poll_final_writes` until that returns true. Replies arrive at
//! `record_final_write_outcome`. Logs are Kafka-style (`Finals::Series`), and `Ask::Acquire` marks the lock workload.
//!
//! Their progress is in `phases.final_writes`.

use std::collections::{BTreeSet, VecDeque};

use serde_json::{Value, json};
use temblor_workloads::plan::Ask;
use temblor_workloads::workloads::Finals;
use temblor_workloads::workloads::clients::{Outcome, Turn};

use crate::run::conductor::Conductor;
use crate::run::recorder::Type;

/// The most keys that are written again; of more, so many are taken, evenly spread.
const KEYS_MAX: usize = 1_000;
/// How many keys are tried at a time.
const AT_ONCE: usize = 32;

/// The progress of the final writes, or of those between two episodes.
#[derive(Debug, Default)]
pub(in crate::run) struct FinalWrites {
    /// When the writes began, in ns. The conductor sets it on entering the phase.
    pub begun_ns: u64,
    /// Whether the polls of logs are over.
    pub is_writing: bool,
    /// Whether no node has served some key in time.
    pub has_given_up: bool,
    /// The keys that have not been tried yet.
    waiting: VecDeque<u64>,
    /// The keys that are being tried.
    in_progress: Vec<KeyAttempts>,
    /// The node that served last. In many systems only one does.
    last_server: usize,
    /// The value of the latest write.
    last_value: u64,
}

/// The attempts for one key.
#[derive(Debug, Default)]
struct KeyAttempts {
    key: u64,
    /// The client whose request is open.
    client: Option<u32>,
    /// The nodes that have failed in this round.
    failed_nodes: BTreeSet<usize>,
    /// When the current round began, in ns.
    round_ns: u64,
    /// When the next request is due, in ns.
    due_ns: u64,
    /// From when on no lease can explain a failure, in ns.
    lease_over_ns: u64,
}

impl Conductor<'_> {
    /// Begins the final writes, if the system has keys, must recover, and has served since the heal. Returns whether it
    /// did.
    pub(super) fn begin_final_writes(&mut self) -> bool {
        // A run that `ends_early` stops once no reply or delivery is outstanding, and so has no final writes.
        let has_keys = self.workload.asks.is_keyed() || self.key_read_builder().is_some();
        if !self.must_recover() || !has_keys || !self.phases.recovery.has_served || self.phases.ends_early {
            return false;
        }

        // In a workload of logs, the keys whose final poll got no reply are polled again before any write.
        let has_logs = matches!(self.workload.finals, Finals::Series(_));
        let unpolled = self
            .used_keys()
            .into_iter()
            .filter(|key| has_logs && !self.phases.final_reads.answered_parts.contains(key));

        // New values must also exceed those in the plan's transactions, which count their own.
        let last_value = self.task.plan.bodies.values().map(largest_integer).fold(self.highest_used_value(), u64::max);
        self.phases.final_writes = FinalWrites { waiting: unpolled.collect(), last_value, ..FinalWrites::default() };
        true
    }

    /// Begins to write these registers again in the middle of a plan, since a key may be stuck only until a restart.
    pub(super) fn begin_episode_writes(&mut self, keys: BTreeSet<u64>) {
        // Begin at the node that served the last write: time is short, and the others may let each write time out.
        let last_writer = self.phases.recovery.last_write_by_node.iter().max_by_key(|(_, request)| **request);
        self.phases.final_writes = FinalWrites {
            waiting: keys.into_iter().collect(),
            last_server: last_writer.map_or(0, |(node, _)| *node),
            last_value: self.highest_used_value(),
            is_writing: true,
            ..FinalWrites::default()
        };
    }

    /// Sends the due writes between two episodes. Returns whether all have succeeded, which ends them.
    pub(super) fn poll_episode_writes(&mut self) -> bool {
        self.poll_final_writes();

        // Later probes must not write the same values. So count the values used beyond the plan's highest as rounds of
        // probes, which take one value per node.
        let used = self.phases.final_writes.last_value - self.phases.plan_values.highest_value;
        self.phases.probe_rounds = self.phases.probe_rounds.max(used.div_ceil(self.nodes.len() as u64));

        let is_done = self.phases.final_writes.waiting.is_empty() && self.phases.final_writes.in_progress.is_empty();
        if is_done {
            self.phases.final_writes = FinalWrites::default();
        }
        is_done
    }

    /// An upper bound on the values written so far. Probes count on from the plan's highest value, and
    /// each of their rounds uses one value per node.
    fn highest_used_value(&self) -> u64 {
        self.phases.plan_values.highest_value + 1 + (self.phases.probe_rounds + 1) * self.nodes.len() as u64
    }

    /// Whether the final writes may replace stored values. Those to logs and locks don't.
    pub(super) fn final_writes_may_overwrite(&self) -> bool {
        !matches!(self.workload.finals, Finals::Series(_)) && self.workload.asks != Ask::Acquire
    }

    /// Sends the requests that are due, be they polls of logs or writes. Returns whether the phase is over.
    pub(super) fn poll_final_writes(&mut self) -> bool {
        // If nothing more can be sent, wait for the open requests.
        if self.phases.final_writes.has_given_up
            || !(0..self.nodes.len()).any(|node| self.cluster().takes_requests(node))
        {
            return self.requests.clients().open_except_watchers().next().is_none();
        }

        // The writes begin when the polls are done, and the phase is over when the writes are.
        if self.are_final_writes_idle() {
            if self.phases.final_writes.is_writing {
                return true;
            }
            self.begin_writes();
        }

        // Begin with further keys while there is room.
        while self.phases.final_writes.in_progress.len() < AT_ONCE
            && let Some(key) = self.phases.final_writes.waiting.pop_front()
        {
            let lease_over_ns = self.now_ns.max(self.phases.final_writes.begun_ns + self.lease_ns());
            self.phases.final_writes.in_progress.push(KeyAttempts {
                key,
                lease_over_ns,
                round_ns: self.now_ns,
                ..KeyAttempts::default()
            });
        }

        // Send a request for each key that has none open, and whose pause is over.
        let idle = self.phases.final_writes.in_progress.iter().filter(|attempts| attempts.client.is_none());
        let due = Vec::from_iter(idle.filter(|attempts| attempts.due_ns <= self.now_ns).map(|attempts| attempts.key));
        for key in due {
            self.try_key(key);
        }
        false
    }

    /// Whether the polls, or the writes after them, are all done.
    pub(super) fn are_final_writes_idle(&self) -> bool {
        let FinalWrites { waiting, in_progress, .. } = &self.phases.final_writes;
        waiting.is_empty() && in_progress.is_empty() && self.requests.clients().open_except_watchers().next().is_none()
    }

    /// Records the completion of a request, if it is one of the final writes or their polls.
    pub(in crate::run) fn record_final_write_outcome(&mut self, client: u32, node: usize, outcome: Outcome<'_>) {
        let lease_ns = self.lease_ns();
        let Some(at) = self.phases.final_writes.in_progress.iter().position(|attempts| attempts.client == Some(client))
        else {
            return;
        };
        if matches!(outcome, Outcome::Done(_)) {
            self.phases.final_writes.last_server = node;
            self.phases.final_writes.in_progress.remove(at);
            return;
        }

        let attempts = &mut self.phases.final_writes.in_progress[at];
        attempts.client = None;
        attempts.failed_nodes.insert(node);

        // A lock may have been granted, so the next attempt waits until its lease is over.
        if !outcome.is_known() {
            attempts.due_ns = self.now_ns + lease_ns;
        }
    }

    /// Queues the keys to write, and records in the history that the writes begin.
    fn begin_writes(&mut self) {
        // A key that can't be read is a finding already.
        let keys =
            Vec::from_iter(self.used_keys().into_iter().filter(|key| !self.phases.recovery.unread_keys.contains(key)));
        let count = keys.len().min(KEYS_MAX);
        if count < keys.len() {
            self.report.notes.push(format!("{count} of {} keys were written again after the heal", keys.len()));
        }

        self.recorder.nemesis(Type::Info, "rewrite", &json!({ "keys": count }));
        self.phases.final_writes.waiting = (0..count).map(|nth| keys[nth * keys.len() / count]).collect();
        self.phases.final_writes.is_writing = true;
    }

    /// Asks the next node for a key. If all have failed, ends the round, and schedules the next one after
    /// `retry_pause_ns`.
    fn try_key(&mut self, key: u64) {
        let now_ns = self.now_ns;
        let settle_ns = self.task.settle_ns();
        let pause_ns = self.retry_pause_ns();
        let nodes = self.nodes_from_last_server();
        let at = self
            .phases
            .final_writes
            .in_progress
            .iter()
            .position(|attempts| attempts.key == key)
            .expect("it is being tried");
        let attempts = &mut self.phases.final_writes.in_progress[at];

        if let Some(node) = nodes.into_iter().find(|node| !attempts.failed_nodes.contains(node)) {
            let client = self.take_client(node);
            self.phases.final_writes.in_progress[at].client = Some(client);
            return self.send_poll_or_write(client, node, key);
        }

        // Give up only after a whole round that no lease can explain, and after the time to settle.
        if attempts.round_ns >= attempts.lease_over_ns && now_ns >= attempts.lease_over_ns + settle_ns {
            self.phases.final_writes.has_given_up = true;
        }
        attempts.failed_nodes.clear();
        attempts.round_ns = now_ns + pause_ns;
        attempts.due_ns = now_ns + pause_ns;
    }

    /// The nodes that take requests, in rotation from the one that served last.
    fn nodes_from_last_server(&self) -> Vec<usize> {
        let count = self.nodes.len();
        let first = self.phases.final_writes.last_server;
        (first..first + count).map(|node| node % count).filter(|node| self.cluster().takes_requests(*node)).collect()
    }

    /// Sends the first poll of a log or, once the polls are over, a write of a fresh value.
    fn send_poll_or_write(&mut self, client: u32, node: usize, key: u64) {
        let request = match self.workload.finals {
            Finals::Series(first_poll) if !self.phases.final_writes.is_writing => {
                // Make the client send the further polls of this log by itself.
                self.workload_clients().begin_series(client);
                first_poll(key)
            }
            _ => {
                self.phases.final_writes.last_value += 1;
                let plan = self.task.plan;
                let turn = Turn::probe(client, node, self.workload.asks, self.phases.final_writes.last_value, key);
                self.workload_clients().request(plan, turn)
            }
        };
        self.send_request_as(client, node, request);
    }

    /// How long a lock may stay with a client that does not know of it, in ns; 0 in other workloads.
    pub(super) fn lease_ns(&self) -> u64 {
        if self.workload.asks == Ask::Acquire { self.task.plan.surroundings.lease_ms() * 1_000_000 } else { 0 }
    }
}

/// The largest integer in a request's JSON body. Those beyond 32 bits are ignored, to leave room for higher values.
fn largest_integer(body: &Value) -> u64 {
    match body {
        Value::Array(items) => items.iter().map(largest_integer).max().unwrap_or(0),
        Value::Object(fields) => fields.values().map(largest_integer).max().unwrap_or(0),
        number => number.as_u64().filter(|number| *number <= u32::MAX.into()).unwrap_or(0),
    }
}
