//! Normal operation of viewstamped replication (section 4.1).

use super::log::Entry;
use super::message::Message;
use super::{HEARTBEAT, HEARTBEAT_NS, SUSPECT, SUSPECT_MIN_NS, SUSPECT_SPREAD_NS, Status, TIMEOUTS, Viewstamped};
use super::{primary, quorum};
use crate::bugs::Bug;
use crate::choice;
use crate::id::NodeId;
use crate::layer::{Context, To};
use crate::replication::{Command, CommandBody};

/// The most operations to resend at a time, oldest first; the others must wait for them anyway. A backup that lacks more gets
/// the log.
const REPEATED: usize = 32;

impl Viewstamped {
    /// Handles the application's request to broadcast a message or to apply an operation, which is open until it is delivered
    /// here.
    pub(super) fn ask(&mut self, asked: CommandBody, cx: &mut Context<'_>) {
        self.requests.take(asked);
        let command = self.requests.open(cx.me(), cx.identity.incarnation).next_back().expect("it is open");
        if self.status != Status::Normal {
            return;
        }
        match primary(self.view, cx) {
            primary if primary == cx.me() => self.propose(command, cx),
            primary => self.send(To::One(primary), Message::Request { command }, cx),
        }
    }

    /// 4.1, 1: sends open requests to the primary, again and again.
    pub(super) fn forward_open(&mut self, cx: &mut Context<'_>) {
        let to = To::One(primary(self.view, cx));
        let again = self.requests.again(cx.me(), cx.identity.incarnation, REPEATED);
        again.into_iter().for_each(|command| self.send(to, Message::Request { command }, cx));
    }

    /// Sends the next requests after earlier ones were delivered.
    pub(super) fn forward_next(&mut self, cx: &mut Context<'_>) {
        if self.status == Status::Normal && !self.leads(cx) {
            let to = To::One(primary(self.view, cx));
            let next = self.requests.next(cx.me(), cx.identity.incarnation, REPEATED);
            next.into_iter().for_each(|command| self.send(to, Message::Request { command }, cx));
        }
    }

    /// A new primary's own requests.
    pub(super) fn propose_open(&mut self, cx: &mut Context<'_>) {
        let open: Vec<Command> = self.requests.open(cx.me(), cx.identity.incarnation).collect();
        open.into_iter().for_each(|command| self.propose(command, cx));
    }

    /// 4.1, 2 and 3: the primary appends a request to its log and sends it to the others, unless the log already has it because
    /// the client repeated its request.
    pub(super) fn propose(&mut self, command: Command, cx: &mut Context<'_>) {
        if self.status != Status::Normal || !self.leads(cx) || self.log.holds(&command) {
            return;
        }
        let entry = Entry { view: self.view, command };
        self.append(entry.clone(), cx);
        let (op, commit) = (self.log.op(), self.commit);
        self.send(To::Others, Message::Prepare { view: self.view, op, entry, commit }, cx);
        self.advance_commit(cx);
    }

    /// Whether a primary's frame belongs to this replica's view, so that the primary is alive. If it belongs to a later view,
    /// or to one whose start was lost, this replica needs the log. (5.2)
    pub(super) fn follows(&mut self, from: NodeId, view: u64, cx: &mut Context<'_>) -> bool {
        if view > self.view || view == self.view && self.status == Status::ViewChange {
            self.ask_for_state(from, view, cx);
        }
        let follows = view == self.view && self.status == Status::Normal;
        if follows {
            self.await_primary(cx);
        }
        follows
    }

    /// 4.1, 4: a backup accepts operations only in order, and acknowledges them.
    pub(super) fn prepare(&mut self, from: NodeId, op: u64, entry: Entry, cx: &mut Context<'_>) {
        self.heard_op = self.heard_op.max(op);
        if op > self.log.op() {
            self.early.insert(op, entry);
        }
        while let Some(next) = self.early.remove(&(self.log.op() + 1)) {
            self.append(next, cx);
        }
        let op = if cx.bug(Bug::AcknowledgesGap) { op } else { self.log.op() };
        self.send(To::One(from), Message::PrepareOk { view: self.view, op }, cx);
    }

    /// 4.1, 5: records that a backup has all operations up to this one.
    pub(super) fn prepare_ok(&mut self, from: NodeId, view: u64, op: u64, cx: &mut Context<'_>) {
        if self.status != Status::Normal || view != self.view || !self.leads(cx) {
            return;
        }
        let prepared = self.prepared.entry(from).or_default();
        *prepared = (*prepared).max(op);
        self.advance_commit(cx);
    }

    /// 4.1, 5: operations on f backups and the primary are committed; the backups learn that at once.
    fn advance_commit(&mut self, cx: &mut Context<'_>) {
        let mut prepared: Vec<u64> = self.prepared.values().copied().collect();
        prepared.push(self.log.op());
        prepared.sort_unstable_by(|a, b| b.cmp(a));
        let op = prepared.get(quorum(cx) - 1).copied().unwrap_or(0).min(self.log.op());
        if op > self.commit {
            self.commit_to(op, cx);
            self.send(To::Others, Message::Commit { view: self.view, commit: self.commit }, cx);
        }
    }

    /// 4.1, 7: a backup executes the committed operations that it has.
    pub(super) fn learn_commit(&mut self, commit: u64, cx: &mut Context<'_>) {
        self.heard_op = self.heard_op.max(commit);
        self.commit_to(commit.min(self.log.op()), cx);
    }

    /// 4.1, 6: an idle primary sends its commit index, so that it is not suspected.
    pub(super) fn beat(&self, cx: &mut Context<'_>) {
        if self.status == Status::Normal && self.leads(cx) {
            self.send(To::Others, Message::Commit { view: self.view, commit: self.commit }, cx);
            cx.timer(HEARTBEAT, HEARTBEAT_NS);
        }
    }

    /// Resends operations that a backup has not acknowledged, or the log if there are many.
    pub(super) fn repeat_prepares(&self, cx: &mut Context<'_>) {
        for node in cx.others() {
            let after = self.prepared.get(&node).copied().unwrap_or(0).max(self.log.checkpoint().op);
            if after + (REPEATED as u64) < self.log.op() {
                self.get_state(node, self.view, cx);
                continue;
            }
            for (entry, op) in self.log.entries_after(after).zip(after + 1..).take(REPEATED) {
                let prepare = Message::Prepare { view: self.view, op, entry, commit: self.commit };
                self.send(To::One(node), prepare, cx);
            }
        }
    }

    /// Restarts the timer after a message from the primary or the beginning of a view change.
    pub(super) fn await_primary(&mut self, cx: &mut Context<'_>) {
        self.timeouts += 1;
        let spread = choice::number_below(cx.identity, TIMEOUTS, &[self.view, self.timeouts], SUSPECT_SPREAD_NS);
        cx.timer(SUSPECT, SUSPECT_MIN_NS + spread);
    }
}
