//! Raft's elections (section 5.2, with the restriction of 5.4.1), and pre-votes (thesis, 9.6).

use std::collections::BTreeSet;

use super::log::Entry;
use super::message::{Candidacy, Message};
use super::{ELECTION, ELECTION_MIN_NS, ELECTION_SPREAD_NS, HEARTBEAT, HEARTBEAT_NS, Raft, RaftVariant, Role, quorum};
use crate::bugs::Bug;
use crate::choice;
use crate::id::NodeId;
use crate::indication::Indication;
use crate::layer::{Context, To};

/// The purpose of the random time-outs.
const TIME_OUT: u64 = 0x7261_6674;

impl Raft {
    /// Figure 2, all servers: a message with a later term begins that term here, with this node as a follower. (5.1)
    pub(super) fn enter(&mut self, term: u64, cx: &mut Context<'_>) {
        if term <= self.term {
            return;
        }
        (self.term, self.vote) = (term, None);
        self.persist_vote(cx);
        cx.indicate(Indication::Term { term });
        if matches!(self.role, Role::Leader) {
            // Only a leader has no election time-out.
            self.await_leader(cx);
        }
        self.role = Role::Follower(None);
    }

    /// The failure detector: suspects the leader after an election time-out. These are random, so that two nodes rarely become
    /// candidates together. (5.2)
    pub(super) fn await_leader(&self, cx: &mut Context<'_>) {
        let subject = [self.term, self.suspicions];
        let spread = choice::number_below(cx.identity, TIME_OUT, &subject, ELECTION_SPREAD_NS);
        cx.timer(ELECTION, ELECTION_MIN_NS + spread);
    }

    /// Handles an election time-out without a leader.
    pub(super) fn suspect(&mut self, cx: &mut Context<'_>) {
        if matches!(self.role, Role::Leader) {
            return;
        }
        self.suspicions += 1;
        match self.elections {
            RaftVariant::AtOnce => self.stand(cx),
            RaftVariant::WithPreVote => self.canvass(cx),
        }
    }

    /// Figure 2, candidates: begin a term, vote for yourself, request votes. (5.2)
    fn stand(&mut self, cx: &mut Context<'_>) {
        (self.term, self.vote) = (self.term + 1, Some(cx.me()));
        self.persist_vote(cx);
        cx.indicate(Indication::Term { term: self.term });
        cx.indicate(Indication::Vote { term: self.term, r#for: cx.me() });
        self.role = Role::Candidate(BTreeSet::from([cx.me()]));
        self.await_leader(cx);
        self.ask(cx);
        self.voted(cx.me(), cx);
    }

    /// Thesis, 9.6: asks whether this node would win before it begins a term. So an isolated node begins no terms, and disturbs
    /// nobody when it returns.
    fn canvass(&mut self, cx: &mut Context<'_>) {
        self.role = Role::PreCandidate(BTreeSet::from([cx.me()]));
        self.await_leader(cx);
        self.ask(cx);
        self.pre_voted(cx.me(), cx);
    }

    /// Requests the missing votes or pre-votes.
    pub(super) fn ask(&self, cx: &mut Context<'_>) {
        let (last_index, last_term) = (self.log.last_index(), self.log.last_term());
        let (message, votes) = match &self.role {
            Role::Candidate(votes) => {
                (Message::RequestVote(Candidacy { term: self.term, last_index, last_term }), votes)
            }
            Role::PreCandidate(votes) => {
                (Message::RequestPreVote(Candidacy { term: self.term + 1, last_index, last_term }), votes)
            }
            Role::Follower(_) | Role::Leader => return,
        };
        let packet = message.packet();
        cx.others().filter(|node| !votes.contains(node)).for_each(|node| cx.send(To::One(node), packet.clone()));
    }

    /// Figure 2, RequestVote: one vote per term, and only for a candidate whose log is up to date. (5.2, 5.4)
    pub(super) fn request_vote(&mut self, from: NodeId, candidacy: Candidacy, cx: &mut Context<'_>) {
        let free = self.vote.is_none_or(|vote| vote == from) || cx.bug(Bug::VotesTwice);
        let granted = candidacy.term == self.term && free && self.is_up_to_date(candidacy, cx);
        if granted {
            self.await_leader(cx);
            if self.vote != Some(from) {
                self.vote = Some(from);
                self.persist_vote(cx);
                cx.indicate(Indication::Vote { term: self.term, r#for: from });
            }
        }
        cx.send(To::One(from), Message::Vote { term: self.term, granted }.packet());
    }

    /// Section 5.4.1: of two logs, the one whose last entry has the later term is more up to date; with the same term, the
    /// longer one is. So a leader has every committed entry.
    fn is_up_to_date(&self, candidacy: Candidacy, cx: &Context<'_>) -> bool {
        (candidacy.last_term, candidacy.last_index) >= (self.log.last_term(), self.log.last_index())
            || cx.bug(Bug::ElectsAnyLog)
    }

    /// Thesis, 9.6: a node grants a pre-vote for a later term and an up-to-date log if it has no leader either. A pre-vote is
    /// not binding, so nothing is stored.
    pub(super) fn request_pre_vote(&self, from: NodeId, candidacy: Candidacy, cx: &mut Context<'_>) {
        let silent = self.heard.is_none_or(|heard| cx.now >= heard + ELECTION_MIN_NS);
        let leaderless = silent && !matches!(self.role, Role::Leader);
        let granted = candidacy.term > self.term && leaderless && self.is_up_to_date(candidacy, cx);
        cx.send(To::One(from), Message::PreVote { term: self.term, asked: candidacy.term, granted }.packet());
    }

    /// With the pre-votes of a majority, the node becomes a candidate.
    pub(super) fn pre_voted(&mut self, voter: NodeId, cx: &mut Context<'_>) {
        let Role::PreCandidate(votes) = &mut self.role else { return };
        votes.insert(voter);
        if votes.len() >= quorum(cx) {
            self.stand(cx);
        }
    }

    /// Figure 2, candidates: with the votes of a majority the node leads. (5.2)
    pub(super) fn voted(&mut self, voter: NodeId, cx: &mut Context<'_>) {
        let Role::Candidate(votes) = &mut self.role else { return };
        votes.insert(voter);
        if votes.len() >= quorum(cx) {
            self.lead(cx);
        }
    }

    /// A new leader appends a no-op. As soon as a majority has it, entries of earlier terms are committed too. (section 8) With
    /// the bug that counts entries of earlier terms, there is none.
    fn lead(&mut self, cx: &mut Context<'_>) {
        cx.indicate(Indication::Leader { term: self.term });
        self.role = Role::Leader;
        self.followers = self.no_progress(cx);
        self.begin_rounds();
        cx.timer(HEARTBEAT, HEARTBEAT_NS);
        if !cx.bug(Bug::CountsEarlierTerms) {
            self.extend(vec![Entry { term: self.term, command: None }], cx);
        }
        let open = self.requests.open(cx.me(), super::clients::INCARNATION).collect();
        self.propose(open, cx);
    }
}
