//! Distinct crash states for a CPU minute: `cargo bench -p temblor --bench crash_states [-- NAME SECONDS]`.
//!
//! Each store is explored with power failures, once as usual and once with `--no-shortcuts`. If `TEMBLOR_BASELINE` names another temblor,
//! such as a release, that one makes the second run. `TEMBLOR_PROGRAM` does the same for the first. CPU time is that of the whole
//! machine, so it has to be idle.

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

#[path = "../figures/mod.rs"]
mod figures;

use std::ffi::OsString;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/crash_states");

/// A name, and the words for its system.
const STORES: [(&str, &[&str]); 6] = [
    ("SQLite", &["sqlite"]),
    ("redb", &["redb/redb.toml"]),
    ("LMDB", &["stores.toml"]),
    ("RocksDB", &["stores.toml", "--variant", "rocksdb"]),
    ("PostgreSQL", &["postgresql"]),
    ("etcd", &["etcd"]),
];

fn main() -> Result<()> {
    figures::heading("cargo bench -p temblor --bench crash_states");
    let mut words = env::args().skip(1).filter(|word| word != "--bench");
    let (part, seconds) = (words.next().unwrap_or_default().to_lowercase(), words.next().unwrap_or("60".to_owned()));
    let (program, baseline) = (
        env::var_os("TEMBLOR_PROGRAM").unwrap_or(env!("CARGO_BIN_EXE_temblor").into()),
        env::var_os("TEMBLOR_BASELINE"),
    );
    println!("| store | states a CPU minute | of the baseline | ratio | failures |\n|{}", " --- |".repeat(5));
    for (name, system) in STORES.iter().filter(|store| store.0.to_lowercase().contains(&part)) {
        if *name == "redb" {
            let built = Command::new(env!("CARGO"))
                .args(["build", "-q", "--release", "--target-dir", "target"])
                .current_dir(Path::new(HERE).join(name))
                .status()?;
            ensure!(built.success(), "failed to build the adapter of {name}");
        }
        let words = [system, &["--for", &seconds][..]].concat();
        let (rate, failures) = explore(&program, &words)?;
        let (slow, _) = match &baseline {
            Some(baseline) => explore(baseline, &words)?,
            None => explore(&program, &[&words[..], &["--no-shortcuts"]].concat())?,
        };
        println!(
            "| {name} | {rate:.0} | {slow:.0} | {:.2} | {} |",
            rate / slow,
            if failures.is_empty() { "none" } else { &failures }
        );
    }
    Ok(())
}

/// Returns the states for a CPU minute, and the failures.
fn explore(program: &OsString, words: &[&str]) -> Result<(f64, String)> {
    let (results, mut temblor) = (tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?, Command::new(program));
    temblor
        .arg("explore")
        .args(words)
        .args(["--nemesis", "power-failure", "--seed", "1", "--json", "--out"])
        .arg(results.path());
    temblor.current_dir(HERE).env_remove("PYTHONDONTWRITEBYTECODE");
    let (busy, output) = (busy_ms()?, temblor.output()?);
    let minutes = (busy_ms()? - busy) / 60_000.0;
    let summary: Value =
        serde_json::from_slice(&output.stdout).with_context(|| String::from_utf8_lossy(&output.stderr).into_owned())?;
    let counts = &summary["matrix"][0]["reached"]["explored"];
    let failures =
        counts["failures"].as_object().into_iter().flatten().map(|(cause, count)| format!("{count} of {cause}"));
    Ok((counts["states"].as_f64().unwrap_or_default() / minutes, Vec::from_iter(failures).join("; ")))
}

/// How long all processors have worked. A process that ends with its namespace is in no parent's account.
fn busy_ms() -> Result<f64> {
    let text = fs::read_to_string("/proc/stat")?;
    let ticks = text.split_whitespace().skip(1).take(7).map(str::parse).collect::<Result<Vec<f64>, _>>()?;
    let (idle, waiting) = (ticks[3], ticks[4]);
    Ok((ticks.iter().sum::<f64>() - idle - waiting) * 10.0)
}
