//! Real stores in their crash states, against generated plans: `cargo bench -p temblor --bench crash_states [-- NAME]`.
//!
//! Each store is explored until it has passed its number of states beyond its first start. Then generated plans with power failures run
//! for a minute, one after the other. CPU time is that of the whole machine, so it has to be idle. NAME chooses some stores.

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

#[path = "../figures/mod.rs"]
mod figures;

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/crash_states");
const SYSTEMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/systems");
const PLANS_TIME: Duration = Duration::from_secs(60);
/// How often a store is started alone.
const STARTS: u32 = 50;

/// A name, the words for its system, its states, and its adapter if it is a library.
type Store = (&'static str, &'static [&'static str], u64, &'static [&'static str]);

const STORES: [Store; 5] = [
    ("SQLite", &["sqlite"], 2_000, &["../../systems/sqlite.py", "wal", "full"]),
    ("LMDB", &["stores.toml"], 2_000, &["stores.py", "lmdb"]),
    ("RocksDB", &["stores.toml", "--variant", "rocksdb"], 2_000, &["stores.py", "rocksdb"]),
    ("PostgreSQL", &["postgresql"], 200, &[]),
    ("etcd", &["etcd"], 200, &[]),
];

fn main() -> Result<()> {
    figures::heading("cargo bench -p temblor --bench crash_states");
    let part = std::env::args().skip(1).find(|word| word != "--bench").unwrap_or_default().to_lowercase();
    println!(
        "| store | states beyond the first start | failures | with lost data, each minute | by plans | ratio | CPU for a state | its own start |\n|{}",
        " --- |".repeat(8)
    );
    for (name, system, states, adapter) in STORES.iter().filter(|store| store.0.to_lowercase().contains(&part)) {
        let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
        let (begun, busy) = (Instant::now(), busy_ms()?);
        // The first start has a part of the states.
        let summary = explore(system, states + (states / 6).max(80), folder.path())?;
        let (minutes, cpu_ms) = (begun.elapsed().as_secs_f64() / 60.0, busy_ms()? - busy);
        let counts = &summary["matrix"][0]["reached"]["explored"];
        let count = |key: &str| counts[key].as_f64().unwrap_or_default();
        let (later, rate) = (count("states") - count("in_first_start"), count("with_loss") / minutes);
        ensure!(later >= *states as f64, "{name} had only {later} states beyond its first start");
        let failures = counts["failures"].as_object().into_iter().flatten();
        let failures = Vec::from_iter(failures.map(|(cause, count)| format!("{count} of {cause}"))).join("; ");
        let by_plans = losses_by_plans(system, folder.path())?;
        let own =
            if adapter.is_empty() { String::new() } else { format!("{:.0} ms", start_ms(adapter, folder.path())?) };
        println!(
            "| {name} | {later} | {} | {rate:.0} | {by_plans:.1} | {:.0} | {:.0} ms | {own} |",
            if failures.is_empty() { "none" } else { &failures },
            rate / by_plans,
            cpu_ms / count("reopened"),
        );
    }
    Ok(())
}

fn temblor(command: &str, system: &[&str], results: &Path) -> Command {
    let mut temblor = Command::new(env!("CARGO_BIN_EXE_temblor"));
    temblor.arg(command).args(system).args(["--nemesis", "power-failure", "--json", "--out"]).arg(results);
    temblor.current_dir(HERE).env_remove("PYTHONDONTWRITEBYTECODE").env("PYTHONPYCACHEPREFIX", results.join("python"));
    temblor
}

fn explore(system: &[&str], states: u64, results: &Path) -> Result<Value> {
    let flags = ["--for", "1h", "--seed", "1", "--states", &states.to_string()];
    let output = temblor("explore", system, results).args(flags).output()?;
    serde_json::from_slice(&output.stdout).with_context(|| String::from_utf8_lossy(&output.stderr).into_owned())
}

/// The power failures of generated plans that lose something, for each minute.
fn losses_by_plans(system: &[&str], results: &Path) -> Result<f64> {
    let (begun, mut losses) = (Instant::now(), 0);
    for seed in (1..).take_while(|_| begun.elapsed() < PLANS_TIME) {
        let output = temblor("run", system, results).args(["--nodes", "1", "--seed", &seed.to_string()]).output()?;
        ensure!(output.status.code() != Some(2), "{}", String::from_utf8_lossy(&output.stderr));
        let history = fs::read_to_string(results.join("latest/history.jsonl"))?;
        let ops = history.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        losses += ops.filter(|op| op["process"] == "nemesis" && !op["value"]["files"][0].is_null()).count();
    }
    Ok(losses as f64 * 60.0 / begun.elapsed().as_secs_f64())
}

/// The CPU time that an adapter takes to open an empty store in an ordinary folder, and to end.
fn start_ms(adapter: &[&str], folder: &Path) -> Result<f64> {
    let mut command = Command::new("/usr/bin/python3");
    command.args(adapter).current_dir(HERE).env("TEMBLOR_DATA_DIR", folder).env("PYTHONPATH", SYSTEMS);
    command.env_remove("PYTHONDONTWRITEBYTECODE").env("PYTHONPYCACHEPREFIX", folder.join("python"));
    let busy = busy_ms()?;
    for _ in 0..STARTS {
        ensure!(command.stdin(Stdio::null()).status()?.success(), "{adapter:?} failed");
    }
    Ok((busy_ms()? - busy) / f64::from(STARTS))
}

/// How long all processors have worked. A process that ends with its namespace is in no parent's account.
fn busy_ms() -> Result<f64> {
    let text = fs::read_to_string("/proc/stat")?;
    let ticks = text.split_whitespace().skip(1).take(7).map(str::parse).collect::<Result<Vec<f64>, _>>()?;
    let (idle, waiting) = (ticks[3], ticks[4]);
    Ok((ticks.iter().sum::<f64>() - idle - waiting) * 10.0)
}
