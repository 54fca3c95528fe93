//! A register as porcupine-rs wants to have it.

use temblor_checkers::linearizability::operation::{Action, TimedOperation};

#[derive(Clone, Debug)]
pub struct Register;

impl porcupine_rs::Model for Register {
    type State = u32;
    type Op = Action;
    type Metadata = ();

    fn init() -> u32 {
        0
    }

    fn step(state: &u32, action: &Action) -> (bool, u32) {
        match *action {
            Action::Read(value) => (*state == value, *state),
            Action::Write(value) => (true, value),
            Action::Cas(from, to) => (*state == from, to),
            Action::Differs(_) | Action::Append(_) => unreachable!("nobody does that to these registers"),
        }
    }
}

/// The same operations. An open operation returns after everything else; an open read is left out.
pub fn translate(operations: &[TimedOperation]) -> Vec<porcupine_rs::Operation<Register>> {
    let last = 2 * operations.len() as i64;
    let used = operations.iter().filter(|operation| operation.returned() || !operation.action.is_read());
    used.map(|operation| porcupine_rs::Operation {
        client_id: None,
        call_time: i64::from(operation.call),
        return_time: if operation.returned() { i64::from(operation.end) } else { last },
        op: operation.action,
        metadata: None,
    })
    .collect()
}
