//! The states of an object as the search needs them: numbers, with the time until which each matters.

use super::operation::{Action, NEVER, TimedOperation};

/// Represents all states that no later operation can distinguish.
pub const INDIFFERENT: u32 = u32::MAX;

/// How an object changes, and how long its states matter. `now` is a position in the order of all calls and returns.
pub trait States {
    /// The state after an action; `None` if it is not possible in this one.
    fn step(&mut self, state: u32, action: Action) -> Option<u32>;

    /// The state itself, or [`INDIFFERENT`] once no operation will read it any more.
    fn settle(&self, state: u32, now: u32) -> u32;

    /// Whether every state permits everything that [`INDIFFERENT`] permits. This fails if an operation found "any value but
    /// this".
    fn indifferent_is_worst(&self) -> bool;

    /// Until when this state is needed, and when the next operation is called that may lead to it. Needed is what must be there at some
    /// moment before that call.
    fn outlook(&mut self, state: u32, now: u32) -> Outlook;
}

/// What a state has to expect.
#[derive(Clone, Copy)]
pub struct Outlook {
    /// The last call of an operation that needs the state, and returns before the state can be reached by an operation called later.
    pub needed: u32,
    /// The next call of an operation that leads to the state.
    pub made: u32,
}

/// The states of a register: its values.
pub struct RegisterStates {
    /// By value: until when an operation may read it.
    seen_until: Vec<u32>,
    /// By value: what it has to expect between two calls of operations that write it. `made` is the second one.
    outlooks: Vec<Outlook>,
    /// By value: where its outlooks begin, and which was asked for last.
    begins: Vec<u32>,
    latest: Vec<u32>,
    is_compared: bool,
}

impl RegisterStates {
    /// The states for these operations.
    pub fn of(operations: &[TimedOperation]) -> RegisterStates {
        let operands = |operation: &TimedOperation| match operation.action {
            Action::Cas(from, to) => from.max(to),
            Action::Read(value) | Action::Differs(value) | Action::Write(value) | Action::Append(value) => value,
        };
        let count =
            operations.iter().map(operands).filter(|value| *value != INDIFFERENT).max().unwrap_or(0) as usize + 1;
        let (mut begins, mut outlooks) = (vec![1; count + 1], Vec::new());
        let made = |operation: &TimedOperation| operation.action.makes().filter(|value| *value != INDIFFERENT);
        operations.iter().filter_map(made).for_each(|value| begins[value as usize] += 1);
        let mut sum = 0;
        for begin in &mut begins {
            sum += std::mem::replace(begin, sum);
        }
        outlooks.resize(sum as usize, Outlook { needed: 0, made: NEVER });
        let mut latest = begins[..count].to_vec();
        for operation in operations {
            if let Some(value) = made(operation) {
                let at = &mut latest[value as usize];
                outlooks[*at as usize].made = operation.call;
                *at += 1;
            }
        }
        latest.copy_from_slice(&begins[..count]);
        let mut values = RegisterStates { seen_until: vec![0; count], outlooks, begins, latest, is_compared: false };
        for TimedOperation { action, call, end } in operations {
            if *end != NEVER {
                if let Action::Differs(value) = action {
                    values.is_compared = true;
                    raise(&mut values.seen_until[*value as usize], *end);
                }
                if let Some(value) = action.needs() {
                    raise(&mut values.seen_until[value as usize], *end);
                    let outlook = values.find(value, *call);
                    if *end < outlook.made {
                        outlook.needed = *call;
                    }
                }
            }
        }
        values.follow_lost(operations);
        values
    }

    /// The outlook of a value.
    #[inline]
    fn find(&mut self, value: u32, now: u32) -> &mut Outlook {
        let at = &mut self.latest[value as usize];
        while self.outlooks[*at as usize].made <= now {
            *at += 1;
        }
        while *at > self.begins[value as usize] && self.outlooks[*at as usize - 1].made > now {
            *at -= 1;
        }
        &mut self.outlooks[*at as usize]
    }

    /// A lost compare-and-set needs its expected value for as long as its new value matters.
    fn follow_lost(&mut self, operations: &[TimedOperation]) {
        let lost = operations.iter().filter(|operation| !operation.returned());
        let mut steps: Vec<(u32, u32)> = lost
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

fn raise(place: &mut u32, to: u32) {
    *place = (*place).max(to);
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
    fn settle(&self, state: u32, now: u32) -> u32 {
        if state != INDIFFERENT && self.seen_until[state as usize] < now { INDIFFERENT } else { state }
    }

    fn indifferent_is_worst(&self) -> bool {
        !self.is_compared
    }

    #[inline]
    fn outlook(&mut self, state: u32, now: u32) -> Outlook {
        if state == INDIFFERENT { Outlook { needed: 0, made: 0 } } else { *self.find(state, now) }
    }
}
