//! Finds plain stale reads without a search, however many operations overlap elsewhere in the history.
//!
//! A value is certainly gone if, after every operation that can have written it has returned, another operation is
//! called and returns with the register holding something else. An operation that is called after that can't find the
//! value.

use super::operation::{Action, NEVER, TimedOperation};

/// The return of the first operation on a register that found a value which was gone, or not written yet.
pub fn first(operations: &[TimedOperation], events: &[u32]) -> Option<u32> {
    let operands = |operation: &TimedOperation| operation.action.makes().max(operation.action.needs());
    // By value: one more than the last return of a write of it. The first value is there before all calls.
    let mut written_until: Vec<Option<u32>> = vec![None; operations.iter().filter_map(operands).max()? as usize + 1];
    written_until[0] = Some(0);
    // Of the returned operations, the last two to be called that left different values: call and value.
    let mut latest: [Option<(u32, u32)>; 2] = [None; 2];
    // By operation: the latest call of one that had returned before it was called, and left another value than it
    // found.
    let mut replaced = vec![None; operations.len()];
    for event in events.iter().filter(|event| **event != NEVER) {
        let at = *event as usize >> 1;
        let TimedOperation { action, call, end } = operations[at];
        if event & 1 == 0 {
            let other = latest.iter().flatten().find(|(_, value)| Some(*value) != action.needs());
            replaced[at] = other.map(|(call, _)| *call);
            if !action.is_read()
                && let Some(value) = action.makes()
            {
                written_until[value as usize] = written_until[value as usize].max(Some(end.saturating_add(1)));
            }
            continue;
        }

        if action
            .needs()
            .is_some_and(|found| written_until[found as usize].is_none_or(|until| Some(until) <= replaced[at]))
        {
            return Some(end);
        }
        if let Action::Read(value) | Action::Write(value) | Action::Cas(_, value) = action {
            let mut all = [latest[0], latest[1], Some((call, value))];
            all.sort_unstable_by(|a, b| b.cmp(a));
            latest =
                [all[0], all.into_iter().flatten().find(|(_, other)| Some(*other) != all[0].map(|(_, value)| value))];
        }
    }
    None
}
