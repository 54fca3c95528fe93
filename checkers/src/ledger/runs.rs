//! A compact map from the number that a history gives a message to its position in the checker's table of messages.
//!
//! Most numbers follow the order of the messages, so the map stores *runs*: consecutive numbers with consecutive
//! positions. A tree of their first numbers finds a run, so no choice of numbers makes it slow.

use std::collections::BTreeMap;

/// The position of each known number.
#[derive(Default)]
pub struct Runs {
    /// By first number.
    runs: BTreeMap<u64, Run>,
}

/// Consecutive numbers.
struct Run {
    /// The position of the run's first number.
    position: u32,
    length: u32,
}

impl Runs {
    /// The position of `number`, if known.
    pub fn find(&self, number: u64) -> Option<u32> {
        let (first, run) = self.runs.range(..=number).next_back()?;
        let nth = number - first;
        (nth < u64::from(run.length)).then(|| run.position + nth as u32)
    }

    /// Adds a new `number`. It extends the preceding run if both number and position continue that run.
    pub fn insert(&mut self, number: u64, position: u32) {
        if let Some((first, run)) = self.runs.range_mut(..=number).next_back()
            && number - first == u64::from(run.length)
            && position == run.position + run.length
        {
            run.length += 1;
        } else {
            self.runs.insert(number, Run { position, length: 1 });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Runs;

    fn runs(numbers: impl IntoIterator<Item = u64>) -> Runs {
        let mut runs = Runs::default();
        numbers.into_iter().enumerate().for_each(|(position, number)| runs.insert(number, position as u32));
        runs
    }

    #[test]
    fn numbers_that_follow_each_other_are_one_run() {
        let runs = runs((7..1_000).chain(2_000..2_010).chain([1_001, 1_000]));
        assert_eq!(runs.runs.len(), 4);
        assert_eq!(
            [6, 7, 999, 2_000, 2_009, 2_010].map(|number| runs.find(number)),
            [None, Some(0), Some(992), Some(993), Some(1_002), None]
        );
        assert_eq!([1_000, 1_001, 1_002].map(|number| runs.find(number)), [Some(1_004), Some(1_003), None]);
    }

    #[test]
    fn each_number_has_its_place_in_whatever_order_they_come() {
        let numbers = || (0..7_919_u64).map(|n| n * n * n % 7_919 * 3 % 10_007);
        let mut places = std::collections::BTreeMap::new();
        numbers().for_each(|number| {
            let next = places.len() as u32;
            places.entry(number).or_insert(next);
        });
        let mut in_order: Vec<_> = places.iter().map(|(number, position)| (*position, *number)).collect();
        in_order.sort();
        let runs = runs(in_order.into_iter().map(|(_, number)| number));
        (0..10_100).for_each(|number| assert_eq!(runs.find(number), places.get(&number).copied(), "{number}"));
    }
}
