//! Paxos: the nodes agree on a single value. Any node can propose, and all running nodes decide the same.
//!
//! Each node is a proposer, an acceptor and a learner. A request to broadcast is a proposal. The decision is delivered at
//! position 1 of the log; then all proposers get their reply, whichever value it is. (Lamport 2001, "Paxos Made Simple",
//! section 2.)
//!
//! ```text
//! Phase 1. (a) A proposer selects a proposal number n and sends a prepare request with number n to the acceptors.   [1a]
//!          (b) If an acceptor receives a prepare request with number n greater than that of any prepare request to
//!              which it has already responded, then it responds with a promise not to accept any more proposals
//!              numbered less than n and with the highest-numbered proposal (if any) that it has accepted.           [1b]
//! Phase 2. (a) If the proposer receives a response to its prepare requests from a majority of acceptors, then it
//!              sends an accept request for a proposal numbered n with a value v, where v is the value of the
//!              highest-numbered proposal among the responses, or is any value if they reported none.                [2a]
//!          (b) If an acceptor receives an accept request for a proposal numbered n, it accepts the proposal unless
//!              it has already responded to a prepare request having a number greater than n.                        [2b]
//! Learning:    acceptors tell all learners what they accept; a value that a majority accepted in one ballot is chosen.
//! ```
//!
//! Liveness depends on time-outs. Unanswered requests are repeated with the same number. A refused proposer waits longer and
//! longer before it tries a higher number, so that in the end one is alone. If an acceptor has accepted something and learns no
//! decision, it proposes the value itself, because the proposer and all learners may be dead. A node that knows the decision
//! sends it until all have acknowledged it, and as its reply to any request of phase 1 or 2.
//!
//! Each rule, the function that implements it, and its test in `node/tests/paxos.rs`:
//!
//! | rule | function | test |
//! | --- | --- | --- |
//! | numbers are unique, a proposer remembers its highest | `Proposer::phase_1a` | `a_number_is_never_used_in_two_lives` |
//! | phase 1 (b), P1a: promise | `Acceptor::phase_1b` | `phase_1b_an_acceptor_promises_..` |
//! | phase 2 (a), P2c: which value | `Proposer::phase_2a` | `phase_2a_the_value_is_that_of_the_highest_..`, `.._the_proposers_own_..` |
//! | phase 2 (b): accept | `Acceptor::phase_2b` | `phase_2b_an_acceptor_accepts_unless_..` |
//! | stable storage of an acceptor (2.5) | `Acceptor::promise`, `accept` | `an_acceptor_keeps_promise_and_proposal_..` |
//! | learning (2.3) | `Learner::count` | `a_value_is_chosen_once_a_majority_..` |
//! | who is refused gives way (2.2) | `Proposer::give_way`, `Paxos::back_off` | `a_proposer_that_is_refused_goes_on_above_..` |
//! | progress (2.4) | `Paxos::watch`, `announce` | `what_one_node_knows_to_be_chosen_..`, `who_was_away_learns_..` |
//! | unlike any other here | | `proposals_of_all_nodes_at_once_end_in_one_decision_..` |

mod acceptor;
mod learner;
mod message;
mod proposer;

use crate::consensus::ballot::Ballot;
use acceptor::Acceptor;
use learner::Learner;
use message::{Message, Proposal, Record};
use proposer::{PrepareReply, Proposer};

use crate::choice;
use crate::id::NodeId;
use crate::layer::{Context, Layer, Nanos, To};
use crate::packet::Packet;

/// A request is resent after this time plus a random part of the same length, in ns.
const RETRY_NS: Nanos = 50_000_000;
/// A node takes over a proposal that it accepted after this time plus a random part of the same length, in ns.
const TAKE_OVER_NS: Nanos = 200_000_000;
/// The longest wait of a proposer after its first refusal, in ns; it doubles each time.
const BACK_OFF_NS: Nanos = 40_000_000;
/// How often this wait doubles, also for announcements of the decision.
const DOUBLINGS: u32 = 3;

/// The proposer's timer.
const PROPOSE: u32 = 1;
/// The learner's timer.
const ANNOUNCE: u32 = 2;

/// Purposes of random choices.
const RETRY_PURPOSE: u64 = 0x5041_5831;
const TAKE_OVER_PURPOSE: u64 = 0x5041_5832;
const BACK_OFF_PURPOSE: u64 = 0x5041_5833;

/// Single-value consensus.
#[derive(Debug, Default)]
pub struct Paxos {
    acceptor: Acceptor,
    proposer: Proposer,
    learner: Learner,
    /// The application's open requests, oldest first.
    proposals: Vec<u64>,
    /// The number of refusals, repeated requests and repeated announcements.
    refusals: u32,
    retries: u64,
    announcements: u32,
}

impl Layer for Paxos {
    fn request(&mut self, _: To, packet: Packet, cx: &mut Context<'_>) {
        let Some(m) = cx.read(cx.me(), &packet) else { return };
        self.proposals.push(m);
        if self.learner.decided().is_none() {
            cx.store(Record::Proposed { m }.bytes());
        }
        cx.taken(m);
        if self.learner.decided().is_some() {
            self.answer_all(cx);
        } else if self.proposer.is_idle() {
            self.propose(cx);
        }
    }

    fn receive(&mut self, from: NodeId, packet: Packet, cx: &mut Context<'_>) {
        if let Some(message) = cx.read(from, &packet) {
            self.handle(from, message, cx);
        }
    }

    fn start(&mut self, cx: &mut Context<'_>) {
        if let Some(value) = self.learner.decided() {
            cx.deliver_at(1, value);
            self.answer_all(cx);
            self.announce(cx);
        } else if !self.proposals.is_empty() {
            self.propose(cx);
        } else if self.acceptor.accepted().is_some() {
            self.watch(cx);
        }
    }

    fn timeout(&mut self, timer: u32, cx: &mut Context<'_>) {
        match timer {
            ANNOUNCE => self.announce(cx),
            _ if self.learner.decided().is_some() => {}
            _ => match self.proposer.asking() {
                Some(request) => self.ask_again(request, cx),
                None => self.propose(cx),
            },
        }
    }

    fn recover(&mut self, records: &[Vec<u8>], cx: &mut Context<'_>) {
        for record in records {
            match serde_json::from_slice(record) {
                Ok(Record::Proposed { m }) => self.proposals.push(m),
                Ok(Record::Promised { ballot }) => self.acceptor.restore_promise(ballot),
                Ok(Record::Accepted { proposal }) => self.acceptor.restore_accepted(proposal),
                Ok(Record::Decided { m }) => self.learner.decide(m),
                Err(error) => cx.complain(format!("a record that can't be read: {error}")),
            }
        }
        cx.indicate_restored_term(self.acceptor.promised().map_or(0, |ballot| ballot.term()));
    }

    fn answers_later(&self) -> bool {
        true
    }
}

impl Paxos {
    /// Handles a message from another node or from this one.
    fn handle(&mut self, from: NodeId, message: Message, cx: &mut Context<'_>) {
        match (message, self.learner.decided()) {
            (Message::Decided { value }, known) => {
                self.learner.inform(from);
                if known.is_none() {
                    self.decide(value, cx);
                }
                self.send(from, Message::Learned, cx);
            }
            (Message::Learned, _) => self.learner.inform(from),
            (Message::Phase1a { .. } | Message::Phase2a { .. }, Some(value)) => {
                self.send(from, Message::Decided { value }, cx);
            }
            (_, Some(_)) => {}
            (Message::Phase1a { ballot }, None) => {
                let answer = self.acceptor.phase_1b(ballot, cx);
                self.send(from, answer, cx);
            }
            (Message::Phase1b { ballot, accepted }, None) => {
                self.promised(PrepareReply { acceptor: from, ballot, accepted }, cx)
            }
            (Message::Phase2a { proposal }, None) => self.accept(from, proposal, cx),
            (Message::Phase2b { proposal }, None) => {
                if let Some(value) = self.learner.count(from, proposal, cx) {
                    self.decide(value, cx);
                }
            }
            (Message::Refused { ballot, promised }, None) => {
                if self.proposer.give_way(ballot, promised) {
                    self.back_off(cx);
                }
            }
        }
    }

    /// Begins a ballot if there is a value to propose.
    fn propose(&mut self, cx: &mut Context<'_>) {
        if self.value().is_some() {
            let prepare = self.proposer.phase_1a(&self.acceptor, cx);
            self.retry_later(cx);
            self.send_all(prepare, cx);
        }
    }

    /// The value that this node proposes if it is free to choose: its application's first request, or the value that it has
    /// accepted.
    fn value(&self) -> Option<u64> {
        self.proposals.first().copied().or(self.acceptor.accepted().map(|proposal| proposal.value))
    }

    fn promised(&mut self, promise: PrepareReply, cx: &mut Context<'_>) {
        let own = self.value().expect("who began a ballot has a value");
        if let Some(request) = self.proposer.phase_2a(promise, own, cx) {
            self.send_all(request, cx);
        }
    }

    /// Handles an accept request. The reply goes to all learners, or only to the proposer after a refusal.
    fn accept(&mut self, from: NodeId, proposal: Proposal, cx: &mut Context<'_>) {
        let answer = self.acceptor.phase_2b(proposal, cx);
        if self.proposer.is_idle() {
            self.watch(cx);
        }
        match answer {
            Message::Phase2b { .. } => self.send_all(answer, cx),
            _ => self.send(from, answer, cx),
        }
    }

    /// Handles the decision: delivers the value, and announces it to all.
    fn decide(&mut self, value: u64, cx: &mut Context<'_>) {
        self.learner.decide(value);
        cx.store(Record::Decided { m: value }.bytes());
        cx.deliver_at(1, value);
        self.answer_all(cx);
        self.announce(cx);
    }

    /// Replies to all proposers, because other values will never be chosen.
    fn answer_all(&mut self, cx: &mut Context<'_>) {
        let Some(chosen) = self.learner.decided() else { return };
        for proposed in self.proposals.drain(..) {
            if proposed == chosen {
                cx.done(proposed);
            } else {
                cx.refuse(proposed, format!("{chosen} was chosen"));
            }
        }
    }

    /// Sends the decision to all nodes that may lack it, with growing pauses.
    fn announce(&mut self, cx: &mut Context<'_>) {
        let (Some(value), uninformed) = (self.learner.decided(), self.learner.uninformed(cx)) else { return };
        uninformed.iter().for_each(|node| self.send(*node, Message::Decided { value }, cx));
        if !uninformed.is_empty() {
            cx.timer(ANNOUNCE, RETRY_NS << self.announcements.min(DOUBLINGS));
            self.announcements += 1;
        }
    }

    fn ask_again(&mut self, request: Message, cx: &mut Context<'_>) {
        cx.send(To::Others, request.packet());
        self.retry_later(cx);
    }

    fn retry_later(&mut self, cx: &mut Context<'_>) {
        self.retries += 1;
        let more = choice::number_below(cx.identity, RETRY_PURPOSE, &[self.retries], RETRY_NS);
        cx.timer(PROPOSE, RETRY_NS + more);
    }

    /// Gives a proposer time to finish.
    fn watch(&mut self, cx: &mut Context<'_>) {
        let subject = self.acceptor.promised().map_or(0, Ballot::term);
        let more = choice::number_below(cx.identity, TAKE_OVER_PURPOSE, &[subject], TAKE_OVER_NS);
        cx.timer(PROPOSE, TAKE_OVER_NS + more);
    }

    /// Waits before the next ballot, so that one of several proposers is alone for long enough.
    fn back_off(&mut self, cx: &mut Context<'_>) {
        let most = BACK_OFF_NS << self.refusals.min(DOUBLINGS);
        self.refusals += 1;
        let wait = choice::number_below(cx.identity, BACK_OFF_PURPOSE, &[u64::from(self.refusals)], most);
        cx.timer(PROPOSE, wait);
    }

    /// Sends to all nodes, including this one.
    fn send_all(&mut self, message: Message, cx: &mut Context<'_>) {
        cx.send(To::Others, message.packet());
        self.handle(cx.me(), message, cx);
    }

    fn send(&mut self, to: NodeId, message: Message, cx: &mut Context<'_>) {
        if to == cx.me() {
            self.handle(to, message, cx);
        } else {
            cx.send(To::One(to), message.packet());
        }
    }
}

/// The size of a majority.
fn majority(cx: &Context<'_>) -> usize {
    cx.identity.nodes.len() / 2 + 1
}
