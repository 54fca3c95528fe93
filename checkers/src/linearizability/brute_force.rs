//! The definition of linearizability, applied directly: tries every order of a few operations.
//!
//! It shares nothing with the search except the type of an operation. Every witness is confirmed by it.

use super::operation::{Action, NEVER, Object, TimedOperation};

/// The limit of steps: enough for any ten operations, and for more if few of them are open at a time.
const STEPS_MAX: u64 = 10_000_000;

/// The content of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ObjectState {
    /// The value of a register.
    Value(u32),
    /// A text.
    Text(Vec<u8>),
}

/// Whether there is an order of all completed operations, with any of the others, in which every reply is right. `None`
/// if that takes too long.
pub fn has_order(object: &Object, operations: &[TimedOperation]) -> Option<bool> {
    let mut enumeration = Enumeration { object, remaining_steps: STEPS_MAX };
    let found = enumeration.can_complete(&mut operations.to_vec(), &object.initially());
    (found || enumeration.remaining_steps > 0).then_some(found)
}

impl Object {
    /// The content before any operation.
    fn initially(&self) -> ObjectState {
        match self {
            Object::Register => ObjectState::Value(0),
            Object::Text(texts) => ObjectState::Text(texts.first().cloned().unwrap_or_default()),
        }
    }

    /// The value or text that an action refers to by this number.
    fn operand(&self, number: u32) -> ObjectState {
        match self {
            Object::Register => ObjectState::Value(number),
            Object::Text(texts) => ObjectState::Text(texts[number as usize].clone()),
        }
    }
}

/// A depth-first enumeration of the orders of some operations.
struct Enumeration<'a> {
    object: &'a Object,
    remaining_steps: u64,
}

impl Enumeration<'_> {
    /// Whether the remaining operations have an order, starting from `state`.
    fn can_complete(&mut self, remaining: &mut Vec<TimedOperation>, state: &ObjectState) -> bool {
        // The order is complete once only operations that never returned are left.
        let returning = remaining.iter().map(|operation| operation.end).filter(|end| *end != NEVER).min();
        let Some(first_end) = returning else { return true };

        self.remaining_steps = self.remaining_steps.saturating_sub(remaining.len() as u64);
        for index in 0..remaining.len() {
            // An operation can't come before one that returned before its call.
            if remaining[index].call > first_end || self.remaining_steps == 0 {
                continue;
            }

            let Some(after) = self.apply(state, remaining[index].action) else { continue };
            let operation = remaining.remove(index);
            let can_complete = self.can_complete(remaining, &after);
            remaining.insert(index, operation);
            if can_complete {
                return true;
            }
        }
        false
    }

    /// The content after an action; `None` if the action's reply is impossible in `state`.
    fn apply(&self, state: &ObjectState, action: Action) -> Option<ObjectState> {
        let operand = |number| self.object.operand(number);
        match action {
            Action::Read(value) => (*state == operand(value)).then(|| state.clone()),
            Action::Differs(value) => (*state != operand(value)).then(|| state.clone()),
            Action::Write(value) => Some(operand(value)),
            Action::Cas(from, to) => (*state == operand(from)).then(|| operand(to)),
            Action::Append(value) => match (state, operand(value)) {
                (ObjectState::Text(text), ObjectState::Text(more)) => {
                    Some(ObjectState::Text([text.as_slice(), &more].concat()))
                }
                _ => None,
            },
        }
    }
}
