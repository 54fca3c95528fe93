//! Reigns: one node leads twice, and frames sent to it in its first reign arrive in its second.
//!
//! ```text
//! it leads      everybody hears it, and nobody else hears a quorum
//! it is alone   with fewer than half; it is asked for much, their answers are held on their way, and nothing is decided
//! others lead   the rest elects somebody, and decides a little
//! all is well   for a moment, so that it learns what it has missed
//! it leads      and is asked for a little; now the old answers come
//! it is alone   at once, so that what it took for decided has to be known to somebody else; now and then it still hears the others, and
//!               the old answers come when it is asked for what nobody else can have
//! ```
//!
//! A leader that takes an old acknowledgement, vote or commit for a new one counts nodes that have nothing. With a fixed order of
//! leaders (views) the others are cut off in turn until it is this node's turn again.

use rand::seq::SliceRandom;

use crate::draw::Draft;
use crate::draw::templates::Template;
use crate::draw::templates::rotating_quorums::between;
use crate::plan::{Link, PartitionMode, When};

/// How long each part takes, in eighths of the patience of a node: at least and at most.
const PARTS: [(u64, u64); 6] = [(10, 18), (1, 4), (9, 16), (1, 6), (10, 20), (8, 16)];

impl Draft<'_> {
    /// Adds it from `begin` on, if the plan has time for it; returns its end, us.
    pub(in crate::draw) fn lead_twice(&mut self, template: &Template, begin: u64) -> Option<u64> {
        let eighth = self.patience_us() / 8;
        let mut parts = PARTS.map(|(least, most)| eighth * self.chance.random_range(least..=most));
        if self.one_in(3) {
            // In a fixed order others have their turn first.
            let turns = self.plan.nodes.len() as u64;
            [0, 4].into_iter().for_each(|reign| parts[reign] = parts[reign] * turns / 3);
        }
        let whole: u64 = parts.iter().sum();
        let room = self.plan.length_us > begin + whole && self.plan.nodes.len() > 2 && self.options.rate > 0;
        if !room {
            return None;
        }
        let mut at = begin;
        let times = parts.map(|lasts| {
            at += lasts;
            (at - lasts, lasts)
        });
        let mut others = self.plan.nodes.clone();
        others.shuffle(&mut self.chance);
        let hub = others.remove(0);
        let few = self.chance.random_range(0..=(self.plan.nodes.len() - 1) / 2).min(others.len() - 1);
        let (with, rest) = others.split_at(few);
        let group: Vec<&String> = with.iter().chain([&hub]).collect();
        let apart = between(&group, &rest.iter().collect::<Vec<_>>());
        let star = self.all_but_star(&hub, &others);
        let [first, alone, deposed, _, second, last] = times;
        self.cut_off(template, PartitionMode::Drop, star.clone(), first.0, first.1);
        let mode = self.mode();
        self.cut_off(template, mode, apart.clone(), alone.0, alone.1 + deposed.1);
        self.cut_off(template, PartitionMode::Drop, star, second.0, second.1);
        let hears = self.one_in(2);
        let (cut, until) = match hears {
            true => {
                let unheard = others.iter().map(|other| (hub.clone(), other.clone())).collect();
                (unheard, last.0 + self.chance.random_range(eighth..=3 * eighth))
            }
            false => {
                let alone = between(&[&hub], &others.iter().collect::<Vec<_>>());
                (alone, second.0 + self.chance.random_range(second.1 / 2..=second.1))
            }
        };
        self.cut_off(template, PartitionMode::Drop, cut, last.0, last.1);
        let held = self.some_answers(&hub, &others);
        let from = first.0 + first.1 - self.chance.random_range(0..=first.1 / 4);
        self.hold_over(template, held, from, second.0, until);
        self.keep_quiet(first.0 + first.1 / 2, last.0 + last.1);
        if hears {
            for nth in 1..=self.chance.random_range(1..=3) {
                self.broadcast(&hub, When::AtUs(last.0 + nth * eighth / 4));
            }
        }
        self.burst(&hub, alone.0 + alone.1 / 4);
        let successor = rest[0].clone();
        self.ask_some(&successor, deposed.0 + deposed.1 / 2, deposed.1 / 2);
        self.ask_some(&hub, second.0 + second.1 / 2, second.1 / 2);
        Some(at)
    }

    /// The links from some of the others to a node.
    fn some_answers(&mut self, hub: &str, others: &[String]) -> Vec<Link> {
        let count = self.chance.random_range(1..=others.len().div_ceil(2));
        others[..count].iter().map(|other| (other.clone(), hub.to_owned())).collect()
    }

    /// A few requests within a time.
    pub(in crate::draw) fn ask_some(&mut self, node: &str, begin: u64, lasts: u64) {
        for _ in 0..self.chance.random_range(0..4) {
            let at_us = begin + self.chance.random_range(0..=lasts);
            self.broadcast(node, When::AtUs(at_us.min(self.plan.length_us - 1)));
        }
    }
}
