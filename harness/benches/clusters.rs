//! Whether changes under load raise false alarms on etcd: `cargo bench -p temblor --bench clusters [-- NAME RUNS SECONDS]`.
//!
//! Each row makes its runs from a fresh seed, with one workload after the other, and two at a time. A violation whose witnesses all fit
//! published bugs of etcd is no false alarm. NAME is a part of a row's name, and SECONDS is the time limit of a run.

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

#[allow(dead_code, reason = "the searches and their controls are not needed here")]
#[path = "known_bugs/bugs.rs"]
mod bugs;
mod figures;
#[path = "known_bugs/packages.rs"]
mod packages;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use temblor::internal::fresh_seed;

use bugs::{BUGS, Package, Source, Violation};
use packages::installed;

const NEW: Package = Package { program: "etcd", version: "3.4.23", source: Source::Debian("etcd-server") };
const OLD: Package = Package { version: "3.4.16", source: Source::CondaForge("etcd"), ..NEW };
const WORKLOADS: [&str; 5] = ["lin-kv", "txn-list-append", "lock", "bank", "broadcast"];
const SIDE_BY_SIDE: u64 = 2;
const ALARM: &str = "unexplained violation";

const ROWS: [Row; 2] = [
    Row {
        name: "membership",
        runs: 20,
        nemesis: "membership,partition,kill",
        versions: &[("--bin", NEW)],
        changes: &["leave", "join", "replace"],
    },
    Row {
        name: "upgrade",
        runs: 10,
        nemesis: "partition,kill",
        versions: &[("--bin", OLD), ("--upgrade-to", NEW)],
        changes: &["upgrade", "downgrade"],
    },
];

struct Row {
    name: &'static str,
    runs: u64,
    nemesis: &'static str,
    /// The flags that name a version of etcd.
    versions: &'static [(&'static str, Package)],
    /// The faults that are counted.
    changes: &'static [&'static str],
}

struct Run {
    verdict: String,
    /// The faults that took effect.
    faults: Vec<String>,
}

fn main() -> Result<()> {
    figures::heading("cargo bench -p temblor --bench clusters");
    let words: Vec<String> = std::env::args().skip(1).filter(|word| word != "--bench").collect();
    let runs: Option<u64> = words.get(1).map(|word| word.parse()).transpose().context("RUNS is not a number")?;
    let (mut table, mut alarms) = (Vec::new(), 0);
    for row in ROWS.iter().filter(|row| words.first().is_none_or(|name| row.name.contains(name))) {
        let done = measure(row, runs.unwrap_or(row.runs), words.get(2).map_or("30", String::as_str))?;
        let versions: Vec<&str> = row.versions.iter().map(|(_, package)| package.version).collect();
        let changes = done.iter().flat_map(|run| &run.faults).filter(|f| row.changes.contains(&f.as_str()));
        let (verdicts, changes) = (tally(done.iter().map(|run| &run.verdict)), tally(changes));
        table.push(format!(
            "| {} | {} | `{}` | {verdicts} | {changes} |",
            row.name,
            versions.join(" to "),
            row.nemesis
        ));
        alarms += done.iter().filter(|run| run.verdict == ALARM).count();
    }
    ensure!(!table.is_empty(), "no row has this name");
    println!("| change | etcd | `--nemesis` | verdicts | changes that took effect |\n|{}", " --- |".repeat(5));
    println!("{}", table.join("\n"));
    ensure!(alarms == 0, "{alarms} runs have a violation that no published bug explains");
    Ok(())
}

fn measure(row: &Row, runs: u64, seconds: &str) -> Result<Vec<Run>> {
    let mut flags = ["--nemesis", row.nemesis, "--time-limit", seconds].map(str::to_owned).to_vec();
    for (flag, package) in row.versions {
        flags.extend([(*flag).to_owned(), installed(*package, &scratch())?.display().to_string()]);
    }
    let (first, flags) = (fresh_seed(), &flags);
    let lane = |lane: u64| -> Result<Vec<Run>> {
        let seeds = (first + lane..first + runs).step_by(SIDE_BY_SIDE as usize);
        seeds.map(|seed| run(flags, seed, &scratch().join(format!("{}-{seed}", row.name)))).collect()
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..SIDE_BY_SIDE).map(|number| scope.spawn(move || lane(number))).collect();
        let lanes = threads.into_iter().map(|thread| thread.join().expect("no run panics"));
        Ok(lanes.collect::<Result<Vec<_>>>()?.into_iter().flatten().collect())
    })
}

fn run(flags: &[String], seed: u64, out: &Path) -> Result<Run> {
    let workload = WORKLOADS[seed as usize % WORKLOADS.len()];
    let mut command = Command::new(env!("CARGO_BIN_EXE_temblor"));
    command.args(["run", "etcd", "--json", "-w", workload, "--seed", &seed.to_string()]).args(flags);
    let output = command.arg("--out").arg(out).output()?;
    let Some(code @ (0 | 1 | 3 | 4)) = output.status.code() else {
        bail!("{command:?} failed: {}", String::from_utf8_lossy(&output.stderr));
    };
    let history = fs::read_to_string(out.join("latest/history.jsonl"))?;
    let history: Vec<Value> = history.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let verdict = match code {
        0 => "OK",
        1 => cause(&serde_json::from_slice(&output.stdout)?, &history, &out.join("latest")).unwrap_or(ALARM),
        3 => "inconclusive",
        _ => "not started",
    };
    println!("{workload}, seed {seed}: {verdict}");
    if code != 0 {
        println!("  {}", out.join("latest").display());
    }
    let faults = history.iter().filter(|op| op["process"] == "nemesis" && op["type"] == "ok");
    Ok(Run {
        verdict: verdict.to_owned(),
        faults: faults.filter_map(|op| op["f"].as_str()).map(str::to_owned).collect(),
    })
}

/// The published bug behind the first witness, if every witness fits one.
fn cause(verdict: &Value, history: &[Value], run: &Path) -> Option<&'static str> {
    let mut causes = Vec::new();
    for judged in verdict["properties"].as_array()?.iter().filter(|judged| judged["standing"] == "promised") {
        for witness in judged["witnesses"].as_array()? {
            let found = Violation { property: judged["property"].as_str()?, witness, history, run };
            causes.push(BUGS.iter().find(|bug| bug.affected.program == "etcd" && (bug.fits)(&found))?.name);
        }
    }
    causes.first().copied()
}

/// How often each word occurs, as in `19 OK, 1 inconclusive`.
fn tally<'a>(words: impl Iterator<Item = &'a String>) -> String {
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    words.for_each(|word| *counts.entry(word).or_default() += 1);
    counts.iter().map(|(word, count)| format!("{count} {word}")).collect::<Vec<_>>().join(", ")
}

fn scratch() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join("clusters")
}
