//! A scripted sequence in which a bare majority has a decision, and all of it but the leader loses its unsynced data.
//!
//! 1. A node leads with a bare quorum, and gets requests until the end.
//! 2. The followers that acknowledged them crash, and lose what is not on disk.
//! 3. They come back together with the nodes that received nothing, but without the leader.
//!
//! A node that acknowledges before it syncs forgets a decision, and takes part in another one.

use rand::seq::SliceRandom;

use crate::draw::PlanBuilder;
use crate::draw::templates::Template;
use crate::draw::templates::rotating_quorums::between;
use crate::plan::{Kind, PartitionMode, When};

/// The most requests to the leader shortly before the others crash.
const REQUESTS_MAX: u64 = 6;

impl PlanBuilder<'_> {
    /// Adds the sequence from `begin_us` on, if the plan has time for it and disks may lose data. Returns its end, us.
    pub(in crate::draw) fn add_unsynced_majority(&mut self, template: &Template, begin_us: u64) -> Option<u64> {
        let patience_us = self.setting.assumed_patience_us();
        let leads_us = self.rng.random_range(2 * patience_us..=4 * patience_us);
        let crash_us = begin_us + leads_us;
        let end_us = crash_us + self.rng.random_range(2 * patience_us..=4 * patience_us);
        let is_possible = self.allows_fault("lose-unsynced") && self.setting.durable && self.options.rate > 0;
        if !is_possible || end_us > self.plan.length_us || self.plan.nodes.len() < 3 {
            return None;
        }

        let mut others = self.plan.nodes.clone();
        others.shuffle(&mut self.rng);
        let leader = others.remove(0);
        let followers = others[..self.plan.nodes.len() / 2].to_vec();
        let all_but_quorum_links = self.links_except_star(&leader, &followers);
        self.add_labelled_partition(template, PartitionMode::Drop, all_but_quorum_links, begin_us, leads_us);

        for _ in 0..self.rng.random_range(1..=REQUESTS_MAX) {
            let before_us = self.rng.log_uniform(patience_us / 64, patience_us);
            self.add_workload_request(&leader, When::AtUs(crash_us - before_us));
        }

        for node in followers {
            let down_us = self.rng.log_uniform(patience_us / 64, patience_us / 2);
            let kind = Kind::LoseUnsynced { node, keep_ppm: 0, wait_us: 0, new_file: false };
            self.add_fault(When::AtUs(crash_us), Some(down_us), kind);
        }

        let leader_links = between(&[&leader], &others.iter().collect::<Vec<_>>());
        self.add_labelled_partition(template, PartitionMode::Drop, leader_links, crash_us, end_us - crash_us);
        self.add_few_requests(&others[0].clone(), crash_us + (end_us - crash_us) / 2, (end_us - crash_us) / 2);
        Some(end_us)
    }
}
