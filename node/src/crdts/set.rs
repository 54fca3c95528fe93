//! A set that only grows (G-Set): two of them merge to their union. (Maelstrom's workload `g-set`.)

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use super::Mergeable;
use crate::bugs::Bug;
use crate::layer::Context;
use crate::packet::Payload;

/// The elements as JSON, because clients may add any value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct GSet {
    elements: BTreeSet<String>,
}

impl Mergeable for GSet {
    fn delta(&self, request: &Value, _: &Context<'_>) -> Result<Self, String> {
        let element = request.get("element").ok_or("add needs an element")?;
        Ok(Self { elements: BTreeSet::from([element.to_string()]) })
    }

    fn merge(&mut self, other: Self, cx: &Context<'_>) {
        if cx.bug(Bug::MergeReplaces) {
            self.elements.clear();
        }
        self.elements.extend(other.elements);
    }

    fn value(&self) -> Payload {
        let element = |text: &String| RawValue::from_string(text.clone()).expect("an element is kept as JSON");
        Payload::encode(&self.elements.iter().map(element).collect::<Vec<_>>())
    }
}
