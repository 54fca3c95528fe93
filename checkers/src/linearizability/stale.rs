//! Finds plain stale reads without a search, however many operations overlap elsewhere in the history.
//!
//! A value is certainly gone if, after every operation that can have written it has returned, another operation is
//! called and returns with the register holding something else. An operation that is called after that can't find the
//! value.

use super::operation::{Action, NEVER, TimedOperation};

/// A returned operation, which shows that the register held `value` at some time after `call`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Sighting {
    call: u32,
    value: u32,
}

/// The return of the first operation on a register that found a value which was gone, or not written yet. An event is
/// `2 * i` for the call of operation `i`, `2 * i + 1` for its return, or [`NEVER`] for none.
pub(crate) fn first_stale_return(operations: &[TimedOperation], events: &[u32]) -> Option<u32> {
    let highest_operand = |operation: &TimedOperation| operation.action.makes().max(operation.action.needs());

    // By value: one more than the last return of a write of it. The initial value is there before all calls.
    let mut written_until: Vec<Option<u32>> =
        vec![None; operations.iter().filter_map(highest_operand).max()? as usize + 1];
    written_until[0] = Some(0);
    // The sighting that was called last, and the last one with another value.
    let mut latest: [Option<Sighting>; 2] = [None; 2];
    // By operation: the latest call of a sighting that had returned before it began, and has another value than the one
    // that it needs.
    let mut replacing_call = vec![None; operations.len()];

    for event in events.iter().filter(|event| **event != NEVER) {
        let index = *event as usize >> 1;
        let TimedOperation { action, call, end } = operations[index];

        // At a call, note what may have replaced the value that the operation needs, and what it may write.
        if event & 1 == 0 {
            let other = latest.iter().flatten().find(|sighting| Some(sighting.value) != action.needs());
            replacing_call[index] = other.map(|sighting| sighting.call);
            if !action.is_read()
                && let Some(value) = action.makes()
            {
                written_until[value as usize] = written_until[value as usize].max(Some(end.saturating_add(1)));
            }
            continue;
        }

        // At a return, a value is gone if it was never written, or if all its writes ended before the replacing call.
        let is_gone =
            |value: u32| written_until[value as usize].is_none_or(|until| Some(until) <= replacing_call[index]);
        if action.needs().is_some_and(is_gone) {
            return Some(end);
        }

        if let Action::Read(value) | Action::Write(value) | Action::Cas(_, value) = action {
            latest = latest_two(latest, Sighting { call, value });
        }
    }
    None
}

/// Of the `known` sightings and a new one: the one that was called last, and the last one with another value.
#[inline]
fn latest_two(known: [Option<Sighting>; 2], new: Sighting) -> [Option<Sighting>; 2] {
    let mut all = [known[0], known[1], Some(new)];
    all.sort_unstable_by(|a, b| b.cmp(a));

    let last_value = all[0].map(|last| last.value);
    [all[0], all.into_iter().flatten().find(|other| Some(other.value) != last_value)]
}
