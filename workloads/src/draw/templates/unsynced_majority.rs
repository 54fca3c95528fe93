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
    /// Adds the sequence from `begin` on, if the plan has time for it and disks may lose data. Returns its end, us.
    pub(in crate::draw) fn add_unsynced_majority(&mut self, template: &Template, begin: u64) -> Option<u64> {
        let patience = self.setting.assumed_patience_us();
        let leads = self.rng.random_range(2 * patience..=4 * patience);
        let crash = begin + leads;
        let end = crash + self.rng.random_range(2 * patience..=4 * patience);
        let possible = self.allows_fault("lose-unsynced") && self.setting.durable && self.options.rate > 0;
        if !possible || end > self.plan.length_us || self.plan.nodes.len() < 3 {
            return None;
        }

        let mut others = self.plan.nodes.clone();
        others.shuffle(&mut self.rng);
        let leader = others.remove(0);
        let followers = others[..self.plan.nodes.len() / 2].to_vec();
        let star = self.links_except_star(&leader, &followers);
        self.add_labelled_partition(template, PartitionMode::Drop, star, begin, leads);

        for _ in 0..self.rng.random_range(1..=REQUESTS_MAX) {
            let before = self.rng.log_uniform(patience / 64, patience);
            self.add_workload_request(&leader, When::AtUs(crash - before));
        }

        for node in followers {
            let down = self.rng.log_uniform(patience / 64, patience / 2);
            let kind = Kind::LoseUnsynced { node, keep_ppm: 0, wait_us: 0, new_file: false };
            self.add_fault(When::AtUs(crash), Some(down), kind);
        }

        let alone = between(&[&leader], &others.iter().collect::<Vec<_>>());
        self.add_labelled_partition(template, PartitionMode::Drop, alone, crash, end - crash);
        self.add_few_requests(&others[0].clone(), crash + (end - crash) / 2, (end - crash) / 2);
        Some(end)
    }
}
