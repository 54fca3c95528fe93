//! Varies the data of a real system. Some registers are cold, which means that they are not overwritten, and some
//! values are large. Each run has a random subset of these features.

use crate::draw::{PlanBuilder, due_us};
use crate::plan::{Ask, Operation, Plan};

/// The writes to the register that stays cold in every run; a single one may be refused.
const COLD_WRITES: usize = 3;
/// The most other cold registers. Each costs reads at the end.
const COLD_KEYS_MAX: u64 = 200;
/// A run has at most one cold register for this many requests.
const REQUESTS_PER_COLD_KEY: u64 = 20;
/// The sizes of large values, bytes: mostly kilobytes, and now and then more than 16 bits can count.
const KILOBYTES: (u64, u64) = (1_000, 16_000);
const HUGE: (u64, u64) = (65_537, 200_000);

impl PlanBuilder<'_> {
    /// Chooses the cold keys and the large values. The operations must be sorted by time.
    pub(in crate::draw) fn vary_data(&mut self) {
        if self.setting.main_request == Ask::Write && self.setting.is_real() {
            self.keep_cold_key();
            if self.has_many_requests() && self.rng.one_in(2) {
                self.spread_cold_keys();
            }
        }
        if self.setting.large_values && !self.rng.one_in(3) {
            self.draw_sizes();
        }
        self.enlarge_scene_values();
    }

    /// Makes the values of some scenes large, as far as the budget allows.
    pub(in crate::draw) fn enlarge_scene_values(&mut self) {
        let times = std::mem::take(&mut self.deferred.large_value_times);
        let is_in_large_time = |operation: &&Operation| {
            operation.ask.has_value() && times.iter().any(|time| time.contains(&due_us(&operation.when)))
        };
        let numbers: Vec<u64> =
            self.plan.operations.iter().filter(is_in_large_time).map(|operation| operation.number).collect();
        let mut bytes_left = large_values_budget(self.setting.main_request)
            - self.plan.sizes.values().map(|size| u64::from(*size)).sum::<u64>();
        for number in numbers {
            let size = self.rng.log_uniform(KILOBYTES.0, HUGE.1);
            if size <= bytes_left && !self.plan.sizes.contains_key(&number) {
                bytes_left -= size;
                self.plan.sizes.insert(number, size as u32);
            }
        }
    }

    /// Moves the first writes to a register that nobody writes again, so that no write covers a loss of data.
    fn keep_cold_key(&mut self) {
        let steady_count = self.steady_count;
        let cold_key = unused_key(&self.plan);
        if !self.plan.faults.is_empty() && steady_count >= 10 * COLD_WRITES as u64 {
            let writes = self
                .plan
                .operations
                .iter_mut()
                .filter(|operation| operation.ask == Ask::Write && operation.number <= steady_count);
            writes.take(COLD_WRITES).for_each(|write| write.key = cold_key);
        }
    }

    /// Moves requests from all over the run to further registers. Each is written once or twice, and read some time
    /// later.
    fn spread_cold_keys(&mut self) {
        let first_key = unused_key(&self.plan);
        let count = (self.steady_count / REQUESTS_PER_COLD_KEY).min(COLD_KEYS_MAX);
        let steady_count = self.steady_count;
        let operation_count = self.plan.operations.len();
        for nth in 0..count {
            let second_change = if self.setting.deletes && self.rng.one_in(3) { Ask::Delete } else { Ask::Write };
            let asks = [Ask::Write].into_iter().chain(self.rng.one_in(2).then_some(second_change)).chain([Ask::Read]);
            let begin_us = self.time_in_interval(nth, count);
            let mut index = self.plan.operations.partition_point(|operation| due_us(&operation.when) < begin_us);
            for ask in asks {
                // Leave cold keys alone, including the one from `keep_cold_key`, which is just below `first_key`.
                let is_movable = |operation: &&mut Operation| {
                    operation.ask == ask && operation.number <= steady_count && operation.key + 1 < first_key
                };
                if let Some(operation) = self.plan.operations[index..].iter_mut().take(100).find(is_movable) {
                    operation.key = first_key + nth;
                }
                index = self.rng.random_range(index..=operation_count);
            }
        }
    }

    /// Makes some values large: all over the run, or densely in a part of it.
    fn draw_sizes(&mut self) {
        let numbers = self.plan.operations.iter().filter(|operation| operation.ask.has_value());
        let numbers: Vec<u64> = numbers.map(|operation| operation.number).collect();
        let mut bytes_left = large_values_budget(self.setting.main_request);

        // Choose the density. Spread over the whole run, the large values should just use up the budget.
        let values_per_huge = [4, 16][self.rng.random_range(0..2)];
        let average_bytes = 5_000 + 120_000 / u64::from(values_per_huge);
        let values_per_large_if_even =
            u32::try_from(numbers.len() as u64 * average_bytes / bytes_left).unwrap_or(u32::MAX).max(8);
        let (first_index, values_per_large) = if self.rng.one_in(2) {
            (0, values_per_large_if_even)
        } else {
            (self.rng.random_range(0..=numbers.len() / 2), 2)
        };

        for number in &numbers[first_index..] {
            if self.rng.one_in(values_per_large) {
                let (min, max) = if self.rng.one_in(values_per_huge) { HUGE } else { KILOBYTES };
                let size = self.rng.log_uniform(min, max);
                let Some(rest) = bytes_left.checked_sub(size) else { break };
                bytes_left = rest;
                self.plan.sizes.insert(*number, size as u32);
            }
        }
    }
}

/// The total size of a plan's large values, in bytes. It is smaller where clients read each value more often.
fn large_values_budget(main_request: Ask) -> u64 {
    match main_request {
        Ask::Write => 16 << 20,
        Ask::Put | Ask::Send | Ask::Broadcast => 2 << 20,
        _ => 256 << 10,
    }
}

fn unused_key(plan: &Plan) -> u64 {
    plan.operations.iter().map(|operation| operation.key + 1).max().unwrap_or(0)
}
