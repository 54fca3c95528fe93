//! The replica: it performs the commands that are decided, slot by slot (van Renesse and Altinbuken 2015, section 2).
//!
//! ```text
//! process Replica(leaders, initial_state)
//!   on ⟨decision, s, c⟩: decisions := decisions ∪ {⟨s, c⟩}
//!     while ∃c': ⟨slot_out, c'⟩ ∈ decisions do perform(c'); slot_out := slot_out + 1
//! ```
//!
//! Performing a command means delivering its message ([`Deliveries`]), only once even if it has several slots.

use std::collections::BTreeMap;

use super::INCARNATION;
use super::message::{Proposal, Slot};
use crate::bugs::Bug;
use crate::indication::Indication;
use crate::layer::Context;
use crate::replication::{Command, Deliveries, OpenRequests};

/// The number of performed decisions to keep for others; replicas that lack more get a snapshot.
const KEPT: Slot = 256;

/// A replica.
#[derive(Debug)]
pub(super) struct Replica {
    /// The first slot that is not performed.
    pub slot_out: Slot,
    /// The state.
    pub deliveries: Deliveries,
    /// The requests to this node.
    pub requests: OpenRequests,
    /// The known decisions.
    decisions: BTreeMap<Slot, Proposal>,
}

impl Default for Replica {
    fn default() -> Self {
        let (deliveries, requests) = (Deliveries::default(), OpenRequests::default());
        Self { slot_out: 1, deliveries, requests, decisions: BTreeMap::new() }
    }
}

impl Replica {
    /// Records a decision. Invariant R1: no two replicas ever have different decisions for the same slot.
    pub(super) fn decide(&mut self, slot: Slot, command: Proposal, cx: &mut Context<'_>) {
        if slot >= self.slot_out {
            self.decisions.insert(slot, command);
        }
        if cx.bug(Bug::HoleSkipped) && slot > self.slot_out + 2 {
            self.slot_out = self.decisions.range(self.slot_out..).next().map_or(slot, |(first, _)| *first);
        }
        while let Some(command) = self.decisions.get(&self.slot_out).cloned() {
            self.slot_out += 1;
            self.perform(command, cx);
        }
        self.decisions = self.decisions.split_off(&self.slot_out.saturating_sub(KEPT));
    }

    /// Adopts the state of another replica if it is ahead. Returns whether it was.
    pub(super) fn install(&mut self, slot: Slot, deliveries: Deliveries, cx: &mut Context<'_>) -> bool {
        let further = slot > self.slot_out;
        if further {
            self.restore(slot, deliveries);
            self.resume(cx);
        }
        further
    }

    /// Adopts a state from stable storage or from another replica.
    pub(super) fn restore(&mut self, slot: Slot, deliveries: Deliveries) {
        self.slot_out = slot;
        self.deliveries = deliveries;
        self.decisions = self.decisions.split_off(&slot);
    }

    /// Continues after an adopted state. The observer learns that earlier deliveries are not reported one by one, and clients
    /// learn that their messages were delivered.
    pub(super) fn resume(&mut self, cx: &mut Context<'_>) {
        if self.deliveries.position() > 0 {
            let (through, hash) = (self.deliveries.position(), self.deliveries.hash());
            cx.indicate(Indication::Installed { through, hash });
        }
        self.requests.settle(&self.deliveries, INCARNATION, cx);
    }

    /// Whether a slot is known to be decided.
    pub(crate) fn knows(&self, slot: Slot) -> bool {
        slot < self.slot_out || self.decisions.contains_key(&slot)
    }

    /// The last known decided slot.
    pub(super) fn last(&self) -> Slot {
        self.decisions.keys().next_back().copied().unwrap_or(0).max(self.slot_out - 1)
    }

    /// Whether the command is known to be decided, for any slot.
    pub(crate) fn holds(&self, command: &Command) -> bool {
        let ahead = self.decisions.range(self.slot_out..).any(|(_, decided)| decided.as_ref() == Some(command));
        ahead || self.deliveries.holds(command)
    }

    /// At most `count` performed decisions from this slot on; `None` if they were removed.
    pub(crate) fn decisions_from(&self, slot: Slot, count: usize) -> Option<Vec<Proposal>> {
        let kept = self.decisions.contains_key(&slot);
        kept.then(|| {
            self.decisions.range(slot..self.slot_out).take(count).map(|(_, command)| command.clone()).collect()
        })
    }

    fn perform(&mut self, command: Proposal, cx: &mut Context<'_>) {
        let delivered = command.map_or(Vec::new(), |command| self.deliveries.apply(&command, cx));
        delivered.into_iter().for_each(|delivery| self.requests.delivered(delivery, INCARNATION, cx));
    }
}
