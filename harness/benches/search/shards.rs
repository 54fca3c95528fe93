//! Do sixteen shards do sixteen times the work of one? `cargo bench --workspace --bench shards [-- SECONDS SYSTEM]`
//!
//! It runs 1, 4 and 16 shards of a search, one after the other and with two jobs each, and merges them. Like `search`, it counts
//! the distinct faults that took effect and were judged. `TEMBLOR_PROGRAM` names another temblor, such as a release to compare with.
#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod faults;
#[path = "../figures/mod.rs"]
mod figures;

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, ensure};

const STRIPED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/benches/search/striped.toml");
/// The number of searches with a single shard.
const SEEDS: u32 = 4;
const LEARNED: &str = "search.learned.json";

/// The input of all shards of one search.
#[derive(Clone, Copy)]
struct Night<'a> {
    campaign: &'a str,
    /// The learned file of the night before.
    learned: Option<&'a str>,
    seed: u32,
}

/// What some shards have done together.
#[derive(Default)]
struct Work {
    faults: f64,
    /// The length of the worklist.
    listed: f64,
    cpu_s: f64,
    /// The merged learned file.
    learned: String,
}

fn main() -> Result<()> {
    let words = Vec::from_iter(env::args().skip(1).filter(|word| word != "--bench"));
    let seconds = words.first().map_or("20", String::as_str);
    let system = words.get(1).map_or(STRIPED, String::as_str);
    figures::heading(&format!("cargo bench --workspace --bench shards -- {}", words.join(" ")));
    let campaign = format!(
        "time = '{seconds}s'\njobs = 2\nkeep = 'all'\ncanary = false\nsearch = {{}}\n\
         [[scenario]]\nsystems = [{system:?}]\nfaults = ['all']\ntime-limit = '1s'\n"
    );

    println!("The first night, without any recording:");
    let learned = compare(&Night { campaign: &campaign, learned: None, seed: 1 })?;
    println!("\nThe next night, with the worklist that those 16 shards have left:");
    compare(&Night { campaign: &campaign, learned: Some(&learned), seed: 1 + SEEDS })?;
    Ok(())
}

/// Prints the table for one night. Returns what its 16 shards have learned.
fn compare(night: &Night<'_>) -> Result<String> {
    println!("| shards | CPU time of each | distinct faults | ratio | items listed |\n|{}", " --- |".repeat(5));
    let one = mean_of_one_shard(night)?;
    print_row(1, &one, &one);
    print_row(4, &measure(night, 4)?, &one);

    let sixteen = measure(night, 16)?;
    print_row(16, &sixteen, &one);
    Ok(sixteen.learned)
}

fn print_row(shards: u32, work: &Work, one: &Work) {
    println!(
        "| {shards} | {:.1} s | {:.1} | {:.1} | {:.0} |",
        work.cpu_s / f64::from(shards),
        work.faults,
        work.faults / one.faults,
        work.listed
    );
}

/// One shard has few faults, so chance would decide every ratio if it ran only once.
fn mean_of_one_shard(night: &Night<'_>) -> Result<Work> {
    let mut mean = Work::default();
    for seed in night.seed..night.seed + SEEDS {
        let work = measure(&Night { seed, ..*night }, 1)?;
        mean.faults += work.faults / f64::from(SEEDS);
        mean.listed += work.listed / f64::from(SEEDS);
        mean.cpu_s += work.cpu_s / f64::from(SEEDS);
    }
    ensure!(mean.faults > 0.0, "a single shard had no fault; give it more SECONDS");
    Ok(mean)
}

fn measure(night: &Night<'_>, shards: u32) -> Result<Work> {
    let Night { campaign, learned, seed } = *night;
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    fs::write(folder.path().join("search.toml"), campaign)?;
    if let Some(learned) = learned {
        for shard in 1..=shards {
            let out = folder.path().join(shard.to_string());
            fs::create_dir(&out)?;
            fs::write(out.join(LEARNED), learned)?;
        }
    }

    let before_s = figures::busy_s();
    for shard in 1..=shards {
        let own = format!("--shard {shard}/{shards} --out {shard} --regressions {shard}/regressions");
        temblor(folder.path(), &format!("campaign search.toml --seed {seed} {own}"))?;
    }
    let cpu_s = figures::busy_s() - before_s;

    let mut distinct = BTreeSet::new();
    let mut merge = "merge --out whole".to_owned();
    for shard in 1..=shards {
        distinct.extend(faults::of_campaign(&folder.path().join(format!("{shard}/latest")))?);
        merge += &format!(" {shard}/latest");
    }
    temblor(folder.path(), &merge)?;

    // For a single shard, `merge` has nothing to unite.
    let out = if shards == 1 { "1" } else { "whole" };
    let learned = fs::read_to_string(folder.path().join(out).join(LEARNED))?;
    let listed = fs::read_to_string(folder.path().join("whole/latest/worklist.jsonl"))?.lines().count() as f64;
    Ok(Work { faults: distinct.len() as f64, listed, cpu_s, learned })
}

fn temblor(folder: &Path, words: &str) -> Result<()> {
    let program = env::var_os("TEMBLOR_PROGRAM").unwrap_or(env!("CARGO_BIN_EXE_temblor").into());
    let output =
        Command::new(program).args(words.split(' ')).current_dir(folder).output().context("failed to start temblor")?;

    // A short shard may have no verdict, and its work still counts.
    let has_run = matches!(output.status.code(), Some(0 | 1 | 3 | 4));
    ensure!(has_run, "temblor {words}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
