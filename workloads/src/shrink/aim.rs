//! Moves the crashes that count a node's inputs, after operations were removed.
//!
//! In virtual time, a plan may crash a node during its 224th input. Without half of the operations, that crash hits
//! another input or none, so no operation seems removable. Therefore, if few operations are left, we try the crash at
//! each of the first inputs.

use super::Shrinker;
use super::removal::without_dangling_entries;
use crate::plan::{Anchor, Plan, Seen, When};

/// An operation rarely causes more inputs at one node than this.
const INPUTS_MAX: u64 = 32;
/// The most operations of a plan in which crashes are moved after each removal.
const OPERATIONS_MAX: usize = 8;

/// Tries to keep only a single operation, with a crash moved to an earlier input.
pub(crate) fn keep_one_operation(shrinker: &mut Shrinker<'_>) {
    let messages: Vec<u64> = shrinker.best.operations.iter().map(|operation| operation.number).collect();
    for message in messages.into_iter().rev() {
        if shrinker.best.operations.len() <= 1 || !shrinker.goes_on() {
            return;
        }
        let mut alone = shrinker.best.clone();
        alone.operations.retain(|operation| operation.number == message);
        try_earlier_inputs(shrinker, &without_dangling_entries(alone));
    }
}

/// Tries a candidate as it is and, if it is small, with a crash at an earlier input. Returns whether one was accepted.
pub(crate) fn attempt_with_moved_crashes(shrinker: &mut Shrinker<'_>, candidate: Plan) -> bool {
    let is_small = candidate.operations.len() + candidate.rules.len() <= OPERATIONS_MAX;
    shrinker.attempt(candidate.clone()) || is_small && try_earlier_inputs(shrinker, &candidate)
}

/// Tries a candidate with one of its crashes at an earlier input. Returns whether one was accepted.
fn try_earlier_inputs(shrinker: &mut Shrinker<'_>, candidate: &Plan) -> bool {
    (0..candidate.faults.len()).any(|index| {
        let original_count = input_count(&candidate.faults[index].when).unwrap_or(0);
        (1..original_count.min(INPUTS_MAX)).any(|count| {
            let mut candidate = candidate.clone();
            set_input_count(&mut candidate.faults[index].when, count);
            shrinker.attempt_once(candidate)
        })
    })
}

/// The input's number, if `when` counts inputs.
fn input_count(when: &When) -> Option<u64> {
    match when {
        When::After(Anchor { seen: Seen::Input { count, .. }, .. }) => Some(*count),
        _ => None,
    }
}

fn set_input_count(when: &mut When, new_count: u64) {
    if let When::After(Anchor { seen: Seen::Input { count, .. }, .. }) = when {
        *count = new_count;
    }
}
