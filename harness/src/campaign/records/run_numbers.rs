//! A set of run numbers. A shard's runs follow each other, so a few ranges hold any number of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::campaign::settings::schedule;
use crate::campaign::settings::shard::Shard;

/// For each shard, ranges of positions among its runs: the start, and the first position after the end.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(try_from = "Vec<ShardRanges>", into = "Vec<ShardRanges>")]
pub(crate) struct RunNumbers(BTreeMap<Shard, BTreeMap<u64, u64>>);

#[derive(Serialize, Deserialize)]
struct ShardRanges {
    shard: Shard,
    ranges: Vec<(u64, u64)>,
}

/// The position of the first run of a shard that is not before run `k`.
fn position(shard: Shard, k: u64) -> u64 {
    shard.share(k)
}

/// The run at a position.
fn number(shard: Shard, position: u64) -> u64 {
    position.saturating_mul(shard.of).saturating_add(shard.number - 1)
}

impl RunNumbers {
    /// Adds run `k`, which belongs to this shard.
    pub fn insert(&mut self, shard: Shard, k: u64) {
        let at = position(shard, k);
        self.insert_range(shard, at..at.saturating_add(1));
    }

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

    pub fn add_all(&mut self, other: &Self) {
        for (shard, ranges) in &other.0 {
            ranges.iter().for_each(|(start, end)| self.insert_range(*shard, *start..*end));
        }
    }

    pub fn contains(&self, k: u64) -> bool {
        self.0.iter().filter(|(shard, _)| shard.has(k)).any(|(shard, ranges)| {
            let at = position(*shard, k);
            ranges.range(..=at).next_back().is_some_and(|(_, end)| at < *end)
        })
    }

    /// The runs among these numbers, in no particular order, and at most `most` of each range.
    pub fn within(&self, numbers: Range<u64>, most: usize) -> impl Iterator<Item = u64> {
        self.0.iter().flat_map(move |(shard, ranges)| {
            let from = position(*shard, numbers.start);
            let to = position(*shard, numbers.end);
            let overlapping = ranges.range(..to).rev().take_while(move |(_, end)| **end > from);
            let positions = overlapping.flat_map(move |(start, end)| (from.max(*start)..to.min(*end)).take(most));
            positions.map(|at| number(*shard, at))
        })
    }

    /// The positions of the cells that have a run, in a campaign with this many cells.
    pub fn cells(&self, cells: usize) -> BTreeSet<usize> {
        self.within(0..u64::MAX, cells).map(|k| schedule::cell(k, cells)).collect()
    }

    /// Fills the oldest gaps of each shard, until it has this many ranges.
    pub fn fill_gaps(&mut self, ranges_max: usize) {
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
                let k = mix(seed, &[step]) % 60;
                numbers.insert(Shard { number: 1 + k % of, of }, k);
                plain.insert(k);
            }
            let numbers: RunNumbers = serde_json::from_str(&serde_json::to_string(&numbers).unwrap()).unwrap();
            for k in 0..64 {
                assert_eq!(numbers.contains(k), plain.contains(&k), "seed {seed}, run {k}");
                let within = BTreeSet::from_iter(numbers.within(k..k + 9, usize::MAX));
                assert!(within.iter().eq(plain.range(k..k + 9)), "seed {seed}, from {k}");
            }
            assert_eq!(numbers.cells(7), plain.iter().map(|k| *k as usize % 7).collect());
        }
    }

    #[test]
    fn the_oldest_gaps_are_filled_first() {
        let mut numbers = RunNumbers::default();
        [0, 2, 4, 6].into_iter().for_each(|k| numbers.insert(Shard::default(), k));
        numbers.fill_gaps(2);
        assert_eq!(BTreeSet::from_iter(numbers.within(0..9, 9)), [0, 1, 2, 3, 4, 6].into());
    }
}
