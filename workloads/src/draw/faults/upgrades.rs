//! Draws rolling upgrades: one node after another gets the new version, while the other faults go on.

use rand::seq::SliceRandom;

use crate::draw::PlanBuilder;
use crate::draw::requested::targets::Target;
use crate::plan::{Aim, Kind, When};

/// The part of the run in which versions change, in percent. Before it the old version writes data, and after it the
/// last one serves.
const BEGIN_PERCENT: u64 = 15;
const END_PERCENT: u64 = 80;

impl PlanBuilder<'_> {
    /// Upgrades the roles of these targets in turn. Some plans go back again, from any point on.
    pub(in crate::draw) fn draw_upgrades(&mut self, targets: &[Target]) {
        let mut nodes: Vec<(String, Option<Aim>)> = Vec::new();
        for target in targets {
            let mut of_role = self.roles[target.role].nodes.clone();
            of_role.retain(|node| nodes.iter().all(|(listed, _)| listed != node));
            of_role.shuffle(&mut self.rng);
            nodes.extend(of_role.into_iter().map(|node| (node, target.aim.clone())));
        }
        if nodes.is_empty() {
            return;
        }

        let is_downgrade_requested = targets.iter().any(|target| target.fault.name == "downgrade");
        let downgrades_too = is_downgrade_requested || self.setting.features.downgrades && self.rng.one_in(3);
        // Each role that was named has to get the new version.
        if downgrades_too && targets.iter().all(|target| target.role == targets[0].role) && self.rng.one_in(2) {
            nodes.truncate(self.rng.random_range(1..=nodes.len()));
        }

        let up = nodes.iter().map(|(node, aim)| (Kind::Upgrade { node: node.clone() }, aim));
        let down = nodes
            .iter()
            .rev()
            .filter(|_| downgrades_too)
            .map(|(node, aim)| (Kind::Downgrade { node: node.clone() }, aim));
        let steps: Vec<_> = up.chain(down).collect();

        let share_us = self.plan.length_us / 100 * (END_PERCENT - BEGIN_PERCENT) / steps.len() as u64;
        for (nth, (kind, aim)) in (0..).zip(steps) {
            let at_us =
                self.plan.length_us / 100 * BEGIN_PERCENT + nth * share_us + self.rng.random_range(0..=share_us / 2);
            self.add_fault(When::AtUs(at_us), None, kind);
            self.plan.faults.last_mut().expect("it was just added").on.clone_from(aim);
        }
    }
}
