//! The event queue: the next events in virtual time.
//!
//! Events at the same time are ordered by a hash of the seed and the event. So different seeds explore different
//! orders, independent of the order of entry.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

/// Events by their times.
#[derive(Debug)]
pub(super) struct EventQueue<E> {
    entries: BinaryHeap<Entry<E>>,
    pushed_count: u64,
}

#[derive(Debug)]
struct Entry<E> {
    at_ns: u64,
    tie_break: u64,
    /// Events with the same time and `tie_break` keep the order in which they were added.
    sequence: u64,
    /// Events are large, and the heap moves its entries often.
    event: Box<E>,
}

impl<E> Default for EventQueue<E> {
    fn default() -> Self {
        Self { entries: BinaryHeap::new(), pushed_count: 0 }
    }
}

impl<E> EventQueue<E> {
    /// Adds an event; `tie_break` decides the order of events at the same time.
    pub(super) fn push(&mut self, at_ns: u64, tie_break: u64, event: E) {
        self.pushed_count += 1;
        self.entries.push(Entry { at_ns, tie_break, sequence: self.pushed_count, event: Box::new(event) });
    }

    /// Removes the `wanted` events, in their order.
    pub(crate) fn remove_matching(&mut self, wanted: impl Fn(u64, &E) -> bool) -> Vec<(u64, E)> {
        let (taken, left): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.entries).into_iter().partition(|entry| wanted(entry.at_ns, &entry.event));
        self.entries = left.into();
        let mut taken: Vec<Entry<E>> = taken;
        taken.sort_by_key(Entry::sort_key);
        taken.into_iter().map(|entry| (entry.at_ns, *entry.event)).collect()
    }

    /// The time of the next event.
    pub(super) fn next_ns(&self) -> Option<u64> {
        self.entries.peek().map(|entry| entry.at_ns)
    }

    /// The next event.
    pub(super) fn pop(&mut self) -> Option<E> {
        self.entries.pop().map(|entry| *entry.event)
    }
}

impl<E> Entry<E> {
    fn sort_key(&self) -> (u64, u64, u64) {
        (self.at_ns, self.tie_break, self.sequence)
    }
}

/// The heap returns its greatest entry first, so the greatest is the earliest event.
impl<E> Ord for Entry<E> {
    fn cmp(&self, other: &Self) -> Ordering {
        other.sort_key().cmp(&self.sort_key())
    }
}

impl<E> PartialOrd for Entry<E> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<E> PartialEq for Entry<E> {
    fn eq(&self, other: &Self) -> bool {
        self.sort_key() == other.sort_key()
    }
}

impl<E> Eq for Entry<E> {}

#[cfg(test)]
mod tests {
    use super::EventQueue;

    #[test]
    fn events_come_by_time_then_by_tie_then_as_entered() {
        let mut queue = EventQueue::default();
        for (at_ns, tie_break, name) in [(2, 1, "d"), (1, 9, "b"), (1, 9, "c"), (1, 3, "a")] {
            queue.push(at_ns, tie_break, name);
        }
        assert_eq!(queue.next_ns(), Some(1));
        assert_eq!(queue.remove_matching(|at_ns, name| at_ns == 1 && *name != "b"), [(1, "a"), (1, "c")]);
        let order: Vec<&str> = std::iter::from_fn(|| queue.pop()).collect();
        assert_eq!(order, ["b", "d"]);
    }
}
