//! The core of a violation: a small part of the history that still has no valid order.
//!
//! We find it by removing operations as long as there is no valid order. Removing an operation must never turn a correct history
//! into a wrong one; then a violation in the core is also one in the whole history. These can be removed:
//!
//! - An operation that never returned, because it may have had no effect. This lets us cut off the end of the history:
//!   operations still open at the cut then never returned.
//! - A read, because no other operation notices it.
//! - A change, together with all operations that may have seen it. An operation can't have seen it if it returned before the
//!   change was called, or if another change came completely between the two.
//! - A part of a compare-and-set: it can become a plain write or, if no operation can have seen the write, a plain
//!   read.

use super::operation::{Action, NEVER, Object, TimedOperation, renumber};
use super::texts;
use super::{SearchResult, search};

/// The effort for one trial, beside a little for each operation. We only look for cores where that is quick.
const EFFORT: u64 = 1_000_000;
/// The effort for all trials together: a few seconds.
const ALL: u64 = 300_000_000;
/// The effort to remove something from a history, for each of its operations.
const COPY: u64 = 20;

/// Returns the smallest core found, in the order of the calls. Operations keep their positions in the history.
pub fn core(object: &Object, operations: &[TimedOperation]) -> (Object, Vec<TimedOperation>) {
    let mut trials = Trials { object: object.clone(), left: ALL };
    let mut core = trials.cut(operations);
    loop {
        let before = core.len();
        core = trials.thin_out(core);
        if core.len() == before && !trials.weaken(&mut core) {
            return (trials.object, core);
        }
    }
}

struct Trials {
    object: Object,
    left: u64,
}

impl Trials {
    fn has_no_order(&mut self, operations: &[TimedOperation]) -> bool {
        let mut operations = operations.to_vec();
        renumber(&mut operations);
        let effort = (EFFORT + 100 * operations.len() as u64).min(self.left);
        let (found, unused) = search(&self.object, &operations, effort);
        self.left -= effort - unused;
        matches!(found, SearchResult::Nothing(_))
    }

    /// Pays for one more trial with this history, if enough effort is left.
    fn can_try(&mut self, operations: &[TimedOperation]) -> bool {
        self.left = self.left.saturating_sub(COPY * operations.len() as u64);
        self.left > 0
    }

    /// The history up to the first return that leaves no valid order.
    fn cut(&mut self, operations: &[TimedOperation]) -> Vec<TimedOperation> {
        let mut ends: Vec<u32> = operations.iter().filter(|one| one.returned()).map(|one| one.end).collect();
        ends.sort_unstable();
        let (mut from, mut to) = (0, ends.len().saturating_sub(1));
        while from < to {
            let middle = usize::midpoint(from, to);
            if self.has_no_order(&until(operations, ends[middle])) { to = middle } else { from = middle + 1 }
        }
        ends.get(to).map_or_else(Vec::new, |end| until(operations, *end))
    }

    /// Removes as many operations as possible: first many at a time, then single ones.
    fn thin_out(&mut self, mut core: Vec<TimedOperation>) -> Vec<TimedOperation> {
        let mut size = core.len().div_ceil(2);
        while size > 0 {
            let mut at = 0;
            while at < core.len() && self.can_try(&core) {
                let gone = at..(at + size).min(core.len());
                let without = match &self.object {
                    Object::Register => Some((Object::Register, without(&core, gone))),
                    Object::Text(_) => texts::without(&self.object, &core, gone),
                };
                let Some((object, smaller)) = without else {
                    at += size;
                    continue;
                };
                let before = std::mem::replace(&mut self.object, object);
                if self.has_no_order(&smaller) {
                    core = smaller;
                } else {
                    self.object = before;
                    at += size;
                }
            }
            size /= 2;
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
            let nobody_sees = without(core, at..at + 1).len() + 1 == core.len();
            let read = (nobody_sees && operation.returned()).then_some(Action::Read(from));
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
    let cut = called.map(|one| TimedOperation { end: if one.end > end { NEVER } else { one.end }, ..*one });
    cut.filter(|operation| operation.returned() || !operation.action.is_read()).collect()
}

/// The period in which removed changes may have been seen: from the first of their calls until this end.
#[derive(Clone, Copy)]
struct Window {
    from: u32,
    until: u32,
}

const SHUT: Window = Window { from: NEVER, until: 0 };

impl Window {
    fn widen(&mut self, other: Window) {
        self.from = self.from.min(other.from);
        self.until = self.until.max(other.until);
    }

    fn is_open_to(self, operation: &TimedOperation) -> bool {
        operation.end > self.from && operation.call <= self.until
    }
}

/// The operations on a register without `gone`, and without all that may have seen their changes.
fn without(operations: &[TimedOperation], gone: std::ops::Range<usize>) -> Vec<TimedOperation> {
    let mut out = operations[gone.clone()].to_vec();
    let mut left = [&operations[..gone.start], &operations[gone.end..]].concat();
    loop {
        // By position among the remaining operations: the first end of a change from there on.
        let mut covers = vec![NEVER; left.len() + 1];
        for (at, operation) in left.iter().enumerate().rev() {
            let is_change = operation.returned() && !operation.action.is_read();
            covers[at] = covers[at + 1].min(if is_change { operation.end } else { NEVER });
        }
        let operands = |operation: &TimedOperation| operation.action.makes().max(operation.action.needs());
        let count = operations.iter().filter_map(operands).max().map_or(0, |most| most as usize + 1);
        let (mut windows, mut any) = (vec![SHUT; count], SHUT);
        for change in out.iter().filter(|operation| !operation.action.is_read()) {
            let later = left.partition_point(|operation| operation.call <= change.end);
            let window = Window { from: change.call, until: covers[later] };
            any.widen(window);
            if let Some(value) = change.action.makes() {
                windows[value as usize].widen(window);
            }
        }
        let may_have_seen = |operation: &TimedOperation| match operation.action {
            Action::Differs(_) => any.is_open_to(operation),
            action => action.needs().is_some_and(|value| windows[value as usize].is_open_to(operation)),
        };
        let (seen, unseen): (Vec<_>, Vec<_>) = left.into_iter().partition(may_have_seen);
        left = unseen;
        if seen.iter().all(|operation| operation.action.is_read()) {
            return left;
        }
        out.extend(seen);
    }
}
