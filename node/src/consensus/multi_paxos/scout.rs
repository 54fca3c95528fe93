//! The scout: phase 1 of a ballot, for all slots at once (van Renesse and Altinbuken 2015, section 2).
//!
//! ```text
//! process Scout(λ, acceptors, b)
//!   ∀α ∈ acceptors: send(α, ⟨p1a, self(), b⟩)
//!   on ⟨p1b, α, b', r⟩:
//!     if b' = b then pvalues := pvalues ∪ r; waitfor := waitfor - {α}
//!       if |waitfor| < |acceptors| / 2 then send(λ, ⟨adopted, b, pvalues⟩); exit()
//!     else send(λ, ⟨preempted, b'⟩); exit()
//! ```

use std::collections::{BTreeMap, BTreeSet};

use super::message::{PValue, Proposal, Slot};
use crate::bugs::Bug;
use crate::consensus::ballot::Ballot;
use crate::id::NodeId;
use crate::layer::Context;

/// A scout for one ballot.
#[derive(Debug)]
pub(super) struct Scout {
    /// Its ballot.
    pub ballot: Ballot,
    /// pmax: for each slot, the reported pvalue with the highest ballot.
    pvalues: BTreeMap<Slot, PValue>,
    answered: BTreeSet<NodeId>,
}

impl Scout {
    /// A new scout.
    pub(super) fn new(ballot: Ballot) -> Self {
        Self { ballot, pvalues: BTreeMap::new(), answered: BTreeSet::new() }
    }

    /// Records that an acceptor has adopted the ballot, with its accepted pvalues. Returns whether a majority has.
    pub(super) fn p1b(&mut self, from: NodeId, accepted: Vec<PValue>, cx: &Context<'_>) -> bool {
        for pvalue in accepted {
            let highest = self.pvalues.entry(pvalue.slot).or_insert_with(|| pvalue.clone());
            if highest.ballot < pvalue.ballot {
                *highest = pvalue;
            }
        }
        self.answered.insert(from);
        self.answered.len() > cx.identity.nodes.len() / 2
    }

    /// The nodes whose reply is missing.
    pub(crate) fn waitfor(&self, node: NodeId) -> bool {
        !self.answered.contains(&node)
    }

    /// The proposals for all slots from `first` to `last` or the last reported one, with no-ops for slots without a pvalue.
    pub(crate) fn proposals(&self, first: Slot, last: Slot, cx: &Context<'_>) -> Vec<(Slot, Proposal)> {
        let last = self.pvalues.keys().next_back().copied().unwrap_or(0).max(last);
        let pmax = |slot: Slot| self.pvalues.get(&slot).filter(|_| !cx.bug(Bug::ScoutIgnoresAccepted));
        let filled = (first..=last).filter(|slot| pmax(*slot).is_some() || !cx.bug(Bug::HoleNotFilled));
        filled.map(|slot| (slot, pmax(slot).and_then(|pvalue| pvalue.command.clone()))).collect()
    }
}
