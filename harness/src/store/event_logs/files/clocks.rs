//! Gives the events of log files the times of their lines, if the user vouches for the clocks (`--clock-skew`).

use std::collections::BTreeMap;

use super::timestamps::{Origin, Timestamp};
use crate::store::event_logs::EventLogs;

/// The error of a timestamp without a fraction, in us.
const WHOLE_SECOND_US: u64 = 1_000_000;

/// The times of the lines that have been read.
pub(super) struct Clocks {
    /// How far the user says that the clocks differ, in us.
    skew_us: u64,
    /// The origin of the first event's timestamp.
    origin: Option<Origin>,
    /// Whether the timestamp of some event has no fraction.
    has_whole_seconds: bool,
    /// By test run and node: the time of its latest line, in ns.
    latest_ns: BTreeMap<(usize, usize), u64>,
}

impl Clocks {
    pub(super) fn new(skew_us: u64) -> Self {
        Self { skew_us, origin: None, has_whole_seconds: false, latest_ns: BTreeMap::new() }
    }

    /// How far two times may be off from each other, in us.
    pub(super) fn skew_us(&self) -> u64 {
        self.skew_us.saturating_add(if self.has_whole_seconds { WHOLE_SECOND_US } else { 0 })
    }

    /// Whether the timestamps name no time zone.
    pub(super) fn are_local(&self) -> bool {
        self.origin != Some(Origin::Utc)
    }

    /// The time of a node's latest line in a test run, in ns.
    pub(super) fn latest_ns(&self, run: usize, node: usize) -> u64 {
        self.latest_ns.get(&(run, node)).copied().unwrap_or(0)
    }

    /// The time of a line that has an event, in ns, or why it has none.
    pub(super) fn time_of_event(&mut self, run: usize, node: usize, line: &str) -> Result<u64, &'static str> {
        let timestamp = Timestamp::of(line).ok_or("it has no timestamp that temblor can read")?;
        if *self.origin.get_or_insert_with(|| timestamp.origin.clone()) != timestamp.origin {
            return Err("its timestamp can't be compared with earlier ones; write them all like 2027-01-09T10:00:01Z");
        }
        self.has_whole_seconds |= !timestamp.is_precise;

        // Threads may write their lines slightly out of order.
        let ns = u64::try_from(timestamp.ns).map_err(|_| "its timestamp is before 1970")?;
        let latest_ns = self.latest_ns(run, node);
        if latest_ns.saturating_sub(ns) / 1_000 > self.skew_us() {
            return Err("its timestamp goes back by more than --clock-skew");
        }
        Ok(ns.max(latest_ns))
    }

    /// Records that a node was running when it wrote this line.
    pub(super) fn record_line(&mut self, run: usize, node: usize, line: &str) {
        let Some(timestamp) = Timestamp::of(line) else { return };
        // The lines of a stack trace or a dump may quote any time, so only a timestamp like those of events counts.
        if self.origin.as_ref() == Some(&timestamp.origin)
            && let Ok(ns) = u64::try_from(timestamp.ns)
        {
            let latest_ns = self.latest_ns.entry((run, node)).or_default();
            *latest_ns = ns.max(*latest_ns);
        }
    }
}

impl EventLogs {
    /// Makes all times count from the first event, and records when each node logged its last line.
    pub(super) fn count_time_from_first_event(&mut self) {
        let events = self.nodes.iter().flat_map(|node| &node.segments).flat_map(|segment| &segment.events);
        let first_ns = events.map(|event| event.at.ns).filter(|ns| *ns > 0).min().unwrap_or(0);

        for node in &mut self.nodes {
            for segment in &mut node.segments {
                segment.ended.ns = segment.ended.ns.saturating_sub(first_ns);
                for event in &mut segment.events {
                    event.at.ns = event.at.ns.saturating_sub(first_ns);
                }
            }
            if let Some(last) = node.segments.last() {
                self.summary.last_lines_ns.insert(node.name.clone(), last.ended.ns);
            }
        }
    }
}
