//! Draws how a run ends: which nodes the heal leaves faulty, and which get no probe after it.
//!
//! If every node is restarted, reconnected and sent a request, that helps a stuck node along. So in some plans a
//! minority stays down or cut off, as far as the model permits, and the others have to work without it. Some nodes also
//! get no request.
//!
//! The planner calls `draw_ending` after all other faults of a plan without roles. It sets `plan.faulty` and
//! `plan.unprobed`.

use rand::seq::SliceRandom;

use super::{PlanBuilder, due_us};
use crate::plan::{Kind, Plan, When};

impl PlanBuilder<'_> {
    /// May leave a minority faulty, lose the last frames, and exempt some nodes from probes.
    pub(super) fn draw_ending(&mut self) {
        if !self.setting.nodes_restart() {
            return;
        }
        if self.setting.consensus && self.rng.one_in(3) && self.allows_fault("kill") {
            self.leave_minority_faulty();
        }
        if self.rng.one_in(4) && self.allows_fault("loss") && self.options.rate > 0 && self.plan.length_us > 1 {
            self.lose_last_frames();
        }

        if self.rng.one_in(3) {
            let mut nodes = self.plan.nodes.clone();
            nodes.shuffle(&mut self.rng);
            // If there are few requests, all may have gone to nodes that were down, or that forgot them in a crash.
            // Then at least one node must be probed after the heal.
            let needs_probe =
                self.has_few_requests() && !(self.setting.decides_one_value() && has_surviving_proposer(&self.plan));
            let count_max = self.plan.nodes.len() - usize::from(needs_probe);
            let count = if self.rng.one_in(2) { count_max } else { self.rng.random_range(0..=count_max) };
            nodes.truncate(count);
            nodes.sort();
            self.plan.unprobed = nodes;
        }
    }

    /// Loses some of the run's last frames, for which no later traffic makes up.
    fn lose_last_frames(&mut self) {
        let lasts_us = (self.setting.assumed_patience_us() / 2).min(self.plan.length_us / 2).max(1);
        let links = self.draw_links();
        let chance_ppm = self.rng.random_range(200_000..=800_000);
        self.add_fault(When::AtUs(self.plan.length_us - lasts_us), None, Kind::Loss { chance_ppm, links });
        let node = self.any_node();
        let at_us = self.plan.length_us - 1 - self.rng.random_range(0..lasts_us);
        self.add_workload_request(&node, When::AtUs(at_us));
    }

    /// Chooses a minority that stays down after the heal, or cut off if it is up by then.
    fn leave_minority_faulty(&mut self) {
        let mut nodes = self.plan.nodes.clone();
        nodes.shuffle(&mut self.rng);

        let count_max = (self.plan.nodes.len() - 1) / 2;
        let count = if self.rng.one_in(2) { count_max } else { self.rng.random_range(0..=count_max) };
        for node in nodes {
            if self.plan.faulty.len() < count && !self.plan.faulty.contains(&node) && self.may_crash(&node) {
                self.count_as_victim(&node);
                self.plan.faulty.push(node);
            }
        }
        self.plan.faulty.sort();

        // A requested fault may need one of these nodes, so the kills come after those faults.
        let required = self.timeline().required_faults();
        let required = self.plan.faults.iter().filter(|fault| required.contains(&fault.id));
        let begins_us = required.map(|fault| due_us(&fault.when)).filter(|at_us| *at_us < self.plan.length_us);
        let earliest_us = begins_us.max().map_or(0, |at_us| (at_us + 1).min(self.last_moment_us()));
        for node in self.plan.faulty.clone() {
            let is_killed_for_good =
                self.plan.faults.iter().any(|fault| fault.for_us.is_none() && fault.fault.victim() == Some(&node));
            if !is_killed_for_good && self.rng.one_in(2) {
                let at_us = self.rng.random_range(earliest_us..=self.last_moment_us());
                self.add_fault(When::AtUs(at_us), None, Kind::Kill { node });
            }
        }
    }
}

/// Whether some proposal goes to a node that never crashes.
fn has_surviving_proposer(plan: &Plan) -> bool {
    let hits = |kind: &Kind, node: &String| kind.is_crash() && kind.victim().is_none_or(|victim| victim == node);
    let crashes = |node: &String| plan.faults.iter().any(|fault| hits(&fault.fault, node));
    plan.operations.iter().any(|operation| !crashes(&operation.node))
}
