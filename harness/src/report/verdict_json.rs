//! Formats a verdict as JSON, for `verdict.json` and `--json`. It adds keys that [`Verdict`] lacks, because that is a
//! public type that can't get new fields.

use anyhow::Result;
use serde_json::Value;
use temblor_checkers::verdict::Verdict;

use super::violations::{diagnosis_json, violations};
use crate::store::history::History;

/// The latest verdict on a history, with the program's own ids of messages, and the diagnosis of its first violation.
pub(crate) fn complete(history: &History, verdict: &Verdict) -> Result<Value> {
    let mut json = serde_json::to_value(verdict)?;
    for (property_at, property) in verdict.properties.iter().enumerate() {
        for (witness_at, witness) in property.witnesses.iter().enumerate() {
            let steps = history.steps_of(witness)?;
            let ids: Option<Vec<String>> =
                witness.messages.iter().map(|number| steps.message_ids().get(number).cloned()).collect();
            if let Some(ids) = ids.filter(|ids| !ids.is_empty()) {
                json["properties"][property_at]["witnesses"][witness_at]["message_ids"] = ids.into();
            }
        }
    }

    // A damaged trace must not cost the verdict. `explain` reports that error.
    if let Some(first) = violations(verdict).first()
        && history.has_times()
        && let Ok(diagnosis) = diagnosis_json(history, *first)
    {
        json["diagnosis"] = diagnosis;
    }
    Ok(json)
}
