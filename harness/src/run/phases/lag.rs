//! Measures lag ([`Lateness`]): how long the harness or the nodes waited for a CPU on a busy host.
//!
//! The executor measures from `start_measuring_lag` until `request_lag_report`. If time limits apply during the faults,
//! the lag is sampled periodically until the heal. Enough lag becomes a `late` line in the history, so that the checker
//! does not blame the system for that time.
//!
//! Reports arrive later, as inputs. The conductor offers each to `record` first, and otherwise gives it to the phase
//! that `await_lag_report` has entered.

use crate::run::lateness::Lateness;
use crate::run::outputs::Outputs;
use crate::run::state::Run;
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
    pub(crate) fn add_delay(&mut self, delay_ns: u64) {
        self.delay_ns = self.delay_ns.max(Some(delay_ns));
    }

    pub(crate) fn delay_us(&self) -> Option<u64> {
        self.delay_ns.map(|ns| ns / 1_000)
    }

    /// Begins the periodic sampling, if the run needs it.
    pub(crate) fn begin(&mut self, run: &Run<'_>, out: &mut Outputs) {
        self.reported_ns = run.now_ns;
        self.next_ns = sample_interval_ns(run).map(|span_ns| run.now_ns + span_ns);
        if self.next_ns.is_some() {
            out.start_measuring_lag();
        }
    }

    /// Requests a sample if one is due, and the last one at the heal.
    pub(crate) fn sample(&mut self, run: &Run<'_>, out: &mut Outputs) {
        if self.next_ns.is_some_and(|next_ns| next_ns <= run.now_ns || run.phases.has_heal_begun) {
            self.next_ns = if run.phases.has_heal_begun {
                None
            } else {
                sample_interval_ns(run).map(|span_ns| run.now_ns + span_ns)
            };
            self.is_awaited = true;
            out.request_lag_report();
            out.start_measuring_lag();
        }
    }

    /// Requests an extra sample for a test that has exceeded this time limit after the heal.
    pub(crate) fn sample_for_overdue_test(&mut self, limit_ns: u64, out: &mut Outputs) {
        if !self.is_awaited {
            self.is_awaited = true;
            self.test_limit_ns = Some(limit_ns);
            // The measurement that is under way continues.
            out.request_lag_report();
        }
    }

    /// Records a lag report as a sample, if one is awaited. Returns false if the report is for the current phase.
    pub(crate) fn record(&mut self, lag: Lateness, run: &Run<'_>, out: &mut Outputs) -> bool {
        if !self.is_awaited {
            return false;
        }
        let Some(span_ns) = sample_interval_ns(run) else { return false };

        let span_ns = self.test_limit_ns.take().unwrap_or(span_ns);
        out.record_lag_if_excusing(lag, self.reported_ns, span_ns, run);
        self.reported_ns = run.now_ns;
        self.is_awaited = false;
        true
    }
}

/// The sampling interval, if the run needs samples: the shortest time within which it requires something.
fn sample_interval_ns(run: &Run<'_>) -> Option<u64> {
    let overlap_ns = run.guarantees.leader_overlap_ns().max(OVERLAP_SAMPLE_MIN_NS);
    let for_leaders = judges(run.task.header, "one-leader-at-a-time").then_some(overlap_ns);
    for_leaders.into_iter().chain(service_sample_interval_ns(run)).min()
}

/// The sampling interval for promises about service, if the run has any. The first case that applies decides:
/// 1. a quarter of the time within which the system promises to serve;
/// 2. a fixed interval if the user's tests run;
/// 3. the time to settle, if the checker judges fault-free periods or the order between consumers.
fn service_sample_interval_ns(run: &Run<'_>) -> Option<u64> {
    if let Some(within_us) = run.guarantees.serves_within_us {
        // 1,000 ns per us, divided by 4.
        return Some(within_us.saturating_mul(250));
    }
    // In a scripted run, the user's script replaces the plan. That script is listed among the tests.
    let for_tests = (!run.layout.tests.is_empty() && !run.is_scripted()).then_some(TEST_SAMPLE_NS);
    let has_consumer_groups = !run.guarantees.messaging.consumer_groups.is_empty();
    let judges_times = run.demands_deliveries() || run.demands_leaders() || has_consumer_groups;
    for_tests.or(judges_times.then_some(run.task.bound_ms.max(1) * 1_000_000))
}
