//! The workload `watch`: puts and removals of a few keys, and the watchers that follow them.
//!
//! Each node has a watcher that keeps one stream for the whole run. Others roam or lag. Replays keep beginning at the oldest
//! revision that the store has, because that boundary moves with every compaction.

use std::collections::BTreeSet;

use crate::draw::Draft;
use crate::plan::{Ask, When};

/// The fewest and the most keys.
const KEYS: std::ops::RangeInclusive<u64> = 2..=8;
/// The shortest and the longest interval between the replays of a run, us.
const REPLAYS_US: (u64, u64) = (150_000, 600_000);
/// One in so many removals names any key, which may not exist.
const BLIND: u32 = 10;

impl Draft<'_> {
    /// Gives the changes their keys, and adds the watchers. The operations are roughly in the order of their times.
    pub(in crate::draw) fn draw_watches(&mut self) {
        if self.plan.operations.is_empty() {
            return;
        }
        self.choose_changed_keys();
        for node in self.plan.nodes.clone() {
            self.add_request(When::AtUs(0), node, Ask::Watch, 0);
        }
        for (ask, most) in [(Ask::Roam, 2), (Ask::Lag, 1)] {
            for _ in 0..self.chance.random_range(1..=most) {
                let node = self.any_node();
                self.add_request(When::AtUs(0), node, ask, 0);
            }
        }
        let replays = (self.plan.length_us / self.log_uniform(REPLAYS_US.0, REPLAYS_US.1)).min(self.steady);
        for nth in 0..replays {
            let (at_us, node) = (self.moment(nth, replays), self.any_node());
            self.add_request(When::AtUs(at_us), node, Ask::Replay, 0);
        }
    }

    fn choose_changed_keys(&mut self) {
        let (keys, mut existing) = (self.chance.random_range(KEYS), BTreeSet::new());
        for at in 0..self.plan.operations.len() {
            let (any, is_blind) = (self.chance.random_range(0..keys), self.one_in(BLIND));
            let found = existing.range(any..).chain(&existing).next().copied();
            let operation = &mut self.plan.operations[at];
            match (operation.ask, if is_blind { Some(any) } else { found }) {
                (Ask::Remove, Some(key)) => {
                    operation.key = key;
                    existing.remove(&key);
                }
                (Ask::Put | Ask::Remove, _) => {
                    (operation.ask, operation.key) = (Ask::Put, any);
                    existing.insert(any);
                }
                _ => {}
            }
        }
    }
}
