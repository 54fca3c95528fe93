//! What the comparisons of replicas show about a divergence: which replica differs from the others, and when they last
//! agreed.

use std::collections::BTreeMap;

use serde_json::Value;
use temblor_checkers::op::{Names, Op};

use super::observation::{Observation, odd_one_out};

/// The states that the replicas have reported, for each part of the data that is compared separately.
#[derive(Debug, Default)]
pub(super) struct Copies {
    parts: BTreeMap<String, PartStates>,
    /// The part whose copies are steps of the witness.
    diverged_part: Option<String>,
    /// The nodes that answered in the latest round.
    answered: Vec<usize>,
}

/// The replicas' states of one part of the data.
#[derive(Debug, Default)]
struct PartStates {
    /// The latest state of each node. A history only has the changes.
    states: BTreeMap<usize, Value>,
    /// For each node, the last round in which it had the same copy as all others that answered.
    agreements: BTreeMap<usize, Observation>,
}

impl PartStates {
    fn states_of(&self, nodes: &[usize]) -> BTreeMap<usize, &Value> {
        nodes.iter().filter_map(|node| Some((*node, self.states.get(node)?))).collect()
    }
}

impl Copies {
    pub(crate) fn record_copy(&mut self, node: usize, copy: &Value, is_step: bool) {
        let name = copy["part"].to_string();
        if is_step {
            self.diverged_part = Some(name.clone());
        }
        self.parts.entry(name).or_default().states.insert(node, copy["state"].clone());
    }

    pub(crate) fn record_round(&mut self, op: &Op, round: &Value, names: &Names) {
        let answered = round["answered"].as_array().into_iter().flatten();
        self.answered = answered.filter_map(|name| Some(names.find(name.as_str()?)?.at())).collect();

        for part in self.parts.values_mut() {
            let (nodes, states): (Vec<usize>, Vec<&Value>) = part.states_of(&self.answered).into_iter().unzip();
            if states.len() < 2 || states.iter().any(|state| *state != states[0]) {
                continue;
            }
            for node in nodes {
                let fact = Some("had the same copy as its peers".to_owned());
                part.agreements.insert(node, Observation { index: op.index, time: op.time, node: Some(node), fact });
            }
        }
    }

    /// The node whose copy differs from that of all others.
    pub(crate) fn odd_node(&self) -> Option<usize> {
        odd_one_out(&self.parts.get(self.diverged_part.as_ref()?)?.states_of(&self.answered))
    }

    /// The last round in which this node agreed with its peers. Without a node, the oldest of all nodes' last
    /// agreements.
    pub(crate) fn last_agreement(&self, node: Option<usize>) -> Option<Observation> {
        let part = self.diverged_part.as_ref()?;
        let agreements = self.parts.get(part)?.agreements.values();
        agreements
            .filter(|agreement| node.is_none() || agreement.node == node)
            .min_by_key(|agreement| agreement.time)
            .cloned()
    }
}
