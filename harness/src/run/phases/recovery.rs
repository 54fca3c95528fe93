//! Checks that a system serves again after the heal, by retrying requests during the drain. This applies to real
//! systems and to users' own node programs, but not to temblor's bundled algorithms.
//!
//! The system must serve one probe write, one read, and a read of every key. The probe could repair what a fault left
//! behind, so it waits until the nodes have met their obligations, unless the plan allows a probe right after the heal.
//!
//! Requests are numbered in the order of sending, so a number also marks a point in time.
//!
//! The conductor calls `begin` after the heal, and then `retry_owed_requests` until `has_recovered` holds or the time
//! to settle is up. Each successful reply reaches `record_success`.

use std::collections::{BTreeMap, BTreeSet};

use temblor_workloads::plan::Ask;
use temblor_workloads::workloads::Finals;
use temblor_workloads::workloads::request::Effect;

use super::extra_time::ExtraTime;
use super::obligations::Obligations;
use crate::run::nodes::Nodes;
use crate::run::requests::clients::Pending;
use crate::run::requests::{Context, Requests};
use crate::run::state::{RETRY_PAUSE_NS, Run};

/// The most keys that a node is asked for at a time.
const READS_AT_ONCE: usize = 32;
/// After so many requests without a successful write, a system owes one even without faults.
const UNWRITTEN_MAX: u64 = 20;

/// What a system still has to serve.
#[derive(Debug, Default)]
pub(in crate::run) struct Recovery {
    /// The number of the last request before the heal.
    pub last_request_before_heal: u64,
    /// Whether the system has yet to serve a write.
    pub owes_write: bool,
    /// The nodes that have served a read.
    nodes_read: BTreeSet<usize>,
    /// Whether each node has to serve a read of a key, because each did before the heal.
    owes_every_node: bool,
    /// The keys that nobody has read yet.
    pub unread_keys: BTreeSet<u64>,
    /// The unread key at which the next batch begins, so that keys which are gone don't hide the others.
    next_key: u64,
    /// Whether any request has succeeded since the heal.
    pub has_served: bool,
    /// Whether clients had to ask again.
    has_retried: bool,
    /// The number of the latest write that succeeded, also before the heal.
    pub last_write: u64,
    /// The number of the latest write that succeeded at each node.
    pub last_write_by_node: BTreeMap<usize, u64>,
    /// When the next round of attempts is due, in ns.
    next_ns: u64,
    /// When a further write succeeded or a backlog shrank, in ns. The time to settle begins again then.
    pub settle_restart_ns: u64,
    /// What was still owed when the drain was first extended because the host was busy.
    pub extra_time: Option<ExtraTime>,
}

/// Which heal a drain follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::run) enum Heal {
    First,
    /// The heal after the return of the nodes that the first one left out.
    Second,
}

impl Recovery {
    /// Records a request that succeeded.
    pub(crate) fn record_success(&mut self, now_ns: u64, pending: Pending) {
        if pending.msg_id <= self.last_request_before_heal {
            return;
        }
        let effect = pending.asked.request_type().effect;
        // A watcher's request (`Stream`) is always open, and does not count as service.
        self.has_served |= effect != Effect::Stream;

        if let Some(key) = pending.asked.key_read() {
            // While the system serves, the next batch of keys is read at once, without the usual pause.
            if self.unread_keys.remove(&key) && self.unread_keys.len() >= READS_AT_ONCE && !self.owes_write {
                self.next_ns = now_ns;
            }
            self.nodes_read.insert(pending.node);
        } else if pending.asked.is_read() {
            self.nodes_read.insert(pending.node);
        } else if effect != Effect::Other {
            // `Other` is excluded because such a request may succeed without changing anything.
            self.record_write(now_ns, pending);
        }
    }

    fn record_write(&mut self, now_ns: u64, pending: Pending) {
        self.last_write = self.last_write.max(pending.msg_id);
        let last_at_node = self.last_write_by_node.entry(pending.node).or_default();
        *last_at_node = pending.msg_id.max(*last_at_node);

        // If the owed write needed retries, it gets the whole time to settle from now.
        if self.owes_write && self.has_retried {
            self.settle_restart_ns = now_ns;
        }
        self.owes_write = false;
    }

    /// Decides what a system that must recover owes, at the beginning of the drain.
    pub(crate) fn begin(
        &mut self,
        heal: Heal,
        run: &Run<'_>,
        nodes: &Nodes,
        requests: &Requests,
        obligations: &mut Obligations,
    ) {
        let plan = run.task.plan;

        // If the checks rely on reads of a node's whole contents, or on polls of a Kafka-style log, every node must
        // show all its data again.
        if run.checks_full_reads() || run.task.is_real && run.tracks_log_polls() {
            obligations.reopen();
        }

        // A write is owed after faults, or if none of the latest requests was a successful write.
        let are_writes_in_doubt =
            !plan.faults.is_empty() || self.last_write + UNWRITTEN_MAX < requests.clients.latest_msg_id();
        let did_all_serve_reads = if heal == Heal::Second {
            self.owes_every_node
        } else {
            nodes.serving_nodes().iter().all(|node| self.nodes_read.contains(node))
        };
        // Some workloads allow no extra request in the drain, because it could help a node to catch up.
        *self = Recovery {
            last_request_before_heal: requests.clients.latest_msg_id(),
            owes_write: run.is_probed_at_heal() || are_writes_in_doubt && self.may_send_in_drain(run),
            owes_every_node: run.task.is_real && run.key_read_builder().is_some() && did_all_serve_reads,
            unread_keys: if run.key_read_builder().is_some() { requests.used_keys(run) } else { BTreeSet::new() },
            next_ns: run.now_ns + if run.phases.ends_early { 0 } else { RETRY_PAUSE_NS },
            ..Recovery::default()
        };
    }

    /// Whether the system has served all that it owes, and every restarted node is ready.
    pub(crate) fn has_recovered(&self, run: &Run<'_>, nodes: &Nodes, requests: &Requests) -> bool {
        !self.owes_write
            && !self.owes_read(nodes)
            && !nodes.awaits_restart(run)
            && requests.are_tasks_served(run, nodes)
    }

    /// Whether a key or a node has yet to be read.
    pub(super) fn owes_read(&self, nodes: &Nodes) -> bool {
        !self.unread_keys.is_empty() || self.owes_every_node && !self.is_every_node_read(nodes)
    }

    pub(super) fn is_every_node_read(&self, nodes: &Nodes) -> bool {
        (0..nodes.len()).all(|node| self.nodes_read.contains(&node) || !nodes.takes_requests(node))
    }

    /// Asks again for what is owed, if it is time. The drain began `waited_ns` ago.
    pub(crate) fn retry_owed_requests(&mut self, waited_ns: u64, requests: &mut Requests, cx: &mut Context<'_>) {
        if cx.run.now_ns < self.next_ns || self.has_recovered(cx.run, cx.nodes, requests) {
            return;
        }
        let bound_ns = cx.run.task.settle_ns();
        self.has_retried = true;
        requests.probes.rounds += 1;
        self.next_ns = cx.run.now_ns + cx.run.retry_pause_ns();

        // A write can hide nothing once all data has been shown. If some node serves no reads, the write goes out after
        // half the time to settle.
        let hides_nothing =
            cx.obligations.are_met() || (!self.is_every_node_read(cx.nodes) && waited_ns > bound_ns / 2);

        // The batch of keys wraps around. It goes to each node that has no open request from after the heal.
        let Recovery { unread_keys, next_key, .. } = &*self;
        let keys = Vec::from_iter(
            unread_keys.range(next_key..).chain(unread_keys.range(..next_key)).copied().take(READS_AT_ONCE),
        );
        let has_more_batches = unread_keys.len() > READS_AT_ONCE;
        for node in 0..cx.nodes.len() {
            if requests.clients.has_open_request_since(node, self.last_request_before_heal) {
                continue;
            }
            if has_more_batches && cx.nodes.takes_requests(node) {
                self.next_key = keys[READS_AT_ONCE - 1].wrapping_add(1);
            }
            self.send_owed_reads(node, &keys, requests, cx);
            if self.owes_write && (hides_nothing || cx.run.is_probed_at_heal() && cx.run.may_probe(node)) {
                requests.send_probe(node, cx);
            }
        }
    }

    /// Reads these keys at a node. If there are none but the node itself owes a read, reads the last key.
    fn send_owed_reads(&self, node: usize, keys: &[u64], requests: &mut Requests, cx: &mut Context<'_>) {
        let Some(read) = cx.run.key_read_builder() else { return };
        for &key in keys {
            requests.send_read(node, read(key), cx);
        }

        if keys.is_empty()
            && self.owes_every_node
            && !self.nodes_read.contains(&node)
            && let Some(&key) = requests.used_keys(cx.run).last()
        {
            requests.send_read(node, read(key), cx);
        }
    }

    /// Whether the drain may send reads and probes of its own.
    pub(crate) fn may_send_in_drain(&self, run: &Run<'_>) -> bool {
        match run.task.plan.settle_us {
            // Polling whole logs is of use only if it can end the drain early.
            None => !matches!(run.workload.finals, Finals::Series(_)) || run.tracks_log_polls(),
            // A busy host has earned the system extra time. Only a read can then tell a node that is behind from one
            // that was not asked.
            Some(_) if self.extra_time.is_some() => true,
            // These are the counter workloads. Maelstrom reads counters once, and more reads could help a node catch
            // up.
            Some(_) => run.task.is_real || !matches!(run.workload.asks, Ask::Increment | Ask::Change),
        }
    }
}
