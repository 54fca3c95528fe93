//! The command as a user has it, what it leaves, and that all of it fits together. `cargo test --test suite replay::` runs one module.
//!
//! This is one program, so that all tests share one pool. It also starts itself again as the nodes that misbehave.

#[macro_use(apply)]
extern crate macro_rules_attribute;

#[macro_use]
mod runner;

mod adapters;
mod browser;
mod campaigns;
mod clocks;
mod command;
mod compose;
mod containment;
mod contract;
mod demo;
mod demonstrations;
mod described;
mod descriptors;
mod diff;
mod disks;
mod doctor;
mod encodings;
mod evidence;
mod exit_codes;
mod explain;
mod exports;
mod fault_timeline;
mod faults;
mod flags;
mod foreign;
mod formats;
mod front_door;
mod images;
mod in_machines;
mod interruption;
mod lectures;
mod machines;
mod maelstrom_nodes;
mod manual;
mod matrix;
mod misbehaving;
mod nights;
mod once_wrong;
mod order;
mod own_node;
mod pinned;
mod python_node;
mod readme;
mod real_systems;
mod reboots;
mod refusals;
mod released;
mod renderings;
mod replay;
mod same_on_executors;
mod schemas;
mod sensitivity;
mod serve;
mod starved;
mod storms;
mod syncs;
mod tidy;
mod virtual_time;

use std::process::ExitCode;

/// The tests that sleep for longest. They start first, and the computing ones fill the time that they leave.
const FIRST: &[&str] = &[
    "manual",
    "described::screening",
    "interruption::sigkill_at_any_moment",
    "described::a drawn",
    "readme",
    "virtual_time",
    "real_systems",
    "misbehaving",
    "described",
    "images",
    "disks",
    "clocks",
    "own_node",
];

fn main() -> ExitCode {
    if let Some(code) = containment::play()
        .or_else(contract::play)
        .or_else(misbehaving::play)
        .or_else(in_machines::play)
        .or_else(described::own_tests::play)
    {
        return code;
    }
    command::heed_interrupts();
    let modules = [
        ("manual", manual::transcripts::trials()),
        ("real_systems", real_systems::trials()),
        ("same_on_executors", same_on_executors::trials()),
        ("flags", flags::trials()),
        ("nights", nights::trials()),
        ("order", order::trials()),
        ("adapters", adapters::trials()),
        ("described", described::trials()),
        ("images", images::trials()),
        ("clocks", clocks::trials()),
        ("disks", disks::trials()),
        ("own_node", own_node::trials()),
        ("in_machines", in_machines::trials()),
        ("machines", machines::trials()),
        ("python_node", python_node::trials()),
        ("maelstrom_nodes", maelstrom_nodes::trials()),
        ("demonstrations", demonstrations::trials()),
        ("matrix", matrix::trials()),
        ("browser", browser::trials()),
        ("syncs", syncs::trials()),
        ("misbehaving", misbehaving::trials()),
        ("contract", contract::trials()),
        ("containment", containment::trials()),
    ];
    let trials = modules.into_iter().flat_map(|(module, trials)| trials.into_iter().map(move |of| of.within(module)));
    runner::run(trials.collect(), FIRST)
}
