//! A scripted sequence in which a node crashes twice in a row, and the replies to one of its incarnations arrive in the
//! next.
//!
//! 1. The node crashes and restarts. From now on, some of the frames to it are held.
//! 2. The others go on, and get requests.
//! 3. The node crashes again. When it is back, it receives the replies to its previous incarnation.
//! 4. The node has to lead, with a bare quorum.

use rand::seq::SliceRandom;

use crate::draw::PlanBuilder;
use crate::draw::templates::Template;
use crate::plan::{Kind, Link, PartitionMode, When};

impl PlanBuilder<'_> {
    /// Adds the sequence from `begin_us` on, if the plan has time for it and the model lets a node crash. Returns its
    /// end, us.
    pub(in crate::draw) fn add_double_restart(&mut self, template: &Template, begin_us: u64) -> Option<u64> {
        let patience_us = self.setting.assumed_patience_us();
        let [first_down_us, up_us, second_down_us] =
            [(32, 1), (16, 2), (32, 1)].map(|(min, max)| self.rng.log_uniform(patience_us / min, max * patience_us));
        let second_crash_us = begin_us + first_down_us + up_us;
        let back_us = second_crash_us + second_down_us;
        let leads_us = self.rng.random_range(patience_us..=2 * patience_us);
        if back_us + leads_us > self.plan.length_us || self.plan.nodes.len() < 3 || !self.allows_fault("kill") {
            return None;
        }

        let mut others = self.plan.nodes.clone();
        others.shuffle(&mut self.rng);
        let node = others.remove(0);
        if !self.may_crash(&node) {
            return None;
        }

        self.count_as_victim(&node);
        for (at_us, down_us) in [(begin_us, first_down_us), (second_crash_us, second_down_us)] {
            self.add_fault(When::AtUs(at_us), Some(down_us), Kind::Kill { node: node.clone() });
        }

        // Hold the frames from some peers, from the first crash until just after the second restart.
        let count = self.rng.random_range(1..=others.len());
        let held_links: Vec<Link> = others[..count].iter().map(|other| (other.clone(), node.clone())).collect();
        let hold_from_us = begin_us + self.rng.random_range(0..=first_down_us);
        let hold_until_us = back_us + self.rng.random_range(0..=patience_us / 4);
        self.hold_frames(template, held_links, hold_from_us, second_crash_us, hold_until_us);
        self.add_few_requests(&others[0].clone(), begin_us, back_us - begin_us);

        // Only this node can reach a quorum, so it has to lead.
        let quorum = self.plan.nodes.len() / 2;
        let all_but_quorum_links = self.links_except_star(&node, &others[others.len() - quorum..]);
        self.add_labelled_partition(
            template,
            PartitionMode::Drop,
            all_but_quorum_links,
            hold_until_us,
            back_us + leads_us - hold_until_us,
        );
        self.add_few_requests(&node, back_us + leads_us / 2, leads_us / 2);
        Some(back_us + leads_us)
    }
}
