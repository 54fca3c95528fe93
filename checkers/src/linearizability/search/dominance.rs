//! Keeps only the configurations that no other one dominates.

use super::{Search, SearchMode};
use crate::linearizability::configuration::Configuration;
use crate::linearizability::slots::Slots;
use crate::linearizability::states::{States, UNOBSERVED};

impl<T: States, S: Slots> Search<'_, T, S> {
    /// Keeps a configuration for after the return, unless another one dominates it.
    pub(super) fn keep(&mut self, new: Configuration<S>) {
        let mut kept = std::mem::take(&mut self.configurations);
        self.spend(kept.len());
        if !kept.iter().any(|other| self.dominates(other, &new)) {
            kept.retain(|other| !self.dominates(&new, other));
            kept.push(new);
        }
        self.configurations = kept;
    }

    /// Whether everything that can follow `b` can also follow `a`.
    fn dominates(&mut self, a: &Configuration<S>, b: &Configuration<S>) -> bool {
        let is_same = a.state == b.state;
        let requires_less = match is_same {
            true => a.required.is_within(&b.required, &b.required),
            // From the unobserved state only a write leads on, and a write hides earlier writes and appends.
            false if b.state == UNOBSERVED && self.states.unobserved_is_worst() => {
                a.required.is_within(&b.required, &self.unconditional)
            }
            false => false,
        };
        if !requires_less || !b.available.is_within(&a.available, &a.available) {
            return false;
        }
        let uses_no_more = a.used.is_within(&b.used);
        if self.mode == SearchMode::Beam && is_same && !uses_no_more && a.used.len() <= b.used.len() {
            self.has_dropped = true;
            return true;
        }
        uses_no_more
    }

    /// Removes the unanswered operations that every configuration has used.
    pub(super) fn retire_used(&mut self) {
        let Some(first) = self.configurations.first() else { return };
        for effect in first.used.effects().to_vec() {
            if self.configurations.iter().all(|configuration| configuration.used.count(effect) > 0) {
                self.configurations.iter_mut().for_each(|configuration| configuration.used.remove_one(effect));
                self.unanswered.consume(effect);
            }
        }
    }
}
