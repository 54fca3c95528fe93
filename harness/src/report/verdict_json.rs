//! Formats a verdict as JSON, for `verdict.json` and `--json`.

use serde::Serialize;
use serde_json::Value;
use temblor_checkers::verdict::Verdict;

use super::violations::{diagnosis_json, violations};
use crate::store::history::History;

/// A verdict with the diagnosis of its first violation. The checker can't diagnose, since it sees only the history.
#[derive(Serialize)]
pub(crate) struct DiagnosedVerdict<'a> {
    #[serde(flatten)]
    verdict: &'a Verdict,
    #[serde(skip_serializing_if = "Option::is_none")]
    diagnosis: Option<Value>,
}

impl<'a> DiagnosedVerdict<'a> {
    pub(crate) fn new(history: &History, verdict: &'a Verdict) -> Self {
        let diagnosis = match violations(verdict).first() {
            // A damaged trace must not cost the verdict. `explain` reports that error.
            Some(first) if history.has_times() => diagnosis_json(history, verdict, *first).ok(),
            _ => None,
        };
        Self { verdict, diagnosis }
    }
}
