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
    /// Adds the sequence from `begin` on, if the plan has time for it and the model lets a node crash. Returns its end,
    /// us.
    pub(in crate::draw) fn add_double_restart(&mut self, template: &Template, begin: u64) -> Option<u64> {
        let patience = self.setting.assumed_patience_us();
        let [first_down, up, second_down] =
            [(32, 1), (16, 2), (32, 1)].map(|(min, max)| self.rng.log_uniform(patience / min, max * patience));
        let second = begin + first_down + up;
        let back = second + second_down;
        let leads = self.rng.random_range(patience..=2 * patience);
        if back + leads > self.plan.length_us || self.plan.nodes.len() < 3 || !self.allows_fault("kill") {
            return None;
        }

        let mut others = self.plan.nodes.clone();
        others.shuffle(&mut self.rng);
        let node = others.remove(0);
        if !self.may_crash(&node) {
            return None;
        }

        self.count_as_victim(&node);
        for (at_us, down_us) in [(begin, first_down), (second, second_down)] {
            self.add_fault(When::AtUs(at_us), Some(down_us), Kind::Kill { node: node.clone() });
        }

        let count = self.rng.random_range(1..=others.len());
        let held: Vec<Link> = others[..count].iter().map(|other| (other.clone(), node.clone())).collect();
        let from = begin + self.rng.random_range(0..=first_down);
        let until = back + self.rng.random_range(0..=patience / 4);
        self.hold_frames(template, held, from, second, until);
        self.add_few_requests(&others[0].clone(), begin, back - begin);

        let quorum = self.plan.nodes.len() / 2;
        let star = self.links_except_star(&node, &others[others.len() - quorum..]);
        self.add_labelled_partition(template, PartitionMode::Drop, star, until, back + leads - until);
        self.add_few_requests(&node, back + leads / 2, leads / 2);
        Some(back + leads)
    }
}
