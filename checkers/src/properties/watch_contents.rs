//! Acknowledgements, watches and listings describe one history of a store.
//!
//! - Each change was requested, not refused, and has one revision.
//! - One revision of a key has one change.
//! - A revision is higher than all that were acknowledged before its request; that of a listing is at least as high.
//! - A listing has the latest known change of each key, unless a request with an unknown outcome explains the difference.

use std::collections::{BTreeMap, BTreeSet};

use super::watch_streams::{delivered, shown, unreadable};
use crate::ledger::changes::{Change, Effect, LowRevision, Sighting};
use crate::ledger::messages::Id;
use crate::ledger::watches::Listing;
use crate::op::Node;
use crate::proof::{OpRef, Point, Proof};
use crate::property::{Ending, Finding, Property};
use crate::tally::{Rank, Tally};
use crate::unknown::Unknown;

/// A change, and the reply that first showed it.
type Known<'a> = (&'a Change, &'a Sighting);

struct Consistent;

/// A checker of `watch-consistent`.
pub fn consistent() -> Box<dyn Property> {
    Box::new(Consistent)
}

impl Property for Consistent {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let (watches, mut tally) = (&end.ledger.watches, Tally::new());
        let mut by_key: BTreeMap<Id, Vec<Known<'_>>> = BTreeMap::new();
        watches.changes.known.iter().for_each(|known| by_key.entry(known.0.effect.0).or_default().push(known));
        for same in by_key.values().flat_map(|of| of.chunk_by(|one, other| one.0.revision == other.0.revision)) {
            if let [one, other, ..] = *same {
                let (first, second) = if one.1.at.index <= other.1.at.index { (one, other) } else { (other, one) };
                tally.add(None, Rank::First, second.1.at.index, || conflict(first, second, end));
            }
        }
        for low in &watches.changes.low {
            tally.add(None, Rank::First, low.line, || fell(low, end));
        }
        let unseen = match_requests(&mut tally, end);
        for listing in &watches.listings {
            let keys: BTreeSet<&Id> = by_key.keys().chain(listing.entries.keys()).collect();
            let wrong = keys.into_iter().find_map(|key| {
                let changes = by_key.get(key).map_or(&[][..], Vec::as_slice);
                let before = &changes[..changes.partition_point(|(change, _)| change.revision <= listing.revision)];
                let (listed, latest) = ((*key, listing.entries.get(key).copied()), before.last().copied());
                let rivals =
                    before.iter().rev().take_while(|(of, _)| Some(of.revision) == latest.map(|at| at.0.revision));
                let fits = rivals.map(|(change, _)| change.effect).any(|effect| effect == listed)
                    || latest.is_none() && listed.1.is_none()
                    || unseen.get(&listed).is_some_and(|asked| *asked < listing.line);
                (!fits).then_some((listed, latest))
            });
            if let Some((listed, latest)) = wrong {
                tally.add(None, Rank::First, listing.line, || mislisted(listing, listed, latest, end));
            }
        }
        let exercised = delivered(end) + watches.listings.len() as u64;
        Finding::of_safety(tally, exercised).or_unknown(unreadable(end).map(Unknown::checker_error))
    }
}

/// Finds a request with an unknown outcome for each change that was not acknowledged. Returns the effects of which such a request is
/// left over, with the line of the earliest one.
fn match_requests(tally: &mut Tally<Proof>, end: &Ending<'_>) -> BTreeMap<Effect, u64> {
    let changes = &end.ledger.watches.changes;
    let mut left: BTreeMap<Effect, Vec<u64>> =
        changes.attempts.iter().map(|(effect, attempts)| (*effect, attempts.undecided.clone())).collect();
    let mut unacknowledged: Vec<Known<'_>> = changes.known.iter().filter(|(_, of)| of.acknowledged.is_none()).collect();
    unacknowledged.sort_by_key(|(_, sighting)| sighting.at.index);
    for known in unacknowledged {
        let (asked, line) = (left.entry(known.0.effect).or_default(), known.1.at.index);
        // The latest request that fits leaves the most for listings to explain.
        match asked.partition_point(|asked| *asked < line).checked_sub(1) {
            Some(at) => drop(asked.remove(at)),
            None => tally.add(None, Rank::First, line, || unrequested(known, end)),
        }
    }
    left.into_iter().filter_map(|(effect, asked)| Some((effect, *asked.first()?))).collect()
}

fn unrequested((change, sighting): Known<'_>, end: &Ending<'_>) -> Proof {
    let watches = &end.ledger.watches;
    let (name, what) = (end.name(sighting.node), watches.text(change.effect));
    let got = format!("a watcher on {name} got revision {} ({what})", change.revision);
    let is_same = |(other, _): &Known<'_>| other.effect == change.effect && other != &change;
    // Only a put has a value of its own that tells which request is meant.
    let is_put = change.effect.1.is_some();
    let twin = watches.changes.known.iter().find(is_same).filter(|_| is_put);
    let refused = watches.changes.attempts.get(&change.effect).and_then(|of| of.refused).filter(|_| is_put);
    let (why, cause, shape) = match (refused, twin) {
        (Some(line), _) => {
            let refusal = Point::find(OpRef::Line(line), "a refused change must not take effect");
            ("that request was refused".to_owned(), Some(refusal), "refused")
        }
        (None, Some((other, of))) => {
            (format!("that request has revision {}", other.revision), Some(shown(other, of, end)), "applied-twice")
        }
        (None, None) => ("no request can have caused it".to_owned(), None, "invented"),
    };
    let points = cause.into_iter().chain([shown(change, sighting, end)]).collect();
    proof(format!("{got}, though {why}"), points, sighting.node, shape)
}

fn conflict(first: Known<'_>, second: Known<'_>, end: &Ending<'_>) -> Proof {
    let said = |(change, of): Known<'_>| format!("{} on {}", end.ledger.watches.text(change.effect), end.name(of.node));
    let sentence = format!("revision {} is {}, but {}", first.0.revision, said(first), said(second));
    let points = vec![shown(first.0, first.1, end), shown(second.0, second.1, end)];
    proof(sentence, points, second.1.node, "two-changes")
}

fn fell(low: &LowRevision, end: &Ending<'_>) -> Proof {
    let LowRevision { line, node, revision, earlier: (earlier, acknowledged) } = *low;
    let name = end.name(node);
    let sentence =
        format!("{name} replied with revision {revision}, though {earlier} was acknowledged before the request");
    let points = vec![
        Point::find(OpRef::Line(acknowledged), format!("the store has reached revision {earlier}")),
        Point::find(OpRef::Line(line), format!("revision {revision} is too low")),
    ];
    proof(sentence, points, node, "revision-fell")
}

fn mislisted(listing: &Listing, listed: Effect, latest: Option<Known<'_>>, end: &Ending<'_>) -> Proof {
    let watches = &end.ledger.watches;
    let what = match listed {
        (key, None) => format!("no key {}", watches.values.text(key)),
        _ => watches.text(listed),
    };
    let why = latest.map_or("no request can have caused that".to_owned(), |(change, _)| {
        format!("its last change was revision {} ({})", change.revision, watches.text(change.effect))
    });
    let sentence = format!("{} listed {what} at revision {}, though {why}", end.name(listing.node), listing.revision);
    let cause = latest.map(|(change, sighting)| shown(change, sighting, end));
    let points = cause.into_iter().chain([Point::find(OpRef::Line(listing.line), format!("it has {what}"))]).collect();
    proof(sentence, points, listing.node, "wrong-listing")
}

fn proof(sentence: String, points: Vec<Point>, node: Node, shape: &'static str) -> Proof {
    Proof { sentence, points, nodes: vec![node], messages: Vec::new(), shape, consequence_of: None }
}
