//! Watches deliver the changes of a store in one total order, without gaps (etcd's API guarantees: ordered, unique, reliable,
//! resumable).
//!
//! - Order: each revision that a watcher gets is higher than the one before, and not below the one that it asked for.
//! - Completeness: a watcher skips no change that was acknowledged, or that any watcher got. In the end, watchers on correct nodes
//!   have all of them. A watcher that is told "compacted" goes on from a later revision, which is no gap.

use std::collections::BTreeSet;

use crate::ledger::changes::{Change, Sighting};
use crate::ledger::watches::{Batch, Watcher};
use crate::proof::{OpRef, Point, Proof};
use crate::property::{Ending, Finding, Property};
use crate::tally::{Rank, Tally};
use crate::unknown::Unknown;

struct Order;

struct Complete;

/// A checker of `watch-order`.
pub fn order() -> Box<dyn Property> {
    Box::new(Order)
}

/// A checker of `watch-complete`.
pub fn complete() -> Box<dyn Property> {
    Box::new(Complete)
}

impl Property for Order {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let (mut tally, mut watchers) = (Tally::new(), BTreeSet::new());
        for batch in &end.ledger.watches.batches {
            let revisions = || batch.changes.iter().map(|change| change.revision);
            let befores = std::iter::once(None).chain(revisions().map(Some));
            let is_low = |(before, revision): &(Option<u64>, u64)| *revision < batch.from || Some(*revision) <= *before;
            if let Some((before, revision)) = befores.zip(revisions()).find(is_low) {
                // A stream that went back in time sends many old changes.
                let rank = if watchers.insert(batch.watcher) { Rank::First } else { Rank::Consequence };
                tally.add(None, rank, batch.line, || went_back(batch, before, revision, end));
            }
        }
        Finding::of_safety(tally, delivered(end)).or_unknown(unreadable(end).map(Unknown::checker_error))
    }
}

impl Property for Complete {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let (watches, mut tally, mut gaps) = (&end.ledger.watches, Tally::new(), BTreeSet::new());
        for batch in &watches.batches {
            let place = |change: &Change| (change.revision, change.effect.0);
            let got: BTreeSet<_> = batch.changes.iter().map(place).collect();
            let last = got.last().map_or(0, |(revision, _)| *revision);
            let due = watches.changes.since(batch.from).take_while(|(change, _)| change.revision <= last);
            let mut missing = due.filter(|(change, _)| !got.contains(&place(change)));
            if let Some(first) = missing.next() {
                // Many watchers miss the same change.
                let rank = if gaps.insert(first.0.revision) { Rank::First } else { Rank::Consequence };
                tally.add(None, rank, batch.line, || skipped(batch, first, missing.count(), end));
            }
        }
        let mut unknown = unreadable(end).or_else(|| behind(end));
        for (number, watcher) in &watches.watchers {
            let Some(owed) = overdue(watcher, end) else { continue };
            // On a busy machine, a stream that stays empty proves neither a violation nor that the property held.
            if let Some(excuse) = end.excuse() {
                let (name, revision) = (end.name(watcher.node), owed.0.revision);
                unknown.get_or_insert(format!("watcher {number} on {name} lacks revision {revision}, but {excuse}"));
            } else {
                tally.add(None, Rank::First, watcher.replied.index, || stuck(*number, watcher, owed, end));
            }
        }
        Finding::of_safety(tally, delivered(end)).or_unknown(unknown)
    }
}

/// Why nothing can be said of watches, if a reply has the wrong form.
pub(super) fn unreadable(end: &Ending<'_>) -> Option<String> {
    end.ledger
        .watches
        .unreadable
        .map(|line| format!("the reply with index {line} does not have the form of its request"))
}

/// The number of changes that watchers got.
pub(super) fn delivered(end: &Ending<'_>) -> u64 {
    end.ledger.watches.batches.iter().map(|batch| batch.changes.len() as u64).sum()
}

/// The reply that proves a change, as a step.
pub(super) fn shown(change: &Change, sighting: &Sighting, end: &Ending<'_>) -> Point {
    let fact = format!("revision {} is {}", change.revision, end.ledger.watches.text(change.effect));
    Point::find(OpRef::Line(sighting.acknowledged.unwrap_or(sighting.at.index)), fact)
}

/// A change for which a watcher on a correct node has waited in vain, for half of the time to settle and after the heal.
fn overdue<'a>(watcher: &Watcher, end: &Ending<'a>) -> Option<(&'a Change, &'a Sighting)> {
    let (healed, next) = (end.ledger.service.last_heal()?, watcher.next.filter(|_| !end.ledger.faulty(watcher.node))?);
    let latest_ns = watcher.replied.time.checked_sub(end.settle_us?.saturating_mul(500))?;
    let since_ns = healed.time.max(watcher.quiet_ns);
    end.ledger.watches.changes.since(next).find(|(_, sighting)| sighting.at.time.max(since_ns) < latest_ns)
}

/// A correct node whose watchers have not shown that it has all changes from before the heal.
fn behind(end: &Ending<'_>) -> Option<String> {
    let (watches, healed) = (&end.ledger.watches, end.ledger.service.healed?);
    let (last, _) = watches.changes.known.iter().rfind(|(_, sighting)| sighting.at.index < healed.index)?;
    let complete = watches.positions.iter().filter(|(line, _, next)| *line > healed.index && *next > last.revision);
    let served: BTreeSet<_> = complete.map(|(_, node, _)| *node).collect();
    let node = end.correct().into_iter().find(|node| !served.contains(node))?;
    let (name, revision) = (end.name(node), last.revision);
    let why = end.excuse().map_or(" (--settle gives it more time)".to_owned(), |excuse| format!(", but {excuse}"));
    Some(format!("no watcher on {name} reached revision {revision} after the heal{why}"))
}

fn went_back(batch: &Batch, before: Option<u64>, revision: u64, end: &Ending<'_>) -> Proof {
    let got = format!("watcher {} got revision {revision} from {}", batch.watcher, end.name(batch.node));
    let (sentence, shape) = match before {
        Some(before) if before == revision => (format!("{got} twice"), "repeated"),
        Some(before) if before > revision => (format!("{got} after revision {before}"), "back-in-time"),
        _ => (format!("{got}, though the next one had to be at least {}", batch.from), "back-in-time"),
    };
    let points = vec![position(batch), Point::find(OpRef::Line(batch.line), format!("revision {revision} is too old"))];
    Proof { sentence, points, nodes: vec![batch.node], messages: Vec::new(), shape, consequence_of: None }
}

fn skipped(batch: &Batch, (change, sighting): (&Change, &Sighting), more: usize, end: &Ending<'_>) -> Proof {
    let (name, revision) = (end.name(batch.node), change.revision);
    let more = if more == 0 { String::new() } else { format!(" and {more} more") };
    let what = end.ledger.watches.text(change.effect);
    let sentence = format!("watcher {} on {name} skipped revision {revision} ({what}){more}", batch.watcher);
    let gap = Point::find(OpRef::Line(batch.line), format!("revision {revision} is missing"));
    let points = vec![shown(change, sighting, end), position(batch), gap];
    Proof { sentence, points, nodes: vec![batch.node], messages: Vec::new(), shape: "gap", consequence_of: None }
}

fn stuck(number: u64, watcher: &Watcher, (change, sighting): (&Change, &Sighting), end: &Ending<'_>) -> Proof {
    let (name, what) = (end.name(watcher.node), end.ledger.watches.text(change.effect));
    let sentence = format!("watcher {number} on {name} never got revision {} ({what})", change.revision);
    let quiet_s = watcher.replied.time.saturating_sub(watcher.quiet_ns) as f64 / 1e9;
    let points = vec![
        shown(change, sighting, end),
        Point::find(
            OpRef::Line(watcher.replied.index),
            format!("its stream has been open and empty for {quiet_s:.1} s"),
        ),
        end.last_point("no more changes will come".to_owned()),
    ];
    Proof { sentence, points, nodes: vec![watcher.node], messages: Vec::new(), shape: "stuck", consequence_of: None }
}

fn position(batch: &Batch) -> Point {
    Point::find(OpRef::Line(batch.previous), format!("it needs every revision from {} on, and no other", batch.from))
}
