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
const MEANWHILE: f64 = 0.25;
const AT_END: f64 = 0.55;
/// The share of the harm that follows its trigger without any delay.
const AT_ONCE: f64 = 0.2;
/// A bug that needs no fault, and shows within fewer outputs than this, would hardly have got into a test.
const OUTPUTS_MIN: f64 = 30.0;
/// A node may be running again so long before the history records the end of its fault, in ns.
const RECORDING_NS: u64 = 20_000_000;

/// The periods in which the harm may have been done.
pub(super) struct Timing {
    /// Each period in ns, with the chance that harm in it would have shown as it did.
    periods: Vec<(Range<u64>, f64)>,
    /// The window, if an earlier write or message was harmed in it.
    aftermath: Option<Range<u64>>,
    /// The times of the wrong node's outputs.
    output_times: Vec<u64>,
    first_bad_ns: u64,
}

impl Timing {
    pub fn new(window: &Window, observations: &Observations, delay_ns: u64) -> Self {
        let Window { node, last_good, first_bad, harm_time, .. } = window;
        let outputs = Vec::from_iter(observations.outputs_of(*node));
        // A node that has gone silent has missed as many chances as its peers have taken.
        let is_silent = last_good.as_ref().is_some_and(|good| outputs.last().is_none_or(|last| last.time < good.time));
        let counted = observations.outputs_of(if is_silent { None } else { *node });
        let output_times = counted.map(|output| output.time).collect();
        let mut timing = Self { periods: Vec::new(), aftermath: None, output_times, first_bad_ns: first_bad.time };

        let whole_window = last_good.as_ref().map_or(0, |good| good.time)..first_bad.time;
        if *harm_time == HarmTime::Start {
            timing.aftermath = Some(whole_window);
        } else if last_good.is_some() || *harm_time == HarmTime::Anywhere {
            let chance = 1.0 / if timing.has_outputs() { timing.outputs_in(&whole_window) } else { OUTPUTS_MIN };
            timing.periods.push((whole_window, chance));
        }

        if let Some(wrong) = &window.wrong_output {
            // Only outputs of the same kind could have shown it. Any output shows that a node has not crashed yet.
            let kind = outputs.iter().find(|output| output.index == wrong.index).map(|output| output.kind);
            let is_alike = |output: &&Output| output.index < wrong.index && kind.is_none_or(|kind| kind == output.kind);
            let earlier = Vec::from_iter(outputs.into_iter().rev().filter(is_alike).take(MISSES_MAX));
            if earlier.is_empty() {
                // Only the clock is left to go by.
                timing.add_gaps(wrong.time, (1..).map(|nth| wrong.time.saturating_sub(nth * delay_ns)));
            } else {
                timing.add_gaps(wrong.time, earlier.iter().map(|output| output.time));
            }
        }
        timing
    }

    /// Adds the gaps between the outputs that came before the wrong one, from the latest backwards.
    fn add_gaps(&mut self, wrong_ns: u64, earlier_times: impl Iterator<Item = u64>) {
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
    pub fn with_fault(&self, fault: &Range<u64>, delay_ns: u64) -> f64 {
        let share_in =
            |period: &Range<u64>| harm_until(period.end, fault, delay_ns) - harm_until(period.start, fault, delay_ns);
        let in_periods: f64 = self.periods.iter().map(|(period, chance)| chance * share_in(period)).sum();
        let Some(aftermath) = &self.aftermath else { return in_periods };

        // A fault that destroys recent writes could have picked any since this one.
        let age = aftermath.start..fault.end.min(aftermath.end);
        in_periods + share_in(aftermath) / self.outputs_in(&age).max(self.outputs_in(aftermath).sqrt())
    }

    /// The likelihood of these times if the harm needs no fault, and so could have come with any output.
    pub fn without_fault(&self) -> f64 {
        // Only good outputs can speak for the faults before them, and one output is the wrong one.
        if self.output_times.len() <= 1 {
            return 0.0;
        }
        1.0 / self.outputs_in(&(0..self.first_bad_ns)).max(OUTPUTS_MIN)
    }

    /// Whether the wrong node has outputs beyond the two of a witness. Without them, nothing shows that a fault was
    /// harmless.
    pub fn has_outputs(&self) -> bool {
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
    let recovery_ns = fault.end.saturating_sub(RECORDING_NS.min(length_ns / 10));
    AT_BEGIN * since(fault.start) + MEANWHILE * progress + AT_END * since(recovery_ns)
}
