//! Saved failures: their files, how they are tried again, and when they count as fixed.

pub mod earlier;
mod fingerprint;
pub mod recurrence;
pub mod regressions;
pub(crate) mod remembered;
pub mod rerun;
pub(crate) mod retry_policy;
pub(crate) mod retry_runner;
pub(crate) mod saved_settings;
pub(crate) mod situations;
pub(crate) mod state;
pub(super) mod try_result;
pub(crate) mod verifier;
