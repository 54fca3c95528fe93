//! A template in which connectivity changes again and again, about as fast as elections take.
//!
//! Most bugs in consensus show only between two leaders: the first has left something half-done, and the second does
//! not know, or the first comes back. So a few candidates take turns. In each [`Tenure`] one of them reaches a quorum,
//! usually a bare one, while the others are cut off with what they were about to do. Some tenures are long enough for
//! an election, and some break one off half-way. A node that leads twice sometimes gets the held replies of its first
//! term in its second.

use std::ops::Range;

use rand::seq::SliceRandom;

use crate::draw::PlanBuilder;
use crate::draw::templates::Template;
use crate::plan::{Direction, Kind, Link, PartitionMode, When};

/// The most consecutive tenures.
const TENURES_MAX: usize = 16;
/// The most requests in a burst.
const BURST_MAX: u64 = 64;
/// The gap between the requests of a burst, us.
const BURST_GAP_US: u64 = 100;

/// A period in which the partitions favour one node, the hub.
pub(in crate::draw) struct Tenure {
    pub time: Range<u64>,
    pub hub: String,
}

/// A scripted sequence that may come before the random tenures.
#[derive(Clone, Copy, Debug)]
enum Opening {
    ReelectedLeader,
    SoleSurvivor,
    DoubleRestart,
    UnsyncedMajority,
    DisruptiveCandidate,
}

/// The openings to draw from. One that is listed twice is twice as likely.
const OPENINGS: &[Opening] = &[
    Opening::ReelectedLeader,
    Opening::ReelectedLeader,
    Opening::SoleSurvivor,
    Opening::DoubleRestart,
    Opening::UnsyncedMajority,
    Opening::DisruptiveCandidate,
];

impl PlanBuilder<'_> {
    /// Adds tenures from near the beginning of the run to near its end.
    pub(in crate::draw) fn add_tenures(&mut self, template: &Template) {
        let patience_us = self.setting.assumed_patience_us();
        let mut at_us = self.rng.log_uniform(1, patience_us * 2) - 1;

        if self.setting.elects_leaders() && !self.rng.one_in(3) {
            let opening_end_us = self.add_opening(template, at_us);
            if opening_end_us.is_some() && self.rng.one_in(2) {
                return;
            }
            at_us = opening_end_us.unwrap_or(at_us);
        }

        let candidates = self.draw_candidates();
        let mut tenures: Vec<Tenure> = Vec::new();
        while at_us + patience_us / 4 < self.plan.length_us && tenures.len() < TENURES_MAX {
            let lasts_us = self.draw_tenure_us().min(self.plan.length_us - at_us);
            let hub = candidates[self.rng.random_range(0..candidates.len())].clone();
            let tenure = Tenure { time: at_us..at_us + lasts_us, hub };
            self.add_partition_for(template, &tenure);
            self.add_requests_during(&tenure, tenures.last());
            self.maybe_crash_during(&tenure);
            at_us += lasts_us;
            tenures.push(tenure);
        }

        self.hold_frames_between_tenures(template, &tenures);
        if self.rng.one_in(4) {
            self.kill_last_leader(&tenures);
        }
    }

    /// Kills the last leader for good. The others may all have led before, and have to notice that no node leads any
    /// more.
    fn kill_last_leader(&mut self, tenures: &[Tenure]) {
        let Some(Tenure { time, hub }) = tenures.last() else { return };
        let is_possible = self.setting.consensus
            && self.setting.nodes_restart()
            && self.allows_fault("kill")
            && self.plan.nodes.len() > 2;
        if !is_possible || !self.plan.faulty.is_empty() {
            return;
        }
        if self.may_crash(hub) {
            self.count_as_victim(hub);
            self.plan.faulty.push(hub.clone());
            let at_us = self.rng.random_range(time.clone()).min(self.last_moment_us());
            self.add_fault(When::AtUs(at_us), None, Kind::Kill { node: hub.clone() });
        }
    }

    /// Adds one of the openings for which the plan has time. Returns its end, us.
    fn add_opening(&mut self, template: &Template, begin_us: u64) -> Option<u64> {
        let mut openings = OPENINGS.to_vec();
        openings.shuffle(&mut self.rng);
        openings.into_iter().find_map(|opening| match opening {
            Opening::ReelectedLeader => self.add_reelected_leader(template, begin_us),
            Opening::SoleSurvivor => self.add_sole_survivor(template, begin_us),
            Opening::DoubleRestart => self.add_double_restart(template, begin_us),
            Opening::UnsyncedMajority => self.add_unsynced_majority(template, begin_us),
            Opening::DisruptiveCandidate => self.add_disruptive_candidate(template, begin_us),
        })
    }

    /// Draws two or three nodes that are to lead by turns. The last node is often among them, because some elections
    /// prefer it.
    fn draw_candidates(&mut self) -> Vec<String> {
        let mut nodes = self.plan.nodes.clone();
        let last = nodes.len() - 1;
        if self.rng.one_in(3) {
            nodes.swap(0, last);
            nodes[1..].shuffle(&mut self.rng);
        } else {
            nodes.shuffle(&mut self.rng);
        }
        nodes.truncate(if self.rng.one_in(3) { 3 } else { 2 });
        nodes
    }

    fn draw_tenure_us(&mut self) -> u64 {
        let patience_us = self.setting.assumed_patience_us();
        if self.rng.one_in(4) {
            return self.rng.log_uniform(patience_us / 16, patience_us);
        }
        if self.rng.one_in(6) {
            // Where nodes lead in a fixed order, a node's turn returns after this long.
            return patience_us * 3 / 4 * self.plan.nodes.len() as u64;
        }
        self.rng.log_uniform(patience_us * 3 / 4, patience_us * 4)
    }

    /// Cuts the links for this tenure.
    fn add_partition_for(&mut self, template: &Template, tenure: &Tenure) {
        let hub = &tenure.hub;
        let time = &tenure.time;
        let mut others: Vec<String> = self.plan.nodes.iter().filter(|node| *node != hub).cloned().collect();
        others.shuffle(&mut self.rng);
        let quorum = self.plan.nodes.len() / 2;

        let links = match self.rng.random_range(0..12) {
            // No other node reaches a quorum.
            0..=2 => {
                let leaves = if self.rng.one_in(2) { quorum } else { others.len() };
                self.links_except_star(hub, &others[..leaves])
            }
            // The hub has a bare quorum, and the rest are on their own.
            3..=5 => {
                let (group, rest) = others.split_at(quorum);
                let group: Vec<&String> = group.iter().chain([hub]).collect();
                between(&group, &rest.iter().collect::<Vec<_>>())
            }
            // The hub alone, while the others go on.
            6..=7 => between(&[hub], &others.iter().collect::<Vec<_>>()),
            8..=9 if self.setting.elects_leaders() && self.setting.reports_leader() => {
                // Isolate whichever node leads, so that the next one gets its turn where the order is fixed.
                let mode = self.draw_tenure_mode();
                let kind = self.draw_partition_around_leader(Direction::Both, mode);
                self.add_fault(When::AtUs(time.start), Some(time.end - time.start), kind);
                return;
            }
            10 => {
                let kind = self.draw_partition();
                self.add_fault(When::AtUs(time.start), Some(time.end - time.start), kind);
                return;
            }
            _ => return,
        };

        if !links.is_empty() {
            let mode = self.draw_tenure_mode();
            self.add_labelled_partition(template, mode, links, time.start, time.end - time.start);
        }
    }

    /// Draws a partition's mode, with a bias to holding. Held frames arrive under another leader.
    fn draw_tenure_mode(&mut self) -> PartitionMode {
        if self.rng.one_in(3) { PartitionMode::Hold } else { self.draw_partition_mode() }
    }

    /// Adds requests during a tenure. Some go to its hub, and some to the previous one, which may still believe that it
    /// leads.
    fn add_requests_during(&mut self, tenure: &Tenure, previous: Option<&Tenure>) {
        if self.options.rate == 0 {
            return;
        }
        if self.rng.one_in(5) {
            let begin_us = self.rng.random_range(tenure.time.clone());
            return self.add_request_burst(&tenure.hub, begin_us);
        }
        for _ in 0..self.rng.random_range(0..4) {
            let node = match previous {
                Some(previous) if self.rng.one_in(3) => previous.hub.clone(),
                _ if self.rng.one_in(3) => self.any_node(),
                _ => tenure.hub.clone(),
            };
            let at_us = self.rng.random_range(tenure.time.clone());
            self.add_workload_request(&node, When::AtUs(at_us));
        }
    }

    /// Adds many requests at once, more than are compacted at a time.
    pub(in crate::draw) fn add_request_burst(&mut self, node: &str, begin_us: u64) {
        for nth in 0..self.rng.log_uniform(4, BURST_MAX) {
            let at_us = (begin_us + nth * BURST_GAP_US).min(self.plan.length_us - 1);
            self.add_workload_request(node, When::AtUs(at_us));
        }
    }

    /// Sometimes adds a crash during a tenure, usually of its hub.
    pub(in crate::draw) fn maybe_crash_during(&mut self, tenure: &Tenure) {
        let names: Vec<&str> =
            self.fault_kinds.iter().map(|fault| fault.name).filter(|name| self.is_crash_with_restart(name)).collect();
        if names.is_empty() || !self.rng.one_in(3) {
            return;
        }

        let name = names[self.rng.random_range(0..names.len())];
        let begin_us = self.rng.random_range(tenure.time.clone());
        let node = if self.rng.one_in(3) { self.any_node() } else { tenure.hub.clone() };
        let patience_us = self.setting.assumed_patience_us();
        let lasts_us = self.rng.log_uniform(patience_us / 64, patience_us * 2).max(4);
        if let Some(kind) = self.draw_crash_at(name, node, begin_us..begin_us + lasts_us) {
            let for_us = self.fault_length_us(&kind, lasts_us);
            self.add_fault(When::AtUs(begin_us), for_us, kind);
        }
    }

    /// Holds frames to or from a node during one of its tenures, until a later one.
    fn hold_frames_between_tenures(&mut self, template: &Template, tenures: &[Tenure]) {
        let with_next_tenure_of_hub = |at: usize| {
            let distance = tenures[at + 1..].iter().position(|later| later.hub == tenures[at].hub)?;
            // Two consecutive tenures of a node count as one.
            (distance > 0).then_some((at, at + 1 + distance))
        };

        let mut pairs: Vec<(usize, usize)> = (0..tenures.len()).filter_map(with_next_tenure_of_hub).collect();
        pairs.shuffle(&mut self.rng);
        let count = self.rng.random_range(0..=pairs.len().min(2));
        for (first, second) in pairs.into_iter().take(count) {
            let begin_us = self.rng.random_range(tenures[first].time.clone());
            let end_us = self.rng.random_range(tenures[second].time.clone());
            let hub = &tenures[first].hub;
            let mut others: Vec<&String> = self.plan.nodes.iter().filter(|node| *node != hub).collect();
            others.shuffle(&mut self.rng);
            others.truncate(self.rng.random_range(1..=others.len().div_ceil(2)));
            let holds_replies = self.rng.random_range(0..3) > 0;
            let link = |other: &String| -> Link {
                if holds_replies { (other.clone(), hub.clone()) } else { (hub.clone(), other.clone()) }
            };
            let links = others.into_iter().map(link).collect();
            self.add_labelled_partition(template, PartitionMode::Hold, links, begin_us, end_us - begin_us);
        }
    }
}

/// All links between two groups.
pub(in crate::draw) fn between(group: &[&String], rest: &[&String]) -> Vec<Link> {
    let pairs = group.iter().flat_map(|a| rest.iter().map(move |b| (*a, *b)));
    pairs.flat_map(|(a, b)| [(a.clone(), b.clone()), (b.clone(), a.clone())]).collect()
}
