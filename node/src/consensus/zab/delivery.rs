//! Changes of a node's history, and the delivery of committed transactions.

use super::history::{History, Snapshot, Transaction};
use super::{INCARNATION, KEPT_MAX, KEPT_MIN, Zab};
use crate::bugs::Bug;
use crate::indication::Indication;
use crate::layer::Context;

impl Zab {
    /// Appends a transaction, on stable storage before any other node learns of it.
    pub(super) fn append(&mut self, transaction: Transaction, cx: &mut Context<'_>) {
        self.persist_append(transaction.clone(), cx);
        self.push(transaction, cx);
    }

    fn push(&mut self, transaction: Transaction, cx: &mut Context<'_>) {
        let term = transaction.zxid.epoch;
        let hash = self.history.push(transaction);
        cx.indicate(Indication::Append { index: self.history.last_index(), term, hash });
    }

    /// f.a := e' and h := I, in one record. The common part of both histories stays. (Steps f.2.1 and l.2.1.)
    pub(super) fn synchronise(&mut self, epoch: u64, history: History, cx: &mut Context<'_>) {
        self.current_epoch = epoch;
        self.early.clear();
        let Some(shared) = self.history.shared_with(&history) else { return self.replace(history, cx) };
        let shared = if cx.bug(Bug::SkipsTruncation) { self.history.last_index() } else { shared };
        if shared < self.history.last_index() {
            self.history.cut_behind(shared);
            cx.indicate(Indication::Truncate { from: shared + 1 });
        }
        let missing: Vec<Transaction> = history.transactions_after(shared).collect();
        self.persist_synchronised(shared, missing.clone(), cx);
        missing.into_iter().for_each(|transaction| self.push(transaction, cx));
    }

    /// The new history begins after the end of the old one, so its snapshot becomes the state.
    fn replace(&mut self, history: History, cx: &mut Context<'_>) {
        let stays = self.commit.min(history.snapshot().index);
        if self.history.last_index() > stays {
            cx.indicate(Indication::Truncate { from: stays + 1 });
        }
        let transactions: Vec<Transaction> = history.transactions_after(0).collect();
        self.history = history;
        let last = self.history.snapshot().index;
        self.history.cut_behind(last);
        if last > self.commit {
            self.indicate_snapshot(cx);
            self.resume_from_snapshot(cx);
            cx.indicate(Indication::Commit { index: last });
        }
        transactions.into_iter().for_each(|transaction| self.push(transaction, cx));
        self.persist_anew(cx);
    }

    /// Continues the state after the snapshot.
    pub(super) fn resume_from_snapshot(&mut self, cx: &mut Context<'_>) {
        let snapshot = self.history.snapshot();
        (self.commit, self.state) = (snapshot.index, snapshot.state.clone());
        if self.state.position() > 0 {
            cx.indicate(Indication::Installed { through: self.state.position(), hash: self.state.hash() });
        }
        self.requests.settle(&self.state, INCARNATION, cx);
    }

    /// Delivers the committed transactions up to here, in order.
    pub(super) fn commit_to(&mut self, index: u64, cx: &mut Context<'_>) {
        if index <= self.commit {
            return;
        }
        cx.indicate(Indication::Commit { index });
        while self.commit < index {
            self.commit += 1;
            self.deliver(self.commit, cx);
        }
        self.forward_next(cx);
        self.compact(cx);
    }

    fn deliver(&mut self, index: u64, cx: &mut Context<'_>) {
        let Some(transaction) = self.history.transaction(index) else { return };
        let delivered = self.state.apply(&transaction.command, cx);
        delivered.into_iter().for_each(|delivery| self.requests.delivered(delivery, INCARNATION, cx));
    }

    /// Shortens the history; nodes that are far behind get the snapshot.
    fn compact(&mut self, cx: &mut Context<'_>) {
        let first = self.history.snapshot().index;
        let kept = first.clamp(KEPT_MIN, KEPT_MAX);
        if self.commit < first + 2 * kept {
            return;
        }
        self.history.compact(self.commit - kept, cx);
        self.persist_anew(cx);
        self.indicate_snapshot(cx);
    }

    /// Reports the end of the history, because the last reports before the crash may be lost.
    pub(super) fn indicate_end(&self, cx: &mut Context<'_>) {
        let (index, term) = (self.history.last_index(), self.history.last_zxid().epoch);
        cx.indicate(match self.history.hash_at(index).filter(|_| index > 0) {
            Some(hash) => Indication::Append { index, term, hash },
            None => Indication::Truncate { from: 1 },
        });
    }

    fn indicate_snapshot(&self, cx: &mut Context<'_>) {
        let Snapshot { index, zxid, hash, .. } = *self.history.snapshot();
        cx.indicate(Indication::Snapshot { index, term: zxid.epoch, hash });
    }
}
