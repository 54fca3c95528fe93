//! The search for an order of the writes that no read shows: blind writes to registers, and appends that nobody read.
//!
//! The problem is NP-complete (Papadimitriou 1979), but the order in which transactions ended is nearly right. So the search sweeps
//! through that order, and repairs it where a version is overwritten before all its readers have read it. If one order of two
//! writes closes a cycle, the other one is forced; otherwise it is a guess. If both close a cycle, the search reverses the last
//! guess that they rest on and keeps all others (dynamic backtracking, Ginsberg 1993).

use super::graph::{Dependency, Edge};
use super::order::{Grounds, Order};

/// Whether a rule holds.
#[derive(Debug)]
pub enum Decision {
    /// There is an order of all writes without a forbidden cycle.
    Holds,
    /// There is none.
    Broken(Refutation),
    /// The effort was not enough.
    Unknown,
}

/// The proof that a rule is broken.
#[derive(Debug)]
pub struct Refutation {
    /// A forbidden cycle.
    pub cycle: Vec<Edge>,
    /// What its inferred edges rest on. Without guesses, every order of the writes has this cycle or one of the evidence.
    pub grounds: Grounds,
    /// How many such violations there are, at least.
    pub count: u64,
}

/// Looks for an order of the versions in which the graph has no cycle.
pub fn search(order: &mut Order<'_>) -> Decision {
    order.rewind(0);
    while let Some(transaction) = order.next() {
        if order.effort.is_spent() {
            return Decision::Unknown;
        }
        match misplaced(order, transaction) {
            None => order.pass(transaction),
            Some((earlier, later)) => {
                if let Err(end) = settle(order, earlier, later) {
                    return end;
                }
            }
        }
    }
    Decision::Holds
}

/// A version and the one by which this transaction overwrites it, if the order breaks an edge that follows from that.
pub fn misplaced(order: &mut Order<'_>, transaction: u32) -> Option<(u32, u32)> {
    let versions = order.versions;
    versions.written_by(transaction).find_map(|later| {
        let key = versions.history.op(later).key;
        let earlier = order.current(key);
        // The graph has the edges of the initial state.
        versions.writer(earlier).filter(|writer| *writer != transaction && versions.is_open[key as usize])?;
        order.effort.spend(1 + order.graph.readers.get(earlier).len());
        consequences(order, earlier, later).any(|edge| !order.keeps(&edge)).then_some((earlier, later))
    })
}

/// The edges that follow if one version comes before another one, beginning with ww.
pub fn consequences<'a>(order: &Order<'a>, earlier: u32, later: u32) -> impl Iterator<Item = Edge> + use<'a> {
    let history = order.versions.history;
    let edge = move |op: u32, dependency| {
        let (from, to) = (history.op(op).transaction, history.op(later).transaction);
        Edge { from, to, dependency, ops: Some((op, later)), is_inferred: true }
    };
    let missed = order.graph.readers.get(earlier).iter().map(move |read| edge(*read, Dependency::Rw));
    std::iter::once(edge(earlier, Dependency::Ww)).chain(missed).filter(|edge| edge.from != edge.to)
}

/// Fixes the order of two versions, as given if that is possible. An error ends the search.
pub fn settle(order: &mut Order<'_>, earlier: u32, later: u32) -> Result<(), Decision> {
    let guess = Grounds { guesses: vec![order.next_number()], ..Grounds::default() };
    let Err(conflict) = order.assume(consequences(order, earlier, later).collect(), guess) else { return Ok(()) };
    let mut grounds = conflict.grounds;
    grounds.cite(&conflict.cycle);
    reverse(order, (earlier, later), grounds)
}

/// Reverses the last guess that a cycle rests on. If there is none, the rule is broken.
pub fn backtrack(order: &mut Order<'_>, mut found: Refutation) -> Result<(), Decision> {
    let Some(guess) = found.grounds.guesses.pop() else { return Err(Decision::Broken(found)) };
    found.grounds.cite(&found.cycle);
    let versions = order.retract(guess).ops.expect("an inferred edge names its versions");
    reverse(order, versions, found.grounds)
}

/// Puts two versions in the other order, since these grounds rule out the given one.
fn reverse(order: &mut Order<'_>, (mut earlier, mut later): (u32, u32), mut grounds: Grounds) -> Result<(), Decision> {
    while !order.effort.is_spent() {
        let Err(conflict) = order.assume(consequences(order, later, earlier).collect(), grounds.clone()) else {
            return Ok(());
        };
        grounds.join(&conflict.grounds);
        let Some(guess) = grounds.guesses.pop() else {
            return Err(Decision::Broken(Refutation { cycle: conflict.cycle, grounds, count: 1 }));
        };
        grounds.cite(&conflict.cycle);
        (earlier, later) = order.retract(guess).ops.expect("an inferred edge names its versions");
    }
    Err(Decision::Unknown)
}
