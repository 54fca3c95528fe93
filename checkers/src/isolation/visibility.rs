//! Decides the isolation rules that forbid a transaction to miss a write of one that it has seen. They differ in what
//! counts as seen:
//! - `Vanishing`: the writers that its earlier reads returned;
//! - `Fractured`: the writers that any of its reads returned;
//! - `Causal`: all transactions with a path of wr edges to it;
//! - `Single`: all transactions with a path of wr and ww edges to it.
//!
//! With sessions, the earlier transactions of its client count too.
//!
//! If a transaction reads one version of a key and has seen the writer of another one, that other one must come first
//! (Biswas and Enea 2019). The sweep adds these edges where the order disagrees with them; a cycle is a violation.
//!
//! The check sweeps through a [`DynamicOrder`] of the transactions. An added edge may reorder them, which moves the
//! sweep back. Where the order of two writes is unknown, the functions of `search` guess it and backtrack; an `Err`
//! from them is the final decision.

use std::collections::BTreeSet;

use super::cycles::Goal;
use super::graph::{Dependency, Edge, InEdge};
use super::levels::{Cycles, Rule, Timing};
use super::order::{DynamicOrder, Justification};
use super::search::{Decision, Refutation, backtrack, find_misplaced_write, guess_write_order};
use crate::ledger::transactions::NONE;

/// A read of a version that the order has already overwritten.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct StaleRead {
    key: u32,
    /// The position in the order at which the version was overwritten.
    overwritten_at: u32,
    /// The read's micro-operation.
    read: u32,
    /// The version that the read returned.
    version: u32,
}

/// A write that a transaction has seen and that a read of it missed.
struct MissedWrite {
    read: StaleRead,
    /// The micro-operation of the missed write.
    write: u32,
    /// How the transaction has seen the writer.
    path: Vec<Edge>,
    /// What the edges of `path` rest on.
    justification: Justification,
}

/// Decides whether a visibility rule holds. `rule.cycles` says which of the four, and `rule.timing` whether sessions
/// count.
pub(super) fn decide(order: &mut DynamicOrder<'_>, rule: Rule) -> Decision {
    let decision = sweep(order, rule);

    let depends_on_write_order = rule.cycles == Cycles::Single && order.versions.has_unknown_order.contains(&true);
    if !matches!(decision, Decision::Holds) || !depends_on_write_order {
        return decision;
    }
    order_all_writes(order, rule).err().unwrap_or(Decision::Holds)
}

/// Searches for an order of all writes that satisfies `Single`. There a writer sees those that it overwrites, so the
/// rule only holds once all writes have an order. Each pair's order is a guess at first.
fn order_all_writes(order: &mut DynamicOrder<'_>, rule: Rule) -> Result<(), Decision> {
    loop {
        let assumptions_before_sweep = order.next_assumption_number();
        order.rewind(0);
        while let Some(transaction) = order.next_transaction() {
            if order.budget.is_spent() {
                return Err(Decision::Unknown);
            }

            // First fix the order of two writes, if this transaction overwrites a version that others have yet to read,
            // or one that no edge puts before it.
            if let Some((earlier, later)) =
                find_misplaced_write(order, transaction).or_else(|| find_unordered_writes(order, transaction))
            {
                guess_write_order(order, earlier, later)?;
                continue;
            }

            let Some(miss) = find_missed_write(order, transaction, rule) else {
                order.advance_past(transaction);
                continue;
            };
            if let Err(refutation) = order_missed_write_first(order, miss) {
                backtrack(order, refutation)?;
            }
        }

        // Repeat until a sweep assumes nothing new, because a retracted guess may take edges with it that the sweep has
        // passed.
        if order.next_assumption_number() == assumptions_before_sweep {
            return Ok(());
        }
    }
}

/// A version and the one by which this transaction overwrites it in the present order, if no edge says so yet.
fn find_unordered_writes(order: &DynamicOrder<'_>, transaction: u32) -> Option<(u32, u32)> {
    let versions = order.versions;
    versions.written_by(transaction).find_map(|later| {
        let key = versions.history.op(later).key;
        if !versions.has_unknown_order[key as usize] {
            return None;
        }
        // This is the key's last version that the sweep has passed.
        let earlier = order.current_version(key);
        let writer = versions.writer(earlier)?;
        (writer != transaction && !order.overwrites(writer, transaction)).then_some((earlier, later))
    })
}

/// Repairs every miss that reordering writes can repair. The others are violations, of which the shortest is kept.
fn sweep(order: &mut DynamicOrder<'_>, rule: Rule) -> Decision {
    let mut shortest: Option<Refutation> = None;
    let mut violators = BTreeSet::new();

    order.rewind(0);
    while let Some(transaction) = order.next_transaction() {
        if order.budget.is_spent() {
            break;
        }
        if let Some(miss) = find_missed_write(order, transaction, rule) {
            // After a repair, the order has changed, so look at the current transaction anew.
            let Err(refutation) = order_missed_write_first(order, miss) else { continue };
            violators.insert(transaction);
            if shortest.as_ref().is_none_or(|shortest| refutation.cycle.len() < shortest.cycle.len()) {
                shortest = Some(refutation);
            }
        }
        order.advance_past(transaction);
    }

    match shortest {
        Some(shortest) => Decision::Broken(Refutation { count: violators.len() as u64, ..shortest }),
        None if order.next_transaction().is_some() => Decision::Unknown,
        None => Decision::Holds,
    }
}

/// The nearest write that a transaction misses in the present order.
fn find_missed_write(order: &mut DynamicOrder<'_>, transaction: u32, rule: Rule) -> Option<MissedWrite> {
    let versions = order.versions;
    let stale = versions.read_by(transaction).filter_map(|(read, version)| {
        Some(StaleRead {
            key: versions.history.op(read).key,
            overwritten_at: order.overwritten_at(version)?,
            read,
            version,
        })
    });
    let mut stale: Vec<StaleRead> = stale.collect();
    stale.sort_unstable();
    let earliest = stale.iter().map(|read| read.overwritten_at).min()?;

    if matches!(rule.cycles, Cycles::Vanishing | Cycles::Fractured) {
        // Without sessions (`Timing::Unconstrained`), only the writers that this transaction read from count as seen.
        let direct = find_direct_miss(order, transaction, rule, &stale);
        if direct.is_some() || rule.timing == Timing::Unconstrained {
            return direct;
        }
    }

    // Collect all transactions that this one has seen, nearest first. Those before the earliest overwrite can't be
    // missed. `layout.commit` gives the graph's vertex for a transaction's commit, and `committing` is its inverse.
    let layout = order.graph.layout;
    let end = layout.commit(transaction);
    // With no origin to stop at and no length limit, the search leaves all that it can reach in `paths.reached`.
    order.search(Goal { end, origin: NONE, length_max: NONE }, earliest, |in_edge| makes_visible(in_edge, rule));
    let seen = Vec::from_iter(order.paths.reached.iter().filter_map(|vertex| layout.committing(*vertex)));
    order.budget.spend(seen.iter().map(|seen| versions.history.ops_of(*seen).len()).sum());

    // Any of the stale reads may miss the write, so start at read 0.
    let (writer, (read, write)) =
        seen.into_iter().find_map(|seen| Some((seen, find_missed_write_of(order, &stale, seen, 0)?)))?;
    let (path, justification) = order.path(layout.commit(writer), end);
    Some(MissedWrite { read, write, path, justification })
}

/// A missed write of a transaction from which this one has read.
fn find_direct_miss(
    order: &mut DynamicOrder<'_>,
    transaction: u32,
    rule: Rule,
    stale: &[StaleRead],
) -> Option<MissedWrite> {
    let versions = order.versions;
    let mut tried = BTreeSet::new();
    for (seeing_read, version) in versions.read_by(transaction) {
        let Some(from) = versions.writer(version) else { continue };
        if !tried.insert(from) {
            continue;
        }
        order.budget.spend(versions.history.ops_of(from).len());

        let first_read = if rule.cycles == Cycles::Vanishing { seeing_read } else { 0 };
        if let Some((read, write)) = find_missed_write_of(order, stale, from, first_read) {
            let ops = Some((version, seeing_read));
            let path = vec![Edge { from, to: transaction, dependency: Dependency::Wr, ops, is_inferred: false }];
            return Some(MissedWrite { read, write, path, justification: Justification::default() });
        }
    }
    None
}

/// One of the sorted `stale` reads, from `first_read` on, and the write of `writer` that it misses.
fn find_missed_write_of(
    order: &DynamicOrder<'_>,
    stale: &[StaleRead],
    writer: u32,
    first_read: u32,
) -> Option<(StaleRead, u32)> {
    let versions = order.versions;
    versions.written_by(writer).find_map(|write| {
        let key = versions.history.op(write).key;
        let from_key = stale[stale.partition_point(|stale| stale.key < key)..].iter();
        let mut older = from_key.take_while(|stale| stale.key == key && stale.overwritten_at <= order.position(writer));
        let read = older.find(|stale| stale.read >= first_read && versions.writer(stale.version) != Some(writer))?;
        Some((*read, write))
    })
}

/// Whether the target of an edge has seen its source. Edges without a dependency chain a client's transactions.
/// `Vanishing` never gets here, because it has no form with sessions.
fn makes_visible(in_edge: &InEdge, rule: Rule) -> bool {
    match in_edge.dependency {
        Some(Dependency::Wr) => rule.cycles != Cycles::Fractured,
        Some(Dependency::Ww) => rule.cycles == Cycles::Single,
        Some(Dependency::Session) | None => rule.timing == Timing::Session,
        Some(Dependency::Rw | Dependency::RealTime) => false,
    }
}

/// Puts the missed write before the version that was read. If that is impossible, the rule is broken.
fn order_missed_write_first(order: &mut DynamicOrder<'_>, miss: MissedWrite) -> Result<(), Refutation> {
    let MissedWrite { read: StaleRead { key, read, version, .. }, write, path: mut cycle, mut justification } = miss;
    let versions = order.versions;
    let history = order.versions.history;
    let reader = history.op(read).transaction;
    let writer = history.op(write).transaction;

    // Only a written version of a register can move. Nothing comes before the initial state, or into the part of a list
    // that was read.
    let is_register = history.keys[key as usize].is_written;
    let movable_writer = if is_register { versions.writer(version) } else { None };
    let ops = Some((read, write));
    let is_inferred = movable_writer.is_some();
    cycle.insert(0, Edge { from: reader, to: writer, dependency: Dependency::Rw, ops, is_inferred });
    let Some(to) = movable_writer else { return Err(Refutation { cycle, justification, count: 1 }) };

    // The cycle rules out the present order of the two writes. If the opposite order closes a cycle too, none is left.
    let edge = Edge { from: writer, to, dependency: Dependency::Ww, ops: Some((write, version)), is_inferred };
    let mut with_cycle = justification.clone();
    with_cycle.cite(&cycle);
    order.assume(vec![edge], with_cycle).map_err(|conflict| {
        justification.cite(&conflict.cycle);
        justification.join(&conflict.justification);
        Refutation { cycle, justification, count: 1 }
    })
}
