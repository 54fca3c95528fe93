//! Passes clients' reads, writes and compare-and-sets to `ledger.registers`, for the checker of linearizability.
//!
//! The reader parses small numbers into an [`Event`] of their own. All other keys and values arrive as JSON, and are
//! interned here, so that the checker only sees numbers.

use serde_json::Value;

use super::Judge;
use crate::ledger::faults::Moment;
use crate::ledger::registers::Access;
use crate::op::{Event, Kind, Names, Node, Op, Other};

impl Judge {
    /// Records a client's op, if it is on a register that holds numbers. Returns whether it is.
    pub(super) fn numeric_register_request(&mut self, op: &Op, client: u32) -> bool {
        let (node, key, access) = match op.event {
            Event::Read { node, key, value } => (node, key, Access::Read(value)),
            Event::Write { node, key, value } => (node, key, Access::Write(value)),
            Event::Cas { node, key, from, to } => (node, key, Access::Cas(from, to)),
            Event::Unavailable { node } => (node, 0, Access::Nothing),
            _ => return false,
        };
        self.record_access(op, client, node, u64::from(key), access);
        true
    }

    /// Records a client's op, if it is on a register that holds other values. Returns whether it is.
    pub(super) fn json_register_request(&mut self, op: &Op, client: u32, other: &Other, names: &Names) -> bool {
        let Some(key) = other.value.get("key") else { return false };
        let node = other.value.get("node").and_then(Value::as_str).and_then(|name| names.find(name));
        let Some(node) = node else { return false };

        let registers = &mut self.ledger.registers;
        let number = |name: &str| Some(registers.number(other.value.get(name)?));
        let Some(access) = Access::of(&other.f, number) else { return false };
        let key = registers.number(key);
        self.record_access(op, client, node, key, access);
        true
    }

    /// Records the invocation or the completion of a request, and times the recovery from faults by it.
    fn record_access(&mut self, op: &Op, client: u32, node: Node, key: u64, access: Access) {
        self.count_request(op.kind);
        let at = Moment::of(op);
        // `ledger.recovery` identifies a request by a number. These have none, so the line of the invocation serves.
        if op.kind == Kind::Invoke {
            self.ledger.recovery.asked(op.index, op.time);
            return self.ledger.registers.asked(at, client, node, key, access);
        }
        let invocation = self.ledger.registers.ended(at, client, op.kind, access);
        if let Some(asked) = invocation.filter(|_| op.kind == Kind::Ok) {
            self.ledger.recovery.acknowledged(asked.index, op.time);
        }
    }
}
