//! Counters: each node counts its own adds, and the larger of two counts from the same node is the later one. A counter that
//! can also decrease counts subtractions separately, because a smaller sum would look like an earlier one (PN-Counter).
//! (Maelstrom's workloads `g-counter` and `pn-counter`.)
//!
//! A restarted node begins at zero, so its incarnations count separately, like different nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Mergeable;
use crate::bugs::Bug;
use crate::layer::Context;
use crate::packet::Payload;

/// A counter that goes up and down.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Counter {
    /// By nodes and their incarnations: `{"n1/1":{"plus":7,"minus":2}}`.
    tallies: BTreeMap<String, Tally>,
}

/// A counter that only goes up: the same, but it refuses subtractions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct GCounter {
    counter: Counter,
}

/// The counts of one node in one incarnation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Tally {
    plus: u64,
    minus: u64,
}

impl Mergeable for Counter {
    fn delta(&self, request: &Value, cx: &Context<'_>) -> Result<Self, String> {
        let delta = request.get("delta").and_then(Value::as_i64).ok_or("add needs a delta, a whole number")?;
        let own = format!("{}/{}", cx.me(), cx.identity.incarnation);
        let Tally { mut plus, mut minus } = self.tallies.get(&own).copied().unwrap_or_default();
        if delta >= 0 {
            plus = plus.saturating_add(delta.unsigned_abs());
        } else if cx.bug(Bug::CountsInOneNumber) {
            plus = plus.saturating_sub(delta.unsigned_abs());
        } else {
            minus = minus.saturating_add(delta.unsigned_abs());
        }
        Ok(Self { tallies: BTreeMap::from([(own, Tally { plus, minus })]) })
    }

    fn merge(&mut self, other: Self, cx: &Context<'_>) {
        for (node, theirs) in other.tallies {
            let ours = self.tallies.entry(node).or_default();
            if cx.bug(Bug::AddsWhatItHas) {
                ours.plus = ours.plus.saturating_add(theirs.plus);
            }
            *ours = Tally { plus: ours.plus.max(theirs.plus), minus: ours.minus.max(theirs.minus) };
        }
    }

    fn value(&self) -> Payload {
        let sum: i128 = self.tallies.values().map(|tally| i128::from(tally.plus) - i128::from(tally.minus)).sum();
        let bounded = sum.clamp(i128::from(i64::MIN), i128::from(i64::MAX));
        Payload::encode(&i64::try_from(bounded).expect("it is within bounds"))
    }
}

impl Mergeable for GCounter {
    fn delta(&self, request: &Value, cx: &Context<'_>) -> Result<Self, String> {
        match request.get("delta").and_then(Value::as_i64) {
            Some(..0) => Err("this counter only goes up".to_owned()),
            _ => Ok(Self { counter: self.counter.delta(request, cx)? }),
        }
    }

    fn merge(&mut self, other: Self, cx: &Context<'_>) {
        self.counter.merge(other.counter, cx);
    }

    fn value(&self) -> Payload {
        self.counter.value()
    }
}
