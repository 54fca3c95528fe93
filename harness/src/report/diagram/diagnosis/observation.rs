//! One observation of a node, and the comparison of what several nodes have shown.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use temblor_checkers::verdict::Step;

/// An op that shows a node to be right or wrong at some time.
#[derive(Clone, Debug, Default)]
pub(super) struct Observation {
    /// The index of the op.
    pub index: u64,
    pub time: u64,
    pub node: Option<usize>,
    /// What the node did, such as `had 7`. Without it, the step of the witness says that.
    pub fact: Option<String>,
}

impl Observation {
    pub(super) fn to_json(&self) -> Value {
        json!({ "index": self.index, "time": self.time })
    }

    pub(crate) fn of_step(step: &Step) -> Self {
        Self { index: step.index, time: step.time, node: None, fact: None }
    }
}

/// The only node whose view no other node shares, if at least two others agree.
pub(super) fn odd_one_out<T: PartialEq>(views: &BTreeMap<usize, T>) -> Option<usize> {
    let mut alone = views.iter().filter(|(_, view)| views.values().filter(|other| other == view).count() == 1);
    let (node, _) = alone.next()?;
    (views.len() > 2 && alone.next().is_none()).then_some(*node)
}
