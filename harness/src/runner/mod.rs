//! From a plan to a verdict: single runs, replays and searches.

mod bin_watch;
pub(crate) mod engine;
pub(crate) mod execution;
pub(crate) mod expected;
pub(crate) mod host_limits;
pub(crate) mod pace;
mod plan_clock;
pub(crate) mod planted_bugs;
pub(crate) mod replay;
pub(crate) mod sources;
pub(crate) mod trace_plan;
pub(crate) mod trial;

pub(crate) use sources::generator;
