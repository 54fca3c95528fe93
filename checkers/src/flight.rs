//! Scratch space for the order checkers: a row with one `u32` per node, for each message that is still in flight.
//!
//! The checker of causal order stores the message's vector clock in its row. The checker of total order stores the
//! position at which each node delivered it. Neither needs the row once the message has arrived everywhere.
//!
//! A message gets a row when the history first mentions it, and loses it once every node that can still deliver it has
//! done so. So a message takes 4 bytes per node while it is in flight, and 4 bytes afterwards. (If the history does not
//! list its nodes, no row is ever freed.)

use std::collections::VecDeque;

use crate::ledger::Ledger;
use crate::ledger::messages::Id;
use crate::op::Node;

/// Marks a message that has no row.
const NO_ROW: u32 = u32::MAX;
/// With fewer rows in use than this, a sweep is not worth its time.
const MIN_ROWS_TO_SWEEP: usize = 4_096;

/// One row per message in flight, with a column for each node. The caller decides what the values mean.
#[derive(Default)]
pub(crate) struct InFlightTable {
    /// The number of columns: the highest node index so far, plus one.
    width: usize,
    /// By message id: the index of its row, or [`NO_ROW`]. This covers all ids rather than a window of recent ones,
    /// because a history may have the whole log of one node before that of the next.
    row_of_message: Vec<u32>,
    /// By row: the message that uses it, or used it last.
    message_of_row: Vec<Id>,
    /// All rows, back to back. Each has `width + 1` cells: how many nodes have delivered the message, then the columns.
    /// The count is stored there because it is read with them.
    cells: Vec<u32>,
    /// How many rows there are, in use or not.
    row_count: usize,
    /// The rows that are not in use, longest unused first, so that rows are reused in the order of the messages.
    free_rows: VecDeque<u32>,
    /// The next sweep happens when this many rows are in use.
    rows_at_next_sweep: usize,
}

impl InFlightTable {
    /// The row of a message, if it is in flight.
    #[inline]
    pub(crate) fn get(&self, id: Id) -> Option<&[u32]> {
        let offset = self.row_offset(id)?;
        Some(&self.cells[offset + 1..][..self.width])
    }

    /// The row of a message, mutable, if it is in flight.
    #[inline]
    pub(crate) fn get_mut(&mut self, id: Id) -> Option<&mut [u32]> {
        let offset = self.row_offset(id)?;
        Some(&mut self.cells[offset + 1..][..self.width])
    }

    /// The number of columns in each row.
    pub(crate) fn width(&self) -> usize {
        self.width
    }

    /// Adds a row of zeros for a message that has none, wide enough for this node.
    pub(crate) fn add(&mut self, ledger: &Ledger, id: Id, node: Node) {
        self.widen(node.at() + 1);
        if self.row_offset(id).is_some() {
            return;
        }
        self.sweep(ledger);

        let at = id.at();
        if at >= self.row_of_message.len() {
            self.row_of_message.resize(at + 1, NO_ROW);
        }

        // Reuse a free row, or else append one.
        let row = self.free_rows.pop_front().unwrap_or_else(|| {
            self.row_count += 1;
            self.message_of_row.push(id);
            self.cells.resize(self.row_count * (self.width + 1), 0);
            self.row_count as u32 - 1
        });

        let cells = &mut self.cells[row as usize * (self.width + 1)..][..self.width + 1];
        cells.fill(0);
        self.row_of_message[at] = row;
        self.message_of_row[row as usize] = id;
    }

    /// Counts a delivery of a message, without freeing its row.
    pub(crate) fn count_delivery(&mut self, id: Id) {
        if let Some(offset) = self.row_offset(id) {
            self.cells[offset] += 1;
        }
    }

    /// Counts a delivery of a message, and frees its row once all nodes have delivered it.
    #[inline]
    pub(crate) fn delivered(&mut self, ledger: &Ledger, id: Id) {
        let Some(offset) = self.row_offset(id) else { return };
        self.cells[offset] += 1;

        // The count is a cheap first test. It may include repeats and nodes that have gone since, so the ledger
        // decides.
        if self.cells[offset] as usize >= ledger.remaining_receivers() && ledger.is_everywhere(id) {
            self.free(id);
        }
    }

    /// Widens all rows to make room for new nodes.
    pub(crate) fn widen(&mut self, width: usize) {
        if width <= self.width {
            return;
        }

        let mut cells = Vec::with_capacity(self.row_count * (width + 1));
        for row in 0..self.row_count {
            cells.extend_from_slice(&self.cells[row * (self.width + 1)..][..self.width + 1]);
            cells.resize((row + 1) * (width + 1), 0);
        }
        self.cells = cells;
        self.width = width;
    }

    /// The index in `cells` of a message's delivery count, which its columns follow.
    #[inline]
    fn row_offset(&self, id: Id) -> Option<usize> {
        let row = *self.row_of_message.get(id.at())?;
        (row != NO_ROW).then(|| row as usize * (self.width + 1))
    }

    /// Makes the row of a message available for reuse.
    fn free(&mut self, id: Id) {
        self.free_rows.push_back(std::mem::replace(&mut self.row_of_message[id.at()], NO_ROW));
    }

    /// Frees the rows that no further delivery will free, because the only nodes that lack their message have crashed
    /// or left. Does nothing until enough rows are in use.
    fn sweep(&mut self, ledger: &Ledger) {
        let rows_in_use = self.row_count - self.free_rows.len();
        if rows_in_use < self.rows_at_next_sweep.max(MIN_ROWS_TO_SWEEP) {
            return;
        }

        for row in 0..self.row_count {
            let id = self.message_of_row[row];
            if self.row_of_message[id.at()] != NO_ROW && ledger.is_everywhere(id) {
                self.free(id);
            }
        }

        // Wait until the rows in use have doubled, so that sweeps take amortized constant time.
        self.rows_at_next_sweep = (2 * (self.row_count - self.free_rows.len())).max(self.row_count);
    }
}

#[cfg(test)]
mod tests {
    use super::{InFlightTable, MIN_ROWS_TO_SWEEP};
    use crate::header::{Acknowledges, Crashes};
    use crate::ledger::Ledger;
    use crate::ledger::messages::Id;
    use crate::op::Node;

    /// A ledger of three nodes, with this many messages from the first one and their rows.
    fn sent(row_count: usize) -> (Ledger, InFlightTable, Vec<Id>) {
        let mut ledger = Ledger::new(Crashes::Stop, Acknowledges::Taken);
        let mut flight = InFlightTable::default();
        ledger.size = Some(3);
        let ids = (0..row_count as u64).map(|number| {
            let id = ledger.broadcast(Node(0), number).expect("each is news");
            flight.add(&ledger, id, Node(2));
            id
        });
        let ids = ids.collect();
        (ledger, flight, ids)
    }

    fn deliver(ledger: &mut Ledger, flight: &mut InFlightTable, node: Node, id: Id) {
        ledger.nodes.deliver(node, id);
        flight.delivered(ledger, id);
    }

    #[test]
    fn a_row_goes_when_everybody_has_delivered_its_message() {
        let (mut ledger, mut flight, ids) = sent(2);
        for node in [Node(1), Node(0), Node(2)] {
            assert!(flight.get(ids[0]).is_some());
            deliver(&mut ledger, &mut flight, node, ids[0]);
        }
        assert!(flight.get(ids[0]).is_none());
        assert_eq!(flight.get(ids[1]), Some(&[0, 0, 0][..]));
    }

    #[test]
    fn rows_go_in_the_end_where_only_nodes_are_lacking_that_are_gone() {
        let (mut ledger, mut flight, ids) = sent(MIN_ROWS_TO_SWEEP);
        let next = |ledger: &mut Ledger, flight: &mut InFlightTable, number: usize| {
            let id = ledger.broadcast(Node(0), number as u64).expect("each is news");
            flight.add(ledger, id, Node(0));
        };
        for id in &ids[1..] {
            deliver(&mut ledger, &mut flight, Node(0), *id);
            deliver(&mut ledger, &mut flight, Node(1), *id);
        }
        deliver(&mut ledger, &mut flight, Node(2), ids[1]);
        next(&mut ledger, &mut flight, MIN_ROWS_TO_SWEEP);
        ledger.nodes.leave(Node(2));
        assert!(flight.get(ids[2]).is_some());
        next(&mut ledger, &mut flight, MIN_ROWS_TO_SWEEP + 1);
        assert!(flight.get(ids[0]).is_some(), "nobody has it");
        assert!(ids[1..].iter().all(|id| flight.get(*id).is_none()));
        // Only the first message and the last two still have rows.
        assert_eq!((flight.row_count, flight.free_rows.len()), (MIN_ROWS_TO_SWEEP, MIN_ROWS_TO_SWEEP - 3));
    }
}
