//! Records transactions in the ledger, so that all isolation levels share one analysis.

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
        let node = self.ledger.members.current(line.node);
        let is_judged = self.count(&line.op, renamed.as_deref().unwrap_or(names));
        if let (true, Process::Client(client)) = (is_judged, line.op.process) {
            self.micro_ops(&line.op, client, node, Some(&line.micro_ops));
        }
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
        self.micro_ops(op, client, node_of(value, names), parsed.as_ref());
    }

    fn micro_ops(&mut self, op: &Op, client: u32, node: Node, ops: Option<&MicroOps>) {
        let request =
            self.track(op, RequestInfo { client, node, f: TXN, only_reads: ops.is_some_and(MicroOps::only_read) });
        self.ledger.transactions.record(&request, ops);
        if let Some(ops) = ops.filter(|_| self.tracks_service && op.kind == Kind::Invoke) {
            self.track_transaction(client, node, ops);
        }
    }
}
