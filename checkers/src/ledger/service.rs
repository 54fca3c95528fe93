//! Counts how many requests of each kind were answered: before the first fault, under faults, and after the heal.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::faults::Moment;
use super::refusals::Refusals;
use super::reply::Reply;
use crate::linearizability::hashing::NumberMap;
use crate::op::{ERROR_CODE, Event, Kind, Names, Node, Op};

/// The kinds of requests that every history may have. The first [`READ_ONLY_KINDS`] of them change nothing.
const BUILTIN_KINDS: [&str; 24] = [
    "read",
    "poll",
    "list_committed_offsets",
    "ledger",
    "list",
    "watch",
    "broadcast",
    "write",
    "cas",
    "delete",
    "append",
    "add",
    "send",
    "commit_offsets",
    "acquire",
    "release",
    "renew",
    "load",
    "store",
    "put",
    "remove",
    "charge",
    "echo",
    "generate",
];
const READ_ONLY_KINDS: usize = 6;
/// How many kinds of requests to distinguish.
const KINDS_MAX: usize = 256;

/// The outcomes of some requests.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Replies {
    /// How many were sent.
    pub asked: u64,
    /// How many got an answer, as in [`Reply::is_answer`].
    pub answered: u64,
    /// How many succeeded, as in [`Reply::is_success`].
    pub succeeded: u64,
}

/// The replies to each kind of request.
#[derive(Clone, Debug)]
pub(crate) struct ByKind(Vec<(RequestKind, Replies)>);

/// A kind of request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RequestKind {
    /// The `f` of the request's ops.
    pub f: String,
    /// Whether the request changes nothing.
    pub only_reads: bool,
}

/// The replies to each kind in each [`Period`]: first [`BUILTIN_KINDS`], then the kinds that checkers want, as they
/// occur.
#[derive(Debug)]
struct RepliesByKind(Vec<(RequestKind, [Replies; 3])>);

/// The part of a run in which a request was sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Period {
    /// Before the first fault.
    #[default]
    FaultFree,
    /// From the first fault until the heal.
    Faulty,
    /// After the heal.
    Healed,
}

/// The service that clients got in a whole history, and the harness's observations that may excuse a lack of it.
#[derive(Debug, Default)]
pub(crate) struct Service {
    /// The line of the heal.
    pub healed: Option<Moment>,
    /// If nodes that the heal left out have come back: the line of their `return`, and later that of the second heal.
    pub returned: Option<Moment>,
    /// Whether faults may come during the first start, and that is not complete.
    pub is_first_start: bool,
    /// The first and the last line in which a request from after the heal ended without success.
    pub failures: Option<(Moment, Moment)>,
    /// Restarted nodes that have not got ready, with the line of the restart.
    pub unready: BTreeMap<Node, Moment>,
    /// Registers with an acknowledged write before the heal, and no successful read after it.
    pub unread: BTreeSet<u32>,
    /// The times in which the harness or a node waited for a processor: from and to, ns.
    pub late: Vec<(u64, u64)>,
    /// A final request of a description's custom workload that no node answered, in words.
    pub unanswered_final: Option<String>,
    /// The running nodes whose `ready` command failed after the heal, each with the reason.
    pub failed_checks: Vec<(Node, String)>,
    /// How many faults the plan had, if the history says that one had to have an effect.
    pub planned_faults: u64,
    /// How many requests of the plan were never sent, because they had to wait for the first start.
    pub held_back: u64,
    /// Why the system never started, if it did not.
    pub unstarted: Option<String>,
    /// The kinds of requests that the adapter of a real system does not offer.
    pub unsupported: Vec<String>,
    /// Whether a description defines the requests. Then their names mean nothing.
    pub has_custom_requests: bool,
    /// A node that was still serving timed-out requests in the end.
    pub overloaded: Option<Node>,
    /// The nodes whose silence at the end may be due to an overload or a busy host.
    pub maybe_silent: Vec<Node>,
    /// The nodes that served a read before the first fault.
    pub read_before_faults: BTreeSet<Node>,
    /// The nodes that served a read between the first fault and the heal.
    pub read_under_faults: BTreeSet<Node>,
    /// The node that last served a read after the heal, and how often that has changed.
    pub last_reader: Option<Node>,
    pub reader_changes: u64,
    /// The nodes that got a read after the heal, and whether they served any.
    pub read_after_heal: BTreeMap<Node, bool>,
    /// Which nodes refused which requests before the heal.
    pub refusals: Refusals,
    kinds: RepliesByKind,
    current_period: Period,
    /// By client: the kind of its open request, and when it was sent.
    open: NumberMap<(usize, Period)>,
}

impl Service {
    /// The requests that were sent in a period.
    pub(crate) fn of(&self, period: Period) -> ByKind {
        ByKind(self.kinds.0.iter().map(|(kind, replies)| (kind.clone(), replies[period as usize])).collect())
    }

    /// How many of these requests show that the system serves. A description's custom writes may all be refused for
    /// good reasons, as when nothing is left to sell.
    pub(crate) fn served(&self, replies: Replies) -> u64 {
        if self.has_custom_requests { replies.answered } else { replies.succeeded }
    }

    /// Whether a client sent a request of this kind.
    pub(crate) fn has_seen(&self, f: &str) -> bool {
        self.kinds.0.iter().any(|(kind, periods)| kind.f == f && periods.iter().any(|replies| replies.asked > 0))
    }

    /// The position of a kind of request, as in a [`Reply`].
    pub(crate) fn position(&self, kind: &RequestKind) -> Option<usize> {
        self.kinds.0.iter().rposition(|(other, _)| other == kind)
    }

    /// Whether no error is known yet for the kind of this client's open request.
    pub(crate) fn lacks_error(&self, client: u32) -> bool {
        self.open.get(&client).is_some_and(|(kind, _)| self.refusals.error(*kind).is_none())
    }

    /// Records that a fault has begun.
    pub(crate) fn disturbed(&mut self) {
        if self.current_period == Period::FaultFree {
            self.current_period = Period::Faulty;
        }
    }

    /// Records a heal.
    pub(crate) fn heal(&mut self, at: Moment) {
        self.healed.get_or_insert(at);
        self.current_period = Period::Healed;
        if self.returned.is_some() {
            self.returned = Some(at);
        }
    }

    /// The heal at which the latest time to settle began.
    pub(crate) fn last_heal(&self) -> Option<Moment> {
        self.returned.or(self.healed)
    }

    /// Records the invocation of a request whose kind is not one of [`BUILTIN_KINDS`].
    pub(crate) fn asked(&mut self, client: u32, f: &str, only_reads: bool) {
        if BUILTIN_KINDS.contains(&f) && !self.has_custom_requests {
            return;
        }
        let kinds = &mut self.kinds.0;
        let known =
            kinds[BUILTIN_KINDS.len()..].iter().position(|(kind, _)| kind.f == f && kind.only_reads == only_reads);
        // Kinds beyond the limit count as the last one.
        let known = known.map(|at| BUILTIN_KINDS.len() + at).or((kinds.len() == KINDS_MAX).then_some(KINDS_MAX - 1));
        let kind = known.unwrap_or_else(|| {
            kinds.push((RequestKind { f: f.to_owned(), only_reads }, Default::default()));
            kinds.len() - 1
        });
        self.record_invocation(client, kind);
    }

    /// Counts a request of the kind with this index, and keeps it until it completes.
    fn record_invocation(&mut self, client: u32, kind: usize) {
        self.kinds.0[kind].1[self.current_period as usize].asked += 1;
        self.open.insert(client, (kind, self.current_period));
    }

    /// For how long the harness or a node was late between these two times, in ns.
    pub(crate) fn late_ns(&self, from_ns: u64, to_ns: u64) -> u64 {
        let overlaps = self.late.iter().map(|(from, to)| to_ns.min(*to).saturating_sub(from_ns.max(*from)));
        overlaps.fold(0, u64::saturating_add)
    }

    /// Records a client's op. If it completes a request, returns its classification.
    pub(crate) fn record(&mut self, op: &Op, client: u32, names: &Names) -> Option<Reply> {
        if op.kind == Kind::Invoke {
            if let Some(kind) = kind_of(&op.event).filter(|_| !self.has_custom_requests) {
                self.record_invocation(client, kind);
            }
            return None;
        }
        let (kind, period) = self.open.remove(&client)?;
        let is_builtin = kind < BUILTIN_KINDS.len();
        let is_about_data = || if is_builtin { is_about_data(&op.event) } else { has_data_error_code(&op.event) };
        let is_answer = op.kind == Kind::Ok || op.kind == Kind::Fail && is_about_data();
        // A read that is refused because its key is absent has still found out something.
        let is_success = op.kind == Kind::Ok || is_answer && kind < READ_ONLY_KINDS;

        let (RequestKind { only_reads, .. }, periods) = &mut self.kinds.0[kind];
        let is_write = !*only_reads;
        let replies = &mut periods[period as usize];
        replies.answered += u64::from(is_answer);
        replies.succeeded += u64::from(is_success);

        if !is_write && let Some(node) = node_of_read(&op.event, names) {
            self.record_read(node, period, is_success);
        }
        if is_success {
            self.track_unread_registers(&op.event, period);
        } else if period == Period::Healed {
            let at = Moment::of(op);
            let (_, last_failure) = self.failures.get_or_insert((at, at));
            *last_failure = at;
        }
        Some(Reply { is_answer, is_success, is_write, kind })
    }

    /// Records which nodes serve reads in each period.
    #[inline]
    fn record_read(&mut self, node: Node, period: Period, is_success: bool) {
        match period {
            Period::FaultFree if is_success => drop(self.read_before_faults.insert(node)),
            Period::Faulty if is_success => drop(self.read_under_faults.insert(node)),
            Period::Healed => {
                *self.read_after_heal.entry(node).or_default() |= is_success;
                if is_success && self.last_reader.replace(node).is_some_and(|last| last != node) {
                    self.reader_changes += 1;
                }
            }
            _ => {}
        }
    }

    /// Updates `unread` with a successful request: a write before the heal adds its register, and a read after it
    /// removes that again.
    #[inline]
    fn track_unread_registers(&mut self, event: &Event, period: Period) {
        match event {
            Event::Read { key, .. } if period == Period::Healed => drop(self.unread.remove(key)),
            Event::Write { key, .. } | Event::Cas { key, .. } if period != Period::Healed && self.healed.is_none() => {
                self.unread.insert(*key);
            }
            _ => {}
        }
    }
}

impl ByKind {
    /// Each kind with its replies.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&RequestKind, Replies)> {
        self.0.iter().map(|(kind, replies)| (kind, *replies))
    }

    /// The replies to all requests.
    pub(crate) fn all(&self) -> Replies {
        self.sum(|_| true)
    }

    /// The replies to the requests that change nothing.
    pub(crate) fn reads(&self) -> Replies {
        self.sum(|kind| kind.only_reads)
    }

    /// The replies to the requests that change something.
    pub(crate) fn writes(&self) -> Replies {
        self.sum(|kind| !kind.only_reads)
    }

    /// The sum of these replies and those of another period.
    pub(crate) fn and(&self, other: &Self) -> Self {
        Self(self.0.iter().zip(&other.0).map(|((kind, these), (_, those))| (kind.clone(), these.and(*those))).collect())
    }

    /// These replies without some kinds.
    pub(crate) fn without(&self, is_left_out: impl Fn(&str) -> bool) -> Self {
        Self(self.0.iter().filter(|(kind, _)| !is_left_out(&kind.f)).cloned().collect())
    }

    /// The name of a kind for a sentence. Requests with the same `f` may read or write, as transactions do.
    pub(crate) fn name(&self, kind: &RequestKind) -> String {
        let is_mixed = self.iter().any(|(other, replies)| other.f == kind.f && other != kind && replies.asked > 0);
        match (is_mixed, kind.only_reads) {
            (false, _) => format!("`{}`", kind.f),
            (true, true) => format!("read-only `{}`", kind.f),
            (true, false) => format!("writing `{}`", kind.f),
        }
    }

    fn sum(&self, counts: impl Fn(&RequestKind) -> bool) -> Replies {
        self.iter().filter(|(kind, _)| counts(kind)).fold(Replies::default(), |sum, (_, more)| sum.and(more))
    }
}

impl Replies {
    fn and(self, more: Self) -> Self {
        Self {
            asked: self.asked + more.asked,
            answered: self.answered + more.answered,
            succeeded: self.succeeded + more.succeeded,
        }
    }
}

impl Default for RepliesByKind {
    fn default() -> Self {
        let kind = |(at, f): (usize, &str)| RequestKind { f: f.to_owned(), only_reads: at < READ_ONLY_KINDS };
        Self(BUILTIN_KINDS.into_iter().enumerate().map(|named| (kind(named), Default::default())).collect())
    }
}

/// The index of a request's kind in [`BUILTIN_KINDS`].
fn kind_of(event: &Event) -> Option<usize> {
    let name = match event {
        Event::Request { .. } => "broadcast",
        Event::Read { .. } => "read",
        Event::Write { .. } => "write",
        Event::Cas { .. } => "cas",
        Event::Other(other) => &other.f,
        _ => return None,
    };
    BUILTIN_KINDS.iter().position(|kind| *kind == name)
}

/// The node of a read that has ended.
fn node_of_read(event: &Event, names: &Names) -> Option<Node> {
    match event {
        Event::Read { node, .. } | Event::Unavailable { node } => Some(*node),
        Event::Other(other) => names.find(other.value["node"].as_str()?),
        _ => None,
    }
}

/// Whether a refusal has the code of an absent or existing key, a failed precondition or a conflict.
fn has_data_error_code(event: &Event) -> bool {
    matches!(event, Event::Other(other) if matches!(other.value[ERROR_CODE].as_u64(), Some(20..=22 | 30)))
}

/// Whether a refusal says something about the data, and not only that the system is unavailable.
fn is_about_data(event: &Event) -> bool {
    match event {
        Event::Read { .. } | Event::Write { .. } | Event::Cas { .. } => true,
        _ if has_data_error_code(event) => true,
        Event::Other(other) => match other.value.get(ERROR_CODE).and_then(Value::as_u64) {
            // The protocol has no code of its own for a lock that is held.
            Some(11) => other.f == "acquire",
            _ => other.f == "cas",
        },
        _ => false,
    }
}
