//! From a plan to a verdict: single runs, replays and searches.

mod bin_watch;
pub(crate) mod engine;
pub mod execution;
pub(crate) mod expected;
pub(crate) mod explore;
pub(crate) mod feedback;
pub mod generator;
pub mod hunt;
pub mod pace;
mod plan_clock;
pub mod replay;
pub mod trace_plan;
pub mod trial;
pub(crate) mod worklist;
