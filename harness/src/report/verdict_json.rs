//! A verdict as JSON, for `verdict.json` and `--json`. It has fields that the closed type `Verdict` can't get.

use anyhow::Result;
use serde_json::Value;
use temblor_checkers::steps::TypedVerdict;
use temblor_checkers::verdict::{Verdict, Witness};

/// The verdict with the program's own ids of its messages. `id_of` looks up the id for a number in a witness.
pub(crate) fn with_ids(verdict: &Verdict, id_of: impl Fn(&Witness, u64) -> Option<String>) -> Result<Value> {
    let mut json = serde_json::to_value(verdict)?;
    for (property_at, property) in verdict.properties.iter().enumerate() {
        for (witness_at, witness) in property.witnesses.iter().enumerate() {
            let ids: Option<Vec<String>> = witness.messages.iter().map(|number| id_of(witness, *number)).collect();
            if let Some(ids) = ids.filter(|ids| !ids.is_empty()) {
                json["properties"][property_at]["witnesses"][witness_at]["message_ids"] = ids.into();
            }
        }
    }
    Ok(json)
}

/// The JSON of a verdict whose witnesses have their typed steps.
pub(crate) fn of_typed(judged: &TypedVerdict) -> Result<Value> {
    with_ids(&judged.verdict, |witness, number| judged.steps_of(witness)?.message_ids().get(&number).cloned())
}
