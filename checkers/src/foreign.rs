//! Converts the histories of Jepsen, Maelstrom, Knossos, Elle and Porcupine to temblor's format.
//!
//! The steps are: decode the text, parse it into ops (`syntax.rs`), pair those into requests
//! (`requests.rs`), and let a model translate each request into temblor's ops (`models.rs`).
//!
//! Such a history does not say what its ops mean or what was promised, so the import makes two passes. The first offers
//! each request to every model, and chooses the model that fits the most (`first_pass.rs`). The second writes the
//! history, with the model's promises in its header (`conversion.rs`). A [`Reading`] lists all that had to be assumed
//! or skipped.

mod conversion;
mod first_pass;
mod forms;
mod log;
mod models;
mod native;
mod nemesis;
mod op;
mod options;
mod requests;
mod streams;
mod syntax;
mod translation;

use std::fmt;
use std::io::{self, Read, Write};

use serde::Serialize;
use serde_json::Value;

pub use streams::{AsJson, Foreign, Source};

use crate::check::check;
use crate::edn::{Dialect, Parser};
use crate::encoding::decode;
use crate::excerpt::excerpt;
use crate::options::Options;
use crate::verdict::Outcome;
use first_pass::ScanResult;
use syntax::{Ops, Syntax};

/// What is known about a foreign history besides its ops.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// One of the [`models`]; otherwise the ops decide.
    pub model: Option<String>,
    /// The first value of a register or a counter, or the total of a bank; see [`value`].
    pub initial: Option<Value>,
    /// Whether the caller chooses the properties, so that none has to be assumed.
    pub has_required: bool,
    /// The beginning of the test's `jepsen.log`, which has its options; may be empty.
    pub log: String,
    /// The test's `results.edn`; may be empty.
    pub results: String,
}

/// A history that was converted.
#[derive(Clone, Debug)]
pub struct Imported {
    /// How the ops were interpreted; `None` if they were temblor's own, in another layout.
    pub reading: Option<Reading>,
    /// By the index of a converted op: its line in the original file, from 1.
    pub lines: Vec<u64>,
    /// Whether the file has times. If not, those of the converted ops only give their order.
    pub has_times: bool,
}

/// How a foreign history was interpreted: the model, assumptions and omissions that its verdict rests on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Reading {
    /// The name of the model.
    pub model: String,
    /// What the file does not say, each as a clause.
    pub assumed: Vec<String>,
    /// What was not judged.
    pub skipped: Vec<Skipped>,
    /// The verdict in the test's `results.edn`, if that has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub was_valid: Option<bool>,
}

/// Requests that were skipped for the same reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Skipped {
    /// The number of requests.
    pub count: u64,
    /// A description of the requests: "`incr` outside the model".
    pub what: String,
    /// Whether the requests could change the verdict, which is then inconclusive.
    pub matters: bool,
}

/// Why a history can't be converted.
#[derive(Debug, thiserror::Error)]
pub struct ImportError {
    /// The line of the file, from 1, if one is to blame.
    pub line: Option<u64>,
    /// The cause.
    pub what: String,
    /// Whether the settings are wrong, not the file.
    pub is_of_settings: bool,
}

/// Writes a history to `out` in temblor's format. Returns `None`, and writes nothing, if it is in that format already,
/// or in none that is known here; then [`check`] accepts or refuses it. `open` returns its bytes from the beginning.
pub fn import<R: Read>(
    mut open: impl FnMut() -> io::Result<R>,
    settings: &Settings,
    out: &mut impl Write,
) -> Result<Option<Imported>, ImportError> {
    let mut open = || open().and_then(decode);
    let mut head = Vec::new();
    open()?.take(syntax::HEAD_BYTES).read_to_end(&mut head)?;
    let Some(syntax) = Syntax::of(&head) else { return reject_model_flags(settings).map(|()| None) };

    match (first_pass::scan(open()?, syntax, settings)?, syntax) {
        (ScanResult::Native { is_canonical: false }, Syntax::Forms(dialect)) => {
            reject_model_flags(settings)?;
            native::convert(open()?, dialect, out).map(Some)
        }
        (ScanResult::Native { .. }, _) => reject_model_flags(settings).map(|()| None),
        (ScanResult::Foreign(first_pass), Syntax::Lines)
            if first_pass.ops == 0 && !first_pass.facts.preamble.contains("jepsen.") =>
        {
            let first = head.trim_ascii_start().split(|byte| *byte == b'\n').next().unwrap_or_default();
            let expected = "JSON, EDN, Jepsen's history.txt or a jepsen.log";
            Err(ImportError::at(1, format!("not an op: a history must be {expected}; found {}", excerpt(first))))
        }
        (ScanResult::Foreign(mut first_pass), _) => {
            let (candidate, setup) = first_pass.choose(settings)?;

            // The initial value is a guess, but a concurrent write may explain that value too.
            if setup.initial_value_doubt.is_some()
                && setup.promises == ["linearizable"]
                && let Some((text, imported)) = convert_with_empty_registers(&mut open, syntax, settings)?
            {
                out.write_all(&text)?;
                return Ok(Some(imported));
            }
            conversion::convert(Ops::new(open()?, syntax), *first_pass, (candidate, setup), out).map(Some)
        }
    }
}

/// Converts the history with registers that start empty. Returns `None` if the result has a violation.
fn convert_with_empty_registers<R: Read>(
    open: &mut impl FnMut() -> io::Result<R>,
    syntax: Syntax,
    settings: &Settings,
) -> Result<Option<(Vec<u8>, Imported)>, ImportError> {
    let settings = Settings { initial: Some(Value::Null), ..settings.clone() };
    let ScanResult::Foreign(mut first_pass) = first_pass::scan(open()?, syntax, &settings)? else { return Ok(None) };
    let chosen = first_pass.choose(&settings)?;

    let mut text = Vec::new();
    let imported = conversion::convert(Ops::new(open()?, syntax), *first_pass, chosen, &mut text)?;
    let verdict = check(|| Ok(&text[..]), &Options::default());
    Ok(verdict.is_ok_and(|verdict| verdict.outcome == Outcome::Clean).then_some((text, imported)))
}

/// The models: the name of each, and its names in other tools.
pub fn models() -> impl Iterator<Item = (&'static str, &'static [&'static str])> {
    models::MODELS.iter().map(|row| (row.name, row.aliases))
}

/// A value as a person types it, in JSON or in EDN: `0`, `nil`, `"text"`.
pub fn value(text: &str) -> Result<Value, String> {
    let parse_as = |dialect| {
        let mut parser = Parser::new(text.as_bytes(), dialect);
        let value = parser.form(0)?;
        parser.peek().map_or(Ok(value), |_| Err("it has more than one value".to_owned()))
    };
    let is_json = serde_json::from_str::<Value>(text).is_ok();
    if text.is_empty() { Ok(Value::from("")) } else { parse_as(if is_json { Dialect::Json } else { Dialect::Edn }) }
}

/// Rejects `--model` and `--initial`, which don't apply to a history in temblor's format.
fn reject_model_flags(settings: &Settings) -> Result<(), ImportError> {
    if settings.model.is_none() && settings.initial.is_none() {
        return Ok(());
    }
    let what = "--model and --initial are for histories from other tools, but this one is in temblor's format";
    Err(ImportError::of_settings(what.to_owned()))
}

impl ImportError {
    fn at(line: u64, what: String) -> Self {
        Self { line: Some(line), what, is_of_settings: false }
    }

    fn of_file(what: String) -> Self {
        Self { line: None, what, is_of_settings: false }
    }

    fn of_settings(what: String) -> Self {
        Self { line: None, what, is_of_settings: true }
    }
}

impl From<io::Error> for ImportError {
    fn from(error: io::Error) -> Self {
        Self::of_file(error.to_string())
    }
}

impl fmt::Display for ImportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "line {line}: {}", self.what),
            None => f.write_str(&self.what),
        }
    }
}

impl fmt::Display for Skipped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.count {
            1 => write!(f, "{} (once)", self.what),
            count => write!(f, "{} ({count} times)", self.what),
        }
    }
}
