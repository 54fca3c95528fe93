//! Writes every key, lock and log once more, to show that none is stuck after the faults.
//!
//! A write could repair what a fault left behind, so this follows all final reads. First, logs that no final poll has
//! reached are polled again. The check between two episodes uses the same code for a few keys.
//!
//! Each key has one request at a time, which goes to node after node until one serves it. If all nodes fail, another
//! round begins, for as long as the system may take to settle. Written values must be unique, also among probes.
//!
//! The conductor calls `begin` and then `poll` until that returns true. Replies arrive at `record_outcome`. Logs are
//! Kafka-style (`Finals::Series`), and `Ask::Acquire` marks the lock workload.

use std::collections::{BTreeSet, VecDeque};

use serde_json::{Value, json};
use temblor_workloads::workloads::Finals;

use super::final_reads::FinalReads;
use super::recovery::Recovery;
use crate::run::nodes::Nodes;
use crate::run::outputs::Outputs;
use crate::run::recorder::Type;
use crate::run::requests::clients::Pending;
use crate::run::requests::{Completed, Context, Requests};
use crate::run::state::Run;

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
    /// The number of the request that is open.
    request: Option<u64>,
    /// The nodes that have failed in this round.
    failed_nodes: BTreeSet<usize>,
    /// When the current round began, in ns.
    round_ns: u64,
    /// When the next request is due, in ns.
    due_ns: u64,
    /// From when on no lease can explain a failure, in ns.
    lease_over_ns: u64,
}

impl FinalWrites {
    /// Begins the final writes, if the system has keys, must recover, and has served since the heal. Returns whether it
    /// did.
    pub(crate) fn begin(
        &mut self,
        run: &Run<'_>,
        nodes: &Nodes,
        recovery: &Recovery,
        final_reads: &FinalReads,
        requests: &Requests,
    ) -> bool {
        // A run that `ends_early` stops once no reply or delivery is outstanding, and so has no final writes.
        let has_keys = run.workload.asks.is_keyed() || run.key_read_builder().is_some();
        if !run.must_recover() || !has_keys || !recovery.has_served || run.phases.ends_early {
            return false;
        }

        // In a workload of logs, the keys whose final poll got no reply are polled again before any write.
        let has_logs = matches!(run.workload.finals, Finals::Series(_));
        let unpolled =
            requests.used_keys(run).into_iter().filter(|key| has_logs && !final_reads.answered_parts.contains(key));

        // New values must also exceed those in the plan's transactions, which count their own.
        let last_value =
            run.task.plan.bodies.values().map(largest_integer).fold(requests.highest_used_value(nodes), u64::max);
        *self = FinalWrites { waiting: unpolled.collect(), last_value, ..FinalWrites::default() };
        true
    }

    /// Begins to write these registers again in the middle of a plan, since a key may be stuck only until a restart.
    pub(super) fn begin_episode_writes(
        &mut self,
        keys: BTreeSet<u64>,
        nodes: &Nodes,
        recovery: &Recovery,
        requests: &Requests,
    ) {
        // Begin at the node that served the last write: time is short, and the others may let each write time out.
        let last_writer = recovery.last_write_by_node.iter().max_by_key(|(_, request)| **request);
        *self = FinalWrites {
            waiting: keys.into_iter().collect(),
            last_server: last_writer.map_or(0, |(node, _)| *node),
            last_value: requests.highest_used_value(nodes),
            is_writing: true,
            ..FinalWrites::default()
        };
    }

    /// Sends the due writes between two episodes. Returns whether all have succeeded, which ends them.
    pub(super) fn poll_episode_writes(
        &mut self,
        recovery: &Recovery,
        requests: &mut Requests,
        cx: &mut Context<'_>,
    ) -> bool {
        self.poll(recovery, requests, cx);

        // Later probes must not write the same values. So count the values used beyond the plan's highest as rounds of
        // probes, which take one value per node.
        let used = self.last_value - requests.probes.highest_value;
        requests.probes.rounds = requests.probes.rounds.max(used.div_ceil(cx.nodes.len() as u64));

        let is_done = self.waiting.is_empty() && self.in_progress.is_empty();
        if is_done {
            *self = FinalWrites::default();
        }
        is_done
    }

    /// Sends the requests that are due, be they polls of logs or writes. Returns whether the phase is over.
    pub(crate) fn poll(&mut self, recovery: &Recovery, requests: &mut Requests, cx: &mut Context<'_>) -> bool {
        // If nothing more can be sent, wait for the open requests.
        if self.has_given_up || !(0..cx.nodes.len()).any(|node| cx.nodes.takes_requests(node)) {
            return requests.are_all_answered();
        }

        // The writes begin when the polls are done, and the phase is over when the writes are.
        if self.are_idle(requests) {
            if self.is_writing {
                return true;
            }
            self.begin_writes(cx.run, recovery, requests, cx.out);
            cx.end_progress.is_writing_keys = true;
        }

        // Begin with further keys while there is room.
        while self.in_progress.len() < AT_ONCE
            && let Some(key) = self.waiting.pop_front()
        {
            let lease_over_ns = cx.run.now_ns.max(self.begun_ns + cx.run.lease_ns());
            self.in_progress.push(KeyAttempts {
                key,
                lease_over_ns,
                round_ns: cx.run.now_ns,
                ..KeyAttempts::default()
            });
        }

        // Send a request for each key that has none open, and whose pause is over.
        let idle = self.in_progress.iter().filter(|attempts| attempts.request.is_none());
        let due = Vec::from_iter(idle.filter(|attempts| attempts.due_ns <= cx.run.now_ns).map(|attempts| attempts.key));
        for key in due {
            self.try_key(key, requests, cx);
        }
        false
    }

    /// Whether the polls, or the writes after them, are all done.
    pub(crate) fn are_idle(&self, requests: &Requests) -> bool {
        let FinalWrites { waiting, in_progress, .. } = self;
        waiting.is_empty() && in_progress.is_empty() && requests.are_all_answered()
    }

    /// Records the completion of a request, if it is one of the final writes or their polls.
    pub(crate) fn record_outcome(
        &mut self,
        Pending { node, msg_id, .. }: Pending,
        completed: Completed,
        run: &Run<'_>,
    ) {
        let lease_ns = run.lease_ns();
        let Some(at) = self.in_progress.iter().position(|attempts| attempts.request == Some(msg_id)) else {
            return;
        };
        if completed == Completed::Done {
            self.last_server = node;
            self.in_progress.remove(at);
            return;
        }

        let attempts = &mut self.in_progress[at];
        attempts.request = None;
        attempts.failed_nodes.insert(node);

        // A lock may have been granted, so the next attempt waits until its lease is over.
        if completed == Completed::Unknown {
            attempts.due_ns = run.now_ns + lease_ns;
        }
    }

    /// Queues the keys to write, and records in the history that the writes begin.
    fn begin_writes(&mut self, run: &Run<'_>, recovery: &Recovery, requests: &Requests, out: &mut Outputs) {
        // A key that can't be read is a finding already.
        let keys =
            Vec::from_iter(requests.used_keys(run).into_iter().filter(|key| !recovery.unread_keys.contains(key)));
        let count = keys.len().min(KEYS_MAX);
        if count < keys.len() {
            out.notes.push(format!("{count} of {} keys were written again after the heal", keys.len()));
        }

        out.recorder.nemesis(Type::Info, "rewrite", &json!({ "keys": count }));
        self.waiting = (0..count).map(|nth| keys[nth * keys.len() / count]).collect();
        self.is_writing = true;
    }

    /// Asks the next node for a key. If all have failed, ends the round, and schedules the next one after
    /// `retry_pause_ns`.
    fn try_key(&mut self, key: u64, requests: &mut Requests, cx: &mut Context<'_>) {
        let now_ns = cx.run.now_ns;
        let settle_ns = cx.run.task.settle_ns();
        let pause_ns = cx.run.retry_pause_ns();
        let candidates = self.nodes_from_last_server(cx.nodes);
        let at = self.in_progress.iter().position(|attempts| attempts.key == key).expect("it is being tried");
        let attempts = &mut self.in_progress[at];

        if let Some(node) = candidates.into_iter().find(|node| !attempts.failed_nodes.contains(node)) {
            attempts.request = Some(requests.clients.latest_msg_id() + 1);
            return self.send_poll_or_write(node, key, requests, cx);
        }

        // Give up only after a whole round that no lease can explain, and after the time to settle.
        if attempts.round_ns >= attempts.lease_over_ns && now_ns >= attempts.lease_over_ns + settle_ns {
            self.has_given_up = true;
        }
        attempts.failed_nodes.clear();
        attempts.round_ns = now_ns + pause_ns;
        attempts.due_ns = now_ns + pause_ns;
    }

    /// The nodes that take requests, in rotation from the one that served last.
    fn nodes_from_last_server(&self, nodes: &Nodes) -> Vec<usize> {
        let count = nodes.len();
        let first = self.last_server;
        (first..first + count).map(|node| node % count).filter(|node| nodes.takes_requests(*node)).collect()
    }

    /// Sends the first poll of a log or, once the polls are over, a write of a fresh value.
    fn send_poll_or_write(&mut self, node: usize, key: u64, requests: &mut Requests, cx: &mut Context<'_>) {
        match cx.run.workload.finals {
            Finals::Series(first_poll) if !self.is_writing => requests.send_first_poll(node, first_poll(key), cx),
            _ => {
                self.last_value += 1;
                requests.send_write(node, key, self.last_value, cx);
            }
        }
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
