//! Checks that committed transactions are durable: after the heal, some read of each key shows every write that was
//! acknowledged before.
//!
//! Most isolation levels allow a read to be stale, so they alone accept a database that forgets its last commits. A
//! list shows an append by containing it. A register shows a write unless it has the initial value, or one that this
//! write must have replaced: the write's transaction had read that value, or began after the value was acknowledged or
//! read.
//!
//! A micro-operation is identified by its number in the [`History`].

use std::collections::{BTreeMap, BTreeSet};

use crate::ledger::transactions::micro_ops::Scalar;
use crate::ledger::transactions::{Access, History, Transaction};
use crate::op::Kind;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd};
use crate::tally::{Tally, ViolationKind};

/// The micro-operations on one key, by their numbers in the history.
#[derive(Default)]
struct KeyHistory {
    /// The writes that may have taken effect, by their values.
    writes: BTreeMap<Scalar, Vec<u32>>,
    /// The writes of transactions that committed.
    acknowledged: Vec<AcknowledgedWrite>,
    /// The line of the first reply with each value.
    first_read: BTreeMap<Scalar, u64>,
    /// The reads that began after the heal.
    final_reads: Vec<u32>,
}

/// A write of a committed transaction.
#[derive(Clone, Copy)]
struct AcknowledgedWrite {
    /// The number of the micro-operation.
    op: u32,
    /// The value of the key that the transaction had read before writing it.
    read_before: Option<Scalar>,
}

/// Checks `acknowledged-survives` for transactions: reports each acknowledged write that the final reads lack.
pub(super) fn losses(end: &HistoryEnd<'_>) -> Finding {
    let history = &end.ledger.transactions;
    let mut tally = Tally::new();
    let mut exercised = 0;
    let Some(healed) = end.ledger.service.healed else {
        return Finding::of_safety(tally, 0)
            .unknown_if_held(Some("without a heal the last read may be stale".to_owned()));
    };

    let mut unread_key = None;
    for (key, mut key_history) in history.keys.iter().zip(group_by_key(history, healed.index)) {
        key_history.drop_reads_of_late_writes(history, healed.index);

        // The final reads must show the writes that were acknowledged before the heal.
        let owed = Vec::from_iter(
            key_history
                .acknowledged
                .iter()
                .copied()
                .filter(|write| transaction_of(history, write.op).ended.index < healed.index),
        );
        let Some(&last_read) = key_history.final_reads.last() else {
            if unread_key.is_none() && !owed.is_empty() {
                unread_key = Some(history.scalars.text(key.name));
            }
            continue;
        };
        exercised += owed.len() as u64;

        let lost = if key.is_appended {
            key_history.lost_appends(history, &owed)
        } else {
            key_history.lost_register_writes(history, &owed)
        };
        for write in lost {
            let line = transaction_of(history, write).ended.index;
            tally.add(None, ViolationKind::Independent, line, || proof(write, last_read, end));
        }
    }

    // Violations are inconclusive if a transaction is malformed, too many nodes are down, or the run has an excuse such
    // as a busy host.
    let unread_key = unread_key.map(|key| format!("no transaction has read key {key} after the heal"));
    let too_many_faulty = end.has_too_many_faulty().then(|| "more nodes are down than the model allows".to_owned());
    let malformed = history.malformed.as_ref().map(|(why, _)| why.clone());
    let finding = Finding::of_safety(tally, exercised)
        .unknown_if_violated(malformed.clone())
        .unknown_if_violated(too_many_faulty);
    finding.unknown_if_violated(end.excuse()).unknown_if_held(malformed).unknown_if_held(unread_key)
}

/// Groups the micro-operations by key, leaving out aborted transactions and reads of a transaction's own writes.
fn group_by_key(history: &History, heal_line: u64) -> Vec<KeyHistory> {
    let mut keys = Vec::from_iter(history.keys.iter().map(|_| KeyHistory::default()));
    for (transaction, number) in
        history.transactions.iter().zip(0..).filter(|(transaction, _)| transaction.outcome != Kind::Fail)
    {
        // By key: what the transaction has read from others, and whether it has written the key since.
        let mut reads_before = BTreeMap::new();
        let mut written = BTreeSet::new();
        for op in history.ops_of(number) {
            let key = history.op(op).key;
            let access = history.op(op).access;
            let key_history = &mut keys[key as usize];

            if let Access::Write(value) = access {
                written.insert(key);
                key_history.writes.entry(value).or_default().push(op);
                if transaction.outcome == Kind::Ok {
                    key_history
                        .acknowledged
                        .push(AcknowledgedWrite { op, read_before: reads_before.get(&key).copied() });
                }
            } else if !written.contains(&key) {
                reads_before.insert(key, value_of(history, op));
                key_history.first_read.entry(value_of(history, op)).or_insert(transaction.ended.index);
                if transaction.called.index > heal_line {
                    key_history.final_reads.push(op);
                }
            }
        }
    }
    keys
}

impl KeyHistory {
    /// Drops the final reads of values that were written after the heal. They say nothing about what the faults left.
    fn drop_reads_of_late_writes(&mut self, history: &History, heal_line: u64) {
        self.final_reads.retain(|read| {
            let Some(writes) = self.writes.get(&value_of(history, *read)) else { return true };
            writes.iter().all(|write| transaction_of(history, *write).called.index <= heal_line)
        });
    }

    /// The `owed` appends to a list that no final read contains.
    fn lost_appends(&self, history: &History, owed: &[AcknowledgedWrite]) -> Vec<u32> {
        let elements =
            BTreeSet::from_iter(self.final_reads.iter().filter_map(|read| history.list(*read)).flatten().copied());
        owed.iter().map(|write| write.op).filter(|op| !elements.contains(&value_of(history, *op))).collect()
    }

    /// The `owed` writes to a register for which every final read returns an older value.
    fn lost_register_writes(&self, history: &History, owed: &[AcknowledgedWrite]) -> Vec<u32> {
        owed.iter()
            .filter(|write| {
                self.final_reads.iter().all(|read| self.is_older(history, *read, write.op, write.read_before))
            })
            .map(|write| write.op)
            .collect()
    }

    /// Whether a read of a register returns a value from before this write, whose transaction had read `read_before`.
    fn is_older(&self, history: &History, read: u32, write: u32, read_before: Option<Scalar>) -> bool {
        let value = value_of(history, read);
        let writer = transaction_of(history, write);
        let Some(writes_of_value) = self.writes.get(&value) else {
            // No transaction wrote the value, so it is older only if it is the initial one.
            return value == Scalar::NULL || Some(value) == history.initially;
        };

        let was_acknowledged_earlier = writes_of_value.iter().all(|other_write| {
            let earlier = transaction_of(history, *other_write);
            earlier.outcome == Kind::Ok && earlier.ended.index < writer.called.index
        });

        // An earlier read shows that the value is older only if a single write has that value. Otherwise the final read
        // may be of a later write with the same value.
        let was_read =
            read_before == Some(value) || self.first_read.get(&value).is_some_and(|at| *at < writer.called.index);
        was_acknowledged_earlier || (was_read && writes_of_value.len() == 1 && writes_of_value[0] != write)
    }
}

fn transaction_of(history: &History, op: u32) -> &Transaction {
    history.transaction(history.op(op).transaction)
}

/// What a micro-operation wrote, or read from a register. A read of a list (`Prefix`, `Divergent`) yields null.
fn value_of(history: &History, op: u32) -> Scalar {
    match history.op(op).access {
        Access::Write(value) | Access::Read(value) => value,
        Access::Prefix(_) | Access::Divergent(_) => Scalar::NULL,
    }
}

/// Explains a lost write with its commit and a final read that lacks it.
fn proof(write: u32, read: u32, end: &HistoryEnd<'_>) -> Proof {
    let history = &end.ledger.transactions;
    let key = &history.keys[history.op(write).key as usize];
    let text = |value| history.scalars.text(value);
    let name = text(key.name);
    let value = text(value_of(history, write));
    let (write_text, read_text) = if key.is_appended {
        (format!("appended {value} to key {name}"), format!("key {name} lacks {value}"))
    } else {
        (format!("wrote {value} to key {name}"), format!("key {name} is {}", text(value_of(history, read))))
    };

    let writer = transaction_of(history, write);
    let reader = transaction_of(history, read);
    let cited_ops = vec![
        CitedOp::find(OpRef::Line(writer.ended.index), format!("it {write_text}, which must survive")),
        CitedOp::find(OpRef::Line(reader.ended.index), read_text.clone()),
    ];

    let sentence = format!(
        "{} acknowledged a transaction that {write_text}, but after the heal {read_text}",
        end.name(writer.node)
    );
    let mut nodes = vec![writer.node, reader.node];
    nodes.dedup();
    Proof { sentence, cited_ops, nodes, messages: Vec::new(), shape: "lost-commit", consequence_of: None }
}
