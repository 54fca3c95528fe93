//! The states of an object as the search needs them: numbers, with the time until which each matters.

use super::operation::{Action, NEVER, TimedOperation};

/// Represents all states that no later operation can distinguish.
pub(crate) const UNOBSERVED: u32 = u32::MAX;

/// How an object changes, and how long its states matter. `now` is a position in the order of all calls and returns.
pub(super) trait States {
    /// The state after an action; `None` if it is not possible in this one.
    fn step(&mut self, state: u32, action: Action) -> Option<u32>;

    /// The state itself, or [`UNOBSERVED`] once no operation will read it any more.
    fn merge_if_unobserved(&self, state: u32, now: u32) -> u32;

    /// Whether every state permits everything that [`UNOBSERVED`] permits. This fails if an operation found "any value
    /// but this".
    fn unobserved_is_worst(&self) -> bool;

    /// The next call of an operation that may lead to this state, and until when the state is needed before that call.
    fn outlook(&mut self, state: u32, now: u32) -> Outlook;
}

/// When a state is next written, and until when it is needed before that.
#[derive(Clone, Copy)]
pub(super) struct Outlook {
    /// The last call of an operation that needs the state, and returns before the state can be reached by an operation
    /// called later.
    pub last_needed_at: u32,
    /// The next call of an operation that leads to the state.
    pub next_written_at: u32,
}

/// The states of a register: its values.
pub(super) struct RegisterStates {
    /// By value: until when an operation may read it.
    seen_until: Vec<u32>,
    /// The outlooks of all values, grouped by value. A value has one for the time up to each call of a write of it, and
    /// one for the time after the last.
    outlooks: Vec<Outlook>,
    /// By value: the index of its first entry in `outlooks`.
    first_outlook: Vec<u32>,
    /// By value: the index of the outlook that was asked for last. The next one is usually near it.
    outlook_cursor: Vec<u32>,
    /// Whether a refused compare-and-set found "any value but this".
    has_refused_cas: bool,
}

impl RegisterStates {
    /// The states for these operations.
    pub(super) fn of(operations: &[TimedOperation]) -> RegisterStates {
        let highest_operand = |operation: &TimedOperation| match operation.action {
            Action::Cas(from, to) => from.max(to),
            Action::Read(value) | Action::Differs(value) | Action::Write(value) | Action::Append(value) => value,
        };
        let value_count =
            operations.iter().map(highest_operand).filter(|value| *value != UNOBSERVED).max().unwrap_or(0) as usize + 1;

        // Each value gets one outlook for each of its writes, and one for the time after the last.
        let mut first_outlook = vec![1; value_count + 1];

        let written = |operation: &TimedOperation| operation.action.makes().filter(|value| *value != UNOBSERVED);
        for value in operations.iter().filter_map(written) {
            first_outlook[value as usize] += 1;
        }

        // Turn these counts into the index at which each value begins.
        let mut sum = 0;
        for begin in &mut first_outlook {
            sum += std::mem::replace(begin, sum);
        }
        let mut outlooks = vec![Outlook { last_needed_at: 0, next_written_at: NEVER }; sum as usize];

        // Each outlook ends at the call of the next write of its value.
        let mut outlook_cursor = first_outlook[..value_count].to_vec();
        for operation in operations {
            if let Some(value) = written(operation) {
                let cursor = &mut outlook_cursor[value as usize];
                outlooks[*cursor as usize].next_written_at = operation.call;
                *cursor += 1;
            }
        }
        outlook_cursor.copy_from_slice(&first_outlook[..value_count]);

        let mut states = RegisterStates {
            seen_until: vec![0; value_count],
            outlooks,
            first_outlook,
            outlook_cursor,
            has_refused_cas: false,
        };
        for operation in operations.iter().filter(|operation| operation.returned()) {
            states.record_need(operation);
        }
        states.extend_for_unanswered_cas(operations);
        states
    }

    /// Records that the value which a returned operation observed matters until that return.
    #[inline]
    fn record_need(&mut self, &TimedOperation { action, call, end }: &TimedOperation) {
        if let Action::Differs(value) = action {
            self.has_refused_cas = true;
            raise(&mut self.seen_until[value as usize], end);
        }

        if let Some(value) = action.needs() {
            raise(&mut self.seen_until[value as usize], end);
            let outlook = self.outlook_at(value, call);
            if end < outlook.next_written_at {
                outlook.last_needed_at = call;
            }
        }
    }

    /// The outlook of a value at the position `now`.
    #[inline]
    fn outlook_at(&mut self, value: u32, now: u32) -> &mut Outlook {
        let cursor = &mut self.outlook_cursor[value as usize];
        while self.outlooks[*cursor as usize].next_written_at <= now {
            *cursor += 1;
        }
        while *cursor > self.first_outlook[value as usize] && self.outlooks[*cursor as usize - 1].next_written_at > now
        {
            *cursor -= 1;
        }
        &mut self.outlooks[*cursor as usize]
    }

    /// An unanswered compare-and-set needs its expected value for as long as its new value matters.
    fn extend_for_unanswered_cas(&mut self, operations: &[TimedOperation]) {
        // Collect the changes as `(new value, expected value)`.
        let unanswered = operations.iter().filter(|operation| !operation.returned());
        let mut changes: Vec<(u32, u32)> = unanswered
            .filter_map(|operation| match operation.action {
                Action::Cas(from, to) => Some((to, from)),
                _ => None,
            })
            .collect();
        changes.sort_unstable();
        changes.dedup();
        let mut new_values: Vec<u32> = changes.iter().map(|(to, _)| *to).collect();
        new_values.dedup();
        // Start with the value that matters longest, so that none is raised twice.
        new_values.sort_by_key(|value| std::cmp::Reverse(self.seen_until[*value as usize]));
        for value in new_values {
            // Follow the changes backwards, and let each expected value matter as long as this one.
            let until = self.seen_until[value as usize];
            let mut to_visit = vec![value];
            while let Some(to) = to_visit.pop() {
                let first = changes.partition_point(|(value, _)| *value < to);
                for (_, from) in changes[first..].iter().take_while(|(value, _)| *value == to) {
                    if self.seen_until[*from as usize] < until {
                        self.seen_until[*from as usize] = until;
                        to_visit.push(*from);
                    }
                }
            }
        }
    }
}

fn raise(value: &mut u32, to: u32) {
    *value = (*value).max(to);
}

impl States for RegisterStates {
    #[inline]
    fn step(&mut self, state: u32, action: Action) -> Option<u32> {
        match action {
            Action::Read(value) => (state == value).then_some(state),
            Action::Differs(value) => (state != value).then_some(state),
            Action::Write(value) => Some(value),
            Action::Cas(from, to) => (state == from).then_some(to),
            Action::Append(_) => None,
        }
    }

    #[inline]
    fn merge_if_unobserved(&self, state: u32, now: u32) -> u32 {
        if state != UNOBSERVED && self.seen_until[state as usize] < now { UNOBSERVED } else { state }
    }

    fn unobserved_is_worst(&self) -> bool {
        !self.has_refused_cas
    }

    #[inline]
    fn outlook(&mut self, state: u32, now: u32) -> Outlook {
        if state == UNOBSERVED {
            Outlook { last_needed_at: 0, next_written_at: 0 }
        } else {
            *self.outlook_at(state, now)
        }
    }
}
