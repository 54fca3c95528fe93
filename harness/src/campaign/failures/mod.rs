//! Failures: which have the same cause, how they are shrunk and kept, and whether earlier ones are still there.

pub mod causes;
pub mod earlier;
mod evidence;
pub(crate) mod failure_summary;
pub(crate) mod follow_up;
pub(crate) mod inquiry;
mod longer_wait;
pub(crate) mod progress;
pub mod recurrence;
pub mod regressions;
pub(crate) mod remembered;
pub mod rerun;
pub(crate) mod retries;
pub(crate) mod saved_settings;
pub(crate) mod situations;
pub mod triage;
