//! The output of a replay: sentences, or with `--json` one verdict that has the facts of the replay under `replay`.

use anyhow::Result;
use serde_json::{Map, Value, json};
use temblor_checkers::verdict::Verdict;

use crate::config::options::JudgeArgs;
use crate::host::exit::Exit;
use crate::host::terminal::{answer, answer_json, note};
use crate::store::diff::Difference;

/// Prints a replay's text at once, and collects its fields for `--json`.
pub(super) struct Output {
    is_json: bool,
    worst: Option<Verdict>,
    facts: Map<String, Value>,
}

impl Output {
    pub(super) fn new(args: &JudgeArgs) -> Self {
        Self { is_json: args.json, worst: None, facts: Map::new() }
    }

    /// Prints lines for people; to stderr if stdout is for JSON.
    pub(super) fn text(&self, text: &str) -> Result<()> {
        if self.is_json {
            note(text.trim_end());
            return Ok(());
        }
        answer(text)
    }

    /// Keeps the first of the worst verdicts.
    pub(super) fn verdict(&mut self, verdict: &Verdict) {
        if self.worst.as_ref().map(Exit::from).is_none_or(|worst| worst.worst(Exit::from(verdict)) != worst) {
            self.worst = Some(verdict.clone());
        }
    }

    pub(super) fn fact(&mut self, name: &str, value: impl Into<Value>) {
        self.facts.insert(name.to_owned(), value.into());
    }

    pub(super) fn difference(&mut self, difference: Option<&Difference>) {
        self.fact("identical", difference.is_none());
        if let Some(Difference { line, recorded, now }) = difference {
            self.fact("difference", json!({ "line": line, "recorded": recorded, "now": now }));
        }
    }

    /// Prints the JSON, if it was asked for.
    pub(super) fn finish(mut self, exit: Exit) -> Result<()> {
        if !self.is_json {
            return Ok(());
        }
        self.fact("exit", exit.code());
        // A replay prints neither a diagnosis nor the ids of messages.
        let properties = self.worst.iter_mut().flat_map(|verdict| &mut verdict.properties);
        for witness in properties.flat_map(|property| &mut property.witnesses) {
            witness.message_ids.clear();
        }
        let mut document = serde_json::to_value(&self.worst)?;
        document["replay"] = self.facts.into();
        answer_json(&document.to_string())
    }
}
