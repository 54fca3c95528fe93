//! How much does a search try for its CPU time? `cargo bench --workspace --bench search -- MINUTES SYSTEM [PROGRAM]`
//!
//! It counts the distinct faults that took effect and were judged, from the histories and plans, so it does not depend on what a release
//! calls an item. All CPU time of the machine counts, which must be idle otherwise. `TEMBLOR_BASELINE` names a release to compare with.
#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod faults;
#[path = "../figures/mod.rs"]
mod figures;

use std::process::Command;
use std::{env, fs};

use anyhow::{Result, bail};

fn main() -> Result<()> {
    let words = Vec::from_iter(env::args().skip(1).filter(|word| word != "--bench"));
    let (minutes, system, bin) = match &words[..] {
        [] => ("10", "etcd", None),
        [minutes, system, rest @ ..] => (minutes.as_str(), system.as_str(), rest.first()),
        [_] => bail!("the arguments are MINUTES SYSTEM [PROGRAM]"),
    };
    figures::heading(&format!("cargo bench --workspace --bench search -- {minutes} {system}"));

    let node = bin.map_or(String::new(), |bin| format!("node.bin = {bin:?}\n"));
    let campaign = format!(
        "time = '{minutes}m'\nseed = 1\nkeep = 'all'\ncanary = false\nsearch = {{}}\n\
         [[scenario]]\nsystems = [{system:?}]\nfaults = ['all']\n{node}"
    );
    let baseline = env::var("TEMBLOR_BASELINE").ok().map(|program| measure(&program, &campaign)).transpose()?;
    let rate = measure(env!("CARGO_BIN_EXE_temblor"), &campaign)?;
    if let Some(baseline) = baseline {
        println!("ratio: {:.2}", rate / baseline);
    }
    Ok(())
}

/// Makes one search, and returns its distinct faults per CPU minute.
fn measure(program: &str, campaign: &str) -> Result<f64> {
    // The failures of the search have to be traced, so its files stay.
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?.keep();
    fs::write(folder.join("search.toml"), campaign)?;

    let before_s = figures::busy_s();
    let output = Command::new(program).args(["campaign", "search.toml"]).current_dir(&folder).output()?;
    let cpu_minutes = (figures::busy_s() - before_s) / 60.0;
    fs::write(folder.join("output.txt"), [output.stderr, output.stdout].concat())?;

    let distinct = faults::of_campaign(&folder.join("results/latest"))?;
    let rate = distinct.len() as f64 / cpu_minutes;
    println!("{program}: {} distinct faults in {cpu_minutes:.1} CPU minutes, {rate:.1} per minute", distinct.len());
    println!("  files: {}", folder.display());
    Ok(rate)
}
