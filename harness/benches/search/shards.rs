//! Do sixteen shards do sixteen times the work of one? `cargo bench --workspace --bench shards [-- SECONDS SYSTEM]`
//!
//! It runs 1, 4 and 16 shards of a new search, one after the other and with one job each, and merges them. Like `search`, it counts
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
use serde_json::Value;

/// What some shards have done together.
struct Work {
    faults: usize,
    /// The items that held or failed, and all that are listed.
    done: u64,
    listed: u64,
    cpu_s: f64,
}

fn main() -> Result<()> {
    let words = Vec::from_iter(env::args().skip(1).filter(|word| word != "--bench"));
    let seconds = words.first().map_or("30", String::as_str);
    let system = words.get(1).map_or("toy", String::as_str);
    figures::heading(&format!("cargo bench --workspace --bench shards -- {seconds} {system}"));
    let campaign = format!(
        "time = '{seconds}s'\nseed = 1\njobs = 1\nkeep = 'all'\ncanary = false\nsearch = {{}}\n\
         [[scenario]]\nsystems = [{system:?}]\nfaults = ['all']\n"
    );

    println!("| shards | CPU time of each | distinct faults | ratio | items done | ratio |\n|{}", " --- |".repeat(6));
    let one = measure(&campaign, 1)?;
    print_row(1, &one, &one);
    for shards in [4, 16] {
        print_row(shards, &measure(&campaign, shards)?, &one);
    }
    Ok(())
}

fn print_row(shards: u32, work: &Work, one: &Work) {
    println!(
        "| {shards} | {:.1} s | {} | {:.1} | {} of {} | {:.1} |",
        work.cpu_s / f64::from(shards),
        work.faults,
        work.faults as f64 / one.faults as f64,
        work.done,
        work.listed,
        work.done as f64 / one.done as f64
    );
}

fn measure(campaign: &str, shards: u32) -> Result<Work> {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    fs::write(folder.path().join("search.toml"), campaign)?;

    let before_s = figures::busy_s();
    for shard in 1..=shards {
        let own = format!("--shard {shard}/{shards} --out {shard} --regressions {shard}/regressions");
        temblor(folder.path(), &format!("campaign search.toml {own}"))?;
    }
    let cpu_s = figures::busy_s() - before_s;

    let mut distinct = BTreeSet::new();
    let mut merge = "merge --out whole".to_owned();
    for shard in 1..=shards {
        distinct.extend(faults::of_campaign(&folder.path().join(format!("{shard}/latest")))?);
        merge += &format!(" {shard}/latest");
    }
    temblor(folder.path(), &merge)?;

    let report: Value = serde_json::from_slice(&fs::read(folder.path().join("whole/latest/search.json"))?)?;
    let count = |outcome: &str| report["worklist"][outcome].as_u64().unwrap_or(0);
    let done = count("held") + count("failed");
    let listed = fs::read_to_string(folder.path().join("whole/latest/worklist.jsonl"))?.lines().count() as u64;
    Ok(Work { faults: distinct.len(), done, listed, cpu_s })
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
