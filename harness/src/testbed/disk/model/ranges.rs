//! A set of page numbers, as ranges that don't touch.

use std::collections::BTreeMap;
use std::ops::Range;

/// The end of each range, by its beginning.
#[derive(Clone, Debug, Default)]
pub(super) struct Ranges(BTreeMap<u64, u64>);

impl Ranges {
    pub(super) fn contains(&self, number: u64) -> bool {
        self.0.range(..=number).next_back().is_some_and(|(_, end)| number < *end)
    }

    /// How many numbers of this range are in the set.
    pub(super) fn count(&self, range: Range<u64>) -> u64 {
        self.overlapping(&range).map(|(start, end)| end.min(range.end) - start.max(range.start)).sum()
    }

    pub(super) fn insert(&mut self, range: Range<u64>) {
        if range.is_empty() {
            return;
        }
        self.remove(range.clone());
        let before = self.0.range(..range.start).next_back().filter(|(_, end)| **end == range.start);
        let start = before.map_or(range.start, |(start, _)| *start);
        let end = self.0.remove(&range.end).unwrap_or(range.end);
        self.0.insert(start, end);
    }

    pub(super) fn remove(&mut self, range: Range<u64>) {
        for (start, end) in Vec::from_iter(self.overlapping(&range)) {
            self.0.remove(&start);
            self.0.extend([(start, range.start), (range.end, end)].into_iter().filter(|(start, end)| start < end));
        }
    }

    fn overlapping(&self, range: &Range<u64>) -> impl Iterator<Item = (u64, u64)> {
        let Range { start: first, end: last } = *range;
        self.0.range(..last).rev().map(|(start, end)| (*start, *end)).take_while(move |(_, end)| first < last.min(*end))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use temblor_workloads::chance::mix;

    use super::Ranges;

    #[test]
    fn it_agrees_with_a_set_of_single_numbers() {
        let (mut ranges, mut set) = (Ranges::default(), BTreeSet::new());
        for step in 0..2_000 {
            let range = mix(step, &[0]) % 40..mix(step, &[1]) % 40;
            assert_eq!(ranges.count(range.clone()), range.clone().filter(|it| set.contains(it)).count() as u64);
            if mix(step, &[2]).is_multiple_of(2) {
                ranges.insert(range.clone());
                set.extend(range);
            } else {
                ranges.remove(range.clone());
                set.retain(|number| !range.contains(number));
            }
            assert!((0..40).all(|number| ranges.contains(number) == set.contains(&number)));
        }
    }
}
