//! How many drawn plans it takes to find each planted bug, over many seeds: `cargo bench -p temblor --bench planted_bugs [-- FINDS NAME]`.
//!
//! Each bug gets the plans of the seeds from 1 on in `sim`, until so many of them have found it. NAME selects one algorithm or
//! bug. The result does not depend on the machine. Compare the tables of two commits to see whether a change of the planner has made a bug rarer.

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod figures;

use anyhow::{Context, Result, ensure};
use temblor::cli::SystemArgs;
use temblor::runner::hunt::{plan, violates};
use temblor::runner::trial::Trials;
use temblor::systems::System;
use temblor_node::bugs::{BUGS, BugEntry};

/// The most plans for each find that is wanted.
const PLANS_MAX: u64 = 400;

fn main() -> Result<()> {
    figures::heading("cargo bench -p temblor --bench planted_bugs");
    let words: Vec<String> = std::env::args().skip(1).filter(|word| word != "--bench").collect();
    let is_meant = |bug: &&BugEntry| words.get(1).is_none_or(|name| name == bug.name || name == bug.algorithm);
    ensure!(BUGS.iter().any(|bug| is_meant(&bug)), "no bug and no algorithm has this name");
    let wanted = words.first().map_or(Ok(20), |word| word.parse::<u64>()).context("FINDS is not a number")?;
    println!("| bug | plans | finds | plans until found |\n|{}", " --- |".repeat(4));
    let mut means = Vec::new();
    for bug in BUGS.iter().filter(is_meant) {
        let (plans, finds) = count(bug, wanted)?;
        means.push(plans as f64 / finds as f64);
        println!("| {} | {plans} | {finds} | {:.1} |", bug.name, means[means.len() - 1]);
    }
    let (found, median) = (means.iter().filter(|mean| mean.is_finite()).count(), figures::median(&mut means));
    println!(
        "found {found} of {}; plans until found: median {median:.1}, at most {:.1}",
        means.len(),
        means[means.len() - 1]
    );
    Ok(())
}

/// How many plans ran, and how many of them found the bug.
fn count(bug: &BugEntry, wanted: u64) -> Result<(u64, u64)> {
    let args = SystemArgs { algorithm: bug.algorithm.to_owned(), over: None, fanout: None, http: false };
    let system = System::find(&args, Some(bug.name))?;
    let (trials, mut plans, mut finds) = (Trials::simulated(&system), 0, 0);
    while finds < wanted && plans < PLANS_MAX.saturating_mul(wanted) {
        plans += 1;
        finds += u64::from(violates(&trials.run(&plan(&trials, plans)?)?.verdict, bug.property));
    }
    Ok((plans, finds))
}
