//! Estimates from the arrival times of log lines, for histories that lack the exact facts.
//!
//! - [`backlogs`] serves only histories without a demand, which temblor 0.7 or earlier recorded.
//! - [`send_times`] serves those too, and senders that are not declared to be `flushed`.

pub(crate) mod backlogs;
pub(crate) mod send_times;
mod shared_lag;

use super::Logs;
use crate::ledger::faults::Moment;

/// Lines that arrive within this time may have come out of a block buffer together, ns.
const BLOCK_NS: u64 = 5_000_000;

/// Whether the time of a line shows when it arrived. The lines after the final SIGTERM are read at once, and all get
/// the same time.
fn has_arrival_time(at: Moment, logs: &Logs) -> bool {
    logs.stopped.is_none_or(|line| at.index < line)
}
