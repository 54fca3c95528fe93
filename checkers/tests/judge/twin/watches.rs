//! Watches: every reply against every change that the history shows anywhere.

use std::collections::BTreeSet;

use serde_json::Value;
use temblor_checkers::op::Kind;

use super::Past;
use super::requests::{Request, healed, requests};

/// A revision, a key, and its value or none.
type Change = (u64, u64, Option<u64>);

/// The time to settle in these tests, halved, in ns.
const QUIET_NS: u64 = 500_000;

fn number(value: &Value) -> u64 {
    value.as_u64().expect("tests have numbers")
}

/// The events of a successful watch.
fn events(request: &Request) -> Option<Vec<Change>> {
    let events = request.ok()?.1["changes"]["events"].as_array()?;
    Some(events.iter().map(|event| (number(&event[0]), number(&event[1]), event[2].as_u64())).collect())
}

fn acknowledged(request: &Request) -> Option<Change> {
    let (_, value) = request.ok()?;
    Some((value["revision"].as_u64()?, number(&value["key"]), value["value"].as_u64()))
}

/// Each change, with the place at which it first appears; in the order of these places.
fn known(past: &Past) -> Vec<(usize, Change)> {
    let shown = |request: &Request| {
        let changes = events(request).into_iter().flatten().chain(acknowledged(request));
        changes.map(|change| (request.ok().expect("it has a result").0, change)).collect::<Vec<_>>()
    };
    let (mut all, mut seen): (Vec<_>, _) = (requests(past).iter().flat_map(shown).collect(), BTreeSet::new());
    all.sort_unstable();
    all.retain(|(_, change)| seen.insert(*change));
    all
}

fn count_replies(past: &Past, is_wrong: impl Fn(u64, &[Change]) -> bool) -> Vec<Option<u16>> {
    let is_wrong =
        |request: &&Request| events(request).is_some_and(|events| is_wrong(number(request.part("from")), &events));
    requests(past).iter().filter(is_wrong).map(|_| None).collect()
}

pub(super) fn order(past: &Past) -> Vec<Option<u16>> {
    count_replies(past, |from, events| {
        events.iter().any(|event| event.0 < from) || !events.is_sorted_by(|a, b| a.0 < b.0)
    })
}

pub(super) fn gaps(past: &Past) -> Vec<Option<u16>> {
    let known = known(past);
    count_replies(past, |from, events| {
        let mut due =
            known.iter().map(|(_, change)| change).filter(|of| from <= of.0 && events.iter().any(|got| of.0 <= got.0));
        due.any(|change| !events.iter().any(|got| (got.0, got.1) == (change.0, change.1)))
    })
}

/// The requests of each watcher that have ended, the latest first.
fn watchers<'a>(past: &Past<'a>) -> Vec<Vec<Request<'a>>> {
    let mut ended: Vec<Request> = requests(past).into_iter().filter(|of| of.f == "watch" && of.end.is_some()).collect();
    ended.sort_by_key(|of| (number(of.part("watcher")), std::cmp::Reverse(end(of))));
    ended.chunk_by(|a, b| a.part("watcher") == b.part("watcher")).map(<[_]>::to_vec).collect()
}

fn end(request: &Request) -> usize {
    request.end.expect("it has ended").1
}

/// The revision that a watcher wants after this request, if its stream is open.
fn next(request: &Request) -> Option<u64> {
    Some(events(request)?.iter().map(|event| event.0 + 1).fold(number(request.part("from")), u64::max))
}

/// Since where the stream of the first of these requests has been empty.
fn quiet_since(requests: &[Request]) -> usize {
    let (last, from) = (&requests[0], requests[0].part("from").as_u64());
    match requests.get(1) {
        _ if events(last).is_some_and(|events| !events.is_empty()) => end(last),
        Some(before) if last.part("open") == false && before.node == last.node && next(before) == from => {
            quiet_since(&requests[1..])
        }
        _ => last.asked,
    }
}

/// Gaps, and the watchers that have waited in vain.
pub(super) fn complete(past: &Past, drained: Kind) -> usize {
    let time = |at: usize| past.ops[at].time;
    let is_stuck = |of: &&Vec<Request>| {
        let (Some(healed), Some(next)) = (healed(past), next(&of[0])) else { return false };
        let is_owed = |(at, change): (usize, Change)| {
            change.0 >= next && [at, healed, quiet_since(of)].iter().all(|at| time(*at) + QUIET_NS < time(end(&of[0])))
        };
        drained == Kind::Ok && past.correct(of[0].node) && known(past).into_iter().any(is_owed)
    };
    gaps(past).len() + watchers(past).iter().filter(is_stuck).count()
}

/// Whether some correct node has no watcher that is past every change from before the heal.
pub(super) fn undecided(past: &Past) -> bool {
    let Some(healed) = healed(past) else { return false };
    let Some(last) = known(past).iter().filter(|(at, _)| *at < healed).map(|(_, change)| change.0).max() else {
        return false;
    };
    let is_served = |node: u16| {
        watchers(past).iter().flatten().any(|of| of.node == node && end(of) > healed && next(of) > Some(last))
    };
    past.nodes().into_iter().any(|node| past.correct(node) && !is_served(node))
}

pub(super) fn consistent(past: &Past) -> Vec<Option<u16>> {
    let (all, known) = (requests(past), known(past));
    let rivals = known.iter().filter(|(_, a)| known.iter().any(|(_, b)| (a.0, a.1) == (b.0, b.1) && a != b));
    let conflicts = rivals.map(|(_, change)| (change.0, change.1)).collect::<BTreeSet<_>>().len();
    let acknowledged_before = |later: &Request| {
        let earlier = all.iter().filter(|of| of.ok().is_some_and(|(at, _)| at < later.asked));
        earlier.filter_map(acknowledged).map(|change| change.0).max()
    };
    let fell = all
        .iter()
        .filter(|of| acknowledged(of).is_some_and(|change| Some(change.0) <= acknowledged_before(of)))
        .count();

    let mut unknown: Vec<&Request> =
        all.iter().filter(|of| ["put", "remove"].contains(&of.f) && of.may_be() && of.ok().is_none()).collect();
    let explains =
        |of: &Request, at, key, value| of.asked < at && *of.part("key") == key && of.part("value").as_u64() == value;
    let mut invented = 0;
    for (at, change) in known.iter().filter(|(_, change)| !all.iter().any(|of| acknowledged(of) == Some(*change))) {
        match unknown.iter().rposition(|of| explains(of, *at, change.1, change.2)) {
            Some(used) => drop(unknown.remove(used)),
            None => invented += 1,
        }
    }

    let mut wrong = 0;
    for (request, (at, value)) in all.iter().filter(|of| of.f == "list").filter_map(|of| Some((of, of.ok()?))) {
        let (revision, entries) =
            (number(&value["listing"]["revision"]), value["listing"]["entries"].as_array().unwrap());
        let fits = |key: u64| {
            let listed = entries.iter().find(|entry| entry[0] == key).map(|entry| number(&entry[1]));
            let before =
                || known.iter().map(|(_, change)| change).filter(|change| change.1 == key && change.0 <= revision);
            let is_latest = match before().map(|change| change.0).max() {
                Some(latest) => before().any(|change| *change == (latest, key, listed)),
                None => listed.is_none(),
            };
            is_latest || unknown.iter().any(|of| explains(of, at, key, listed))
        };
        wrong += usize::from(!(0..2).all(fits)) + usize::from(Some(revision) < acknowledged_before(request));
    }
    vec![None; conflicts + fell + invented + wrong]
}
