//! The acceptor: it promises, accepts, and remembers both (Lamport 2001, section 2.2).

use super::message::{Message, Proposal, Record};
use crate::bugs::Bug;
use crate::consensus::ballot::Ballot;
use crate::indication::Indication;
use crate::layer::Context;

/// The state of an acceptor: "the highest-numbered proposal that it has ever accepted and the number of the highest-numbered
/// prepare request to which it has responded".
#[derive(Debug, Default)]
pub(super) struct Acceptor {
    promised: Option<Ballot>,
    accepted: Option<Proposal>,
}

impl Acceptor {
    /// Phase 1 (b), rule P1a: refuses a prepare request below the promise; otherwise replies with a promise and the
    /// highest-numbered accepted proposal.
    pub(crate) fn phase_1b(&mut self, ballot: Ballot, cx: &mut Context<'_>) -> Message {
        if let Some(promised) = self.promised.filter(|promised| ballot < *promised) {
            return Message::Refused { ballot, promised };
        }
        if self.promised != Some(ballot) {
            self.promise(ballot, cx);
            cx.indicate(Indication::Vote { term: ballot.term(), r#for: ballot.node });
        }
        Message::Phase1b { ballot, accepted: self.accepted }
    }

    /// Phase 2 (b): accepts an accept request "unless it has already responded to a prepare request having a number greater"
    /// than the proposal's.
    pub(crate) fn phase_2b(&mut self, proposal: Proposal, cx: &mut Context<'_>) -> Message {
        let ballot = proposal.ballot;
        let above = self.promised.filter(|promised| ballot < *promised && !cx.bug(Bug::AcceptsBelowPromise));
        if let Some(promised) = above {
            return Message::Refused { ballot, promised };
        }
        if self.promised < Some(ballot) {
            self.promise(ballot, cx);
        }
        if self.accepted != Some(proposal) {
            self.accept(proposal, cx);
        }
        Message::Phase2b { proposal }
    }

    /// The highest promised number.
    pub(super) fn promised(&self) -> Option<Ballot> {
        self.promised
    }

    /// The highest-numbered accepted proposal.
    pub(super) fn accepted(&self) -> Option<Proposal> {
        self.accepted
    }

    /// Restores a promise from stable storage.
    pub(crate) fn restore_promise(&mut self, ballot: Ballot) {
        self.promised = self.promised.max(Some(ballot));
    }

    /// Restores a proposal from stable storage. The later record counts.
    pub(crate) fn restore_accepted(&mut self, proposal: Proposal) {
        self.accepted = Some(proposal);
    }

    fn promise(&mut self, ballot: Ballot, cx: &mut Context<'_>) {
        self.promised = Some(ballot);
        if !cx.bug(Bug::PromiseNotPersisted) {
            cx.store(Record::Promised { ballot }.bytes());
        }
        cx.indicate(Indication::Term { term: ballot.term() });
    }

    fn accept(&mut self, proposal: Proposal, cx: &mut Context<'_>) {
        self.accepted = Some(proposal);
        cx.store(Record::Accepted { proposal }.bytes());
    }
}
