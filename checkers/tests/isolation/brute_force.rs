//! The naive twin: each level straight from its definition, for every order of a few transactions.
//!
//! Every level forbids write cycles, so the order of the writes to each key follows from an order of the transactions. Snapshot
//! isolation and serializability are defined twice: by cycles, and by running the transactions.

use std::collections::BTreeSet;

use super::history::{Data, Op, Outcome, Txn};

/// By transaction: those that it is related to, as bits.
type Relation = [u8; 8];

/// The levels that hold.
pub(super) fn levels(data: Data, txns: &[Txn]) -> BTreeSet<&'static str> {
    let mut held = BTreeSet::new();
    orders(txns, &mut Vec::new(), &mut |order| {
        if let Some(edges) = Edges::of(data, order) {
            held.extend(edges.levels(order, order.iter().all(|txn| agrees_with_itself(data, txn))));
        }
    });
    held
}

/// The levels from snapshot isolation up that hold, by running the transactions.
pub(super) fn levels_by_running(data: Data, txns: &[Txn]) -> BTreeSet<&'static str> {
    let mut held = BTreeSet::new();
    let levels: [(Precedes, _, _); 3] = [
        (|_, _| false, "snapshot-isolation", "serializable"),
        (in_session, "strong-session-snapshot-isolation", "strong-session-serializable"),
        (in_real_time, "strong-snapshot-isolation", "strict-serializable"),
    ];
    orders(txns, &mut Vec::new(), &mut |order| {
        for (precedes, with_snapshots, serial) in levels {
            let fits = |at: usize, snapshot: usize| {
                let is_missed = |other: &&Txn| precedes(other, order[at]);
                let conflicts = |other: &&Txn| writes(other).any(|(key, _)| writes(order[at]).any(|own| own.0 == key));
                !order[snapshot..].iter().any(is_missed)
                    && !order[snapshot..at].iter().any(conflicts)
                    && runs(data, &order[..snapshot], order[at])
            };
            held.extend(
                (0..order.len()).all(|at| (0..=at).any(|snapshot| fits(at, snapshot))).then_some(with_snapshots),
            );
            held.extend((0..order.len()).all(|at| fits(at, at)).then_some(serial));
        }
    });
    held
}

/// Whether some order explains every read, cycles aside.
pub(super) fn is_explained(data: Data, txns: &[Txn]) -> bool {
    let mut is_explained = false;
    orders(txns, &mut Vec::new(), &mut |order| is_explained |= Edges::of(data, order).is_some());
    is_explained
}

type Precedes = fn(&Txn, &Txn) -> bool;

fn in_real_time(first: &Txn, second: &Txn) -> bool {
    first.outcome == Outcome::Ok && first.ended < second.called
}

fn in_session(first: &Txn, second: &Txn) -> bool {
    first.client == second.client && in_real_time(first, second)
}

/// Visits every order of the acknowledged transactions and any of those with an unknown outcome.
fn orders<'a>(txns: &'a [Txn], order: &mut Vec<&'a Txn>, visit: &mut dyn FnMut(&[&Txn])) {
    let is_left = |txn: &&Txn| txn.outcome != Outcome::Fail && order.iter().all(|placed| placed.called != txn.called);
    let left: Vec<&Txn> = txns.iter().filter(is_left).collect();
    if left.iter().all(|txn| txn.outcome == Outcome::Info) {
        visit(order);
    }
    for txn in left {
        order.push(txn);
        orders(txns, order, visit);
        order.pop();
    }
}

fn writes(txn: &Txn) -> impl Iterator<Item = (u32, u32)> {
    txn.ops.iter().filter_map(|op| if let Op::Write(key, value) = op { Some((*key, *value)) } else { None })
}

/// The position, key and result of each read that a client saw.
fn reads(txn: &Txn) -> impl Iterator<Item = (usize, u32, &[u32])> {
    let ops = txn.ops.iter().enumerate().filter(|_| txn.outcome == Outcome::Ok);
    ops.filter_map(|(at, op)| if let Op::Read(key, read) = op { Some((at, *key, &read[..])) } else { None })
}

/// What these micro-operations write to a key.
fn written<'a>(ops: impl IntoIterator<Item = &'a Op>, key: u32) -> Vec<u32> {
    ops.into_iter()
        .filter_map(|op| if let Op::Write(to, value) = op { (*to == key).then_some(*value) } else { None })
        .collect()
}

/// What a read returns after these writes.
fn state(data: Data, written: &[u32]) -> &[u32] {
    if data == Data::Lists { written } else { &written[written.len().saturating_sub(1)..] }
}

/// Whether a transaction gets its reads when it runs after these.
fn runs(data: Data, before: &[&Txn], txn: &Txn) -> bool {
    let ops = |at: usize| before.iter().flat_map(|txn| &txn.ops).chain(&txn.ops[..at]);
    reads(txn).all(|(at, key, read)| read == state(data, &written(ops(at), key)))
}

fn agrees_with_itself(data: Data, txn: &Txn) -> bool {
    reads(txn).all(|(at, key, read)| match reads(txn).filter(|earlier| earlier.0 < at && earlier.1 == key).last() {
        Some((from, _, known)) => read == state(data, &[known, &written(&txn.ops[from..at], key)].concat()),
        None => read.ends_with(state(data, &written(&txn.ops[..at], key))),
    })
}

/// The dependencies, if the transactions write in this order.
#[derive(Default)]
struct Edges {
    ww: Relation,
    wr: Relation,
    rw: Relation,
    /// Whether a write comes between a transaction's first read of a key and its own write.
    has_lost_update: bool,
    /// Whether a read misses a write of a transaction that an earlier read has read from.
    has_vanishing_write: bool,
}

impl Edges {
    /// `None` if a read is impossible.
    fn of(data: Data, order: &[&Txn]) -> Option<Edges> {
        let mut edges = Edges::default();
        let has = |at: usize, key: u32| writes(order[at]).any(|write| write.0 == key);
        for (at, txn) in order.iter().enumerate() {
            let later = (at + 1..order.len()).filter(|later| writes(txn).any(|(key, _)| has(*later, key)));
            later.for_each(|later| edges.ww[at] |= 1 << later);
            let mut seen = 0_u8;
            for (position, key, read) in reads(txn) {
                let before = |end: usize| order[..end].iter().flat_map(|txn| &txn.ops);
                let is_own = |end: usize| read == state(data, &written(before(at).chain(&txn.ops[..=end]), key));
                if (0..position).any(|end| matches!(txn.ops[end], Op::Write(to, _) if to == key) && is_own(end)) {
                    continue;
                }
                // How many transactions the version includes, at the least.
                let end = (0..=order.len()).find(|end| read == state(data, &written(before(*end), key)))?;
                let is_first = !txn.ops[..position].iter().any(|(Op::Read(of, _) | Op::Write(of, _))| *of == key);
                // Maelstrom takes a write to a register to follow the version that its transaction read first.
                let has_own_future = end > at
                    && (data == Data::Registers && is_first && has(at, key)
                        || data == Data::Lists && !written(&txn.ops[position..], key).is_empty());
                if end == at + 1 || has_own_future {
                    return None;
                }
                let missed = (end..order.len()).filter(|later| *later != at && has(*later, key));
                let missed = missed.fold(0, |bits, later| bits | 1 << later);
                edges.rw[at] |= missed;
                edges.has_lost_update |= is_first && has(at, key) && missed & ((1 << at) - 1) != 0;
                edges.has_vanishing_write |= missed & seen != 0;
                if let Some(writer) = end.checked_sub(1) {
                    edges.wr[writer] |= 1 << at;
                    seen |= 1 << writer;
                }
            }
        }
        Some(edges)
    }

    fn levels(&self, order: &[&Txn], agrees_with_itself: bool) -> impl Iterator<Item = &'static str> {
        let Edges { ww, wr, rw, .. } = *self;
        let related = |precedes: Precedes| -> Relation {
            let later = |at: usize| (0..order.len()).filter(move |later| precedes(order[at], order[*later]));
            std::array::from_fn(|at| if at < order.len() { later(at).map(|later| 1 << later).sum() } else { 0 })
        };
        let (session, time, flow) = (related(in_session), related(in_real_time), or(ww, wr));
        let committed = is_acyclic(flow);
        let never_misses = |seen: Relation| committed && is_irreflexive(then(seen, rw));
        let snapshots = |first: Relation| agrees_with_itself && is_acyclic(or(first, then(first, rw)));
        let serial = |first: Relation| agrees_with_itself && is_acyclic(or(first, rw));
        let in_sessions = agrees_with_itself && is_acyclic(or(flow, session));
        let levels = [
            ("read-uncommitted", is_acyclic(ww)),
            ("strong-session-read-uncommitted", is_acyclic(or(ww, session))),
            ("strong-read-uncommitted", is_acyclic(or(ww, time))),
            ("read-committed", committed),
            ("strong-session-read-committed", is_acyclic(or(flow, session))),
            ("strong-read-committed", is_acyclic(or(flow, time))),
            ("cursor-stability", committed && !self.has_lost_update),
            ("monotonic-atomic-view", committed && !self.has_vanishing_write),
            ("read-atomic", agrees_with_itself && never_misses(wr)),
            ("causal-cerone", agrees_with_itself && never_misses(closure(wr))),
            ("strong-session-read-atomic", in_sessions && never_misses(or(wr, session))),
            ("strong-session-causal", in_sessions && never_misses(closure(or(wr, session)))),
            ("consistent-view", never_misses(closure(flow))),
            ("parallel-snapshot-isolation", agrees_with_itself && never_misses(closure(flow))),
            ("prefix", agrees_with_itself && is_acyclic(or(flow, then(wr, rw)))),
            ("snapshot-isolation", snapshots(flow)),
            ("strong-session-snapshot-isolation", snapshots(or(flow, session))),
            ("strong-snapshot-isolation", snapshots(or(flow, time))),
            ("repeatable-read", is_acyclic(or(flow, rw))),
            ("serializable", serial(flow)),
            ("strong-session-serializable", serial(or(flow, session))),
            ("strict-serializable", serial(or(flow, time))),
        ];
        levels.into_iter().filter(|(_, holds)| *holds).map(|(name, _)| name)
    }
}

fn or(one: Relation, other: Relation) -> Relation {
    (u64::from_le_bytes(one) | u64::from_le_bytes(other)).to_le_bytes()
}

/// An edge of the first, then one of the second.
fn then(first: Relation, second: Relation) -> Relation {
    let (first, mut both) = (u64::from_le_bytes(first), 0);
    for (middle, targets) in second.into_iter().enumerate() {
        both |= (first >> middle & 0x0101_0101_0101_0101) * u64::from(targets);
    }
    both.to_le_bytes()
}

fn closure(relation: Relation) -> Relation {
    (0..3).fold(relation, |paths, _| or(paths, then(paths, paths)))
}

fn is_irreflexive(relation: Relation) -> bool {
    u64::from_le_bytes(relation) & 0x8040_2010_0804_0201 == 0
}

fn is_acyclic(relation: Relation) -> bool {
    is_irreflexive(closure(relation))
}
