//! A compact map from the number that a history gives a message to its position in the checker's table of messages.
//!
//! Most numbers follow the order of the messages, so the map is run-length encoded: consecutive numbers with
//! consecutive positions share an entry. A tree of their first numbers finds the entry, so no choice of numbers makes
//! it slow.

use std::collections::BTreeMap;

/// The position of each known number.
#[derive(Default)]
pub(super) struct MessageIndex {
    /// By first number.
    spans: BTreeMap<u64, Span>,
}

/// Consecutive numbers.
struct Span {
    /// The position of the span's first number.
    position: u32,
    length: u32,
}

impl MessageIndex {
    /// The position of `number`, if known.
    pub(super) fn find(&self, number: u64) -> Option<u32> {
        let (first, span) = self.spans.range(..=number).next_back()?;
        let nth = number - first;
        (nth < u64::from(span.length)).then(|| span.position + nth as u32)
    }

    /// Adds a new `number`. It extends the preceding span if both number and position continue it.
    pub(super) fn insert(&mut self, number: u64, position: u32) {
        if let Some((first, span)) = self.spans.range_mut(..=number).next_back()
            && number - first == u64::from(span.length)
            && position == span.position + span.length
        {
            span.length += 1;
        } else {
            self.spans.insert(number, Span { position, length: 1 });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::MessageIndex;

    fn index(numbers: impl IntoIterator<Item = u64>) -> MessageIndex {
        let mut index = MessageIndex::default();
        numbers.into_iter().enumerate().for_each(|(position, number)| index.insert(number, position as u32));
        index
    }

    #[test]
    fn numbers_that_follow_each_other_are_one_run() {
        let index = index((7..1_000).chain(2_000..2_010).chain([1_001, 1_000]));
        assert_eq!(index.spans.len(), 4);
        assert_eq!(
            [6, 7, 999, 2_000, 2_009, 2_010].map(|number| index.find(number)),
            [None, Some(0), Some(992), Some(993), Some(1_002), None]
        );
        assert_eq!([1_000, 1_001, 1_002].map(|number| index.find(number)), [Some(1_004), Some(1_003), None]);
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
        let index = index(in_order.into_iter().map(|(_, number)| number));
        (0..10_100).for_each(|number| assert_eq!(index.find(number), places.get(&number).copied(), "{number}"));
    }
}
