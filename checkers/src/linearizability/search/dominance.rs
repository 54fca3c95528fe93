//! Keeps only configurations that no other one beats.

use super::{Search, SearchMode};
use crate::linearizability::configuration::Configuration;
use crate::linearizability::slots::Slots;
use crate::linearizability::states::{INDIFFERENT, States};

impl<T: States, S: Slots> Search<'_, T, S> {
    /// Keeps a configuration for after the return, unless another one beats it.
    pub(super) fn keep(&mut self, new: Configuration<S>) {
        let mut kept = std::mem::take(&mut self.configurations);
        self.spend(kept.len());
        if !kept.iter().any(|other| self.beats(other, &new)) {
            kept.retain(|other| !self.beats(&new, other));
            kept.push(new);
        }
        self.configurations = kept;
    }

    /// Whether everything that can follow `b` can also follow `a`.
    fn beats(&mut self, a: &Configuration<S>, b: &Configuration<S>) -> bool {
        let is_same = a.state == b.state;
        let has_fewer_duties = match is_same {
            true => a.duties.is_within(&b.duties, &b.duties),
            // From there only a write leads on, and a write hides earlier writes and appends.
            false if b.state == INDIFFERENT && self.states.indifferent_is_worst() => {
                a.duties.is_within(&b.duties, &self.unconditional)
            }
            false => false,
        };
        if !has_fewer_duties || !b.options.is_within(&a.options, &a.options) {
            return false;
        }
        let spends_no_more = a.spent.is_within(&b.spent);
        if self.mode == SearchMode::Narrow && is_same && !spends_no_more && a.spent.len() <= b.spent.len() {
            self.has_dropped = true;
            return true;
        }
        spends_no_more
    }

    /// Removes lost operations that every configuration has used.
    pub(super) fn retire_spent(&mut self) {
        let Some(first) = self.configurations.first() else { return };
        for kind in first.spent.kinds().to_vec() {
            if self.configurations.iter().all(|configuration| configuration.spent.count(kind) > 0) {
                self.configurations.iter_mut().for_each(|configuration| configuration.spent.forgive(kind));
                self.lost.consume(kind);
            }
        }
    }
}
