//! Keeps only the configurations that no other one dominates.
//!
//! The search calls these methods while it handles a return. They work on `Search::configurations`, the configurations
//! that will remain after that return. A beam search may also drop one that is not quite dominated, and then sets
//! `has_dropped`.

use super::{Search, SearchMode};
use crate::linearizability::configuration::Configuration;
use crate::linearizability::slots::Slots;
use crate::linearizability::states::{States, UNOBSERVED};

impl<T: States, S: Slots> Search<'_, T, S> {
    /// Keeps a configuration for after the return, unless another one dominates it.
    pub(super) fn keep_unless_dominated(&mut self, new: Configuration<S>) {
        let mut kept = std::mem::take(&mut self.configurations);
        self.spend(kept.len());
        if !kept.iter().any(|other| self.dominates(other, &new)) {
            kept.retain(|other| !self.dominates(&new, other));
            kept.push(new);
        }
        self.configurations = kept;
    }

    /// Whether everything that can follow `worse` can also follow `better`.
    fn dominates(&mut self, better: &Configuration<S>, worse: &Configuration<S>) -> bool {
        // `better` must require no operation that `worse` does not. `x.is_within(y, z)` tests that x is a subset of the
        // union of y and z.
        let has_same_state = better.state == worse.state;
        let requires_less = match has_same_state {
            true => better.required.is_within(&worse.required, &worse.required),
            // From the unobserved state only a write leads on, and a write hides earlier writes and appends.
            false if worse.state == UNOBSERVED && self.states.unobserved_is_worst() => {
                better.required.is_within(&worse.required, &self.open_writes)
            }
            false => false,
        };

        // `better` must also have every operation available that `worse` has.
        if !requires_less || !worse.available.is_within(&better.available, &better.available) {
            return false;
        }

        // And it must have used no unanswered operation that `worse` has left. A beam search only compares how many
        // they have used, which may drop the only valid order.
        let uses_no_more = better.used.is_within(&worse.used);
        if self.mode == SearchMode::Beam && has_same_state && !uses_no_more && better.used.len() <= worse.used.len() {
            self.has_dropped = true;
            return true;
        }
        uses_no_more
    }

    /// Removes the unanswered operations that every configuration has used.
    pub(super) fn retire_used_unanswered(&mut self) {
        let Some(first) = self.configurations.first() else { return };
        for effect in first.used.effects().to_vec() {
            if self.configurations.iter().all(|configuration| configuration.used.count(effect) > 0) {
                self.configurations.iter_mut().for_each(|configuration| configuration.used.remove_one(effect));
                self.unanswered.consume(effect);
            }
        }
    }
}
