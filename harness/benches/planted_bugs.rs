//! How many drawn plans it takes to find each planted bug, over many seeds: `cargo bench -p temblor --bench planted_bugs [-- FINDS NAME]`.
//!
//! Each bug gets the plans of the seeds from 1 on in `sim`, until so many of them have found it. NAME selects one algorithm or
//! bug. The result does not depend on the machine. Compare the tables of two commits to see whether a change of the planner has made a bug rarer.
//!
//! The ten rarest bugs are then searched FINDS times, without feedback and with it.

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod figures;

use anyhow::{Context, Result, ensure};
use temblor::internal::{Executor, GuidedTrials, System, SystemArgs, Trials, varied, violates};
use temblor_checkers::verdict::Verdict;
use temblor_node::bugs::{BUGS, BugEntry};

/// The most plans for each find that is wanted.
const PLANS_MAX: u64 = 400;
/// The most plans of one search, and for how many bugs searches are compared.
const SEARCH_MAX: u64 = 5_000;
const RAREST: usize = 10;

/// Whether the results of earlier runs guide a search.
#[derive(Clone, Copy)]
enum Feedback {
    Off,
    On,
}

fn main() -> Result<()> {
    figures::heading("cargo bench -p temblor --bench planted_bugs");
    let words: Vec<String> = std::env::args().skip(1).filter(|word| word != "--bench").collect();
    let is_meant = |bug: &&BugEntry| words.get(1).is_none_or(|name| name == bug.name || name == bug.algorithm);
    ensure!(BUGS.iter().any(|bug| is_meant(&bug)), "no bug and no algorithm has this name");
    let wanted = words.first().map_or(Ok(20), |word| word.parse::<u64>()).context("FINDS is not a number")?;
    println!("| bug | plans | finds | plans until found |\n|{}", " --- |".repeat(4));
    let (mut means, mut rarest) = (Vec::new(), Vec::new());
    for bug in BUGS.iter().filter(is_meant) {
        let (plans, finds) = count(bug, wanted)?;
        means.push(plans as f64 / finds as f64);
        rarest.push((means[means.len() - 1], bug));
        println!("| {} | {plans} | {finds} | {:.1} |", bug.name, means[means.len() - 1]);
    }
    let (found, median) = (means.iter().filter(|mean| mean.is_finite()).count(), figures::median(&mut means));
    println!(
        "found {found} of {}; plans until found: median {median:.1}, at most {:.1}",
        means.len(),
        means[means.len() - 1]
    );
    rarest.sort_by(|(one, _), (other, _)| other.total_cmp(one));
    println!("\n| bug | plans until found, without feedback | with it | ratio |\n|{}", " --- |".repeat(4));
    let mut ratios = Vec::new();
    for (_, bug) in rarest.into_iter().take(RAREST) {
        let without = searched(bug, wanted, Feedback::Off)?;
        let with = searched(bug, wanted, Feedback::On)?;
        ratios.push(with / without);
        println!("| {} | {without:.0} | {with:.0} | {:.2} |", bug.name, with / without);
    }
    println!("median ratio {:.2}", figures::median(&mut ratios));
    Ok(())
}

/// The mean number of plans in so many searches, each from another seed.
fn searched(bug: &BugEntry, searches: u64, feedback: Feedback) -> Result<f64> {
    let system = system(bug)?;
    let mut plans = 0_u64;
    for nth in 0..searches {
        let first_seed = (nth + 1) << 32;
        let mut guided = GuidedTrials::new(Trials::simulated(&system));
        for seed in first_seed..first_seed + SEARCH_MAX {
            let verdict = match feedback {
                Feedback::Off => run_seed(&system, seed)?,
                Feedback::On => guided.run(seed)?,
            };
            plans += 1;
            if violates(&verdict, bug.property) {
                break;
            }
        }
    }
    Ok(plans as f64 / searches as f64)
}

fn run_seed(system: &System, seed: u64) -> Result<Verdict> {
    Ok(Trials::simulated(system).run(&varied(Executor::Sim, system, seed)?)?.verdict)
}

fn system(bug: &BugEntry) -> Result<System> {
    System::find(
        &SystemArgs { algorithm: bug.algorithm.to_owned(), over: None, fanout: None, http: false },
        Some(bug.name),
    )
}

/// How many plans ran, and how many of them found the bug.
fn count(bug: &BugEntry, wanted: u64) -> Result<(u64, u64)> {
    let system = system(bug)?;
    let mut plans = 0;
    let mut finds = 0;
    while finds < wanted && plans < PLANS_MAX.saturating_mul(wanted) {
        plans += 1;
        finds += u64::from(violates(&run_seed(&system, plans)?, bug.property));
    }
    Ok((plans, finds))
}
