//! Rebirths: a node crashes twice in a row, and what the others said to one life of it arrives in the next.
//!
//! ```text
//! it crashes         and comes back; some of what is sent to it is held from now on
//! the others go on   and are asked for something
//! it crashes again   and when it is back, it gets the answers to questions of its life before
//! it has to lead     over a quorum that just suffices
//! ```

use rand::seq::SliceRandom;

use crate::draw::Draft;
use crate::draw::templates::Template;
use crate::plan::{Kind, Link, PartitionMode, When};

impl Draft<'_> {
    /// Adds it from `begin` on, if the plan has time for it and the model lets a node crash; returns its end, us.
    pub(in crate::draw) fn be_reborn(&mut self, template: &Template, begin: u64) -> Option<u64> {
        let patience = self.patience_us();
        let [first_down, up, second_down] =
            [(32, 1), (16, 2), (32, 1)].map(|(least, most)| self.log_uniform(patience / least, most * patience));
        let second = begin + first_down + up;
        let back = second + second_down;
        let leads = self.chance.random_range(patience..=2 * patience);
        if back + leads > self.plan.length_us || self.plan.nodes.len() < 3 || !self.allows_fault("kill") {
            return None;
        }
        let mut others = self.plan.nodes.clone();
        others.shuffle(&mut self.chance);
        let node = others.remove(0);
        if !self.may_crash(&node) {
            return None;
        }
        self.count_as_victim(&node);
        for (at_us, down_us) in [(begin, first_down), (second, second_down)] {
            self.add(When::AtUs(at_us), Some(down_us), Kind::Kill { node: node.clone() });
        }
        let count = self.chance.random_range(1..=others.len());
        let held: Vec<Link> = others[..count].iter().map(|other| (other.clone(), node.clone())).collect();
        let from = begin + self.chance.random_range(0..=first_down);
        let until = back + self.chance.random_range(0..=patience / 4);
        self.hold_over(template, held, from, second, until);
        self.ask_some(&others[0].clone(), begin, back - begin);
        let quorum = self.plan.nodes.len() / 2;
        let star = self.all_but_star(&node, &others[others.len() - quorum..]);
        self.cut_off(template, PartitionMode::Drop, star, until, back + leads - until);
        self.ask_some(&node, back + leads / 2, leads / 2);
        Some(back + leads)
    }
}
