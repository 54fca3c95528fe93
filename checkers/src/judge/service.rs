//! Follows each request of a system that has to come back: for its keys, its outages and its healthy majority.

use serde_json::Value;

use super::Judge;
use crate::faults::RecoveryStep;
use crate::guarantees::Guarantees;
use crate::ledger::attempts::{Access, Attempt, Completion, Part};
use crate::ledger::nodes::{Comeback, MAX_NODES};
use crate::ledger::service::Reply;
use crate::ledger::transactions::micro_ops::MicroOps;
use crate::op::{Kind, Names, Node, Op, Process};

impl Judge {
    /// Takes the value of the first line.
    pub(super) fn first_line(&mut self, value: &Value, names: &Names) {
        self.ledger.guarantees = Guarantees::read(value).ok().flatten();
        if let Some(guarantees) = &self.ledger.guarantees {
            self.ledger.logs.declare(&guarantees.logs, names);
            if !guarantees.messaging.is_default() {
                self.expect_groups();
            }
        }
    }

    /// Takes the error of the op that comes next, if a witness may quote it.
    #[inline]
    pub(crate) fn take_error(&mut self, op: &Op, error: impl FnOnce() -> Option<String>) {
        let (Process::Client(client), Kind::Fail | Kind::Info) = (op.process, op.kind) else { return };
        if self.quotes_errors || self.follows && self.ledger.service.lacks_error(client) {
            self.error = error();
            if let Some(earlier) = self.first_ending.judge() {
                earlier.error.clone_from(&self.error);
            }
        }
    }

    /// Takes a client's op, and what its reply was worth if it is one.
    pub(super) fn follow(&mut self, op: &Op, client: u32, reply: Option<Reply>, names: &Names) {
        let (at, bound_ns, error) = (self.last, self.ledger.serves_within_ns(), self.error.take());
        let ledger = &mut self.ledger;
        if op.kind == Kind::Invoke {
            let is_own = ledger.service.has_own_requests;
            let Some(attempt) = Attempt::of(at, &op.event, names, is_own) else { return };
            let lacks_node =
                || !ledger.service.unready.is_empty() || ledger.nodes.iter().any(|(_, of)| of.down.is_some());
            ledger.outages.sent(&attempt, lacks_node);
            ledger.majorities.sent(&attempt);
            ledger.attempts.insert(client, attempt);
            return;
        }
        let Some(attempt) = ledger.attempts.remove(&client) else { return };
        let is_ok = op.kind == Kind::Ok;
        let is_answer = reply.map_or(is_ok, |reply| reply.is_answer);
        let is_success = reply.map_or(is_ok, |reply| reply.is_success);
        if let Some(reply) = reply.filter(|_| ledger.service.healed.is_none()) {
            ledger.service.refusals.record(reply, attempt.node, error.as_deref());
        }

        let error = error.filter(|_| self.quotes_errors);
        if let Some(error) = error.as_ref().filter(|_| !is_answer && attempt.node.at() < MAX_NODES) {
            ledger.nodes.get_mut(attempt.node).take_error(error);
        }
        if attempt.node.at() < MAX_NODES {
            let step = if is_ok { RecoveryStep::RequestSucceeded } else { RecoveryStep::RequestFailed };
            let state = ledger.nodes.get_mut(attempt.node);
            state.recover(step);
            if is_ok && state.comeback == Comeback::Restarted && reply.is_some_and(|reply| reply.is_write) {
                state.comeback = Comeback::Served(at.time);
            }
        }

        let completion = Completion { attempt, at, kind: op.kind, is_answer, is_success, error };
        ledger.parts.take(&completion, ledger.service.healed);
        ledger.outages.take(&completion, ledger.service.healed);
        if let Some(bound_ns) = bound_ns {
            ledger.majorities.take(&completion, &ledger.attempts, bound_ns);
        }
    }

    /// Adds the node and the keys to the invocation of a transaction. The reader's fast path leaves them out of its op.
    pub(super) fn follow_transaction(&mut self, client: u32, node: Node, ops: &MicroOps) {
        let ledger = &mut self.ledger;
        let Some(attempt) = ledger.attempts.get_mut(&client) else { return };
        let access = |is_read| if is_read { Access::Read } else { Access::Write };
        let key = |key| Part::Key(ledger.transactions.scalars.text(key));
        attempt.parts = ops.ops.iter().map(|(name, action)| (key(*name), access(action.is_read()))).collect();
        attempt.node = node;
        ledger.majorities.sent(attempt);
    }

    /// Finds the healthy majority again, after a line that may have changed it.
    pub(super) fn recount_majority(&mut self, names: &Names) {
        let Some(bound_ns) = self.ledger.serves_within_ns() else { return };
        let majority = self.ledger.healthy_majority(names.len().min(MAX_NODES));
        self.ledger.majorities.set(majority, self.last, &self.ledger.attempts, bound_ns);
    }
}
