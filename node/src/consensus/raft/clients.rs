//! Raft's clients (section 8): the nodes, each with the requests of its application.

use super::log::Entry;
use super::message::Message;
use super::{Raft, Role};
use crate::bugs::Bug;
use crate::layer::{Context, To};
use crate::replication::{Command, CommandBody};

/// The numbers of a node's requests are on stable storage, so they continue after a crash.
pub(super) const INCARNATION: u32 = 1;
/// The most requests on their way to the leader after a retry; the others must wait anyway.
const FORWARDED: usize = 64;

impl Raft {
    /// Accepts the application's request to broadcast a message or to apply an operation, with or without a leader.
    pub(super) fn take(&mut self, asked: CommandBody, cx: &mut Context<'_>) {
        if self.reads_in_a_hurry(&asked, cx) {
            return;
        }
        if self.is_read(&asked) {
            return self.read(asked, cx);
        }
        let request = self.requests.take(asked.clone());
        self.persist_request(request, cx);
        asked.taken(cx);
        if cx.bug(Bug::AnswersUncommitted) {
            self.requests.answer_writes(cx);
        }
        let command = self.requests.open(cx.me(), INCARNATION).next_back().expect("it is open");
        match self.role {
            Role::Leader => self.propose(vec![command], cx),
            Role::Follower(Some(leader)) => cx.send(To::One(leader), Message::Propose { command }.packet()),
            Role::Follower(None) | Role::PreCandidate(_) | Role::Candidate(_) => {}
        }
    }

    /// Figure 2, leaders: appends commands from clients, unless the log already has them because the client repeated its
    /// request. (5.3, 8)
    pub(super) fn propose(&mut self, commands: Vec<Command>, cx: &mut Context<'_>) {
        if !matches!(self.role, Role::Leader) {
            return;
        }
        let fresh = |command: &Command| !self.state.holds(command) && !self.log.holds(command);
        let fresh = commands.into_iter().filter(fresh);
        let entries: Vec<Entry> = fresh.map(|command| Entry { term: self.term, command: Some(command) }).collect();
        if !entries.is_empty() {
            self.extend(entries, cx);
        }
    }

    /// Sends open requests to the leader again, if known.
    pub(super) fn forward_open(&mut self, cx: &mut Context<'_>) {
        let Role::Follower(Some(leader)) = self.role else { return };
        let mut again = self.requests.again(cx.me(), INCARNATION, FORWARDED);
        if let Some(first) = again.first().filter(|_| cx.bug(Bug::RetryWritesAgain)) {
            let second = self.requests.take(CommandBody { message: first.message, operation: first.operation.clone() });
            self.persist_request(second, cx);
            again.extend(self.requests.open(cx.me(), INCARNATION).next_back());
        }
        again.into_iter().for_each(|command| cx.send(To::One(leader), Message::Propose { command }.packet()));
    }

    /// Sends the next requests after earlier ones were delivered.
    pub(super) fn forward_next(&mut self, cx: &mut Context<'_>) {
        let Role::Follower(Some(leader)) = self.role else { return };
        let next = self.requests.next(cx.me(), INCARNATION, FORWARDED);
        next.into_iter().for_each(|command| cx.send(To::One(leader), Message::Propose { command }.packet()));
    }
}
