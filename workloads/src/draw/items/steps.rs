//! The steps of a recording: what a node did in a situation, as far as a fault can be aimed at it.

use serde::{Deserialize, Serialize};

use super::Occurrence;
use crate::plan::{Behaviour, Call};

/// Logs are read at intervals, so a fault can't come between two lines that are closer than this, us.
const TOGETHER_US: u64 = 30_000;
/// The most calls and the most lines that a recording keeps.
const CALLS_MAX: usize = 150;
const LINES_MAX: usize = 40;

/// A kind of call, a line of a log, an event or a burst of packets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// The step's name as an event in a plan.
    pub event: String,
    /// How often the step occurred.
    pub times: u32,
    /// For a kind of remote call, each of its occurrences.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub calls: Vec<Occurrence>,
}

impl Step {
    /// The steps of a node that showed these events: each with its first time, in us, and its count. Lines that come
    /// together count once, and packets only count if there is nothing else.
    pub fn of_events<'a>(events: impl Iterator<Item = (u64, &'a str, u32)>) -> Vec<Self> {
        let mut events = Vec::from_iter(events);
        events.sort_by_key(|(at_us, ..)| *at_us);

        // Merge the repeats of each event, in the order of first occurrence.
        let mut steps: Vec<(u64, Self)> = Vec::new();
        for (at_us, event, times) in events {
            match steps.iter_mut().find(|(_, step)| step.event == event) {
                Some((_, step)) => step.times = step.times.saturating_add(times),
                None => steps.push((at_us, Self { event: event.to_owned(), times, calls: Vec::new() })),
            }
        }

        // Keep the steps that a fault can be aimed at, up to the limits.
        let has_only_packets = !steps.iter().any(|(_, step)| step.call().is_some() || step.is_log_line());
        let mut previous_line_us = None;
        let mut line_count = 0;
        let mut calls = 0;
        steps.retain(|(at_us, step)| match Behaviour::parse(&step.event) {
            Some(Behaviour::Logs(_)) => {
                let is_apart = previous_line_us.replace(*at_us).is_none_or(|before_us| at_us - before_us > TOGETHER_US);
                if is_apart {
                    line_count += 1;
                }
                is_apart && line_count <= LINES_MAX
            }
            Some(Behaviour::Calls(..)) => {
                calls += 1;
                calls <= CALLS_MAX
            }
            Some(Behaviour::Burst(_)) => has_only_packets,
            None => true,
        });
        steps.into_iter().map(|(_, step)| step).collect()
    }

    pub(super) fn call(&self) -> Option<(Call, &str)> {
        if let Behaviour::Calls(call, file) = Behaviour::parse(&self.event)? { Some((call, file)) } else { None }
    }

    pub(super) fn is_log_line(&self) -> bool {
        self.event.starts_with("log:")
    }

    /// The occurrences to try, from 1, the most promising first: the ends of a sequence differ most from the rest.
    pub(super) fn occurrences(&self) -> Vec<u32> {
        let is_counted = Behaviour::parse(&self.event).is_some() && !self.is_log_line();
        let last = if is_counted { self.times.max(1) } else { 1 };
        let mut all = Vec::new();
        for nth in [1, last, 2, last - 1, last.saturating_sub(2), 3, last / 2, last.saturating_sub(3)] {
            if (1..=last).contains(&nth) && !all.contains(&nth) {
                all.push(nth);
            }
        }
        all
    }

    /// Describes the `nth` occurrence: `rename *.snap`, `sync *.wal #3`, `the line "saved *"`.
    pub(super) fn in_words(&self, nth: u32) -> String {
        match Behaviour::parse(&self.event) {
            Some(Behaviour::Calls(call, file)) if nth > 1 => format!("{} {file} #{nth}", call.name()),
            Some(Behaviour::Calls(call, file)) => format!("{} {file}", call.name()),
            Some(Behaviour::Logs(text)) => format!("the line \"{text}\""),
            Some(Behaviour::Burst(_)) => format!("packet burst #{nth}"),
            None => format!("the event {}", self.event),
        }
    }
}
