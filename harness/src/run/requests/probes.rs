//! Sends probes: writes outside the plan, which test whether the system serves. Their values and keys avoid those of
//! the plan.

use std::collections::BTreeSet;

use temblor_workloads::plan::Plan;
use temblor_workloads::workloads::Workload;
use temblor_workloads::workloads::clients::Turn;

use super::{Context, Requests};
use crate::run::nodes::Nodes;
use crate::run::nodes::state::Stage;
use crate::run::state::Run;

/// The values and keys that probes derive theirs from.
#[derive(Debug)]
pub(in crate::run) struct Probes {
    /// The highest value that the plan writes or broadcasts. Probes use higher ones.
    pub highest_value: u64,
    /// The keys of the plan.
    pub keys: BTreeSet<u64>,
    /// The rounds of probes so far. Each round writes values of its own.
    pub rounds: u64,
}

impl Probes {
    pub(crate) fn new(plan: &Plan, workload: &Workload) -> Self {
        let numbers = plan.operations.iter().map(|operation| operation.number);
        // A rule reacts to a delivery by broadcasting a further message, whose number is `rule.broadcast`.
        let highest_value = numbers.chain(plan.rules.iter().map(|rule| rule.broadcast)).max().unwrap_or(0);
        let keys = plan.operations.iter().flat_map(|operation| workload.keys(plan, operation)).collect();
        Self { highest_value, keys, rounds: 0 }
    }

    /// Makes probes write or broadcast only values above this one.
    pub(crate) fn count_from(&mut self, value: u64) {
        self.highest_value = self.highest_value.max(value);
    }
}

impl Requests {
    /// Sends a node one more request that changes something, and that is not in the plan.
    pub(crate) fn send_probe(&mut self, node: usize, cx: &mut Context<'_>) {
        self.send_probe_for_key(node, self.probed_key(cx.run), cx);
    }

    /// Sends a node a probe for the first key of the plan, so that it can conflict with an open request.
    pub(crate) fn send_conflicting_write(&mut self, node: usize, cx: &mut Context<'_>) {
        self.send_probe_for_key(node, self.probes.keys.first().copied().unwrap_or(0), cx);
        self.probes.rounds += 1;
    }

    /// Sends a probe to each of these nodes that is ready.
    pub(crate) fn probe_ready_nodes(&mut self, targets: BTreeSet<usize>, cx: &mut Context<'_>) {
        for node in targets {
            if cx.nodes[node].stage == Stage::Ready {
                self.send_probe(node, cx);
            }
        }
        self.probes.rounds += 1;
    }

    /// Sends a probe to each ready node that has no open request, so that a fault has something to hit.
    pub(crate) fn probe_unoccupied_nodes(&mut self, cx: &mut Context<'_>) {
        for node in 0..cx.nodes.len() {
            // Requests are numbered, so "since 0" means any.
            if !self.is_busy_since(node, 0) && cx.nodes[node].stage == Stage::Ready {
                self.send_probe(node, cx);
            }
        }
        self.probes.rounds += 1;
    }

    /// Probes each node that has no open request after request number `since`.
    pub(crate) fn probe_nodes_idle_since(&mut self, since: u64, cx: &mut Context<'_>) {
        for node in 0..cx.nodes.len() {
            if !self.is_busy_since(node, since) {
                self.send_probe(node, cx);
            }
        }
        self.probes.rounds += 1;
    }

    fn send_probe_for_key(&mut self, node: usize, key: u64, cx: &mut Context<'_>) {
        if !cx.nodes.takes_requests(node) || self.holds_requests_back(cx.run) {
            return;
        }

        // Each node and round has a value of its own.
        let number = self.probes.highest_value + 1 + node as u64 + self.probes.rounds * cx.nodes.len() as u64;
        let client = self.take_client(node, cx.run);

        // `asks` is the workload's kind of write. Routing may divert it from a key that must be read first, to keep a
        // lost write visible.
        let route = self.route(node, cx.run.workload.asks, number, key, cx.run);
        let plan = cx.run.task.plan;
        // The workload builds the request for this client's turn, and `send_request_as` sends it.
        let turn = Turn::probe(client, node, route.ask, number, route.key);
        let asked = self.workload_clients.request(plan, turn);
        self.send_request_as(client, node, route.apply(asked), cx);
        // Send the reads that routing is waiting for, if any are due.
        self.send_evidence_reads(cx);
    }

    /// The key that probes write. A write would hide what the faults left under a key, so the probes between scenes
    /// share a key of their own, and those after the heal another.
    pub(super) fn probed_key(&self, run: &Run<'_>) -> u64 {
        let last = self.probes.keys.last().copied().unwrap_or(0);
        // In a lock workload, each round takes a fresh key: an earlier lock may be held beyond the time to settle.
        if run.must_recover() && run.lease_ns() > 0 {
            return last.saturating_add(1 + self.probes.rounds);
        }

        if run.key_read_builder().is_none() {
            return last;
        }
        let follows_scene_probes = run.phases.has_heal_begun && !run.task.plan.scenes.is_empty();
        last.saturating_add(if follows_scene_probes { 2 } else { 1 })
    }

    /// An upper bound on the values written so far. Probes count on from the plan's highest value, and
    /// each of their rounds uses one value per node.
    pub(crate) fn highest_used_value(&self, nodes: &Nodes) -> u64 {
        self.probes.highest_value + 1 + (self.probes.rounds + 1) * nodes.len() as u64
    }

    /// The keys that clients used before the heal, including the substitutes for keys that were held back from writes.
    pub(crate) fn used_keys(&self, run: &Run<'_>) -> BTreeSet<u64> {
        self.planned_keys(run).into_iter().chain(self.substitute_keys()).collect()
    }

    /// The keys of the plan, and that of the probes between its scenes.
    pub(super) fn planned_keys(&self, run: &Run<'_>) -> BTreeSet<u64> {
        // The probes after the heal write `probed_key()`, and those between scenes the key before it.
        let scene_probe_key =
            (run.key_read_builder().is_some() && !run.task.plan.scenes.is_empty()).then(|| self.probed_key(run) - 1);
        self.probes.keys.iter().copied().chain(scene_probe_key).collect()
    }
}
