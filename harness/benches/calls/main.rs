//! Faults of single calls, on real programs: `cargo bench -p temblor --bench calls [-- [NAME] [MINUTES]]`.
//!
//! Each search tries every call until one fails, for five minutes by default. NAME chooses some rows; `throughput` is the last.
//! What `PATH` lacks is installed by micromamba, pip and apt-get. `TEMBLOR_PROGRAM` names another build, and `UNSAFE_AT` the
//! unsafe payment of the two test suites, which is random by default.

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

#[path = "../figures/mod.rs"]
mod figures;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Instant, UNIX_EPOCH};
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use temblor::internal::RealSystem;

const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/calls/stores.toml");
const BODY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/calls/body.toml");
const SHOP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/example/shop/shop.toml");
const POSTGRESQL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/calls/tests/postgresql.toml");
const GRPC: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/calls/tests/grpc.toml");
/// The number of payments in each of these two suites.
const PAYMENTS: u32 = 32;
const SCRATCH: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/calls");

/// A name, the words for its system, and its wheels.
const SEARCHES: [(&str, &[&str], &[&str]); 10] = [
    ("postgresql-unsafe", &[POSTGRESQL], &["pytest", "psycopg[binary]"]),
    ("postgresql-safe", &[POSTGRESQL], &["pytest", "psycopg[binary]"]),
    ("grpc-unsafe", &[GRPC], &["pytest", "grpcio"]),
    ("grpc-safe", &[GRPC], &["pytest", "grpcio"]),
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
        install_server(system[0])?;
        install_wheels(wheels)?;
        let unsafe_at = name.ends_with("-unsafe").then(unsafe_payment);
        let label = match (&unsafe_at, wheels.first().filter(|_| system[0] == STORES)) {
            (Some(number), _) => format!("{name}, at payment {number} of {PAYMENTS}"),
            (None, wheel) => wheel.unwrap_or(name).replace("==", " "),
        };
        println!("| {label} | {} |", search(name, system, minutes, &unsafe_at.unwrap_or_default())?);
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

fn unsafe_payment() -> String {
    let random = || 1 + UNIX_EPOCH.elapsed().unwrap_or_default().subsec_micros() % PAYMENTS;
    env::var("UNSAFE_AT").unwrap_or_else(|_| random().to_string())
}

fn create(folder: &str, packages: &[&str]) -> Result<()> {
    let prefix = format!("{SCRATCH}/{folder}");
    succeed(command("micromamba").args(["create", "-y", "-c", "conda-forge", "-p", &prefix]).args(packages))
}

fn install_server(description: &str) -> Result<()> {
    if description == STORES {
        return succeed(command("minio").arg("--version")).or_else(|_| create("minio", &["minio-server"]));
    }
    let real = RealSystem::find(description, None)?.with_context(|| format!("{description} is missing"))?;
    if real.missing().is_empty() {
        return Ok(());
    }
    let words = real.description.install.split(' ').skip(1);
    succeed(command("apt-get").args(words).args(["-y", "--no-install-recommends"]))
}

fn install_wheels(wheels: &[&str]) -> Result<()> {
    let pip =
        |python: &str, flags: &[&str]| succeed(command(python).args(["-m", "pip", "install"]).args(flags).args(wheels));
    if wheels.is_empty() || pip("python3", &["--dry-run", "--no-index"]).is_ok() {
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
fn search(name: &str, system: &[&str], minutes: u32, unsafe_at: &str) -> Result<String> {
    let ((mut temblor, out), begun) = (run(name)?, Instant::now());
    let flags = ["--nemesis", "call", "--for", &format!("{minutes}m"), "--fail-fast", "--seed", "1"];
    let output = temblor.args(system).args(flags).env("UNSAFE_AT", unsafe_at).output()?;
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
