//! Tracks which node leads each role, from the nodes' own reports.
//!
//! If the system promises a leader, the drain waits for one. Only the claims of correct nodes count, and those of
//! `leader_candidates`, which deliver no messages but may lead.

use serde_json::Value;

use super::Obligations;

impl Obligations {
    /// Records that `node` claims to lead the nodes of its role in this term.
    pub(crate) fn record_leader(&mut self, role: usize, node: usize, term: u64) {
        let leader = self.leaders.entry(role).or_default();
        if (self.correct.contains(node) || self.leader_candidates.contains(node))
            && leader.is_none_or(|(_, led_term)| led_term <= term)
        {
            *leader = Some((node, term));
        }
    }

    /// Stops waiting for a leader.
    pub(crate) fn waive_leader(&mut self) {
        self.owes_leader = false;
    }

    /// Lets a node that takes no requests count as a leader.
    pub(crate) fn add_candidate(&mut self, node: usize) {
        self.leader_candidates.insert(node);
    }

    /// Records a report of `node`; a node that steps down or enters a later term does not lead any more.
    pub(crate) fn record_report(&mut self, node: usize, kind: &str, value: &Value) {
        match kind {
            // The node has installed a snapshot, which counts as delivering the messages in it.
            "installed" => _ = self.installed_through(node, value["through"].as_u64().unwrap_or(0)),
            "steps-down" => self.end_leadership(node, |_| true),
            "term" | "follows" => self.end_leadership(node, |led_term| value["term"].as_u64() > Some(led_term)),
            _ => {}
        }
    }

    /// Records that the process of `node` has exited, which ends its leadership.
    pub(crate) fn exited(&mut self, node: usize) {
        self.end_leadership(node, |_| true);
    }

    /// Ends each leadership of `node` for whose term `is_over` holds.
    fn end_leadership(&mut self, node: usize, is_over: impl Fn(u64) -> bool) {
        for leader in self.leaders.values_mut() {
            leader.take_if(|(leader, term)| *leader == node && is_over(*term));
        }
    }

    /// Whether a promised leader is missing. The first role always needs one, and any other once it has had one.
    pub(super) fn lacks_leader(&self) -> bool {
        self.owes_leader && (!self.leaders.contains_key(&0) || self.leaders.values().any(Option::is_none))
    }
}
