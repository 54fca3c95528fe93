//! Counts the operations that never returned. Each may take effect at any time after its call, or never. Those with the
//! same effect are interchangeable, so only their number matters.

use super::configuration::UsedUnanswered;
use super::operation::Action;
use super::states::{States, UNOBSERVED};

/// The operations that never returned, grouped by effect.
#[derive(Clone, Default)]
pub(super) struct UnansweredOperations {
    effects: Vec<Effect>,
}

/// An action, and how many unanswered operations have it.
#[derive(Clone)]
struct Effect {
    action: Action,
    count: usize,
}

impl UnansweredOperations {
    /// Whether there are none.
    pub(super) fn is_empty(&self) -> bool {
        self.effects.iter().all(|effect| effect.count == 0)
    }

    /// How many different effects there are.
    pub(super) fn len(&self) -> usize {
        self.effects.len()
    }

    /// The action of an effect.
    pub(super) fn action(&self, effect: u32) -> Action {
        self.effects[effect as usize].action
    }

    /// Whether an operation with this effect is left.
    pub(crate) fn is_left(&self, effect: u32, used: &UsedUnanswered) -> bool {
        self.effects[effect as usize].count > used.count(effect)
    }

    /// Whether an operation that leads to this state is left.
    pub(super) fn makes(&self, state: u32, used: &UsedUnanswered) -> bool {
        (0..self.effects.len() as u32)
            .any(|effect| self.action(effect).makes() == Some(state) && self.is_left(effect, used))
    }

    /// Adds an operation that will never return.
    pub(super) fn add(&mut self, action: Action) {
        match self.effects.iter_mut().find(|effect| effect.action == action) {
            Some(effect) => effect.count += 1,
            None => self.effects.push(Effect { action, count: 1 }),
        }
    }

    /// Merges writes of values that no operation will read any more, and drops effects that no longer matter. Returns
    /// the new numbers of the old effects, if anything changed.
    pub(super) fn compact(&mut self, states: &impl States, now: u32) -> Option<Vec<Option<u32>>> {
        let is_unobserved = |value: u32| states.merge_if_unobserved(value, now) == UNOBSERVED;
        let concerns_unobserved_value = |effect: &Effect| match effect.action {
            Action::Write(value) => value != UNOBSERVED && is_unobserved(value),
            Action::Cas(from, _) => is_unobserved(from),
            _ => false,
        };
        let is_obsolete = |effect: &Effect| effect.count == 0 || concerns_unobserved_value(effect);
        if !self.effects.iter().any(is_obsolete) {
            return None;
        }

        // Rebuild the list. A compare-and-set from an unobserved value is dropped, and all writes of such values become
        // one effect.
        let mut new_numbers = Vec::with_capacity(self.effects.len());
        for effect in std::mem::take(&mut self.effects) {
            let action = match effect.action {
                action if effect.count == 0 || matches!(action, Action::Cas(..)) && is_obsolete(&effect) => {
                    new_numbers.push(None);
                    continue;
                }
                Action::Write(_) if is_obsolete(&effect) => Action::Write(UNOBSERVED),
                other => other,
            };
            let number = self.effects.iter().position(|other| other.action == action);
            let number = number.unwrap_or_else(|| {
                self.effects.push(Effect { action, count: 0 });
                self.effects.len() - 1
            });
            self.effects[number].count += effect.count;
            new_numbers.push(Some(number as u32));
        }
        Some(new_numbers)
    }

    /// Removes one operation with this effect, because every configuration has used it.
    pub(super) fn consume(&mut self, effect: u32) {
        self.effects[effect as usize].count -= 1;
    }
}
