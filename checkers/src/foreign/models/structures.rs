//! Detects a history that fits a model only by accident.
//!
//! Registers, sets and queues hold any values, so the requests of many other tests fit them too. But in those tests,
//! reads return values of a different structure than writes have: a set for a number, or a row for an id.

use serde_json::Value;

use crate::edn::items;
use crate::foreign::ImportError;
use crate::text::excerpt;

const STRUCTURE_NAMES: [&str; 3] = ["a single value", "a collection", "a map"];

/// By structure: whether it was written, and the first line in which it was read, with that value.
#[derive(Default)]
pub(crate) struct Structures {
    written: [bool; STRUCTURE_NAMES.len()],
    read: [Option<(u64, String)>; STRUCTURE_NAMES.len()],
}

/// The index of a value's structure in [`STRUCTURE_NAMES`]; `None` for null, which fits any.
fn structure_index(value: &Value) -> Option<usize> {
    match value {
        Value::Null => None,
        Value::Array(_) | Value::Object(_) => Some(if items(value).is_some() { 1 } else { 2 }),
        _ => Some(0),
    }
}

impl Structures {
    pub(crate) fn record_write(&mut self, value: &Value) {
        if let Some(structure) = structure_index(value) {
            self.written[structure] = true;
        }
    }

    pub(crate) fn record_read(&mut self, line: u64, value: &Value) {
        if let Some(structure) = structure_index(value) {
            self.read[structure].get_or_insert_with(|| (line, excerpt(value)));
        }
    }

    /// Refuses the history if a read has a structure that no write has.
    pub(crate) fn check(&self, model: &str) -> Result<(), ImportError> {
        let unwritten =
            (0..STRUCTURE_NAMES.len()).filter(|structure| !self.written[*structure] && self.written.contains(&true));
        let Some(((line, value), structure)) =
            unwritten.filter_map(|structure| Some((self.read[structure].as_ref()?, structure))).min()
        else {
            return Ok(());
        };
        let what = format!(
            "a reply contains {value}, but no request writes {}; no model has such requests (--model {model} checks \
             them anyway)",
            STRUCTURE_NAMES[structure]
        );
        Err(ImportError::at(*line, what))
    }
}
