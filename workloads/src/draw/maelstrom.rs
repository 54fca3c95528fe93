//! Draws the parts in which plans of `temblor test` imitate Maelstrom: faults at irregular intervals, and the corner
//! cases that its clients meet by chance.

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
        self.imitates_maelstrom() && self.setting.has_user_nodes && self.options.interval_us.is_some()
    }

    /// Adds one fault at a time. Faults and the gaps between them last up to two intervals, and one on average. A run
    /// has room for few, so each named fault first comes once for a whole interval.
    pub(super) fn fill_varied_intervals(&mut self, interval_us: u64) {
        let length_us = self.plan.length_us;
        let named_faults = &self.options.nemesis;
        let period_us = interval_us.min(length_us).max(4);

        // Begin early enough for each named fault and the gaps between them.
        let spare_us = length_us.saturating_sub(period_us * (2 * named_faults.len() as u64).saturating_sub(1));
        let mut at_us = self.rng.random_range(period_us / 4..=period_us).min((spare_us / 2).max(length_us / 10));

        for nth in 0..FAULTS_MAX {
            if at_us + period_us / 20 >= length_us || self.fault_kinds.is_empty() {
                return;
            }
            let any_length = period_us.div_ceil(20)..=period_us * 39 / 20;
            let (faulty_range, healed_range) = match nth < named_faults.len() {
                true => (period_us..=period_us * 5 / 4, period_us / 2..=period_us * 3 / 4),
                false => (any_length.clone(), any_length),
            };
            let lasts_us = self.rng.random_range(faulty_range).min(length_us - at_us);
            match self.any_fault(named_faults.get(nth).map_or("all", |name| name.trim())) {
                // Other partitions may hold frames back, or cut only one way.
                "partition" if nth < named_faults.len() || !self.rng.one_in(3) => self.add_split_at(at_us, lasts_us),
                name => self.try_add_fault(name, at_us, lasts_us),
            }
            at_us += lasts_us + self.rng.random_range(healed_range);
        }
    }

    /// Draws the fault with this name, or one of this class, or else any.
    fn any_fault(&mut self, wanted: &str) -> &'static str {
        // A matching name beats a matching class, which beats no match.
        let match_quality = |name: &str, class: &str| (name == wanted, class == wanted);
        let best = self.fault_kinds.iter().map(|fault| match_quality(fault.name, fault.class)).max();
        let matching: Vec<_> =
            self.fault_kinds.iter().filter(|fault| Some(match_quality(fault.name, fault.class)) == best).collect();
        matching[self.rng.random_range(0..matching.len())].name
    }

    /// Decides how clients and services treat the user's own nodes. The operations are in the order of their times.
    pub(super) fn draw_surroundings(&mut self) {
        if self.setting.has_user_nodes && self.options.latency_us > 0 {
            self.plan.surroundings.latency_us = self.options.latency_us;
            self.plan.surroundings.latency = self.options.latency;
        }
        if !self.is_strict_maelstrom() {
            return;
        }
        self.plan.surroundings.strict = true;

        // Move some compare-and-sets to the next set of keys, which nothing has written yet.
        let comparisons = self.plan.operations.iter_mut().filter(|operation| operation.ask == Ask::Cas);
        comparisons.skip(1).step_by(CAS_PER_ABSENT_KEY).for_each(|operation| operation.key += KEYS);
        // Renumber request 1 to 0, because some nodes take 0 for a missing value. That is not possible if a rule or a
        // trigger may refer to the old number.
        if self.plan.rules.is_empty() && self.plan.faults.iter().all(|fault| matches!(fault.when, When::AtUs(_))) {
            self.plan
                .operations
                .iter_mut()
                .filter(|operation| operation.number == 1)
                .for_each(|first| first.number = 0);
        }
    }
}
