//! The sequence of messages that one node has delivered, across its restarts, in the crash-recovery model.
//!
//! The node reports each delivery with its position in that sequence. Exactly-once reports are impossible over a pipe:
//! a restarted node can't know which of its reports were read, so it repeats some. The checker therefore judges this
//! log rather than the reports. Each position must keep its message for good, and none may be skipped, unless the node
//! installs a snapshot that covers it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use crate::op::Message;

/// The deliveries of one node, by position. Positions count from 1.
#[derive(Debug, Default)]
pub(crate) struct DeliveryLog {
    /// The messages at consecutive positions, by the first position of each such run. Runs never overlap.
    runs: BTreeMap<u64, Vec<Message>>,
    /// The highest position that was reported or is covered by a snapshot.
    last: u64,
    /// Ranges of positions that only a snapshot covered when it was installed, in rising order.
    snapshot_ranges: Vec<RangeInclusive<u64>>,
    /// Messages that were reported at a position that already held another. Such a report is not a delivery.
    conflicting: BTreeSet<Message>,
}

/// How a reported position fits the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PositionFit {
    /// The position is the next one, or fills a gap for which `Skipped` was already returned.
    Next,
    /// The position was reported before, with the same message.
    Again,
    /// The position was reported before, with this other message.
    Other(Message),
    /// The position was never reported, but an earlier snapshot covers it.
    Covered,
    /// The report leaves a gap, which begins at this position.
    Skipped(u64),
}

impl DeliveryLog {
    /// The position after the last.
    pub(crate) fn next(&self) -> u64 {
        self.last.saturating_add(1)
    }

    /// Records that the node reported `message` at `position`, and returns how that fits its earlier reports.
    pub(crate) fn report(&mut self, position: u64, message: Message) -> PositionFit {
        let next = self.next();

        // The first report of a position stands.
        if position < next
            && let Some(earlier) = self.at(position)
        {
            if earlier == message {
                return PositionFit::Again;
            }
            self.note_conflict(message);
            return PositionFit::Other(earlier);
        }

        self.insert(position, message);
        self.last = self.last.max(position);

        if position > next {
            PositionFit::Skipped(next)
        } else if position < next && self.snapshot_ranges.iter().any(|range| range.contains(&position)) {
            PositionFit::Covered
        } else {
            PositionFit::Next
        }
    }

    /// Notes that the message was reported at a position that already held another.
    pub(crate) fn note_conflict(&mut self, message: Message) {
        self.conflicting.insert(message);
    }

    /// Whether the message was reported at a position that already held another.
    pub(crate) fn is_conflicting(&self, message: Message) -> bool {
        self.conflicting.contains(&message)
    }

    /// Records a snapshot that covers the positions up to `through`. Their messages are not known.
    pub(crate) fn install(&mut self, through: u64) {
        if through > self.last {
            self.snapshot_ranges.push(self.next()..=through);
            self.last = through;
        }
    }

    /// The message at a position, if it was reported.
    pub(crate) fn at(&self, position: u64) -> Option<Message> {
        let (first, messages) = self.runs.range(..=position).next_back()?;
        messages.get(usize::try_from(position - first).ok()?).copied()
    }

    /// The reported positions in a range, with their messages.
    pub(crate) fn among(&self, positions: RangeInclusive<u64>) -> impl Iterator<Item = (u64, Message)> + '_ {
        let all = self.runs.range(..=*positions.end()).flat_map(|(first, messages)| (*first..).zip(messages.iter()));
        all.filter(move |(position, _)| positions.contains(position)).map(|(position, message)| (position, *message))
    }

    /// Records the message at a position that had no report yet.
    fn insert(&mut self, position: u64, message: Message) {
        match self.runs.range_mut(..=position).next_back() {
            Some((first, messages)) if first + messages.len() as u64 == position => messages.push(message),
            _ => {
                self.runs.insert(position, vec![message]);
            }
        }
    }
}

/// The hash that compares prefixes of logs: FNV-1a, 64 bits, over the message numbers, 8 bytes each, little endian.
pub(crate) fn hash(messages: impl Iterator<Item = Message>) -> u64 {
    let bytes = messages.flat_map(u64::to_le_bytes);
    bytes.fold(0xCBF2_9CE4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01B3))
}

#[cfg(test)]
mod tests {
    use super::{DeliveryLog, PositionFit, hash};

    #[test]
    fn a_position_holds_one_message_and_none_is_left_out() {
        let mut log = DeliveryLog::default();
        let reports = [(1, 17), (2, 18), (1, 17), (2, 19), (5, 20), (6, 21), (5, 20), (3, 22)];
        let fits = reports.map(|(position, message)| log.report(position, message));
        let next = PositionFit::Next;
        let again = PositionFit::Again;
        assert_eq!(fits, [next, next, again, PositionFit::Other(18), PositionFit::Skipped(3), next, again, next]);
        log.install(9);
        assert_eq!((log.next(), log.at(6), log.at(7), log.at(9)), (10, Some(21), None, None));
        log.install(3);
        assert_eq!(log.next(), 10);
    }

    #[test]
    fn a_later_incarnation_may_report_what_a_snapshot_of_an_earlier_one_stands_for() {
        let mut log = DeliveryLog::default();
        log.report(1, 17);
        log.install(4);
        log.install(2);
        let fits =
            [(3, 19), (3, 19), (4, 20), (5, 21), (2, 18)].map(|(position, message)| log.report(position, message));
        assert_eq!(
            fits,
            [PositionFit::Covered, PositionFit::Again, PositionFit::Covered, PositionFit::Next, PositionFit::Covered]
        );
        assert_eq!(log.among(2..=4).collect::<Vec<_>>(), [(2, 18), (3, 19), (4, 20)]);
    }

    #[test]
    fn the_highest_numbers_cost_nothing() {
        let mut log = DeliveryLog::default();
        log.install(u64::MAX);
        assert_eq!((log.next(), log.report(7, 1)), (u64::MAX, PositionFit::Covered));
        assert_eq!(log.among(1..=u64::MAX).collect::<Vec<_>>(), [(7, 1)]);
    }

    #[test]
    fn the_hash_is_the_common_one() {
        assert_eq!(hash([].into_iter()), 0xCBF2_9CE4_8422_2325);
        assert_eq!(format!("{:016x}", hash([1, 2].into_iter())), "7717980363c8e066");
    }
}
