//! Zab's stable storage: acceptedEpoch, currentEpoch, history, and the node's own open requests. Records are appended to a
//! file, and later ones replace earlier ones.

use serde::{Deserialize, Serialize};

use super::Zab;
use super::history::{History, Transaction};
use crate::bugs::Bug;
use crate::id::NodeId;
use crate::layer::Context;
use crate::replication::Request;

/// A record.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Record {
    /// f.p, with its leader.
    Accepted { epoch: u64, from: Option<NodeId> },
    /// f.a, the part of the history that stays, and the new transactions, in one record.
    Synchronised { epoch: u64, shared: u64, transactions: Vec<Transaction> },
    /// Appends a transaction.
    Append { transaction: Transaction },
    /// A request of the application.
    Request(Request),
    /// The whole history, with f.a.
    History { epoch: u64, history: Box<History> },
}

impl Record {
    fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("records are plain data")
    }
}

impl Zab {
    /// Restores the state from stable storage. Only the snapshot is known to be committed.
    pub(super) fn restore(&mut self, records: &[Vec<u8>], cx: &mut Context<'_>) {
        for record in records {
            match serde_json::from_slice(record) {
                Ok(record) => self.redo(record),
                Err(error) => cx.complain(format!("a stored record can't be read: {error}")),
            }
        }
        cx.indicate_restored_term(self.accepted_epoch);
        self.indicate_end(cx);
        self.resume_from_snapshot(cx);
    }

    fn redo(&mut self, record: Record) {
        match record {
            Record::Accepted { epoch, from } => (self.accepted_epoch, self.accepted_from) = (epoch, from),
            Record::Synchronised { epoch, shared, transactions } => {
                self.current_epoch = epoch;
                self.history.cut_behind(shared);
                for transaction in transactions {
                    self.history.push(transaction);
                }
            }
            Record::Append { transaction } => {
                self.history.push(transaction);
            }
            Record::Request(request) => self.requests.restore(request),
            Record::History { epoch, history } => (self.current_epoch, self.history) = (epoch, *history),
        }
    }

    /// Stores f.p.
    pub(super) fn persist_accepted(&self, cx: &mut Context<'_>) {
        if !cx.bug(Bug::ForgetsEpoch) {
            cx.store(self.accepted().encode());
        }
    }

    /// Stores the leader's history: the old part up to an index, then these transactions.
    pub(super) fn persist_synchronised(&self, shared: u64, transactions: Vec<Transaction>, cx: &mut Context<'_>) {
        cx.store(Record::Synchronised { epoch: self.current_epoch, shared, transactions }.encode());
    }

    /// Appends a transaction.
    pub(super) fn persist_append(&self, transaction: Transaction, cx: &mut Context<'_>) {
        let record = Record::Append { transaction }.encode();
        if cx.bug(Bug::HistoryUnsynced) { cx.store_lazily(record) } else { cx.store(record) }
    }

    /// Stores a request, which is accepted afterwards.
    pub(super) fn persist_request(&self, request: Request, cx: &mut Context<'_>) {
        cx.store(Record::Request(request).encode());
    }

    /// Replaces all records by the current state.
    pub(super) fn persist_anew(&self, cx: &mut Context<'_>) {
        let history = Record::History { epoch: self.current_epoch, history: Box::new(self.history.clone()) };
        let mut records = vec![history];
        records.extend((!cx.bug(Bug::ForgetsEpoch)).then(|| self.accepted()));
        records.extend(self.requests.records().map(Record::Request));
        cx.rewrite(records.iter().map(Record::encode).collect());
    }

    fn accepted(&self) -> Record {
        Record::Accepted { epoch: self.accepted_epoch, from: self.accepted_from }
    }
}
