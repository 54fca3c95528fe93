//! A history: transactions from index 1, in the order of their zxids. A snapshot may replace the first ones.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::indication::PrefixHash;
use crate::layer::Context;
use crate::replication::{Command, Deliveries};

/// A transaction's number: the epoch of its leader, and its position in that epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Zxid {
    pub epoch: u64,
    pub counter: u64,
}

/// A transaction. Its index is its position in the history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Transaction {
    pub zxid: Zxid,
    pub command: Command,
}

/// A snapshot: the state after all transactions up to an index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Snapshot {
    /// Of its last transaction.
    pub index: u64,
    /// Of the same.
    pub zxid: Zxid,
    /// Of all its transactions.
    pub hash: PrefixHash,
    /// The state of the service.
    pub state: Deliveries,
}

/// A history, also in messages and on stable storage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Written", into = "Written")]
pub(super) struct History {
    snapshot: Snapshot,
    /// The transactions after the snapshot, each with the hash of the history up to it.
    transactions: Vec<(Transaction, PrefixHash)>,
    commands: BTreeSet<Command>,
}

/// The history without derived data.
#[derive(Serialize, Deserialize)]
struct Written {
    snapshot: Snapshot,
    transactions: Vec<Transaction>,
}

impl History {
    /// The snapshot before the first transaction.
    pub(super) fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// The index of the last transaction.
    pub(super) fn last_index(&self) -> u64 {
        self.snapshot.index + self.transactions.len() as u64
    }

    /// The zxid of the last transaction.
    pub(crate) fn last_zxid(&self) -> Zxid {
        self.transactions.last().map_or(self.snapshot.zxid, |(transaction, _)| transaction.zxid)
    }

    /// The zxid that stands for this whole history in an epoch, with counter 0.
    pub(crate) fn zxid_in(&self, epoch: u64) -> Zxid {
        Some(self.last_zxid()).filter(|last| last.epoch == epoch).unwrap_or(Zxid { epoch, counter: 0 })
    }

    /// The hash of the transactions up to this one; `None` if it does not exist or was removed.
    pub(crate) fn hash_at(&self, index: u64) -> Option<PrefixHash> {
        let behind = index.checked_sub(self.snapshot.index)?;
        if behind == 0 { Some(self.snapshot.hash) } else { self.place(index).map(|(_, hash)| *hash) }
    }

    /// The transaction with this number, if it exists.
    pub(super) fn transaction(&self, index: u64) -> Option<Transaction> {
        self.place(index).map(|(transaction, _)| transaction.clone())
    }

    /// The transactions after this one.
    pub(crate) fn transactions_after(&self, index: u64) -> impl Iterator<Item = Transaction> + '_ {
        let gone = index.saturating_sub(self.snapshot.index);
        self.transactions.iter().skip(gone as usize).map(|(transaction, _)| transaction.clone())
    }

    /// Whether the history has this command.
    pub(crate) fn holds(&self, command: &Command) -> bool {
        self.snapshot.state.holds(command) || self.commands.contains(command)
    }

    /// The last transaction of the common part of both histories; `None` if neither goes back to the beginning of the other.
    pub(super) fn shared_with(&self, other: &Self) -> Option<u64> {
        let first = self.snapshot.index.max(other.snapshot.index);
        let last = self.last_index().min(other.last_index());
        (first..=last).take_while(|index| self.hash_at(*index) == other.hash_at(*index)).last()
    }

    /// Appends a transaction.
    pub(super) fn push(&mut self, transaction: Transaction) -> PrefixHash {
        let before = self.hash_at(self.last_index()).expect("a history has its end");
        let hash = transaction.command.hashed(before, transaction.zxid.epoch);
        self.commands.insert(transaction.command.clone());
        self.transactions.push((transaction, hash));
        hash
    }

    /// Removes all transactions after this one.
    pub(crate) fn cut_behind(&mut self, index: u64) {
        assert!(index >= self.snapshot.index, "transaction {index} is in the snapshot, and stays");
        let gone = self.transactions.split_off((index - self.snapshot.index) as usize);
        for (transaction, _) in gone {
            self.commands.remove(&transaction.command);
        }
    }

    /// Replaces all transactions up to this one by the snapshot, whose state is a function of the history.
    pub(super) fn compact(&mut self, through: u64, cx: &Context<'_>) {
        let count = (through - self.snapshot.index) as usize;
        for (transaction, hash) in self.transactions.drain(..count) {
            self.commands.remove(&transaction.command);
            self.snapshot.state.apply(&transaction.command, cx);
            (self.snapshot.zxid, self.snapshot.hash) = (transaction.zxid, hash);
        }
        self.snapshot.index = through;
    }

    fn place(&self, index: u64) -> Option<&(Transaction, PrefixHash)> {
        let behind = index.checked_sub(self.snapshot.index + 1)?;
        self.transactions.get(usize::try_from(behind).ok()?)
    }
}

impl From<Written> for History {
    fn from(written: Written) -> Self {
        let mut history = Self { snapshot: written.snapshot, ..Self::default() };
        for transaction in written.transactions {
            history.push(transaction);
        }
        history
    }
}

impl From<History> for Written {
    fn from(history: History) -> Self {
        let transactions = history.transactions_after(0).collect();
        Self { snapshot: history.snapshot, transactions }
    }
}
