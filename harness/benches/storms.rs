//! Storms in `sim`: false alarms on the bundled algorithms, and how quickly they find the planted bugs.
//!
//! ```text
//! cargo bench -p temblor --bench storms                    10,000 storms for each algorithm, and five times as many for consensus
//! cargo bench -p temblor --bench storms -- 500 raft,zab    fewer, and only for these
//! cargo bench -p temblor --bench storms -- bugs            the time per find of each bug, with storms and with the other plans
//! ```
//!
//! The stacks of an algorithm take turns. The plans of red and undecided runs are saved in `target/tmp`.

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod figures;

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use temblor::internal::{Executor, System, SystemArgs, Trials, closing, storm, varied, violates};
use temblor_checkers::reason::Reason;
use temblor_checkers::verdict::Outcome;
use temblor_node::algorithms::{self, Algorithm};
use temblor_node::bugs::BUGS;
use temblor_workloads::draw::{StormLimits, Wishes};
use temblor_workloads::plan::Plan;

const CONSENSUS: [&str; 6] = ["election", "paxos", "multi-paxos", "raft", "viewstamped", "zab"];
const SIZES: [u16; 13] = [3, 3, 3, 3, 3, 3, 3, 3, 4, 5, 5, 5, 7];
/// A bug is searched until it was found so often, or for so many seconds.
const FINDS: u32 = 5;
const SECONDS: f64 = 3.0;

fn main() -> Result<()> {
    figures::heading("cargo bench -p temblor --bench storms");
    let words: Vec<String> = std::env::args().skip(1).filter(|word| word != "--bench").collect();
    let is_wanted = |name: &str| words.get(1).is_none_or(|names| names.split(',').any(|wanted| wanted == name));
    if words.first().is_some_and(|word| word == "bugs") {
        return bugs(is_wanted);
    }
    let count = words.first().map_or(Ok(10_000), |word| word.parse()).context("the count is not a number")?;
    println!("| algorithm | held | untested | undecided | red | seconds |\n|{}", " --- |".repeat(6));
    let names: BTreeSet<&str> = algorithms::ALGORITHMS.iter().map(|algorithm| algorithm.name).collect();
    let mut wrong = 0;
    for name in names.into_iter().filter(|name| is_wanted(name)) {
        wrong += alarms(name, if CONSENSUS.contains(&name) { 5 * count } else { count })?;
    }
    ensure!(wrong == 0, "{wrong} runs were red or undecided");
    Ok(())
}

fn may_hide_a_violation(reason: &Reason) -> bool {
    matches!(reason, Reason::CutShort { .. } | Reason::Unresolved { .. } | Reason::Unknown { .. })
}

/// Prints the row of an algorithm, and returns the number of its red and undecided runs.
fn alarms(name: &str, count: u64) -> Result<u64> {
    let stacks = algorithms::ALGORITHMS.iter().filter(|algorithm| algorithm.name == name);
    let systems: Vec<System> = stacks.map(|Algorithm { over, .. }| system(name, *over, None)).collect::<Result<_>>()?;
    let began = Instant::now();
    let [mut held, mut little, mut undecided, mut red] = [0; 4];
    for (seed, system) in (1..=count).zip(systems.iter().cycle()) {
        let plan = storm_of(system, seed)?;
        let verdict = Trials::simulated(system).run(&plan)?.verdict;
        let wrong = undecided + red;
        match verdict.outcome {
            Outcome::Clean => held += 1,
            Outcome::Violation => red += 1,
            Outcome::Inconclusive(_) if verdict.reasons.iter().any(may_hide_a_violation) => undecided += 1,
            _ => little += 1,
        }
        if undecided + red > wrong && wrong < 5 {
            let path = format!("{}/storm-{name}-{seed}.json", env!("CARGO_TARGET_TMPDIR"));
            std::fs::write(&path, plan.to_json())?;
            println!("{}, {path}: {}", system.name(), closing(&verdict).replace('\n', " "));
        }
    }
    println!("| {name} | {held} | {little} | {undecided} | {red} | {:.1} |", began.elapsed().as_secs_f64());
    Ok(undecided + red)
}

fn bugs(is_wanted: impl Fn(&str) -> bool) -> Result<()> {
    println!("| bug | ms per find with storms | with other plans | ratio |\n|{}", " --- |".repeat(4));
    for bug in BUGS.iter().filter(|bug| is_wanted(bug.algorithm)) {
        let system = system(bug.algorithm, None, Some(bug.name))?;
        let time_ms = |plan_of: &dyn Fn(u64) -> Result<Plan>| -> Result<f64> {
            let began = Instant::now();
            let mut finds = 0;
            let mut seed = 0;
            while finds < FINDS && began.elapsed().as_secs_f64() < SECONDS {
                seed += 1;
                finds += u32::from(violates(&Trials::simulated(&system).run(&plan_of(seed)?)?.verdict, bug.property));
            }
            Ok(1_000.0 * began.elapsed().as_secs_f64() / f64::from(finds))
        };
        let storms = time_ms(&|seed| storm_of(&system, seed))?;
        let others = time_ms(&|seed| varied(Executor::Sim, &system, seed))?;
        println!("| {} | {storms:.0} | {others:.0} | {:.2} |", bug.name, storms / others);
    }
    Ok(())
}

fn storm_of(system: &System, seed: u64) -> Result<Plan> {
    let workloads = system.workloads();
    let wishes = Wishes { workload: workloads[seed as usize / 29 % workloads.len()].to_owned(), ..Wishes::default() };
    let nodes = system.node_names(SIZES[seed as usize % SIZES.len()]);
    storm(Executor::Sim, system, nodes, &wishes, StormLimits::default(), seed)?.context("the model allows no storm")
}

fn system(algorithm: &str, over: Option<&str>, bug: Option<&str>) -> Result<System> {
    System::find(
        &SystemArgs { algorithm: algorithm.to_owned(), over: over.map(str::to_owned), fanout: None, http: false },
        bug,
    )
}
