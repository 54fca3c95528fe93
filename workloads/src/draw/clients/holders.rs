//! Clients that hold their locks for long: a lock may be lost with its age, or because many are held at once.

use std::ops::Range;

use serde_json::json;

use crate::draw::Draft;
use crate::plan::{Ask, When};
use crate::workloads::LEASE_MS;

/// The first of their locks. No other client has these.
const FIRST_KEY: u64 = 1_000_000;
/// The most of them that begin together.
const HOLDERS_MAX: u64 = 24;
/// How often another client asks for each of these locks.
const RIVALS: u64 = 8;

impl Draft<'_> {
    /// In most runs of a real system, some clients keep their locks until the end.
    pub(in crate::draw) fn maybe_add_long_holders(&mut self) {
        let can_renew = self.setting.asks == Ask::Acquire && self.setting.features.renewals;
        if can_renew && !self.plan.operations.is_empty() && !self.one_in(4) {
            let begin_us = self.chance.random_range(0..=self.plan.length_us / 8);
            self.add_long_holders(begin_us..self.plan.length_us);
        }
    }

    /// Some clients take a lock of their own, and renew it for this time.
    pub(in crate::draw) fn add_long_holders(&mut self, time: Range<u64>) {
        let (nodes, lasts_us) = (self.setting.serving(), time.end.min(self.plan.length_us).saturating_sub(time.start));
        let lease_us = self.setting.features.lease_ms.unwrap_or(LEASE_MS) * 1_000;
        let used = self.plan.operations.iter().map(|operation| operation.key + 1).max();
        let Some(first) = used.filter(|_| !nodes.is_empty() && lasts_us > 0) else { return };
        for nth in 0..self.log_uniform(1, HOLDERS_MAX) {
            let (key, node) = (first.max(FIRST_KEY) + nth, self.any_of(&nodes));
            self.add_request(When::AtUs(time.start + lasts_us / 1_000 * nth), node, Ask::Renew, key);
            self.plan.bodies.insert(self.request_count, json!({ "renewals": (3 * lasts_us).div_ceil(lease_us) }));
            for _ in 0..RIVALS {
                let at_us = time.start + self.chance.random_range(lasts_us / 8..lasts_us);
                let node = self.any_of(&nodes);
                self.add_request(When::AtUs(at_us), node, Ask::Acquire, key);
            }
        }
    }
}
