//! Locks: every pair of clients that hold one, every pair of tokens.

use std::collections::BTreeSet;

use serde_json::Value;
use temblor_checkers::op::Kind;

use super::Past;
use super::requests::{Request, requests};
use crate::judge::script::ERROR_CODE;

/// A client holds a lock, from one line to another, but not once its lease has run out.
struct Hold {
    client: u32,
    key: String,
    from: usize,
    to: usize,
    until_ns: u64,
    token: Value,
    /// Each acknowledged acquire or renewal: the line of its reply, and the end of its lease.
    leases: Vec<(usize, u64)>,
    /// The line of the first renewal by another client.
    taken_over: Option<usize>,
}

fn key(value: &Value) -> String {
    value["key"].to_string()
}

/// Acquisitions that were answered: the request, where, with which token.
fn given<'a>(past: &Past<'a>) -> Vec<(Request<'a>, usize, &'a Value)> {
    let acquires = requests(past).into_iter().filter(|request| request.f == "acquire");
    acquires.filter_map(|acquire| acquire.ok().map(|(at, value)| (acquire.clone(), at, value))).collect()
}

/// The clients whose requests of this type, with the lock and token of `request`, ended like this before a line.
fn ended(all: &[Request], f: &str, kind: Kind, request: &Request, line: usize) -> Vec<u32> {
    let is_same = |value: &Value| value["key"] == *request.part("key") && value["token"] == *request.part("token");
    let fits = |of: &&Request| of.end.is_some_and(|(its, at, value)| its == kind && at < line && is_same(value));
    all.iter().filter(|of| of.f == f).filter(fits).map(|of| of.client).collect()
}

/// The client for which a request acts at this line: its own, or the only one that got its token and then gave up on a renewal.
fn holder(all: &[Request], request: &Request, line: usize) -> u32 {
    match ended(all, "acquire", Kind::Ok, request, line)[..] {
        [owner] if ended(all, "renew", Kind::Info, request, line).contains(&owner) => owner,
        _ => request.client,
    }
}

fn hold(past: &Past, acquire: &Request, from: usize, value: &Value) -> Hold {
    let (client, all) = (acquire.client, requests(past));
    let of_lock = |f: &str| Vec::from_iter(all.iter().filter(|of| of.f == f && *of.part("key") == value["key"]));
    let is_own = |release: &&Request| {
        release.client == client || ended(&all, "renew", Kind::Info, release, release.asked).contains(&client)
    };
    let releases = of_lock("release").into_iter().filter(|of| of.question.is_some()).filter(is_own);
    let to = releases.map(|of| of.asked).filter(|at| *at > from).min().unwrap_or(usize::MAX);
    let grants = of_lock("acquire").into_iter().filter(|of| of.client == client).filter_map(Request::ok);
    let end = grants.map(|(at, _)| at).filter(|at| *at > from).fold(to, usize::min);
    let mut renewals = of_lock("renew");
    renewals.retain(|of| {
        *of.part("token") == value["token"]
            && of.ok().is_some_and(|(at, _)| from < at && at < end && holder(&all, of, at) == client)
    });
    let lease = |of: &Request| {
        let lease_ns = of.part("lease_ms").as_u64().expect("tests have leases") * 1_000_000;
        (of.ok().unwrap().0, past.ops[of.asked].time + lease_ns)
    };
    let mut leases = Vec::from_iter(renewals.iter().copied().map(lease).chain([lease(acquire)]));
    leases.sort_unstable();
    let taken_over = renewals.iter().filter(|of| of.client != client).map(|of| lease(of).0).min();
    let until_ns = leases.iter().map(|lease| lease.1).max().unwrap();
    Hold { client, key: key(value), from, to, until_ns, token: value["token"].clone(), leases, taken_over }
}

fn holds(past: &Past) -> Vec<Hold> {
    let mut holds = Vec::from_iter(given(past).iter().map(|(acquire, at, value)| hold(past, acquire, *at, value)));
    holds.retain(|hold| hold.until_ns > past.ops[hold.from].time);
    let again: Vec<(u32, String, usize)> =
        holds.iter().map(|hold| (hold.client, hold.key.clone(), hold.from)).collect();
    for hold in &mut holds {
        let ends = again.iter().filter(|(client, key, _)| (*client, key) == (hold.client, &hold.key));
        hold.to = ends.map(|(.., at)| *at).filter(|at| *at > hold.from).fold(hold.to, usize::min);
    }
    holds
}

/// The locks that two clients held at once, each with these clients.
pub(super) fn mutual_exclusion(past: &Past) -> Vec<Option<u16>> {
    let holds = holds(past);
    let mut both = BTreeSet::new();
    for second in &holds {
        let now_ns = past.ops[second.from].time;
        let is_held = |first: &&Hold| {
            let there = first.from < second.from && second.from < first.to && now_ns < first.until_ns;
            there && first.key == second.key && first.client != second.client
        };
        let pair = |first: &Hold| [first.client.min(second.client), first.client.max(second.client)];
        both.extend(holds.iter().filter(is_held).map(|first| (&first.key, pair(first))));
    }
    vec![None; both.len()]
}

/// The grants whose tokens were refused, or whose locks went to another client, within their leases.
pub(super) fn lease_kept(past: &Past) -> Vec<Option<u16>> {
    let (holds, all) = (holds(past), requests(past));
    let is_lost = |hold: &&Hold| {
        let is_held = |at: usize, known: usize| {
            let lease = hold.leases.iter().rfind(|(line, _)| *line < known);
            hold.from < at && at < hold.to && lease.is_some_and(|(_, end_ns)| past.ops[at].time < *end_ns)
        };
        let is_taken =
            |other: &Hold| other.key == hold.key && other.client != hold.client && is_held(other.from, usize::MAX);
        let is_refused = |of: &Request| {
            let Some((Kind::Fail, at, value)) = of.end else { return false };
            let is_definite = value[ERROR_CODE] == 22 && ["renew", "load", "store"].contains(&of.f)
                || value[ERROR_CODE] == 20 && of.f == "renew";
            let is_newer = |grant: &(Request, usize, &Value)| {
                grant.0.client == hold.client && key(grant.2) == hold.key && (hold.from + 1..at).contains(&grant.1)
            };
            is_definite
                && !given(past).iter().any(is_newer)
                && (of.client == hold.client || hold.taken_over.is_some_and(|line| line < at))
                && (holder(&all, of, at), key(value), &value["token"]) == (hold.client, hold.key.clone(), &hold.token)
                && is_held(at, at)
        };
        holds.iter().any(is_taken) || all.iter().any(is_refused)
    };
    holds.iter().filter(is_lost).map(|_| None).collect()
}

pub(super) fn fencing(past: &Past) -> Vec<Option<u16>> {
    let given = given(past);
    let newer = |request: &Request, value: &Value, is_newer: fn(i64, i64) -> bool| {
        let token = value["token"].as_i64().expect("tests have tokens");
        let earlier = given.iter().filter(|(_, at, other)| *at < request.asked && key(other) == key(value));
        earlier.filter_map(|(.., other)| other["token"].as_i64()).any(|other| is_newer(other, token))
    };
    let all = requests(past);
    let used = all.iter().filter(|request| ["release", "renew"].contains(&request.f) && request.question.is_some());
    let used = used.filter_map(|release| release.ok().map(|(_, value)| (release, value)));
    let used = used.filter(|(release, value)| newer(release, value, |other, token| other > token));
    let is_shared = |at: usize, value: &Value| {
        given
            .iter()
            .any(|(_, earlier, other)| *earlier < at && key(other) == key(value) && other["token"] == value["token"])
    };
    let not_higher = given
        .iter()
        .filter(|(acquire, at, value)| is_shared(*at, value) || newer(acquire, value, |other, token| other >= token));
    used.map(|_| None).chain(not_higher.map(|_| None)).collect()
}

/// The loads of values that nobody stored, and the stores that took effect on the same base as an earlier one.
pub(super) fn no_lost_update(past: &Past) -> Vec<Option<u16>> {
    let all = requests(past);
    let loads: Vec<(usize, &Value)> = all.iter().filter(|of| of.f == "load").filter_map(Request::ok).collect();
    let stores: Vec<&Request> = all.iter().filter(|of| of.f == "store" && of.may_be()).collect();
    let shows =
        |load: &Value, store: &Request| load["key"] == *store.part("key") && load["value"] == *store.part("value");
    let is_stored = |(at, load): &&(usize, &Value)| stores.iter().any(|store| store.asked < *at && shows(load, store));
    let invented = loads.iter().filter(|load| !load.1["value"].is_null() && !is_stored(load)).count();
    let base = |store: &&Request| {
        let own = all
            .iter()
            .filter(|of| of.client == store.client && of.asked < store.asked && of.part("key") == store.part("key"));
        let last = own.rev().find(|of| of.f == "store" || of.f == "load" && of.ok().is_some())?;
        last.ok().filter(|_| last.f == "load").map(|(_, load)| (key(load), load["value"].to_string()))
    };
    let effective =
        stores.iter().filter(|store| store.ok().is_some() || loads.iter().any(|(_, load)| shows(load, store)));
    let bases: Vec<_> = effective.filter_map(base).collect();
    vec![None; invented + bases.len() - bases.iter().collect::<BTreeSet<_>>().len()]
}
