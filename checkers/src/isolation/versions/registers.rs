//! Orders the versions of a register. A transaction that reads a register and then writes it puts its version after the
//! one that it read, as Maelstrom assumes (`wfr-keys`). Of a blind write it is only known that it follows the initial
//! state.
//!
//! `Versions::of` calls `trace_register` for every register, and then `order_register`, once it knows which
//! transactions committed. They fill in `bases`, `has_unknown_order` and `anomalies`.

use super::{Interpretation, Versions, Writes, by_transaction};
use crate::isolation::anomalies::Anomaly;
use crate::ledger::transactions::Access;
use crate::ledger::transactions::micro_ops::Scalar;

/// How many equal writes on each side of a read are searched for one that it can have returned.
const CANDIDATES_MAX: usize = 16;

impl Versions<'_> {
    /// Finds the write that each read returned.
    pub(super) fn trace_register(&mut self, key: u32, ops: &[u32], writes: &Writes) {
        let history = self.history;
        for transaction_ops in by_transaction(history, ops) {
            // What the transaction last read or wrote, and what it last wrote.
            let mut last_value = None;
            let mut last_written = None;
            for &op in transaction_ops {
                let value = match history.op(op).access {
                    Access::Write(value) => {
                        last_value = Some(value);
                        last_written = Some(value);
                        continue;
                    }
                    Access::Read(value) => value,
                    // Nobody writes this key, and it was read as an empty list.
                    Access::Prefix(_) | Access::Divergent(_) => Scalar::NULL,
                };
                if last_value.replace(value).is_some_and(|last_value| last_value != value) {
                    self.anomalies.add(Anomaly::Internal { read: op });
                }
                if last_written != Some(value) {
                    self.trace_read(key, op, value, writes);
                }
            }
        }
    }

    /// Finds the write of `value` that a read returned, and makes it the read's base or reports an anomaly.
    fn trace_read(&mut self, key: u32, read: u32, value: Scalar, writes: &Writes) {
        // Choose the write. `None` stands for the initial state.
        let is_initial = value == Scalar::NULL || Some(value) == self.history.initially;
        let write = match (writes.possible(value), is_initial) {
            ([], false) => return self.report_unwritten_value(read, value, writes),
            ([], true) => None,
            ([(.., write)], false) => Some(*write),
            (possible, _) => {
                // Several writes, or the initial state and a write, have this value.
                self.ambiguous_value.get_or_insert((key, value));
                if self.interpretation == Interpretation::Cautious {
                    return;
                }

                // The likeliest one is the nearest last write of another transaction, preferably an earlier one.
                let (earlier, later) = possible.split_at(possible.partition_point(|(.., write)| *write < read));
                let nearest = earlier
                    .iter()
                    .rev()
                    .take(CANDIDATES_MAX)
                    .chain(later.iter().take(CANDIDATES_MAX).filter(|_| !is_initial));
                let fits =
                    |write: &u32| self.is_last_write[*write as usize] && self.writer(*write) != self.writer(read);
                nearest.map(|(.., write)| *write).find(fits).or((!is_initial).then_some(possible[0].2))
            }
        };

        match write {
            None => self.bases[read as usize] = self.initial(key),
            Some(write) if self.writer(write) == self.writer(read) => {
                if write > read {
                    self.anomalies.add(Anomaly::Future { read, write });
                }
            }
            Some(write) => {
                self.mark_observed(write, read);
                if self.is_last_write[write as usize] {
                    self.bases[read as usize] = write;
                } else {
                    self.anomalies.add(Anomaly::Intermediate { read, write });
                }
            }
        }
    }

    /// Gives the last write of each committed transaction its base.
    pub(super) fn order_register(&mut self, key: u32, ops: &[u32]) {
        let mut bases = Vec::new();
        for transaction_ops in by_transaction(self.history, ops) {
            let last_write = transaction_ops.iter().find(|op| self.is_last_write[**op as usize]);
            let Some(&last_write) = last_write.filter(|op| self.is_committed(self.history.op(**op).transaction)) else {
                continue;
            };
            let read_version =
                if self.history.op(transaction_ops[0]).is_write() { None } else { self.base(transaction_ops[0]) };
            self.bases[last_write as usize] = read_version.unwrap_or(self.initial(key));
            bases.push(self.bases[last_write as usize]);
        }

        // If two versions follow the same one, nothing shows which of them came first.
        bases.sort_unstable();
        self.has_unknown_order[key as usize] = bases.array_windows().any(|[first, second]| first == second);
    }
}
