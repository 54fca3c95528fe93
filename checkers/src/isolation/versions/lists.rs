//! Orders the appends to a list and finds the anomalies that its reads show directly, as Elle's list-append checker
//! does.
//!
//! The longest read gives the order of the appends; those that no read shows come after all of them. A read is stored
//! as [`Access::Prefix`], a length of the longest read, or else as [`Access::Divergent`].
//!
//! There are two passes, because only the first, over all keys, shows which transactions committed. `trace_list` finds
//! the append of each element. `order_list` then gives each append its position in the list, and each micro-operation
//! its [base](Versions::base).
//!
//! `Versions::of` calls both for each list. They fill in `bases`, `list_positions`, `has_unknown_order` and
//! `anomalies`.

use super::{Interpretation, Versions, Writes, by_transaction};
use crate::isolation::anomalies::Anomaly;
use crate::ledger::transactions::micro_ops::Scalar;
use crate::ledger::transactions::{Access, NONE};

/// A list whose elements have been traced to their appends.
pub(super) struct List {
    /// The key of the list.
    pub key: u32,
    /// By position, as far as that is certain: the append, or [`NONE`] if there is none that may have taken effect.
    appends: Vec<u32>,
}

impl Versions<'_> {
    /// Finds the append of each element. `ops` are the micro-operations on the key, and `writes` its appends by value.
    pub(super) fn trace_list(&mut self, key: u32, ops: &[u32], writes: &Writes) -> List {
        let history = self.history;
        let longest = &history.keys[key as usize].longest;

        // By position: the first read that has it.
        let mut first_readers = Vec::with_capacity(longest.len());
        for &op in ops {
            match history.op(op).access {
                Access::Prefix(length) if length as usize > first_readers.len() => {
                    first_readers.resize(length as usize, op)
                }
                // `Access::Read` returned something other than a list. Null counts as the empty list.
                Access::Read(value) if value != Scalar::NULL => self.anomalies.add(Anomaly::NoList { read: op }),
                _ => {}
            }
        }
        let mut appends = self.trace_elements(longest, |position| first_readers[position], writes);

        // A read that is no prefix of the longest one leaves the order uncertain from where the two differ.
        for &read in ops.iter().filter(|op| matches!(history.op(**op).access, Access::Divergent(_))) {
            let list = history.list(read).unwrap_or_default();
            let position = list.iter().zip(longest).take_while(|(a, b)| a == b).count();
            self.anomalies.add(Anomaly::Incompatible {
                read,
                other: first_readers[position],
                position: position as u32,
            });
            self.trace_elements(list, |_| read, writes);
            appends.truncate(position);
        }

        for transaction_ops in by_transaction(history, ops) {
            self.check_internal_consistency(transaction_ops);
        }

        // If an element was appended twice, we can't tell which append was read. A cautious analysis stops there.
        let has_repeated_value = writes.0.array_windows().any(|[first, second]| first.0 == second.0);
        if has_repeated_value
            && let Some(position) = longest.iter().position(|element| writes.possible(*element).len() > 1)
        {
            // Remember the history's first such key and element.
            self.ambiguous_value.get_or_insert((key, longest[position]));
            if self.interpretation == Interpretation::Cautious {
                appends.truncate(position);
            }
        }
        List { key, appends }
    }

    /// The append of each element of a list. Equal elements are given to their appends in order. `reader` returns the
    /// read to blame for a position.
    fn trace_elements(&mut self, list: &[Scalar], reader: impl Fn(usize) -> u32, writes: &Writes) -> Vec<u32> {
        let mut sorted: Vec<(Scalar, usize)> = list.iter().copied().zip(0..).collect();
        sorted.sort_unstable();

        let mut appends = vec![NONE; list.len()];
        for equal in sorted.chunk_by(|a, b| a.0 == b.0) {
            let (element, first_position) = equal[0];

            // Without an append that may have taken effect, this is an aborted read or garbage.
            let possible = writes.possible(element);
            if possible.is_empty() {
                self.report_unwritten_value(reader(first_position), element, writes);
            }

            // More occurrences than appends are duplicates, unless a transaction that we couldn't parse appended them.
            if self.history.malformed.is_none()
                && let Some((_, position)) = equal.get(possible.len().max(1))
            {
                self.anomalies.add(Anomaly::Duplicate { read: reader(*position), element });
            }

            if possible.len() == 1 || self.interpretation == Interpretation::Likeliest {
                for ((_, position), (.., append)) in equal.iter().zip(possible) {
                    appends[*position] = *append;
                    // The read proves that the append's transaction committed, even if it got no reply.
                    self.mark_observed(*append, reader(*position));
                }
            }
        }
        appends
    }

    /// Checks that each read of a transaction is its previous read plus its appends since then.
    fn check_internal_consistency(&mut self, transaction_ops: &[u32]) {
        if transaction_ops.len() <= 1 {
            return;
        }

        let mut previous_read: Option<&[Scalar]> = None;
        let mut appended: Vec<Scalar> = Vec::new();
        for &op in transaction_ops {
            if let Access::Write(element) = self.history.op(op).access {
                appended.push(element);
            } else if let Some(list) = self.history.list(op) {
                if list.strip_suffix(&appended[..]).is_none_or(|rest| previous_read.is_some_and(|known| known != rest))
                {
                    return self.anomalies.add(Anomaly::Internal { read: op });
                }
                previous_read = Some(list);
                appended.clear();
            }
        }
    }

    /// Gives the appends and reads of a list their bases.
    pub(super) fn order_list(&mut self, list: &List, ops: &[u32]) {
        // The first append follows the empty list, which has a version number of its own.
        let mut last_seen = self.initial(list.key);
        for (&append, list_position) in list.appends.iter().zip(0..).filter(|(append, _)| **append != NONE) {
            self.bases[append as usize] = last_seen;
            self.list_positions[append as usize] = list_position;
            last_seen = append;
        }

        let mut unseen_writers = 0;
        for transaction_ops in by_transaction(self.history, ops) {
            if self.is_committed(self.history.op(transaction_ops[0]).transaction) {
                if self.order_appends(transaction_ops, last_seen) {
                    unseen_writers += 1;
                }
                self.order_reads(list, transaction_ops);
            }
        }

        // Nothing orders the unseen appends of different transactions, so they leave the key's version order unknown.
        self.has_unknown_order[list.key as usize] = unseen_writers > 1;
    }

    /// Puts the unseen appends of a transaction after the last version that was seen. Returns whether there are any.
    /// Also checks that the seen ones are in the transaction's order.
    fn order_appends(&mut self, transaction_ops: &[u32], last_seen: u32) -> bool {
        let mut base = last_seen;
        let mut previous = None;
        for &append in transaction_ops.iter().filter(|op| self.history.op(**op).is_write()) {
            // An unseen append has the position `NONE`, which is `u32::MAX`, so it compares as later than all seen
            // ones.
            if self.list_positions[append as usize] == NONE {
                self.bases[append as usize] = std::mem::replace(&mut base, append);
            } else if let Some(first) = previous.filter(|first| self.list_position(*first) > self.list_position(append))
            {
                self.anomalies.add(Anomaly::Reordered { first, second: append });
            }
            previous = Some(append);
        }
        base != last_seen
    }

    /// Gives the reads of one transaction their bases. Reports those that show a later append of their own transaction,
    /// or an intermediate one of another.
    fn order_reads(&mut self, list: &List, transaction_ops: &[u32]) {
        // Go backwards, and track which of the transaction's later appends comes first in the list. No read may contain
        // it.
        let mut earliest_later_append: Option<u32> = None;
        for &op in transaction_ops.iter().rev() {
            let length = match self.history.op(op).access {
                Access::Write(_) => {
                    if earliest_later_append.is_none_or(|earliest_later_append| {
                        self.list_position(op) <= self.list_position(earliest_later_append)
                    }) {
                        earliest_later_append = Some(op);
                    }
                    continue;
                }
                Access::Prefix(length) => length,
                Access::Read(Scalar::NULL) => 0,
                Access::Read(_) | Access::Divergent(_) => continue,
            };
            if let Some(write) = earliest_later_append
                .filter(|earliest_later_append| self.list_position(*earliest_later_append) < length)
            {
                self.anomalies.add(Anomaly::Future { read: op, write });
            }

            let Some(last_position) = length.checked_sub(1) else {
                self.bases[op as usize] = self.initial(list.key);
                continue;
            };
            let Some(&write) = list.appends.get(last_position as usize).filter(|append| **append != NONE) else {
                continue;
            };

            // A read that ends with its own transaction's append needs no base: the order of the appends says as much.
            if self.writer(write) != self.writer(op) {
                self.bases[op as usize] = write;
                // Others may only see a transaction's last append to the key.
                if !self.is_last_write[write as usize] {
                    self.anomalies.add(Anomaly::Intermediate { read: op, write });
                }
            }
        }
    }
}
