//! Finds the values that an operation on a register could have observed instead, in the whole history.
//!
//! A value is possible if the history has a valid order once the operation has found it. If the history has another
//! violation later on, only the part before that one counts.

use std::collections::BTreeSet;

use super::core::until;
use super::operation::{Action, NEVER, Object, TimedOperation, renumber};
use super::{SearchResult, search};

/// The budget for all searches together: about a second.
const BUDGET: u64 = 100_000_000;
/// The cost of preparing a search, for each operation.
const COPY_COST: u64 = 20;

/// The possible values for the operation `wrong`; `None` if it takes too long to find them, or an earlier violation
/// leaves none.
pub(crate) fn alternatives(operations: &[TimedOperation], wrong: &TimedOperation) -> Option<Vec<u32>> {
    let observing = |value: u32| match wrong.action {
        Action::Cas(_, to) => Action::Cas(value, to),
        _ => Action::Read(value),
    };
    let mut trials = Trials { operations, call: wrong.call, budget: BUDGET };
    // The operation keeps its effect, whatever it observes. Bisect for the longest part of the history that has an
    // order then.
    let effect_only = wrong.action.makes().map(Action::Write);
    let mut ends = Vec::from_iter(
        operations
            .iter()
            .map(|operation| operation.end)
            .filter(|last_valid_return| (wrong.end..NEVER).contains(last_valid_return)),
    );
    ends.sort_unstable();
    let mut low = 0;
    let mut high = ends.len();
    let mut tried = high.checked_sub(1)?;
    while low < high {
        if trials.has_order(effect_only, ends[tried])? {
            low = tried + 1
        } else {
            high = tried
        }
        tried = usize::midpoint(low, high);
    }
    let last_valid_return = ends[low.checked_sub(1)?];

    // Try each candidate as the value that the operation observes.
    let mut values = Vec::new();
    for value in candidates(operations, wrong) {
        if trials.has_order(Some(observing(value)), last_valid_return)? {
            values.push(value);
        }
    }
    Some(values)
}

/// The values that may have been written by the time `wrong` returned, and had not certainly been replaced when it
/// began.
fn candidates(operations: &[TimedOperation], wrong: &TimedOperation) -> BTreeSet<u32> {
    let changes = || operations.iter().filter(|operation| !operation.action.is_read() && operation.call != wrong.call);
    let latest_call = changes().filter(|operation| operation.end < wrong.call).map(|operation| operation.call).max();
    let unreplaced = changes().filter(|operation| operation.call < wrong.end && Some(operation.end) > latest_call);
    unreplaced.filter_map(|operation| operation.action.makes()).chain(latest_call.is_none().then_some(0)).collect()
}

/// Searches variations of a history, with one operation replaced, within a shared budget.
struct Trials<'a> {
    operations: &'a [TimedOperation],
    /// The call of the operation that is replaced.
    call: u32,
    budget: u64,
}

impl Trials<'_> {
    /// Whether the history up to this return has a valid order, with this action in place of the operation, or without
    /// it.
    fn has_order(&mut self, action: Option<Action>, end: u32) -> Option<bool> {
        self.budget = self.budget.checked_sub(COPY_COST * self.operations.len() as u64)?;
        let mut operations = until(self.operations, end);
        let at = operations.iter().position(|operation| operation.call == self.call)?;
        match action {
            Some(action) => operations[at].action = action,
            None => drop(operations.remove(at)),
        }

        renumber(&mut operations);
        let result;
        (result, self.budget) = search(&Object::Register, &operations, self.budget);
        (result != SearchResult::Unknown).then_some(result == SearchResult::Order)
    }
}
