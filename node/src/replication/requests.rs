//! A node's own requests, from their acceptance until their delivery on this node.
//!
//! ```text
//! on request to broadcast m at node Ni do
//!     store (seq, m)                      // where the sender's number outlives a crash
//!     open := open ∪ {(i, seq, m)}; seq := seq + 1
//! on delivery of (i, seq, m) at Ni do
//!     open := open - {(i, seq, m)}; answer the client
//! on a state that was not reached by deliveries here (a snapshot, of this node's earlier incarnation or of another node) do
//!     the same for all in open that it has delivered
//! ```
//!
//! Open requests are proposed again and again until they are delivered. If there are many, only the oldest are on their way to
//! the leader, and each delivery releases the next one. So the backlog leaves as fast as the leader accepts it, not at the pace
//! of the time-outs.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Command, CommandBody, CommandResult, Deliveries, ReadyCommand};
use crate::bugs::Bug;
use crate::id::NodeId;
use crate::layer::{Context, Nanos};
use crate::machines::{Leases, Operation};
use crate::reply::{CONFLICT, Reply};

/// How long a node with a planted bug waits for the result of a transaction, in ns.
const PATIENCE_NS: Nanos = 100_000_000;

/// Requests that are open.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct OpenRequests {
    seq: u64,
    open: BTreeMap<u64, CommandBody>,
    /// The requests with waiting clients. Requests from before a crash are still executed, but need no reply.
    awaited: BTreeSet<u64>,
    leases: Leases,
    /// Requests below this number were sent since the last time-out.
    handed: u64,
    /// With a planted bug: when the node loses patience with each open request.
    deadlines: BTreeMap<u64, Nanos>,
}

/// The record of a request, or of completed requests: `{"seq":3,"m":17}`, `{"seq":4}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Request {
    seq: u64,
    /// Missing if only the number matters, which is that of the next request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    m: Option<u64>,
    /// The operation, if it is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    op: Option<Box<Operation>>,
}

impl OpenRequests {
    /// Accepts a request. The caller stores it if necessary, reports its acceptance, and sends it to the leader.
    pub(crate) fn take(&mut self, asked: CommandBody) -> Request {
        if asked.operation.as_ref().is_none_or(|operation| operation.is_of_client()) {
            self.awaited.insert(self.seq);
        }
        self.handed += u64::from(self.handed == self.seq);
        let request = Request { seq: self.seq, m: Some(asked.message), op: asked.operation };
        self.restore(request.clone());
        request
    }

    /// Restores a request from stable storage.
    pub(crate) fn restore(&mut self, request: Request) {
        match request.m {
            Some(message) => {
                self.seq = self.seq.max(request.seq + 1);
                self.open.insert(request.seq, CommandBody { message, operation: request.op });
            }
            None => self.seq = self.seq.max(request.seq),
        }
    }

    /// The open requests in order, as commands of a node in this `incarnation`.
    pub(crate) fn open(&self, sender: NodeId, incarnation: u32) -> impl DoubleEndedIterator<Item = Command> + '_ {
        self.open.iter().map(move |(seq, asked)| asked.as_command(sender, incarnation, *seq))
    }

    /// The next requests to send, as commands of a node in this `incarnation`, so that `window` requests are on their way.
    pub(crate) fn next(&mut self, sender: NodeId, incarnation: u32, window: usize) -> Vec<Command> {
        let on_their_way = self.open.range(..self.handed).take(window).count();
        let next = self.open.range(self.handed..).take(window - on_their_way);
        let next: Vec<Command> = next.map(|(seq, asked)| asked.as_command(sender, incarnation, *seq)).collect();
        self.handed = next.last().map_or(self.handed, |last| last.seq + 1);
        next
    }

    /// The same after a time-out or for a new leader, because earlier messages may be lost.
    pub(crate) fn again(&mut self, sender: NodeId, incarnation: u32, window: usize) -> Vec<Command> {
        self.handed = 0;
        self.next(sender, incarnation, window)
    }

    /// Handles the turn of a command: delivers its message, and replies to its client if there is one in this `incarnation`.
    pub(crate) fn delivered(&mut self, delivery: ReadyCommand, incarnation: u32, cx: &mut Context<'_>) {
        let ReadyCommand { command, outcome } = delivery;
        if let CommandResult::Delivered(position) = outcome {
            cx.deliver_at(position, command.message);
        }
        if (command.sender, command.incarnation) != (cx.me(), incarnation) || self.open.remove(&command.seq).is_none() {
            return;
        }
        let awaited = self.awaited.remove(&command.seq);
        match outcome {
            CommandResult::Delivered(_) => cx.done(command.message),
            CommandResult::Applied(reply) if awaited => cx.reply(command.message, reply),
            CommandResult::Applied(_) => {}
        }
    }

    /// Handles a state from a snapshot. Requests that it includes will not be delivered here, so they are answered now;
    /// otherwise they would be proposed forever and block later ones. The results of operations are not in a snapshot.
    pub(crate) fn settle(&mut self, state: &Deliveries, incarnation: u32, cx: &mut Context<'_>) {
        let open: Vec<Command> = self.open(cx.me(), incarnation).collect();
        for command in open.iter().filter(|command| state.delivered(command)) {
            self.open.remove(&command.seq);
            let awaited = self.awaited.remove(&command.seq);
            match command.operation {
                None => cx.done(command.message),
                Some(_) if awaited => cx.give_up(command.message, "its result is lost: a snapshot replaced it"),
                Some(_) => {}
            }
        }
    }

    /// Acknowledges open writes before they are done (a planted bug).
    pub(crate) fn answer_writes(&mut self, cx: &mut Context<'_>) {
        let write = |asked: &CommandBody| asked.operation.as_ref().is_some_and(|operation| operation.is_write());
        for (seq, asked) in self.open.iter().filter(|(_, asked)| write(asked)) {
            if self.awaited.remove(seq) {
                cx.done(asked.message);
            }
        }
    }

    /// The operations that this node proposes itself: the ends of leases.
    pub(crate) fn own(&mut self, state: &Deliveries, cx: &Context<'_>) -> Vec<CommandBody> {
        let over = self.leases.over(state.machines().locks(), cx).into_iter();
        over.map(|operation| CommandBody { message: 0, operation: Some(Box::new(operation)) }).collect()
    }

    /// Handles the retry timer. Returns the operations to propose now: the node's [own](Self::own), and those of a planted bug.
    pub(crate) fn due(&mut self, state: &Deliveries, cx: &mut Context<'_>) -> Vec<CommandBody> {
        let mut due = self.own(state, cx);
        if cx.bug(Bug::RunsAgain) || cx.bug(Bug::SaysFailed) {
            due.extend(self.lose_patience(cx));
        }
        due
    }

    /// Treats transactions without a result as if they had no effect (planted bugs). Returns those to run again.
    fn lose_patience(&mut self, cx: &mut Context<'_>) -> Vec<CommandBody> {
        self.deadlines.retain(|seq, _| self.open.contains_key(seq));
        let mut again = Vec::new();
        for (seq, CommandBody { message, operation }) in &self.open {
            let Some(Operation::Txn(transaction)) = operation.as_deref() else { continue };
            let deadline = *self.deadlines.entry(*seq).or_insert(cx.now + PATIENCE_NS);
            if cx.now < deadline || !transaction.has_run() || !self.awaited.remove(seq) {
                continue;
            }
            if cx.bug(Bug::SaysFailed) {
                cx.reply(*message, Reply::refused(CONFLICT, "the transaction did not commit in time"));
            } else {
                let operation = Some(Box::new(Operation::Txn(transaction.anew())));
                again.push(CommandBody { message: *message, operation });
            }
        }
        again
    }

    /// All its records for stable storage, after a compaction.
    pub(crate) fn records(&self) -> impl Iterator<Item = Request> + '_ {
        let open = self.open.iter().map(|(seq, asked)| {
            let CommandBody { message, operation } = asked.clone();
            Request { seq: *seq, m: Some(message), op: operation }
        });
        open.chain([Request { seq: self.seq, m: None, op: None }])
    }
}
