//! Linearizability: the search against brute force on random histories, and what it makes of long ones.
//!
//! `cargo test` tries some hundred thousand small histories, always the same. For more, say for how many seconds; then they are others
//! each time:
//!
//! ```text
//! TEMBLOR_LINEARIZE_S=3600 cargo test --release -p temblor-checkers --test judge against -- --nocapture
//! ```

#![allow(clippy::disallowed_methods, reason = "for how long histories are tried, the environment and the clock say")]
#![allow(clippy::print_stdout, reason = "how many were tried is what one asks for")]

mod against_brute_force;
mod aims;
mod cores;
pub(crate) mod dice;
mod foreign;
mod limits;
