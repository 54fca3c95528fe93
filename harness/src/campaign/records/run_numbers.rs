//! A set of run numbers. A shard's runs follow each other, so a few ranges hold any number of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::campaign::settings::schedule;
use crate::campaign::settings::shard::Shard;

/// For each shard, the ranges of its runs. A run's position counts only the runs of its shard. Each range maps its
/// start to the first position after its end.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(try_from = "Vec<ShardRanges>", into = "Vec<ShardRanges>")]
pub(crate) struct RunNumbers(BTreeMap<Shard, BTreeMap<u64, u64>>);

/// The stored form of one shard's ranges.
#[derive(Serialize, Deserialize)]
struct ShardRanges {
    shard: Shard,
    ranges: Vec<(u64, u64)>,
}

/// The position of a shard's first run with at least this number.
fn position(shard: Shard, run_number: u64) -> u64 {
    shard.share(run_number)
}

/// The number of the run at a position.
fn number(shard: Shard, position: u64) -> u64 {
    position.saturating_mul(shard.of).saturating_add(shard.number - 1)
}

impl RunNumbers {
    /// Adds a run, which belongs to this shard.
    pub(crate) fn insert(&mut self, shard: Shard, run_number: u64) {
        let run_position = position(shard, run_number);
        self.insert_range(shard, run_position..run_position.saturating_add(1));
    }

    /// Adds a range of positions, and merges it with those that it touches.
    fn insert_range(&mut self, shard: Shard, Range { mut start, mut end }: Range<u64>) {
        let ranges = self.0.entry(shard).or_default();
        while let Some((&other, &other_end)) =
            ranges.range(..=end).next_back().filter(|(_, other_end)| **other_end >= start)
        {
            ranges.remove(&other);
            start = start.min(other);
            end = end.max(other_end);
        }
        ranges.insert(start, end);
    }

    pub(crate) fn add_all(&mut self, other: &Self) {
        for (shard, ranges) in &other.0 {
            ranges.iter().for_each(|(start, end)| self.insert_range(*shard, *start..*end));
        }
    }

    pub(crate) fn contains(&self, run_number: u64) -> bool {
        self.0.iter().filter(|(shard, _)| shard.has(run_number)).any(|(shard, ranges)| {
            let run_position = position(*shard, run_number);
            ranges.range(..=run_position).next_back().is_some_and(|(_, end)| run_position < *end)
        })
    }

    /// The runs among these numbers, in no particular order, and at most `per_range_max` of each range.
    pub(crate) fn within(&self, numbers: Range<u64>, per_range_max: usize) -> impl Iterator<Item = u64> {
        self.0.iter().flat_map(move |(shard, ranges)| {
            let from = position(*shard, numbers.start);
            let to = position(*shard, numbers.end);
            let overlapping = ranges.range(..to).rev().take_while(move |(_, end)| **end > from);
            let positions =
                overlapping.flat_map(move |(start, end)| (from.max(*start)..to.min(*end)).take(per_range_max));
            positions.map(|run_position| number(*shard, run_position))
        })
    }

    /// The positions of the cells that have a run, in a campaign with this many cells.
    pub(crate) fn cells(&self, cells: usize) -> BTreeSet<usize> {
        self.within(0..u64::MAX, cells).map(|run_number| schedule::cell(run_number, cells)).collect()
    }

    /// Fills the oldest gaps of each shard, until it has this many ranges.
    pub(crate) fn fill_gaps(&mut self, ranges_max: usize) {
        for ranges in self.0.values_mut() {
            while ranges.len() > ranges_max
                && let Some(((start, _), (_, end))) = ranges.pop_first().zip(ranges.pop_first())
            {
                ranges.insert(start, end);
            }
        }
    }
}

impl From<RunNumbers> for Vec<ShardRanges> {
    fn from(numbers: RunNumbers) -> Self {
        numbers.0.into_iter().map(|(shard, ranges)| ShardRanges { shard, ranges: Vec::from_iter(ranges) }).collect()
    }
}

impl TryFrom<Vec<ShardRanges>> for RunNumbers {
    type Error = String;

    fn try_from(all: Vec<ShardRanges>) -> Result<Self, String> {
        let mut numbers = Self::default();
        for ShardRanges { shard, ranges } in all {
            if !shard.is_sound() {
                return Err(format!("shard {shard} does not exist"));
            }
            for (start, end) in ranges {
                if start >= end {
                    return Err(format!("the range from {start} to {end} is empty"));
                }
                numbers.insert_range(shard, start..end);
            }
        }
        Ok(numbers)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use temblor_workloads::chance::mix;

    use super::{RunNumbers, Shard};

    #[test]
    fn it_behaves_like_a_plain_set() {
        for seed in 0..50 {
            let mut numbers = RunNumbers::default();
            let mut plain = BTreeSet::new();
            let of = 1 + seed % 4;
            for step in 0..seed * 2 {
                let run_number = mix(seed, &[step]) % 60;
                numbers.insert(Shard { number: 1 + run_number % of, of }, run_number);
                plain.insert(run_number);
            }
            let numbers: RunNumbers = serde_json::from_str(&serde_json::to_string(&numbers).unwrap()).unwrap();
            for run_number in 0..64 {
                assert_eq!(numbers.contains(run_number), plain.contains(&run_number), "seed {seed}, run {run_number}");
                let within = BTreeSet::from_iter(numbers.within(run_number..run_number + 9, usize::MAX));
                assert!(within.iter().eq(plain.range(run_number..run_number + 9)), "seed {seed}, from {run_number}");
            }
            assert_eq!(numbers.cells(7), plain.iter().map(|run_number| *run_number as usize % 7).collect());
        }
    }

    #[test]
    fn the_oldest_gaps_are_filled_first() {
        let mut numbers = RunNumbers::default();
        [0, 2, 4, 6].into_iter().for_each(|run_number| numbers.insert(Shard::default(), run_number));
        numbers.fill_gaps(2);
        assert_eq!(BTreeSet::from_iter(numbers.within(0..9, 9)), [0, 1, 2, 3, 4, 6].into());
    }
}
