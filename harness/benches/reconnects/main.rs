//! How soon a search finds each flaw of a client that reconnects: `cargo bench -p temblor --bench reconnects [-- [NAME] [SEEDS]]`.
//!
//! Each variant of `reconnects.toml` is searched for a minute with each seed, ten by default. `default` is the correct client.
//! NAME chooses some variants, and `TEMBLOR_PROGRAM` names another build. A model wrote the client and its flaws without seeing
//! the items that a search tries.

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

#[path = "../figures/mod.rs"]
mod figures;

use std::path::Path;
use std::process::Command;
use std::time::Instant;
use std::{env, fs};

use anyhow::{Context, Result, bail, ensure};

const DESCRIPTION: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/reconnects/reconnects.toml");
const SCRATCH: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/reconnects");
const CORRECT: &str = "default";

fn main() -> Result<()> {
    figures::heading("cargo bench -p temblor --bench reconnects");
    let words = Vec::from_iter(env::args().skip(1).filter(|word| word != "--bench"));
    let seeds = words.iter().find_map(|word| word.parse().ok()).unwrap_or(10);
    let part = words.iter().find(|word| word.parse::<u64>().is_err()).map_or("", String::as_str);
    let mut variants = variants()?;
    variants.retain(|variant| variant.contains(part));
    ensure!(!variants.is_empty(), "no variant has {part} in its name");

    println!("results: {SCRATCH}\n\n| variant | red searches | seconds until red |\n| --- | --- | --- |");
    for variant in variants {
        let mut times = Vec::new();
        for seed in 1..=seeds {
            times.extend(search(&variant, seed)?.map(|seconds| seconds.to_string()));
        }
        println!("| {variant} | {} of {seeds} | {} |", times.len(), times.join(", "));
    }
    Ok(())
}

fn variants() -> Result<Vec<String>> {
    let description: toml::Table = fs::read_to_string(DESCRIPTION)?.parse()?;
    let flawed = description.get("variant").and_then(toml::Value::as_table).context("there are no variants")?;
    Ok(flawed.keys().cloned().chain([CORRECT.to_owned()]).collect())
}

/// The seconds until a search ended with a violation; `None` if it found none.
fn search(variant: &str, seed: u64) -> Result<Option<u64>> {
    // A search would go on from an earlier one in the same folder.
    let out = Path::new(SCRATCH).join(format!("{variant}-{seed}"));
    if out.exists() {
        fs::remove_dir_all(&out)?;
    }
    fs::create_dir_all(&out)?;

    let program = env::var("TEMBLOR_PROGRAM").unwrap_or_else(|_| env!("CARGO_BIN_EXE_temblor").to_owned());
    let mut command = Command::new(program);
    command.args(["run", DESCRIPTION, "--variant", variant, "--for", "1m", "--fail-fast", "--seed", &seed.to_string()]);
    command.arg("--out").arg(&out).current_dir(&out);

    let begun = Instant::now();
    let output = command.output()?;
    let said = [output.stderr, output.stdout].concat();
    fs::write(out.join("output.txt"), &said)?;
    match output.status.code() {
        Some(1) => Ok(Some(begun.elapsed().as_secs())),
        Some(0 | 3) => Ok(None),
        _ => bail!("{command:?} failed: {}", String::from_utf8_lossy(&said)),
    }
}
