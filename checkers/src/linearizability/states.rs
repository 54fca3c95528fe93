//! The states of an object as the search needs them: numbers, with the time until which each matters.

use super::operation::{Action, NEVER, TimedOperation};

/// Represents all states that no later operation can distinguish.
pub const UNOBSERVED: u32 = u32::MAX;

/// How an object changes, and how long its states matter. `now` is a position in the order of all calls and returns.
pub trait States {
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
pub struct Outlook {
    /// The last call of an operation that needs the state, and returns before the state can be reached by an operation
    /// called later.
    pub last_needed_at: u32,
    /// The next call of an operation that leads to the state.
    pub next_written_at: u32,
}

/// The states of a register: its values.
pub struct RegisterStates {
    /// By value: until when an operation may read it.
    seen_until: Vec<u32>,
    /// By value: its outlook between each two calls of operations that write it. `next_written_at` is the second one.
    outlooks: Vec<Outlook>,
    /// By value: where its outlooks begin, and which was asked for last.
    begins: Vec<u32>,
    latest: Vec<u32>,
    has_refused_cas: bool,
}

impl RegisterStates {
    /// The states for these operations.
    pub fn of(operations: &[TimedOperation]) -> RegisterStates {
        let operands = |operation: &TimedOperation| match operation.action {
            Action::Cas(from, to) => from.max(to),
            Action::Read(value) | Action::Differs(value) | Action::Write(value) | Action::Append(value) => value,
        };
        let count =
            operations.iter().map(operands).filter(|value| *value != UNOBSERVED).max().unwrap_or(0) as usize + 1;

        // Each value gets one outlook for each of its writes, and one for the time after the last.
        let mut begins = vec![1; count + 1];
        let mut outlooks = Vec::new();
        let written = |operation: &TimedOperation| operation.action.makes().filter(|value| *value != UNOBSERVED);
        operations.iter().filter_map(written).for_each(|value| begins[value as usize] += 1);
        let mut sum = 0;
        for begin in &mut begins {
            sum += std::mem::replace(begin, sum);
        }
        outlooks.resize(sum as usize, Outlook { last_needed_at: 0, next_written_at: NEVER });

        let mut latest = begins[..count].to_vec();
        for operation in operations {
            if let Some(value) = written(operation) {
                let at = &mut latest[value as usize];
                outlooks[*at as usize].next_written_at = operation.call;
                *at += 1;
            }
        }
        latest.copy_from_slice(&begins[..count]);

        // Record until when each value is needed.
        let mut values =
            RegisterStates { seen_until: vec![0; count], outlooks, begins, latest, has_refused_cas: false };
        for TimedOperation { action, call, end } in operations {
            if *end != NEVER {
                if let Action::Differs(value) = action {
                    values.has_refused_cas = true;
                    raise(&mut values.seen_until[*value as usize], *end);
                }
                if let Some(value) = action.needs() {
                    raise(&mut values.seen_until[value as usize], *end);
                    let outlook = values.find(value, *call);
                    if *end < outlook.next_written_at {
                        outlook.last_needed_at = *call;
                    }
                }
            }
        }
        values.extend_for_unanswered_cas(operations);
        values
    }

    /// The outlook of a value.
    #[inline]
    fn find(&mut self, value: u32, now: u32) -> &mut Outlook {
        let at = &mut self.latest[value as usize];
        while self.outlooks[*at as usize].next_written_at <= now {
            *at += 1;
        }
        while *at > self.begins[value as usize] && self.outlooks[*at as usize - 1].next_written_at > now {
            *at -= 1;
        }
        &mut self.outlooks[*at as usize]
    }

    /// An unanswered compare-and-set needs its expected value for as long as its new value matters.
    fn extend_for_unanswered_cas(&mut self, operations: &[TimedOperation]) {
        let unanswered = operations.iter().filter(|operation| !operation.returned());
        let mut steps: Vec<(u32, u32)> = unanswered
            .filter_map(|operation| match operation.action {
                Action::Cas(from, to) => Some((to, from)),
                _ => None,
            })
            .collect();
        steps.sort_unstable();
        steps.dedup();
        let mut by_end: Vec<u32> = steps.iter().map(|(to, _)| *to).collect();
        by_end.dedup();
        // Start with the value that matters longest, so that none is raised twice.
        by_end.sort_by_key(|value| std::cmp::Reverse(self.seen_until[*value as usize]));
        for value in by_end {
            let until = self.seen_until[value as usize];
            let mut reached = vec![value];
            while let Some(to) = reached.pop() {
                let first = steps.partition_point(|(value, _)| *value < to);
                for (_, from) in steps[first..].iter().take_while(|(value, _)| *value == to) {
                    if self.seen_until[*from as usize] < until {
                        self.seen_until[*from as usize] = until;
                        reached.push(*from);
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
        if state == UNOBSERVED { Outlook { last_needed_at: 0, next_written_at: 0 } } else { *self.find(state, now) }
    }
}
