//! Can the scheduler of a search feed a large host? `cargo bench --workspace --bench scheduler [-- SECONDS WORKERS...]`
//!
//! Each worker asks for the plans of a search of etcd, and only sleeps for half a second per start and per item. Real runs take
//! several times as long, so a worker here asks as often as several real ones.
#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod figures;

use std::env;
use std::time::Duration;

use anyhow::{Context, Result};
use temblor::internal::simulate_search;

const CAMPAIGN: &str = "time = '8h'\nsearch = {}\n[[scenario]]\nsystems = ['etcd']\nfaults = ['all']\n";

fn main() -> Result<()> {
    figures::heading("cargo bench --workspace --bench scheduler");
    let numbers = env::args().skip(1).filter(|word| word != "--bench").map(|word| word.parse());
    let numbers: Vec<usize> = numbers.collect::<Result<_, _>>().context("the arguments are SECONDS WORKERS...")?;
    let seconds = numbers.first().copied().unwrap_or(60);
    let all_workers = numbers.get(1..).filter(|rest| !rest.is_empty()).unwrap_or(&[4, 64]);

    println!("| workers | items listed | runs | time in the scheduler | workers kept busy |\n|{}", " --- |".repeat(5));
    for &workers in all_workers {
        let results = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
        let work = simulate_search(CAMPAIGN, results.path(), workers, Duration::from_secs(seconds as u64))?;

        let lost = work.scheduling.div_duration_f64(work.running + work.scheduling);
        let busy = workers as f64 * (1.0 - lost);
        println!("| {workers} | {} | {} | {:.1} % | {busy:.1} |", work.listed, work.runs, 100.0 * lost);
    }
    Ok(())
}
