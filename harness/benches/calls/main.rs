//! Faults of single calls, on real programs: `cargo bench -p temblor --bench calls [-- [NAME] [MINUTES]]`.
//!
//! Each search tries every call until one fails, for five minutes by default. NAME chooses some rows; `throughput` is the last.
//! What `PATH` lacks is installed by micromamba and pip, and for the shop by apt-get. `TEMBLOR_PROGRAM` names another build.

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

#[path = "../figures/mod.rs"]
mod figures;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use temblor::systems::daemons::Real;

const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/calls/stores.toml");
const BODY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/calls/body.toml");
const SHOP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/example/shop/shop.toml");
const SCRATCH: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/calls");

/// A name, the words for its system, and its wheels.
const SEARCHES: [(&str, &[&str], &[&str]); 6] = [
    ("shop", &[SHOP], &[]),
    ("shop-idempotent", &[SHOP, "--variant", "idempotent"], &[]),
    ("deltalake", &[STORES], &["deltalake==1.7.0", "pyarrow"]),
    ("slatedb", &[STORES, "--variant", "slatedb"], &["slatedb==0.17.0"]),
    ("lance", &[STORES, "--variant", "lance"], &["pylance==15.0.0"]),
    ("icechunk", &[STORES, "--variant", "icechunk"], &["icechunk==2.4.1"]),
];

fn main() -> Result<()> {
    figures::heading("cargo bench -p temblor --bench calls");
    let words = Vec::from_iter(env::args().skip(1).filter(|word| word != "--bench"));
    let minutes = words.iter().find_map(|word| word.parse().ok()).unwrap_or(5);
    let part = words.iter().find(|word| word.parse::<u32>().is_err()).map_or("", String::as_str);
    let searches = Vec::from_iter(SEARCHES.iter().filter(|search| search.0.contains(part)));
    ensure!(!searches.is_empty() || "throughput".contains(part), "no row has {part} in its name");
    fs::create_dir_all(SCRATCH)?;
    println!("results: {SCRATCH}");
    if !searches.is_empty() {
        println!("\n| system | verdict | time | held | failed | not met | not tried |\n|{}", " --- |".repeat(7));
    }
    for (name, system, wheels) in searches {
        if wheels.is_empty() { install_shop() } else { install_store(wheels) }?;
        println!("| {} | {} |", wheels.first().unwrap_or(name).replace("==", " "), search(name, system, minutes)?);
    }
    if "throughput".contains(part) {
        let (plain, diverted) = (throughput(false)?, throughput(true)?);
        println!("\n| throughput | plain | diverted | ratio |\n|{}", " --- |".repeat(4));
        println!("| one HTTP body of 1 GB | {plain:.0} MB/s | {diverted:.0} MB/s | {:.2} |", diverted / plain);
    }
    Ok(())
}

/// A command that also finds what was installed here.
fn command(program: &str) -> Command {
    let mut command = Command::new(program);
    let path = env::var("PATH").unwrap_or_default();
    command.env("PATH", format!("{SCRATCH}/python/bin:{path}:{SCRATCH}/minio/bin"));
    command
}

fn succeed(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("failed to start {command:?}"))?;
    ensure!(
        output.status.success(),
        "{command:?} failed: {}",
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
    );
    Ok(())
}

fn install_shop() -> Result<()> {
    let shop = Real::find(SHOP, None)?.context("the shop has no description")?;
    if shop.missing().is_empty() {
        return Ok(());
    }
    succeed(
        command("apt-get").args(shop.description.install.split(' ').skip(1)).args(["-y", "--no-install-recommends"]),
    )
}

fn install_store(wheels: &[&str]) -> Result<()> {
    let create = |folder: &str, packages: &[&str]| {
        let prefix = format!("{SCRATCH}/{folder}");
        succeed(command("micromamba").args(["create", "-y", "-c", "conda-forge", "-p", &prefix]).args(packages))
    };
    if succeed(command("minio").arg("--version")).is_err() {
        create("minio", &["minio-server"])?;
    }
    let pip =
        |python: &str, flags: &[&str]| succeed(command(python).args(["-m", "pip", "install"]).args(flags).args(wheels));
    if pip("python3", &["--dry-run", "--no-index"]).is_ok() {
        return Ok(());
    }
    let python = format!("{SCRATCH}/python/bin/python3");
    if !Path::new(&python).exists() {
        create("python", &["python=3.12", "pip"])?;
    }
    pip(&python, &[])
}

/// `temblor run`, and its folder of results. That is empty, because a search would go on from an earlier one.
fn run(name: &str) -> Result<(Command, PathBuf)> {
    let out = Path::new(SCRATCH).join(name);
    if out.exists() {
        fs::remove_dir_all(&out)?;
    }
    fs::create_dir(&out)?;
    let program = env::var("TEMBLOR_PROGRAM").unwrap_or_else(|_| env!("CARGO_BIN_EXE_temblor").to_owned());
    let mut temblor = command(&program);
    temblor.args(["run", "--out"]).arg(&out).current_dir(&out);
    Ok((temblor, out))
}

/// The cells of its row.
fn search(name: &str, system: &[&str], minutes: u32) -> Result<String> {
    let ((mut temblor, out), begun) = (run(name)?, Instant::now());
    let flags = ["--nemesis", "call", "--for", &format!("{minutes}m"), "--fail-fast", "--seed", "1"];
    let output = temblor.args(system).args(flags).output()?;
    let (seconds, said) = (begun.elapsed().as_secs(), [output.stderr, output.stdout].concat());
    fs::write(out.join("output.txt"), &said)?;
    let verdict = match output.status.code() {
        Some(0) => "OK".to_owned(),
        Some(1) => "violation".to_owned(),
        Some(3) => "inconclusive".to_owned(),
        _ => output.status.to_string(),
    };
    let summary = fs::read_dir(out)?.flatten().find_map(|folder| fs::read(folder.path().join("search.json")).ok());
    let summary: Value =
        serde_json::from_slice(&summary.with_context(|| String::from_utf8_lossy(&said).into_owned())?)?;
    let counts = ["held", "failed", "not_met", "not_tried"].map(|key| summary["worklist"][key].to_string());
    Ok(format!("{verdict} | {seconds} s | {}", counts.join(" | ")))
}

/// The median of three runs, in MB/s.
fn throughput(is_diverted: bool) -> Result<f64> {
    let surroundings = if is_diverted { json!({ "proxy_calls": true }) } else { json!({}) };
    let plan = json!({ "format": 1, "algorithm": BODY, "workload": "tests", "seed": 1, "nodes": ["n1", "client1"],
        "length_us": 100_000, "surroundings": surroundings });
    let once = || -> Result<f64> {
        let (mut temblor, out) = run("throughput")?;
        fs::write(out.join("plan.json"), plan.to_string())?;
        succeed(temblor.args([BODY, "--plan", "plan.json"]))?;
        let log = fs::read_to_string(out.join("latest/nodes/client1.test-put.log"))?;
        let rate = log.lines().find_map(|line| line.strip_suffix(" MB/s")?.split_whitespace().last()?.parse().ok());
        rate.with_context(|| format!("the client printed no rate: {log}"))
    };
    Ok(figures::median(&mut [once()?, once()?, once()?]))
}
