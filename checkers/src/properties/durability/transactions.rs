//! Acknowledged survives, for transactions: after the heal, some read of each key shows every write that was acknowledged before.
//!
//! Most isolation levels allow a read to be stale, so they alone accept a database that forgets its last commits. A list shows an
//! append by containing it. A register shows a write unless it has the initial value, or one that this write must have replaced:
//! the write's transaction had read that value, or began after the value was acknowledged or read.

use std::collections::{BTreeMap, BTreeSet};

use crate::ledger::transactions::micro_ops::Scalar;
use crate::ledger::transactions::{Access, History, Transaction};
use crate::op::Kind;
use crate::proof::{OpRef, Point, Proof};
use crate::property::{Ending, Finding};
use crate::tally::{Rank, Tally};

/// The micro-operations on one key, by their numbers in the history.
#[derive(Default)]
struct KeyHistory {
    /// The writes that may have taken effect, by their values.
    writes: BTreeMap<Scalar, Vec<u32>>,
    /// The acknowledged writes, each with the value that its transaction had read before.
    acknowledged: Vec<(u32, Option<Scalar>)>,
    /// The line of the first reply with each value.
    first_read: BTreeMap<Scalar, u64>,
    /// The reads that began after the heal.
    final_reads: Vec<u32>,
}

/// The lost writes of transactions.
pub(super) fn losses(end: &Ending<'_>) -> Finding {
    let (history, mut tally, mut exercised) = (&end.ledger.transactions, Tally::new(), 0);
    let Some(healed) = end.ledger.service.healed else {
        return Finding::of_safety(tally, 0).or_unknown(Some("without a heal the last read may be stale".to_owned()));
    };
    let mut unread = None;
    for (key, mut ops) in history.keys.iter().zip(by_key(history, healed.index)) {
        ops.drop_reads_of_late_writes(history, healed.index);
        let is_owed = |write: u32| transaction_of(history, write).ended.index < healed.index;
        let owed = Vec::from_iter(ops.acknowledged.iter().copied().filter(|(write, _)| is_owed(*write)));
        let Some(&last_read) = ops.final_reads.last() else {
            unread = unread.or(owed.first().map(|_| history.scalars.text(key.name)));
            continue;
        };
        exercised += owed.len() as u64;
        let lists = ops.final_reads.iter().filter(|_| key.is_appended).filter_map(|read| history.list(*read));
        let elements = BTreeSet::from_iter(lists.flatten().copied());
        let is_lost = |(write, base): &(u32, Option<Scalar>)| match key.is_appended {
            true => !elements.contains(&value_of(history, *write)),
            false => ops.final_reads.iter().all(|read| ops.is_older(history, *read, *write, *base)),
        };
        for (write, _) in owed.into_iter().filter(is_lost) {
            let line = transaction_of(history, write).ended.index;
            tally.add(None, Rank::First, line, || proof(write, last_read, end));
        }
    }
    let unread = unread.map(|key| format!("no transaction has read key {key} after the heal"));
    let too_many = end.has_too_many_faulty().then(|| "more nodes are down than the model allows".to_owned());
    let malformed = history.malformed.as_ref().map(|(why, _)| why.clone());
    let finding = Finding::of_safety(tally, exercised).or_doubt(malformed.clone()).or_doubt(too_many);
    finding.or_doubt(end.excuse()).or_unknown(malformed).or_unknown(unread)
}

fn by_key(history: &History, healed: u64) -> Vec<KeyHistory> {
    let mut keys = Vec::from_iter(history.keys.iter().map(|_| KeyHistory::default()));
    for (transaction, number) in history.transactions.iter().zip(0..).filter(|(of, _)| of.outcome != Kind::Fail) {
        // By key: what it has read from others, and whether it has written the key since.
        let (mut bases, mut written) = (BTreeMap::new(), BTreeSet::new());
        for op in history.ops_of(number) {
            let (key, access) = (history.op(op).key, history.op(op).access);
            let ops = &mut keys[key as usize];
            if let Access::Write(value) = access {
                written.insert(key);
                ops.writes.entry(value).or_default().push(op);
                ops.acknowledged.extend((transaction.outcome == Kind::Ok).then(|| (op, bases.get(&key).copied())));
            } else if !written.contains(&key) {
                bases.insert(key, value_of(history, op));
                ops.first_read.entry(value_of(history, op)).or_insert(transaction.ended.index);
                ops.final_reads.extend((transaction.called.index > healed).then_some(op));
            }
        }
    }
    keys
}

impl KeyHistory {
    /// A register that was written again after the heal says nothing about what the faults left in it.
    fn drop_reads_of_late_writes(&mut self, history: &History, healed: u64) {
        let is_late = |write: &u32| transaction_of(history, *write).called.index > healed;
        let writes = &self.writes;
        self.final_reads
            .retain(|read| !writes.get(&value_of(history, *read)).is_some_and(|all| all.iter().any(is_late)));
    }

    /// Whether a read of a register returns a value from before this write, whose transaction had read `base`.
    fn is_older(&self, history: &History, read: u32, write: u32, base: Option<Scalar>) -> bool {
        let (value, writer) = (value_of(history, read), transaction_of(history, write));
        let Some(sources) = self.writes.get(&value) else {
            return value == Scalar::NULL || Some(value) == history.initially;
        };
        let is_replaced = |source: &u32| {
            let earlier = transaction_of(history, *source);
            earlier.outcome == Kind::Ok && earlier.ended.index < writer.called.index
        };
        // If several writes have the value, nobody knows which of them was read.
        let was_read = base == Some(value) || self.first_read.get(&value).is_some_and(|at| *at < writer.called.index);
        sources.iter().all(is_replaced) || was_read && sources.len() == 1 && sources[0] != write
    }
}

fn transaction_of(history: &History, op: u32) -> &Transaction {
    history.transaction(history.op(op).transaction)
}

/// What a micro-operation wrote, or read from a register. A list counts as no value.
fn value_of(history: &History, op: u32) -> Scalar {
    match history.op(op).access {
        Access::Write(value) | Access::Read(value) => value,
        Access::Prefix(_) | Access::Divergent(_) => Scalar::NULL,
    }
}

fn proof(write: u32, read: u32, end: &Ending<'_>) -> Proof {
    let history = &end.ledger.transactions;
    let (key, text) = (&history.keys[history.op(write).key as usize], |value| history.scalars.text(value));
    let (name, value) = (text(key.name), text(value_of(history, write)));
    let (what, found) = match key.is_appended {
        true => (format!("appended {value} to key {name}"), format!("key {name} lacks {value}")),
        false => (format!("wrote {value} to key {name}"), format!("key {name} is {}", text(value_of(history, read)))),
    };
    let (writer, reader) = (transaction_of(history, write), transaction_of(history, read));
    let points = vec![
        Point::find(OpRef::Line(writer.ended.index), format!("it {what}, which must survive")),
        Point::find(OpRef::Line(reader.ended.index), found.clone()),
    ];
    let sentence =
        format!("{} acknowledged a transaction that {what}, but after the heal {found}", end.name(writer.node));
    let mut nodes = vec![writer.node, reader.node];
    nodes.dedup();
    Proof { sentence, points, nodes, messages: Vec::new(), shape: "lost-commit", consequence_of: None }
}
