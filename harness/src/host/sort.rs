//! A sort that is quick to compile. Each use of `sort_by_key` gets its own copy of the algorithm; here all share one.

use std::cmp::Ordering;

pub(crate) trait StableSort<T> {
    /// Like `sort_by_key`, and stable too, but slower. It is for code that runs rarely, or on short lists.
    fn stable_sort_by_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K);
}

impl<T> StableSort<T> for [T] {
    fn stable_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        for (one, other) in swaps(self.len(), &mut |one, other| key(&self[one]).cmp(&key(&self[other]))) {
            self.swap(one, other);
        }
    }
}

/// The swaps that sort `length` items, which are compared by their original positions.
fn swaps(length: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<(usize, usize)> {
    let mut sources = Vec::from_iter(0..length);
    let mut swaps = Vec::new();
    sources.sort_by(|one, other| compare(*one, *other));
    // Follow each cycle of the permutation, and mark its positions as done.
    for start in 0..length {
        let mut at = start;
        while sources[at] != start {
            let source = std::mem::replace(&mut sources[at], at);
            swaps.push((at, source));
            at = source;
        }
        sources[at] = at;
    }
    swaps
}

#[cfg(test)]
mod tests {
    use super::StableSort;

    proptest::proptest! {
        #[test]
        fn it_agrees_with_the_standard_library(items: Vec<u8>) {
            let (mut ours, mut theirs) = (items.clone(), items);
            ours.stable_sort_by_key(|item| item % 7);
            theirs.sort_by_key(|item| item % 7);
            assert_eq!(ours, theirs);
        }
    }
}
