//! Passes the ops of transactions to `ledger.transactions`, so that all isolation levels share one analysis.
//!
//! The reader parses the usual form of such a line itself, for speed. Any other form arrives as JSON.

use serde_json::Value;

use super::Judge;
use super::requests::{RequestInfo, node_of};
use crate::ledger::transactions::micro_ops::{MicroOps, TXN};
use crate::op::{Kind, Names, Node, Op, Process};
use crate::reader::TransactionLine;

impl Judge {
    /// Like [`Judge::op`], for a transaction that the reader's fast path has read.
    pub(crate) fn transaction_line(&mut self, line: &TransactionLine, names: &Names) {
        let renamed = self.ledger.members.renamed();

        // A node that has joined under the name of an earlier one has a new identity.
        let node = self.ledger.members.current(line.node);
        let needs_handling = self.observe_op(&line.op, renamed.as_deref().unwrap_or(names));
        if needs_handling && let Process::Client(client) = line.op.process {
            self.record_transaction(&line.op, client, node, Some(&line.micro_ops));
        }

        // If faulty nodes return later, a second judge checks the history up to that point, and needs the line too.
        if let Some(earlier) = self.before_return.judge() {
            earlier.transaction_line(line, names);
        }
    }

    /// Parses and records a client's op with the `f` of a transaction.
    pub(super) fn transaction(&mut self, op: &Op, client: u32, value: &Value, names: &Names) {
        let history = &mut self.ledger.transactions;
        // Jepsen has the micro-operations as the whole value.
        let txn = if value.is_object() { &value[TXN] } else { value };
        let parsed = (!txn.is_null()).then(|| MicroOps::parse(txn, &mut history.scalars));
        let parsed = parsed.and_then(|parsed| parsed.map_err(|why| history.reject(self.last, &why)).ok());
        self.record_transaction(op, client, node_of(value, names), parsed.as_ref());
    }

    /// Records the invocation or completion of a transaction. `ops` is `None` if the line has none, or malformed ones.
    fn record_transaction(&mut self, op: &Op, client: u32, node: Node, ops: Option<&MicroOps>) {
        let request = self
            .track_request(op, RequestInfo { client, node, f: TXN, only_reads: ops.is_some_and(MicroOps::only_read) });
        self.ledger.transactions.record(&request, ops);
        if let Some(ops) = ops.filter(|_| self.tracks_service && op.kind == Kind::Invoke) {
            self.track_transaction(client, node, ops);
        }
    }
}
