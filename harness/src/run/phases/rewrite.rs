//! The last phase of a system that has to come back: every key, lock and log is written once more.
//!
//! A write could repair what a fault left behind, so this follows all final reads. Before it, logs that no final poll has reached
//! are polled again. Each key has one request at a time, which goes to node after node until one serves it.

use std::collections::{BTreeSet, VecDeque};

use serde_json::{Value, json};
use temblor_workloads::plan::Ask;
use temblor_workloads::workloads::Finals;
use temblor_workloads::workloads::clients::{Outcome, Turn};

use crate::run::conductor::Conductor;
use crate::run::recorder::Type;

/// The most keys that are written again; of more, so many are taken, evenly spread.
const KEYS_MAX: usize = 1_000;
/// How many are tried at a time.
const AT_ONCE: usize = 32;

/// The state of that phase.
#[derive(Debug, Default)]
pub(in crate::run) struct Rewrite {
    /// When it began, in ns.
    pub begun_ns: u64,
    /// Whether the polls are over.
    pub is_writing: bool,
    /// Whether some key stayed without service.
    pub has_given_up: bool,
    waiting: VecDeque<u64>,
    tried: Vec<Attempts>,
    /// The node that served last. In many systems only one does.
    server: usize,
    /// The number of the latest write.
    number: u64,
}

/// The attempts for one key.
#[derive(Debug, Default)]
struct Attempts {
    key: u64,
    /// The client whose request is open.
    client: Option<u32>,
    /// The nodes that have failed in this round.
    refusers: BTreeSet<usize>,
    /// The beginning of this round, and the time of the next request, in ns.
    round_ns: u64,
    due_ns: u64,
    /// From when on no lease can explain a failure, in ns.
    owed_ns: u64,
}

impl Conductor<'_> {
    /// Begins that phase, if the run has one. Returns whether it did.
    pub(super) fn begin_rewrite(&mut self) -> bool {
        let has_keys = self.workload.asks.is_keyed() || self.key_read().is_some();
        if !self.awaits_recovery() || !has_keys || !self.phases.recovery.is_served || self.phases.is_hasty {
            return false;
        }
        let is_series = matches!(self.workload.finals, Finals::Series(_));
        let unpolled = self.keys().into_iter().filter(|key| is_series && !self.phases.finals.answered.contains(key));
        // Transactions count their own values.
        let number = self.task.plan.bodies.values().map(largest).fold(self.last_probe_number(), u64::max);
        self.phases.rewrite = Rewrite { waiting: unpolled.collect(), number, ..Rewrite::default() };
        true
    }

    /// Begins to write these registers again, in the middle of a plan.
    pub(super) fn begin_early_rewrite(&mut self, keys: BTreeSet<u64>) {
        // Time is short, and the other nodes may let each write time out.
        let last_writer = self.phases.recovery.writes.iter().max_by_key(|(_, request)| **request);
        self.phases.rewrite = Rewrite {
            waiting: keys.into_iter().collect(),
            server: last_writer.map_or(0, |(node, _)| *node),
            number: self.last_probe_number(),
            is_writing: true,
            ..Rewrite::default()
        };
    }

    /// Sends those of these writes that are due. Returns whether all have succeeded, which ends the rewrite.
    pub(super) fn look_at_early_rewrite(&mut self) -> bool {
        self.look_at_rewrite();

        // Later probes must not write the same values.
        let used = self.phases.rewrite.number - self.phases.extent.last_number;
        self.phases.probe_rounds = self.phases.probe_rounds.max(used.div_ceil(self.nodes.len() as u64));

        let is_done = self.phases.rewrite.waiting.is_empty() && self.phases.rewrite.tried.is_empty();
        if is_done {
            self.phases.rewrite = Rewrite::default();
        }
        is_done
    }

    /// No operation or probe so far has a greater number than this.
    fn last_probe_number(&self) -> u64 {
        self.phases.extent.last_number + 1 + (self.phases.probe_rounds + 1) * self.nodes.len() as u64
    }

    /// Whether its writes may replace stored values. Those to logs and locks don't.
    pub(super) fn rewrite_may_overwrite(&self) -> bool {
        !matches!(self.workload.finals, Finals::Series(_)) && self.workload.asks != Ask::Acquire
    }

    /// Sends the requests that are due. Returns whether the phase is over.
    pub(super) fn look_at_rewrite(&mut self) -> bool {
        if self.phases.rewrite.has_given_up || !(0..self.nodes.len()).any(|node| self.cluster().takes_requests(node)) {
            return self.requests.clients().awaited().next().is_none();
        }
        if self.is_rewrite_idle() {
            if self.phases.rewrite.is_writing {
                return true;
            }
            self.begin_writes();
        }
        while self.phases.rewrite.tried.len() < AT_ONCE
            && let Some(key) = self.phases.rewrite.waiting.pop_front()
        {
            let owed_ns = self.now_ns.max(self.phases.rewrite.begun_ns + self.lease_ns());
            self.phases.rewrite.tried.push(Attempts { key, owed_ns, round_ns: self.now_ns, ..Attempts::default() });
        }
        let is_due = |of: &&Attempts| of.client.is_none() && of.due_ns <= self.now_ns;
        let due: Vec<u64> = self.phases.rewrite.tried.iter().filter(is_due).map(|of| of.key).collect();
        due.into_iter().for_each(|key| self.try_key(key));
        false
    }

    /// Whether the polls, or the writes after them, are all done.
    pub(super) fn is_rewrite_idle(&self) -> bool {
        let Rewrite { waiting, tried, .. } = &self.phases.rewrite;
        waiting.is_empty() && tried.is_empty() && self.requests.clients().awaited().next().is_none()
    }

    /// Takes the end of any request.
    pub(in crate::run) fn rewritten(&mut self, client: u32, node: usize, outcome: Outcome<'_>) {
        let lease_ns = self.lease_ns();
        let Some(at) = self.phases.rewrite.tried.iter().position(|of| of.client == Some(client)) else { return };
        if matches!(outcome, Outcome::Done(_)) {
            self.phases.rewrite.server = node;
            self.phases.rewrite.tried.remove(at);
            return;
        }
        let attempts = &mut self.phases.rewrite.tried[at];
        attempts.client = None;
        attempts.refusers.insert(node);
        // It may have been granted.
        if !outcome.is_known() {
            attempts.due_ns = self.now_ns + lease_ns;
        }
    }

    fn begin_writes(&mut self) {
        // A key that can't be read is a finding already.
        let keys = Vec::from_iter(self.keys().into_iter().filter(|key| !self.phases.recovery.unread.contains(key)));
        let count = keys.len().min(KEYS_MAX);
        if count < keys.len() {
            self.report.notes.push(format!("{count} of {} keys were written again after the heal", keys.len()));
        }
        self.recorder.nemesis(Type::Info, "rewrite", &json!({ "keys": count }));
        self.phases.rewrite.waiting = (0..count).map(|nth| keys[nth * keys.len() / count]).collect();
        self.phases.rewrite.is_writing = true;
    }

    /// Asks the next node for a key, or ends a round in which all have failed.
    fn try_key(&mut self, key: u64) {
        let (now_ns, count, server) = (self.now_ns, self.nodes.len(), self.phases.rewrite.server);
        let (settle_ns, pause_ns) = (self.task.bound_ms * 1_000_000, self.pause_ns());
        let nodes =
            (server..server + count).map(|node| node % count).filter(|node| self.cluster().takes_requests(*node));
        let nodes = Vec::from_iter(nodes);
        let attempts = self.phases.rewrite.tried.iter_mut().find(|of| of.key == key).expect("it is being tried");
        let Some(node) = nodes.into_iter().find(|node| !attempts.refusers.contains(node)) else {
            self.phases.rewrite.has_given_up |=
                attempts.round_ns >= attempts.owed_ns && now_ns >= attempts.owed_ns + settle_ns;
            attempts.refusers.clear();
            (attempts.round_ns, attempts.due_ns) = (now_ns + pause_ns, now_ns + pause_ns);
            return;
        };
        let client = self.take_client(node);
        self.phases.rewrite.tried.iter_mut().filter(|of| of.key == key).for_each(|of| of.client = Some(client));
        let asked = match self.workload.finals {
            Finals::Series(first) if !self.phases.rewrite.is_writing => {
                self.workload_clients().begin_series(client);
                first(key)
            }
            _ => {
                self.phases.rewrite.number += 1;
                let (plan, turn) =
                    (self.task.plan, Turn::probe(client, node, self.workload.asks, self.phases.rewrite.number, key));
                self.workload_clients().request(plan, turn)
            }
        };
        self.ask_as(client, node, asked);
    }

    /// How long a lock may stay with a client that does not know of it, in ns; 0 in other workloads.
    pub(super) fn lease_ns(&self) -> u64 {
        if self.workload.asks == Ask::Acquire { self.task.plan.surroundings.lease_ms() * 1_000_000 } else { 0 }
    }
}

/// The largest number in a body that leaves room for more.
fn largest(body: &Value) -> u64 {
    match body {
        Value::Array(items) => items.iter().map(largest).max().unwrap_or(0),
        Value::Object(fields) => fields.values().map(largest).max().unwrap_or(0),
        number => number.as_u64().filter(|number| *number <= u32::MAX.into()).unwrap_or(0),
    }
}
