//! Records when the machine was too busy for harness or nodes, so that the judge does not blame a system for that time.

use serde_json::json;

use crate::run::conductor::Conductor;
use crate::run::order::{Lateness, Order};
use crate::run::recorder::Type;

/// How long a sample is in a run with tests, which have limits, in ns.
const OF_TESTS_NS: u64 = 5_000_000_000;

/// The samples of such a run, or of one whose system promises to serve within a bound. Then each covers a quarter of it.
#[derive(Debug, Default)]
pub(in crate::run) struct Samples {
    /// When the next one is due, in ns.
    pub next_ns: Option<u64>,
    /// When the executor reported last, in ns.
    reported_ns: u64,
    is_awaited: bool,
    /// The time that the awaited one is measured against, if it is for a test that hung, in ns.
    limit_ns: Option<u64>,
    /// The longest delay of the whole run, in ns. It excuses nothing, but explains why a plan's timing was missed.
    delay_ns: Option<u64>,
}

impl Samples {
    pub fn add_delay(&mut self, delay_ns: u64) {
        self.delay_ns = self.delay_ns.max(Some(delay_ns));
    }

    pub fn delay_us(&self) -> Option<u64> {
        self.delay_ns.map(|ns| ns / 1_000)
    }
}

impl Conductor<'_> {
    /// Begins to take them.
    pub(super) fn begin_samples(&mut self) {
        self.phases.samples.reported_ns = self.now_ns;
        self.phases.samples.next_ns = self.sample_ns().map(|span_ns| self.now_ns + span_ns);
        self.orders.extend(self.phases.samples.next_ns.map(|_| Order::Watch));
    }

    /// Takes one if it is due, and the last one at the heal.
    pub(in crate::run) fn sample_lateness(&mut self) {
        if self.phases.samples.next_ns.is_some_and(|next_ns| next_ns <= self.now_ns || self.phases.heals) {
            self.phases.samples.next_ns =
                self.sample_ns().filter(|_| !self.phases.heals).map(|span_ns| self.now_ns + span_ns);
            self.phases.samples.is_awaited = true;
            self.orders.extend([Order::Weigh, Order::Watch]);
        }
    }

    /// Takes one more, for a test that has had this limit after the heal.
    pub(in crate::run) fn sample_since_heal(&mut self, limit_ns: u64) {
        if !std::mem::replace(&mut self.phases.samples.is_awaited, true) {
            self.phases.samples.limit_ns = Some(limit_ns);
            self.orders.push(Order::Weigh);
        }
    }

    /// Takes any report of the executor. Returns whether it was only a sample.
    pub(super) fn take_sample(&mut self, lateness: Lateness) -> bool {
        let Some(span_ns) = self.sample_ns().filter(|_| self.phases.samples.is_awaited) else { return false };
        let span_ns = self.phases.samples.limit_ns.take().unwrap_or(span_ns);
        self.record_lateness(lateness, self.phases.samples.reported_ns, span_ns);
        (self.phases.samples.reported_ns, self.phases.samples.is_awaited) = (self.now_ns, false);
        true
    }

    /// Records the lateness since a time, if it excuses a system that was silent for `span_ns`.
    pub(in crate::run) fn record_lateness(&mut self, lateness: Lateness, since_ns: u64, span_ns: u64) {
        let lateness = lateness.of_settled_nodes();
        if lateness.excuses(span_ns) {
            let value = json!({ "late_us": lateness.worst_us(), "during_us": (self.now_ns - since_ns) / 1_000 });
            self.recorder.nemesis(Type::Info, "late", &value);
        }
    }

    fn sample_ns(&self) -> Option<u64> {
        let of_tests = self.layout.tests.first().filter(|_| !self.is_scripted()).map(|_| OF_TESTS_NS);
        self.guarantees.serves_within_us.map(|us| us.saturating_mul(250)).or(of_tests)
    }
}
