//! Measures the load of programs that send messages by themselves. No plan fixes that load, so a bug can vanish because
//! a sender got slower.
//!
//! A send counts whether or not it was accepted, so that a fix by backpressure leaves the rate as it is.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::path::Path;

use anyhow::{Context, Result};
use temblor_workloads::plan::{Ask, Plan};

use crate::store::export::moments::Op;
use crate::store::history::History;

const SECOND_NS: u64 = 1_000_000_000;
const HOUR_NS: u64 = 3_600 * SECOND_NS;

/// The sends per hour of all nodes in the run in this folder. It is 0 if the plan has the sends.
pub(super) fn sends_per_hour(plan: &Plan, run: &Path) -> Result<u64> {
    if plan.operations.iter().any(|operation| operation.ask == Ask::Broadcast) {
        return Ok(0);
    }

    let history = History::open(run)?;
    let mut times_by_sender: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    for line in BufReader::new(history.bytes()?).lines() {
        let line = line.with_context(|| history.failed())?;
        // A send that has failed is no broadcast.
        if (line.contains(r#""f":"broadcast""#) || line.contains(r#""f":"log-send""#))
            && let Ok(op) = serde_json::from_str::<Op>(&line)
            && op.value["probe"] != true
            && let Some(sender) = op.process.as_str()
        {
            times_by_sender.entry(sender.to_owned()).or_default().push(op.time);
        }
    }
    Ok(times_by_sender.into_values().map(usual_rate).fold(0, u64::saturating_add))
}

/// The usual rate of one sender, per hour. Its sends are cut into periods that each begin with a send, and last at least
/// a second. Their median ignores outages and the length of the run, so it also holds for a shrunk plan.
fn usual_rate(mut times_ns: Vec<u64>) -> u64 {
    times_ns.sort_unstable();
    let mut rates = Vec::new();
    let mut first = 0;
    for (position, time_ns) in times_ns.iter().enumerate() {
        let period_ns = time_ns - times_ns[first];
        if period_ns >= SECOND_NS {
            rates.push(per_hour(position - first, period_ns));
            first = position;
        }
    }
    rates.sort_unstable();
    rates.get(rates.len() / 2).copied().unwrap_or(per_hour(times_ns.len(), SECOND_NS))
}

fn per_hour(sends: usize, period_ns: u64) -> u64 {
    u64::try_from(sends as u128 * u128::from(HOUR_NS) / u128::from(period_ns)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    /// The rate per minute of a sender that sends `burst` messages at each step in these ranges of milliseconds.
    fn rate(ranges_ms: &[Range<u64>], step_ms: usize, burst: usize) -> u64 {
        let times_ms = ranges_ms.iter().flat_map(|range| range.clone().step_by(step_ms));
        super::usual_rate(times_ms.flat_map(|ms| vec![ms * 1_000_000; burst]).collect()) / 60
    }

    #[test]
    fn the_rate_follows_the_size_of_bursts_and_the_time_between_them() {
        let run = [0..15_000, 15_000..30_000];
        assert_eq!(rate(&run, 1_000, 12), 720);
        assert_eq!(rate(&run, 5_000, 12), 144);
        assert_eq!(rate(&run, 500, 1), 120);
        assert_eq!(rate(&run, 15_000, 1), 4);
    }

    #[test]
    fn an_outage_or_a_late_start_does_not_change_the_rate() {
        assert_eq!(rate(&[0..500, 20_000..21_500], 100, 1), 600);
        assert_eq!(rate(&[40_000..42_000, 50_000..53_000], 100, 1), 600);
    }

    #[test]
    fn a_sender_that_finishes_at_once_is_measured_by_its_messages() {
        assert_eq!(rate(&[0..100, 100..200], 10, 1), 20 * 60);
    }
}
