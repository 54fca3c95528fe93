//! The rules that forbid a transaction to miss a write of one that it has seen. They differ in what counts as seen.
//! With sessions, that includes the earlier transactions of its client.
//!
//! If a transaction reads one version of a key and has seen the writer of another one, that other one must come first (Biswas and
//! Enea 2019). The sweep adds these edges where the order disagrees with them; a cycle is a violation.

use std::collections::BTreeSet;

use super::cycles::Goal;
use super::graph::{Dependency, Edge, Link};
use super::levels::{Cycles, Rule, Timing};
use super::order::{Grounds, Order};
use super::search::{Decision, Refutation, backtrack, misplaced, settle};
use crate::ledger::transactions::NONE;

/// A read of a version that the order has already overwritten.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct StaleRead {
    key: u32,
    /// The position at which it was overwritten.
    since: u32,
    read: u32,
    version: u32,
}

/// A write that a transaction has seen and that a read of it missed.
struct Miss {
    read: StaleRead,
    write: u32,
    /// How the transaction has seen the writer.
    path: Vec<Edge>,
    grounds: Grounds,
}

/// Decides one of these rules.
pub fn decide(order: &mut Order<'_>, rule: Rule) -> Decision {
    let decision = sweep(order, rule);
    if !matches!(decision, Decision::Holds) || rule.cycles != Cycles::Single || !order.versions.is_open.contains(&true)
    {
        return decision;
    }
    order_all_writes(order, rule).err().unwrap_or(Decision::Holds)
}

/// Here a writer sees those that it overwrites, so the rule only holds once all writes have an order. Each is a guess at first.
fn order_all_writes(order: &mut Order<'_>, rule: Rule) -> Result<(), Decision> {
    loop {
        let assumptions = order.next_number();
        order.rewind(0);
        while let Some(transaction) = order.next() {
            if order.effort.is_spent() {
                return Err(Decision::Unknown);
            }
            if let Some((earlier, later)) = misplaced(order, transaction).or_else(|| unordered(order, transaction)) {
                settle(order, earlier, later)?;
                continue;
            }
            match miss(order, transaction, rule).map(|miss| put_first(order, miss)) {
                Some(Ok(())) => {}
                Some(Err(found)) => backtrack(order, found)?,
                None => order.pass(transaction),
            }
        }
        // A guess that is taken back may take edges with it that the sweep has passed.
        if order.next_number() == assumptions {
            return Ok(());
        }
    }
}

/// A version and the one by which this transaction overwrites it in the present order, if no edge says so yet.
fn unordered(order: &Order<'_>, transaction: u32) -> Option<(u32, u32)> {
    let versions = order.versions;
    versions.written_by(transaction).find_map(|later| {
        let key = versions.history.op(later).key;
        let earlier = order.current(key);
        let writer = versions.writer(earlier).filter(|_| versions.is_open[key as usize])?;
        (writer != transaction && !order.overwrites(writer, transaction)).then_some((earlier, later))
    })
}

fn sweep(order: &mut Order<'_>, rule: Rule) -> Decision {
    let (mut shortest, mut guilty): (Option<Refutation>, _) = (None, BTreeSet::new());
    order.rewind(0);
    while let Some(transaction) = order.next() {
        if order.effort.is_spent() {
            break;
        }
        match miss(order, transaction, rule).map(|miss| put_first(order, miss)) {
            Some(Ok(())) => continue,
            Some(Err(found)) => {
                guilty.insert(transaction);
                shortest = shortest.filter(|shortest| shortest.cycle.len() <= found.cycle.len()).or(Some(found));
            }
            None => {}
        }
        order.pass(transaction);
    }
    match shortest {
        Some(shortest) => Decision::Broken(Refutation { count: guilty.len() as u64, ..shortest }),
        None if order.next().is_some() => Decision::Unknown,
        None => Decision::Holds,
    }
}

/// The nearest write that a transaction misses in the present order.
fn miss(order: &mut Order<'_>, transaction: u32, Rule { cycles, timing }: Rule) -> Option<Miss> {
    let versions = order.versions;
    let stale = versions.read_by(transaction).filter_map(|(read, version)| {
        Some(StaleRead { key: versions.history.op(read).key, since: order.overwritten(version)?, read, version })
    });
    let mut stale: Vec<StaleRead> = stale.collect();
    stale.sort_unstable();
    let earliest = stale.iter().map(|read| read.since).min()?;
    // A write of `writer` that a read from `first_read` on misses.
    let missed = |order: &Order<'_>, writer: u32, first_read: u32| {
        versions.written_by(writer).find_map(|write| {
            let key = versions.history.op(write).key;
            let of_key = stale[stale.partition_point(|read| read.key < key)..].iter();
            let mut older = of_key.take_while(|read| read.key == key && read.since <= order.position(writer));
            let read = older.find(|read| read.read >= first_read && versions.writer(read.version) != Some(writer))?;
            Some((*read, write))
        })
    };
    if matches!(cycles, Cycles::Vanishing | Cycles::Fractured) {
        let mut tried = BTreeSet::new();
        let direct = versions.read_by(transaction).find_map(|(source, version)| {
            let from = versions.writer(version).filter(|writer| tried.insert(*writer))?;
            order.effort.spend(versions.history.ops_of(from).len());
            let (read, write) = missed(order, from, if cycles == Cycles::Vanishing { source } else { 0 })?;
            let ops = Some((version, source));
            let path = vec![Edge { from, to: transaction, dependency: Dependency::Wr, ops, is_inferred: false }];
            Some(Miss { read, write, path, grounds: Grounds::default() })
        });
        if direct.is_some() || timing == Timing::Free {
            return direct;
        }
    }
    let shows = |link: &Link| match link.dependency {
        Some(Dependency::Wr) => cycles != Cycles::Fractured,
        Some(Dependency::Ww) => cycles == Cycles::Single,
        Some(Dependency::Session) | None => timing == Timing::Session,
        Some(Dependency::Rw | Dependency::RealTime) => false,
    };
    let layout = order.graph.layout;
    let end = layout.commit(transaction);
    order.search(Goal { end, origin: NONE, length_max: NONE }, earliest, shows);
    let seen = Vec::from_iter(order.paths.reached.iter().filter_map(|vertex| layout.committing(*vertex)));
    order.effort.spend(seen.iter().map(|seen| versions.history.ops_of(*seen).len()).sum());
    let (writer, (read, write)) = seen.into_iter().find_map(|seen| Some((seen, missed(order, seen, 0)?)))?;
    let (path, grounds) = order.path(layout.commit(writer), end);
    Some(Miss { read, write, path, grounds })
}

/// Puts the missed write before the version that was read. If that is impossible, the rule is broken.
fn put_first(order: &mut Order<'_>, miss: Miss) -> Result<(), Refutation> {
    let Miss { read: StaleRead { key, read, version, .. }, write, path: mut cycle, mut grounds } = miss;
    let (versions, history) = (order.versions, order.versions.history);
    let (reader, writer) = (history.op(read).transaction, history.op(write).transaction);
    // Nothing comes before the initial state, or into the part of a list that was read.
    let movable = versions.writer(version).filter(|_| history.keys[key as usize].is_written);
    let (ops, is_inferred) = (Some((read, write)), movable.is_some());
    cycle.insert(0, Edge { from: reader, to: writer, dependency: Dependency::Rw, ops, is_inferred });
    let Some(to) = movable else { return Err(Refutation { cycle, grounds, count: 1 }) };
    let edge = Edge { from: writer, to, dependency: Dependency::Ww, ops: Some((write, version)), is_inferred };
    let mut cited = grounds.clone();
    cited.cite(&cycle);
    order.assume(vec![edge], cited).map_err(|conflict| {
        grounds.cite(&conflict.cycle);
        grounds.join(&conflict.grounds);
        Refutation { cycle, grounds, count: 1 }
    })
}
