//! The command as a user has it, what it leaves, and that all of it fits together. `cargo test -p temblor --test suite replay` runs the
//! tests of one module.
//!
//! They are one program since linking it takes longer than most of them. Tests whose tools may be absent are in `trials.rs`.

mod command;

mod campaigns;
mod compose;
mod demo;
mod descriptors;
mod diff;
mod doctor;
mod exit_codes;
mod explain;
mod exports;
mod faults;
mod foreign;
mod formats;
mod front_door;
mod grounds;
mod interruption;
mod lectures;
mod once_wrong;
mod pinned;
mod readme;
mod reboots;
mod refusals;
mod released;
mod renderings;
mod replay;
mod serve;
mod starved;
mod tidy;
mod virtual_time;
