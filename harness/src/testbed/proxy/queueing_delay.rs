//! Measures the queueing delay: how long a frame stayed in the proxy, from the read that completed it to the write that
//! forwarded it.
//!
//! This distinguishes a slow proxy from a slow node. The histogram has a bucket for each power of two: quantiles are
//! exact to a factor of two, the maximum is exact, and adding is cheap.

use serde::Serialize;

/// A histogram of queueing delays.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueingDelays {
    /// `buckets[k]` counts the delays from 2^(k-1) to 2^k ns.
    buckets: [u64; 65],
    max_ns: u64,
}

/// The summary of a histogram; all 0 if it is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct QueueingDelaySummary {
    /// How many frames.
    pub frames: u64,
    /// The median, in ns, exact to a factor of two.
    pub p50_ns: u64,
    /// The 99th percentile, in ns, exact to a factor of two.
    pub p99_ns: u64,
    /// The longest delay, in ns.
    pub max_ns: u64,
}

impl Default for QueueingDelays {
    fn default() -> Self {
        Self { buckets: [0; 65], max_ns: 0 }
    }
}

impl QueueingDelays {
    /// Counts `frames` with this queueing delay.
    pub fn add(&mut self, queueing_delay_ns: u64, frames: u64) {
        self.buckets[(u64::BITS - queueing_delay_ns.leading_zeros()) as usize] += frames;
        if frames > 0 {
            self.max_ns = self.max_ns.max(queueing_delay_ns);
        }
    }

    /// Adds the counts of another histogram.
    pub fn merge(&mut self, other: &Self) {
        for (count, added) in self.buckets.iter_mut().zip(other.buckets) {
            *count += added;
        }
        self.max_ns = self.max_ns.max(other.max_ns);
    }

    /// The histogram's count, median, 99th percentile and maximum.
    pub fn summary(&self) -> QueueingDelaySummary {
        let frames: u64 = self.buckets.iter().sum();
        QueueingDelaySummary {
            frames,
            p50_ns: self.percentile_ns(50, frames),
            p99_ns: self.percentile_ns(99, frames),
            max_ns: self.max_ns,
        }
    }

    /// An upper bound of a percentile: the end of its bucket, or the maximum if lower. `frames` is the total count.
    fn percentile_ns(&self, percent: u64, frames: u64) -> u64 {
        let rank = (frames * percent).div_ceil(100);
        let mut counted = 0;
        for (bits, count) in self.buckets.iter().enumerate() {
            counted += count;
            if counted >= rank {
                let bucket_max_ns = 1_u64.checked_shl(bits as u32).map_or(u64::MAX, |bound| bound - 1);
                return bucket_max_ns.min(self.max_ns);
            }
        }
        self.max_ns
    }
}

#[cfg(test)]
mod tests {
    use super::{QueueingDelaySummary, QueueingDelays};

    #[test]
    fn quantiles_are_upper_bounds_within_a_factor_of_two() {
        let mut queueing_delay = QueueingDelays::default();
        queueing_delay.add(1_000, 98);
        queueing_delay.add(5_000, 1);
        queueing_delay.add(70_000, 1);
        let summary = QueueingDelaySummary { frames: 100, p50_ns: 1_023, p99_ns: 8_191, max_ns: 70_000 };
        assert_eq!(queueing_delay.summary(), summary);
    }

    #[test]
    fn an_empty_histogram_and_the_longest_stay_are_no_special_cases() {
        assert_eq!(
            QueueingDelays::default().summary(),
            QueueingDelaySummary { frames: 0, p50_ns: 0, p99_ns: 0, max_ns: 0 }
        );
        let mut queueing_delay = QueueingDelays::default();
        queueing_delay.add(u64::MAX, 1);
        queueing_delay.merge(&QueueingDelays::default());
        assert_eq!(queueing_delay.summary().p50_ns, u64::MAX);
    }
}
