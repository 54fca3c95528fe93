//! Every planted bug on real processes: its demonstration plan violates just the property that the table names, and passes
//! without the bug. This is the specification of what the harness sees.
//!
//! Leadership depends on the clock, so the bugs of consensus are shown in lockstep: by the same processes, in virtual time.

use std::path::{Path, PathBuf};
use std::process::Command;

use libtest_mimic::{Failed, Trial};
use serde_json::Value;
use temblor_node::bugs::{BUGS, BugEntry};

use crate::command::{by_chance, in_time};

/// The exit code and the verdict of a run.
type Ran = Result<(Option<i32>, Value), Failed>;

/// Two trials for each bug.
pub fn trials() -> Vec<Trial> {
    let both = BUGS.iter().flat_map(|bug| {
        let luck = if bug.is_of_consensus() { "" } else { "_by_chance" };
        [
            Trial::test(format!("{}_violates_{}{luck}", bug.name, bug.property), || with_the_bug(bug)),
            Trial::test(format!("{}_passes_without_it", bug.name), || without_it(bug)),
        ]
    });
    both.collect()
}

fn with_the_bug(bug: &BugEntry) -> Result<(), Failed> {
    let is_over = |ended: &Ran| bug.is_of_consensus() || !matches!(ended, Ok((Some(0 | 3), _)));
    let (code, verdict) = by_chance(|| once(bug, &["--bug", bug.name]), is_over)?;
    let invalid = promised(&verdict, |judgement| judgement == "invalid");
    if code == Some(1) && invalid.contains(&bug.property) {
        return Ok(());
    }
    Err(format!("exit {code:?}, violated: {invalid:?}, but {} was expected", bug.property).into())
}

fn without_it(bug: &BugEntry) -> Result<(), Failed> {
    let (code, verdict) = in_time(|| once(bug, &[]), |ended| ended.as_ref().ok()?.0)?;
    let doubtful = promised(&verdict, |judgement| judgement != "valid");
    if code == Some(0) && doubtful.is_empty() {
        return Ok(());
    }
    Err(format!("exit {code:?}, not valid: {doubtful:?}\n{verdict}").into())
}

/// The promised properties whose judgement is such.
fn promised(verdict: &Value, such: impl Fn(&str) -> bool) -> Vec<&str> {
    let properties = verdict["properties"].as_array().into_iter().flatten();
    let counts = properties.filter(|property| property["standing"] == "promised");
    counts
        .filter(|p| such(p["judgement"].as_str().unwrap_or_default()))
        .filter_map(|p| p["property"].as_str())
        .collect()
}

fn once(bug: &BugEntry, more: &[&str]) -> Ran {
    let results = tempfile::tempdir()?;
    let plan = plan_of(bug);
    let executor = if bug.is_of_consensus() { "lockstep" } else { "processes" };
    let output = Command::new(env!("CARGO_BIN_EXE_temblor"))
        .args(["run", bug.algorithm, "--json", "--executor", executor, "--plan"])
        .arg(&plan)
        .arg("--out")
        .arg(results.path())
        .args(more)
        .output()?;
    let verdict = serde_json::from_slice(&output.stdout)
        .map_err(|error| format!("{error}: {}", String::from_utf8_lossy(&output.stderr)))?;
    Ok((output.status.code(), verdict))
}

fn plan_of(bug: &BugEntry) -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the package stands in the workspace");
    root.join("workloads/demonstrations").join(format!("{}.json", bug.name))
}
