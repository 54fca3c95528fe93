//! The search for an order of the writes that no read shows: blind writes to registers, and appends that nobody read.
//!
//! The problem is NP-complete (Papadimitriou 1979), but the order in which transactions ended is nearly right. So the
//! search sweeps through that order, and repairs it where a version is overwritten before all its readers have read it.
//! If one order of two writes closes a cycle, the other one is forced; otherwise it is a guess. If both close a cycle,
//! the search reverses the last guess that they rest on and keeps all others (dynamic backtracking, Ginsberg 1993).

use super::graph::{Dependency, Edge};
use super::order::{DynamicOrder, Justification};

/// Whether a rule holds.
#[derive(Debug)]
pub(super) enum Decision {
    /// There is an order of all writes without a forbidden cycle.
    Holds,
    /// There is none.
    Broken(Refutation),
    /// The budget was not enough.
    Unknown,
}

/// The proof that a rule is broken.
#[derive(Debug)]
pub(super) struct Refutation {
    /// A forbidden cycle.
    pub cycle: Vec<Edge>,
    /// What the cycle's inferred edges rest on. If that includes no guess, every order of the writes has either this
    /// cycle or one of the justification's.
    pub justification: Justification,
    /// How many such violations there are, at least.
    pub count: u64,
}

/// Looks for an order of the versions in which the graph has no cycle.
pub(super) fn search(order: &mut DynamicOrder<'_>) -> Decision {
    order.rewind(0);
    while let Some(transaction) = order.next_transaction() {
        if order.budget.is_spent() {
            return Decision::Unknown;
        }
        match find_misplaced_write(order, transaction) {
            None => order.advance_past(transaction),
            Some((earlier, later)) => {
                if let Err(decision) = guess_write_order(order, earlier, later) {
                    return decision;
                }
            }
        }
    }
    Decision::Holds
}

/// Finds a write of this transaction that comes too early: it overwrites a version that a later transaction still
/// reads, or otherwise implies an edge against the order. Returns the overwritten version and the write.
pub(crate) fn find_misplaced_write(order: &mut DynamicOrder<'_>, transaction: u32) -> Option<(u32, u32)> {
    let versions = order.versions;
    versions.written_by(transaction).find_map(|later| {
        let key = versions.history.op(later).key;
        let earlier = order.current_version(key);
        // Skip the initial state and keys with a known order, whose edges are in the graph already.
        let writer = versions.writer(earlier)?;
        if writer == transaction || !versions.has_unknown_order[key as usize] {
            return None;
        }

        order.budget.spend(1 + order.graph.readers.get(earlier).len());
        implied_edges(order, earlier, later).any(|edge| !order.agrees_with(&edge)).then_some((earlier, later))
    })
}

/// The edges that follow if version `earlier` comes before `later`: ww between their writers, and then rw from each
/// reader of `earlier`.
pub(crate) fn implied_edges<'a>(
    order: &DynamicOrder<'a>,
    earlier: u32,
    later: u32,
) -> impl Iterator<Item = Edge> + use<'a> {
    let history = order.versions.history;
    let edge = move |op: u32, dependency| {
        let from = history.op(op).transaction;
        let to = history.op(later).transaction;
        Edge { from, to, dependency, ops: Some((op, later)), is_inferred: true }
    };
    let rw_edges = order.graph.readers.get(earlier).iter().map(move |read| edge(*read, Dependency::Rw));
    std::iter::once(edge(earlier, Dependency::Ww)).chain(rw_edges).filter(|edge| edge.from != edge.to)
}

/// Fixes the order of two versions, as given if that is possible. An error ends the search.
pub(crate) fn guess_write_order(order: &mut DynamicOrder<'_>, earlier: u32, later: u32) -> Result<(), Decision> {
    let guess = Justification { guesses: vec![order.next_assumption_number()], ..Justification::default() };
    let Err(conflict) = order.assume(implied_edges(order, earlier, later).collect(), guess) else { return Ok(()) };

    // The guess would close a cycle, so the opposite order is forced.
    let mut justification = conflict.justification;
    justification.cite(&conflict.cycle);
    reverse_write_order(order, (earlier, later), justification)
}

/// Reverses the last guess that a cycle rests on. If there is none, the rule is broken.
pub(crate) fn backtrack(order: &mut DynamicOrder<'_>, mut refutation: Refutation) -> Result<(), Decision> {
    let Some(guess) = refutation.justification.guesses.pop() else { return Err(Decision::Broken(refutation)) };
    refutation.justification.cite(&refutation.cycle);
    let versions = order.retract(guess).ops.expect("an inferred edge names its versions");
    reverse_write_order(order, versions, refutation.justification)
}

/// Puts two versions in the other order, since `justification` rules out the given one.
fn reverse_write_order(
    order: &mut DynamicOrder<'_>,
    (mut earlier, mut later): (u32, u32),
    mut justification: Justification,
) -> Result<(), Decision> {
    while !order.budget.is_spent() {
        let Err(conflict) = order.assume(implied_edges(order, later, earlier).collect(), justification.clone()) else {
            return Ok(());
        };

        // Both orders close a cycle. Undo the latest guess that they rest on, and try to reverse that one instead.
        justification.join(&conflict.justification);
        let Some(guess) = justification.guesses.pop() else {
            return Err(Decision::Broken(Refutation { cycle: conflict.cycle, justification, count: 1 }));
        };
        justification.cite(&conflict.cycle);
        (earlier, later) = order.retract(guess).ops.expect("an inferred edge names its versions");
    }
    Err(Decision::Unknown)
}
