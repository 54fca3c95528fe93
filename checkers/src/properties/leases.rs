//! Lease kept: a holder keeps its lock for its lease, whether or not another client takes it.
//!
//! The lease runs from the invocation of the last acknowledged acquire or renewal, so it can't have ended at the nodes
//! before it ends for the checker. That needs clocks which keep their pace: Gray and Cheriton 1989.

use std::collections::BTreeMap;

use crate::ledger::faults::Moment;
use crate::ledger::locks::Loss;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, Note, Property};
use crate::tally::{Tally, ViolationKind};

struct LeaseKept;

/// A checker of `lease-kept`.
pub(crate) fn lease_kept() -> Box<dyn Property> {
    Box::new(LeaseKept)
}

impl Property for LeaseKept {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        // Each grant counts as lost only once, however many replies show it.
        let mut losses = BTreeMap::new();
        for (key, lock) in &end.ledger.locks.locks {
            let mut lock_losses = lock.losses();
            lock_losses.sort_by_key(|loss| loss.at.index);
            for loss in lock_losses {
                losses.entry(loss.hold.line).or_insert((key, loss));
            }
        }

        // A loss after a clock fault is only reported if there is no other.
        let clock_fault = first_clock_fault(end);
        let is_excused =
            |(_, loss): &(&String, Loss)| clock_fault.as_ref().is_some_and(|(at, _)| at.index < loss.at.index);
        let (excused, proven): (Vec<_>, Vec<_>) = losses.into_values().partition(is_excused);
        let are_all_excused = proven.is_empty() && !excused.is_empty();
        let note = if are_all_excused { clock_fault.map(|(_, why)| Note::NotInForce(why)) } else { None };

        let mut tally = Tally::new();
        for (key, loss) in if proven.is_empty() { excused } else { proven } {
            tally.add(None, ViolationKind::Independent, loss.at.index, || lost_lease_proof(key, &loss, end));
        }

        // The property is tested whenever a holder presents its token, or another client asks for a held lock.
        Finding { note, ..Finding::of_safety(tally, end.ledger.locks.presented + end.ledger.locks.contested) }
    }
}

/// The moment of the first clock fault that the system does not claim to survive, and a phrase that names it.
fn first_clock_fault(end: &HistoryEnd<'_>) -> Option<(Moment, String)> {
    let is_claimed = |fault_kind: &String| {
        end.ledger.guarantees.as_ref().is_some_and(|guarantees| guarantees.survives.contains(fault_kind))
    };
    let unclaimed = end.ledger.faults.clock_faults.iter().filter(|(fault_kind, _)| !is_claimed(fault_kind));
    let faults = unclaimed.flat_map(|(fault_kind, faults)| faults.iter().map(move |(id, at)| (fault_kind, id, at)));
    let (fault_kind, id, at) = faults.min_by_key(|(.., at)| at.index)?;
    Some((*at, format!("after {fault_kind} #{id}, which the system does not claim to survive")))
}

/// Explains that a holder lost its lock early: a node refused its token, or granted the lock to another client.
fn lost_lease_proof(key: &str, Loss { hold, at, node, is_refusal }: &Loss, end: &HistoryEnd<'_>) -> Proof {
    let client = hold.client;
    let name = end.name(*node);
    let (lease_line, until_ns) = hold.lease;
    let how_early = match until_ns {
        u64::MAX => "though it was not released".to_owned(),
        _ => format!("{} ms before the lease ended", until_ns.saturating_sub(at.time).div_ceil(1_000_000)),
    };
    let (sentence, shape, fact) = match is_refusal {
        true => (
            format!("{name} refused client {client}'s token for lock {key}, {how_early}"),
            "revoked",
            "the lock is gone",
        ),
        false => {
            (format!("{name} gave away client {client}'s lock {key}, {how_early}"), "given-away", "it was still held")
        }
    };

    let lease = match until_ns {
        u64::MAX => "it holds the lock from here on".to_owned(),
        _ => format!("its lease lasts until {} ms", until_ns / 1_000_000),
    };
    let mut facts = vec![(lease_line, lease), (at.index, fact.to_owned())];
    if lease_line != hold.line {
        facts.push((hold.line, "it holds the lock from here on".to_owned()));
    }
    facts.sort();
    let cited_ops = facts.into_iter().map(|(line, fact)| CitedOp::find(OpRef::Line(line), fact)).collect();

    let mut nodes = vec![*node, hold.node];
    nodes.dedup();
    Proof { sentence, cited_ops, nodes, messages: Vec::new(), shape, consequence_of: None }
}
