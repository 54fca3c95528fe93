//! Regressions: their files, how they are tried again, and when they count as fixed.
//!
//! A *try* is one run that looks for a saved failure. `retry_policy` chooses the tries, `retry_runner` runs them,
//! `try_result` decides what each shows, and `state` saves the progress for the next campaign.

pub(crate) mod earlier;
mod fingerprint;
pub(crate) mod recurrence;
pub(crate) mod regressions;
pub(crate) mod remembered;
pub(crate) mod rerun;
pub(crate) mod retry_policy;
pub(crate) mod retry_runner;
pub(crate) mod saved_settings;
mod send_rate;
pub(crate) mod situations;
pub(crate) mod state;
pub(super) mod try_result;
pub(crate) mod verifier;
