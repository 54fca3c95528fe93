//! How far `temblor shrink` gets with a failure of a real system: `cargo bench -p temblor --bench shrink [-- TIMES]`.
//!
//! Each time it finds a lost write of Redis from a fresh seed, and shrinks it for at most five minutes. The aim is 2 faults.

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod figures;

use std::path::Path;
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use temblor::internal::fresh_seed;
use temblor_workloads::plan::Plan;

const BUDGET: Duration = Duration::from_secs(300);
const FAULTS_MAX: usize = 2;

fn main() -> Result<()> {
    figures::heading("cargo bench -p temblor --bench shrink");
    let word = std::env::args().skip(1).find(|word| word != "--bench");
    let times = word.map_or(Ok(3), |word| word.parse::<u32>()).context("TIMES is not a number")?;
    println!("| first seed | before | after | took | confirmation | aim |\n|{}", " --- |".repeat(6));
    for _ in 0..times {
        println!("{}", row(fresh_seed())?);
    }
    Ok(())
}

fn row(seed: u64) -> Result<String> {
    let out = Path::new(env!("CARGO_TARGET_TMPDIR")).join("shrink").join(seed.to_string());
    violating(temblor(&format!("run redis -w g-set --nemesis partition,kill,pause --runs 20 --seed {seed}"), &out))?;
    let (run, begun) = (out.join("latest"), Instant::now());
    let mut shrink = temblor(&format!("shrink --budget {}s", BUDGET.as_secs()), &out);
    shrink.arg(&run);
    let (text, took) = (String::from_utf8(violating(shrink)?.stdout)?, begun.elapsed());
    let read = |name: &str| -> Result<Plan> { Ok(Plan::parse(&std::fs::read_to_string(run.join(name))?)?) };
    let (before, after) = (read("plan.json")?, read("shrunk.json")?);
    let again = text.lines().find(|line| line.starts_with("it failed")).unwrap_or("none");
    let aim = if after.faults.len() <= FAULTS_MAX && took <= BUDGET { "met" } else { "MISSED" };
    Ok(format!("| {seed} | {} | {} | {} s | {again} | {aim} |", size(&before), size(&after), took.as_secs()))
}

fn size(plan: &Plan) -> String {
    format!("{} faults, {} requests, {} s", plan.faults.len(), plan.operations.len(), plan.length_us / 1_000_000)
}

fn temblor(words: &str, out: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_temblor"));
    command.args(words.split(' ')).arg("--out").arg(out);
    command
}

/// Runs a command that has to report a violation.
fn violating(mut command: Command) -> Result<Output> {
    let output = command.output()?;
    ensure!(
        output.status.code() == Some(1),
        "{command:?} found no violation: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(output)
}
