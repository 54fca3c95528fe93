//! Finds the core of a violation: a small part of the history that still has no valid order.
//!
//! We find it by removing operations as long as there is no valid order. Removing an operation must never turn a
//! correct history into a wrong one; then a violation in the core is also one in the whole history. These can be
//! removed:
//!
//! - An operation that never returned, because it may have had no effect. This lets us cut off the end of the history:
//!   operations still open at the cut then never returned.
//! - A read, because no other operation notices it.
//! - A change, together with all operations that may have seen it. An operation can't have seen it if it returned
//!   before the change was called, or if another change came completely between the two.
//! - A part of a compare-and-set: it can become a plain write or, if no operation can have seen the write, a plain
//!   read.

use super::operation::{Action, NEVER, Object, TimedOperation, renumber};
use super::texts;
use super::{SearchResult, search};

/// The budget for one trial, beside a little for each operation. We only look for cores where that is quick.
const TRIAL_BUDGET: u64 = 1_000_000;
/// The budget for all trials together: a few seconds.
const TOTAL_BUDGET: u64 = 300_000_000;
/// The cost of removing something from a history, for each of its operations.
const COPY_COST: u64 = 20;

/// Returns the smallest core found, in the order of the calls. Operations keep their positions in the history.
pub fn core(object: &Object, operations: &[TimedOperation]) -> (Object, Vec<TimedOperation>) {
    let mut trials = Trials { object: object.clone(), budget: TOTAL_BUDGET };
    let mut core = trials.shortest_prefix(operations);
    loop {
        // Remove and weaken operations until neither makes progress.
        let before = core.len();
        core = trials.remove_operations(core);
        if core.len() == before && !trials.weaken(&mut core) {
            return (trials.object, core);
        }
    }
}

/// Searches smaller versions of a history, within a shared budget.
struct Trials {
    object: Object,
    budget: u64,
}

impl Trials {
    /// Whether a search proves, within the budget of one trial, that these operations have no valid order.
    fn has_no_order(&mut self, operations: &[TimedOperation]) -> bool {
        let mut operations = operations.to_vec();
        renumber(&mut operations);
        let budget = (TRIAL_BUDGET + 100 * operations.len() as u64).min(self.budget);
        let (result, unused) = search(&self.object, &operations, budget);
        self.budget -= budget - unused;
        matches!(result, SearchResult::Nothing(_))
    }

    /// Pays for one more trial with this history, if enough budget is left.
    fn can_try(&mut self, operations: &[TimedOperation]) -> bool {
        self.budget = self.budget.saturating_sub(COPY_COST * operations.len() as u64);
        self.budget > 0
    }

    /// The history up to the first return that leaves no valid order.
    fn shortest_prefix(&mut self, operations: &[TimedOperation]) -> Vec<TimedOperation> {
        let mut ends: Vec<u32> =
            operations.iter().filter(|operation| operation.returned()).map(|operation| operation.end).collect();
        ends.sort_unstable();
        let mut from = 0;
        let mut to = ends.len().saturating_sub(1);
        while from < to {
            let middle = usize::midpoint(from, to);
            if self.has_no_order(&until(operations, ends[middle])) { to = middle } else { from = middle + 1 }
        }
        ends.get(to).map_or_else(Vec::new, |end| until(operations, *end))
    }

    /// Removes as many operations as possible: first many at a time, then single ones.
    fn remove_operations(&mut self, mut core: Vec<TimedOperation>) -> Vec<TimedOperation> {
        let mut chunk_size = core.len().div_ceil(2);
        while chunk_size > 0 {
            let mut start = 0;
            while start < core.len() && self.can_try(&core) {
                let range = start..(start + chunk_size).min(core.len());
                let reduced = match &self.object {
                    Object::Register => Some((Object::Register, without_changes_and_observers(&core, range))),
                    Object::Text(_) => texts::without(&self.object, &core, range),
                };
                let Some((object, smaller)) = reduced else {
                    start += chunk_size;
                    continue;
                };
                let previous_object = std::mem::replace(&mut self.object, object);
                if self.has_no_order(&smaller) {
                    core = smaller;
                } else {
                    self.object = previous_object;
                    start += chunk_size;
                }
            }
            chunk_size /= 2;
        }
        core
    }

    /// Turns a compare-and-set into a write or a read. Returns whether that was possible.
    fn weaken(&mut self, core: &mut [TimedOperation]) -> bool {
        for at in 0..core.len() {
            let operation = core[at];
            let Action::Cas(from, to) = operation.action else { continue };
            if !self.can_try(core) {
                return false;
            }

            // A plain read is allowed only if removing the compare-and-set would take no other operation with it.
            let is_unobserved = without_changes_and_observers(core, at..at + 1).len() + 1 == core.len();
            let read = (is_unobserved && operation.returned()).then_some(Action::Read(from));
            for action in read.into_iter().chain([Action::Write(to)]) {
                core[at].action = action;
                if self.has_no_order(core) {
                    return true;
                }
            }
            core[at] = operation;
        }
        false
    }
}

/// The history up to this return.
pub(super) fn until(operations: &[TimedOperation], end: u32) -> Vec<TimedOperation> {
    let called = operations.iter().filter(|operation| operation.call < end);
    let prefix = called
        .map(|operation| TimedOperation { end: if operation.end > end { NEVER } else { operation.end }, ..*operation });
    prefix.filter(|operation| operation.returned() || !operation.action.is_read()).collect()
}

/// The period in which removed changes may have been seen: from the first of their calls until this end.
#[derive(Clone, Copy)]
struct Window {
    from: u32,
    until: u32,
}

const EMPTY_WINDOW: Window = Window { from: NEVER, until: 0 };

impl Window {
    fn widen(&mut self, other: Window) {
        self.from = self.from.min(other.from);
        self.until = self.until.max(other.until);
    }

    fn overlaps(self, operation: &TimedOperation) -> bool {
        operation.end > self.from && operation.call <= self.until
    }
}

/// The operations on a register without `range`, and without all that may have seen their changes.
fn without_changes_and_observers(operations: &[TimedOperation], range: std::ops::Range<usize>) -> Vec<TimedOperation> {
    let mut removed = operations[range.clone()].to_vec();
    let mut remaining = [&operations[..range.start], &operations[range.end..]].concat();
    loop {
        // By position among the remaining operations: the first end of a change from there on.
        let mut overwritten_by = vec![NEVER; remaining.len() + 1];
        for (at, operation) in remaining.iter().enumerate().rev() {
            let is_change = operation.returned() && !operation.action.is_read();
            overwritten_by[at] = overwritten_by[at + 1].min(if is_change { operation.end } else { NEVER });
        }

        // By value: when a removed change may have left it visible. `any_window` covers all values.
        let highest_operand = |operation: &TimedOperation| operation.action.makes().max(operation.action.needs());
        let value_count = operations.iter().filter_map(highest_operand).max().map_or(0, |highest| highest as usize + 1);
        let mut windows = vec![EMPTY_WINDOW; value_count];
        let mut any_window = EMPTY_WINDOW;
        for change in removed.iter().filter(|operation| !operation.action.is_read()) {
            let later = remaining.partition_point(|operation| operation.call <= change.end);
            let window = Window { from: change.call, until: overwritten_by[later] };
            any_window.widen(window);
            if let Some(value) = change.action.makes() {
                windows[value as usize].widen(window);
            }
        }

        // Remove the operations that may have seen a removed change. If that removes further changes, repeat.
        let may_have_seen = |operation: &TimedOperation| match operation.action {
            Action::Differs(_) => any_window.overlaps(operation),
            action => action.needs().is_some_and(|value| windows[value as usize].overlaps(operation)),
        };
        let (observers, others): (Vec<_>, Vec<_>) = remaining.into_iter().partition(may_have_seen);
        remaining = others;
        if observers.iter().all(|operation| operation.action.is_read()) {
            return remaining;
        }
        removed.extend(observers);
    }
}
