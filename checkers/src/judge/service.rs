//! Tracks each client request of a system that must serve again after the heal.
//!
//! Each invocation is paired with its completion, and feeds three records of the ledger: `parts` (whether each key,
//! lock or log is served again), `outages` (when no node answered) and `majorities` (when a healthy majority did not).
//! [`Reply`] says what counts as an answer.
//!
//! For each client op, the judge calls `store_error` first, and then `track_service`.

use super::Judge;
use crate::faults::RecoveryStep;
use crate::ledger::attempts::{Access, Completion, DataItem, OpenRequest};
use crate::ledger::logs::monitor::LogMonitor;
use crate::ledger::nodes::{CrashRecovery, MAX_NODES};
use crate::ledger::reply::Reply;
use crate::ledger::transactions::micro_ops::MicroOps;
use crate::op::{Kind, Names, Node, Op, Process};

impl Judge {
    /// Prepares the ledger for what the header says a real system guarantees, and for its log patterns.
    pub(super) fn apply_guarantees(&mut self, names: &Names) {
        self.ledger.guarantees = self.header.as_ref().and_then(|header| header.guarantees.clone());
        if let Some(guarantees) = self.ledger.guarantees.clone() {
            self.ledger.logs.declare(&guarantees.logs, names);
            self.ledger.declare(&guarantees.messaging, names);
            let settle_us = self.header.as_ref().and_then(|header| header.settle_us);
            self.ledger.logs.monitor = settle_us.filter(|_| guarantees.watches_logs).map(LogMonitor::new);

            // With sessions or rules for redelivery, messages are checked group by group at the end.
            if !guarantees.messaging.is_default() {
                self.expect_groups();
            }
        }
    }

    /// Stores the error text of the next op, if the verdict may quote it. `error` is lazy, since it parses the line
    /// again.
    #[inline]
    pub(crate) fn store_error(&mut self, op: &Op, error: impl FnOnce() -> Option<String>) {
        let (Process::Client(client), Kind::Fail | Kind::Info) = (op.process, op.kind) else { return };
        // Before errors are quoted, keep one example for each kind of request.
        if self.keeps_errors || self.tracks_service && self.ledger.service.lacks_error(client) {
            self.next_error = error();

            // If faulty nodes return later, a second judge checks the history up to that point, and needs it too.
            if let Some(earlier) = self.before_return.judge() {
                earlier.next_error.clone_from(&self.next_error);
            }
        }
    }

    /// Records a client's op. `reply` classifies a completion, if `ledger.service` tracks that kind of request.
    pub(super) fn track_service(&mut self, op: &Op, client: u32, reply: Option<Reply>, names: &Names) {
        let error = self.next_error.take();
        if op.kind == Kind::Invoke {
            self.track_invocation(op, client, names);
        } else {
            self.track_completion(op, client, reply, error);
        }
    }

    fn track_invocation(&mut self, op: &Op, client: u32, names: &Names) {
        let ledger = &mut self.ledger;
        let is_user_defined = ledger.service.has_custom_requests;
        // Ops that are no requests are skipped. The name of a user-defined request says nothing about what it accesses.
        let Some(request) = OpenRequest::of(self.last, &op.event, names, is_user_defined) else { return };

        // A request may begin an outage, which notes whether some node was starting or down at that moment.
        let is_any_node_away =
            || !ledger.service.unready.is_empty() || ledger.nodes.iter().any(|(_, state)| state.down.is_some());
        ledger.outages.sent(&request, is_any_node_away);
        ledger.majorities.sent(&request);
        ledger.open_requests.insert(client, request);
    }

    fn track_completion(&mut self, op: &Op, client: u32, reply: Option<Reply>, error: Option<String>) {
        let at = self.last;
        let ledger = &mut self.ledger;
        let Some(request) = ledger.open_requests.remove(&client) else { return };
        let is_ok = op.kind == Kind::Ok;
        let is_answer = reply.map_or(is_ok, |reply| reply.is_answer);
        let is_success = reply.map_or(is_ok, |reply| reply.is_success);

        // Refusals before the heal explain a run that tested too little.
        if let Some(reply) = reply
            && ledger.service.healed.is_none()
        {
            ledger.service.refusals.record(reply, request.node, error.as_deref());
        }

        let error = if self.keeps_errors { error } else { None };
        // The ledger keeps a state only for the first `MAX_NODES` nodes.
        if request.node.at() < MAX_NODES {
            let state = ledger.nodes.get_mut(request.node);
            if !is_answer && let Some(error) = &error {
                state.record_error(error);
            }

            // A success may complete the node's recovery from a disk fault.
            state.recover(if is_ok { RecoveryStep::RequestSucceeded } else { RecoveryStep::RequestFailed });
            // A node that crashed by itself and was restarted counts as back once it acknowledges a write.
            if is_ok && state.crash_recovery == CrashRecovery::Restarted && reply.is_some_and(|reply| reply.is_write) {
                state.crash_recovery = CrashRecovery::Served(at.time);
            }
        }

        let completion = Completion { request, at, kind: op.kind, is_answer, is_success, error };
        ledger.parts.completed(&completion, ledger.service.healed);
        ledger.outages.completed(&completion, ledger.service.healed);
        // The bound exists only if the system promises how soon a healthy majority replies.
        if let Some(bound_ns) = ledger.serves_within_ns() {
            ledger.majorities.completed(&completion, &ledger.open_requests, bound_ns);
        }
    }

    /// Adds the node and the keys to the invocation of a transaction. The reader's fast path leaves them out of its op.
    pub(super) fn track_transaction(&mut self, client: u32, node: Node, ops: &MicroOps) {
        let ledger = &mut self.ledger;
        let Some(request) = ledger.open_requests.get_mut(&client) else { return };
        let access = |is_read| if is_read { Access::Read } else { Access::Write };
        // The keys of micro-ops are interned, and `scalars` gives back their texts.
        let key = |key| DataItem::Key(ledger.transactions.scalars.text(key));
        request.parts = ops.ops.iter().map(|(name, action)| (key(*name), access(action.is_read()))).collect();
        request.node = node;
        // Only requests to the majority's nodes count there, so report this one again now that its node is known.
        ledger.majorities.sent(request);
    }

    /// Finds the healthy majority again, after a line that may have changed it.
    pub(super) fn recount_majority(&mut self, names: &Names) {
        let Some(bound_ns) = self.ledger.serves_within_ns() else { return };
        let majority = self.ledger.healthy_majority(names.len().min(MAX_NODES));
        self.ledger.majorities.set(majority, self.last, &self.ledger.open_requests, bound_ns);
    }
}
