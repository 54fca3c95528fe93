//! Checks that a system serves again after the heal, by retrying requests during the drain. This applies to real
//! systems and to users' own node programs, but not to temblor's bundled algorithms.
//!
//! The system must serve one probe write, one read, and a read of every key. The probe could repair what a fault left
//! behind, so it waits until the nodes have met their obligations, unless the plan allows a probe right after the heal.
//!
//! Requests are numbered in the order of sending, so a number also marks a point in time.
//!
//! The conductor calls `begin_recovery` after the heal, and then `retry_owed_requests` until `has_recovered` holds or
//! the time to settle is up. Each successful reply reaches `Recovery::record_success`, in `phases.recovery`.

use std::collections::{BTreeMap, BTreeSet};

use temblor_checkers::header::Acknowledges;
use temblor_workloads::plan::Plan;
use temblor_workloads::workloads::Workload;
use temblor_workloads::workloads::clients::Turn;
use temblor_workloads::workloads::request::Effect;

use super::extra_time::ExtraTime;
use crate::run::client_op::Asked;
use crate::run::conductor::Conductor;
use crate::run::nodes::state::Stage;
use crate::run::requests::clients::Pending;

/// The most attempts within the time to settle.
const ROUNDS_MAX: u64 = 40;
/// The shortest pause between two rounds of attempts, in ns.
const PAUSE_NS: u64 = 50_000_000;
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

/// The numbers and keys that a plan uses.
#[derive(Debug)]
pub(in crate::run) struct PlanValues {
    /// The highest value that the plan writes or broadcasts. Probes use higher ones.
    pub highest_value: u64,
    pub keys: BTreeSet<u64>,
}

impl PlanValues {
    /// Collects the numbers and keys of a plan.
    pub fn from_plan(plan: &Plan, workload: &Workload) -> Self {
        let numbers = plan.operations.iter().map(|operation| operation.number);
        // A rule reacts to a delivery by broadcasting a further message, whose number is `rule.broadcast`.
        let highest_value = numbers.chain(plan.rules.iter().map(|rule| rule.broadcast)).max().unwrap_or(0);
        Self {
            highest_value,
            keys: plan.operations.iter().flat_map(|operation| workload.keys(plan, operation)).collect(),
        }
    }
}

impl Recovery {
    /// Records a request that succeeded.
    pub fn record_success(&mut self, now_ns: u64, pending: Pending) {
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
}

// `self.task` is the run's input: its plan of requests and faults, the history's header, and its time limits.
impl Conductor<'_> {
    /// Whether clients keep asking after the heal. Only then does the history's header state the time to settle.
    pub(super) fn must_recover(&self) -> bool {
        self.task.header.settle_us.is_some()
    }

    /// Decides what the system owes, at the beginning of the drain.
    pub(super) fn begin_recovery(&mut self) {
        // The time to settle counts from here.
        self.phases.readiness.drain_begun_ns = self.now_ns;
        let plan = self.task.plan;
        if plan.operations.is_empty() {
            return;
        }

        // A second heal follows when nodes that were left out of the first one return. Long-running clients, such as
        // watchers, then just go on, and those of a returning node have been waiting for it.
        let is_second_heal = self.phases.faulty.have_returned();
        if !is_second_heal {
            self.begin_final_tasks();
        }
        if !self.must_recover() {
            return;
        }

        // If the checks rely on reads of a node's whole contents, or on polls of a Kafka-style log, every node must
        // show all its data again.
        if self.checks_full_reads() || self.task.is_real && self.tracks_log_polls() {
            self.obligations.reopen();
        }

        // A write is owed after faults, or if none of the latest requests was a successful write.
        let are_writes_in_doubt = !plan.faults.is_empty()
            || self.phases.recovery.last_write + UNWRITTEN_MAX < self.requests.clients().latest_msg_id();
        let did_all_serve_reads = if is_second_heal {
            self.phases.recovery.owes_every_node
        } else {
            self.serving_nodes().iter().all(|node| self.phases.recovery.nodes_read.contains(node))
        };
        // Some workloads allow no extra request in the drain, because it could help a node to catch up.
        self.phases.recovery = Recovery {
            last_request_before_heal: self.requests.clients().latest_msg_id(),
            owes_write: self.is_probed_at_heal() || are_writes_in_doubt && self.may_send_in_drain(),
            owes_every_node: self.task.is_real && self.key_read_builder().is_some() && did_all_serve_reads,
            unread_keys: if self.key_read_builder().is_some() { self.used_keys() } else { BTreeSet::new() },
            next_ns: self.now_ns + if self.phases.ends_early { 0 } else { PAUSE_NS },
            ..Recovery::default()
        };
    }

    /// Whether the system has served all that it owes, and every restarted node is ready.
    pub(super) fn has_recovered(&self) -> bool {
        !self.phases.recovery.owes_write && !self.owes_read() && !self.awaits_restart() && self.are_tasks_served()
    }

    /// Whether a key or a node has yet to be read.
    pub(super) fn owes_read(&self) -> bool {
        !self.phases.recovery.unread_keys.is_empty()
            || self.phases.recovery.owes_every_node && !self.is_every_node_read()
    }

    pub(super) fn is_every_node_read(&self) -> bool {
        (0..self.nodes.len())
            .all(|node| self.phases.recovery.nodes_read.contains(&node) || !self.cluster().takes_requests(node))
    }

    /// Whether a restarted node still has to get ready.
    pub(super) fn awaits_restart(&self) -> bool {
        (0..self.nodes.len()).any(|node| self.is_restarting(node) && self.cluster().is_reachable_member(node))
    }

    /// Whether a node is starting again, so that its silence is judged as a failure to recover.
    pub(super) fn is_restarting(&self, node: usize) -> bool {
        self.must_recover() && self.nodes[node].stage == Stage::Starting && self.nodes[node].incarnation > 1
    }

    /// Whether nodes get a probe right after the heal. They do if the system's `ok` means "delivered", not just
    /// "taken".
    pub(super) fn is_probed_at_heal(&self) -> bool {
        // `temblor test --rate 0` gives a `strict` plan without operations. A probe alone must not earn it an OK.
        let has_no_load = self.task.plan.surroundings.strict && self.task.plan.operations.is_empty();
        self.task.header.ok == Acknowledges::Delivered && !has_no_load
    }

    /// Asks again for what is owed, if it is time. The drain began `waited_ns` ago.
    pub(super) fn retry_owed_requests(&mut self, waited_ns: u64) {
        if self.now_ns < self.phases.recovery.next_ns || self.has_recovered() {
            return;
        }
        let bound_ns = self.task.settle_ns();
        self.phases.recovery.has_retried = true;
        self.phases.probe_rounds += 1;
        self.phases.recovery.next_ns = self.now_ns + self.retry_pause_ns();

        // A write can hide nothing once all data has been shown. If some node serves no reads, the write goes out after
        // half the time to settle.
        let hides_nothing = self.obligations.are_met() || (!self.is_every_node_read() && waited_ns > bound_ns / 2);

        // The batch of keys wraps around. It goes to each node that has no open request from after the heal.
        let Recovery { unread_keys, next_key, .. } = &self.phases.recovery;
        let keys = Vec::from_iter(
            unread_keys.range(next_key..).chain(unread_keys.range(..next_key)).copied().take(READS_AT_ONCE),
        );
        let has_more_batches = unread_keys.len() > READS_AT_ONCE;
        for node in 0..self.nodes.len() {
            if self.requests.clients().has_open_request_since(node, self.phases.recovery.last_request_before_heal) {
                continue;
            }
            if has_more_batches && self.cluster().takes_requests(node) {
                self.phases.recovery.next_key = keys[READS_AT_ONCE - 1].wrapping_add(1);
            }
            self.send_owed_reads(node, &keys);
            if self.phases.recovery.owes_write && (hides_nothing || self.is_probed_at_heal() && self.may_probe(node)) {
                self.send_probe(node);
            }
        }
    }

    /// Reads these keys at a node. If there are none but the node itself owes a read, reads the last key.
    fn send_owed_reads(&mut self, node: usize, keys: &[u64]) {
        let Some(read) = self.key_read_builder() else { return };
        for &key in keys {
            self.send_read(node, read(key));
        }

        let recovery = &self.phases.recovery;
        if keys.is_empty()
            && recovery.owes_every_node
            && !recovery.nodes_read.contains(&node)
            && let Some(&key) = self.used_keys().last()
        {
            self.send_read(node, read(key));
        }
    }

    /// The pause between two rounds of attempts, in ns.
    pub(in crate::run) fn retry_pause_ns(&self) -> u64 {
        (self.task.settle_ns() / ROUNDS_MAX).max(if self.phases.ends_early { 0 } else { PAUSE_NS })
    }

    /// Whether a node has an open request after the one with this number. Renewals of leases don't count: their holders
    /// keep retrying, so at a node that hangs, one is always open.
    pub(super) fn is_busy_since(&self, node: usize, since: u64) -> bool {
        let mut open = self
            .requests
            .clients()
            .open_except_watchers()
            .filter(|pending| !matches!(pending.asked, Asked::Renew { .. }));
        open.any(|pending| pending.node == node && pending.msg_id > since)
    }

    /// Whether the plan lets a node have a request right after the heal.
    pub(super) fn may_probe(&self, node: usize) -> bool {
        !self.task.plan.unprobed.iter().any(|name| name == self.name(node))
    }

    /// Sends a node one more request that changes something, and that is not in the plan.
    pub(in crate::run) fn send_probe(&mut self, node: usize) {
        self.send_probe_for_key(node, self.probed_key());
    }

    /// Sends a node a probe for the first key of the plan, so that it can conflict with an open request.
    pub(in crate::run) fn send_conflicting_write(&mut self, node: usize) {
        self.send_probe_for_key(node, self.phases.plan_values.keys.first().copied().unwrap_or(0));
        self.phases.probe_rounds += 1;
    }

    fn send_probe_for_key(&mut self, node: usize, key: u64) {
        if !self.cluster().takes_requests(node) || self.holds_requests_back() {
            return;
        }

        // Each node and round has a value of its own.
        let number = self.phases.plan_values.highest_value
            + 1
            + node as u64
            + self.phases.probe_rounds * self.nodes.len() as u64;
        let client = self.take_client(node);

        // `asks` is the workload's kind of write. Routing may divert it from a key that must be read first, to keep a
        // lost write visible.
        let route = self.route(node, self.workload.asks, number, key);
        let plan = self.task.plan;
        // The workload builds the request for this client's turn, and `send_request_as` sends it.
        let turn = Turn::probe(client, node, route.ask, number, route.key);
        let asked = self.workload_clients().request(plan, turn);
        self.send_request_as(client, node, route.apply(asked));
        // Send the reads that routing is waiting for, if any are due.
        self.send_evidence_reads();
    }

    /// The key that probes write. A write would hide what the faults left under a key, so the probes between scenes
    /// share a key of their own, and those after the heal another.
    pub(super) fn probed_key(&self) -> u64 {
        let last = self.phases.plan_values.keys.last().copied().unwrap_or(0);
        // In a lock workload, each round takes a fresh key: an earlier lock may be held beyond the time to settle.
        if self.must_recover() && self.lease_ns() > 0 {
            return last.saturating_add(1 + self.phases.probe_rounds);
        }

        if self.key_read_builder().is_none() {
            return last;
        }
        let follows_scene_probes = self.phases.has_heal_begun && !self.task.plan.scenes.is_empty();
        last.saturating_add(if follows_scene_probes { 2 } else { 1 })
    }
}
