//! Reports how temblor read a history of another tool, or log files: the model, what was assumed, and what was skipped.
//! The verdict rests on these.

use anyhow::Result;
use serde_json::{Value, json};
use temblor_checkers::verdict::Verdict;

use crate::host::text::{harmless, wrap};
use crate::report::verdict_json::DiagnosedVerdict;
use crate::store::history::History;
use crate::store::ranking::violations;

/// The sentences on how a history was read; none for a history in temblor's format.
pub(crate) fn sentences(history: &History, verdict: &Verdict) -> Vec<String> {
    if let Some(sentences) = history.log_reading() {
        return sentences.iter().map(|sentence| harmless(sentence)).collect();
    }
    let Some(reading) = history.reading() else { return Vec::new() };
    let model = format!("read {} using the model {} (change with --model)", history.name(), reading.model);
    let assumed = reading.assumed.iter().map(|clause| format!("assumed: {clause}"));
    let skipped = reading.skipped.iter().map(|skipped| format!("skipped: {skipped}"));
    [model]
        .into_iter()
        .chain(assumed)
        .chain(skipped)
        .chain(verdict.dissent.clone())
        .map(|sentence| harmless(&sentence))
        .collect()
}

/// The [`sentences`] as lines for a terminal.
pub(crate) fn text(history: &History, verdict: &Verdict) -> String {
    sentences(history, verdict).iter().map(|sentence| wrap(sentence, 2) + "\n").collect()
}

/// The log lines behind the first witness of a verdict, for a terminal. They show whether the patterns mean what the
/// user thinks.
pub(crate) fn quoted_lines(history: &History, verdict: &Verdict) -> String {
    let quotes = violations(verdict).first().map(|(_, witness)| history.quotes(witness)).unwrap_or_default();
    let mut lines = Vec::new();
    for (_, quote) in quotes {
        let line = format!("  {}\n", harmless(&format!("{}:{}: {}", quote.file, quote.line, quote.text)));
        if !lines.contains(&line) {
            lines.push(line);
        }
    }
    if lines.is_empty() { String::new() } else { format!("the lines behind the first violation:\n{}", lines.concat()) }
}

/// A verdict as JSON. For a converted history, the indices of its witnesses are the lines of the file, counted from 0,
/// and the key `reading` has the model, what was assumed, and what was skipped.
pub(crate) fn json(history: &History, verdict: &Verdict) -> Result<String> {
    let reading =
        history.reading().map(|reading| json!(reading)).or_else(|| Some(json!({ "logs": history.log_reading()? })));
    let mut value = serde_json::to_value(DiagnosedVerdict::new(history, verdict))?;
    let Some(reading) = reading else { return Ok(value.to_string()) };

    for witness in items(&mut value, "properties").flat_map(|property| items(property, "witnesses")) {
        for step in items(witness, "steps") {
            replace_by_line(&mut step["index"], history)?;
        }
        for index in items(witness, "bars").flat_map(|bar| items(bar, "lines")) {
            replace_by_line(index, history)?;
        }
    }
    for path in ["/diagnosis/last_good/index", "/diagnosis/first_bad/index"] {
        if let Some(index) = value.pointer_mut(path) {
            replace_by_line(index, history)?;
        }
    }

    value["reading"] = reading;
    if let Some(dissent) = verdict.dissent.clone() {
        value["reading"]["dissent"] = dissent.into();
    }
    Ok(value.to_string())
}

/// The items of the array under this key; none if there is no such array.
fn items<'a>(object: &'a mut Value, key: &str) -> impl Iterator<Item = &'a mut Value> + use<'a> {
    object.get_mut(key).and_then(Value::as_array_mut).into_iter().flatten()
}

/// Replaces the index of an op by its line in the file, counted from 0.
fn replace_by_line(index: &mut Value, history: &History) -> Result<()> {
    let lines = history.lines(&[index.as_u64().unwrap_or_default()])?;
    *index = lines[0].saturating_sub(1).into();
    Ok(())
}
