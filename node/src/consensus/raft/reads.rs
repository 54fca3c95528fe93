//! Reads without log entries: a node answers from its own state, once that includes everything that was committed when the
//! client sent the request. (Ongaro 2014, thesis, 6.4; the lectures' second round trip.)
//!
//! ```text
//! node Ni, on a read:           ask the leader for an index, again and again; answer once last_applied ≥ index
//! leader, asked for an index:   if it has committed in its term then
//!                                   index := commit_index; round := round + 1; send confirm(term, round) to all others
//! others, on confirm(t, round): if t = term then send confirmed(term, round): they know of no later leader
//! leader, on confirmed(round) of a majority: send the index of that round to whoever asked
//! ```
//!
//! A new leader has every committed entry, but does not know which ones are committed before it has committed one in its own
//! term. And a leader may have been replaced without knowing it, but a majority would know.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::message::Message;
use super::{Raft, Role, quorum};
use crate::bugs::Bug;
use crate::id::NodeId;
use crate::layer::{Context, To};
use crate::machines::Operation;
use crate::packet::Key;
use crate::replication::CommandBody;

/// A read, identified by the incarnation of its node and the number of its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct ReadId(u32, u64);

impl ReadId {
    /// The key of this step for the read.
    pub(super) fn key(self, step: &str) -> Key {
        Key::of(step, &[u64::from(self.0), self.1])
    }
}

/// The state of a node's reads.
#[derive(Debug, Default)]
pub(super) struct Reads {
    /// Whether reads skip the log.
    pub by_leader: bool,
    open: BTreeMap<ReadId, Open>,
    /// Leader: the number of rounds, and the unconfirmed ones.
    round: u64,
    rounds: BTreeMap<u64, Round>,
}

/// A client's read on this node.
#[derive(Debug)]
struct Open {
    operation: Box<Operation>,
    /// The entry that the state must include.
    index: Option<u64>,
}

/// A round: the leader's commit index for some reads.
#[derive(Debug)]
struct Round {
    index: u64,
    confirmed: BTreeSet<NodeId>,
    reader: (NodeId, ReadId),
}

impl Raft {
    /// Whether this is a read that skips the log.
    pub(super) fn is_read(&self, asked: &CommandBody) -> bool {
        let reads = |operation: &Operation| self.state.machines().read(operation).is_some();
        self.reads.by_leader && asked.operation.as_deref().is_some_and(reads)
    }

    /// Handles the application's read.
    pub(super) fn read(&mut self, asked: CommandBody, cx: &mut Context<'_>) {
        let read = ReadId(cx.identity.incarnation, asked.message);
        let operation = asked.operation.expect("a read is an operation");
        self.reads.open.insert(read, Open { operation, index: None });
        self.ask_index(read, cx);
    }

    /// Drops the rounds of an earlier term.
    pub(super) fn begin_rounds(&mut self) {
        self.reads.rounds.clear();
    }

    /// Requests the index of these reads again, because messages may be lost or there was no leader.
    pub(super) fn repeat_reads(&mut self, cx: &mut Context<'_>) {
        self.answer_reads(cx);
        let waiting = self.reads.open.iter().filter(|(_, open)| open.index.is_none());
        let waiting: Vec<ReadId> = waiting.map(|(read, _)| *read).collect();
        waiting.into_iter().for_each(|read| self.ask_index(read, cx));
    }

    fn ask_index(&mut self, read: ReadId, cx: &mut Context<'_>) {
        match self.role {
            Role::Leader => self.note_index(cx.me(), read, cx),
            Role::Follower(Some(leader)) => cx.send(To::One(leader), Message::AskIndex { read }.packet()),
            Role::Follower(None) | Role::PreCandidate(_) | Role::Candidate(_) => {}
        }
    }

    /// The leader records its commit index, and asks the others whether it still leads.
    pub(super) fn note_index(&mut self, from: NodeId, read: ReadId, cx: &mut Context<'_>) {
        let own = self.log.term_at(self.commit_index) == Some(self.term);
        if !matches!(self.role, Role::Leader) || !own {
            return;
        }
        self.reads.round += 1;
        let (round, index) = (self.reads.round, self.commit_index);
        self.reads.rounds.insert(round, Round { index, confirmed: BTreeSet::new(), reader: (from, read) });
        cx.send(To::Others, Message::Confirm { term: self.term, round }.packet());
        self.confirmed(cx.me(), round, cx);
    }

    /// Handles a confirmation from one node.
    pub(super) fn confirmed(&mut self, from: NodeId, round: u64, cx: &mut Context<'_>) {
        let Some(noted) = self.reads.rounds.get_mut(&round) else { return };
        noted.confirmed.insert(from);
        if noted.confirmed.len() < quorum(cx) && !cx.bug(Bug::ReadsAsDeposedLeader) {
            return;
        }
        let (index, (reader, read)) = (noted.index, noted.reader);
        self.reads.rounds.retain(|_, noted| noted.reader != (reader, read));
        if reader == cx.me() {
            self.learn_index(read, index, cx);
        } else {
            cx.send(To::One(reader), Message::Index { read, index }.packet());
        }
    }

    /// Handles the index for a read on this node.
    pub(super) fn learn_index(&mut self, read: ReadId, index: u64, cx: &mut Context<'_>) {
        self.reads.open.entry(read).and_modify(|open| open.index = Some(index));
        self.answer_reads(cx);
    }

    /// Answers all reads whose entries are applied.
    pub(super) fn answer_reads(&mut self, cx: &mut Context<'_>) {
        let (applied, machines) = (self.last_applied, self.state.machines());
        self.reads.open.retain(|ReadId(_, number), open| {
            let ready = open.index.is_some_and(|index| index <= applied);
            if let Some(reply) = machines.read(&open.operation).filter(|_| ready) {
                cx.reply(*number, reply);
            }
            !ready
        });
    }

    /// The wrong shortcut (planted bugs): answers a read from this node's current state.
    pub(super) fn reads_in_a_hurry(&self, asked: &CommandBody, cx: &mut Context<'_>) -> bool {
        let hurried = match self.role {
            Role::Leader => cx.bug(Bug::ReadsAsDeposedLeader),
            Role::Follower(Some(_)) => cx.bug(Bug::ReadsAtFollower),
            _ => cx.bug(Bug::ReadsBeforeCaughtUp) && cx.identity.incarnation > 1,
        };
        let reply = asked.operation.as_ref().and_then(|operation| self.state.machines().read(operation));
        let reply = reply.filter(|_| hurried);
        reply.map(|reply| cx.reply(asked.message, reply)).is_some()
    }
}
