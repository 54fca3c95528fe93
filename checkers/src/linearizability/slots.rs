//! Sets of small numbers: the operations that are open at the same time, each in its own slot.
//!
//! 64 slots fit into one machine word, which is enough for nearly every object. Larger sets are a list of words.

use std::hash::Hash;

/// A set of slots.
pub(super) trait Slots: Clone + Default + Eq + Hash {
    /// Whether the set contains a slot.
    fn has(&self, slot: usize) -> bool;
    /// Inserts a slot.
    fn insert(&mut self, slot: usize);
    /// Removes a slot.
    fn remove(&mut self, slot: usize);
    /// Removes all slots of another set.
    fn subtract(&mut self, other: &Self);
    /// Whether every slot is in at least one of the two other sets.
    fn is_within(&self, other: &Self, third: &Self) -> bool;
    /// The slots, in rising order.
    fn iter(&self) -> impl Iterator<Item = usize>;
    /// Keeps the slots for which `keeps` returns true. Returns whether any was removed.
    fn retain(&mut self, keeps: impl FnMut(usize) -> bool) -> bool;
}

/// The slots of one word.
fn set_bits(mut word: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let slot = word.trailing_zeros() as usize;
        word &= word.wrapping_sub(1);
        (slot < 64).then_some(slot)
    })
}

impl Slots for u64 {
    #[inline]
    fn has(&self, slot: usize) -> bool {
        self >> slot & 1 == 1
    }

    #[inline]
    fn insert(&mut self, slot: usize) {
        *self |= 1 << slot;
    }

    #[inline]
    fn remove(&mut self, slot: usize) {
        *self &= !(1 << slot);
    }

    #[inline]
    fn subtract(&mut self, other: &Self) {
        *self &= !other;
    }

    #[inline]
    fn is_within(&self, other: &Self, third: &Self) -> bool {
        self & !other & !third == 0
    }

    #[inline]
    fn iter(&self) -> impl Iterator<Item = usize> {
        set_bits(*self)
    }

    #[inline]
    fn retain(&mut self, mut keeps: impl FnMut(usize) -> bool) -> bool {
        let before = *self;
        for slot in set_bits(before) {
            if !keeps(slot) {
                *self &= !(1 << slot);
            }
        }
        *self != before
    }
}

/// Any number of slots. The last word is never zero, so that equal sets are equal lists.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct WideSlots(Vec<u64>);

impl WideSlots {
    /// The word with this index; 0 beyond the last.
    fn word(&self, at: usize) -> u64 {
        self.0.get(at).copied().unwrap_or(0)
    }

    /// Removes the zero words at the end.
    fn trim(&mut self) {
        while self.0.last() == Some(&0) {
            self.0.pop();
        }
    }
}

impl Slots for WideSlots {
    fn has(&self, slot: usize) -> bool {
        self.word(slot / 64).has(slot % 64)
    }

    fn insert(&mut self, slot: usize) {
        if self.0.len() <= slot / 64 {
            self.0.resize(slot / 64 + 1, 0);
        }
        self.0[slot / 64].insert(slot % 64);
    }

    fn remove(&mut self, slot: usize) {
        if let Some(word) = self.0.get_mut(slot / 64) {
            word.remove(slot % 64);
        }
        self.trim();
    }

    fn subtract(&mut self, other: &Self) {
        self.0.iter_mut().zip(&other.0).for_each(|(word, other)| word.subtract(other));
        self.trim();
    }

    fn is_within(&self, other: &Self, third: &Self) -> bool {
        self.0.iter().enumerate().all(|(at, word)| word.is_within(&other.word(at), &third.word(at)))
    }

    fn iter(&self) -> impl Iterator<Item = usize> {
        self.0.iter().enumerate().flat_map(|(at, word)| set_bits(*word).map(move |slot| 64 * at + slot))
    }

    fn retain(&mut self, mut keeps: impl FnMut(usize) -> bool) -> bool {
        let mut changed = false;
        for (at, word) in self.0.iter_mut().enumerate() {
            changed |= word.retain(|slot| keeps(64 * at + slot));
        }
        self.trim();
        changed
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// Applies the same steps to a set of slots and to one of the standard library.
    fn agree<S: Slots>(steps: &[(usize, bool)], others: &[usize]) {
        let (mut set, mut naive) = (S::default(), BTreeSet::new());
        for (slot, is_in) in steps {
            if *is_in {
                set.insert(*slot)
            } else {
                set.remove(*slot)
            }
            if *is_in {
                naive.insert(*slot)
            } else {
                naive.remove(slot)
            };
        }
        let mut other = S::default();
        others.iter().for_each(|slot| other.insert(*slot));
        assert!(set.iter().eq(naive.iter().copied()));
        let all_in = naive.iter().all(|slot| others.contains(slot));
        assert_eq!(set.is_within(&other, &S::default()), all_in);
        assert_eq!(set.is_within(&S::default(), &other), all_in);
        let mut odd = set.clone();
        assert_eq!(odd.retain(|slot| slot % 2 == 1), naive.iter().any(|slot| slot % 2 == 0));
        assert!(odd.iter().eq(naive.iter().copied().filter(|slot| slot % 2 == 1)));
        set.subtract(&other);
        naive.retain(|slot| !others.contains(slot));
        assert!(set.iter().eq(naive.iter().copied()));
        let mut rebuilt = S::default();
        naive.iter().for_each(|slot| rebuilt.insert(*slot));
        assert!(set == rebuilt && naive.iter().all(|slot| set.has(*slot)));
    }

    proptest! {
        #[test]
        fn a_set_of_slots_is_a_set(
            steps in prop::collection::vec((0_usize..64, any::<bool>()), 0..40),
            others in prop::collection::vec(0_usize..64, 0..40),
        ) {
            agree::<u64>(&steps, &others);
            agree::<WideSlots>(&steps, &others);
            let far = |slot: &usize| slot * 7;
            let steps: Vec<_> = steps.iter().map(|(slot, is_in)| (far(slot), *is_in)).collect();
            agree::<WideSlots>(&steps, &others.iter().map(far).collect::<Vec<_>>());
        }
    }
}
