//! Estimates how well the time of a fault explains the time at which a violation showed.
//!
//! Harm can only show in a reply or a delivery ([`Output`]) of the node that went wrong. A node that goes wrong in its
//! first reply after a restart points to that kill, however many seconds lie between them. After a hundred good
//! replies, it hardly does.

use std::ops::Range;

use super::observations::{Observations, Output};
use super::window::{HarmTime, Window};

/// The chance that an output shows the harm that has been done.
const DETECTION_CHANCE: f64 = 0.5;
/// The most outputs in a row that may fail to show the harm.
const MISSES_MAX: usize = 8;
/// The shares of the harm that a fault sets off as it begins, while it lasts, and as it ends. Recovery has most of the
/// bugs.
const AT_BEGIN: f64 = 0.2;
const WHILE_IN_FORCE: f64 = 0.25;
const AT_END: f64 = 0.55;
/// The share of the harm that follows its trigger without any delay.
const AT_ONCE: f64 = 0.2;
/// A bug that needs no fault is assumed to show at most once in so many outputs. A more frequent one would have been
/// noticed before this test.
const OUTPUTS_MIN: f64 = 30.0;
/// A node may be running again so long before the history records the end of its fault, in ns.
const END_RECORDING_LAG_NS: u64 = 20_000_000;

/// The periods in which the harm may have been done.
pub(super) struct Timing {
    /// Each period in ns, with the chance that harm in it would have shown as it did.
    periods: Vec<(Range<u64>, f64)>,
    /// The time from a write or a message to the moment when it was found missing, if the violation is such a loss.
    write_risk_period: Option<Range<u64>>,
    /// The times of the wrong node's outputs.
    output_times: Vec<u64>,
    /// When something was first seen to be wrong.
    first_bad_ns: u64,
}

impl Timing {
    pub(super) fn new(window: &Window, observations: &Observations, delay_ns: u64) -> Self {
        let Window { node, last_good, first_bad, harm_time, .. } = window;
        let outputs = Vec::from_iter(observations.outputs_of(*node));
        // A node that has gone silent has no outputs of its own. Count all nodes' outputs as its chances to show harm.
        let is_silent = last_good.as_ref().is_some_and(|good| outputs.last().is_none_or(|last| last.time < good.time));
        let counted_outputs = observations.outputs_of(if is_silent { None } else { *node });
        let output_times = counted_outputs.map(|output| output.time).collect();
        let mut timing =
            Self { periods: Vec::new(), write_risk_period: None, output_times, first_bad_ns: first_bad.time };

        // The harm lies between the last good observation and the first bad one.
        let whole_window = last_good.as_ref().map_or(0, |good| good.time)..first_bad.time;
        if *harm_time == HarmTime::Start {
            timing.write_risk_period = Some(whole_window);
        } else if last_good.is_some() || *harm_time == HarmTime::Anywhere {
            let chance = 1.0 / if timing.has_outputs() { timing.outputs_in(&whole_window) } else { OUTPUTS_MIN };
            timing.periods.push((whole_window, chance));
        }

        // It may also have been done earlier, and stayed hidden through a few outputs.
        if let Some(wrong) = &window.wrong_output {
            // Only outputs of the same kind could have shown it. Any output shows that a node has not crashed yet.
            let kind = outputs.iter().find(|output| output.index == wrong.index).map(|output| output.kind);
            let is_alike = |output: &&Output| output.index < wrong.index && kind.is_none_or(|kind| kind == output.kind);
            let earlier = Vec::from_iter(outputs.into_iter().rev().filter(is_alike).take(MISSES_MAX));
            if earlier.is_empty() {
                // Without earlier outputs, assume one every `delay_ns`.
                timing.add_periods_between_outputs(
                    wrong.time,
                    (1..).map(|nth| wrong.time.saturating_sub(nth * delay_ns)),
                );
            } else {
                timing.add_periods_between_outputs(wrong.time, earlier.iter().map(|output| output.time));
            }
        }
        timing
    }

    /// Adds the periods between the outputs that came before the wrong one, from the latest backwards. Each output that
    /// failed to show the harm makes the periods before it less likely.
    fn add_periods_between_outputs(&mut self, wrong_ns: u64, earlier_times: impl Iterator<Item = u64>) {
        let mut end_ns = wrong_ns;
        let mut chance = DETECTION_CHANCE;
        for begin_ns in earlier_times.chain([0]).take(MISSES_MAX) {
            self.periods.push((begin_ns..end_ns, chance));
            end_ns = begin_ns;
            chance *= 1.0 - DETECTION_CHANCE;
        }
    }

    /// The likelihood of these times if a fault in this period did the harm. Half of its delayed harm comes within
    /// `delay_ns`.
    pub(crate) fn with_fault(&self, fault: &Range<u64>, delay_ns: u64) -> f64 {
        let share_in =
            |period: &Range<u64>| harm_until(period.end, fault, delay_ns) - harm_until(period.start, fault, delay_ns);
        let in_periods: f64 = self.periods.iter().map(|(period, chance)| chance * share_in(period)).sum();
        let Some(write_risk_period) = &self.write_risk_period else { return in_periods };

        // A fault that destroys recent writes is less likely to hit this one, the more outputs lie between the two.
        let age = write_risk_period.start..fault.end.min(write_risk_period.end);
        in_periods + share_in(write_risk_period) / self.outputs_in(&age).max(self.outputs_in(write_risk_period).sqrt())
    }

    /// The likelihood of these times if the harm needs no fault, and so could have come with any output.
    pub(crate) fn without_fault(&self) -> f64 {
        // If the wrong output is the only one, nothing suggests that the node would go wrong without a fault.
        if self.output_times.len() <= 1 {
            return 0.0;
        }
        1.0 / self.outputs_in(&(0..self.first_bad_ns)).max(OUTPUTS_MIN)
    }

    /// Whether the wrong node has outputs beyond the two of a witness. Without them, nothing shows that a fault was
    /// harmless.
    pub(crate) fn has_outputs(&self) -> bool {
        self.output_times.len() > 2
    }

    /// The number of outputs in a period, but at least one.
    fn outputs_in(&self, period: &Range<u64>) -> f64 {
        let until = |ns: u64| self.output_times.partition_point(|time| *time <= ns);
        until(period.end).saturating_sub(until(period.start)).max(1) as f64
    }
}

/// The chance that a harmful fault in this period has done its harm by this time.
fn harm_until(time: u64, fault: &Range<u64>, delay_ns: u64) -> f64 {
    let since = |trigger_ns: u64| match time.saturating_sub(trigger_ns) as f64 {
        0.0 => 0.0,
        passed => AT_ONCE + (1.0 - AT_ONCE) * passed / (passed + delay_ns as f64),
    };

    let length_ns = fault.end.saturating_sub(fault.start).max(1);
    let progress = time.saturating_sub(fault.start).min(length_ns) as f64 / length_ns as f64;
    let recovery_ns = fault.end.saturating_sub(END_RECORDING_LAG_NS.min(length_ns / 10));
    AT_BEGIN * since(fault.start) + WHILE_IN_FORCE * progress + AT_END * since(recovery_ns)
}
