//! The part of a node that does not lead: it watches the active leader, forwards requests to it, and learns the decisions.

use super::MultiPaxos;
use super::message::{Message, Proposal, Record, Slot};
use super::{
    BATCH, INCARNATION, PASSED_ON, RETRY, RETRY_NS, RETRY_PURPOSE, SNAPSHOT_EVERY, SUSPECT, SUSPECT_NS, SUSPECT_PURPOSE,
};
use crate::bugs::Bug;
use crate::choice;
use crate::consensus::ballot::Ballot;
use crate::id::NodeId;
use crate::indication::Indication;
use crate::layer::{Context, To};
use crate::replication::{Command, CommandBody};

impl MultiPaxos {
    /// Handles a leader's heartbeat, with the first slot that it has not performed.
    pub(super) fn alive(&mut self, from: NodeId, ballot: Ballot, slot: Slot, cx: &mut Context<'_>) {
        if Some(ballot) < self.acceptor.ballot_num().max(self.followed) {
            return;
        }
        self.preempted(ballot, cx);
        self.watch(cx);
        if self.followed != Some(ballot) {
            self.followed = Some(ballot);
            cx.indicate(Indication::Follows { term: ballot.term(), leader: ballot.node });
            self.pass_on_open(cx);
        }
        if slot > self.replica.slot_out {
            self.send(from, Message::CatchUp { slot: self.replica.slot_out }, cx);
        }
    }

    /// Handles the application's request to broadcast a message or to apply an operation.
    pub(super) fn take(&mut self, asked: CommandBody, cx: &mut Context<'_>) {
        let request = self.replica.requests.take(asked.clone());
        cx.store(Record::Asked { request }.bytes());
        asked.taken(cx);
        let newest = self.replica.requests.open(cx.me(), INCARNATION).next_back();
        self.pass_on(newest.into_iter().collect(), cx);
    }

    /// Forwards open requests to the active leader again.
    pub(super) fn pass_on_open(&mut self, cx: &mut Context<'_>) {
        let open = self.replica.requests.again(cx.me(), INCARNATION, PASSED_ON);
        if let Some(first) = open.first().filter(|_| cx.bug(Bug::RetryRenumbered)) {
            self.replica.requests.take(CommandBody { message: first.message, operation: first.operation.clone() });
        }
        self.pass_on(open, cx);
    }

    /// Forwards commands to the active leader, if known.
    pub(super) fn pass_on(&mut self, commands: Vec<Command>, cx: &mut Context<'_>) {
        let known = self.followed.filter(|ballot| Some(*ballot) >= self.acceptor.ballot_num());
        if let Some(ballot) = known.filter(|_| !commands.is_empty()) {
            self.send(ballot.node, Message::Request { commands }, cx);
        }
    }

    /// Handles decisions from a slot on.
    pub(super) fn decide(&mut self, slot: Slot, commands: Vec<Proposal>, cx: &mut Context<'_>) {
        for (slot, command) in (slot..).zip(commands) {
            self.replica.decide(slot, command, cx);
        }
        // The active leader itself proposes open requests at its own pace.
        if self.followed.is_some_and(|ballot| ballot.node != cx.me()) {
            let next = self.replica.requests.next(cx.me(), INCARNATION, PASSED_ON);
            self.pass_on(next, cx);
        }
        if self.replica.slot_out >= self.acceptor.collected() + SNAPSHOT_EVERY {
            self.write_snapshot(cx);
        }
    }

    /// Sends missed decisions to another replica, or a snapshot if they are gone.
    pub(super) fn help(&mut self, from: NodeId, slot: Slot, cx: &mut Context<'_>) {
        if slot >= self.replica.slot_out {
            return;
        }
        let answer = match self.replica.decisions_from(slot, BATCH) {
            Some(commands) => Message::Decisions { slot, commands },
            None => Message::Snapshot { slot: self.replica.slot_out, deliveries: self.replica.deliveries.clone() },
        };
        self.send(from, answer, cx);
    }

    /// Handles requested decisions, and requests the next ones as long as the batches are full.
    pub(super) fn caught_up(&mut self, from: NodeId, slot: Slot, commands: Vec<Proposal>, cx: &mut Context<'_>) {
        let before = self.replica.slot_out;
        let full = commands.len() == BATCH;
        self.decide(slot, commands, cx);
        if self.replica.slot_out > before && full {
            self.send(from, Message::CatchUp { slot: self.replica.slot_out }, cx);
        }
    }

    /// Writes a snapshot, which replaces all records of its slots.
    pub(super) fn write_snapshot(&mut self, cx: &mut Context<'_>) {
        let slot = self.replica.slot_out;
        self.acceptor.collect(slot);
        let snapshot = Record::Snapshot { slot, deliveries: self.replica.deliveries.clone() };
        let requests = self.replica.requests.records().map(|request| Record::Asked { request });
        let records = [snapshot].into_iter().chain(self.acceptor.records()).chain(requests);
        cx.rewrite(records.map(|record| record.bytes()).collect());
    }

    /// Restarts the timer after which the leader is suspected.
    pub(super) fn watch(&mut self, cx: &mut Context<'_>) {
        self.silences += 1;
        let more = choice::number_below(cx.identity, SUSPECT_PURPOSE, &[self.silences], SUSPECT_NS);
        cx.timer(SUSPECT, SUSPECT_NS + more);
    }

    pub(super) fn retry_later(&mut self, cx: &mut Context<'_>) {
        self.retries += 1;
        let more = choice::number_below(cx.identity, RETRY_PURPOSE, &[self.retries], RETRY_NS);
        cx.timer(RETRY, RETRY_NS + more);
    }

    /// Sends to all nodes, including this one.
    pub(super) fn send_all(&mut self, message: Message, cx: &mut Context<'_>) {
        cx.send(To::Others, message.packet());
        self.handle(cx.me(), message, cx);
    }

    pub(super) fn send(&mut self, to: NodeId, message: Message, cx: &mut Context<'_>) {
        if to == cx.me() {
            self.handle(to, message, cx);
        } else {
            cx.send(To::One(to), message.packet());
        }
    }
}
