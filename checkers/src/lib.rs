//! Reads histories of distributed systems and proves which guarantees held.
//!
//! A history ([`op`], [`header`]) is the only input of a checker, and a [`verdict`] its only output. This crate does no IO
//! and shares no code with the nodes that it judges.

mod budgets;
pub mod check;
mod checksum;
mod compat;
mod delivery;
mod edn;
mod excerpt;
mod flight;
pub mod foreign;
pub mod guarantees;
pub mod header;
pub mod isolation;
pub mod judge;
mod latencies;
mod ledger;
pub mod linearizability;
pub mod logs;
pub mod op;
pub mod options;
mod orders;
pub mod outage;
pub mod own;
mod proof;
mod properties;
mod property;
pub mod reader;
pub mod schema;
mod spread;
pub mod statistics;
pub mod status;
pub mod steps;
mod sums;
pub mod table;
mod tally;
mod text;
pub mod verdict;
mod wording;
