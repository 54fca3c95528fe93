//! Explains a violation of causal order, in which a node delivered a message ahead of one of its causes.
//!
//! The checker records only an [`Inversion`]. At the end, that becomes a [`Proof`] for the user.

use super::Inversion;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::HistoryEnd;

/// Why the cause precedes the effect.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Dependency {
    /// One node broadcast both.
    SameSender,
    /// The effect's sender had delivered the cause.
    Delivered,
    /// Other messages link the two.
    Transitive,
}

impl Inversion {
    /// Builds the witness. Its shape is `swap` if the node delivered the cause in the end, and `gap` otherwise.
    pub(super) fn into_proof(self, end: &HistoryEnd<'_>) -> Proof {
        let cause = end.ledger.messages.get(self.cause.0);
        let effect = end.ledger.messages.get(self.effect.0);

        // Messages without a known sender have the highest ids. The ledger files them under their first receiver.
        let has_known_sender = self.cause.0.at() < end.ledger.messages.len() - end.ledger.logs.delivery_only_messages;
        // `may_have_delivered_cause` is false if the checker has ruled out that the sender delivered the cause before
        // sending.
        let dependency = if has_known_sender && cause.sender == effect.sender {
            Dependency::SameSender
        } else if self.may_have_delivered_cause && end.ledger.nodes.get(effect.sender).has_ever_delivered(self.cause.0)
        {
            Dependency::Delivered
        } else {
            Dependency::Transitive
        };

        Proof {
            sentence: self.sentence(dependency, end),
            cited_ops: self.cited_ops(dependency, end),
            nodes: vec![self.node, effect.sender, cause.sender],
            messages: vec![cause.number, effect.number],
            shape: if self.is_cause_delivered_late(end) { "swap" } else { "gap" },
            consequence_of: self
                .is_consequence
                .then(|| format!("{} is missing at {}", end.message(self.cause.0), end.name(self.node))),
        }
    }

    /// Whether the node ever delivered the cause.
    fn is_cause_delivered_late(&self, end: &HistoryEnd<'_>) -> bool {
        end.ledger.nodes.get(self.node).has_ever_delivered(self.cause.0)
    }

    /// States the violation in one sentence.
    fn sentence(&self, dependency: Dependency, end: &HistoryEnd<'_>) -> String {
        let cause = end.message(self.cause.0);
        let effect = end.message(self.effect.0);
        let sender = end.name(end.ledger.messages.get(self.effect.0).sender);
        let why = match dependency {
            Dependency::SameSender => format!("which {sender} had broadcast earlier"),
            Dependency::Delivered => format!("which {sender} had delivered before it broadcast {effect}"),
            Dependency::Transitive => format!("which precedes {effect}"),
        };

        if self.is_cause_delivered_late(end) {
            format!("{} delivered {effect} before {cause}, {why}", end.name(self.node))
        } else {
            let node = end.distinct_name(self.node);
            // `conflict_caveat` is empty unless the node reported the message at a log position that already held
            // another.
            let conflict_caveat = end.except_in_conflict(&[self.node], self.cause.0);
            format!("{node} delivered {effect} but never {cause}{conflict_caveat}, {why}")
        }
    }

    /// The lines of the history that show the violation.
    fn cited_ops(&self, dependency: Dependency, end: &HistoryEnd<'_>) -> Vec<CitedOp> {
        let (cause_id, cause_at) = self.cause;
        let (effect_id, effect_at) = self.effect;
        let cause = end.ledger.messages.get(cause_id);
        let effect = end.ledger.messages.get(effect_id);
        let cause_name = end.message(cause_id);
        let effect_name = end.message(effect_id);

        // First establish that the cause precedes the effect.
        let mut cited_ops = vec![CitedOp::find(OpRef::Broadcast(cause.number), "this is the cause")];
        if dependency == Dependency::Delivered {
            let sender = end.name(effect.sender);
            let fact = format!("everything that {sender} broadcasts after this depends on {cause_name}");
            cited_ops.push(CitedOp::find(OpRef::DeliveryAt(cause.number, effect.sender), fact));
        }
        cited_ops
            .push(CitedOp::find(OpRef::Broadcast(effect.number), format!("so {cause_name} precedes {effect_name}")));

        // Then show the deliveries. A second pass over the history finds those whose moment was not recorded.
        let node = end.name(self.node);
        let fact = format!("{node} has not delivered {cause_name} yet");
        cited_ops.push(match effect_at {
            Some(at) => CitedOp::delivery(at, node, effect.number, fact),
            None => CitedOp::find(OpRef::DeliveryAt(effect.number, self.node), fact),
        });
        if let Some(at) = cause_at {
            cited_ops.push(CitedOp::delivery(at, node, cause.number, "too late"));
        } else if self.is_cause_delivered_late(end) {
            cited_ops.push(CitedOp::find(OpRef::DeliveryAt(cause.number, self.node), "too late"));
        }
        cited_ops
    }
}
