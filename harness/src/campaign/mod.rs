//! Campaigns: many runs from one file, with a reliable result in the morning.
//!
//! Each layer imports only from those above it:
//!
//! ```text
//! settings    the campaign file, its cells and its shards
//! records     the folder and the journal
//! search      the sources of plans for runs that learn from each other
//! regression  saved failures, and whether they are still there
//! triage      new failures: their causes and their smallest plans
//! pool        the threads that make the runs
//! reports     the summary, in all its forms
//! session     one invocation of a campaign, which calls these layers in order
//! ```
//!
//! All reports are computed from `runs.jsonl` and the campaign's outline alone. So to merge shards, temblor only has to
//! join their journals.

pub(crate) mod pool;
pub(crate) mod records;
pub(crate) mod regression;
pub(crate) mod reports;
pub(crate) mod search;
pub(crate) mod session;
pub(crate) mod settings;
#[cfg(test)]
mod tests;
pub(crate) mod triage;

/// The JSON Schema (2020-12) of a campaign file, as JSON.
pub(crate) const SCHEMA: &str = include_str!("../../campaign.schema.json");
