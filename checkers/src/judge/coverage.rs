//! Coverage: whether the clients of a run got enough answers to test anything. A system that refuses everything keeps every safety
//! promise.

use crate::header::Header;
use crate::ledger::Ledger;
use crate::ledger::service::{ByKind, Period, Replies, RequestKind, Service};
use crate::reason::Reason;

/// One request in so many must be answered.
const ONE_IN: u64 = 20;
/// A kind of request that was tried so often must have succeeded once.
const OFTEN: u64 = 10;
const RELEASES: u64 = 3;
/// Without faults, so many requests of one kind must have had one answer.
const WITHOUT_FAULTS: u64 = 4;
/// Fewer compare-and-sets than this can remain without any reply because of a fault.
const FEW: usize = 5;
/// The requests without which a workload still tests something.
const OPTIONAL: [&str; 3] = ["cas", "commit_offsets", "list_committed_offsets"];

/// Why a run was hardly tested, and what to change; `None` if it tested enough.
pub(super) fn shortfall(ledger: &Ledger, header: Option<&Header>) -> Option<Reason> {
    let service = &ledger.service;
    // The requests after the heal are not the plan's, and meet no fault.
    let disturbed = service.of(Period::Faulty);
    let whole = service.of(Period::Calm).and(&disturbed);
    // A run that recorded no time to settle did not record what its adapter lacks either.
    let is_unrecorded = header.is_some_and(|header| header.checksum.is_some() && header.settle_us.is_none());
    let is_refused = |kind: &str| {
        whole.iter().any(|(name, of)| name.f == kind && of.answered == 0) && ledger.registers.unanswered_cas() < FEW
    };
    let lacks = |kind: &str| {
        OPTIONAL.contains(&kind)
            && !service.has_own_requests
            && (is_unrecorded || service.unsupported.iter().any(|name| name == kind))
            && is_refused(kind)
    };
    let (whole, disturbed) = (whole.without(lacks), disturbed.without(lacks));
    let why = never_succeeded(&whole, ledger)
        .or_else(|| nothing_polled(&whole.and(&service.of(Period::Healed).without(lacks)), ledger))
        .or_else(|| nothing_watched(ledger))
        .or_else(|| rarely_answered(&whole, ""))
        .or_else(|| rarely_answered(&disturbed, " after the first fault"))
        .or_else(|| match (header?.settle_us?, service.of(Period::Faulty).all().asked) {
            (_, 0) => refused_alone(&whole, WITHOUT_FAULTS, "", service).or_else(|| unanswered(&whole, 1, "")),
            _ => refused_alone(&disturbed, OFTEN, " after the first fault", service)
                .or_else(|| unanswered(&whole, 1, ""))
                .or_else(|| unanswered(&disturbed, OFTEN, " after the first fault")),
        })?;
    Some(Reason::TooFewAnswers { why })
}

fn never_succeeded(requests: &ByKind, ledger: &Ledger) -> Option<String> {
    let is_cas_ignored = ledger.registers.unanswered_cas() >= FEW;
    let (kind, replies) = requests.iter().find(|(kind, replies)| {
        // A lock that is never released is granted only once per lease.
        let often = if kind.f == "release" { RELEASES } else { OFTEN };
        replies.succeeded == 0 && (replies.asked >= often || kind.f == "cas" && is_cas_ignored)
    })?;
    let advice = advice(kind, requests, &ledger.service, "check how the nodes handle it");
    let kind = requests.name(kind);
    Some(format!("none of {} {kind} requests succeeded ({advice})", replies.asked))
}

/// A kind of request without any answer, while as many writes succeeded: that is no outage.
fn refused_alone(requests: &ByKind, often: u64, when: &str, service: &Service) -> Option<String> {
    let (kind, replies) = requests.iter().find(|(kind, replies)| {
        let often = if kind.f == "release" { RELEASES } else { often };
        replies.answered == 0 && replies.asked >= often && requests.writes().succeeded >= often
    })?;
    let advice = advice(kind, requests, service, "check how they handle it");
    let kind = requests.name(kind);
    Some(format!("nodes answered none of {} {kind} requests{when} ({advice})", replies.asked))
}

/// What to do about a kind of request that was always refused, with its first error. `usual` applies unless it was bad luck.
fn advice(kind: &RequestKind, requests: &ByKind, service: &Service, usual: &str) -> String {
    let Some(position) = service.position(kind) else { return usual.to_owned() };
    let has_answer = requests.iter().any(|(other, replies)| other == kind && replies.answered > 0);
    let is_unlucky =
        !has_answer && requests.writes().succeeded > 0 && service.refusals.are_only_of_idle_nodes(position);
    let advice =
        if is_unlucky { "none reached a node that accepts writes, so try a longer --time-limit" } else { usual };

    match service.refusals.error(position) {
        Some(error) => format!("{advice}; the first error was {error}"),
        None => advice.to_owned(),
    }
}

fn unanswered(requests: &ByKind, often: u64, when: &str) -> Option<String> {
    let Replies { asked, answered, .. } = requests.all();
    (asked >= often && answered == 0).then(|| format!("nodes answered none of the plan's {asked} requests{when}"))
}

fn nothing_polled(requests: &ByKind, ledger: &Ledger) -> Option<String> {
    let (sent, polled) = (ledger.topics.given, ledger.topics.polled);
    let (_, polls) = requests.iter().find(|(kind, _)| kind.f == "poll")?;
    (sent > 0 && polls.asked > 0 && polled == 0).then(|| {
        format!("no poll returned any of the {sent} acknowledged messages (check how the nodes handle `poll`)")
    })
}

fn nothing_watched(ledger: &Ledger) -> Option<String> {
    let changes = ledger.watches.changes.known.len();
    (changes > 0 && ledger.watches.batches.is_empty()).then(|| {
        format!("no watcher got any of the {changes} acknowledged changes (check how the nodes handle `watch`)")
    })
}

/// Reads of a store that takes no writes test nothing, so writes count by themselves too.
fn rarely_answered(requests: &ByKind, when: &str) -> Option<String> {
    let mut shares = [(requests.all(), "requests"), (requests.writes(), "writes")].into_iter();
    let (replies, what) = shares.find(|(of, _)| of.asked >= ONE_IN && of.answered * ONE_IN < of.asked)?;
    let advice = "try a lower --rate, a longer --time-limit or fewer faults";
    Some(format!("nodes answered {} of {} {what}{when} ({advice})", replies.answered, replies.asked))
}
