//! Measures lag ([`Lateness`]): how long the harness or the nodes waited for a CPU on a busy host.
//!
//! The executor measures from `start_measuring_lag` until `request_lag_report`. If time limits apply during the faults,
//! the lag is sampled periodically until the heal. Enough lag becomes a `late` line in the history, so that the checker
//! does not blame the system for that time.
//!
//! Reports arrive later, as events. The conductor offers each to `record_lag_sample` first, and otherwise gives it to
//! the phase that `await_lag_report` has entered.
//!
//! The state of the sampling is `phases.lag_samples`.

use serde_json::json;

use super::Phase;
use crate::run::commands::Command;
use crate::run::conductor::Conductor;
use crate::run::lateness::Lateness;
use crate::run::recorder::Type;
use crate::store::event_logs::judges;

/// The sampling interval in a run with the user's test commands, which have time limits, in ns.
const TEST_SAMPLE_NS: u64 = 5_000_000_000;
/// The shortest sampling interval for a bound on the overlap of leaders, in ns. With less, any host would seem busy.
const OVERLAP_SAMPLE_MIN_NS: u64 = 500_000_000;

/// The state of the periodic sampling.
#[derive(Debug, Default)]
pub(in crate::run) struct LagSamples {
    /// When the next sample is due, in ns.
    pub next_ns: Option<u64>,
    /// When the executor reported last, in ns.
    reported_ns: u64,
    /// Whether the executor's next report is a sample.
    is_awaited: bool,
    /// The time limit of a test that hung, if the awaited sample was taken for that test, in ns.
    test_limit_ns: Option<u64>,
    /// The run's longest wait for a CPU, in ns. It excuses nothing, but explains why a plan's timing was missed.
    delay_ns: Option<u64>,
}

impl LagSamples {
    pub fn add_delay(&mut self, delay_ns: u64) {
        self.delay_ns = self.delay_ns.max(Some(delay_ns));
    }

    pub fn delay_us(&self) -> Option<u64> {
        self.delay_ns.map(|ns| ns / 1_000)
    }
}

impl Conductor<'_> {
    /// Begins the periodic sampling, if the run needs it.
    pub(super) fn begin_lag_samples(&mut self) {
        self.phases.lag_samples.reported_ns = self.now_ns;
        self.phases.lag_samples.next_ns = self.sample_interval_ns().map(|span_ns| self.now_ns + span_ns);
        if self.phases.lag_samples.next_ns.is_some() {
            self.start_measuring_lag();
        }
    }

    /// Requests a sample if one is due, and the last one at the heal.
    pub(in crate::run) fn sample_lag(&mut self) {
        if self.phases.lag_samples.next_ns.is_some_and(|next_ns| next_ns <= self.now_ns || self.phases.has_heal_begun) {
            self.phases.lag_samples.next_ns = if self.phases.has_heal_begun {
                None
            } else {
                self.sample_interval_ns().map(|span_ns| self.now_ns + span_ns)
            };
            self.phases.lag_samples.is_awaited = true;
            self.request_lag_report();
            self.start_measuring_lag();
        }
    }

    /// Requests an extra sample for a test that has exceeded this time limit after the heal.
    pub(in crate::run) fn sample_lag_for_overdue_test(&mut self, limit_ns: u64) {
        if !self.phases.lag_samples.is_awaited {
            self.phases.lag_samples.is_awaited = true;
            self.phases.lag_samples.test_limit_ns = Some(limit_ns);
            // The measurement that is under way continues.
            self.request_lag_report();
        }
    }

    /// Begins a new measurement of the lag, for a phase with a time limit.
    pub(in crate::run) fn start_measuring_lag(&mut self) {
        self.outbox.push(Command::ResetLag);
    }

    /// Requests the lag since the measurement began.
    fn request_lag_report(&mut self) {
        self.outbox.push(Command::MeasureLag);
    }

    /// Requests the result of the measurement, and enters the phase that waits for it.
    pub(in crate::run) fn await_lag_report(&mut self, phase: Phase) {
        self.request_lag_report();
        self.phases.current = phase;
    }

    /// Records a lag report as a sample, if one is awaited. Returns false if the report is for the current phase.
    pub(super) fn record_lag_sample(&mut self, lag: Lateness) -> bool {
        if !self.phases.lag_samples.is_awaited {
            return false;
        }
        let Some(span_ns) = self.sample_interval_ns() else { return false };

        let span_ns = self.phases.lag_samples.test_limit_ns.take().unwrap_or(span_ns);
        self.record_lag_if_excusing(lag, self.phases.lag_samples.reported_ns, span_ns);
        self.phases.lag_samples.reported_ns = self.now_ns;
        self.phases.lag_samples.is_awaited = false;
        true
    }

    /// Records the lag since `since_ns` as a `late` line, if it excuses a system that was silent for `span_ns`.
    pub(in crate::run) fn record_lag_if_excusing(&mut self, lag: Lateness, since_ns: u64, span_ns: u64) {
        // Drop the host-wide lag, which only stands in for the short-lived processes of starting nodes. The rest is an
        // excuse if the harness lagged for a tenth of the span, or a node for a third.
        let lag = lag.without_host_wait();
        if lag.excuses(span_ns) {
            let value = json!({ "late_us": lag.worst_us(), "during_us": (self.now_ns - since_ns) / 1_000 });
            self.recorder.nemesis(Type::Info, "late", &value);
        }
    }

    /// The sampling interval, if the run needs samples: the shortest time within which it requires something.
    fn sample_interval_ns(&self) -> Option<u64> {
        let overlap_ns = self.guarantees.leader_overlap_ns().max(OVERLAP_SAMPLE_MIN_NS);
        let for_leaders = judges(self.task.header, "one-leader-at-a-time").then_some(overlap_ns);
        for_leaders.into_iter().chain(self.service_sample_interval_ns()).min()
    }

    /// The sampling interval for promises about service, if the run has any. The first case that applies decides:
    /// 1. a quarter of the time within which the system promises to serve;
    /// 2. a fixed interval if the user's tests run;
    /// 3. the time to settle, if the checker judges fault-free periods or the order between consumers.
    fn service_sample_interval_ns(&self) -> Option<u64> {
        if let Some(within_us) = self.guarantees.serves_within_us {
            // 1,000 ns per us, divided by 4.
            return Some(within_us.saturating_mul(250));
        }
        // In a scripted run, the user's script replaces the plan. That script is listed among the tests.
        let for_tests = (!self.layout.tests.is_empty() && !self.is_scripted()).then_some(TEST_SAMPLE_NS);
        let has_consumer_groups = !self.guarantees.messaging.consumer_groups.is_empty();
        let judges_times = self.demands_deliveries() || self.demands_leaders() || has_consumer_groups;
        for_tests.or(judges_times.then_some(self.task.bound_ms.max(1) * 1_000_000))
    }
}
