//! Amnesia: a decision was kept by just enough nodes, and all of them but the leader lose what they did not sync.
//!
//! ```text
//! it leads      over a quorum that just suffices, and is asked for something until the end
//! they crash    those who acknowledged it, and lose what is not on disk
//! they are back with the nodes that heard nothing, and without the leader
//! ```
//!
//! A node that acknowledges before it syncs forgets a decision, and takes part in another one.

use rand::seq::SliceRandom;

use crate::draw::Draft;
use crate::draw::templates::Template;
use crate::draw::templates::rotating_quorums::between;
use crate::plan::{Kind, PartitionMode, When};

/// The most requests to the leader shortly before the others crash.
const REQUESTS_MAX: u64 = 6;

impl Draft<'_> {
    /// Adds it from `begin` on, if the plan has time for it and disks may lose something; returns its end, us.
    pub(in crate::draw) fn forget(&mut self, template: &Template, begin: u64) -> Option<u64> {
        let patience = self.patience_us();
        let leads = self.chance.random_range(2 * patience..=4 * patience);
        let crash = begin + leads;
        let end = crash + self.chance.random_range(2 * patience..=4 * patience);
        let possible = self.allows_fault("lose-unsynced") && self.setting.durable && self.options.rate > 0;
        if !possible || end > self.plan.length_us || self.plan.nodes.len() < 3 {
            return None;
        }
        let mut others = self.plan.nodes.clone();
        others.shuffle(&mut self.chance);
        let leader = others.remove(0);
        let witnesses = others[..self.plan.nodes.len() / 2].to_vec();
        let star = self.all_but_star(&leader, &witnesses);
        self.cut_off(template, PartitionMode::Drop, star, begin, leads);
        for _ in 0..self.chance.random_range(1..=REQUESTS_MAX) {
            let before = self.log_uniform(patience / 64, patience);
            self.broadcast(&leader, When::AtUs(crash - before));
        }
        for node in witnesses {
            let down = self.log_uniform(patience / 64, patience / 2);
            let kind = Kind::LoseUnsynced { node, keep_ppm: 0, wait_us: 0, new_file: false };
            self.add(When::AtUs(crash), Some(down), kind);
        }
        let alone = between(&[&leader], &others.iter().collect::<Vec<_>>());
        self.cut_off(template, PartitionMode::Drop, alone, crash, end - crash);
        self.ask_some(&others[0].clone(), crash + (end - crash) / 2, (end - crash) / 2);
        Some(end)
    }
}
