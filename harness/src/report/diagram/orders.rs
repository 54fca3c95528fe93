//! Parts of the orders in which nodes broadcast and deliver: the messages of a witness, with a few neighbours.
//!
//! A node may deliver millions of messages. For each order, only the last few are remembered until a message of the witness
//! comes. Then they are kept, with a few later ones.

use std::collections::{BTreeSet, VecDeque};
use std::num::NonZeroU32;

use super::{Item, OrderOf};

/// The number of neighbours to keep on each side of a message of the witness.
const AROUND: usize = 2;
/// The most items to keep of one order.
const KEPT: usize = 32;

/// One order during the reading.
#[derive(Debug)]
pub struct Track {
    /// The node, as a position in the history's names.
    pub node: usize,
    /// Whether these are its broadcasts or its deliveries.
    pub of: OrderOf,
    /// The items kept so far.
    pub items: Vec<Item>,
    recent: VecDeque<Item>,
    /// How many more items to keep in any case.
    more: usize,
    count: u64,
}

impl Track {
    /// An order before the reading.
    pub fn new(node: usize, of: OrderOf) -> Self {
        Self { node, of, items: Vec::new(), recent: VecDeque::with_capacity(AROUND + 1), more: 0, count: 0 }
    }

    /// Whether neighbours of a message of the witness are still to come.
    pub fn wants_more(&self) -> bool {
        self.more > 0
    }

    /// Records the next message in this order, at its own position if it has one.
    pub fn take(&mut self, message: u64, position: Option<NonZeroU32>, named: &BTreeSet<u64>) {
        let position = position.map_or(self.count + 1, |position| position.get().into());
        let item = Item { position, message, named: named.contains(&message) };
        // After a restart, a node delivers its log again. Only a message that has changed is news.
        if position <= self.count {
            let is_kept = |kept: &Item| (kept.position, kept.message) == (position, message);
            if !item.named || self.items.iter().any(is_kept) {
                return;
            }
            self.recent.retain(|recent| recent.position < position);
            self.items.retain(|kept| kept.named || kept.position < position);
        }
        self.count = position;
        if self.items.len() >= KEPT {
            return;
        }
        if item.named {
            self.items.extend(self.recent.drain(..));
            self.items.push(item);
            self.more = AROUND;
        } else if self.more > 0 {
            self.more -= 1;
            self.items.push(item);
        } else {
            self.recent.push_back(item);
            if self.recent.len() > AROUND {
                self.recent.pop_front();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_of_a_million_keeps_the_named_and_their_neighbours() {
        let mut track = Track::new(0, OrderOf::Deliveries);
        (1..=1_000_000).for_each(|message| track.take(message, None, &BTreeSet::from([500, 777_777])));
        let kept: Vec<u64> = track.items.iter().map(|item| item.position).collect();
        assert_eq!(kept, [498, 499, 500, 501, 502, 777_775, 777_776, 777_777, 777_778, 777_779]);
    }

    #[test]
    fn a_log_that_is_delivered_again_keeps_its_positions() {
        let mut track = Track::new(0, OrderOf::Deliveries);
        for (position, message) in [(1, 1), (2, 2), (1, 1), (2, 2), (3, 4), (1, 1), (2, 2), (3, 4), (4, 5)] {
            track.take(message, NonZeroU32::new(position), &BTreeSet::from([3, 4]));
        }
        let kept = Vec::from_iter(track.items.iter().map(|item| (item.position, item.message)));
        assert_eq!(kept, [(1, 1), (2, 2), (3, 4), (4, 5)]);
    }
}
