//! Regimes: connectivity changes again and again, at the pace of elections.
//!
//! Most mistakes in consensus show only between two leaders: the first has left something half-done, and the second does not know, or
//! the first comes back. So a few rivals take turns. In each regime one of them has a quorum that hears it, mostly just one, while the others
//! are cut off with what they were about to do. Some regimes are long enough for an election, and some break one off half-way.
//! A node that leads twice sometimes gets the answers of its first reign in its second: they were held on their way.

use std::ops::Range;

use rand::seq::SliceRandom;

use crate::draw::Draft;
use crate::draw::templates::Template;
use crate::plan::{Direction, Kind, Link, PartitionMode, When};

/// The most consecutive regimes.
const REGIMES_MAX: usize = 16;
/// The most requests in a burst, ...
const BURST_MAX: u64 = 64;
/// ... which follow each other so closely, us.
const BURST_GAP_US: u64 = 100;

/// A time that is one node's.
pub(in crate::draw) struct Regime {
    pub time: Range<u64>,
    pub hub: String,
}

/// What may happen before regimes follow each other by chance.
#[derive(Clone, Copy, Debug)]
enum Episode {
    LeadsTwice,
    LeavesHeir,
    IsReborn,
    Forgets,
    PassesBy,
}

/// Each as often as it stands here.
const EPISODES: &[Episode] = &[
    Episode::LeadsTwice,
    Episode::LeadsTwice,
    Episode::LeavesHeir,
    Episode::IsReborn,
    Episode::Forgets,
    Episode::PassesBy,
];

impl Draft<'_> {
    /// Regimes from near the beginning to near the end.
    pub(in crate::draw) fn regimes(&mut self, template: &Template) {
        let patience = self.patience_us();
        let mut at = self.log_uniform(1, patience * 2) - 1;
        if self.elects() && !self.one_in(3) {
            let added = self.add_episode(template, at);
            if added.is_some() && self.one_in(2) {
                return;
            }
            at = added.unwrap_or(at);
        }
        let rivals = self.rivals();
        let mut regimes: Vec<Regime> = Vec::new();
        while at + patience / 4 < self.plan.length_us && regimes.len() < REGIMES_MAX {
            let lasts = self.regime_us().min(self.plan.length_us - at);
            let hub = rivals[self.chance.random_range(0..rivals.len())].clone();
            let regime = Regime { time: at..at + lasts, hub };
            self.install(template, &regime);
            self.ask_in(&regime, regimes.last());
            self.crash_in(&regime);
            at += lasts;
            regimes.push(regime);
        }
        self.hold_answers_over(template, &regimes);
        if self.one_in(4) {
            self.bury_last(&regimes);
        }
    }

    /// The last leader dies for good. The others may all have led before, and have to notice that nobody does any more.
    fn bury_last(&mut self, regimes: &[Regime]) {
        let Some(Regime { time, hub }) = regimes.last() else { return };
        let is_possible =
            self.setting.consensus && self.recovers() && self.allows_fault("kill") && self.plan.nodes.len() > 2;
        if !is_possible || !self.plan.faulty.is_empty() {
            return;
        }
        if self.may_crash(hub) {
            self.count_as_victim(hub);
            self.plan.faulty.push(hub.clone());
            let at_us = self.chance.random_range(time.clone()).min(self.last_moment());
            self.add(When::AtUs(at_us), None, Kind::Kill { node: hub.clone() });
        }
    }

    /// One of the episodes for which the plan has time; gives when it ends, us.
    fn add_episode(&mut self, template: &Template, begin: u64) -> Option<u64> {
        let mut episodes = EPISODES.to_vec();
        episodes.shuffle(&mut self.chance);
        episodes.into_iter().find_map(|episode| match episode {
            Episode::LeadsTwice => self.lead_twice(template, begin),
            Episode::LeavesHeir => self.leave_heir(template, begin),
            Episode::IsReborn => self.be_reborn(template, begin),
            Episode::Forgets => self.forget(template, begin),
            Episode::PassesBy => self.pass_by(template, begin),
        })
    }

    /// Two or three nodes that are to lead by turns. The last one is often among them: some elections prefer it.
    fn rivals(&mut self) -> Vec<String> {
        let mut nodes = self.plan.nodes.clone();
        let last = nodes.len() - 1;
        if self.one_in(3) {
            nodes.swap(0, last);
            nodes[1..].shuffle(&mut self.chance);
        } else {
            nodes.shuffle(&mut self.chance);
        }
        nodes.truncate(if self.one_in(3) { 3 } else { 2 });
        nodes
    }

    fn regime_us(&mut self) -> u64 {
        let patience = self.patience_us();
        if self.one_in(4) {
            return self.log_uniform(patience / 16, patience);
        }
        if self.one_in(6) {
            // Where nodes lead in a fixed order, a node's turn returns after this long.
            return patience * 3 / 4 * self.plan.nodes.len() as u64;
        }
        self.log_uniform(patience * 3 / 4, patience * 4)
    }

    /// Cuts the links that make this regime.
    fn install(&mut self, template: &Template, regime: &Regime) {
        let (hub, time) = (&regime.hub, &regime.time);
        let mut others: Vec<String> = self.plan.nodes.iter().filter(|node| *node != hub).cloned().collect();
        others.shuffle(&mut self.chance);
        let quorum = self.plan.nodes.len() / 2;
        let links = match self.chance.random_range(0..12) {
            // Nobody else hears a quorum.
            0..=2 => {
                let leaves = if self.one_in(2) { quorum } else { others.len() };
                self.all_but_star(hub, &others[..leaves])
            }
            // A quorum that just suffices, and the rest on their own.
            3..=5 => {
                let (group, rest) = others.split_at(quorum);
                let group: Vec<&String> = group.iter().chain([hub]).collect();
                between(&group, &rest.iter().collect::<Vec<_>>())
            }
            // The hub alone, while the others go on.
            6..=7 => between(&[hub], &others.iter().collect::<Vec<_>>()),
            8..=9 if self.elects() && self.setting.reports_leader() => {
                // The current leader, so that each has its turn where turns are fixed.
                let mode = self.mode_of_regime();
                let kind = self.around_leader(Direction::Both, mode);
                self.add(When::AtUs(time.start), Some(time.end - time.start), kind);
                return;
            }
            10 => {
                let kind = self.partition();
                self.add(When::AtUs(time.start), Some(time.end - time.start), kind);
                return;
            }
            _ => return,
        };
        if !links.is_empty() {
            let mode = self.mode_of_regime();
            self.cut_off(template, mode, links, time.start, time.end - time.start);
        }
    }

    /// Held frames arrive under another leader.
    fn mode_of_regime(&mut self) -> PartitionMode {
        if self.one_in(3) { PartitionMode::Hold } else { self.mode() }
    }

    /// Some requests go to the node whose time it is, and some to the one before, which may still believe that it leads.
    fn ask_in(&mut self, regime: &Regime, before: Option<&Regime>) {
        if self.options.rate == 0 {
            return;
        }
        if self.one_in(5) {
            let begin = self.chance.random_range(regime.time.clone());
            return self.burst(&regime.hub, begin);
        }
        for _ in 0..self.chance.random_range(0..4) {
            let node = match before {
                Some(before) if self.one_in(3) => before.hub.clone(),
                _ if self.one_in(3) => self.any_node(),
                _ => regime.hub.clone(),
            };
            let at_us = self.chance.random_range(regime.time.clone());
            self.broadcast(&node, When::AtUs(at_us));
        }
    }

    /// Many requests at once, more than are compacted at a time.
    pub(in crate::draw) fn burst(&mut self, node: &str, begin: u64) {
        for nth in 0..self.log_uniform(4, BURST_MAX) {
            let at_us = (begin + nth * BURST_GAP_US).min(self.plan.length_us - 1);
            self.broadcast(node, When::AtUs(at_us));
        }
    }

    /// Now and then somebody crashes meanwhile, mostly the node whose time it is.
    pub(in crate::draw) fn crash_in(&mut self, regime: &Regime) {
        let names: Vec<&str> = self.faults.iter().map(|fault| fault.name).filter(|name| self.reboots(name)).collect();
        if names.is_empty() || !self.one_in(3) {
            return;
        }
        let name = names[self.chance.random_range(0..names.len())];
        let begin = self.chance.random_range(regime.time.clone());
        let node = if self.one_in(3) { self.any_node() } else { regime.hub.clone() };
        let patience = self.patience_us();
        let lasts = self.log_uniform(patience / 64, patience * 2).max(4);
        if let Some(kind) = self.reboot_at(name, node, begin..begin + lasts) {
            let for_us = self.down_us(&kind, lasts);
            self.add(When::AtUs(begin), for_us, kind);
        }
    }

    /// A frame on its way to or from a node in one of its regimes arrives in a later one of its own.
    fn hold_answers_over(&mut self, template: &Template, regimes: &[Regime]) {
        let twice = |at: usize| {
            let later = regimes[at + 1..].iter().position(|later| later.hub == regimes[at].hub)?;
            // Two in a row are one.
            (later > 0).then_some((at, at + 1 + later))
        };
        let mut pairs: Vec<(usize, usize)> = (0..regimes.len()).filter_map(twice).collect();
        pairs.shuffle(&mut self.chance);
        let count = self.chance.random_range(0..=pairs.len().min(2));
        for (first, second) in pairs.into_iter().take(count) {
            let begin = self.chance.random_range(regimes[first].time.clone());
            let end = self.chance.random_range(regimes[second].time.clone());
            let hub = &regimes[first].hub;
            let mut others: Vec<&String> = self.plan.nodes.iter().filter(|node| *node != hub).collect();
            others.shuffle(&mut self.chance);
            others.truncate(self.chance.random_range(1..=others.len().div_ceil(2)));
            let answers = self.chance.random_range(0..3) > 0;
            let link = |other: &String| -> Link {
                if answers { (other.clone(), hub.clone()) } else { (hub.clone(), other.clone()) }
            };
            let links = others.into_iter().map(link).collect();
            self.cut_off(template, PartitionMode::Hold, links, begin, end - begin);
        }
    }
}

/// All links between two groups.
pub(in crate::draw) fn between(group: &[&String], rest: &[&String]) -> Vec<Link> {
    let pairs = group.iter().flat_map(|a| rest.iter().map(move |b| (*a, *b)));
    pairs.flat_map(|(a, b)| [(a.clone(), b.clone()), (b.clone(), a.clone())]).collect()
}
