//! Plans of `temblor test`: faults at irregular intervals, and the corner cases that Maelstrom's clients meet by
//! chance.

use super::PlanBuilder;
use crate::draw::clients::objects::KEYS;
use crate::plan::{Ask, When};

/// One cas in this many goes to a key that does not exist yet.
const CAS_PER_ABSENT_KEY: usize = 6;
/// The most faults of a plan, whatever the interval.
const FAULTS_MAX: usize = 2_000;

impl PlanBuilder<'_> {
    /// Whether this is a plan of `temblor test`.
    pub(super) fn imitates_maelstrom(&self) -> bool {
        self.options.requests.is_some()
    }

    /// Whether this is a plan of `temblor test` for the user's own nodes, with one fault at a time.
    pub(super) fn is_strict_maelstrom(&self) -> bool {
        self.imitates_maelstrom() && self.setting.has_user_nodes() && self.options.interval_us.is_some()
    }

    /// Adds one fault at a time. Faults and the gaps between them last up to two intervals, and one on average. A run
    /// has room for few, so each named fault first comes once for a whole interval.
    pub(super) fn fill_varied_intervals(&mut self, interval_us: u64) {
        let length = self.plan.length_us;
        let named = &self.options.nemesis;
        let interval = interval_us.min(length).max(4);
        let spare = length.saturating_sub(interval * (2 * named.len() as u64).saturating_sub(1));
        let mut at_us = self.rng.random_range(interval / 4..=interval).min((spare / 2).max(length / 10));

        for nth in 0..FAULTS_MAX {
            if at_us + interval / 20 >= length || self.faults.is_empty() {
                return;
            }
            let any = interval.div_ceil(20)..=interval * 39 / 20;
            let (broken, healed) = match nth < named.len() {
                true => (interval..=interval * 5 / 4, interval / 2..=interval * 3 / 4),
                false => (any.clone(), any),
            };
            let lasts_us = self.rng.random_range(broken).min(length - at_us);
            match self.any_fault(named.get(nth).map_or("all", |name| name.trim())) {
                // Other partitions may hold frames back, or cut only one way.
                "partition" if nth < named.len() || !self.rng.one_in(3) => self.split_at(at_us, lasts_us),
                name => self.try_add_fault(name, at_us, lasts_us),
            }
            at_us += lasts_us + self.rng.random_range(healed);
        }
    }

    /// Draws the fault with this name, or one of this class, or else any.
    fn any_fault(&mut self, wanted: &str) -> &'static str {
        let rank = |name: &str, class: &str| (name == wanted, class == wanted);
        let best = self.faults.iter().map(|fault| rank(fault.name, fault.class)).max();
        let matching: Vec<_> = self.faults.iter().filter(|fault| Some(rank(fault.name, fault.class)) == best).collect();
        matching[self.rng.random_range(0..matching.len())].name
    }

    /// Decides how clients and services treat the user's own nodes. The operations are in the order of their times.
    pub(super) fn draw_surroundings(&mut self) {
        if self.setting.has_user_nodes() && self.options.latency_us > 0 {
            self.plan.surroundings.latency_us = self.options.latency_us;
            self.plan.surroundings.latency = self.options.latency;
        }
        if !self.is_strict_maelstrom() {
            return;
        }
        self.plan.surroundings.strict = true;
        let comparisons = self.plan.operations.iter_mut().filter(|operation| operation.ask == Ask::Cas);
        comparisons.skip(1).step_by(CAS_PER_ABSENT_KEY).for_each(|operation| operation.key += KEYS);
        // Some nodes take 0 for a missing value. Rules and anchors would name the old number.
        if self.plan.rules.is_empty() && self.plan.faults.iter().all(|fault| matches!(fault.when, When::AtUs(_))) {
            self.plan
                .operations
                .iter_mut()
                .filter(|operation| operation.number == 1)
                .for_each(|first| first.number = 0);
        }
    }
}
