//! The random choices that all parts of the planner share.

use super::Draft;
use crate::generator::Generator;

impl Draft<'_> {
    pub(super) fn any_of<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.chance.random_range(0..choices.len())].clone()
    }

    /// One of these, by their odds; `None` if none has any.
    pub(super) fn by_odds<T: Copy>(&mut self, choices: &[(T, u32)]) -> Option<T> {
        let sum: u32 = choices.iter().map(|(_, odds)| odds).sum();
        let mut drawn = (sum > 0).then(|| self.chance.random_range(0..sum))?;
        let is_it = |(_, odds): &&(T, u32)| drawn.checked_sub(*odds).inspect(|left| drawn = *left).is_none();
        choices.iter().find(is_it).map(|(choice, _)| *choice)
    }

    pub(super) fn any_node(&mut self) -> String {
        let at = self.chance.random_range(0..self.plan.nodes.len());
        self.plan.nodes[at].clone()
    }

    /// True with a chance of 1 in `times`.
    pub(super) fn one_in(&mut self, times: u32) -> bool {
        self.chance.random_range(0..times) == 0
    }

    /// A number between `low` and `high` (inclusive) whose logarithm is spread evenly: some bugs need one long delay, others
    /// many short ones.
    pub(super) fn log_uniform(&mut self, low: u64, high: u64) -> u64 {
        log_uniform(&mut self.chance, low, high)
    }
}

/// A number between `low` and `high` (inclusive) whose logarithm is spread evenly.
pub(super) fn log_uniform(chance: &mut Generator, low: u64, high: u64) -> u64 {
    let (low, high) = (low.max(1), high.max(low.max(1)));
    let octaves = (high / low).ilog2();
    if octaves == 0 {
        return chance.random_range(low..=high);
    }
    // The last octave reaches beyond `high`; values there, less than half, are drawn again.
    loop {
        let base = low << chance.random_range(0..=octaves);
        let number = chance.random_range(base..base.saturating_mul(2));
        if number <= high {
            return number;
        }
    }
}
