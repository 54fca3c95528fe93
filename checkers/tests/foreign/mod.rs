//! Histories of other tools. `UPDATE_EXPECT=1 cargo test -p temblor-checkers foreign` writes the verdicts in `cases` anew.
//!
//! A case has settings like `model: set`, and then a file. In a table, `> 0 :read nil -> 3` is short for an invocation and its `ok`.

#![allow(clippy::disallowed_methods, reason = "the cases are files")]

mod syntax;

use std::fmt::Write as _;
use std::path::Path;

use temblor_checkers::check::check;
use temblor_checkers::encoding::decode;
use temblor_checkers::foreign::{Imported, Settings, import, value};
use temblor_checkers::options::Options;
use temblor_checkers::verdict::{Judgement, Outcome, Standing, Verdict};

use crate::judge::cases::compare;

#[test]
fn every_history_has_its_verdict() {
    for entry in Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/foreign/cases").read_dir().unwrap() {
        compare(&entry.unwrap().path(), answer);
    }
}

/// The verdict on a file, and how it was converted.
fn judged(file: &[u8], settings: &Settings) -> Result<(Verdict, Option<Imported>), String> {
    let mut converted = Vec::new();
    let imported = import(|| Ok(file), settings, &mut converted).map_err(|error| error.to_string())?;
    let text = if imported.is_some() { &converted } else { file };
    Ok((check(|| decode(text), &Options::default()).map_err(|error| error.to_string())?, imported))
}

fn answer(case: &str) -> String {
    let (mut settings, mut file) = (Settings::default(), String::new());
    for line in case.lines().filter(|line| !line.starts_with("# ")) {
        match line.split_once(' ') {
            Some(("model:", model)) => settings.model = Some(model.to_owned()),
            Some(("initial:", initial)) => settings.initial = Some(value(initial).unwrap()),
            Some(("log:", log)) => settings.log = log.to_owned(),
            Some(("results:", results)) => settings.results = results.to_owned(),
            Some((">", request)) => {
                let [client, f, values] = request.splitn(3, ' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
                let (asked, answered) = values.split_once(" -> ").unwrap_or((values, values));
                writeln!(file, "{client} :invoke {f} {asked}\n{client} :ok {f} {answered}").unwrap();
            }
            _ => writeln!(file, "{line}").unwrap(),
        }
    }
    judged(file.as_bytes(), &settings).map_or_else(|error| error, |(verdict, imported)| shown(&verdict, imported))
}

/// The outcome, each witness with its lines in the file, and what it all rests on.
fn shown(verdict: &Verdict, imported: Option<Imported>) -> String {
    let (reading, lines) = imported.map_or((None, Vec::new()), |imported| (imported.reading, imported.lines));
    let model = reading.as_ref().map_or("temblor's", |reading| &reading.model);
    let mut text = match &verdict.outcome {
        Outcome::Inconclusive(reasons) => format!("{model}: Inconclusive: {}\n", reasons[0]),
        outcome => format!("{model}: {outcome:?}\n"),
    };
    for property in verdict.properties.iter().filter(|property| property.standing == Standing::Promised) {
        if let (Some(excuse), Judgement::Valid) = (&property.reason, property.judgement) {
            writeln!(text, "{}: {excuse}", property.property).unwrap();
        }
        for witness in &property.witnesses {
            let line = |index: u64| lines.get(index as usize).copied().unwrap_or(index + 1);
            let steps: Vec<u64> = witness.steps.iter().map(|step| line(step.index)).collect();
            writeln!(text, "{}: {} {steps:?}", property.property, witness.sentence).unwrap();
        }
    }
    if !verdict.counts.hits.is_empty() {
        writeln!(text, "faults: {:?}", verdict.counts.hits).unwrap();
    }
    for reading in reading.iter() {
        reading.assumed.iter().for_each(|clause| writeln!(text, "assumed: {clause}").unwrap());
        reading.skipped.iter().for_each(|skipped| writeln!(text, "skipped: {skipped}").unwrap());
    }
    text
}
