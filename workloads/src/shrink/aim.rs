//! Re-aims the crashes that count a node's inputs, after operations were removed.
//!
//! A crash within a node's 224th input is defined by counting inputs. Without half of the operations it hits another
//! input or none, so no operation seems removable. Therefore, if few operations are left, we try the crash at each of
//! the first inputs.

use super::Shrinker;
use super::removal::consistent;
use crate::plan::{Anchor, Plan, Seen, When};

/// An operation rarely causes more inputs at one node than this.
const INPUTS_MAX: u64 = 32;
/// Plans with more operations are not re-aimed after each removal.
const OPERATIONS_MAX: usize = 8;

/// Keeps a single operation and re-aims the crashes that count inputs, if that still fails.
pub fn aim(shrinker: &mut Shrinker<'_>) {
    let messages: Vec<u64> = shrinker.best.operations.iter().map(|operation| operation.number).collect();
    for message in messages.into_iter().rev() {
        if shrinker.best.operations.len() <= 1 || !shrinker.goes_on() {
            return;
        }
        let mut alone = shrinker.best.clone();
        alone.operations.retain(|operation| operation.number == message);
        try_earlier_inputs(shrinker, &consistent(alone));
    }
}

/// Tries a candidate as it is and, if it is small, with a crash at an earlier input. Returns whether one was accepted.
pub fn attempt_aimed(shrinker: &mut Shrinker<'_>, candidate: Plan) -> bool {
    let is_small = candidate.operations.len() + candidate.rules.len() <= OPERATIONS_MAX;
    shrinker.attempt(candidate.clone()) || is_small && try_earlier_inputs(shrinker, &candidate)
}

/// Tries a candidate with one of its crashes at an earlier input. Returns whether one was accepted.
fn try_earlier_inputs(shrinker: &mut Shrinker<'_>, candidate: &Plan) -> bool {
    (0..candidate.faults.len()).any(|at| {
        let counted = input_count(&candidate.faults[at].when).unwrap_or(0);
        (1..counted.min(INPUTS_MAX)).any(|lower| {
            let mut candidate = candidate.clone();
            set_input_count(&mut candidate.faults[at].when, lower);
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

fn set_input_count(when: &mut When, lower: u64) {
    if let When::After(Anchor { seen: Seen::Input { count, .. }, .. }) = when {
        *count = lower;
    }
}
