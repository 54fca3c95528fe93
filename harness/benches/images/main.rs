//! Real systems from container images, and what an image costs: `cargo bench -p temblor --bench images [-- NAME]`.
//!
//! The images are made from programs of this host, so no registry is contacted. The first table has one run for each system, and the
//! second compares times that were measured in turn, so the machine has to be idle. NAME is a part of a row's name.
//!
//! It needs Debian's postgresql, redis-server, zookeeper, etcd-server, gosu, libnss-wrapper, xz-utils and zstd, and an older etcd from
//! conda-forge. A row that lacks something names the command that installs it. Power failures need access to `/dev/fuse`.

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod costs;
#[path = "../figures/mod.rs"]
mod figures;
mod recipes;
mod systems;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

const HERE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/images");
/// The images, the cache and the runs. They stay until the next time, for `temblor explain`.
const SCRATCH: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/images");

fn main() -> Result<()> {
    figures::heading("cargo bench -p temblor --bench images");
    let part = std::env::args().skip(1).find(|word| word != "--bench").unwrap_or_default().to_lowercase();
    let is_chosen = |name: &str| name.to_lowercase().contains(&part);
    let systems = Vec::from_iter(systems::ROWS.iter().filter(|row| is_chosen(row.name)));
    let costs = Vec::from_iter(costs::ROWS.iter().filter(|row| is_chosen(row.name)));
    ensure!(systems.len() + costs.len() > 0, "no row has `{part}` in its name");

    let scratch = Path::new(SCRATCH);
    empty(scratch)?;
    let mut failures = Vec::new();
    let mut print = |name: &str, cells: Result<String>| match cells {
        Ok(cells) => println!("| {name} | {cells} |"),
        Err(error) => failures.push(format!("{name}: {error:#}")),
    };
    heading(systems::COLUMNS, systems.len());
    for row in systems {
        print(row.name, systems::measure(row, scratch));
    }
    heading(costs::COLUMNS, costs.len());
    for row in costs {
        print(row.name, (row.measure)(scratch));
    }
    ensure!(failures.is_empty(), "some rows are missing\n{}", failures.join("\n"));
    Ok(())
}

fn heading(columns: &[&str], rows: usize) {
    if rows > 0 {
        println!("\n| {} |\n|{}", columns.join(" | "), " --- |".repeat(columns.len()));
    }
}

/// Makes a folder, or removes all that is in it.
fn empty(folder: &Path) -> Result<()> {
    if folder.exists() {
        fs::remove_dir_all(folder).with_context(|| format!("failed to remove {}", folder.display()))?;
    }
    Ok(fs::create_dir_all(folder)?)
}

/// `temblor run`, with its results and its cache below `scratch`.
fn temblor(scratch: &Path) -> Command {
    let mut temblor = Command::new(env!("CARGO_BIN_EXE_temblor"));
    temblor.args(["run", "--json", "--out"]).arg(scratch.join("results"));
    temblor.current_dir(HERE).env("XDG_CACHE_HOME", scratch.join("cache"));
    temblor.env_remove("PYTHONDONTWRITEBYTECODE").env("PYTHONPYCACHEPREFIX", scratch.join("python"));
    temblor
}

/// A run that has ended with a verdict.
struct Run {
    folder: PathBuf,
    verdict: Value,
}

impl Run {
    /// Runs a command from [`temblor`], and fails unless the verdict has this outcome.
    fn expecting(outcome: &str, temblor: &mut Command, scratch: &Path) -> Result<Run> {
        let output = temblor.output()?;
        let said = String::from_utf8_lossy(&output.stderr);
        let verdict: Value = serde_json::from_slice(&output.stdout).ok().with_context(|| said.trim().to_owned())?;
        ensure!(verdict["outcome"] == outcome, "the outcome is {}, not \"{outcome}\": {said}", verdict["outcome"]);
        Ok(Run { folder: scratch.join("results/latest").canonicalize()?, verdict })
    }

    /// The ops of the faults that took effect, and of their steps.
    fn faults(&self) -> Result<Vec<Value>> {
        let history = fs::read_to_string(self.folder.join("history.jsonl"))?;
        let mut ops = history.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
        ops.retain(|op| op["process"] == "nemesis" && op["type"] == "ok");
        Ok(ops)
    }
}
