//! Histories and their verdicts, as texts in the folder `cases`. A case is a sentence, unless it belongs to the one above; the fields in which
//! the first line differs from [`header`]; the history; and behind `=>` the verdict.
//!
//! `UPDATE_EXPECT=1 cargo test -p temblor-checkers cases` writes the verdicts anew.

#![allow(clippy::disallowed_methods, reason = "the cases are files")]

use std::path::Path;

use expect_test::expect_file;
use serde_json::{Map, Value};
use temblor_checkers::header::Header;
use temblor_checkers::verdict::{Bar, Judgement, Verdict};

use crate::judge::script::{header, judge, ops, whole};

#[test]
fn every_history_has_its_verdict() {
    for entry in Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/judge/cases").read_dir().unwrap() {
        compare(&entry.unwrap().path(), judged);
    }
}

/// Compares a file with what each case in it is answered now.
pub(crate) fn compare(path: &Path, answer: impl Fn(&str) -> String) {
    let text = std::fs::read_to_string(path).unwrap();
    let answered = |case: &str| {
        let asked = case.split("\n=>").next().unwrap();
        format!("{asked}\n=>\n{}", answer(asked).trim_end())
    };
    let cases: Vec<String> = text.trim_end().split("\n\n").map(answered).collect();
    expect_file![path].assert_eq(&(cases.join("\n\n") + "\n"));
}

/// The verdict on a case.
fn judged(case: &str) -> String {
    let lines = case.lines().filter(|line| !line.starts_with('#'));
    let is_field = |line: &&str| line.split(' ').next().is_some_and(|word| word.ends_with(':'));
    let (fields, script): (Vec<&str>, Vec<&str>) = lines.partition(is_field);
    let header = of_fields(&fields);
    let verdict = judge(Some(&header), &ops(&script.join("\n")), &header.options());
    whole(&verdict) + &bars(&verdict) + &exercised(&verdict)
}

/// `promises: validity, agreement while-sender-lives`, `nodes: 4`, and all others as in a history.
fn of_fields(fields: &[&str]) -> Header {
    let nodes = fields.iter().find_map(|field| field.strip_prefix("nodes: "));
    let mut value = serde_json::to_value(header(nodes.map_or(3, |nodes| nodes.parse().unwrap()), &[])).unwrap();
    for (name, text) in fields.iter().filter_map(|field| field.split_once(": ")).filter(|(name, _)| *name != "nodes") {
        let promise = |text: &str| {
            let (property, condition) = text.split_once(' ').unwrap_or((text, "always"));
            (property.to_owned(), Value::from(condition))
        };
        value[name] = match name {
            "promises" => text.split(", ").map(promise).collect::<Map<_, _>>().into(),
            _ => serde_json::from_str(text).unwrap_or_else(|_| text.into()),
        };
    }
    serde_json::from_value(value).unwrap()
}

/// The operations of witnesses as intervals, in ms.
fn bars(verdict: &Verdict) -> String {
    let bar = |bar: &Bar| {
        let ms = |ns: u64| ns / 1_000_000;
        let end = bar.end_ns.map_or("...".to_owned(), |end| ms(end).to_string());
        let wrong = if bar.is_wrong { " <-" } else { "" };
        format!("{:>3}..{end:<3} c{} {} {}{wrong}\n", ms(bar.begin_ns), bar.client, bar.node, bar.what)
    };
    let witnesses = verdict.properties.iter().flat_map(|property| &property.witnesses);
    witnesses.flat_map(|witness| &witness.bars).map(bar).collect()
}

/// How often each promise that was kept could have been broken. Every node promises to survive.
fn exercised(verdict: &Verdict) -> String {
    let kept = verdict.properties.iter().filter(|p| p.promised.is_some() && p.judgement == Judgement::Valid);
    let kept: Vec<String> =
        kept.filter(|p| p.property != "survives").map(|p| format!("{} {}", p.property, p.exercised)).collect();
    if kept.is_empty() { String::new() } else { format!("exercised: {}\n", kept.join(", ")) }
}
