//! Measures outages. Each lasts from the first request after an answer until the next answer, at any node.
//!
//! If no client was waiting towards the end, that time is subtracted. After the first answer since the heal, nothing
//! counts: clients then repeat only what fails.

use std::collections::BTreeMap;

use super::attempts::{Completion, OpenRequest};
use super::faults::{Moment, RecordedFault};
use crate::op::Names;
use crate::outage::Outage;

/// The shortest outage, in ns. Anything shorter is the normal latency of a request.
const SHORTEST_NS: u64 = 50_000_000;
/// For at least this long after its end, a fault can still be the cause of an outage, in ns.
const MIN_AFTERMATH_NS: u64 = 1_000_000_000;
/// How many outages to keep.
const KEPT: usize = 10_000;

/// The outages so far.
#[derive(Debug, Default)]
pub(crate) struct Outages {
    /// The time since the first request after the last answer.
    current: Option<OutageSpan>,
    /// How many requests of the current outage are open.
    open_requests: u64,
    /// The outages that have ended.
    past: Vec<OutageSpan>,
    /// Whether a request from after the heal has been answered, which ends the measuring.
    is_over: bool,
}

#[derive(Clone, Copy, Debug)]
struct OutageSpan {
    from: Moment,
    until_ns: u64,
    /// Whether a node was down or starting when the outage began.
    lacks_node: bool,
}

impl Outages {
    /// Records an invocation. `lacks_node` says whether some node is down or starting.
    pub(crate) fn sent(&mut self, request: &OpenRequest, lacks_node: impl FnOnce() -> bool) {
        if !request.is_watch && !self.is_over {
            let from = request.sent;
            self.current.get_or_insert_with(|| OutageSpan { from, until_ns: from.time, lacks_node: lacks_node() });
            self.open_requests += 1;
        }
    }

    /// Records a completion. A failure extends the current outage, and an answer ends it.
    pub(crate) fn completed(&mut self, Completion { request, at, is_answer, .. }: &Completion, healed: Option<Moment>) {
        let Some(span) = self.current.as_mut().filter(|_| !request.is_watch) else { return };
        let is_in_outage = request.sent.index >= span.from.index;
        self.open_requests = self.open_requests.saturating_sub(u64::from(is_in_outage));
        if !is_answer {
            span.until_ns = if is_in_outage { at.time } else { span.until_ns };
            return;
        }

        // Subtract the time between the last failure and this request, unless another client was waiting meanwhile.
        let idle_ns = if self.open_requests > 0 { 0 } else { request.sent.time.saturating_sub(span.until_ns) };
        span.until_ns = at.time - idle_ns;
        if span.length_ns() >= SHORTEST_NS && self.past.len() < KEPT {
            self.past.push(*span);
        }

        self.current = None;
        self.open_requests = 0;
        self.is_over = healed.is_some_and(|healed| request.sent.index > healed.index);
    }

    /// The longest outage of each fault, and the longest without one; the longest first.
    pub(crate) fn attributed(&self, faults: &[RecordedFault], names: &Names) -> Vec<Outage> {
        let unended = self.current.iter().filter(|span| span.length_ns() >= SHORTEST_NS).map(|span| (span, false));
        let mut spans: Vec<(&OutageSpan, bool)> = self.past.iter().map(|span| (span, true)).chain(unended).collect();
        spans.sort_by_key(|(span, _)| std::cmp::Reverse(span.length_ns()));

        // Keep the first span of each fault, which is its longest, and then restore their order.
        let mut longest = BTreeMap::new();
        for (order, (span, has_ended)) in spans.into_iter().enumerate() {
            let fault = span.cause(faults);
            let outage = || Outage {
                from_us: span.from.time / 1_000,
                length_us: span.length_ns() / 1_000,
                has_ended,
                fault: fault.map(|fault| fault.f.clone()),
                cause: fault.map(|fault| fault.in_words(names)),
            };
            longest.entry(fault.map(|fault| fault.began.index)).or_insert_with(|| (order, outage()));
        }
        let in_order: BTreeMap<usize, Outage> = longest.into_values().collect();
        in_order.into_values().collect()
    }
}

impl OutageSpan {
    fn length_ns(&self) -> u64 {
        self.until_ns - self.from.time
    }

    /// The latest fault that was active when the outage began, or else the first one during it. An admin action is only
    /// blamed if no other fault fits.
    fn cause<'f>(&self, faults: &'f [RecordedFault]) -> Option<&'f RecordedFault> {
        // The first request may have been on its way when the fault came, so the first tenth counts as the beginning.
        let begin_ns = self.from.time + self.length_ns() / 10;
        let recently_ns = self.from.time.saturating_sub(self.length_ns().max(MIN_AFTERMATH_NS));
        let (earlier, later): (Vec<_>, Vec<_>) = (faults.iter())
            .filter(|fault| fault.may_have_harmed() && fault.onset_ns() < self.until_ns)
            .partition(|fault| fault.onset_ns() <= begin_ns);

        // A fault counts if it ended only recently, or if it killed a node and one was still away.
        let was_active = |fault: &&RecordedFault| {
            fault.ended.is_none_or(|ended| ended.time >= recently_ns) || self.lacks_node && fault.has_killed
        };
        let mut candidates = earlier.into_iter().rev().filter(was_active).chain(later);
        candidates.clone().find(|fault| fault.action.is_none()).or_else(|| candidates.next())
    }
}

impl RecordedFault {
    /// The fault for a sentence, such as `kill #3 (n2)`.
    fn in_words(&self, names: &Names) -> String {
        let single_node = self.node.iter().filter(|node| !self.nodes.contains(node));
        let nodes = Vec::from_iter(single_node.chain(&self.nodes).map(|node| names.name(*node)));
        let place = if nodes.is_empty() { String::new() } else { format!(" ({})", nodes.join(", ")) };
        match &self.action {
            Some(action) => format!("action {action} #{}{place}", self.id),
            None => format!("{} #{}{place}", self.f, self.id),
        }
    }
}
