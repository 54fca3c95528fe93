//! Converts a history that has temblor's own ops in another layout: EDN, an array, pretty-printed JSON, or ops without
//! index and time.

use std::io::{Read, Write};

use serde_json::{Map, Value};

use super::forms::Forms;
use super::op::JepsenOp;
use super::{ImportError, Imported};
use crate::edn::{Dialect, SET};
use crate::op::Kind;

/// The functions of ops that only nodes report.
const NODE_FUNCTIONS: [&str; 6] = ["broadcast", "deliver", "start", "exit", "leader", "follows"];
/// The time between two ops, if the file has no times.
const OP_INTERVAL_NS: u64 = 1_000_000;

/// Whether only temblor's format has such an op.
pub(crate) fn is_native(op: &JepsenOp) -> bool {
    match &op.process {
        _ if op.is_of_nemesis() => op.f == "run" && op.value.is_object() || op.f == "drained",
        Value::String(_) => op.kind == Kind::Info && NODE_FUNCTIONS.contains(&op.f.as_str()) && op.error.is_null(),
        _ => op.kind == Kind::Invoke && op.value.get("node").is_some_and(Value::is_string),
    }
}

/// Writes the ops as JSON lines.
pub(super) fn convert(input: impl Read, dialect: Dialect, out: &mut impl Write) -> Result<Imported, ImportError> {
    let mut forms = Forms::new(input, dialect);
    let mut lines = Vec::new();
    let mut time = 0;
    let mut has_times = false;

    while let Some((line, mut form)) = forms.next(|parser| parser.form(0))? {
        sets_to_lists(&mut form);
        if let Value::Object(fields) = form {
            has_times |= fields.contains_key("time");
            time = fields.get("time").and_then(Value::as_u64).unwrap_or(OP_INTERVAL_NS.saturating_add(time));
            let mut op = Map::from_iter([("index".to_owned(), lines.len().into()), ("time".to_owned(), time.into())]);
            op.extend(fields);
            form = Value::Object(op);
        }
        writeln!(out, "{form}")?;
        lines.push(line);
    }
    Ok(Imported { reading: None, lines, has_times })
}

/// Replaces each EDN set by a list, since JSON has no sets.
pub(crate) fn sets_to_lists(value: &mut Value) {
    if let Some(items) = value.get_mut(SET) {
        *value = items.take();
    }
    match value {
        Value::Array(items) => items.iter_mut().for_each(sets_to_lists),
        Value::Object(fields) => fields.values_mut().for_each(sets_to_lists),
        _ => {}
    }
}
