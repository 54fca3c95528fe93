//! A user's custom checker: how a header names that program, and what it may answer (`harness/docs/own-workloads.md`).
//!
//! This crate starts no programs. The caller of [`crate::check::check_with`] does, and brings the answer.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::text::shortened;

/// The most characters of a sentence or a fact that a witness keeps.
const TEXT_MAX: usize = 1_000;
/// The most characters of a shape.
const SHAPE_MAX: usize = 40;

/// The program that judges the requests of a history. With it, their names mean nothing to the other checkers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnChecker {
    /// The name of the property that the program decides.
    pub property: String,
    /// The program and its arguments, with the words `{here}` and `{history}`.
    pub command: Vec<String>,
    /// The folder in which the program starts, and that `{here}` means.
    pub folder: String,
    /// The SHA-256 of the program, and of each file among its arguments, by the name that the command has for it.
    pub hashes: BTreeMap<String, String>,
    /// How long the program may take, in us.
    pub limit_us: u64,
    /// The types of requests that change nothing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reads: Vec<String>,
    /// The types of requests that end the run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub finals: Vec<String>,
}

/// What a checker program has found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer(pub(crate) ProgramVerdict);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ProgramVerdict {
    /// The property held. Holds how often it was checked, if the program counts that.
    Valid(Option<u64>),
    /// The property was violated.
    Invalid(Violation),
    /// There is no verdict, for this reason.
    Unknown(String),
    /// The program crashed, timed out or printed no verdict.
    Failed(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Violation {
    pub(crate) sentence: String,
    /// The index of each op of the proof, and why it matters.
    pub(crate) ops: Vec<(u64, String)>,
    /// The program's label for this kind of violation.
    pub(crate) shape: String,
    pub(crate) checked: Option<u64>,
}

/// The output of a program. A misspelt key must not pass for an absent one.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Output {
    valid: Value,
    sentence: Option<String>,
    ops: Option<Vec<Value>>,
    shape: Option<String>,
    checked: Option<u64>,
}

impl Answer {
    /// No verdict, for this reason.
    pub fn unknown(reason: impl Into<String>) -> Self {
        Self(ProgramVerdict::Unknown(reason.into()))
    }

    /// Like [`Answer::unknown`], for a program that crashed, timed out or printed no verdict.
    pub fn failed(reason: impl Into<String>) -> Self {
        Self(ProgramVerdict::Failed(reason.into()))
    }

    /// Parses what a program printed about a history with this number of ops. The error says what is wrong with the
    /// output.
    pub fn parse(output: &str, ops: u64) -> Result<Self, String> {
        match output.trim() {
            "" => Err("printed nothing".to_owned()),
            object if object.starts_with('{') => {
                let read = serde_json::from_str::<Output>(object);
                read.map_err(|error| format!("printed no verdict: {}", one_line(&error.to_string())))?
                    .into_verdict(ops)
                    .map(Self)
            }
            other => Err(format!("printed {:?}, but a verdict is one JSON object", shortened(other))),
        }
    }

    /// Whether the program reports a violation.
    pub fn is_violation(&self) -> bool {
        matches!(self.0, ProgramVerdict::Invalid(_))
    }
}

impl Output {
    fn into_verdict(self, op_count: u64) -> Result<ProgramVerdict, String> {
        let ops = self.ops.iter().flatten().map(|op| parse_op(op, op_count)).collect::<Result<Vec<_>, _>>()?;
        let sentence = self.sentence.as_deref().map(one_line).filter(|sentence| !sentence.is_empty());
        match (&self.valid, sentence) {
            (Value::Bool(true), _) if !ops.is_empty() => Err("said `valid`, but named `ops` of a violation".to_owned()),
            (Value::Bool(true), _) => Ok(ProgramVerdict::Valid(self.checked)),
            (Value::Bool(false), None) => Err("reported a violation without a `sentence`".to_owned()),
            (Value::Bool(false), Some(sentence)) if ops.is_empty() => {
                Err(format!("reported a violation without the `ops` that prove it ({sentence})"))
            }
            (Value::Bool(false), Some(sentence)) => Ok(ProgramVerdict::Invalid(Violation {
                sentence,
                ops,
                shape: validate_shape(self.shape)?,
                checked: self.checked,
            })),
            (valid, sentence) if valid == "unknown" => {
                Ok(ProgramVerdict::Unknown(sentence.unwrap_or_else(|| "its checker can't decide".to_owned())))
            }
            (valid, _) => {
                Err(format!("gave `valid` as {}, not as true, false or \"unknown\"", shortened(&valid.to_string())))
            }
        }
    }
}

/// Parses an op of a proof: its index, or an object with `index` and perhaps `fact`. So a program can return the ops as
/// it read them.
fn parse_op(op: &Value, op_count: u64) -> Result<(u64, String), String> {
    match op.get("index").unwrap_or(op).as_u64() {
        Some(index) if index < op_count => Ok((index, op["fact"].as_str().map(one_line).unwrap_or_default())),
        Some(index) => Err(format!("named op {index}, but the history ends with op {}", op_count.saturating_sub(1))),
        None => Err(format!("named the op {}, which is not an index", shortened(&op.to_string()))),
    }
}

/// Validates a shape, which becomes a part of file names.
fn validate_shape(given: Option<String>) -> Result<String, String> {
    let shape = given.unwrap_or_else(|| "violation".to_owned());
    let is_plain = shape.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_');
    match is_plain && (1..=SHAPE_MAX).contains(&shape.len()) {
        true => Ok(shape),
        false => {
            Err(format!("gave the shape {:?}; use at most {SHAPE_MAX} letters, digits, - and _", shortened(&shape)))
        }
    }
}

/// A text as one line of a limited length, without a full stop.
fn one_line(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    match line.char_indices().nth(TEXT_MAX) {
        Some((end, _)) => format!("{}...", &line[..end]),
        None => line.trim_end_matches('.').to_owned(),
    }
}
