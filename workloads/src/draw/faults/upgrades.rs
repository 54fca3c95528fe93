//! Draws rolling upgrades: one node after another gets the new version, while the other faults go on.

use rand::seq::SliceRandom;

use crate::draw::PlanBuilder;
use crate::draw::requested::targets::AllowedFault;
use crate::plan::{Aim, Kind, When};

/// The part of the run in which versions change, in percent. Before it the old version writes data, and after it the
/// last one serves.
const BEGIN_PERCENT: u64 = 15;
const END_PERCENT: u64 = 80;

impl PlanBuilder<'_> {
    /// Upgrades the nodes of each role in `allowed_faults` in turn. Some plans downgrade them again, from any point on.
    pub(in crate::draw) fn draw_upgrades(&mut self, allowed_faults: &[AllowedFault]) {
        // Choose the order of the nodes.
        let mut nodes: Vec<(String, Option<Aim>)> = Vec::new();
        for allowed in allowed_faults {
            let mut role_nodes = self.roles[allowed.role].nodes.clone();
            role_nodes.retain(|node| nodes.iter().all(|(listed, _)| listed != node));
            role_nodes.shuffle(&mut self.rng);
            nodes.extend(role_nodes.into_iter().map(|node| (node, allowed.aim.clone())));
        }
        if nodes.is_empty() {
            return;
        }

        let is_downgrade_requested = allowed_faults.iter().any(|allowed| allowed.fault.name == "downgrade");
        let downgrades_too = is_downgrade_requested || self.setting.downgrades && self.rng.one_in(3);
        // Sometimes turn back half-way. Not with several roles, since each that was named has to get the new version.
        if downgrades_too
            && allowed_faults.iter().all(|allowed| allowed.role == allowed_faults[0].role)
            && self.rng.one_in(2)
        {
            nodes.truncate(self.rng.random_range(1..=nodes.len()));
        }

        let upgrades = nodes.iter().map(|(node, aim)| (Kind::Upgrade { node: node.clone() }, aim));
        let downgrades = nodes
            .iter()
            .rev()
            .filter(|_| downgrades_too)
            .map(|(node, aim)| (Kind::Downgrade { node: node.clone() }, aim));
        let changes: Vec<_> = upgrades.chain(downgrades).collect();

        // Each change gets an equal share of the time, and comes in the first half of it.
        let share_us = self.plan.length_us / 100 * (END_PERCENT - BEGIN_PERCENT) / changes.len() as u64;
        for (nth, (kind, aim)) in (0..).zip(changes) {
            let at_us =
                self.plan.length_us / 100 * BEGIN_PERCENT + nth * share_us + self.rng.random_range(0..=share_us / 2);
            self.add_fault(When::AtUs(at_us), None, kind);
            self.plan.faults.last_mut().expect("it was just added").on.clone_from(aim);
        }
    }
}
