//! How soon drawn plans find known bugs of real systems: `cargo bench -p temblor --bench known_bugs [-- NAME SEARCHES MINUTES]`.
//!
//! Each search is a `temblor run --for` from a fresh seed, with nothing learned. It ends when a witness fits the published cause, or after
//! 15 minutes. A search fills the machine, so they run one after the other. Each plan that failed then runs on the control.
//! NAME is a part of the names of some bugs. `TEMBLOR_PROGRAM` names another temblor, such as a release to compare with.
//!
//! `-- listed 1 10` searches for the bugs that `docs/findings.md` lists, and fails if it finds too few.

#![allow(clippy::print_stdout, reason = "a benchmark prints its figures")]

mod bugs;
#[path = "../figures/mod.rs"]
mod figures;
mod membership;
mod packages;
mod single_steps;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use temblor::internal::fresh_seed;

use bugs::{BUGS, Bug, Control, Package, Source, Violation};
use packages::installed;

/// The name that selects the bugs in the table of `docs/findings.md`.
const LISTED: &str = "listed";
/// The least share of those searches that must succeed: 16 of 18. One bug is usually missed, and another one may be by chance.
const LEAST_FOUND: f64 = 0.88;

/// What a run shows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Finding {
    Nothing,
    TheBug,
    AnotherViolation,
}

/// The result of a search.
struct Search {
    runs: u64,
    took: Duration,
    /// The runs with a violation that does not fit.
    others: u64,
    /// How many items of the worklist took effect in a minute, if the program has one.
    pace: Option<f64>,
    /// What the control showed; `None` if the bug was not found.
    control: Option<Finding>,
}

fn main() -> Result<()> {
    figures::heading("cargo bench -p temblor --bench known_bugs");
    let words: Vec<String> = std::env::args().skip(1).filter(|word| word != "--bench").collect();
    let number = |at: usize, usual: u64| words.get(at).map_or(Ok(usual), |word| word.parse::<u64>());
    let (searches, minutes) =
        (number(1, 3).context("SEARCHES is not a number")?, number(2, 15).context("MINUTES is not a number")?);
    let name = words.first().map_or("", String::as_str);
    let is_selected = |bug: &&Bug| if name == LISTED { is_listed(bug) } else { bug.name.contains(name) };
    let bugs = Vec::from_iter(BUGS.iter().chain(membership::BUGS).chain(single_steps::BUGS).filter(is_selected));
    ensure!(!bugs.is_empty(), "no bug has this name");
    ensure!(searches > 0, "SEARCHES must be at least 1");
    println!(
        "| bug | version | `temblor run` | runs until found | minutes | items a minute | control | the bug in the control |\n|{}",
        " --- |".repeat(8)
    );
    let mut found = 0;
    for bug in &bugs {
        let (row, finds) = row(bug, searches, Duration::from_secs(60 * minutes))?;
        println!("{row}");
        found += finds;
    }

    let total = bugs.len() * searches as usize;
    println!("{found} of {total} searches found their bug. The runs are in {}.", scratch().display());
    ensure!(name != LISTED || found as f64 >= LEAST_FOUND * total as f64, "the search has lost known bugs");
    Ok(())
}

/// Whether the table of known bugs has a row with this bug's report and arguments.
fn is_listed(bug: &Bug) -> bool {
    let (link, run) = (format!("]({})", bug.address), format!("| `{}` |", bug.run));
    include_str!("../../docs/findings.md").lines().any(|row| row.contains(&link) && row.contains(&run))
}

/// The row of a bug, and how many of its searches found it.
fn row(bug: &Bug, searches: u64, budget: Duration) -> Result<(String, usize)> {
    let affected = installed(bug.affected, &scratch())?;
    let (fixed, control) = match bug.control {
        Control::Version(package @ Package { source: Source::Suite(suite, _), .. }) => {
            (installed(package, &scratch())?, format!("that of Debian {suite}"))
        }
        Control::Version(package) => (installed(package, &scratch())?, package.version.to_owned()),
        Control::Variant(variant) => (affected.clone(), format!("`--variant {variant}`")),
        Control::Without(words, _) => (affected.clone(), words.to_owned()),
        Control::NothingLost => (affected.clone(), "the disks keep everything".to_owned()),
    };
    let done: Vec<Search> =
        (0..searches).map(|_| search(bug, fresh_seed(), budget, &affected, &fixed)).collect::<Result<_>>()?;
    let each = |text: &dyn Fn(&Search) -> String| {
        let shown = done
            .iter()
            .map(|search| format!("{}{}", if search.control.is_some() { "" } else { "not in " }, text(search)));
        shown.collect::<Vec<_>>().join(", ")
    };
    let (runs, minutes) = (each(&|of| of.runs.to_string()), each(&|of| format!("{:.1}", of.took.as_secs_f64() / 60.0)));
    let paces = done.iter().map(|search| search.pace.map_or("-".to_owned(), |pace| format!("{pace:.0}")));
    let paces = Vec::from_iter(paces).join(", ");
    let controls: Vec<Finding> = done.iter().filter_map(|search| search.control).collect();
    let count = |wanted: Finding| controls.iter().filter(|finding| **finding == wanted).count() as u64;
    let besides = |count: u64| if count > 0 { format!("; {count} with another violation") } else { String::new() };
    let (others, in_controls) =
        (besides(done.iter().map(|search| search.others).sum()), besides(count(Finding::AnotherViolation)));
    let Bug { name, address, run, affected, .. } = bug;
    let row = format!(
        "| [{name}]({address}) | {} | `{run}` | {runs}{others} | {minutes} | {paces} | {control} | {} of {}{in_controls} |",
        affected.version,
        count(Finding::TheBug),
        controls.len()
    );
    Ok((row, controls.len()))
}

fn search(bug: &Bug, seed: u64, budget: Duration, affected: &Path, fixed: &Path) -> Result<Search> {
    let (out, begun) = (scratch().join(format!("{}-{seed}", bug.name)), Instant::now());
    fs::create_dir_all(&out)?;
    let mut command = temblor();
    command.arg("run").args(bug.run.split(' ')).arg("--bin").arg(affected).arg("--out").arg(&out);
    command.args(["--seed", &seed.to_string(), "--for", &budget.as_secs().to_string()]);
    let mut child =
        command.stdout(File::create(out.join("stdout"))?).stderr(File::create(out.join("stderr"))?).spawn()?;
    let (mut search, mut found) =
        (Search { runs: 0, took: Duration::ZERO, others: 0, pace: None, control: None }, None);
    while found.is_none() {
        let status = child.try_wait()?;
        for (folder, is_violation) in finished(&out)?.into_iter().skip(search.runs as usize) {
            search.runs += 1;
            match is_violation.then(|| finding(bug, &folder)).transpose()? {
                Some(Finding::TheBug) => {
                    found = Some(folder);
                    break;
                }
                other => search.others += u64::from(other.is_some()),
            }
        }
        search.took = begun.elapsed();
        match status {
            Some(status) if matches!(status.code(), Some(0 | 1 | 3)) => break,
            Some(_) => bail!("{command:?} failed: {}", fs::read_to_string(out.join("stderr"))?),
            None if found.is_some() => kill(Pid::from_raw(child.id().cast_signed()), Signal::SIGTERM)?,
            None => std::thread::sleep(Duration::from_millis(500)),
        }
    }
    child.wait()?;
    search.pace = pace(&out);
    search.control = found.map(|run| control(bug, fixed, &run, &out)).transpose()?;
    Ok(search)
}

/// The items that held or failed in a minute, for the search in this results folder.
fn pace(out: &Path) -> Option<f64> {
    let report =
        fs::read_dir(out).ok()?.flatten().find_map(|folder| fs::read(folder.path().join("search.json")).ok())?;
    let report: Value = serde_json::from_slice(&report).ok()?;
    let items = report["worklist"]["held"].as_f64()? + report["worklist"]["failed"].as_f64()?;
    Some(items * 60_000.0 / report["took_ms"].as_f64()?)
}

/// The runs that the search in this results folder has finished: the folder of each, and whether it is kept for a violation.
fn finished(out: &Path) -> Result<Vec<(PathBuf, bool)>> {
    let folders = fs::read_dir(out)?.flatten().map(|entry| entry.path()).filter(|path| !path.is_symlink());
    let Some(campaign) = folders.into_iter().find(|folder| folder.join("runs.jsonl").exists()) else {
        return Ok(Vec::new());
    };
    let journal = fs::read_to_string(campaign.join("runs.jsonl"))?;
    // The last line may be incomplete.
    let runs =
        journal.lines().map_while(|line| serde_json::from_str::<Value>(line).ok()).filter(|line| line["line"] == "run");
    let run = |line: Value| (campaign.join(line["folder"].as_str().unwrap_or_default()), line["failure"].is_object());
    Ok(runs.map(run).collect())
}

/// Runs the plan of a run on the control.
fn control(bug: &Bug, program: &Path, failed: &Path, out: &Path) -> Result<Finding> {
    let mut plan: Value = serde_json::from_slice(&fs::read(failed.join("plan.json"))?)?;
    if let Control::Without(_, stays) = bug.control {
        plan["faults"].as_array_mut().context("a plan has faults")?.retain(|fault| stays(&fault["fault"]));
        // Requests that wait for a fault, and nodes that stay down, would be left over.
        plan["operations"]
            .as_array_mut()
            .context("a plan has operations")?
            .retain(|op| op["when"]["after"]["seen"]["fault"].is_null());
        (plan["requested"], plan["faulty"]) = (json!([]), json!([]));
        if let Some(over) = plan["over"].as_str() {
            plan["over"] =
                Vec::from_iter(over.split('+').map(|choice| without_actions(choice, stays))).join("+").into();
        }
    }
    if let Control::NothingLost = bug.control {
        let faults = plan["faults"].as_array_mut().context("a plan has faults")?;
        for fault in faults {
            for place in ["", "/crash-at-io/crash", "/stall-at-io/crash"] {
                if let Some(failure) = fault.pointer_mut(&format!("/fault{place}/power-failure")) {
                    failure["keep_ppm"] = json!(1_000_000);
                }
            }
        }
        plan["requested"] = json!([]);
    }
    let path = out.join("control.json");
    fs::write(&path, plan.to_string())?;
    let variant = if let Control::Variant(variant) = bug.control { Some(variant) } else { plan["over"].as_str() };
    let words = [plan["algorithm"].as_str().unwrap_or_default(), "--variant", variant.unwrap_or("default"), "--plan"];
    run(bug, words.into_iter().chain(path.to_str()), program, &out.join("control"))
}

/// Removes from a choice of background requests those that do the same as a removed action, such as `compact`.
fn without_actions(choice: &str, stays: fn(&Value) -> bool) -> String {
    let Some(kinds) = choice.strip_prefix("background=") else { return choice.to_owned() };
    let kinds = Vec::from_iter(kinds.split(',').filter(|kind| stays(&json!({ "action": { "name": kind } }))));
    format!("background={}", if kinds.is_empty() { "none".to_owned() } else { kinds.join(",") })
}

fn run<'a>(bug: &Bug, words: impl Iterator<Item = &'a str>, program: &Path, out: &Path) -> Result<Finding> {
    let mut command = temblor();
    let output =
        command.arg("run").args(words).arg("--bin").arg(program).arg("--json").arg("--out").arg(out).output()?;
    match output.status.code() {
        Some(0 | 3 | 4) => Ok(Finding::Nothing),
        Some(1) => finding(bug, &out.join("latest")),
        _ => bail!("{command:?} failed: {}", String::from_utf8_lossy(&output.stderr)),
    }
}

/// What the run with a violation in this folder shows.
fn finding(bug: &Bug, run: &Path) -> Result<Finding> {
    let verdict: Value = serde_json::from_slice(&fs::read(run.join("verdict.json"))?)?;
    let history = fs::read_to_string(run.join("history.jsonl"))?;
    let history: Vec<Value> = history.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let fits = |judged: &Value| {
        let (property, witnesses) = (judged["property"].as_str().unwrap_or_default(), judged["witnesses"].as_array());
        witnesses
            .into_iter()
            .flatten()
            .any(|witness| (bug.fits)(&Violation { property, witness, history: &history, run }))
    };
    let mut promised =
        verdict["properties"].as_array().into_iter().flatten().filter(|judged| judged["standing"] == "promised");
    Ok(if promised.any(fits) { Finding::TheBug } else { Finding::AnotherViolation })
}

fn temblor() -> Command {
    Command::new(std::env::var_os("TEMBLOR_PROGRAM").unwrap_or(env!("CARGO_BIN_EXE_temblor").into()))
}

fn scratch() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join("known_bugs")
}
