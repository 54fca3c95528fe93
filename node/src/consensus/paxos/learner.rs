//! The learner: it finds out that a value has been chosen (Lamport 2001, section 2.3).

use std::collections::{BTreeMap, BTreeSet};

use super::majority;
use super::message::Proposal;
use crate::consensus::ballot::Ballot;
use crate::id::NodeId;
use crate::layer::Context;

/// The state of a learner.
#[derive(Debug, Default)]
pub(super) struct Learner {
    /// For each ballot, its value and the acceptors that have accepted it.
    accepted: BTreeMap<Ballot, (u64, BTreeSet<NodeId>)>,
    decided: Option<u64>,
    /// The other nodes that are known to have decided.
    informed: BTreeSet<NodeId>,
}

impl Learner {
    /// Records that an acceptor has accepted a proposal. A value is chosen once a majority has accepted *one* proposal with it;
    /// then returns the value.
    pub(super) fn count(&mut self, from: NodeId, proposal: Proposal, cx: &Context<'_>) -> Option<u64> {
        let (_, acceptors) = self.accepted.entry(proposal.ballot).or_insert((proposal.value, BTreeSet::new()));
        acceptors.insert(from);
        (acceptors.len() >= majority(cx)).then_some(proposal.value)
    }

    /// The value is chosen.
    pub(super) fn decide(&mut self, value: u64) {
        self.decided = Some(value);
        self.accepted.clear();
    }

    /// The chosen value, if known.
    pub(crate) fn decided(&self) -> Option<u64> {
        self.decided
    }

    /// Records that another node has decided.
    pub(crate) fn inform(&mut self, node: NodeId) {
        self.informed.insert(node);
    }

    /// The other nodes that may not have decided yet.
    pub(crate) fn uninformed(&self, cx: &Context<'_>) -> Vec<NodeId> {
        cx.others().filter(|node| !self.informed.contains(node)).collect()
    }
}
