//! Lost operations: those that never returned. Each may take effect at any time after its call, or never. Operations with the
//! same effect form one kind, with a count.

use super::configuration::Spent;
use super::operation::Action;
use super::states::{INDIFFERENT, States};

/// Lost operations, grouped by effect.
#[derive(Clone, Default)]
pub struct LostOperations {
    kinds: Vec<Kind>,
}

#[derive(Clone)]
struct Kind {
    action: Action,
    count: usize,
}

impl LostOperations {
    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.kinds.iter().all(|kind| kind.count == 0)
    }

    /// How many kinds there are.
    pub fn len(&self) -> usize {
        self.kinds.len()
    }

    /// The effect of a kind.
    pub fn action(&self, kind: u32) -> Action {
        self.kinds[kind as usize].action
    }

    /// Whether an operation of this kind is left.
    pub fn is_left(&self, kind: u32, spent: &Spent) -> bool {
        self.kinds[kind as usize].count > spent.count(kind)
    }

    /// Whether an operation that leads to this state is left.
    pub fn makes(&self, state: u32, spent: &Spent) -> bool {
        (0..self.kinds.len() as u32).any(|kind| self.action(kind).makes() == Some(state) && self.is_left(kind, spent))
    }

    /// Adds an operation that will never return.
    pub fn add(&mut self, action: Action) {
        match self.kinds.iter_mut().find(|kind| kind.action == action) {
            Some(kind) => kind.count += 1,
            None => self.kinds.push(Kind { action, count: 1 }),
        }
    }

    /// Merges writes of values that no operation will read any more, and drops kinds without effect. Returns the new numbers of
    /// the old kinds, if anything changed.
    pub fn tidy(&mut self, states: &impl States, now: u32) -> Option<Vec<Option<u32>>> {
        let is_indifferent = |value: u32| states.settle(value, now) == INDIFFERENT;
        let fades = |kind: &Kind| match kind.action {
            Action::Write(value) => value != INDIFFERENT && is_indifferent(value),
            Action::Cas(from, _) => is_indifferent(from),
            _ => false,
        };
        let fades = |kind: &Kind| kind.count == 0 || fades(kind);
        if !self.kinds.iter().any(fades) {
            return None;
        }
        let mut numbers = Vec::with_capacity(self.kinds.len());
        for kind in std::mem::take(&mut self.kinds) {
            let action = match kind.action {
                action if kind.count == 0 || matches!(action, Action::Cas(..)) && fades(&kind) => {
                    numbers.push(None);
                    continue;
                }
                Action::Write(_) if fades(&kind) => Action::Write(INDIFFERENT),
                other => other,
            };
            let at = self.kinds.iter().position(|other| other.action == action);
            let at = at.unwrap_or_else(|| {
                self.kinds.push(Kind { action, count: 0 });
                self.kinds.len() - 1
            });
            self.kinds[at].count += kind.count;
            numbers.push(Some(at as u32));
        }
        Some(numbers)
    }

    /// Removes one operation of this kind, because every configuration has used it.
    pub fn consume(&mut self, kind: u32) {
        self.kinds[kind as usize].count -= 1;
    }
}
