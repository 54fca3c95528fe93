//! A node's replicated log, rebuilt from its reports: the entry at each index, now and at earlier moments.
//!
//! A restarted node may have written entries that it never reported, and its last reports may be lost. So after a
//! restart its log is unknown until it reports the end of the log: its last entry, with the hash of everything up to
//! it, or that the log is empty. Removed entries are kept, because at the end we check what a leader's log held when it
//! was elected.

use std::ops::RangeInclusive;

/// An entry of a log, as a node reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// The entry's index, from 1.
    pub index: u64,
    /// The term in which the entry was created.
    pub term: u64,
    /// The hash of all entries from the first to this one.
    pub hash: u64,
}

/// Identifies a log as it was at some moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogVersion {
    /// How many times entries had been removed by then.
    truncations: usize,
    /// The last index at that time, if known.
    pub end: Option<u64>,
}

/// The log of one node.
#[derive(Debug)]
pub(crate) struct ReplicatedLog {
    /// The index of the first known entry.
    first: u64,
    /// Terms and hashes of the entries from `first` on, without a gap.
    entries: Vec<(u64, u64)>,
    /// The last index; `None` after a restart until the node reports it.
    end: Option<u64>,
    /// All removals so far, from which earlier versions of the log are restored.
    truncations: Vec<Truncation>,
}

/// Entries that were removed together: all from this index on.
#[derive(Debug)]
struct Truncation {
    from: u64,
    /// The index of the first known entry among them.
    first: u64,
    entries: Vec<(u64, u64)>,
}

impl Default for ReplicatedLog {
    fn default() -> Self {
        Self { first: 1, entries: Vec::new(), end: Some(0), truncations: Vec::new() }
    }
}

impl ReplicatedLog {
    /// The last index, if known.
    pub(crate) fn end(&self) -> Option<u64> {
        self.end
    }

    /// The entry at an index, if known.
    pub(crate) fn entry(&self, index: u64) -> Option<Entry> {
        self.end?;
        self.known_entry(index)
    }

    /// The known entries in a range, if the end of the log is known.
    pub(crate) fn entries(&self, indices: RangeInclusive<u64>) -> impl Iterator<Item = Entry> + '_ {
        let first = self.first.max(*indices.start());
        let last = self.end.map_or(0, |end| end.min(*indices.end()));
        (first..=last).map_while(|index| self.known_entry(index))
    }

    /// Appends an entry, which is now the last one.
    pub(crate) fn append(&mut self, entry: Entry) {
        let is_known = self.known_entry(entry.index) == Some(entry);
        if self.end.is_none() && !is_known {
            // The entries before it may differ from those that an earlier incarnation reported.
            self.remove_from(self.first);
        }

        // If the entry does not continue the known ones, they are dropped, since `entries` can't have a gap.
        self.remove_from(entry.index);
        if entry.index.checked_sub(self.first) != Some(self.entries.len() as u64) {
            self.remove_from(self.first);
            self.first = entry.index;
        }
        self.entries.push((entry.term, entry.hash));
        self.end = Some(entry.index);
    }

    /// Removes all entries from this index on.
    pub(crate) fn truncate(&mut self, from: u64) {
        // After a restart, the remaining entries may differ from the reported ones too.
        self.remove_from(if self.end.is_none() { self.first } else { from });
        let before = from.saturating_sub(1);
        self.end = Some(self.end.map_or(before, |end| end.min(before)));
    }

    /// Replaces the entries up to this one by a snapshot. If the log has this entry, the later entries stay; otherwise
    /// the whole log is replaced.
    pub(crate) fn snapshot(&mut self, entry: Entry) {
        let known = self.known_entry(entry.index);
        let covers_only_unknown_entries = known.is_none() && self.end >= Some(entry.index);
        if covers_only_unknown_entries || known == Some(entry) {
            return;
        }
        self.remove_from(self.first.min(entry.index));
        self.first = entry.index;
        self.entries.push((entry.term, entry.hash));
        self.end = self.end.map(|_| entry.index);
    }

    /// Records a restart, after which the end of the log is unknown.
    pub(crate) fn restarted(&mut self) {
        self.end = None;
    }

    /// The log as it is now.
    pub(crate) fn version(&self) -> LogVersion {
        LogVersion { truncations: self.truncations.len(), end: self.end }
    }

    /// The entry at an index in this version, if known.
    pub(crate) fn entry_in(&self, version: LogVersion, index: u64) -> Option<Entry> {
        version.end.filter(|end| index <= *end)?;

        // If the index has been removed since, the first such removal has kept the entry.
        let later = self.truncations[version.truncations..].iter().find(|truncation| truncation.from <= index);
        later.map_or_else(
            || self.known_entry(index),
            |truncation| entry_at(truncation.first, &truncation.entries, index),
        )
    }

    /// The entry at an index as it was last reported, even if a restart has made that uncertain.
    fn known_entry(&self, index: u64) -> Option<Entry> {
        entry_at(self.first, &self.entries, index)
    }

    /// Moves all entries from this index on to the record of removed entries.
    fn remove_from(&mut self, from: u64) {
        let known = self.entries.len();
        let kept_count =
            usize::try_from(from.saturating_sub(self.first)).map_or(known, |kept_count| kept_count.min(known));
        // Unknown entries are removed too: they may become known later, but were not known then. If the end is unknown,
        // anything may be there.
        if kept_count < known || from < self.first || self.end.is_none_or(|end| end >= from) {
            let entries = self.entries.split_off(kept_count);
            self.truncations.push(Truncation { from, first: from.max(self.first), entries });
        }
    }
}

/// Looks up an index among terms and hashes that begin at the index `first`.
fn entry_at(first: u64, entries: &[(u64, u64)], index: u64) -> Option<Entry> {
    let at = usize::try_from(index.checked_sub(first)?).ok()?;
    entries.get(at).map(|&(term, hash)| Entry { index, term, hash })
}

#[cfg(test)]
mod tests {
    use super::{Entry, ReplicatedLog};

    fn entry(index: u64, hash: u64) -> Entry {
        Entry { index, term: 1, hash }
    }

    #[test]
    fn a_version_keeps_what_stood_there() {
        let mut log = ReplicatedLog::default();
        (1..=4).for_each(|index| log.append(entry(index, index)));
        let before = log.version();
        log.truncate(3);
        log.append(entry(3, 30));
        let between = log.version();
        log.append(entry(2, 20));
        assert_eq!((log.end(), log.entry(2), log.entry(3)), (Some(2), Some(entry(2, 20)), None));
        let stood = |version, index| log.entry_in(version, index).map(|entry| entry.hash);
        assert_eq!([1, 2, 3, 4, 5].map(|index| stood(before, index)), [Some(1), Some(2), Some(3), Some(4), None]);
        assert_eq!([1, 2, 3, 4].map(|index| stood(between, index)), [Some(1), Some(2), Some(30), None]);
    }

    #[test]
    fn a_truncation_behind_the_end_takes_nothing_away_and_adds_nothing() {
        let mut log = ReplicatedLog::default();
        (1..=3).for_each(|index| log.append(entry(index, index)));
        log.truncate(u64::MAX);
        assert_eq!((log.end(), log.entries(2..=u64::MAX).count()), (Some(3), 2));
    }

    #[test]
    fn the_highest_index_costs_nothing() {
        let mut log = ReplicatedLog::default();
        log.append(entry(u64::MAX, 1));
        log.append(entry(u64::MAX, 2));
        assert_eq!(log.entries(1..=u64::MAX).collect::<Vec<_>>(), [entry(u64::MAX, 2)]);
    }

    #[test]
    fn what_was_unknown_in_a_version_stays_so() {
        let mut log = ReplicatedLog::default();
        log.append(entry(3, 3));
        let before = log.version();
        log.append(entry(2, 2));
        assert_eq!((log.entry_in(before, 2), log.entry_in(before, 3)), (None, Some(entry(3, 3))));
    }

    #[test]
    fn what_an_earlier_incarnation_never_reported_stays_unknown() {
        let mut log = ReplicatedLog::default();
        log.restarted();
        log.truncate(3);
        let before = log.version();
        log.restarted();
        log.append(entry(2, 2));
        assert_eq!((before.end, log.entry_in(before, 2), log.entry(2)), (Some(2), None, Some(entry(2, 2))));
    }

    #[test]
    fn after_a_start_nothing_is_known_until_the_log_says_where_it_ends() {
        let restarted_log = || {
            let mut log = ReplicatedLog::default();
            (1..=3).for_each(|index| log.append(entry(index, index)));
            log.restarted();
            log
        };
        assert_eq!((restarted_log().end(), restarted_log().entry(2)), (None, None));
        let mut same = restarted_log();
        same.append(entry(3, 3));
        assert_eq!((same.end(), same.entry(2)), (Some(3), Some(entry(2, 2))));
        let mut other = restarted_log();
        other.append(entry(4, 4));
        assert_eq!((other.end(), other.entry(3), other.entry(4)), (Some(4), None, Some(entry(4, 4))));
        let mut empty = restarted_log();
        empty.truncate(1);
        assert_eq!((empty.end(), empty.entry(1)), (Some(0), None));
    }

    #[test]
    fn a_snapshot_of_what_is_there_changes_nothing_and_any_other_replaces_the_log() {
        let mut log = ReplicatedLog::default();
        (1..=3).for_each(|index| log.append(entry(index, index)));
        log.snapshot(entry(2, 2));
        assert_eq!((log.end(), log.entry(1)), (Some(3), Some(entry(1, 1))));
        log.snapshot(entry(7, 7));
        assert_eq!((log.end(), log.entry(3), log.entry(7)), (Some(7), None, Some(entry(7, 7))));
        log.append(entry(8, 8));
        log.snapshot(entry(5, 5));
        assert_eq!((log.end(), log.entry(8)), (Some(8), Some(entry(8, 8))));
    }
}
