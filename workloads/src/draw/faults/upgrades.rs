//! Rolling upgrades: one node after the other gets the new version, while the other faults go on.

use rand::seq::SliceRandom;

use crate::draw::Draft;
use crate::draw::requested::targets::Target;
use crate::plan::{Aim, Kind, When};

/// The part of the run in which versions change, in percent. Before it the old version writes data, and after it the last one serves.
const FIRST: u64 = 15;
const LAST: u64 = 80;

impl Draft<'_> {
    /// Upgrades the roles of these targets in turn. Some plans go back again, from any point on.
    pub(in crate::draw) fn draw_upgrades(&mut self, targets: &[Target]) {
        let mut nodes: Vec<(String, Option<Aim>)> = Vec::new();
        for target in targets {
            let mut of_role = self.roles[target.role].nodes.clone();
            of_role.retain(|node| nodes.iter().all(|(known, _)| known != node));
            of_role.shuffle(&mut self.chance);
            nodes.extend(of_role.into_iter().map(|node| (node, target.aim.clone())));
        }
        if nodes.is_empty() {
            return;
        }
        let is_named = targets.iter().any(|target| target.fault.name == "downgrade");
        let goes_back = is_named || self.setting.features.downgrades && self.one_in(3);
        // Each role that was named has to get the new version.
        if goes_back && targets.iter().all(|target| target.role == targets[0].role) && self.one_in(2) {
            nodes.truncate(self.chance.random_range(1..=nodes.len()));
        }
        let up = nodes.iter().map(|(node, aim)| (Kind::Upgrade { node: node.clone() }, aim));
        let down =
            nodes.iter().rev().filter(|_| goes_back).map(|(node, aim)| (Kind::Downgrade { node: node.clone() }, aim));
        let steps: Vec<_> = up.chain(down).collect();
        let share_us = self.plan.length_us / 100 * (LAST - FIRST) / steps.len() as u64;
        for (nth, (kind, aim)) in (0..).zip(steps) {
            let at_us = self.plan.length_us / 100 * FIRST + nth * share_us + self.chance.random_range(0..=share_us / 2);
            self.add(When::AtUs(at_us), None, kind);
            self.plan.faults.last_mut().expect("it was just added").on.clone_from(aim);
        }
    }
}
