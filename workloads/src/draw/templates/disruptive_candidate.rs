//! Comets: a node appears for a moment, deposes everybody with its high term, and is gone for good.
//!
//! ```text
//! nobody hears anybody  and whoever stands for election does so in vain, again and again: the terms rise
//! one node is heard     by the others, who still don't hear each other, for as long as a few frames take
//! it dies               and the others hear each other again
//! ```
//!
//! The deposed leader must ensure that there is a leader again, although it just heard of a better one.

use rand::seq::SliceRandom;

use crate::draw::Draft;
use crate::draw::templates::Template;
use crate::plan::{Kind, PartitionMode, When};

/// The comet is heard at least this long, us.
const HEARD_MIN_US: u64 = 500;

impl Draft<'_> {
    /// Adds it from `begin` on, if the plan has time for it and a node may die for good; returns its end, us.
    pub(in crate::draw) fn pass_by(&mut self, template: &Template, begin: u64) -> Option<u64> {
        let patience = self.patience_us();
        let appears = begin + self.chance.random_range(patience..=4 * patience);
        let dies = appears + self.log_uniform(HEARD_MIN_US, patience / 4);
        let end = dies + patience;
        let is_possible =
            self.setting.consensus && self.recovers() && self.allows_fault("kill") && self.plan.faulty.is_empty();
        if !is_possible || end > self.plan.length_us || self.plan.nodes.len() < 3 {
            return None;
        }
        let mut others = self.plan.nodes.clone();
        others.shuffle(&mut self.chance);
        let comet = others.remove(0);
        if !self.may_crash(&comet) {
            return None;
        }
        let everything = self.every_link();
        self.cut_off(template, PartitionMode::Drop, everything, begin, appears - begin);
        let star = self.all_but_star(&comet, &others);
        self.cut_off(template, PartitionMode::Drop, star, appears, dies - appears);
        self.ask_some(&others[0].clone(), begin, appears - begin);
        self.count_as_victim(&comet);
        self.plan.faulty.push(comet.clone());
        self.add(When::AtUs(dies), None, Kind::Kill { node: comet });
        self.ask_some(&others[1].clone(), dies, end - dies);
        Some(end)
    }
}
