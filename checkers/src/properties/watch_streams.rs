//! Watches deliver the changes of a store in one total order, without gaps (etcd's API guarantees: ordered, unique,
//! reliable, resumable).
//!
//! - Order: each revision that a watcher gets is higher than the one before, and not below the one that it asked for.
//! - Completeness: a watcher skips no change that was acknowledged, or that any watcher got. In the end, watchers on
//!   correct nodes have all of them. A watcher that is told "compacted" goes on from a later revision, which is no gap.
//!
//! Both are checked at the end, from the ledger. A [`Batch`] is one reply to a watcher, which wanted the changes from
//! revision `from` on.

use std::collections::BTreeSet;

use crate::ledger::changes::{Change, Observation};
use crate::ledger::messages::Id;
use crate::ledger::watches::{Batch, Watcher};
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, Property};
use crate::tally::{Tally, ViolationKind};
use crate::unknown::Unknown;

struct WatchOrder;

struct WatchComplete;

/// A checker of `watch-order`.
pub(crate) fn order() -> Box<dyn Property> {
    Box::new(WatchOrder)
}

/// A checker of `watch-complete`.
pub(crate) fn complete() -> Box<dyn Property> {
    Box::new(WatchComplete)
}

impl Property for WatchOrder {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let mut tally = Tally::new();
        let mut reported_watchers = BTreeSet::new();
        for batch in &end.ledger.watches.batches {
            if let Some((before, revision)) = first_out_of_order(batch) {
                // Only a watcher's first mistake is new, since a stream that went back in time sends many old changes.
                let rank = if reported_watchers.insert(batch.watcher) {
                    ViolationKind::Independent
                } else {
                    ViolationKind::Consequence
                };
                tally.add(None, rank, batch.line, || out_of_order_proof(batch, before, revision, end));
            }
        }
        Finding::of_safety(tally, count_delivered(end)).unknown_if_held(unreadable(end).map(Unknown::checker_error))
    }
}

impl Property for WatchComplete {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let watches = &end.ledger.watches;
        let mut tally = Tally::new();
        let mut reported_revisions = BTreeSet::new();

        for batch in &watches.batches {
            // A batch must have every known change up to its last revision.
            let got: BTreeSet<_> = batch.changes.iter().map(revision_and_key).collect();
            let last = got.last().map_or(0, |(revision, _)| *revision);
            let due = watches.changes.since(batch.from).take_while(|(change, _)| change.revision <= last);
            let mut missing = due.filter(|(change, _)| !got.contains(&revision_and_key(change)));
            if let Some(first) = missing.next() {
                // Many watchers may miss the same change; only the first is a new violation.
                let rank = if reported_revisions.insert(first.0.revision) {
                    ViolationKind::Independent
                } else {
                    ViolationKind::Consequence
                };
                tally.add(None, rank, batch.line, || skip_proof(batch, first, missing.count(), end));
            }
        }

        // A stream must also not stop short of the last change.
        let mut unknown = unreadable(end).or_else(|| node_without_caught_up_watcher(end));
        for (number, watcher) in &watches.watchers {
            let Some(owed) = overdue_change(watcher, end) else { continue };
            // On a busy machine, a stream that stays empty proves neither a violation nor that the property held.
            if let Some(excuse) = end.excuse() {
                let name = end.name(watcher.node);
                let revision = owed.0.revision;
                unknown.get_or_insert(format!("watcher {number} on {name} lacks revision {revision}, but {excuse}"));
            } else {
                tally.add(None, ViolationKind::Independent, watcher.replied.index, || {
                    stuck_proof(*number, watcher, owed, end)
                });
            }
        }
        Finding::of_safety(tally, count_delivered(end)).unknown_if_held(unknown)
    }
}

/// Finds the first revision of a batch that is too low. Returns the revision before it, if any, and that revision.
fn first_out_of_order(batch: &Batch) -> Option<(Option<u64>, u64)> {
    let mut previous = None;
    for change in &batch.changes {
        if change.revision < batch.from || previous.is_some_and(|previous| change.revision <= previous) {
            return Some((previous, change.revision));
        }
        previous = Some(change.revision);
    }
    None
}

/// Identifies a change without its value, which `watch-consistent` checks.
fn revision_and_key(change: &Change) -> (u64, Id) {
    let (key, _) = change.effect;
    (change.revision, key)
}

/// Why nothing can be said of watches, if a reply has the wrong form.
pub(super) fn unreadable(end: &HistoryEnd<'_>) -> Option<String> {
    end.ledger
        .watches
        .unreadable
        .map(|line| format!("the reply with index {line} does not have the form of its request"))
}

/// The number of changes that watchers got.
pub(super) fn count_delivered(end: &HistoryEnd<'_>) -> u64 {
    end.ledger.watches.batches.iter().map(|batch| batch.changes.len() as u64).sum()
}

/// The reply that proves a change, as an op of a witness.
pub(super) fn cite_change(change: &Change, observation: &Observation, end: &HistoryEnd<'_>) -> CitedOp {
    let fact = format!("revision {} is {}", change.revision, end.ledger.watches.text(change.effect));
    CitedOp::find(OpRef::Line(observation.acknowledged.unwrap_or(observation.at.index)), fact)
}

/// A change for which a watcher on a correct node has waited in vain, for half of the time to settle and after the
/// heal.
fn overdue_change<'a>(watcher: &Watcher, end: &HistoryEnd<'a>) -> Option<(&'a Change, &'a Observation)> {
    if end.ledger.faulty(watcher.node) {
        return None;
    }
    let healed = end.ledger.service.last_heal()?;
    let wanted_revision = watcher.next?;

    // The wait begins once the faults are healed, the stream is open and empty (since `quiet_ns`), and the change is
    // known. It lasts until the watcher's latest reply. The factor 500 converts us to ns and halves the result.
    let half_settle_ns = end.settle_us?.saturating_mul(500);
    let latest_start_ns = watcher.replied.time.checked_sub(half_settle_ns)?;
    let ready_ns = healed.time.max(watcher.quiet_ns);
    end.ledger
        .watches
        .changes
        .since(wanted_revision)
        .find(|(_, observation)| observation.at.time.max(ready_ns) < latest_start_ns)
}

/// A correct node whose watchers have not shown that it has all changes from before the heal.
fn node_without_caught_up_watcher(end: &HistoryEnd<'_>) -> Option<String> {
    let watches = &end.ledger.watches;
    let healed = end.ledger.service.healed?;
    let (last_change, _) =
        watches.changes.known.iter().rfind(|(_, observation)| observation.at.index < healed.index)?;

    // `positions` has the line and node of each reply to a watcher, and the revision that the watcher wants next.
    let caught_up =
        watches.positions.iter().filter(|(line, _, next)| *line > healed.index && *next > last_change.revision);
    let served: BTreeSet<_> = caught_up.map(|(_, node, _)| *node).collect();
    let node = end.correct().into_iter().find(|node| !served.contains(node))?;

    let name = end.name(node);
    let revision = last_change.revision;
    let why = end.excuse().map_or(" (--settle gives it more time)".to_owned(), |excuse| format!(", but {excuse}"));
    Some(format!("no watcher on {name} reached revision {revision} after the heal{why}"))
}

/// Explains that a watcher got `revision` though it was too low; `before` precedes it in the batch.
fn out_of_order_proof(batch: &Batch, before: Option<u64>, revision: u64, end: &HistoryEnd<'_>) -> Proof {
    let got = format!("watcher {} got revision {revision} from {}", batch.watcher, end.name(batch.node));
    let (sentence, shape) = match before {
        Some(before) if before == revision => (format!("{got} twice"), "repeated"),
        Some(before) if before > revision => (format!("{got} after revision {before}"), "back-in-time"),
        _ => (format!("{got}, though the next one had to be at least {}", batch.from), "back-in-time"),
    };
    let cited_ops = vec![
        cite_start_of_batch(batch),
        CitedOp::find(OpRef::Line(batch.line), format!("revision {revision} is too old")),
    ];
    Proof { sentence, cited_ops, nodes: vec![batch.node], messages: Vec::new(), shape, consequence_of: None }
}

/// Explains that a batch skipped a change, and `more` after it.
fn skip_proof(
    batch: &Batch,
    (change, observation): (&Change, &Observation),
    more: usize,
    end: &HistoryEnd<'_>,
) -> Proof {
    let name = end.name(batch.node);
    let revision = change.revision;
    let more = if more == 0 { String::new() } else { format!(" and {more} more") };
    let what = end.ledger.watches.text(change.effect);
    let sentence = format!("watcher {} on {name} skipped revision {revision} ({what}){more}", batch.watcher);

    let skipping_reply = CitedOp::find(OpRef::Line(batch.line), format!("revision {revision} is missing"));
    let cited_ops = vec![cite_change(change, observation, end), cite_start_of_batch(batch), skipping_reply];
    Proof { sentence, cited_ops, nodes: vec![batch.node], messages: Vec::new(), shape: "gap", consequence_of: None }
}

/// Explains that a watcher's stream stayed empty, though a change was overdue.
fn stuck_proof(
    number: u64,
    watcher: &Watcher,
    (change, observation): (&Change, &Observation),
    end: &HistoryEnd<'_>,
) -> Proof {
    let name = end.name(watcher.node);
    let what = end.ledger.watches.text(change.effect);
    let sentence = format!("watcher {number} on {name} never got revision {} ({what})", change.revision);

    let quiet_s = watcher.replied.time.saturating_sub(watcher.quiet_ns) as f64 / 1e9;
    let cited_ops = vec![
        cite_change(change, observation, end),
        CitedOp::find(
            OpRef::Line(watcher.replied.index),
            format!("its stream has been open and empty for {quiet_s:.1} s"),
        ),
        end.cite_end("no more changes will come".to_owned()),
    ];
    Proof { sentence, cited_ops, nodes: vec![watcher.node], messages: Vec::new(), shape: "stuck", consequence_of: None }
}

/// The line that shows which revision a batch had to start from: the watch request, or the previous batch.
fn cite_start_of_batch(batch: &Batch) -> CitedOp {
    CitedOp::find(OpRef::Line(batch.previous), format!("it needs every revision from {} on, and no other", batch.from))
}
