//! Plans of `temblor test`: faults at irregular intervals, and the corner cases that Maelstrom's clients meet by chance.

use super::Draft;
use crate::draw::clients::objects::KEYS;
use crate::plan::{Ask, When};

/// One cas in so many goes to a key that does not exist yet.
const ABSENT: usize = 6;
/// The most faults of a plan, whatever the interval.
const TURNS_MAX: usize = 2_000;

impl Draft<'_> {
    /// Whether this is a plan of `temblor test`.
    pub(super) fn is_like_maelstrom(&self) -> bool {
        self.options.requests.is_some()
    }

    /// Whether it is also for the user's own nodes, with one fault at a time.
    pub(super) fn is_strict(&self) -> bool {
        self.is_like_maelstrom() && self.setting.foreign && self.options.interval_us.is_some()
    }

    /// One fault at a time. Faults and pauses last up to two intervals, and one on average. A run has room for few, so
    /// each named fault first comes once for a whole interval.
    pub(super) fn fill_varied_intervals(&mut self, interval_us: u64) {
        let (length, named) = (self.plan.length_us, &self.options.nemesis);
        let interval = interval_us.min(length).max(4);
        let spare = length.saturating_sub(interval * (2 * named.len() as u64).saturating_sub(1));
        let mut at_us = self.chance.random_range(interval / 4..=interval).min((spare / 2).max(length / 10));
        for turn in 0..TURNS_MAX {
            if at_us + interval / 20 >= length || self.faults.is_empty() {
                return;
            }
            let any = interval.div_ceil(20)..=interval * 39 / 20;
            let (broken, healed) = match turn < named.len() {
                true => (interval..=interval * 5 / 4, interval / 2..=interval * 3 / 4),
                false => (any.clone(), any),
            };
            let lasts_us = self.chance.random_range(broken).min(length - at_us);
            match self.any_fault(named.get(turn).map_or("all", |name| name.trim())) {
                // Other partitions may hold frames back, or cut only one way.
                "partition" if turn < named.len() || !self.one_in(3) => self.split_at(at_us, lasts_us),
                name => self.begin(name, at_us, lasts_us),
            }
            at_us += lasts_us + self.chance.random_range(healed);
        }
    }

    /// The fault of this name, or one of this class, or else any.
    fn any_fault(&mut self, wanted: &str) -> &'static str {
        let rank = |name: &str, class: &str| (name == wanted, class == wanted);
        let best = self.faults.iter().map(|fault| rank(fault.name, fault.class)).max();
        let meant: Vec<_> = self.faults.iter().filter(|fault| Some(rank(fault.name, fault.class)) == best).collect();
        meant[self.chance.random_range(0..meant.len())].name
    }

    /// Decides how clients and services treat the user's own nodes. The operations are in the order of their times.
    pub(super) fn draw_surroundings(&mut self) {
        if self.setting.foreign && self.options.latency_us > 0 {
            self.plan.surroundings.latency_us = self.options.latency_us;
            self.plan.surroundings.latency = self.options.latency;
        }
        if !self.is_strict() {
            return;
        }
        self.plan.surroundings.strict = true;
        let comparisons = self.plan.operations.iter_mut().filter(|operation| operation.ask == Ask::Cas);
        comparisons.skip(1).step_by(ABSENT).for_each(|operation| operation.key += KEYS);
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
