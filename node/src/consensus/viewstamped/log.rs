//! The log of viewstamped replication: operations from op-number 1. A checkpoint may replace the first ones (section 5.1).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::indication::PrefixHash;
use crate::layer::Context;
use crate::replication::{Command, Deliveries};

/// An operation, with the view in which its primary appended it. Its op-number is its position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    pub view: u64,
    pub command: Command,
}

/// A checkpoint: the state after all operations up to an op-number.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Checkpoint {
    /// Of its last operation.
    pub op: u64,
    /// Of the same.
    pub view: u64,
    /// Of all its operations.
    pub hash: PrefixHash,
    /// The state of the service.
    pub state: Deliveries,
}

/// The log, also in messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Written", into = "Written")]
pub(super) struct Log {
    checkpoint: Checkpoint,
    /// The operations after the checkpoint, each with the hash of the log up to it.
    entries: Vec<(Entry, PrefixHash)>,
    commands: BTreeSet<Command>,
}

/// The log without derived data.
#[derive(Serialize, Deserialize)]
struct Written {
    checkpoint: Checkpoint,
    entries: Vec<Entry>,
}

impl Log {
    /// The checkpoint before the first operation.
    pub(super) fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    /// The op-number of the last operation.
    pub(super) fn op(&self) -> u64 {
        self.checkpoint.op + self.entries.len() as u64
    }

    /// The hash of the operations up to this one; `None` if it does not exist or was removed.
    pub(crate) fn hash_at(&self, op: u64) -> Option<PrefixHash> {
        let behind = op.checked_sub(self.checkpoint.op)?;
        if behind == 0 { Some(self.checkpoint.hash) } else { self.place(op).map(|(_, hash)| *hash) }
    }

    /// The operation with this number, if it exists.
    pub(super) fn entry(&self, op: u64) -> Option<Entry> {
        self.place(op).map(|(entry, _)| entry.clone())
    }

    /// The operations after this one.
    pub(crate) fn entries_after(&self, op: u64) -> impl Iterator<Item = Entry> + '_ {
        let gone = op.saturating_sub(self.checkpoint.op);
        self.entries.iter().skip(gone as usize).map(|(entry, _)| entry.clone())
    }

    /// Whether the log has this command.
    pub(crate) fn holds(&self, command: &Command) -> bool {
        self.checkpoint.state.holds(command) || self.commands.contains(command)
    }

    /// The last operation of the common part of both logs; `None` if neither goes back to the beginning of the other.
    pub(super) fn shared_with(&self, other: &Self) -> Option<u64> {
        let first = self.checkpoint.op.max(other.checkpoint.op);
        let last = self.op().min(other.op());
        (first..=last).take_while(|op| self.hash_at(*op) == other.hash_at(*op)).last()
    }

    /// One more operation.
    pub(super) fn push(&mut self, entry: Entry) -> PrefixHash {
        let before = self.hash_at(self.op()).expect("a log has its end");
        let hash = entry.command.hashed(before, entry.view);
        self.commands.insert(entry.command.clone());
        self.entries.push((entry, hash));
        hash
    }

    /// Removes all operations after this one.
    pub(crate) fn cut_behind(&mut self, op: u64) {
        assert!(op >= self.checkpoint.op, "operation {op} is in the checkpoint, and stays");
        let gone = self.entries.split_off((op - self.checkpoint.op) as usize);
        for (entry, _) in gone {
            self.commands.remove(&entry.command);
        }
    }

    /// Replaces all operations up to this one by the checkpoint, whose state is a function of the log. (5.1)
    pub(super) fn compact(&mut self, through: u64, cx: &Context<'_>) {
        let count = (through - self.checkpoint.op) as usize;
        for (entry, hash) in self.entries.drain(..count) {
            self.commands.remove(&entry.command);
            self.checkpoint.state.apply(&entry.command, cx);
            (self.checkpoint.view, self.checkpoint.hash) = (entry.view, hash);
        }
        self.checkpoint.op = through;
    }

    fn place(&self, op: u64) -> Option<&(Entry, PrefixHash)> {
        let behind = op.checked_sub(self.checkpoint.op + 1)?;
        self.entries.get(usize::try_from(behind).ok()?)
    }
}

impl From<Written> for Log {
    fn from(written: Written) -> Self {
        let mut log = Self { checkpoint: written.checkpoint, ..Self::default() };
        for entry in written.entries {
            log.push(entry);
        }
        log
    }
}

impl From<Log> for Written {
    fn from(log: Log) -> Self {
        let entries = log.entries_after(0).collect();
        Self { checkpoint: log.checkpoint, entries }
    }
}
