//! Heirs: one node alone has what was decided, and it has just been deposed.
//!
//! ```text
//! it leads        over those who are to die; the rest hears nobody, and begins one election after the other
//! the others die  as many as may, and for good: what was decided only it has
//! the rest is back, of a later term: so it leads no more, and nobody else can be elected
//! ```
//!
//! A node that then waits for others to stand, or asks for more votes than there are, leaves everybody without a leader.

use rand::seq::SliceRandom;

use crate::draw::Draft;
use crate::draw::templates::Template;
use crate::plan::{Kind, PartitionMode, When};

impl Draft<'_> {
    /// Adds it from `begin` on, if the plan has time for it and the model lets enough nodes die; returns its end, us.
    pub(in crate::draw) fn leave_heir(&mut self, template: &Template, begin: u64) -> Option<u64> {
        let patience = self.patience_us();
        let lasts = self.chance.random_range(2 * patience..=4 * patience);
        let end = begin + lasts;
        let most = (self.plan.nodes.len() - 1) / 2;
        let possible = most > 0 && self.allows_fault("kill") && self.plan.faulty.is_empty() && self.options.rate > 0;
        if !possible || end + patience / 2 > self.plan.length_us {
            return None;
        }
        let mut nodes = self.plan.nodes.clone();
        nodes.shuffle(&mut self.chance);
        let heir = nodes.remove(0);
        let dying = nodes[..most].to_vec();
        let star = self.all_but_star(&heir, &dying);
        self.cut_off(template, PartitionMode::Drop, star, begin, lasts);
        self.ask_some(&heir, begin + lasts / 2, lasts / 2);
        for node in dying {
            if !self.may_crash(&node) {
                continue;
            }
            let at_us = end - 1 - self.chance.random_range(0..patience / 4);
            self.count_as_victim(&node);
            self.plan.faulty.push(node.clone());
            self.add(When::AtUs(at_us), None, Kind::Kill { node });
        }
        self.plan.faulty.sort();
        Some(end)
    }
}
