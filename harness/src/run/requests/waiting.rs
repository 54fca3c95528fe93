//! Operations that are due and wait for a free client.
//!
//! Each node has a queue of its own, so the backlog of a slow node is not searched for each request to another.

use std::collections::{BTreeMap, VecDeque};

/// The operations that wait, by their positions in the plan.
#[derive(Debug, Default)]
pub(in crate::run) struct Waiting {
    /// By the node's position: when each came, as a count and in ns, and the operation.
    queues: BTreeMap<usize, VecDeque<(u64, u64, usize)>>,
    arrivals: u64,
    /// How many were not sent, because they had waited too long.
    pub shed: usize,
}

impl Waiting {
    pub(in crate::run) fn push(&mut self, now_ns: u64, node: usize, operation: usize) {
        self.arrivals += 1;
        self.queues.entry(node).or_default().push_back((self.arrivals, now_ns, operation));
    }

    /// The nodes for which operations wait, each with the arrival of its oldest one.
    pub(in crate::run) fn oldest(&self) -> impl Iterator<Item = (u64, usize)> {
        self.queues.iter().filter_map(|(node, queue)| Some((queue.front()?.0, *node)))
    }

    /// Takes the oldest operation for this node, with the time at which it came.
    pub(in crate::run) fn pop(&mut self, node: usize) -> Option<(u64, usize)> {
        let queue = self.queues.get_mut(&node)?;
        let (_, since_ns, operation) = queue.pop_front()?;
        if queue.is_empty() {
            self.queues.remove(&node);
        }
        Some((since_ns, operation))
    }

    pub(in crate::run) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    pub(in crate::run) fn len(&self) -> usize {
        self.queues.values().map(VecDeque::len).sum()
    }

    pub(in crate::run) fn clear(&mut self) {
        self.queues.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::Waiting;

    #[test]
    fn operations_leave_in_the_order_of_their_arrival() {
        let mut waiting = Waiting::default();
        [(1, 7), (0, 9), (1, 3)].into_iter().for_each(|(node, operation)| waiting.push(0, node, operation));
        assert_eq!(waiting.len(), 3);
        let next = || waiting.oldest().min().and_then(|(_, node)| waiting.pop(node)).map(|(_, operation)| operation);
        assert_eq!(std::iter::from_fn(next).collect::<Vec<_>>(), [7, 9, 3]);
        assert!(waiting.is_empty());
    }
}
