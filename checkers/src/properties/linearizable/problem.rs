//! Prepares a register for the search: numbers its values without gaps, and drops operations without information.

use std::collections::HashMap;
use std::hash::BuildHasherDefault;

use serde_json::Value;

use crate::ledger::registers::{Access, RegisterHistory, RegisterLedger, RegisterRequest};
use crate::linearizability::hashing::Mixer;
use crate::linearizability::operation::{Action, NEVER, Object, TimedOperation};
use crate::op::NULL;

/// The operations on one register, ready to be judged.
pub(super) struct Problem<'a> {
    /// The register's requests.
    pub register: &'a RegisterHistory,
    /// All registers, which map numbers to values.
    pub registers: &'a RegisterLedger,
    /// The object: a text if there are appends, otherwise a register.
    pub object: Object,
    /// The operations, in the order of their calls.
    pub operations: Vec<TimedOperation>,
    /// By the number that `operations` use for a value: the ledger's number for it. Number 0 is the initial value.
    pub values: Vec<u64>,
}

impl<'a> Problem<'a> {
    /// The problem for this register.
    pub(super) fn of(register: &'a RegisterHistory, registers: &'a RegisterLedger) -> Problem<'a> {
        // Number the values in the order of their appearance, beginning with the initial one.
        let mut values = vec![registers.initially.unwrap_or(NULL)];
        let mut numbers: HashMap<u64, u32, BuildHasherDefault<Mixer>> = HashMap::default();
        numbers.insert(values[0], 0);
        let mut number = |value: u64| {
            *numbers.entry(value).or_insert_with(|| {
                values.push(value);
                values.len() as u32 - 1
            })
        };

        let mut operations = Vec::with_capacity(register.requests.len());
        for request in &register.requests {
            let action = match request.access {
                Access::Read(value) if request.end != NEVER => Action::Read(number(value)),
                Access::Differs(value) => Action::Differs(number(value)),
                Access::Write(value) => Action::Write(number(value)),
                Access::Cas(from, to) => Action::Cas(number(from), number(to)),
                Access::Append(value) => Action::Append(number(value)),
                Access::Read(_) | Access::Refused(_) | Access::Nothing => continue,
            };
            operations.push(TimedOperation { action, call: request.call, end: request.end });
        }

        let is_text = operations.iter().any(|operation| matches!(operation.action, Action::Append(_)));
        let object = if is_text { Object::Text(texts(&values, registers)) } else { Object::Register };
        Problem { register, registers, object, operations, values }
    }

    /// The request of an operation.
    pub(super) fn request(&self, operation: &TimedOperation) -> &'a RegisterRequest {
        self.register.request(operation.call).expect("every operation was a request")
    }
}

/// The texts that are written and read. Null is the empty text.
fn texts(values: &[u64], registers: &RegisterLedger) -> Vec<Vec<u8>> {
    let text = |value: &u64| match registers.value(*value) {
        Value::String(text) => text.into_bytes(),
        Value::Null => Vec::new(),
        other => other.to_string().into_bytes(),
    };
    values.iter().map(text).collect()
}
