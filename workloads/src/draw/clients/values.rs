//! The data of a real system: keys that stay cold, and values that are large. Each run has a random subset of these features.

use crate::draw::{Draft, due_us};
use crate::plan::{Ask, Operation};

/// The writes to the register that stays cold in every run; a single one may be refused.
const COLD_WRITES: usize = 3;
/// The most other cold registers. Each costs reads at the end.
const COLD_KEYS_MAX: u64 = 200;
/// A run has one of them for at least so many requests.
const REQUESTS_PER_COLD_KEY: u64 = 20;
/// The sizes of large values, bytes: mostly kilobytes, and now and then more than 16 bits can count.
const KILOBYTES: (u64, u64) = (1_000, 16_000);
const HUGE: (u64, u64) = (65_537, 200_000);

impl Draft<'_> {
    /// Shapes the data of a plan whose operations are in the order of their times.
    pub(in crate::draw) fn shape_data(&mut self) {
        if self.setting.asks == Ask::Write && self.setting.is_real() {
            self.keep_cold_key();
            if self.has_load() && self.one_in(2) {
                self.spread_cold_keys();
            }
        }
        if self.setting.features.large_values && !self.one_in(3) {
            self.draw_sizes();
        }
        self.enlarge_scene_values();
    }

    /// Makes the values of some scenes large, as far as the budget allows.
    pub(in crate::draw) fn enlarge_scene_values(&mut self) {
        let times = std::mem::take(&mut self.scenery.large);
        let is_meant =
            |of: &&Operation| of.ask.has_value() && times.iter().any(|time| time.contains(&due_us(&of.when)));
        let numbers: Vec<u64> = self.plan.operations.iter().filter(is_meant).map(|of| of.number).collect();
        let mut left = budget(self.setting.asks) - self.plan.sizes.values().map(|size| u64::from(*size)).sum::<u64>();
        for number in numbers {
            let size = self.log_uniform(KILOBYTES.0, HUGE.1);
            if size <= left && !self.plan.sizes.contains_key(&number) {
                left -= size;
                self.plan.sizes.insert(number, size as u32);
            }
        }
    }

    /// Moves the first writes to a register that nobody writes again, so that no write covers a loss of data.
    fn keep_cold_key(&mut self) {
        let (steady, cold) = (self.steady, self.unused_key());
        if !self.plan.faults.is_empty() && steady >= 10 * COLD_WRITES as u64 {
            let writes = self.plan.operations.iter_mut().filter(|of| of.ask == Ask::Write && of.number <= steady);
            writes.take(COLD_WRITES).for_each(|write| write.key = cold);
        }
    }

    /// Moves requests from all over the run to further registers. Each is written once or twice, and read some time later.
    fn spread_cold_keys(&mut self) {
        let (first, count) = (self.unused_key(), (self.steady / REQUESTS_PER_COLD_KEY).min(COLD_KEYS_MAX));
        let (steady, operations) = (self.steady, self.plan.operations.len());
        for nth in 0..count {
            let second = if self.setting.features.deletes && self.one_in(3) { Ask::Delete } else { Ask::Write };
            let asks = [Ask::Write].into_iter().chain(self.one_in(2).then_some(second)).chain([Ask::Read]);
            let begin_us = self.moment(nth, count);
            let mut at = self.plan.operations.partition_point(|operation| due_us(&operation.when) < begin_us);
            for ask in asks {
                // The key before the first is the one that is written only at the beginning.
                let is_free = |of: &&mut Operation| of.ask == ask && of.number <= steady && of.key + 1 < first;
                if let Some(operation) = self.plan.operations[at..].iter_mut().take(100).find(is_free) {
                    operation.key = first + nth;
                }
                at = self.chance.random_range(at..=operations);
            }
        }
    }

    fn unused_key(&self) -> u64 {
        self.plan.operations.iter().map(|operation| operation.key + 1).max().unwrap_or(0)
    }

    /// Makes some values large: all over the run, or densely in a part of it.
    fn draw_sizes(&mut self) {
        let values = self.plan.operations.iter().filter(|operation| operation.ask.has_value());
        let values: Vec<u64> = values.map(|operation| operation.number).collect();
        let mut left = budget(self.setting.asks);
        let huge = [4, 16][self.chance.random_range(0..2)];
        let average = 5_000 + 120_000 / u64::from(huge);
        let sparse = u32::try_from(values.len() as u64 * average / left).unwrap_or(u32::MAX).max(8);
        let (begin, one_in) = match self.one_in(2) {
            true => (0, sparse),
            false => (self.chance.random_range(0..=values.len() / 2), 2),
        };
        for number in &values[begin..] {
            if self.one_in(one_in) {
                let (least, most) = if self.one_in(huge) { HUGE } else { KILOBYTES };
                let size = self.log_uniform(least, most);
                let Some(rest) = left.checked_sub(size) else { break };
                left = rest;
                self.plan.sizes.insert(*number, size as u32);
            }
        }
    }
}

/// The bytes of all large values of a plan. The more often clients read each value, the fewer.
fn budget(principal: Ask) -> u64 {
    match principal {
        Ask::Write => 16 << 20,
        Ask::Put | Ask::Send | Ask::Broadcast => 2 << 20,
        _ => 256 << 10,
    }
}
