//! The acceptor: the fault-tolerant memory of Paxos (van Renesse and Altinbuken 2015, section 2).
//!
//! ```text
//! process Acceptor()
//!   switch receive()
//!     case ⟨p1a, λ, b⟩: if b > ballot_num then ballot_num := b; send(λ, ⟨p1b, self(), ballot_num, accepted⟩)
//!     case ⟨p2a, λ, ⟨b, s, c⟩⟩: if b = ballot_num then accepted := accepted ∪ {⟨b, s, c⟩}
//!                               send(λ, ⟨p2b, self(), ballot_num⟩)
//! ```
//!
//! A p2a with a higher ballot also makes the acceptor adopt it, because its p1a may have been lost. For each slot, only the
//! pvalue with the highest ballot is kept (state reduction). Slots that the acceptor's own replica has performed are removed
//! (garbage collection): they are decided, and every higher ballot proposes the same for them.

use std::collections::BTreeMap;

use super::message::{Message, PValue, Record, Slot};
use crate::consensus::ballot::Ballot;
use crate::indication::Indication;
use crate::layer::Context;

/// The state of an acceptor.
#[derive(Debug, Default)]
pub(super) struct Acceptor {
    ballot_num: Option<Ballot>,
    accepted: BTreeMap<Slot, PValue>,
    /// All slots below this one are decided, and removed here.
    collected: Slot,
}

impl Acceptor {
    /// Handles a scout's request: adopts the ballot unless it is too low. Invariant A1: ballot numbers only rise.
    pub(super) fn p1a(&mut self, ballot: Ballot, slot: Slot, cx: &mut Context<'_>) -> Message {
        if self.adopt(ballot, cx) {
            cx.indicate(Indication::Vote { term: ballot.term(), r#for: ballot.node });
        }
        let accepted = self.accepted.range(slot..).map(|(_, pvalue)| pvalue.clone()).collect();
        let ballot_num = self.ballot_num.expect("a ballot was adopted just now, or before");
        Message::P1b { ballot, ballot_num, collected: self.collected, accepted }
    }

    /// Handles a commander's request: accepts the pvalue unless its ballot is too low. Invariant A2.
    pub(super) fn p2a(&mut self, pvalue: PValue, cx: &mut Context<'_>) -> Message {
        self.adopt(pvalue.ballot, cx);
        let known = self.accepted.get(&pvalue.slot) == Some(&pvalue) || pvalue.slot < self.collected;
        if self.ballot_num == Some(pvalue.ballot) && !known {
            self.accepted.insert(pvalue.slot, pvalue.clone());
            cx.store(Record::Accepted { pvalue: pvalue.clone() }.bytes());
        }
        let ballot_num = self.ballot_num.expect("a ballot was adopted just now, or before");
        Message::P2b { ballot: pvalue.ballot, slot: pvalue.slot, ballot_num }
    }

    /// Removes the accepted pvalues below this slot, where all is decided and performed.
    pub(super) fn collect(&mut self, slot: Slot) {
        self.collected = slot;
        self.accepted = self.accepted.split_off(&slot);
    }

    /// The highest adopted ballot.
    pub(crate) fn ballot_num(&self) -> Option<Ballot> {
        self.ballot_num
    }

    /// The first slot that is not removed.
    pub(super) fn collected(&self) -> Slot {
        self.collected
    }

    /// Restores a ballot from stable storage.
    pub(crate) fn restore_adopted(&mut self, ballot: Ballot) {
        self.ballot_num = self.ballot_num.max(Some(ballot));
    }

    /// Restores a pvalue from stable storage.
    pub(crate) fn restore_accepted(&mut self, pvalue: PValue) {
        self.restore_adopted(pvalue.ballot);
        self.accepted.insert(pvalue.slot, pvalue);
    }

    /// All its records for stable storage.
    pub(super) fn records(&self) -> impl Iterator<Item = Record> + '_ {
        let adopted = self.ballot_num.iter().map(|ballot| Record::Adopted { ballot: *ballot });
        adopted.chain(self.accepted.values().map(|pvalue| Record::Accepted { pvalue: pvalue.clone() }))
    }

    /// Whether the ballot is higher than the current one.
    fn adopt(&mut self, ballot: Ballot, cx: &mut Context<'_>) -> bool {
        let higher = self.ballot_num < Some(ballot);
        if higher {
            self.ballot_num = Some(ballot);
            cx.store(Record::Adopted { ballot }.bytes());
            cx.indicate(Indication::Term { term: ballot.term() });
        }
        higher
    }
}
