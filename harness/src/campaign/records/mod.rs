//! What a campaign stores: its folder, and a line in `runs.jsonl` for each finished run.

pub(crate) mod context;
pub(crate) mod counts;
pub(crate) mod details;
pub(crate) mod draft;
pub(crate) mod entries;
pub(crate) mod expected_causes;
pub(crate) mod failure_summary;
pub(crate) mod folder;
pub(crate) mod identity;
pub(crate) mod journal;
pub(crate) mod line_state;
pub(crate) mod migration;
pub(crate) mod outline;
pub(crate) mod reached;
pub(crate) mod record;
pub(crate) mod relocation;
pub(crate) mod run_groups;
pub(crate) mod run_numbers;
mod run_outcome;
mod scratch;
pub(crate) mod shape;
pub(crate) mod status;
