//! The values that an operation on a register could have found instead, in the whole history.
//!
//! A value is possible if the history has a valid order once the operation has found it. If the history has another violation
//! later on, only the part before that one counts.

use std::collections::BTreeSet;

use super::core::until;
use super::operation::{Action, NEVER, Object, TimedOperation, renumber};
use super::{SearchResult, search};

/// The effort for all searches together: about a second.
const EFFORT: u64 = 100_000_000;
/// The effort to prepare a search, for each operation.
const COPY: u64 = 20;

/// The possible values for the operation `wrong`; `None` if it takes too long to find them, or an earlier violation leaves none.
pub fn alternatives(operations: &[TimedOperation], wrong: &TimedOperation) -> Option<Vec<u32>> {
    let finding = |value: u32| match wrong.action {
        Action::Cas(_, to) => Action::Cas(value, to),
        _ => Action::Read(value),
    };
    let mut trials = Trials { operations, call: wrong.call, left: EFFORT };
    // It keeps its effect, whatever it finds.
    let free = wrong.action.makes().map(Action::Write);
    let mut ends = Vec::from_iter(operations.iter().map(|one| one.end).filter(|end| (wrong.end..NEVER).contains(end)));
    ends.sort_unstable();
    let (mut valid, mut invalid) = (0, ends.len());
    let mut tried = invalid.checked_sub(1)?;
    while valid < invalid {
        if trials.has_order(free, ends[tried])? {
            valid = tried + 1
        } else {
            invalid = tried
        }
        tried = usize::midpoint(valid, invalid);
    }
    let end = ends[valid.checked_sub(1)?];
    let mut values = Vec::new();
    for value in candidates(operations, wrong) {
        values.extend(trials.has_order(Some(finding(value)), end)?.then_some(value));
    }
    Some(values)
}

/// The values that had been written, and not certainly replaced.
fn candidates(operations: &[TimedOperation], wrong: &TimedOperation) -> BTreeSet<u32> {
    let changes = || operations.iter().filter(|one| !one.action.is_read() && one.call != wrong.call);
    let latest_call = changes().filter(|one| one.end < wrong.call).map(|one| one.call).max();
    let standing = changes().filter(|one| one.call < wrong.end && Some(one.end) > latest_call);
    standing.filter_map(|one| one.action.makes()).chain(latest_call.is_none().then_some(0)).collect()
}

struct Trials<'a> {
    operations: &'a [TimedOperation],
    /// The call of the operation that is replaced.
    call: u32,
    left: u64,
}

impl Trials<'_> {
    /// Whether the history up to this return has a valid order, with this action in place of the operation, or without it.
    fn has_order(&mut self, action: Option<Action>, end: u32) -> Option<bool> {
        self.left = self.left.checked_sub(COPY * self.operations.len() as u64)?;
        let mut operations = until(self.operations, end);
        let at = operations.iter().position(|one| one.call == self.call)?;
        match action {
            Some(action) => operations[at].action = action,
            None => drop(operations.remove(at)),
        }
        renumber(&mut operations);
        let found;
        (found, self.left) = search(&Object::Register, &operations, self.left);
        (found != SearchResult::Unknown).then_some(found == SearchResult::Order)
    }
}
