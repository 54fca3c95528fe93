//! The workload `watch`: puts and removals of a few keys, and the watchers that follow them.
//!
//! Each node has a watcher that keeps one stream for the whole run. Other watchers move between nodes or read slowly.
//! Replays begin at the store's oldest revision again and again, because that boundary moves with every compaction.

use std::collections::BTreeSet;

use crate::draw::PlanBuilder;
use crate::plan::{Ask, When};

/// The fewest and the most keys.
const KEYS: std::ops::RangeInclusive<u64> = 2..=8;
/// The shortest and the longest interval between the replays of a run, us.
const REPLAYS_US: (u64, u64) = (150_000, 600_000);
/// One removal in this many names a random key, which may not exist.
const REMOVALS_PER_BLIND: u32 = 10;

impl PlanBuilder<'_> {
    /// Gives the changes their keys, and adds the watchers. The operations are roughly in the order of their times.
    pub(in crate::draw) fn draw_watches(&mut self) {
        if self.plan.operations.is_empty() {
            return;
        }
        self.choose_changed_keys();

        // `Watch` stays at its node, `Roam` moves between nodes, and `Lag` reads slowly.
        for node in self.plan.nodes.clone() {
            self.add_request(When::AtUs(0), node, Ask::Watch, 0);
        }
        for (ask, count_max) in [(Ask::Roam, 2), (Ask::Lag, 1)] {
            for _ in 0..self.rng.random_range(1..=count_max) {
                let node = self.any_node();
                self.add_request(When::AtUs(0), node, ask, 0);
            }
        }

        let replays = (self.plan.length_us / self.rng.log_uniform(REPLAYS_US.0, REPLAYS_US.1)).min(self.steady_count);
        for nth in 0..replays {
            let at_us = self.time_in_interval(nth, replays);
            let node = self.any_node();
            self.add_request(When::AtUs(at_us), node, Ask::Replay, 0);
        }
    }

    /// Gives each put a random key, and most removals a key that exists. A removal becomes a put if there is none.
    fn choose_changed_keys(&mut self) {
        let keys = self.rng.random_range(KEYS);
        let mut existing = BTreeSet::new();
        for at in 0..self.plan.operations.len() {
            let random_key = self.rng.random_range(0..keys);
            let is_blind = self.rng.one_in(REMOVALS_PER_BLIND);
            let existing_key = existing.range(random_key..).chain(&existing).next().copied();
            let operation = &mut self.plan.operations[at];
            match (operation.ask, if is_blind { Some(random_key) } else { existing_key }) {
                (Ask::Remove, Some(key)) => {
                    operation.key = key;
                    existing.remove(&key);
                }
                (Ask::Put | Ask::Remove, _) => {
                    operation.ask = Ask::Put;
                    operation.key = random_key;
                    existing.insert(random_key);
                }
                _ => {}
            }
        }
    }
}
