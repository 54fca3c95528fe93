//! The choices for one run, from the seed of the sweep and the run's number: any run can be drawn without those before it.

use temblor_workloads::chance::mix;

/// Numbers by chance.
#[derive(Debug)]
pub(crate) struct Chance {
    seed: u64,
    nth: u64,
    drawn: u64,
}

impl Chance {
    /// Of the `nth` run.
    pub(crate) fn new(seed: u64, nth: u64) -> Self {
        Self { seed, nth, drawn: 0 }
    }

    /// A number below `end`.
    pub(crate) fn below(&mut self, end: u64) -> u64 {
        self.drawn += 1;
        ((u128::from(mix(self.seed, &[self.nth, self.drawn])) * u128::from(end)) >> 64) as u64
    }

    /// True once in `times`.
    pub(crate) fn one_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }

    /// One of these.
    pub(crate) fn of<'a, T>(&mut self, all: &'a [T]) -> &'a T {
        &all[self.below(all.len() as u64) as usize]
    }

    /// A size between two others, whose logarithm is spread evenly. It has two digits that say something.
    pub(crate) fn size(&mut self, low: u64, high: u64) -> u64 {
        let (from, to) = ((low as f64).ln(), (high as f64 + 1.0).ln());
        let part = self.below(1 << 52) as f64 / (1_u64 << 52) as f64;
        let size = (from + part * (to - from)).exp() as u64;
        let unit = 10_u64.pow(size.max(1).ilog10().saturating_sub(1));
        (size / unit * unit).clamp(low, high)
    }
}
