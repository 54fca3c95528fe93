//! A table of the messages in flight: one number per node for each message that some node has not delivered yet.
//!
//! A message gets a row when the history first mentions it, and loses it once every node that can still deliver it has
//! done so. So a message takes 4 bytes per node while it is in flight, and 4 bytes afterwards. (If the history does not
//! list its nodes, no row is ever freed.)

use std::collections::VecDeque;

use crate::ledger::Ledger;
use crate::ledger::messages::Id;
use crate::op::Node;

/// No row.
const FREE: u32 = u32::MAX;
/// From this many rows on, look for rows that can be freed.
const SWEEP_MIN: usize = 4_096;

/// One row per message in flight, with one number per node.
#[derive(Default)]
pub struct Flight {
    /// How many numbers a row has.
    width: usize,
    /// By message: the index of its row. A sliding window would thrash on a history that has one node's log after the
    /// other.
    rows: Vec<u32>,
    /// By row: the message that had it last.
    owners: Vec<Id>,
    /// By row: how many nodes have delivered the message, then its numbers. Both are read together, so they lie
    /// together.
    cells: Vec<u32>,
    /// How many rows there are, in use or not.
    count: usize,
    /// The rows that are not in use, longest unused first, so that rows are reused in the order of the messages.
    vacant: VecDeque<u32>,
    /// The next sweep happens when this many rows are in use.
    sweep_at: usize,
}

impl Flight {
    /// The row of a message, if it is in flight.
    #[inline]
    pub fn get(&self, id: Id) -> Option<&[u32]> {
        let first = self.first_cell(id)?;
        Some(&self.cells[first + 1..][..self.width])
    }

    /// The row of a message, mutable, if it is in flight.
    #[inline]
    pub fn get_mut(&mut self, id: Id) -> Option<&mut [u32]> {
        let first = self.first_cell(id)?;
        Some(&mut self.cells[first + 1..][..self.width])
    }

    /// How many numbers a row has.
    pub fn width(&self) -> usize {
        self.width
    }

    /// Adds a row of zeros for a message that has none, wide enough for this node.
    pub fn add(&mut self, ledger: &Ledger, id: Id, node: Node) {
        self.widen(node.at() + 1);
        if self.first_cell(id).is_some() {
            return;
        }
        self.sweep(ledger);
        let at = id.at();
        if at >= self.rows.len() {
            self.rows.resize(at + 1, FREE);
        }
        let row = self.vacant.pop_front().unwrap_or_else(|| {
            self.count += 1;
            self.owners.push(id);
            self.cells.resize(self.count * (self.width + 1), 0);
            self.count as u32 - 1
        });
        let cells = &mut self.cells[row as usize * (self.width + 1)..][..self.width + 1];
        cells.fill(0);
        self.rows[at] = row;
        self.owners[row as usize] = id;
    }

    /// Counts a delivery of a message, without freeing its row.
    pub fn count_delivery(&mut self, id: Id) {
        if let Some(first) = self.first_cell(id) {
            self.cells[first] += 1;
        }
    }

    /// Counts a delivery of a message, and frees its row once all nodes have delivered it.
    #[inline]
    pub fn delivered(&mut self, ledger: &Ledger, id: Id) {
        let Some(first) = self.first_cell(id) else { return };
        self.cells[first] += 1;
        if self.cells[first] as usize >= ledger.remaining_receivers() && ledger.is_everywhere(id) {
            self.free(id);
        }
    }

    /// Widens all rows to make room for new nodes.
    pub fn widen(&mut self, width: usize) {
        if width <= self.width {
            return;
        }
        let mut cells = Vec::with_capacity(self.count * (width + 1));
        for row in 0..self.count {
            cells.extend_from_slice(&self.cells[row * (self.width + 1)..][..self.width + 1]);
            cells.resize((row + 1) * (width + 1), 0);
        }
        self.cells = cells;
        self.width = width;
    }

    /// Where the row of a message begins.
    #[inline]
    fn first_cell(&self, id: Id) -> Option<usize> {
        let row = *self.rows.get(id.at())?;
        (row != FREE).then(|| row as usize * (self.width + 1))
    }

    fn free(&mut self, id: Id) {
        self.vacant.push_back(std::mem::replace(&mut self.rows[id.at()], FREE));
    }

    /// Frees the rows of messages that only departed nodes had not delivered.
    fn sweep(&mut self, ledger: &Ledger) {
        let used = self.count - self.vacant.len();
        if used < self.sweep_at.max(SWEEP_MIN) {
            return;
        }
        for row in 0..self.count {
            let id = self.owners[row];
            if self.rows[id.at()] != FREE && ledger.is_everywhere(id) {
                self.free(id);
            }
        }
        self.sweep_at = (2 * (self.count - self.vacant.len())).max(self.count);
    }
}

#[cfg(test)]
mod tests {
    use super::{Flight, SWEEP_MIN};
    use crate::header::{Acknowledges, Crashes};
    use crate::ledger::Ledger;
    use crate::ledger::messages::Id;
    use crate::op::Node;

    /// A ledger of three nodes, with this many messages from the first one and their rows.
    fn sent(count: usize) -> (Ledger, Flight, Vec<Id>) {
        let mut ledger = Ledger::new(Crashes::Stop, Acknowledges::Taken);
        let mut flight = Flight::default();
        ledger.size = Some(3);
        let ids = (0..count as u64).map(|number| {
            let id = ledger.broadcast(Node(0), number).expect("each is news");
            flight.add(&ledger, id, Node(2));
            id
        });
        let ids = ids.collect();
        (ledger, flight, ids)
    }

    fn deliver(ledger: &mut Ledger, flight: &mut Flight, node: Node, id: Id) {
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
        let (mut ledger, mut flight, ids) = sent(SWEEP_MIN);
        let next = |ledger: &mut Ledger, flight: &mut Flight, number: usize| {
            let id = ledger.broadcast(Node(0), number as u64).expect("each is news");
            flight.add(ledger, id, Node(0));
        };
        for id in &ids[1..] {
            deliver(&mut ledger, &mut flight, Node(0), *id);
            deliver(&mut ledger, &mut flight, Node(1), *id);
        }
        deliver(&mut ledger, &mut flight, Node(2), ids[1]);
        next(&mut ledger, &mut flight, SWEEP_MIN);
        ledger.nodes.leave(Node(2));
        assert!(flight.get(ids[2]).is_some());
        next(&mut ledger, &mut flight, SWEEP_MIN + 1);
        assert!(flight.get(ids[0]).is_some(), "nobody has it");
        assert!(ids[1..].iter().all(|id| flight.get(*id).is_none()));
        // Only the first message and the last two still have rows.
        assert_eq!((flight.count, flight.vacant.len()), (SWEEP_MIN, SWEEP_MIN - 3));
    }
}
