//! No creation, for contents: a node must not deliver a payload that differs from the one that was sent.
//!
//! Payloads are too large for a history. So the harness compares them, and records a damaged one in place of its
//! delivery.

use serde_json::Value;

use crate::ledger::faults::Moment;
use crate::op::{Message, Names, Node};
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::Finding;
use crate::tally::{Tally, ViolationKind};
use crate::text::quoted;

/// The `f` of the op that records a damaged payload.
pub(crate) const DAMAGED: &str = "damaged-delivery";

/// The damaged deliveries so far.
pub(crate) struct DamagedDeliveries(Tally<Damaged>);

struct Damaged {
    node: Node,
    at: Moment,
    /// Absent if too little of the payload is left to identify the message.
    message: Option<Message>,
    /// How the payload differs from the one that was sent.
    damage: String,
}

impl Default for DamagedDeliveries {
    fn default() -> Self {
        Self(Tally::new())
    }
}

impl DamagedDeliveries {
    /// Records a damaged delivery. `value` is that of its op.
    pub(crate) fn add(&mut self, node: Node, at: Moment, value: &Value) {
        let damage = || value["damage"].as_str().unwrap_or_default().to_owned();
        self.0.add(None, ViolationKind::Independent, at.index, || Damaged {
            node,
            at,
            message: value["message"].as_u64(),
            damage: damage(),
        });
    }

    /// The finding for the damaged deliveries; `None` if there were none.
    pub(crate) fn finish(self, names: &Names) -> Option<Finding> {
        let has_any = self.0.total() > 0;
        has_any.then(|| Finding::of_safety(self.0.map(|damaged| proof(&damaged, names)), 0))
    }
}

fn proof(Damaged { node, at, message, damage }: &Damaged, names: &Names) -> Proof {
    let name = names.name(*node);
    let what = message.map_or("a message".to_owned(), |message| format!("m{message}"));
    let mut cited_ops =
        Vec::from_iter(message.map(|message| CitedOp::find(OpRef::Request(message), "with a large payload")));
    cited_ops.push(CitedOp::known(*at, name, format!("delivers {what}"), format!("its payload is {}", quoted(damage))));
    Proof {
        sentence: format!("{name} delivered {what} with a damaged payload"),
        cited_ops,
        nodes: vec![*node],
        messages: Vec::from_iter(*message),
        shape: "damaged",
        consequence_of: None,
    }
}
