//! The text of a plan: reads it with errors that name the line, and writes one entry per line.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::plan::{FORMAT, Plan};
use crate::setting::Setting;
use crate::validity::{Flaw, Place, check, check_against};

/// An error in a plan file, and its position.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, column {column}: {what}")]
pub struct PlanError {
    /// The line, from 1.
    pub line: usize,
    /// The column, in bytes from 1. For an invalid entry it is the beginning of the entry.
    pub column: usize,
    /// The error.
    pub what: String,
}

impl Plan {
    /// Reads a plan and checks that it is valid by itself.
    pub fn parse(text: &str) -> Result<Plan, PlanError> {
        check_object(text)?;
        check_format(text)?;
        let plan: Plan = serde_json::from_str(text).map_err(|error| syntax_error(&error))?;
        check(&plan).map_err(|flaw| locate(text, flaw))?;
        Ok(plan)
    }

    /// Checks a plan read from `text` against the model of a system.
    pub fn validate(&self, text: &str, setting: &Setting) -> Result<(), PlanError> {
        check_against(self, setting).map_err(|flaw| locate(text, flaw))
    }

    /// The plan as a file, with one entry per line. The same plan always gives the same bytes.
    pub fn to_json(&self) -> String {
        let mut text = String::from("{\n");

        // Write the short keys first, each on one line.
        let head = serde_json::to_value(Plan {
            operations: Vec::new(),
            faults: Vec::new(),
            rules: Vec::new(),
            bodies: BTreeMap::new(),
            ..self.clone()
        });
        let head = head.expect("a plan is plain data");
        for (key, value) in head.as_object().expect("a plan is an object") {
            if !matches!(key.as_str(), "operations" | "faults" | "rules") {
                text.push_str(&format!("\"{key}\": {value},\n"));
            }
        }

        // Then write the long lists.
        write_entries(&mut text, "operations", &self.operations);
        text.push_str(",\n");
        if !self.bodies.is_empty() {
            let lines: Vec<String> = self.bodies.iter().map(|(number, body)| format!("\"{number}\": {body}")).collect();
            text.push_str(&format!("\"bodies\": {{\n  {}\n}},\n", lines.join(",\n  ")));
        }
        write_entries(&mut text, "faults", &self.faults);
        text.push_str(",\n");
        write_entries(&mut text, "rules", &self.rules);
        text.push_str("\n}\n");
        text
    }
}

/// Appends `key` with a list that has one entry per line.
fn write_entries<T: Serialize>(text: &mut String, key: &str, entries: &[T]) {
    let lines: Vec<String> =
        entries.iter().map(|entry| serde_json::to_string(entry).expect("an entry is plain data")).collect();
    let open = if lines.is_empty() { "" } else { "\n  " };
    let close = if lines.is_empty() { "" } else { "\n" };
    text.push_str(&format!("\"{key}\": [{open}{}{close}]", lines.join(",\n  ")));
}

/// A plan must be an object, though serde would also accept an array.
fn check_object(text: &str) -> Result<(), PlanError> {
    match text.trim_start().chars().next() {
        Some('{') => Ok(()),
        Some(_) => {
            Err(PlanError { line: 1, column: 1, what: "a plan must be a JSON object, starting with {".to_owned() })
        }
        None => Err(PlanError { line: 1, column: 1, what: "the file is empty".to_owned() }),
    }
}

/// Refuses a plan in another format before checking anything else.
fn check_format(text: &str) -> Result<(), PlanError> {
    #[derive(Deserialize)]
    struct Head {
        format: u64,
    }
    // If not even this can be read, the full parser reports the error.
    let Ok(Head { format }) = serde_json::from_str(text) else { return Ok(()) };
    let what = match format {
        format if format == u64::from(FORMAT) => return Ok(()),
        0 => "there is no format 0; the first one is 1".to_owned(),
        _ => format!("format {format} is too new; this temblor reads up to format {FORMAT}"),
    };
    Err(locate(text, Flaw { place: Place::Whole("format"), what }))
}

/// serde_json's error in plain words, without its position.
fn syntax_error(error: &serde_json::Error) -> PlanError {
    let text = error.to_string();
    let what = text.rsplit_once(" at line ").map_or(text.as_str(), |(what, _)| what);
    let what = ["u64", "u32"].iter().fold(what.to_owned(), |what, kind| {
        what.replace(&format!("expected {kind}"), "expected a non-negative whole number")
    });
    PlanError { line: error.line().max(1), column: error.column().max(1), what }
}

/// Adds line and column to a flaw.
fn locate(text: &str, flaw: Flaw) -> PlanError {
    let begin = raw_value(text, flaw.place).map_or(0, |raw| raw.get().as_ptr() as usize - text.as_ptr() as usize);
    let before = &text.as_bytes()[..begin];
    let line_begin = before.iter().rposition(|byte| *byte == b'\n').map_or(0, |newline| newline + 1);
    let newlines = before.iter().filter(|byte| **byte == b'\n').count();
    PlanError { line: 1 + newlines, column: 1 + begin - line_begin, what: flaw.what }
}

/// The part of the text for a place. serde_json borrows it, so its address gives its position in the text.
fn raw_value(text: &str, place: Place) -> Option<&RawValue> {
    let (key, at) = match place {
        Place::Whole(key) => (key, None),
        Place::Operation(at) => ("operations", Some(at)),
        Place::Fault(at) => ("faults", Some(at)),
        Place::Rule(at) => ("rules", Some(at)),
    };
    // Keys may contain escapes, so not all can be borrowed.
    let values: BTreeMap<String, &RawValue> = serde_json::from_str(text).ok()?;
    let value = *values.get(key)?;
    let Some(at) = at else { return Some(value) };
    let entries: Vec<&RawValue> = serde_json::from_str(value.get()).ok()?;
    entries.get(at).copied()
}

#[cfg(test)]
mod tests;
