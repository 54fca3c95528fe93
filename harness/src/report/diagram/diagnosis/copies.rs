//! What the comparisons of replicas show about a divergence: which copy is the odd one, and when the copies last agreed.

use std::collections::BTreeMap;

use serde_json::Value;
use temblor_checkers::op::Op;

use super::window::{Sighting, odd_one_out};

/// The most positions of a part to keep before the witness begins.
const POSITIONS_KEPT: usize = 64;

/// The copies that the nodes have reported.
#[derive(Debug, Default)]
pub(super) struct Copies {
    parts: BTreeMap<String, Part>,
    /// The part and the position of the last copy in the witness.
    disputed: Option<(String, Option<u64>)>,
}

#[derive(Debug, Default)]
struct Part {
    /// By position and node. Only states at the same position can be compared.
    states: BTreeMap<Option<u64>, BTreeMap<usize, Value>>,
    /// When each node last had the same copy as another one, before the witness.
    agreements: BTreeMap<usize, Sighting>,
}

impl Copies {
    pub fn note(&mut self, op: &Op, node: usize, copy: &Value, is_step: bool) {
        let name = copy["part"].to_string();
        let position = copy["position"].as_u64();
        if is_step {
            self.disputed = Some((name.clone(), position));
        }

        let part = self.parts.entry(name).or_default();
        let states = part.states.entry(position).or_default();
        states.insert(node, copy["state"].clone());
        if self.disputed.is_some() {
            return;
        }

        if states.len() > 1 && states.values().all(|state| *state == copy["state"]) {
            for node in states.keys() {
                let fact = Some("had the same copy as a peer".to_owned());
                part.agreements.insert(*node, Sighting { index: op.index, time: op.time, node: Some(*node), fact });
            }
        }
        if part.states.len() > POSITIONS_KEPT {
            part.states.pop_first();
        }
    }

    /// The node whose copy differs from that of all others.
    pub fn odd_node(&self) -> Option<usize> {
        let (part, position) = self.disputed.as_ref()?;
        odd_one_out(self.parts.get(part)?.states.get(position)?)
    }

    pub fn last_agreement(&self, node: usize) -> Option<Sighting> {
        let (part, _) = self.disputed.as_ref()?;
        self.parts.get(part)?.agreements.get(&node).cloned()
    }
}
