//! How many runs a search needs for the flaws of small stores, with feedback and without it:
//! `cargo bench -p temblor --bench stores [-- SEARCHES NAME RUNS]`.
//!
//! Each flaw is a variant of a description in `tests/stores`. A search makes one run at a time, so that each learns from all before it,
//! and ends at its first failure or after RUNS runs. Many searches go side by side. NAME is a part of the names of some flaws.
//! If `TEMBLOR_BASELINE` names a release, its searches take the place of those without feedback.

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod figures;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// So many searches of a single node go side by side for each processor. Replicas also talk to each other.
const AT_ONCE: usize = 12;
const REPLICATED_AT_ONCE: usize = 3;

/// The result of one search.
struct Search {
    /// The position of its flaw.
    flaw: usize,
    /// Whether it is one of those that the others are compared with.
    is_reference: bool,
    is_found: bool,
    runs: u64,
    seconds: f64,
}

/// The searches for one flaw on one side of the comparison, with their cost for each find.
struct Total {
    finds: usize,
    runs: f64,
    seconds: f64,
}

fn main() -> Result<()> {
    figures::heading("cargo bench -p temblor --bench stores");
    let words: Vec<String> = std::env::args().skip(1).filter(|word| word != "--bench").collect();
    let number = |at: usize, usual: u64| words.get(at).map_or(Ok(usual), |word| word.parse::<u64>());
    let (searches, most) =
        (number(0, 20).context("SEARCHES is not a number")?, number(2, 60).context("RUNS is not a number")?);
    let mut flaws = flaws()?;
    flaws.retain(|(_, name)| words.get(1).is_none_or(|part| name.contains(part)));
    ensure!(!flaws.is_empty(), "no flaw has this name");
    let each = (0..flaws.len()).flat_map(|flaw| {
        (1..=searches).flat_map(move |seed| [true, false].map(|is_reference| (flaw, is_reference, seed)))
    });
    let (waiting, done) = (Mutex::new(each), Mutex::new(Vec::new()));
    let work = || -> Result<()> {
        let next = || waiting.lock().expect("no search panics").next();
        while let Some((flaw, is_reference, seed)) = next() {
            let begun = Instant::now();
            let runs = search(&flaws[flaw], is_reference, seed, most)?;
            let seconds = begun.elapsed().as_secs_f64();
            // The table only comes at the end, after an hour or more.
            let (side, cost) = (if is_reference { "reference" } else { "this build" }, runs.unwrap_or(most));
            let outcome = if runs.is_some() { "found" } else { "not found" };
            println!("{}, seed {seed}, {side}: {outcome} in {cost} runs and {seconds:.0} s", flaws[flaw].1);
            let result = Search { flaw, is_reference, is_found: runs.is_some(), runs: runs.unwrap_or(most), seconds };
            done.lock().expect("no search panics").push(result);
        }
        Ok(())
    };
    let is_replicated = flaws.iter().any(|(path, _)| path.ends_with("replicated.toml"));
    let at_once = if is_replicated { REPLICATED_AT_ONCE } else { AT_ONCE };
    std::thread::scope(|scope| {
        let threads =
            Vec::from_iter((0..at_once * std::thread::available_parallelism()?.get()).map(|_| scope.spawn(work)));
        threads.into_iter().try_for_each(|thread| thread.join().expect("no search panics"))
    })?;
    let done = done.into_inner().expect("no search panics");
    let reference = if std::env::var_os("TEMBLOR_BASELINE").is_some() { "by the baseline" } else { "without feedback" };
    println!("| flaw | found {reference} | runs, seconds for each find | found | runs, seconds | ratio of the times |");
    println!("|{}", " --- |".repeat(6));
    for (at, (_, name)) in flaws.iter().enumerate() {
        let [before, after] = [true, false].map(|is_reference| total(&done, at, is_reference));
        let cells = |side: &Total| format!("{} of {searches} | {:.1}, {:.0}", side.finds, side.runs, side.seconds);
        println!("| {name} | {} | {} | {:.2} |", cells(&before), cells(&after), after.seconds / before.seconds);
    }
    Ok(())
}

fn total(searches: &[Search], flaw: usize, is_reference: bool) -> Total {
    let own = || searches.iter().filter(|search| search.flaw == flaw && search.is_reference == is_reference);
    let finds = own().filter(|search| search.is_found).count();
    Total {
        finds,
        runs: own().map(|search| search.runs as f64).sum::<f64>() / finds as f64,
        seconds: own().map(|search| search.seconds).sum::<f64>() / finds as f64,
    }
}

/// Each description with each of its variants that is known to break something.
fn flaws() -> Result<Vec<(PathBuf, String)>> {
    let files =
        fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stores"))?.flatten().map(|entry| entry.path());
    let mut flaws = Vec::new();
    for path in files.filter(|path| path.extension().is_some_and(|ending| ending == "toml")) {
        let description: toml::Table = fs::read_to_string(&path)?.parse()?;
        let variants = description.get("variant").and_then(toml::Value::as_table).into_iter().flatten();
        flaws.extend(
            variants.filter(|(_, keys)| keys.get("breaks").is_some()).map(|(name, _)| (path.clone(), name.clone())),
        );
    }
    flaws.sort();
    Ok(flaws)
}

/// The runs until the first failure; `None` if there was none.
fn search((path, variant): &(PathBuf, String), is_reference: bool, seed: u64, most: u64) -> Result<Option<u64>> {
    let baseline = std::env::var_os("TEMBLOR_BASELINE").filter(|_| is_reference);
    let feedback = !is_reference || baseline.is_some();
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let description: toml::Table = fs::read_to_string(path)?.parse()?;
    let of = |key: &str| description["variant"][variant].get(key).or(description.get(key));
    let faults = of("nemesis")
        .and_then(toml::Value::as_array)
        .map(|names| Vec::from_iter(names.iter().filter_map(toml::Value::as_str)).join(","));
    let text = format!(
        "runs = {most}\njobs = 1\ncanary = false\nsearch = {{ feedback = {feedback}, fail-fast = true }}\n\
         scenario = [{{ algorithms = [{:?}], faults = [{:?}] }}]\n",
        format!("{} over {variant}", path.display()),
        faults.unwrap_or("all".to_owned())
    );
    fs::write(folder.path().join("search.toml"), text)?;
    let mut command = Command::new(baseline.unwrap_or(env!("CARGO_BIN_EXE_temblor").into()));
    let output = command
        .args(["campaign", "search.toml", "--json", "--seed", &seed.to_string()])
        .current_dir(folder.path())
        .output()?;
    let summary: Value =
        serde_json::from_slice(&output.stdout).with_context(|| String::from_utf8_lossy(&output.stderr).into_owned())?;
    Ok(summary["failures"][0]["runs"][0].as_u64().map(|k| k + 1))
}
