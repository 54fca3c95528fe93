//! `temblor diff`: shows where the histories of two runs first differ, overall and for each process.
//!
//! Timestamps are ignored.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::Value;
use temblor_checkers::encoding::decode;
use temblor_checkers::reader::Reader;
use temblor_workloads::plan::Plan;

use super::answer;
use crate::cli::args::DiffArgs;
use crate::host::exit::{Exit, usage};
use crate::host::files::{PLAN_MAX, bytes, open_regular, read_text};
use crate::host::text::counted;
use crate::store::diff::align_headers;

/// The number of common ops to show before the first difference.
const CONTEXT: usize = 3;
/// The longest history whose ops fit in memory, in bytes.
const HISTORY_MAX: u64 = 1 << 30;
/// The columns of a terminal.
const WIDTH: usize = 80;

/// Compares the histories of two runs without their times, as a whole and process by process.
pub(crate) fn diff(args: &DiffArgs) -> Result<Exit> {
    let first = read(&args.first)?;
    let second = read(&args.second)?;
    if first == second {
        answer("the two histories are the same, byte for byte\n")?;
        return Ok(Exit::Clean);
    }

    let mut first = ops(&first, &args.first)?;
    let mut second = ops(&second, &args.second)?;
    // Differences between the headers that say nothing about the runs, such as their checksums, don't count.
    if let (Some(first), Some(second)) = (first.first_mut(), second.first_mut()) {
        align_headers(first, second);
    }

    let mut text = compare_plans(args);
    let Some(at) = first_difference(&first, &second) else {
        text.push_str("the two histories are the same except for timestamps\n");
        answer(&text)?;
        return Ok(Exit::Clean);
    };

    text.push_str(&format!("the first difference is at line {}, ignoring timestamps\n", at + 1));
    for op in &first[at.saturating_sub(CONTEXT)..at] {
        text.push_str(&op_line("both", op));
    }
    text.push_str(&both_sides(first.get(at), second.get(at)));
    text.push_str(&each_process(&first, &second));
    answer(&text)?;
    Ok(Exit::Inconclusive)
}

/// Reads a history. The path is a run's folder, or the file itself.
fn read(path: &Path) -> Result<Vec<u8>> {
    let file = history(path);
    let read = open_regular(&file)
        .and_then(|file| bytes(decode(file)?, HISTORY_MAX))
        .map_err(|error| usage(format!("failed to read {}: {error}", file.display())))?;

    // The comparison ignores the header's checksum, so let the reader verify it, to catch a changed header.
    let first = read.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default();
    if serde_json::from_slice::<Value>(first).is_ok_and(|op| op["value"].get("checksum").is_some()) {
        Reader::new(first).next().with_context(|| format!("failed to read {}", file.display()))?;
    }
    Ok(read)
}

fn history(path: &Path) -> PathBuf {
    if path.is_dir() { path.join("history.jsonl") } else { path.to_owned() }
}

/// The ops of a history without their times. An incomplete last line is ignored.
fn ops(bytes: &[u8], path: &Path) -> Result<Vec<Value>> {
    let complete_lines = bytes.split_inclusive(|byte| *byte == b'\n').take_while(|line| line.ends_with(b"\n"));
    let mut ops = Vec::new();
    for (at, line) in complete_lines.enumerate() {
        let mut op: Value = serde_json::from_slice(line)
            .map_err(|error| usage(format!("{}, line {}: {error}", history(path).display(), at + 1)))?;
        if let Some(fields) = op.as_object_mut() {
            fields.shift_remove("time");
        }
        ops.push(op);
    }
    Ok(ops)
}

/// A line on whether both runs had the same plan; empty if a plan can't be read.
fn compare_plans(args: &DiffArgs) -> String {
    match (read_plan(&args.first), read_plan(&args.second)) {
        (Some(a), Some(b)) if a == b => "both ran the same plan\n".to_owned(),
        (Some(_), Some(_)) => "they ran different plans\n".to_owned(),
        _ => String::new(),
    }
}

fn read_plan(run: &Path) -> Option<Plan> {
    Plan::parse(&read_text(&run.join("plan.json"), PLAN_MAX).ok()?).ok()
}

/// The position at which two sequences first differ, or at which the shorter one ends.
fn first_difference(first: &[Value], second: &[Value]) -> Option<usize> {
    let common = first.iter().zip(second).take_while(|(a, b)| a == b).count();
    (common < first.len().max(second.len())).then_some(common)
}

/// An op in a line of 80 columns, with its keys in the usual order.
fn op_line(label: &str, op: &Value) -> String {
    let text = match op {
        Value::Object(_) => {
            ["process", "type", "f", "value"].map(|key| op.get(key).map_or(String::new(), unquoted)).join(" ")
        }
        other => other.as_str().unwrap_or_default().to_owned(),
    };

    let line = format!("  {label:<7} {text}");
    let short =
        if line.chars().count() > WIDTH { line.chars().take(WIDTH - 3).collect::<String>() + "..." } else { line };
    format!("{short}\n")
}

/// A string as it is, and any other value as JSON.
fn unquoted(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// A line for the op of each history at a difference; `None` if that history has ended.
fn both_sides(first: Option<&Value>, second: Option<&Value>) -> String {
    let end = Value::from("(the end)");
    op_line("first", first.unwrap_or(&end)) + &op_line("second", second.unwrap_or(&end))
}

/// Compares each process by itself. On real processes the order between nodes is random, but that within one is not.
fn each_process(first: &[Value], second: &[Value]) -> String {
    let first = by_process(first);
    let second = by_process(second);
    let only_in_second = second.keys().filter(|name| !first.contains_key(*name));

    let mut text = "per process:\n".to_owned();
    for name in first.keys().chain(only_in_second) {
        let first_ops = first.get(name).map(Vec::as_slice).unwrap_or_default();
        let second_ops = second.get(name).map(Vec::as_slice).unwrap_or_default();
        match first_difference(first_ops, second_ops) {
            None => text.push_str(&format!("{name}: the same, {}\n", counted(first_ops.len(), "op", "ops"))),
            Some(at) => {
                text.push_str(&format!("{name}: first differs at op {}\n", at + 1));
                text.push_str(&both_sides(first_ops.get(at), second_ops.get(at)));
            }
        }
    }
    text
}

/// The ops of each process, without their indices, which depend on the other processes.
fn by_process(ops: &[Value]) -> BTreeMap<String, Vec<Value>> {
    let mut by_name: BTreeMap<String, Vec<Value>> = BTreeMap::new();
    for op in ops {
        let mut op = op.clone();
        if let Some(fields) = op.as_object_mut() {
            fields.shift_remove("index");
        }
        by_name.entry(unquoted(&op["process"])).or_default().push(op);
    }
    by_name
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{each_process, first_difference};

    #[test]
    fn sequences_part_where_the_one_ends_or_differs() {
        let op = |number: u64| json!({ "process": "n1", "index": number, "value": number });
        assert_eq!(first_difference(&[op(1)], &[op(1)]), None);
        assert_eq!(first_difference(&[op(1), op(2)], &[op(1)]), Some(1));
        assert_eq!(first_difference(&[op(1), op(2)], &[op(1), op(3)]), Some(1));
    }

    #[test]
    fn another_order_between_processes_is_no_difference_of_theirs() {
        let op = |process: &str, index: u64| json!({ "process": process, "index": index, "f": "deliver" });
        let text = each_process(&[op("n1", 0), op("n2", 1)], &[op("n2", 0), op("n1", 1)]);
        assert_eq!(text, "per process:\nn1: the same, 1 op\nn2: the same, 1 op\n");
    }
}
