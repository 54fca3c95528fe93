//! The commander: phase 2 of a ballot, for one slot (van Renesse and Altinbuken 2015, section 2).
//!
//! ```text
//! process Commander(λ, acceptors, replicas, ⟨b, s, c⟩)
//!   ∀α ∈ acceptors: send(α, ⟨p2a, self(), ⟨b, s, c⟩⟩)
//!   on ⟨p2b, α, b'⟩:
//!     if b' = b then waitfor := waitfor - {α}
//!       if |waitfor| < |acceptors| / 2 then ∀ρ ∈ replicas: send(ρ, ⟨decision, s, c⟩); exit()
//!     else send(λ, ⟨preempted, b'⟩); exit()
//! ```

use std::collections::BTreeSet;

use super::message::PValue;
use crate::bugs::Bug;
use crate::id::NodeId;
use crate::layer::Context;

/// A commander for one ballot and slot.
#[derive(Debug)]
pub(super) struct Commander {
    /// The pvalue that it proposes to the acceptors.
    pub pvalue: PValue,
    accepted: BTreeSet<NodeId>,
}

impl Commander {
    /// A new commander.
    pub(super) fn new(pvalue: PValue) -> Self {
        Self { pvalue, accepted: BTreeSet::new() }
    }

    /// Records that an acceptor has accepted the pvalue. Returns whether a majority has.
    pub(super) fn p2b(&mut self, from: NodeId, cx: &Context<'_>) -> bool {
        self.accepted.insert(from);
        let again = usize::from(cx.bug(Bug::CommanderCountsTwice));
        self.accepted.len() + again > cx.identity.nodes.len() / 2
    }

    /// The nodes whose reply is missing.
    pub(crate) fn waitfor(&self, node: NodeId) -> bool {
        !self.accepted.contains(&node)
    }
}
