//! The plans for single-value consensus. Everything happens in the first milliseconds, so several nodes propose then,
//! and faults are in force from the first frame on.

use rand::seq::SliceRandom;

use crate::draw::PlanBuilder;
use crate::draw::faults::links::Strength;
use crate::draw::links::labelled_partition;
use crate::draw::templates::rotating_quorums::between;
use crate::plan::{Anchor, Kind, Link, PartitionMode, Seen, When};

/// At most this many nodes propose at once.
const PROPOSERS_MAX: usize = 4;
/// The time within which the first proposals usually come, us.
const AT_ONCE_US: u64 = 5_000;
/// The time within which faults begin and end, us. It allows for a few ballots.
const BALLOTS_US: u64 = 400_000;
/// The label of a partition of single links.
const PARTIAL: &str = "partial";

impl PlanBuilder<'_> {
    /// Moves the first requests to different nodes, at once or one after the other while nothing can be decided yet.
    pub(in crate::draw) fn draw_competing_proposals(&mut self) {
        let mut nodes = self.plan.nodes.clone();
        nodes.shuffle(&mut self.rng);
        nodes.truncate(self.rng.random_range(2..=PROPOSERS_MAX));
        let within_us = if self.rng.one_in(3) { BALLOTS_US } else { AT_ONCE_US }.min(self.plan.length_us);
        for (at, node) in nodes.into_iter().enumerate().take(self.plan.operations.len()) {
            let when = When::AtUs(self.rng.log_uniform(1, within_us) - 1);
            self.plan.operations[at].when = when;
            self.plan.operations[at].node = node;
        }
        if self.rng.one_in(6) {
            // No other node ever proposes, so the mere acceptors have to make sure that a value is decided.
            let first = self.plan.operations.first().map(|operation| operation.node.clone());
            let nodes = self.plan.operations.iter_mut().map(|operation| &mut operation.node);
            nodes.zip(first.iter().cycle()).for_each(|(node, first)| node.clone_from(first));
        }
    }

    /// Adds faults from the first frame on: cuts that stop a ballot half-way, and crashes.
    pub(in crate::draw) fn disturb_competing_proposals(&mut self) {
        let horizon_us = BALLOTS_US.min(self.plan.length_us).max(8);

        if self.allows_fault("delay") && self.rng.one_in(2) {
            // In slow motion cuts and crashes fall between the phases of a ballot.
            let delay_us = self.rng.log_uniform(1_000, self.setting.assumed_patience_us() / 8);
            let links = self.every_link();
            self.add_fault(When::AtUs(0), None, Kind::Delay { delay_us, links });
        }

        if self.allows_fault("partition") && self.rng.one_in(3) {
            self.isolate_deciders(horizon_us);
        }

        if self.allows_fault("partition") && self.rng.one_in(6) {
            // Isolate one node until the end. When it is back, all others have long stopped sending.
            let absent = self.any_node();
            let others: Vec<String> = self.plan.nodes.iter().filter(|node| **node != absent).cloned().collect();
            let cut = between(&[&absent], &others.iter().collect::<Vec<_>>());
            let begin_us = self.rng.log_uniform(1, horizon_us) - 1;
            self.cut_links(cut, When::AtUs(begin_us), self.plan.length_us - begin_us);
        }

        // Cut links in one of three ways: each on its own, between two candidates, or by a few random partitions.
        if self.rng.one_in(2) {
            self.add_fault_per_link(horizon_us);
        } else if self.rng.one_in(3) && self.try_add_competing_candidates() {
            // That template has added all the cuts.
        } else if self.allows_fault("partition") {
            for _ in 0..self.rng.random_range(0..6) {
                let begin_us = self.rng.log_uniform(1, horizon_us) - 1;
                let lasts_us = self.rng.log_uniform(horizon_us / 256, horizon_us);
                let kind = match self.draw_partition() {
                    Kind::Partition { shape, cut, around_leader, .. } if self.rng.one_in(3) => {
                        Kind::Partition { shape, mode: PartitionMode::Hold, cut, around_leader }
                    }
                    kind => kind,
                };
                self.add_fault(When::AtUs(begin_us), Some(lasts_us), kind);
            }
        }

        self.add_early_link_faults(horizon_us);
        self.add_early_crashes(horizon_us);
    }

    /// Adds up to three faults that reorder, lose, duplicate or delay frames.
    fn add_early_link_faults(&mut self, horizon_us: u64) {
        let link_fault_names =
            ["reorder", "reorder", "loss", "duplicate", "jitter"].into_iter().filter(|name| self.allows_fault(name));
        let link_fault_names: Vec<&str> = link_fault_names.collect();
        for _ in 0..if link_fault_names.is_empty() { 0 } else { self.rng.random_range(0..=3) } {
            let name = link_fault_names[self.rng.random_range(0..link_fault_names.len())];
            let begin_us = self.rng.log_uniform(1, horizon_us / 4) - 1;
            let lasts_us = self.rng.log_uniform(horizon_us / 16, horizon_us);
            let links = self.draw_links();
            let kind = self.draw_link_fault(name, links, lasts_us, Strength::Random);
            self.add_fault(When::AtUs(begin_us), Some(lasts_us), kind);
        }
    }

    /// Usually adds a few crashes, if nodes restart.
    fn add_early_crashes(&mut self, horizon_us: u64) {
        let crash_names: Vec<&str> =
            self.fault_kinds.iter().map(|fault| fault.name).filter(|name| self.is_crash_with_restart(name)).collect();
        if crash_names.is_empty() || self.rng.one_in(4) {
            return;
        }
        for _ in 0..self.rng.random_range(1..=4) {
            let name = crash_names[self.rng.random_range(0..crash_names.len())];
            let begin_us = self.rng.log_uniform(1, horizon_us) - 1;
            let lasts_us = self.rng.log_uniform(horizon_us / 256, horizon_us).max(4);
            if let Some(kind) = self.draw_crash(name, begin_us..begin_us + lasts_us) {
                let for_us = self.fault_length_us(&kind, lasts_us);
                self.add_fault(When::AtUs(begin_us), for_us, kind);
            }
        }
    }

    /// Cuts off most nodes as soon as they know the decision, so that the others must find it out themselves.
    fn isolate_deciders(&mut self, horizon_us: u64) {
        for node in self.plan.nodes.clone() {
            if self.rng.one_in(4) {
                continue;
            }
            let others: Vec<String> = self.plan.nodes.iter().filter(|other| **other != node).cloned().collect();
            let cut = between(&[&node], &others.iter().collect::<Vec<_>>());
            let seen = Seen::Deliveries { node, count: 1 };
            let lasts_us = self.rng.log_uniform(horizon_us / 64, horizon_us);
            self.cut_links(cut, When::After(Anchor { seen, delay_us: 0 }), lasts_us);
        }
    }

    fn cut_links(&mut self, cut: Vec<Link>, when: When, lasts_us: u64) {
        let kind = labelled_partition(PARTIAL, PartitionMode::Drop, cut);
        self.add_fault(when, Some(lasts_us), kind);
    }

    /// Draws an independent fault for each link. So an acceptor gets only some frames of a proposal, and an old request
    /// arrives after a higher one was granted.
    fn add_fault_per_link(&mut self, horizon_us: u64) {
        for link in self.every_link() {
            let links = vec![link];
            let begin_us = self.rng.log_uniform(1, horizon_us / 2) - 1;
            let lasts_us = self.rng.log_uniform(horizon_us / 16, horizon_us);
            let chance_ppm = self.rng.random_range(200_000..=800_000);
            let kind = match self.rng.random_range(0..8) {
                0..=1 if self.allows_fault("loss") => Kind::Loss { chance_ppm, links },
                2 if self.allows_fault("reorder") => {
                    Kind::Reorder { chance_ppm, delay_us: self.rng.log_uniform(1_000, horizon_us), links }
                }
                3..=4 if self.allows_fault("partition") => {
                    let mode = if self.rng.one_in(2) { PartitionMode::Hold } else { self.draw_partition_mode() };
                    labelled_partition(PARTIAL, mode, links)
                }
                _ => continue,
            };
            self.add_fault(When::AtUs(begin_us), Some(lasts_us), kind);
        }
    }
}
