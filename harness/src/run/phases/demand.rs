//! Checks that a system whose events come from logs works again after `settle`.
//!
//! The demand follows the drain. It lasts until the logs show all that the promises require, including a fresh message,
//! or until what is missing has had another `settle`. The conductor does not see those events, so it asks the executor.
//!
//! During the main phase, the conductor only records the fault-free periods that are longer than `settle`.
//!
//! The [`Demand`] lives in `Phase::Demanding`. Each poll has the executor judge a preview of the history.

use crate::run::lateness::Lateness;

/// The state of a demand.
#[derive(Clone, Copy, Debug)]
pub(in crate::run) struct Demand {
    /// When the demand began, in ns.
    pub begun_ns: u64,
    /// When the latest preview was requested, in ns.
    pub preview_requested_ns: u64,
    /// When the next preview is due, in ns.
    pub poll_ns: u64,
    /// Whether the drain's obligations were met and, once the demand is over, its own.
    pub nothing_owed: bool,
    /// Whether the drain repeated an earlier one.
    pub is_extra_time: bool,
    /// The lag during the drain before the demand.
    pub drain_lag: Lateness,
}
