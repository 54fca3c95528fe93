//! Works out which write each read returned, which transactions committed, and what is known about the order of the
//! writes.
//!
//! A version is a write of a committed transaction, or the initial state of a key. Each version has a base: another one
//! that it is known to follow. So the versions of a key form a tree. Where the tree is a chain, their order is certain.
//!
//! A transaction with an unknown outcome counts as committed if a read shows one of its writes. Otherwise it is left
//! out: any order that works with it also works without it.

mod lists;
mod registers;

use std::collections::BTreeMap;

use super::anomalies::{Anomalies, Anomaly};
use super::flat_lists::FlatLists;
use crate::ledger::transactions::micro_ops::Scalar;
use crate::ledger::transactions::{Access, History, NONE};
use crate::op::Kind;

/// What to do where a history is ambiguous: which of two equal writes a read returned, or when a transaction was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Interpretation {
    /// Assume nothing. A violation is then certain.
    Cautious,
    /// Take the likeliest case. A level only counts as held if it holds in that case too.
    Likeliest,
}

/// The versions of all keys. The number of a version is that of its micro-operation; initial states follow those.
pub(super) struct Versions<'a> {
    /// The transactions.
    pub history: &'a History,
    /// What is assumed where the history is ambiguous.
    pub interpretation: Interpretation,
    /// By key: its micro-operations.
    pub by_key: FlatLists<u32>,
    /// The anomalies that show without a search for cycles.
    pub anomalies: Anomalies,
    /// For committed transactions with an unknown outcome: a read that shows one of their writes.
    pub observed_by: BTreeMap<u32, u32>,
    /// By key: whether the reads may leave the order of its versions unknown.
    pub has_unknown_order: Vec<bool>,
    /// A key and a value that was read from it and written to it more than once, if any.
    pub ambiguous_value: Option<(u32, Scalar)>,
    /// By micro-operation: the version that a read returned, or the base of a version.
    bases: Vec<u32>,
    /// By micro-operation: the position of an appended element in the longest read.
    list_positions: Vec<u32>,
    /// By micro-operation: whether it is the last write of its transaction to the key.
    is_last_write: Vec<bool>,
    /// By micro-operation: whether it is its transaction's first use of the key, a read, and a write of the key
    /// follows.
    is_read_before_write: Vec<bool>,
}

/// The writes to one key as `(value, has failed, micro-operation)`, sorted by value. Among equal ones, those of failed
/// transactions come last.
#[derive(Default)]
struct Writes(Vec<(Scalar, bool, u32)>);

impl<'a> Versions<'a> {
    /// The versions of a history.
    pub(super) fn of(history: &'a History, interpretation: Interpretation) -> Versions<'a> {
        let op_count = history.ops.len();
        let key_count = history.keys.len();
        let by_key = FlatLists::sorted(key_count, history.ops.iter().zip(0..).map(|(op, number)| (op.key, number)));
        let mut versions = Versions {
            history,
            interpretation,
            by_key: FlatLists::new(),
            anomalies: Anomalies::default(),
            observed_by: BTreeMap::new(),
            has_unknown_order: vec![false; key_count],
            ambiguous_value: None,
            bases: vec![NONE; op_count],
            list_positions: vec![NONE; op_count],
            is_last_write: vec![false; op_count],
            is_read_before_write: vec![false; op_count],
        };

        // Trace each read to its write. A key that is both a list and a register has no meaning; the verdict says so.
        let keys = || history.keys.iter().zip(0..).filter(|(key, _)| !(key.is_appended && key.is_written));
        let mut writes = Writes::default();
        let mut lists = Vec::new();
        for (key, number) in keys() {
            let ops = by_key.get(number);
            versions.index_writes(ops, &mut writes);
            if key.is_appended || !key.is_written && !key.longest.is_empty() {
                lists.push(versions.trace_list(number, ops, &writes));
            } else {
                versions.trace_register(number, ops, &writes);
            }
        }

        // Only now is it known which transactions committed, so that their writes can be ordered.
        for list in &lists {
            versions.order_list(list, by_key.get(list.key));
        }
        for (key, number) in keys() {
            if key.is_written {
                versions.order_register(number, by_key.get(number));
            }
            versions.find_lost_updates(by_key.get(number));
        }
        Versions { by_key, ..versions }
    }

    /// How many version numbers there are.
    pub(super) fn len(&self) -> usize {
        self.history.ops.len() + self.history.keys.len()
    }

    /// The initial state of a key.
    pub(crate) fn initial(&self, key: u32) -> u32 {
        self.history.ops.len() as u32 + key
    }

    /// The transaction that wrote a version; `None` for an initial state.
    pub(super) fn writer(&self, version: u32) -> Option<u32> {
        self.history.ops.get(version as usize).map(|op| op.transaction)
    }

    /// The version that a read returned, or that a write follows. `None` for a write that is no version, and for a read
    /// that orders nothing, such as one of its transaction's own write.
    pub(super) fn base(&self, op: u32) -> Option<u32> {
        Some(self.bases[op as usize]).filter(|base| *base != NONE)
    }

    /// The position of an appended element in the longest read of its list; [`NONE`] if no read shows it.
    pub(crate) fn list_position(&self, op: u32) -> u32 {
        self.list_positions[op as usize]
    }

    /// Whether a read is its transaction's first use of the key, and a write of the key follows.
    pub(crate) fn is_read_before_write(&self, op: u32) -> bool {
        self.is_read_before_write[op as usize]
    }

    /// Whether a transaction certainly took effect.
    pub(crate) fn is_committed(&self, transaction: u32) -> bool {
        match self.history.transaction(transaction).outcome {
            Kind::Ok => true,
            Kind::Fail => false,
            _ => self.observed_by.contains_key(&transaction),
        }
    }

    /// The versions that a transaction wrote.
    pub(crate) fn written_by(&self, transaction: u32) -> impl Iterator<Item = u32> {
        self.history.ops_of(transaction).filter(|op| self.history.op(*op).is_write() && self.base(*op).is_some())
    }

    /// The reads of a transaction, each with the version that it returned.
    pub(crate) fn read_by(&self, transaction: u32) -> impl Iterator<Item = (u32, u32)> {
        let reads = self.history.ops_of(transaction).filter(|op| !self.history.op(*op).is_write());
        reads.filter_map(|read| Some((read, self.base(read)?)))
    }

    /// Fills `writes` with the writes among a key's `ops`, and marks the last one of each transaction.
    fn index_writes(&mut self, ops: &[u32], writes: &mut Writes) {
        writes.0.clear();
        let mut later_writer = NONE;
        for &number in ops.iter().rev() {
            let op = self.history.op(number);
            let Access::Write(value) = op.access else { continue };
            self.is_last_write[number as usize] =
                std::mem::replace(&mut later_writer, op.transaction) != op.transaction;
            writes.0.push((value, self.history.transaction(op.transaction).outcome == Kind::Fail, number));
        }
        writes.0.sort_unstable();
    }

    /// Records that a read shows a write, so that the write's transaction took effect.
    fn mark_observed(&mut self, write: u32, read: u32) {
        let writer = self.history.op(write).transaction;
        if self.history.transaction(writer).outcome == Kind::Info {
            self.observed_by.entry(writer).or_insert(read);
        }
    }

    /// Reports a read of a value that no transaction that may have committed wrote.
    fn report_unwritten_value(&mut self, read: u32, value: Scalar, writes: &Writes) {
        // A transaction that could not be understood may have written it.
        if self.history.malformed.is_none() {
            let failed = writes.of(value).first().map(|(.., write)| Anomaly::Aborted { read, write: *write });
            self.anomalies.add(failed.unwrap_or(Anomaly::Garbage { read, value }));
        }
    }

    /// Finds two transactions that read the same version of a key and then wrote it.
    fn find_lost_updates(&mut self, ops: &[u32]) {
        let history = self.history;
        let mut read_versions = Vec::new();
        for transaction_ops in by_transaction(history, ops).filter(|transaction_ops| transaction_ops.len() > 1) {
            let is_update = !history.op(transaction_ops[0]).is_write()
                && transaction_ops.iter().any(|op| history.op(*op).is_write());
            if is_update && let Some(version) = self.base(transaction_ops[0]) {
                self.is_read_before_write[transaction_ops[0] as usize] = true;
                read_versions.push((version, transaction_ops[0]));
            }
        }

        // Each entry is a version and a read of it whose transaction then wrote the key. Two of one version are a lost
        // update.
        read_versions.sort_unstable();
        for [first, second] in read_versions.array_windows().filter(|[first, second]| first.0 == second.0) {
            self.anomalies.add(Anomaly::LostUpdate { read: first.1, other: second.1 });
        }
    }
}

impl Writes {
    /// All writes of a value.
    fn of(&self, value: Scalar) -> &[(Scalar, bool, u32)] {
        let rest = &self.0[self.0.partition_point(|write| write.0 < value)..];

        // Most values are written once, which saves the second binary search.
        match rest {
            [only, next, ..] if only.0 == value && next.0 != value => &rest[..1],
            _ => &rest[..rest.partition_point(|write| write.0 == value)],
        }
    }

    /// The writes of a value that may have taken effect.
    fn possible(&self, value: Scalar) -> &[(Scalar, bool, u32)] {
        let all = self.of(value);
        &all[..all.partition_point(|(_, has_failed, _)| !has_failed)]
    }
}

/// Splits the micro-operations of a key by transaction.
fn by_transaction<'a>(history: &History, ops: &'a [u32]) -> impl Iterator<Item = &'a [u32]> {
    ops.chunk_by(|a, b| history.op(*a).transaction == history.op(*b).transaction)
}
