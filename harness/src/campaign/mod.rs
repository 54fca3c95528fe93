//! Campaigns: many runs from one file, with a reliable result in the morning.
//!
//! Each layer imports only from those above it:
//!
//! ```text
//! settings  the campaign file, its combinations and its shards
//! records   the folder and the journal
//! search    the sources of plans for runs that learn from each other
//! failures  causes, triage and regressions
//! pool      the threads that make the runs
//! reports   the summary, in all its forms
//! session   the sequence of all this
//! ```
//!
//! All reports are computed from `runs.jsonl` and the campaign's outline alone. So to join shards, temblor only has to join their lines.

mod failures;
pub mod pool;
mod records;
mod reports;
pub(crate) mod search;
pub(crate) mod session;
mod settings;
#[cfg(test)]
mod tests;

pub use crate::runner::pace;
pub use failures::{causes, earlier, recurrence, regressions, rerun, triage};
pub(crate) use failures::{follow_up, inquiry, progress, remembered, retries, saved_settings, situations};
pub use pool::{canary, disk_quota as quota};
pub(crate) use records::notes;
pub use records::{folder, identity, journal, outline, reached, record, shape, status};
pub(crate) use reports::brief;
pub use reports::{junit, matrix, page, report, services, summary};
pub use settings::{cells, definition, file, presets, schedule, shard};

#[doc(hidden)]
#[allow(deprecated, reason = "released names")]
pub use crate::compat::nested::{crew, relapse, retrial};

/// The JSON Schema (2020-12) of a campaign file, as JSON.
pub const SCHEMA: &str = include_str!("../../campaign.schema.json");
