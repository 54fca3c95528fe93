//! Adds clients that hold their locks for a long time. A system may lose a lock because of its age, or because many are
//! held at once.

use std::ops::Range;

use serde_json::json;

use crate::draw::PlanBuilder;
use crate::plan::{Ask, When};
use crate::workloads::LEASE_MS;

/// The first key of the long-held locks. No other client uses these keys.
const FIRST_KEY: u64 = 1_000_000;
/// The most long holders that begin together.
const HOLDERS_MAX: u64 = 24;
/// How often other clients ask for each long-held lock.
const CONTENDERS: u64 = 8;

impl PlanBuilder<'_> {
    /// In most runs of a real system, some clients keep their locks until the end.
    pub(in crate::draw) fn maybe_add_long_holders(&mut self) {
        let can_renew = self.setting.main_request == Ask::Acquire && self.setting.renewals;
        if can_renew && !self.plan.operations.is_empty() && !self.rng.one_in(4) {
            let begin_us = self.rng.random_range(0..=self.plan.length_us / 8);
            self.add_long_holders(begin_us..self.plan.length_us);
        }
    }

    /// Adds some clients that each take a lock of their own, and keep renewing it during `time`.
    pub(in crate::draw) fn add_long_holders(&mut self, time: Range<u64>) {
        let nodes = self.setting.serving_nodes();
        let lasts_us = time.end.min(self.plan.length_us).saturating_sub(time.start);
        let lease_us = self.setting.lease_ms.unwrap_or(LEASE_MS) * 1_000;
        let unused_key = self.plan.operations.iter().map(|operation| operation.key + 1).max();
        let Some(first_key) = unused_key.filter(|_| !nodes.is_empty() && lasts_us > 0) else { return };

        for nth in 0..self.rng.log_uniform(1, HOLDERS_MAX) {
            let key = first_key.max(FIRST_KEY) + nth;
            let node = self.rng.any_of(&nodes);

            // `Renew` acquires the lock, and then renews it three times a lease. The request's body says how often.
            self.add_request(When::AtUs(time.start + lasts_us / 1_000 * nth), node, Ask::Renew, key);
            self.plan.bodies.insert(self.request_count, json!({ "renewals": (3 * lasts_us).div_ceil(lease_us) }));
            for _ in 0..CONTENDERS {
                let at_us = time.start + self.rng.random_range(lasts_us / 8..lasts_us);
                let node = self.rng.any_of(&nodes);
                self.add_request(When::AtUs(at_us), node, Ask::Acquire, key);
            }
        }
    }
}
