//! The unit of the linearizability search: one possible course of events so far.
//!
//! An operation is open between its call and its return. `S` is a set of the slots that open operations occupy.
//!
//! Given the same state, one [`Configuration`] dominates another if it has no more required operations, no fewer
//! available ones, and has used no more of the operations that never returned.

use super::slots::Slots;

/// One possible course of events so far.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Configuration<S> {
    /// The state of the object.
    pub state: u32,
    /// Open operations that must take effect before they return.
    pub required: S,
    /// Open operations that may change the state.
    pub available: S,
    /// The operations that have taken effect in this configuration although they never returned.
    pub used: UsedUnanswered,
}

impl<S: Slots> Configuration<S> {
    /// The configuration after the operation in this slot has returned.
    pub(super) fn without(mut self, slot: usize) -> Self {
        self.required.remove(slot);
        self.available.remove(slot);
        self
    }
}

/// The used operations that never returned: the numbers of their effects in rising order, each as often as it was used.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct UsedUnanswered(Vec<u32>);

impl UsedUnanswered {
    /// How often this effect was used.
    pub(super) fn count(&self, effect: u32) -> usize {
        self.0.iter().filter(|other| **other == effect).count()
    }

    /// How many were used in all.
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Adds one use.
    pub(super) fn add(&mut self, effect: u32) {
        let at = self.0.partition_point(|other| *other <= effect);
        self.0.insert(at, effect);
    }

    /// Removes one use of this effect.
    pub(crate) fn remove_one(&mut self, effect: u32) {
        if let Ok(at) = self.0.binary_search(&effect) {
            self.0.remove(at);
        }
    }

    /// The effects, each repeated as often as it was used.
    pub(super) fn effects(&self) -> &[u32] {
        &self.0
    }

    /// Forgets everything.
    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// Whether `other` used all of these too, at least as often. Both lists are sorted, so one pass is enough.
    pub(super) fn is_within(&self, other: &UsedUnanswered) -> bool {
        let mut others = other.0.iter();
        self.0.len() <= other.0.len() && self.0.iter().all(|effect| others.any(|other| other == effect))
    }

    /// Renumbers the effects. Drops those without a new number, which no longer matter.
    pub(super) fn renumber(&mut self, numbers: &[Option<u32>]) {
        self.0 = self.0.iter().filter_map(|effect| numbers[*effect as usize]).collect();
        self.0.sort_unstable();
    }
}
