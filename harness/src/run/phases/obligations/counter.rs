//! Tracks whether the copies of a replicated counter have converged on all correct nodes. The drain waits for that.
//!
//! The conductor reports each acknowledged add and each read. These methods use only `counter` and the set of `correct`
//! nodes.

use std::collections::BTreeMap;

use super::Obligations;

/// A counter with a copy on every node.
#[derive(Debug, Default)]
pub(super) struct Counter {
    /// The sum of acknowledged adds; `None` if there were none.
    sum: Option<i64>,
    /// The last value from each node.
    last_reads: BTreeMap<usize, i64>,
}

impl Obligations {
    /// Records an add to the counter.
    pub(crate) fn record_counter_add(&mut self, delta: i64) {
        self.counter.sum = Some(self.counter.sum.unwrap_or(0).saturating_add(delta));
    }

    /// Discards the reads of the counter, which may have been correct only at their time.
    pub(crate) fn forget_counter_reads(&mut self) {
        self.counter.last_reads.clear();
    }

    /// Records the counter's value on `node`.
    pub(crate) fn record_counter_read(&mut self, node: usize, value: i64) {
        self.counter.last_reads.insert(node, value);
    }

    /// Whether every node has reported exactly the sum of acknowledged adds, if there is a counter.
    pub(crate) fn is_counter_exact(&self) -> bool {
        let Counter { sum, last_reads } = &self.counter;
        sum.is_none_or(|sum| self.correct.iter().all(|node| last_reads.get(&node) == Some(&sum)))
    }

    /// The number of nodes whose counter is behind. Adds without a reply may or may not count, so no node is behind if
    /// all agree.
    pub(super) fn lagging_counters(&self) -> usize {
        let Counter { sum: Some(sum), last_reads } = &self.counter else { return 0 };
        let values: Vec<Option<&i64>> = self.correct.iter().map(|node| last_reads.get(&node)).collect();
        let do_all_agree = values.array_windows().all(|[first, second]| first == second) && !values.contains(&None);
        if do_all_agree { 0 } else { values.iter().filter(|value| **value != Some(sum)).count().max(1) }
    }
}
