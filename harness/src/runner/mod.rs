//! From a plan to a verdict: single runs, replays and searches.

mod bin_watch;
pub mod engine;
pub mod execution;
pub(crate) mod expected;
pub(crate) mod host_limits;
pub mod pace;
mod plan_clock;
pub mod planted_bugs;
pub mod replay;
pub(crate) mod sources;
pub mod trace_plan;
pub mod trial;

pub use sources::generator;
