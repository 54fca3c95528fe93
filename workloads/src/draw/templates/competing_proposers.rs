//! Duels: where nodes agree once, everything happens in the first milliseconds, so several propose then, and faults are there from
//! the first frame on.

use rand::seq::SliceRandom;

use crate::draw::Draft;
use crate::draw::templates::rotating_quorums::between;
use crate::plan::{Anchor, Kind, Link, PartitionMode, Seen, When};

/// At most this many nodes propose at once.
const DUELLISTS: usize = 4;
/// The first proposals come within this time, mostly, us ...
const AT_ONCE_US: u64 = 5_000;
/// ... and faults begin and end within this one: a few ballots.
const BALLOTS_US: u64 = 400_000;
/// The shape of a cut of one link, one way.
const MOOD: &str = "partial";

impl Draft<'_> {
    /// The first requests go to different nodes, at once or one after the other while nothing can be decided yet.
    pub(in crate::draw) fn draw_competing_proposals(&mut self) {
        let mut nodes = self.plan.nodes.clone();
        nodes.shuffle(&mut self.chance);
        nodes.truncate(self.chance.random_range(2..=DUELLISTS));
        let within = if self.one_in(3) { BALLOTS_US } else { AT_ONCE_US }.min(self.plan.length_us);
        for (at, node) in nodes.into_iter().enumerate().take(self.plan.operations.len()) {
            let when = When::AtUs(self.log_uniform(1, within) - 1);
            (self.plan.operations[at].when, self.plan.operations[at].node) = (when, node);
        }
        if self.one_in(6) {
            // Nobody else ever proposes: those who only accept have to see to it that all is decided.
            let first = self.plan.operations.first().map(|operation| operation.node.clone());
            let nodes = self.plan.operations.iter_mut().map(|operation| &mut operation.node);
            nodes.zip(first.iter().cycle()).for_each(|(node, first)| node.clone_from(first));
        }
    }

    /// Faults from the first frame on: cuts that let a ballot go half-way, and crashes.
    pub(in crate::draw) fn disturb_competing_proposals(&mut self) {
        let horizon = BALLOTS_US.min(self.plan.length_us).max(8);
        if self.allows_fault("delay") && self.one_in(2) {
            // In slow motion cuts and crashes fall between the phases of a ballot.
            let delay_us = self.log_uniform(1_000, self.patience_us() / 8);
            let links = self.every_link();
            self.add(When::AtUs(0), None, Kind::Delay { delay_us, links });
        }
        if self.allows_fault("partition") && self.one_in(3) {
            self.silence_winners(horizon);
        }
        if self.allows_fault("partition") && self.one_in(6) {
            // Everybody else has long said all there is to say when it is back.
            let absent = self.any_node();
            let others: Vec<String> = self.plan.nodes.iter().filter(|node| **node != absent).cloned().collect();
            let cut = between(&[&absent], &others.iter().collect::<Vec<_>>());
            let begin = self.log_uniform(1, horizon) - 1;
            self.cut_links(cut, When::AtUs(begin), self.plan.length_us - begin);
        }
        if self.one_in(2) {
            self.draw_moods(horizon);
        } else if self.one_in(3) && self.add_rivals() {
            // The cuts are all there.
        } else if self.allows_fault("partition") {
            for _ in 0..self.chance.random_range(0..6) {
                let (begin, lasts) = (self.log_uniform(1, horizon) - 1, self.log_uniform(horizon / 256, horizon));
                let kind = match self.partition() {
                    Kind::Partition { shape, cut, around_leader, .. } if self.one_in(3) => {
                        Kind::Partition { shape, mode: PartitionMode::Hold, cut, around_leader }
                    }
                    kind => kind,
                };
                self.add(When::AtUs(begin), Some(lasts), kind);
            }
        }
        let of_links =
            ["reorder", "reorder", "loss", "duplicate", "jitter"].into_iter().filter(|name| self.allows_fault(name));
        let of_links: Vec<&str> = of_links.collect();
        for _ in 0..if of_links.is_empty() { 0 } else { self.chance.random_range(0..=3) } {
            let name = of_links[self.chance.random_range(0..of_links.len())];
            let (begin, lasts) = (self.log_uniform(1, horizon / 4) - 1, self.log_uniform(horizon / 16, horizon));
            let links = self.some_links();
            let kind = self.disturbance(name, links, lasts, None);
            self.add(When::AtUs(begin), Some(lasts), kind);
        }
        let names: Vec<&str> = self.faults.iter().map(|fault| fault.name).filter(|name| self.reboots(name)).collect();
        if names.is_empty() || self.one_in(4) {
            return;
        }
        for _ in 0..self.chance.random_range(1..=4) {
            let name = names[self.chance.random_range(0..names.len())];
            let (begin, lasts) = (self.log_uniform(1, horizon) - 1, self.log_uniform(horizon / 256, horizon).max(4));
            if let Some(kind) = self.reboot(name, begin..begin + lasts) {
                let for_us = self.down_us(&kind, lasts);
                self.add(When::AtUs(begin), for_us, kind);
            }
        }
    }

    /// The node that knows the decision first is cut off at once, and the others must find it out themselves.
    fn silence_winners(&mut self, horizon: u64) {
        for node in self.plan.nodes.clone() {
            if self.one_in(4) {
                continue;
            }
            let others: Vec<String> = self.plan.nodes.iter().filter(|other| **other != node).cloned().collect();
            let cut = between(&[&node], &others.iter().collect::<Vec<_>>());
            let seen = Seen::Deliveries { node, count: 1 };
            let lasts = self.log_uniform(horizon / 64, horizon);
            self.cut_links(cut, When::After(Anchor { seen, delay_us: 0 }), lasts);
        }
    }

    fn cut_links(&mut self, cut: Vec<Link>, when: When, lasts: u64) {
        let kind = Kind::Partition { shape: MOOD.to_owned(), mode: PartitionMode::Drop, cut, around_leader: None };
        self.add(when, Some(lasts), kind);
    }

    /// Every link has a mood of its own. So of one proposal an acceptor gets this frame and not that one, and an old request comes when a
    /// higher one was granted already.
    fn draw_moods(&mut self, horizon: u64) {
        for link in self.every_link() {
            let links = vec![link];
            let (begin, lasts) = (self.log_uniform(1, horizon / 2) - 1, self.log_uniform(horizon / 16, horizon));
            let chance_ppm = self.chance.random_range(200_000..=800_000);
            let kind = match self.chance.random_range(0..8) {
                0..=1 if self.allows_fault("loss") => Kind::Loss { chance_ppm, links },
                2 if self.allows_fault("reorder") => {
                    Kind::Reorder { chance_ppm, delay_us: self.log_uniform(1_000, horizon), links }
                }
                3..=4 if self.allows_fault("partition") => {
                    let mode = if self.one_in(2) { PartitionMode::Hold } else { self.mode() };
                    Kind::Partition { shape: MOOD.to_owned(), mode, cut: links, around_leader: None }
                }
                _ => continue,
            };
            self.add(When::AtUs(begin), Some(lasts), kind);
        }
    }
}
