//! The random choices that all parts of the planner share.

use crate::generator::Generator;

impl Generator {
    pub(super) fn any_of<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.random_range(0..choices.len())].clone()
    }

    /// Draws one of `choices` by their odds. `None` if all odds are 0.
    pub(super) fn by_odds<T: Copy>(&mut self, choices: &[(T, u32)]) -> Option<T> {
        let sum: u32 = choices.iter().map(|(_, odds)| odds).sum();
        if sum == 0 {
            return None;
        }

        let mut drawn = self.random_range(0..sum);
        for &(choice, odds) in choices {
            if drawn < odds {
                return Some(choice);
            }
            drawn -= odds;
        }
        None
    }

    /// True with a chance of 1 in `times`.
    pub(super) fn one_in(&mut self, times: u32) -> bool {
        self.random_range(0..times) == 0
    }

    /// A number between `low` and `high` (inclusive) whose logarithm is spread evenly. Some bugs need one long delay,
    /// and others many short ones.
    pub(super) fn log_uniform(&mut self, low: u64, high: u64) -> u64 {
        let low = low.max(1);
        let high = high.max(low);
        let octaves = (high / low).ilog2();
        if octaves == 0 {
            return self.random_range(low..=high);
        }

        // The last octave reaches beyond `high`. Values there, less than half of all, are drawn again.
        loop {
            let base = low << self.random_range(0..=octaves);
            let number = self.random_range(base..base.saturating_mul(2));
            if number <= high {
                return number;
            }
        }
    }
}
