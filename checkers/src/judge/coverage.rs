//! Decides whether the clients of a run got enough answers to test anything. A system that refuses every request keeps
//! all its safety promises.

use crate::header::Header;
use crate::ledger::Ledger;
use crate::ledger::service::{ByKind, Period, Replies, RequestKind, Service};
use crate::reason::Reason;

/// At least one request in this many must be answered.
const MAX_REQUESTS_PER_ANSWER: u64 = 20;
/// A kind of request that was tried this often must have succeeded once.
const MIN_TRIES: u64 = 10;

/// The same limit for releases of locks, which are rarer.
const MIN_RELEASES: u64 = 3;
/// In a run without faults, a kind of request that was tried this often must have been answered once.
const MIN_TRIES_WITHOUT_FAULTS: u64 = 4;
/// A fault can explain that no compare-and-set got a reply only if there were fewer than this.
const MIN_UNANSWERED_CAS: usize = 5;
/// The requests without which a workload still tests something.
const OPTIONAL_REQUESTS: [&str; 3] = ["cas", "commit_offsets", "list_committed_offsets"];

/// Why a run was untested, and what to change; `None` if it tested enough.
pub(super) fn shortfall(ledger: &Ledger, header: Option<&Header>) -> Option<Reason> {
    let service = &ledger.service;
    // The requests after the heal are not part of the plan, and no fault affects them.
    let during_faults = service.of(Period::Faulty);
    let planned = service.of(Period::FaultFree).and(&during_faults);

    // An older run, whose header has no `settle_us`, did not record which requests its adapter lacks either.
    let lacks_unsupported_list = header.is_some_and(|header| header.checksum.is_some() && header.settle_us.is_none());

    // Leave out the optional requests that the system does not offer.
    let is_always_refused = |kind: &str| {
        planned.iter().any(|(name, replies)| name.f == kind && replies.answered == 0)
            && ledger.registers.unanswered_cas() < MIN_UNANSWERED_CAS
    };
    let is_unsupported = |kind: &str| {
        OPTIONAL_REQUESTS.contains(&kind)
            && !service.has_custom_requests
            && (lacks_unsupported_list || service.unsupported.iter().any(|name| name == kind))
            && is_always_refused(kind)
    };
    let planned = planned.without(is_unsupported);
    let during_faults = during_faults.without(is_unsupported);
    // The first rule that applies gives the reason. The last ones need a header with `settle_us`.
    let why = rarely_sent(&planned, service.held_back)
        .or_else(|| never_succeeded(&planned, ledger))
        .or_else(|| nothing_polled(&planned.and(&service.of(Period::Healed).without(is_unsupported)), ledger))
        .or_else(|| nothing_watched(ledger))
        .or_else(|| rarely_answered(&planned, ""))
        .or_else(|| rarely_answered(&during_faults, " after the first fault"))
        .or_else(|| match (header?.settle_us?, service.of(Period::Faulty).all().asked) {
            // No request was sent after a fault.
            (_, 0) => never_answered_despite_writes(&planned, MIN_TRIES_WITHOUT_FAULTS, "", service)
                .or_else(|| nothing_answered(&planned, 1, "")),
            _ => never_answered_despite_writes(&during_faults, MIN_TRIES, " after the first fault", service)
                .or_else(|| nothing_answered(&planned, 1, ""))
                .or_else(|| nothing_answered(&during_faults, MIN_TRIES, " after the first fault")),
        })?;
    Some(Reason::TooFewAnswers { why })
}

/// Describes a plan of which the first start held back nearly all requests.
fn rarely_sent(requests: &ByKind, held_back: u64) -> Option<String> {
    let sent = requests.all().asked;
    let planned = sent.saturating_add(held_back);
    (sent * MAX_REQUESTS_PER_ANSWER < planned)
        .then(|| format!("the first start held back {held_back} of {planned} requests (try a longer --time-limit)"))
}

/// Describes a kind of request that was tried often enough, but never succeeded.
fn never_succeeded(requests: &ByKind, ledger: &Ledger) -> Option<String> {
    let is_cas_never_answered = ledger.registers.unanswered_cas() >= MIN_UNANSWERED_CAS;
    let (kind, replies) = requests.iter().find(|(kind, replies)| {
        // A lock that is never released is granted only once per lease.
        let min_tries = if kind.f == "release" { MIN_RELEASES } else { MIN_TRIES };
        replies.succeeded == 0 && (replies.asked >= min_tries || kind.f == "cas" && is_cas_never_answered)
    })?;
    let advice = advice(kind, requests, &ledger.service, "check how the nodes handle it");
    let kind = requests.name(kind);
    Some(format!("none of {} {kind} requests succeeded ({advice})", replies.asked))
}

/// Describes a kind of request that was never answered although as many writes succeeded, which rules out an outage.
fn never_answered_despite_writes(requests: &ByKind, min_tries: u64, when: &str, service: &Service) -> Option<String> {
    let (kind, replies) = requests.iter().find(|(kind, replies)| {
        let min_tries = if kind.f == "release" { MIN_RELEASES } else { min_tries };
        replies.answered == 0 && replies.asked >= min_tries && requests.writes().succeeded >= min_tries
    })?;
    let advice = advice(kind, requests, service, "check how they handle it");
    let kind = requests.name(kind);
    Some(format!("nodes answered none of {} {kind} requests{when} ({advice})", replies.asked))
}

/// Advice on a kind of request that was always refused, with its first error. `usual` applies unless the requests
/// merely went to the wrong nodes.
fn advice(kind: &RequestKind, requests: &ByKind, service: &Service, default_advice: &str) -> String {
    let Some(position) = service.position(kind) else { return default_advice.to_owned() };
    let has_answer = requests.iter().any(|(other, replies)| other == kind && replies.answered > 0);
    let only_reached_non_writers =
        !has_answer && requests.writes().succeeded > 0 && service.refusals.are_only_at_non_writers(position);
    let advice = if only_reached_non_writers {
        "none reached a node that accepts writes, so try a longer --time-limit"
    } else {
        default_advice
    };

    match service.refusals.error(position) {
        Some(error) => format!("{advice}; the first error was {error}"),
        None => advice.to_owned(),
    }
}

/// Describes requests of which none was answered. `when` completes the sentence.
fn nothing_answered(requests: &ByKind, min_tries: u64, when: &str) -> Option<String> {
    let Replies { asked, answered, .. } = requests.all();
    (asked >= min_tries && answered == 0).then(|| format!("nodes answered none of the plan's {asked} requests{when}"))
}

/// Describes a run in which messages were appended to logs, but no poll returned any.
fn nothing_polled(requests: &ByKind, ledger: &Ledger) -> Option<String> {
    let sent = ledger.topics.acknowledged_sends;
    let polled = ledger.topics.polled;
    let (_, polls) = requests.iter().find(|(kind, _)| kind.f == "poll")?;
    (sent > 0 && polls.asked > 0 && polled == 0).then(|| {
        format!("no poll returned any of the {sent} acknowledged messages (check how the nodes handle `poll`)")
    })
}

/// Describes a run in which keys were changed, but no watcher got any event.
fn nothing_watched(ledger: &Ledger) -> Option<String> {
    let changes = ledger.watches.changes.known.len();
    (changes > 0 && ledger.watches.batches.is_empty()).then(|| {
        format!("no watcher got any of the {changes} acknowledged changes (check how the nodes handle `watch`)")
    })
}

/// Describes a share of answers that is too low. Writes also count separately, because reads of a store that accepts no
/// writes test nothing.
fn rarely_answered(requests: &ByKind, when: &str) -> Option<String> {
    let mut shares = [(requests.all(), "requests"), (requests.writes(), "writes")].into_iter();
    let (replies, what) = shares.find(|(replies, _)| {
        replies.asked >= MAX_REQUESTS_PER_ANSWER && replies.answered * MAX_REQUESTS_PER_ANSWER < replies.asked
    })?;
    let advice = "try a lower --rate, a longer --time-limit or fewer faults";
    Some(format!("nodes answered {} of {} {what}{when} ({advice})", replies.answered, replies.asked))
}
