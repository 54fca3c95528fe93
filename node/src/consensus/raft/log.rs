//! Raft's log: entries from 1. A snapshot may replace the first ones.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::indication::PrefixHash;
use crate::layer::Context;
use crate::replication::{Command, Deliveries};

/// An entry of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    /// The term of the leader that created it.
    pub term: u64,
    /// `None` is the no-op of a new leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<Command>,
}

impl Entry {
    fn hashed(&self, before: PrefixHash) -> PrefixHash {
        match &self.command {
            Some(command) => command.hashed(before, self.term),
            None => before.and(self.term),
        }
    }
}

/// A snapshot: the state after all entries up to an index (section 7).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Snapshot {
    /// Of its last entry.
    pub last_index: u64,
    /// Of the same.
    pub last_term: u64,
    /// Of all its entries.
    pub hash: PrefixHash,
    /// The state machine after them.
    pub state: Deliveries,
}

/// The log. Index 0, before the first entry, has term 0 in every log.
#[derive(Debug, Default)]
pub(super) struct Log {
    snapshot: Snapshot,
    /// The entries after the snapshot, each with the hash of the log up to it.
    entries: Vec<(Entry, PrefixHash)>,
    /// The positions of their commands.
    places: BTreeSet<(Command, u64)>,
}

impl Log {
    /// The snapshot of all earlier entries.
    pub(super) fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// The index of the last entry in the snapshot.
    pub(super) fn base(&self) -> u64 {
        self.snapshot.last_index
    }

    /// The index of the last entry.
    pub(super) fn last_index(&self) -> u64 {
        self.base() + self.entries.len() as u64
    }

    /// The term of the last entry.
    pub(crate) fn last_term(&self) -> u64 {
        self.entries.last().map_or(self.snapshot.last_term, |(entry, _)| entry.term)
    }

    /// The hash of the whole log.
    pub(super) fn hash(&self) -> PrefixHash {
        self.entries.last().map_or(self.snapshot.hash, |(_, hash)| *hash)
    }

    /// The term of the entry at this index; `None` if it does not exist or was removed.
    pub(crate) fn term_at(&self, index: u64) -> Option<u64> {
        if index == self.base() {
            return Some(self.snapshot.last_term);
        }
        self.entry(index).map(|entry| entry.term)
    }

    /// The entry at this index, if the log still has it.
    pub(super) fn entry(&self, index: u64) -> Option<Entry> {
        let place = usize::try_from(index.checked_sub(self.base() + 1)?).ok()?;
        self.entries.get(place).map(|(entry, _)| entry.clone())
    }

    /// All entries from this index on.
    pub(crate) fn entries_from(&self, index: u64) -> impl Iterator<Item = Entry> + '_ {
        let place = index.saturating_sub(self.base() + 1) as usize;
        self.entries.iter().skip(place).map(|(entry, _)| entry.clone())
    }

    /// The entries for one frame from this index on: a limited number, all of the same term. So a new leader sends entries of
    /// an earlier term and its own ones in two steps, as in figure 8.
    pub(crate) fn batch_from(&self, index: u64, limit: usize) -> Vec<Entry> {
        let term = self.term_at(index);
        self.entries_from(index).take(limit).take_while(|entry| Some(entry.term) == term).collect()
    }

    /// The first entry in the log with the same term as the entry at this index.
    pub(crate) fn first_of_its_term(&self, index: u64) -> u64 {
        let term = self.term_at(index);
        let later = (self.base() + 1..index).rev().take_while(|before| self.term_at(*before) == term);
        later.last().unwrap_or(index)
    }

    /// Whether an entry has this command.
    pub(crate) fn holds(&self, command: &Command) -> bool {
        self.places.range((command.clone(), 0)..=(command.clone(), u64::MAX)).next().is_some()
    }

    /// Appends an entry.
    pub(super) fn push(&mut self, entry: Entry) {
        let (hash, command) = (entry.hashed(self.hash()), entry.command.clone());
        self.entries.push((entry, hash));
        self.places.extend(command.map(|command| (command, self.last_index())));
    }

    /// Removes all entries from this index on.
    pub(super) fn truncate(&mut self, from: u64) {
        assert!(from > self.base(), "entry {from} is in the snapshot, and stays");
        let gone = self.entries.split_off((from - self.base() - 1).min(self.entries.len() as u64) as usize);
        self.forget(&gone, from);
    }

    /// Replaces all entries up to this index by the snapshot. Its state is a function of the log, so it needs no other.
    pub(super) fn compact(&mut self, through: u64, cx: &Context<'_>) {
        assert!((self.base()..=self.last_index()).contains(&through), "the log has no entry {through}");
        let first = self.base() + 1;
        let gone: Vec<_> = self.entries.drain(..(through - self.base()) as usize).collect();
        self.forget(&gone, first);
        for (entry, hash) in gone {
            if let Some(command) = &entry.command {
                self.snapshot.state.apply(command, cx);
            }
            (self.snapshot.last_term, self.snapshot.hash) = (entry.term, hash);
        }
        self.snapshot.last_index = through;
    }

    /// Restarts the log after a snapshot.
    pub(super) fn install(&mut self, snapshot: Snapshot) {
        *self = Self { snapshot, ..Self::default() };
    }

    fn forget(&mut self, gone: &[(Entry, PrefixHash)], first: u64) {
        for ((entry, _), index) in gone.iter().zip(first..) {
            entry.command.clone().map(|command| self.places.remove(&(command, index)));
        }
    }
}
