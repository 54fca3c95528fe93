//! The proposer: it requests promises, and then proposes a value that these allow (Lamport 2001, section 2.2).

use std::collections::BTreeMap;

use super::acceptor::Acceptor;
use super::majority;
use super::message::{Message, Proposal};
use crate::bugs::Bug;
use crate::consensus::ballot::Ballot;
use crate::id::NodeId;
use crate::layer::Context;

/// A proposer and its current ballot.
#[derive(Debug, Default)]
pub(super) struct Proposer {
    phase: Phase,
    /// The highest round reported by an acceptor.
    seen: u64,
}

/// The phase of a proposer.
#[derive(Debug, Default)]
enum Phase {
    /// Idle.
    #[default]
    Idle,
    /// It has requested promises, and got these, each with the proposal that its acceptor had accepted.
    Phase1 {
        /// Its ballot.
        ballot: Ballot,
        /// The replies, by acceptor.
        promises: BTreeMap<NodeId, Option<Proposal>>,
    },
    /// It has asked the acceptors to accept this.
    Phase2 {
        /// The proposal.
        proposal: Proposal,
    },
    /// It met a higher ballot, and waits.
    BackingOff,
}

impl Proposer {
    /// Phase 1 (a): selects a number above all that it may have used, and requests promises.
    ///
    /// A proposer "remembers the highest-numbered proposal it has tried to begin" (section 2.5): its own acceptor has promised
    /// that number durably before any other node got it.
    pub(crate) fn phase_1a(&mut self, acceptor: &Acceptor, cx: &Context<'_>) -> Message {
        let promised = acceptor.promised().map_or(0, |promised| promised.round);
        let ballot = Ballot { round: 1 + promised.max(self.seen), node: cx.me() };
        self.phase = Phase::Phase1 { ballot, promises: BTreeMap::new() };
        Message::Phase1a { ballot }
    }

    /// Handles a promise. Phase 2 (a), rule P2c: once a majority has promised, the proposal has "the value of the
    /// highest-numbered proposal among the responses", or the proposer's own if they report none.
    pub(crate) fn phase_2a(&mut self, promise: PrepareReply, own: u64, cx: &Context<'_>) -> Option<Message> {
        let Phase::Phase1 { ballot, promises } = &mut self.phase else { return None };
        if promise.ballot != *ballot {
            return None;
        }
        promises.insert(promise.acceptor, promise.accepted);
        if promises.len() < majority(cx) {
            return None;
        }
        let proposal = Proposal { ballot: *ballot, value: allowed(promises, cx).unwrap_or(own) };
        self.phase = Phase::Phase2 { proposal };
        Some(Message::Phase2a { proposal })
    }

    /// Handles the refusal of a request with this number, because of a higher promise. Returns whether it was the current one.
    pub(crate) fn give_way(&mut self, ballot: Ballot, promised: Ballot) -> bool {
        self.seen = self.seen.max(promised.round);
        let current = self.ballot() == Some(ballot);
        if current {
            self.phase = Phase::BackingOff;
        }
        current
    }

    /// Whether it has neither a ballot nor a planned one.
    pub(super) fn is_idle(&self) -> bool {
        matches!(self.phase, Phase::Idle)
    }

    /// The requests to repeat, because messages may be lost.
    pub(super) fn asking(&self) -> Option<Message> {
        match &self.phase {
            Phase::Phase1 { ballot, .. } => Some(Message::Phase1a { ballot: *ballot }),
            Phase::Phase2 { proposal } => Some(Message::Phase2a { proposal: *proposal }),
            Phase::Idle | Phase::BackingOff => None,
        }
    }

    fn ballot(&self) -> Option<Ballot> {
        match &self.phase {
            Phase::Phase1 { ballot, .. } => Some(*ballot),
            Phase::Phase2 { proposal } => Some(proposal.ballot),
            Phase::Idle | Phase::BackingOff => None,
        }
    }
}

/// An acceptor's reply in phase 1.
#[derive(Clone, Copy, Debug)]
pub(super) struct PrepareReply {
    /// The acceptor.
    pub acceptor: NodeId,
    /// The requested number.
    pub ballot: Ballot,
    /// Its highest-numbered accepted proposal.
    pub accepted: Option<Proposal>,
}

/// The only value that the promises allow, if any.
fn allowed(promises: &BTreeMap<NodeId, Option<Proposal>>, cx: &Context<'_>) -> Option<u64> {
    if cx.bug(Bug::IgnoresAccepted) {
        return None;
    }
    let highest = promises.values().flatten().max_by_key(|proposal| proposal.ballot);
    highest.map(|proposal| proposal.value)
}
