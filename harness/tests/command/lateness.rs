//! The only reason to repeat a test: the history of its run shows a delay that explains the wrong result.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::{Ended, Temblor};
use crate::runner::fail_as_delayed;

/// Every plan has to stand a shorter delay, however short the delays on its links are.
const DELAY_MIN_US: u64 = 20_000;

impl Temblor {
    /// Makes a run that has to end with this exit code. A delay can only explain why it has no verdict.
    #[track_caller]
    pub(crate) fn in_time(&self, run: impl FnOnce() -> Ended, code: i32) -> Ended {
        // That reason also hides the one that a test of an inconclusive run asks for.
        let is_hidden = |ended: &Ended| {
            let out = Vec::from_iter(ended.out.split_whitespace()).join(" ");
            out.contains("but the host was busy") && !out.contains("was still serving old requests")
        };
        let stands =
            |ended: &Ended| !matches!(ended.code, Some(3 | 4)) || ended.code == Some(code) && !is_hidden(ended);
        self.unless_delayed(run, stands).expect(code)
    }

    /// Runs a plan whose violation depends on its timing, which a delayed run may miss.
    #[track_caller]
    pub(crate) fn violate_in_time(&self, words: &str) -> Ended {
        self.unless_delayed(|| self.run(words), |ended| !matches!(ended.code, Some(0 | 3))).expect(1)
    }

    /// Makes runs in this folder. If the result does not stand and a delay explains that, the test ends here.
    #[track_caller]
    pub(crate) fn unless_delayed<T>(&self, run: impl FnOnce() -> T, stands: impl Fn(&T) -> bool) -> T {
        let before = runs(self.folder());
        let result = run();
        if !stands(&result) {
            for run in runs(self.folder()).difference(&before) {
                blame_delay(run);
            }
        }
        result
    }
}

/// Ends the test as delayed if that explains the wrong result of the run in this folder. No delay explains a violation.
#[track_caller]
pub(crate) fn blame_delay(run: &Path) {
    let read = |name| fs::read_to_string(run.join(name)).unwrap_or_default();
    let parse = |name| serde_json::from_str::<Value>(&read(name)).unwrap_or_default();
    if let Some(delay) = explaining_delay(&read("history.jsonl"), &parse("plan.json"), &parse("verdict.json")) {
        fail_as_delayed(&delay);
    }
}

/// Whether the text of a history says that the harness or a node waited for a core.
pub(crate) fn records_lateness(history: &str) -> bool {
    history.contains(r#""delayed_us":"#) || history.contains(r#""late_us":"#)
}

/// A delay that made temblor withhold its verdict, or that took half of an interval on which the plan relies.
fn explaining_delay(history: &str, plan: &Value, verdict: &Value) -> Option<String> {
    if verdict["outcome"] == "violation" {
        return None;
    }
    let ops = history.lines().filter(|line| records_lateness(line) || line.contains(r#""f":"drained""#));
    let ops: Vec<Value> = ops.filter_map(|line| serde_json::from_str(line).ok()).collect();
    let longest = |key: &str| ops.iter().filter_map(|op| op["value"][key].as_u64()).max();
    if let Some(late_us) = longest("late_us") {
        return Some(format!("temblor was {} ms late, too late for a verdict", late_us / 1_000));
    }
    if longest("behind_us").or(longest("unread_us")).is_some() {
        return Some("a replica caught up only in the extra time for a busy machine".to_owned());
    }
    let delay_us = longest("delayed_us")?;
    let interval_us = shortest_interval_us(plan)?;
    (delay_us >= DELAY_MIN_US.max(interval_us / 2))
        .then(|| format!("a delay of {} ms, in a plan that relies on {} ms", delay_us / 1_000, interval_us / 1_000))
}

/// The shortest duration in a plan's faults, or the shortest time between its start, its faults and its end.
fn shortest_interval_us(plan: &Value) -> Option<u64> {
    let mut moments = BTreeSet::from([0, plan["length_us"].as_u64()?]);
    let mut intervals = Vec::new();
    let mut open = vec![("", &plan["faults"])];
    while let Some((key, value)) = open.pop() {
        match value {
            Value::Array(items) => open.extend(items.iter().map(|item| (key, item))),
            Value::Object(fields) => open.extend(fields.iter().map(|(key, field)| (key.as_str(), field))),
            _ if key == "at_us" => moments.extend(value.as_u64()),
            _ if key.ends_with("_us") => intervals.extend(value.as_u64()),
            _ => {}
        }
    }
    intervals.extend(moments.iter().zip(moments.iter().skip(1)).map(|(earlier, later)| later - earlier));
    intervals.into_iter().filter(|us| *us > 0).min()
}

/// The folders of all runs below this one.
fn runs(folder: &Path) -> BTreeSet<PathBuf> {
    if folder.join("history.jsonl").is_file() {
        return [folder.to_owned()].into();
    }
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
        .flat_map(|entry| runs(&entry.path()))
        .collect()
}

#[apply(trial!)]
fn only_a_delay_that_matters_to_the_plan_explains_a_result_and_none_explains_a_violation() {
    let verdict = |bug: &str| {
        let words = format!(
            "run fifo -x sim --json {bug} --plan {}/../workloads/demonstrations/skips-gap.json",
            env!("CARGO_MANIFEST_DIR")
        );
        Temblor::new().run(&words).verdicts().remove(0)
    };
    let plan = json!({ "length_us": 900_000, "faults": [{ "when": { "at_us": 300_000 }, "for_us": 200_000 }] });
    let explains = |value: Value, verdict: &Value| {
        explaining_delay(&json!({ "f": "drained", "value": value }).to_string(), &plan, verdict).is_some()
    };
    let clean = verdict("");
    assert!(!explains(json!({ "delayed_us": 90_000 }), &clean));
    assert!(explains(json!({ "delayed_us": 100_000 }), &clean));
    assert!(explains(json!({ "late_us": 50_000 }), &clean));
    assert!(explains(json!({ "behind_us": 50_000 }), &clean));
    assert!(!explains(json!({ "late_us": 5_000_000 }), &verdict("--bug skips-gap")));
}
