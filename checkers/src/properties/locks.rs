//! Locks with leases.
//!
//! - Mutual exclusion: no two clients hold a lock at the same time, as far as they can know (`ledger/locks.rs`). Two
//!   clients that do so several times are one violation.
//! - Fencing: every grant has a token of its own, higher than all earlier ones, and nodes refuse older tokens. So a
//!   client that wakes from a pause, and wrongly believes that it still holds the lock, does no harm: Kleppmann 2016,
//!   "How to do distributed locking".

use std::collections::BTreeMap;

use crate::ledger::locks::{Clash, Hold, Misuse, StaleToken};
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, Property};
use crate::tally::{Tally, ViolationKind};

/// Checks mutual exclusion.
struct MutualExclusion;

/// Checks fencing.
struct Fencing;

/// A checker of mutual exclusion.
pub(crate) fn mutual_exclusion() -> Box<dyn Property> {
    Box::new(MutualExclusion)
}

/// A checker of fencing.
pub(crate) fn fencing() -> Box<dyn Property> {
    Box::new(Fencing)
}

impl Property for MutualExclusion {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let mut tally = Tally::new();
        for (key, lock) in &end.ledger.locks.locks {
            let mut clashes_by_clients: BTreeMap<[u32; 2], Vec<Clash>> = BTreeMap::new();
            for clash in lock.clashes() {
                let first = clash.first.client;
                let second = clash.second.client;
                clashes_by_clients.entry([first.min(second), first.max(second)]).or_default().push(clash);
            }
            for clashes in clashes_by_clients.values() {
                tally.add(None, ViolationKind::Independent, clashes[0].second.line, || {
                    held_twice_proof(key, &clashes[0], clashes.len())
                });
            }
        }
        Finding::of_safety(tally, end.ledger.locks.contested)
    }
}

impl Property for Fencing {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let mut tally = Tally::new();
        for (key, lock) in &end.ledger.locks.locks {
            for unfenced in &lock.unfenced {
                tally.add(None, ViolationKind::Independent, unfenced.line, || stale_token_proof(key, unfenced, end));
            }
        }
        Finding::of_safety(tally, end.ledger.locks.fenced)
    }
}

/// Explains that two clients held a lock together. `count` is how often these two did.
fn held_twice_proof(key: &str, Clash { first, second }: &Clash, count: usize) -> Proof {
    let times = if count == 1 { String::new() } else { format!(" ({count} times)") };
    let sentence = format!("clients {} and {} held lock {key} at the same time{times}", first.client, second.client);

    let until = |hold: &Hold| match hold.until_ns {
        u64::MAX => "it holds the lock from here on".to_owned(),
        until_ns => format!("it holds the lock until {} ms", until_ns / 1_000_000),
    };
    let facts_of = |hold: &Hold| match hold.renewed {
        Some(line) => vec![(hold.line, "it holds the lock from here on".to_owned()), (line, until(hold))],
        None => vec![(hold.line, until(hold))],
    };
    let mut facts = [facts_of(first), facts_of(second)].concat();
    facts.sort();
    let cited_ops = facts.into_iter().map(|(line, fact)| CitedOp::find(OpRef::Line(line), fact)).collect();

    let mut nodes = vec![second.node, first.node];
    nodes.dedup();
    Proof { sentence, cited_ops, nodes, messages: Vec::new(), shape: "held-twice", consequence_of: None }
}

/// Explains a token that was granted or accepted although it is not the newest.
fn stale_token_proof(key: &str, stale: &StaleToken, end: &HistoryEnd<'_>) -> Proof {
    let StaleToken { line, node, token, newer: (newer, newer_line), misuse } = *stale;
    let name = end.name(node);
    let (sentence, shape, facts) = match misuse {
        Misuse::NotHigher => (
            format!("{name} granted lock {key} with token {token} after token {newer}"),
            "token-not-higher",
            ["the next token must be higher".to_owned(), format!("{token} is not")],
        ),
        Misuse::Shared => (
            format!("{name} granted lock {key} with token {token}, which another request got too"),
            "token-shared",
            ["no other grant may have this token".to_owned(), "this one has".to_owned()],
        ),
        Misuse::Accepted => (
            format!("{name} accepted token {token} for lock {key}, though token {newer} is newer"),
            "old-token",
            ["older tokens must be refused from here on".to_owned(), format!("{token} is older")],
        ),
    };
    let lines = [newer_line, line].into_iter().zip(facts);
    let cited_ops = lines.map(|(line, fact)| CitedOp::find(OpRef::Line(line), fact)).collect();
    Proof { sentence, cited_ops, nodes: vec![node], messages: Vec::new(), shape, consequence_of: None }
}
