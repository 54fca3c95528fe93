//! Compact sets of nodes and of message numbers, for tracking which node has yet to deliver which message.

use std::collections::BTreeMap;

/// A bit set of node indexes.
#[derive(Debug, Default, Clone)]
pub(super) struct NodeSet {
    words: Vec<u64>,
}

impl NodeSet {
    pub(super) fn insert(&mut self, node: usize) {
        let word = node / 64;
        if self.words.len() <= word {
            self.words.resize(word + 1, 0);
        }
        self.words[word] |= 1 << (node % 64);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = usize> {
        (0..64 * self.words.len()).filter(|node| self.contains(*node))
    }

    pub(super) fn contains(&self, node: usize) -> bool {
        self.word(node / 64) >> (node % 64) & 1 == 1
    }

    pub(super) fn remove(&mut self, node: usize) {
        if let Some(word) = self.words.get_mut(node / 64) {
            *word &= !(1 << (node % 64));
        }
    }

    fn word(&self, at: usize) -> u64 {
        self.words.get(at).copied().unwrap_or(0)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.words.iter().all(|word| *word == 0)
    }

    pub(crate) fn intersects(&self, other: &NodeSet) -> bool {
        self.words.iter().enumerate().any(|(at, word)| word & other.word(at) != 0)
    }

    pub(super) fn is_superset(&self, other: &NodeSet) -> bool {
        other.count_not_in(self) == 0
    }

    pub(crate) fn count_not_in(&self, other: &NodeSet) -> usize {
        self.words.iter().enumerate().map(|(at, word)| (word & !other.word(at)).count_ones() as usize).sum()
    }
}

/// A set of numbers, stored as runs from start to end (inclusive). Message numbers are nearly consecutive, so it stays
/// small.
#[derive(Debug, Default)]
pub(super) struct RangeSet {
    pub ranges: BTreeMap<u64, u64>,
}

impl RangeSet {
    pub(super) fn contains(&self, number: u64) -> bool {
        self.ranges.range(..=number).next_back().is_some_and(|(_, end)| number <= *end)
    }

    pub(super) fn insert(&mut self, number: u64) {
        if self.contains(number) {
            return;
        }

        // Merge with the runs that end just before the number and start just after it.
        let before = self.ranges.range(..number).next_back().filter(|(_, end)| **end + 1 == number);
        let start = before.map_or(number, |(start, _)| *start);
        let end = self.ranges.remove(&(number + 1)).unwrap_or(number);
        self.ranges.insert(start, end);
    }

    /// The numbers in ascending order.
    pub(crate) fn into_numbers(self) -> impl Iterator<Item = u64> {
        self.ranges.into_iter().flat_map(|(first, last)| first..=last)
    }
}
