//! Zab's phase 3, broadcast: a two-phase commit of one transaction after the other.

use super::history::{Transaction, Zxid};
use super::message::Message;
use super::{INCARNATION, Phase, Zab, quorum};
use crate::id::NodeId;
use crate::layer::{Context, To};
use crate::replication::{Command, CommandBody};

/// The most transactions to resend at a time, oldest first; the others must wait for them anyway. A follower that lacks more
/// gets the history.
const REPEATED: usize = 32;

impl Zab {
    /// Accepts the application's request to broadcast a message or to apply an operation, with or without a leader.
    pub(super) fn take(&mut self, asked: CommandBody, cx: &mut Context<'_>) {
        let request = self.requests.take(asked.clone());
        self.persist_request(request, cx);
        asked.taken(cx);
        let command = self.requests.open(cx.me(), INCARNATION).next_back().expect("it is open");
        match self.leader {
            Some(leader) if leader == cx.me() => self.propose(command, cx),
            Some(leader) => cx.send(To::One(leader), Message::Request { command }.packet()),
            None => {}
        }
    }

    /// Open requests go to the leader again.
    pub(super) fn forward_open(&mut self, leader: NodeId, cx: &mut Context<'_>) {
        let again = self.requests.again(cx.me(), INCARNATION, REPEATED);
        again.into_iter().for_each(|command| cx.send(To::One(leader), Message::Request { command }.packet()));
    }

    /// Sends the next requests after earlier ones were delivered.
    pub(super) fn forward_next(&mut self, cx: &mut Context<'_>) {
        let Some(leader) = self.leader.filter(|leader| *leader != cx.me()) else { return };
        let next = self.requests.next(cx.me(), INCARNATION, REPEATED);
        next.into_iter().for_each(|command| cx.send(To::One(leader), Message::Request { command }.packet()));
    }

    /// Step l.3.1: gives an operation the next zxid and proposes it to all synchronised followers, unless the history already
    /// has it because the client repeated its request.
    pub(super) fn propose(&mut self, command: Command, cx: &mut Context<'_>) {
        let leads = self.leader == Some(cx.me()) && self.phase == Phase::Broadcast;
        if !leads || self.history.holds(&command) {
            return;
        }
        let epoch = self.leading.epoch;
        let counter = self.history.zxid_in(epoch).counter + 1;
        let transaction = Transaction { zxid: Zxid { epoch, counter }, command };
        self.append(transaction.clone(), cx);
        for node in cx.others().filter(|node| self.leading.acked.contains_key(node)) {
            cx.send(To::One(node), Message::Propose { epoch, transaction: transaction.clone() }.packet());
        }
        self.leading.acked.insert(cx.me(), self.history.last_index());
        self.advance_commit(cx);
    }

    /// Step f.3.1: a follower accepts transactions in order, and acknowledges them once they are on stable storage.
    pub(super) fn accept(&mut self, leader: NodeId, epoch: u64, transaction: Transaction, cx: &mut Context<'_>) {
        if transaction.zxid > self.history.zxid_in(epoch) {
            self.early.insert(transaction.zxid.counter, transaction);
        }
        while let Some(next) = self.early.remove(&(self.history.zxid_in(epoch).counter + 1)) {
            self.append(next, cx);
        }
        cx.send(To::One(leader), Message::Ack { epoch, zxid: self.history.zxid_in(epoch) }.packet());
    }

    /// Step l.3.2: records that a follower has all transactions up to this one.
    pub(super) fn ack(&mut self, from: NodeId, zxid: Zxid, cx: &mut Context<'_>) {
        if self.leading.acked.contains_key(&from) {
            self.note_acked(from, zxid);
            self.advance_commit(cx);
        }
    }

    /// Records that a follower's history matches up to this zxid.
    pub(super) fn note_acked(&mut self, from: NodeId, zxid: Zxid) {
        let index = self.leading.initial + zxid.counter;
        let acked = self.leading.acked.entry(from).or_default();
        *acked = (*acked).max(index);
    }

    /// Step l.3.2: transactions on a quorum are committed; the followers learn that at once.
    pub(super) fn advance_commit(&mut self, cx: &mut Context<'_>) {
        let mut acked: Vec<u64> = self.leading.acked.values().copied().collect();
        acked.sort_unstable_by(|a, b| b.cmp(a));
        let index = acked.get(quorum(cx) - 1).copied().unwrap_or(0);
        if self.phase != Phase::Broadcast || index <= self.commit {
            return;
        }
        self.commit_to(index, cx);
        let commit = Message::Commit { epoch: self.leading.epoch, zxid: self.committed_zxid() };
        for node in cx.others().filter(|node| self.leading.acked.contains_key(node)) {
            cx.send(To::One(node), commit.packet());
        }
    }

    /// The last committed zxid in the leader's epoch; counter 0 stands for its initial history.
    pub(super) fn committed_zxid(&self) -> Zxid {
        // Until the epoch is established, all commits belong to earlier ones. A heartbeat from then may arrive much later.
        let counter = if self.phase == Phase::Broadcast { self.commit.saturating_sub(self.leading.initial) } else { 0 };
        Zxid { epoch: self.leading.epoch, counter }
    }

    /// Step f.3.2: a follower delivers the committed transactions that it has.
    pub(super) fn learn_commit(&mut self, zxid: Zxid, cx: &mut Context<'_>) {
        if self.phase == Phase::Broadcast {
            let last = self.history.zxid_in(self.current_epoch);
            let initial = self.history.last_index() - last.counter;
            self.commit_to(initial + zxid.counter.min(last.counter), cx);
        }
    }

    /// Handles a heartbeat. The follower repeats its last acknowledgement, which may have been lost.
    pub(super) fn pinged(&mut self, leader: NodeId, epoch: u64, zxid: Zxid, cx: &mut Context<'_>) {
        self.learn_commit(zxid, cx);
        let message = match self.phase {
            Phase::Broadcast => Message::Ack { epoch, zxid: self.history.zxid_in(epoch) },
            _ => return,
        };
        cx.send(To::One(leader), message.packet());
    }

    /// Proposes unacknowledged transactions again, or sends the history if they were removed or are many.
    pub(super) fn repeat_proposals(&self, cx: &mut Context<'_>) {
        let epoch = self.leading.epoch;
        for node in cx.others() {
            let Some(acked) = self.leading.acked.get(&node) else { continue };
            if *acked < self.history.snapshot().index || *acked + (REPEATED as u64) < self.history.last_index() {
                self.send_history(node, cx);
                continue;
            }
            for transaction in self.history.transactions_after(*acked).take(REPEATED) {
                cx.send(To::One(node), Message::Propose { epoch, transaction }.packet());
            }
        }
    }
}
