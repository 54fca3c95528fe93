//! The definition of linearizability, applied directly: tries every order of a few operations.
//!
//! It shares nothing with the search except the type of an operation. Every witness is confirmed by it.

use super::operation::{Action, NEVER, Object, TimedOperation};

/// The limit of steps: enough for any ten operations, and for more if few of them are open at a time.
const STEPS: u64 = 10_000_000;

/// The content of an object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ObjectState {
    /// The value of a register.
    Value(u32),
    /// A text.
    Text(Vec<u8>),
}

/// Whether there is an order of all completed operations, with any of the others, in which every reply is right. `None` if that
/// takes too long.
pub fn has_order(object: &Object, operations: &[TimedOperation]) -> Option<bool> {
    let mut trial = Trial { object, asked: None, found: Vec::new(), steps: STEPS };
    let found = trial.goes_on(&mut operations.to_vec(), &object.initially(), None);
    (found || trial.steps > 0).then_some(found)
}

/// All possible contents of the object at the moment an operation took effect, given all orders of the others. `None` if that
/// takes too long.
pub fn possible(object: &Object, operations: &[TimedOperation], call: u32) -> Option<Vec<ObjectState>> {
    let mut trial = Trial { object, asked: Some(call), found: Vec::new(), steps: STEPS };
    trial.goes_on(&mut operations.to_vec(), &object.initially(), None);
    trial.found.sort();
    (trial.steps > 0).then_some(trial.found)
}

impl Object {
    fn initially(&self) -> ObjectState {
        match self {
            Object::Register => ObjectState::Value(0),
            Object::Text(texts) => ObjectState::Text(texts.first().cloned().unwrap_or_default()),
        }
    }

    fn operand(&self, number: u32) -> ObjectState {
        match self {
            Object::Register => ObjectState::Value(number),
            Object::Text(texts) => ObjectState::Text(texts[number as usize].clone()),
        }
    }
}

struct Trial<'a> {
    object: &'a Object,
    /// The call of the operation whose possible contents we want.
    asked: Option<u32>,
    /// The contents in the orders found so far.
    found: Vec<ObjectState>,
    steps: u64,
}

impl Trial<'_> {
    /// Whether the remaining operations have an order from here on. If we want the possible contents, this tries all orders.
    fn goes_on(&mut self, left: &mut Vec<TimedOperation>, held: &ObjectState, answer: Option<&ObjectState>) -> bool {
        let returning = left.iter().map(|operation| operation.end).filter(|end| *end != NEVER).min();
        let Some(first_end) = returning else {
            if let Some(answer) = answer.filter(|answer| !self.found.contains(answer)) {
                self.found.push(answer.clone());
            }
            return self.asked.is_none();
        };
        self.steps = self.steps.saturating_sub(left.len() as u64);
        for at in 0..left.len() {
            // An operation can't come before one that returned before its call.
            if left[at].call > first_end || self.steps == 0 {
                continue;
            }
            let is_asked = self.asked == Some(left[at].call);
            let after = if is_asked { Some(held.clone()) } else { self.apply(held, left[at].action) };
            let Some(after) = after else { continue };
            let operation = left.remove(at);
            let goes_on = self.goes_on(left, &after, if is_asked { Some(held) } else { answer });
            left.insert(at, operation);
            if goes_on {
                return true;
            }
        }
        false
    }

    fn apply(&self, held: &ObjectState, action: Action) -> Option<ObjectState> {
        let operand = |number| self.object.operand(number);
        match action {
            Action::Read(value) => (*held == operand(value)).then(|| held.clone()),
            Action::Differs(value) => (*held != operand(value)).then(|| held.clone()),
            Action::Write(value) => Some(operand(value)),
            Action::Cas(from, to) => (*held == operand(from)).then(|| operand(to)),
            Action::Append(value) => match (held, operand(value)) {
                (ObjectState::Text(text), ObjectState::Text(more)) => {
                    Some(ObjectState::Text([text.as_slice(), &more].concat()))
                }
                _ => None,
            },
        }
    }
}
