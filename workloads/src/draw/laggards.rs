//! Laggards: a node misses more than the others keep, and catches up by frames that come late and twice.
//!
//! ```text
//! it is away     while the others are asked for so much that their logs are written anew
//! it catches up  and some frames to it are set aside: they come when it is further than they are
//! it leads       now and then, and is asked for more
//! ```

use rand::seq::SliceRandom;

use super::Draft;
use super::regimes::{Regime, between};
use super::templates::Template;
use crate::plan::{Kind, Link, PartitionMode, When};

/// The minimum and maximum number of requests to the others meanwhile.
const FLOOD: (u64, u64) = (8, 160);

impl Draft<'_> {
    /// Adds it from `begin` on, if the plan has time for it; returns its end, us.
    pub(super) fn fall_behind(&mut self, template: &Template, begin: u64) -> Option<u64> {
        let patience = self.patience_us();
        let away = self.chance.random_range(patience / 2..=2 * patience);
        let catches_up = self.chance.random_range(patience / 2..=2 * patience);
        let leads = if self.one_in(2) { self.chance.random_range(patience..=3 * patience) } else { 0 };
        let [back, leading, end] = [begin + away, begin + away + catches_up, begin + away + catches_up + leads];
        if end > self.plan.length_us || self.wishes.rate == 0 {
            return None;
        }
        let mut others = self.plan.nodes.clone();
        others.shuffle(&mut self.chance);
        let laggard = others.remove(0);
        let mode = self.mode();
        let links = between(&[&laggard], &others.iter().collect::<Vec<_>>());
        self.cut_off(template, mode, links, begin, away);
        self.flood(&others[0], begin, away);
        self.flood(&others[others.len() - 1], back, catches_up);
        if self.has("reorder") {
            let links: Vec<Link> = others.iter().map(|other| (other.clone(), laggard.clone())).collect();
            let chance_ppm = self.chance.random_range(100_000..=600_000);
            let delay_us = self.log_uniform(patience / 16, 3 * patience);
            self.add(When::AtUs(back), Some(catches_up), Kind::Reorder { chance_ppm, delay_us, links });
        }
        self.crash_in(&Regime { time: back..leading, hub: others[0].clone() });
        if leads > 0 {
            let star = self.all_but_star(&laggard, &others);
            self.cut_off(template, PartitionMode::Drop, star, leading, leads);
            self.ask_some(&laggard, leading + leads / 2, leads / 2);
        }
        Some(end)
    }

    /// A node is asked for much within this time.
    fn flood(&mut self, node: &str, begin: u64, lasts: u64) {
        let count = self.log_uniform(FLOOD.0, FLOOD.1);
        for nth in 0..count {
            self.broadcast(node, When::AtUs(begin + lasts * nth / count));
        }
    }
}
