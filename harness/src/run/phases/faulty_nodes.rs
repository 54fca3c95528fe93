//! The end of a run for the nodes that the heal does not reach.
//!
//! The plan's faulty nodes are not restarted, and those that are running are cut off from all others. The run does not wait for
//! their messages or replies.

use serde_json::{Value, json};
use temblor_workloads::plan::{Kind, PartitionMode, Plan};

use crate::run::conductor::Conductor;
use crate::run::nemesis::fault_ids;

impl Conductor<'_> {
    /// Ends the main phase: from now on, nothing reaches the plan's faulty nodes.
    pub(super) fn leave_faulty(&mut self) {
        self.phases.heals = true;
        if (0..self.nodes.len()).any(|node| self.stays_faulty(node) && self.nodes[node].is_up()) {
            let (id, kind) = cut_off(self.task.plan);
            // It never ends, so it need not be stored.
            let begun = self.disturb(id, &kind);
            assert!(begun.is_ok(), "its links are named");
            self.faults.remove(&id);
        }
    }

    /// Stops waiting for these nodes. Returns the value for the history.
    pub(super) fn forget_faulty(&mut self) -> Value {
        for node in (0..self.nodes.len()).filter(|node| self.stays_faulty(*node)).collect::<Vec<_>>() {
            self.obligations.crashed(node);
            self.abandon(Some(node), ("cut-off", "the node is down or cut off for good"));
        }
        let faulty = &self.task.plan.faulty;
        if faulty.is_empty() { json!({}) } else { json!({ "faulty": faulty }) }
    }

    /// Whether the heal does not reach a node.
    pub(in crate::run) fn stays_faulty(&self, node: usize) -> bool {
        self.phases.heals && self.task.plan.faulty.contains(&self.task.plan.nodes[node])
    }

    /// Whether a node is a running member, and not cut off for good.
    pub(in crate::run) fn is_reached(&self, node: usize) -> bool {
        self.nodes[node].is_up() && !self.stays_faulty(node) && self.is_member(node)
    }
}

/// The partition between the plan's faulty nodes and all others, with an unused id.
fn cut_off(plan: &Plan) -> (u32, Kind) {
    let id = fault_ids::unused(plan, 0);
    let pairs = plan.nodes.iter().flat_map(|from| plan.nodes.iter().map(move |to| (from, to)));
    let cut = pairs.filter(|(from, to)| from != to && (plan.faulty.contains(from) || plan.faulty.contains(to)));
    let cut = cut.map(|(from, to)| (from.clone(), to.clone())).collect();
    (id, Kind::Partition { shape: "for-good".to_owned(), mode: PartitionMode::Drop, cut, around_leader: None })
}
