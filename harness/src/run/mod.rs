//! The logic of a run, independent of how its nodes run: requests, faults, the history, and the end.
//!
//! The [`conductor`] decides, and sends [`commands`] to its executor ([`crate::executor`]) for everything that it can't
//! do itself. Nothing here does I/O or reads a clock, so tests need no real run.
//!
//! The other modules are its parts. Each owns its state, reads the time and the settings from `state`, and writes to
//! `outputs`.

pub(crate) mod commands;
pub(crate) mod conductor;
mod connections;
pub(crate) mod continuation;
pub(crate) mod coverage;
pub(crate) mod envelope;
pub(crate) mod inputs;
pub(crate) mod lateness;
mod machine_commands;
pub(crate) mod nemesis;
pub(crate) mod node_output;
pub(crate) mod nodes;
pub(crate) mod outcome;
mod outputs;
pub(crate) mod phases;
pub(crate) mod recorder;
pub(crate) mod requests;
pub(crate) mod schedule;
mod scripts;
pub(crate) mod services;
mod state;
mod triggers;
mod truncate;
pub(crate) mod user_tests;

#[cfg(test)]
mod fixture;
