//! Checks that the acknowledgements, watches and listings of an etcd-like store all describe one history.
//!
//! The ledger has collected each [`Change`] that any reply showed, sorted by revision, and each [`Listing`] of all
//! keys. The rules:
//!
//! - Each change was requested, not refused, and has one revision.
//! - One revision of a key has one change.
//! - A revision is higher than all that were acknowledged before its request; that of a listing is at least as high.
//! - A listing has the latest known change of each key, unless a request with an unknown outcome explains the
//!   difference.

use std::collections::{BTreeMap, BTreeSet};

use super::watch_streams::{cite_change, count_delivered, unreadable};
use crate::ledger::changes::{Change, Effect, LowRevision, Observation};
use crate::ledger::messages::Id;
use crate::ledger::watches::Listing;
use crate::op::Node;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, Property};
use crate::tally::{Tally, ViolationKind};
use crate::unknown::Unknown;

/// A change, and the reply that first showed it.
#[derive(Clone, Copy)]
struct ObservedChange<'a> {
    change: &'a Change,
    observation: &'a Observation,
}

struct Consistent;

/// A checker of `watch-consistent`.
pub(crate) fn consistent() -> Box<dyn Property> {
    Box::new(Consistent)
}

impl Property for Consistent {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let watches = &end.ledger.watches;
        let mut tally = Tally::new();
        let mut by_key: BTreeMap<Id, Vec<ObservedChange<'_>>> = BTreeMap::new();
        for observed in observed_changes(end) {
            let (key, _) = observed.change.effect;
            by_key.entry(key).or_default().push(observed);
        }

        for changes in by_key.values() {
            check_one_change_per_revision(changes, &mut tally, end);
        }

        // The ledger has already found the replies whose revision is too low.
        for low in &watches.changes.low {
            tally.add(None, ViolationKind::Independent, low.line, || low_revision_proof(low, end));
        }

        let unmatched = match_requests(&mut tally, end);
        for listing in &watches.listings {
            check_listing(listing, &by_key, &unmatched, &mut tally, end);
        }

        let exercised = count_delivered(end) + watches.listings.len() as u64;
        Finding::of_safety(tally, exercised).unknown_if_held(unreadable(end).map(Unknown::checker_error))
    }
}

/// All changes that any reply has shown, in the order of their revisions.
fn observed_changes<'a>(end: &HistoryEnd<'a>) -> impl Iterator<Item = ObservedChange<'a>> {
    end.ledger.watches.changes.known.iter().map(|(change, observation)| ObservedChange { change, observation })
}

/// Reports each revision that occurs more than once among the changes of one key.
fn check_one_change_per_revision(changes: &[ObservedChange<'_>], tally: &mut Tally<Proof>, end: &HistoryEnd<'_>) {
    for same_revision in changes.chunk_by(|one, other| one.change.revision == other.change.revision) {
        let [one, other, ..] = *same_revision else { continue };
        let (first, second) =
            if one.observation.at.index <= other.observation.at.index { (one, other) } else { (other, one) };
        tally.add(None, ViolationKind::Independent, second.observation.at.index, || conflict_proof(first, second, end));
    }
}

/// Reports the first key of a listing that neither its latest change nor an `unmatched` request explains.
fn check_listing(
    listing: &Listing,
    by_key: &BTreeMap<Id, Vec<ObservedChange<'_>>>,
    unmatched: &BTreeMap<Effect, u64>,
    tally: &mut Tally<Proof>,
    end: &HistoryEnd<'_>,
) {
    let keys: BTreeSet<&Id> = by_key.keys().chain(listing.entries.keys()).collect();
    for key in keys {
        let value = listing.entries.get(key).copied();
        let listed = (*key, value);
        let changes = by_key.get(key).map_or(&[][..], Vec::as_slice);
        let earlier_changes =
            &changes[..changes.partition_point(|observed| observed.change.revision <= listing.revision)];
        let latest = earlier_changes.last().copied();

        let fits_latest = match latest {
            // Several changes at one revision are a violation already, so any of them will do here.
            Some(latest) => earlier_changes
                .iter()
                .rev()
                .take_while(|observed| observed.change.revision == latest.change.revision)
                .any(|observed| observed.change.effect == listed),
            None => value.is_none(),
        };
        let is_explained = fits_latest || unmatched.get(&listed).is_some_and(|asked| *asked < listing.line);
        if !is_explained {
            tally.add(None, ViolationKind::Independent, listing.line, || {
                wrong_listing_proof(listing, listed, latest, end)
            });
            return;
        }
    }
}

/// Finds a request with an unknown outcome for each change that was not acknowledged. Returns the effects of which such
/// a request is left over, with the line of the earliest one.
fn match_requests(tally: &mut Tally<Proof>, end: &HistoryEnd<'_>) -> BTreeMap<Effect, u64> {
    let changes = &end.ledger.watches.changes;
    // By effect: the lines of the requests with an unknown outcome (`undecided`), in rising order.
    let mut unmatched: BTreeMap<Effect, Vec<u64>> =
        changes.attempts.iter().map(|(effect, attempts)| (*effect, attempts.undecided.clone())).collect();
    let mut unacknowledged =
        Vec::from_iter(observed_changes(end).filter(|observed| observed.observation.acknowledged.is_none()));
    unacknowledged.sort_by_key(|observed| observed.observation.at.index);

    for observed in unacknowledged {
        let request_lines = unmatched.entry(observed.change.effect).or_default();
        let line = observed.observation.at.index;
        // Take the latest request that fits, which leaves the earlier ones to explain listings.
        match request_lines.partition_point(|request_line| *request_line < line).checked_sub(1) {
            Some(index) => {
                request_lines.remove(index);
            }
            None => tally.add(None, ViolationKind::Independent, line, || unrequested_proof(observed, end)),
        }
    }

    unmatched.into_iter().filter_map(|(effect, request_lines)| Some((effect, *request_lines.first()?))).collect()
}

/// Explains a change for which no request is left: its request was refused, was applied twice, or never existed.
fn unrequested_proof(ObservedChange { change, observation }: ObservedChange<'_>, end: &HistoryEnd<'_>) -> Proof {
    let watches = &end.ledger.watches;
    let name = end.name(observation.node);
    let what = watches.text(change.effect);
    let observation_text = format!("a watcher on {name} got revision {} ({what})", change.revision);

    // Only a put has a value of its own that tells which request is meant.
    let is_put = change.effect.1.is_some();
    let same_effect =
        observed_changes(end).find(|other| other.change.effect == change.effect && other.change != change);
    let refused = watches.changes.attempts.get(&change.effect).and_then(|attempts| attempts.refused);
    let (why, cause, shape) = if is_put && let Some(line) = refused {
        let refusal = CitedOp::find(OpRef::Line(line), "a refused change must not take effect");
        ("that request was refused".to_owned(), Some(refusal), "refused")
    } else if is_put && let Some(same_effect) = same_effect {
        let cited_op = cite_change(same_effect.change, same_effect.observation, end);
        (format!("that request has revision {}", same_effect.change.revision), Some(cited_op), "applied-twice")
    } else {
        ("no request can have caused it".to_owned(), None, "invented")
    };

    let cited_ops = cause.into_iter().chain([cite_change(change, observation, end)]).collect();
    proof(format!("{observation_text}, though {why}"), cited_ops, observation.node, shape)
}

/// Explains that one revision of a key has two changes.
fn conflict_proof(first: ObservedChange<'_>, second: ObservedChange<'_>, end: &HistoryEnd<'_>) -> Proof {
    let [one, other] = [first, second].map(|observed| {
        format!("{} on {}", end.ledger.watches.text(observed.change.effect), end.name(observed.observation.node))
    });
    let sentence = format!("revision {} is {one}, but {other}", first.change.revision);
    let cited_ops =
        vec![cite_change(first.change, first.observation, end), cite_change(second.change, second.observation, end)];
    proof(sentence, cited_ops, second.observation.node, "two-changes")
}

/// Explains a reply whose revision is too low for what had been acknowledged before its request.
fn low_revision_proof(low: &LowRevision, end: &HistoryEnd<'_>) -> Proof {
    let LowRevision { line, node, revision, earlier: (earlier, acknowledged) } = *low;
    let name = end.name(node);
    let sentence =
        format!("{name} replied with revision {revision}, though {earlier} was acknowledged before the request");
    let cited_ops = vec![
        CitedOp::find(OpRef::Line(acknowledged), format!("the store has reached revision {earlier}")),
        CitedOp::find(OpRef::Line(line), format!("revision {revision} is too low")),
    ];
    proof(sentence, cited_ops, node, "revision-fell")
}

/// Explains that a listing differs from the latest change of a key.
fn wrong_listing_proof(
    listing: &Listing,
    listed: Effect,
    latest: Option<ObservedChange<'_>>,
    end: &HistoryEnd<'_>,
) -> Proof {
    let watches = &end.ledger.watches;
    let what = match listed {
        (key, None) => format!("no key {}", watches.values.text(key)),
        _ => watches.text(listed),
    };
    let why = latest.map_or("no request can have caused that".to_owned(), |ObservedChange { change, .. }| {
        format!("its last change was revision {} ({})", change.revision, watches.text(change.effect))
    });
    let sentence = format!("{} listed {what} at revision {}, though {why}", end.name(listing.node), listing.revision);

    let cause = latest.map(|ObservedChange { change, observation }| cite_change(change, observation, end));
    let cited_ops =
        cause.into_iter().chain([CitedOp::find(OpRef::Line(listing.line), format!("it has {what}"))]).collect();
    proof(sentence, cited_ops, listing.node, "wrong-listing")
}

fn proof(sentence: String, cited_ops: Vec<CitedOp>, node: Node, shape: &'static str) -> Proof {
    Proof { sentence, cited_ops, nodes: vec![node], messages: Vec::new(), shape, consequence_of: None }
}
