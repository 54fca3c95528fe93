//! A scripted sequence in which a node appears for a moment, deposes the leader with its high term, and dies for good.
//!
//! 1. All links are cut. Nodes stand for election in vain, again and again, so the terms rise.
//! 2. One node reaches the others for as long as a few frames take. They still can't reach each other.
//! 3. That node dies, and the others reach each other again.
//!
//! The deposed leader must ensure that there is a leader again, although it has just seen a better candidate.

use rand::seq::SliceRandom;

use crate::draw::PlanBuilder;
use crate::draw::templates::Template;
use crate::plan::{Kind, PartitionMode, When};

/// The disruptive node reaches the others for at least this long, us.
const CONNECTED_MIN_US: u64 = 500;

impl PlanBuilder<'_> {
    /// Adds the sequence from `begin_us` on, if the plan has time for it and a node may die for good. Returns its end,
    /// us.
    pub(in crate::draw) fn add_disruptive_candidate(&mut self, template: &Template, begin_us: u64) -> Option<u64> {
        let patience_us = self.setting.assumed_patience_us();
        let appears_us = begin_us + self.rng.random_range(patience_us..=4 * patience_us);
        let dies_us = appears_us + self.rng.log_uniform(CONNECTED_MIN_US, patience_us / 4);
        let end_us = dies_us + patience_us;
        let is_possible = self.setting.consensus
            && self.setting.nodes_restart()
            && self.allows_fault("kill")
            && self.plan.faulty.is_empty();
        if !is_possible || end_us > self.plan.length_us || self.plan.nodes.len() < 3 {
            return None;
        }

        let mut others = self.plan.nodes.clone();
        others.shuffle(&mut self.rng);
        let candidate = others.remove(0);
        if !self.may_crash(&candidate) {
            return None;
        }

        let all_links = self.every_link();
        self.add_labelled_partition(template, PartitionMode::Drop, all_links, begin_us, appears_us - begin_us);
        let all_but_candidate_links = self.links_except_star(&candidate, &others);
        self.add_labelled_partition(
            template,
            PartitionMode::Drop,
            all_but_candidate_links,
            appears_us,
            dies_us - appears_us,
        );
        self.add_few_requests(&others[0].clone(), begin_us, appears_us - begin_us);

        self.count_as_victim(&candidate);
        self.plan.faulty.push(candidate.clone());
        self.add_fault(When::AtUs(dies_us), None, Kind::Kill { node: candidate });
        self.add_few_requests(&others[1].clone(), dies_us, end_us - dies_us);
        Some(end_us)
    }
}
