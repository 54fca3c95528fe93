//! A scripted sequence in which one node alone has what was decided, and has just been deposed.
//!
//! 1. The node leads the nodes that are to die. The rest are cut off, and begin one election after another.
//! 2. As many followers as the model allows die for good. Only the leader has what was decided.
//! 3. The rest come back with a later term. So the node no longer leads, and no other can be elected.
//!
//! A node that then waits for others to stand, or asks for more votes than there are, leaves the cluster without a
//! leader.

use rand::seq::SliceRandom;

use crate::draw::PlanBuilder;
use crate::draw::templates::Template;
use crate::plan::{Kind, PartitionMode, When};

impl PlanBuilder<'_> {
    /// Adds the sequence from `begin_us` on, if the plan has time for it and the model lets enough nodes die. Returns
    /// its end, us.
    pub(in crate::draw) fn add_sole_survivor(&mut self, template: &Template, begin_us: u64) -> Option<u64> {
        let patience_us = self.setting.assumed_patience_us();
        let lasts_us = self.rng.random_range(2 * patience_us..=4 * patience_us);
        let end_us = begin_us + lasts_us;
        let dying_count = (self.plan.nodes.len() - 1) / 2;
        let is_possible =
            dying_count > 0 && self.allows_fault("kill") && self.plan.faulty.is_empty() && self.options.rate > 0;
        if !is_possible || end_us + patience_us / 2 > self.plan.length_us {
            return None;
        }

        let mut nodes = self.plan.nodes.clone();
        nodes.shuffle(&mut self.rng);
        let leader = nodes.remove(0);
        let dying = nodes[..dying_count].to_vec();
        let all_but_quorum_links = self.links_except_star(&leader, &dying);
        self.add_labelled_partition(template, PartitionMode::Drop, all_but_quorum_links, begin_us, lasts_us);
        self.add_few_requests(&leader, begin_us + lasts_us / 2, lasts_us / 2);

        for node in dying {
            if !self.may_crash(&node) {
                continue;
            }
            let at_us = end_us - 1 - self.rng.random_range(0..patience_us / 4);
            self.count_as_victim(&node);
            self.plan.faulty.push(node.clone());
            self.add_fault(When::AtUs(at_us), None, Kind::Kill { node });
        }
        self.plan.faulty.sort();
        Some(end_us)
    }
}
