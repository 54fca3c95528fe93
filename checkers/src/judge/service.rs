//! Follows each client request of a system that must serve again after the *heal*, when the run lifts its faults.
//!
//! This is part of the `Judge`, the pass over a history. It pairs each invocation (an `Attempt`) with its completion,
//! and feeds three records of the *ledger*, the checkers' shared state: `parts` (whether each key, lock or log is
//! served again), `outages` (when no node answered) and `majorities` (when a healthy majority did not). An *answer* is
//! a success, or a refusal because of the data, such as a failed compare-and-set.
//!
//! For each client op, `take_error` is called first, and then `follow`. `self.last` is the current line. `self.follows`
//! is set if the system must serve again, and `self.quotes_errors` from the heal or the first disk fault on. A *real
//! system* is a user's, as opposed to one of temblor's bundled algorithms.

use serde_json::Value;

use super::Judge;
use crate::faults::RecoveryStep;
use crate::guarantees::Guarantees;
use crate::ledger::attempts::{Access, Attempt, Completion, Part};
use crate::ledger::logs::watch::Watch;
use crate::ledger::nodes::{Comeback, MAX_NODES};
use crate::ledger::service::Reply;
use crate::ledger::transactions::micro_ops::MicroOps;
use crate::op::{Kind, Names, Node, Op, Process};

impl Judge {
    /// Reads what a real system guarantees, and its log patterns, from the history's header.
    pub(super) fn first_line(&mut self, value: &Value, names: &Names) {
        self.ledger.guarantees = Guarantees::read(value).ok().flatten();
        if let Some(guarantees) = self.ledger.guarantees.clone() {
            self.ledger.logs.declare(&guarantees.logs, names);
            self.ledger.declare(&guarantees.messaging, names);
            let settle_us = self.header.as_ref().and_then(|header| header.settle_us);
            self.ledger.logs.watch = settle_us.filter(|_| guarantees.watches_logs).map(Watch::new);

            // With sessions or rules for redelivery, messages are checked group by group at the end.
            if !guarantees.messaging.is_default() {
                self.expect_groups();
            }
        }
    }

    /// Stores the error text of the next op, if the verdict may quote it. `error` is lazy, since it parses the line
    /// again.
    #[inline]
    pub(crate) fn take_error(&mut self, op: &Op, error: impl FnOnce() -> Option<String>) {
        let (Process::Client(client), Kind::Fail | Kind::Info) = (op.process, op.kind) else { return };
        // Before errors are quoted, keep one example for each kind of request.
        if self.quotes_errors || self.follows && self.ledger.service.lacks_error(client) {
            self.error = error();

            // If faulty nodes return later, a second judge checks the history up to that point, and needs it too.
            if let Some(earlier) = self.first_ending.judge() {
                earlier.error.clone_from(&self.error);
            }
        }
    }

    /// Records a client's op. `reply` classifies a completion, if `ledger.service` tracks that kind of request.
    pub(super) fn follow(&mut self, op: &Op, client: u32, reply: Option<Reply>, names: &Names) {
        let error = self.error.take();
        if op.kind == Kind::Invoke {
            self.follow_invocation(op, client, names);
        } else {
            self.follow_completion(op, client, reply, error);
        }
    }

    fn follow_invocation(&mut self, op: &Op, client: u32, names: &Names) {
        let ledger = &mut self.ledger;
        let is_user_defined = ledger.service.has_own_requests;
        // Ops that are no requests are skipped. The name of a user-defined request says nothing about what it accesses.
        let Some(attempt) = Attempt::of(self.last, &op.event, names, is_user_defined) else { return };

        // A request may begin an outage, which notes whether some node was starting or down at that moment.
        let is_any_node_away =
            || !ledger.service.unready.is_empty() || ledger.nodes.iter().any(|(_, state)| state.down.is_some());
        ledger.outages.sent(&attempt, is_any_node_away);
        ledger.majorities.sent(&attempt);
        ledger.attempts.insert(client, attempt);
    }

    fn follow_completion(&mut self, op: &Op, client: u32, reply: Option<Reply>, error: Option<String>) {
        let at = self.last;
        let ledger = &mut self.ledger;
        let Some(attempt) = ledger.attempts.remove(&client) else { return };
        let is_ok = op.kind == Kind::Ok;
        let is_answer = reply.map_or(is_ok, |reply| reply.is_answer);
        let is_success = reply.map_or(is_ok, |reply| reply.is_success);

        // Refusals before the heal explain a run that tested too little.
        if let Some(reply) = reply
            && ledger.service.healed.is_none()
        {
            ledger.service.refusals.record(reply, attempt.node, error.as_deref());
        }

        let error = if self.quotes_errors { error } else { None };
        // The ledger keeps a state only for the first `MAX_NODES` nodes.
        if attempt.node.at() < MAX_NODES {
            let state = ledger.nodes.get_mut(attempt.node);
            if !is_answer && let Some(error) = &error {
                state.record_error(error);
            }

            // A success may complete the node's recovery from a disk fault.
            state.recover(if is_ok { RecoveryStep::RequestSucceeded } else { RecoveryStep::RequestFailed });
            // A node that crashed by itself and was restarted counts as back once it acknowledges a write.
            if is_ok && state.comeback == Comeback::Restarted && reply.is_some_and(|reply| reply.is_write) {
                state.comeback = Comeback::Served(at.time);
            }
        }

        let completion = Completion { attempt, at, kind: op.kind, is_answer, is_success, error };
        // `take` records the completion. `healed` says when the heal happened, if it has.
        ledger.parts.take(&completion, ledger.service.healed);
        ledger.outages.take(&completion, ledger.service.healed);
        // The bound exists only if the system promises how soon a healthy majority replies.
        if let Some(bound_ns) = ledger.serves_within_ns() {
            ledger.majorities.completed(&completion, &ledger.attempts, bound_ns);
        }
    }

    /// Adds the node and the keys to the invocation of a transaction. The reader's fast path leaves them out of its op.
    pub(super) fn follow_transaction(&mut self, client: u32, node: Node, ops: &MicroOps) {
        let ledger = &mut self.ledger;
        let Some(attempt) = ledger.attempts.get_mut(&client) else { return };
        let access = |is_read| if is_read { Access::Read } else { Access::Write };
        // The keys of micro-ops are interned, and `scalars` gives back their texts.
        let key = |key| Part::Key(ledger.transactions.scalars.text(key));
        attempt.parts = ops.ops.iter().map(|(name, action)| (key(*name), access(action.is_read()))).collect();
        attempt.node = node;
        // Only requests to the majority's nodes count there, so report this one again now that its node is known.
        ledger.majorities.sent(attempt);
    }

    /// Finds the healthy majority again, after a line that may have changed it.
    pub(super) fn recount_majority(&mut self, names: &Names) {
        let Some(bound_ns) = self.ledger.serves_within_ns() else { return };
        let majority = self.ledger.healthy_majority(names.len().min(MAX_NODES));
        self.ledger.majorities.set(majority, self.last, &self.ledger.attempts, bound_ns);
    }
}
