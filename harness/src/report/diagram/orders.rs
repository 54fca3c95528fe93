//! Collects excerpts of the orders in which nodes broadcast and deliver: the messages of a witness, with a few
//! neighbours.
//!
//! A node may deliver millions of messages. For each order, only the last few are remembered until a message of the
//! witness comes. Then they are kept, with a few later ones.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::num::NonZeroU32;
use std::sync::Arc;

use temblor_checkers::messaging::Group;
use temblor_checkers::op::{Event, Kind, Names, Node, Op, Other, Process};
use temblor_checkers::steps::Action;
use temblor_checkers::verdict::Witness;

use super::{Item, OrderOf, messages_of};

/// The number of neighbours to keep on each side of a message of the witness.
const NEIGHBOURS: usize = 2;
/// The most items to keep of one order.
const ITEMS_MAX: usize = 32;

/// The excerpt of one node's order of broadcasts or deliveries, collected op by op.
#[derive(Debug)]
pub(crate) struct Track {
    /// The node, as a position in the history's names.
    pub node: usize,
    /// Whether these are its broadcasts or its deliveries.
    pub of: OrderOf,
    /// The items kept so far.
    pub items: Vec<Item>,
    /// The latest items, which are kept if a message of the witness follows.
    recent: VecDeque<Item>,
    /// How many more items to keep in any case.
    neighbours_due: usize,
    /// The position of the latest message in this order.
    last_position: u64,
}

/// Collects a [`Track`] for each order that the steps of a witness are about.
pub(super) struct TrackCollector {
    /// The messages of the witness.
    messages: BTreeSet<u64>,
    /// By process: the line of its last step.
    last_step_lines: BTreeMap<String, u64>,
    /// The orders that need a track and have none yet: those of the processes that deliver or broadcast in a step.
    untracked_orders: Vec<(String, OrderOf)>,
    tracks: Vec<Track>,
    /// The group of messages, such as a topic, that the witness is about. Tracks leave out all others.
    group: Option<Arc<Group>>,
    /// The only sender whose order matters, if there is one.
    only_sender: Option<String>,
    /// The messages of all other senders, which the excerpts leave out.
    other_senders_messages: BTreeSet<u64>,
}

impl TrackCollector {
    pub(super) fn new(witness: &Witness) -> Self {
        let mut orders = Vec::new();
        for step in &witness.steps {
            let of = match step.action {
                Action::Broadcasts(_) => OrderOf::Broadcasts,
                Action::Delivers(_) => OrderOf::Deliveries,
                _ => continue,
            };
            if !orders.contains(&(step.process.clone(), of)) {
                orders.push((step.process.clone(), of));
            }
        }

        Self {
            messages: messages_of(witness),
            last_step_lines: witness.steps.iter().map(|step| (step.process.clone(), step.index)).collect(),
            untracked_orders: orders,
            tracks: Vec::new(),
            group: witness.details.group.clone(),
            only_sender: witness.details.sender.clone(),
            other_senders_messages: BTreeSet::new(),
        }
    }

    /// Adds a message to one of a node's orders, if that is tracked. `position` is the one that the node reported.
    pub(super) fn add(&mut self, node: Node, of: OrderOf, message: u64, position: Option<NonZeroU32>, names: &Names) {
        if self.group.as_ref().is_some_and(|group| group.messages.binary_search(&message).is_err()) {
            return;
        }
        if self.other_senders_messages.contains(&message) {
            return;
        }

        if let Some(at) = self.untracked_orders.iter().position(|(name, kind)| *kind == of && name == names.name(node))
        {
            self.untracked_orders.remove(at);
            self.tracks.push(Track::new(node.at(), of));
        }
        if let Some(track) = self.tracks.iter_mut().find(|track| track.node == node.at() && track.of == of) {
            track.take(message, position, &self.messages);
        }
    }

    /// Records a message that is sent by another node than the one whose order matters.
    pub(crate) fn record_sender(&mut self, op: &Op, names: &Names) {
        let (node, message) = match (op.process, &op.event) {
            (Process::Node(node), Event::Broadcast(message)) => (node, *message),
            (_, Event::Request { node, message }) => (*node, *message),
            _ => return,
        };
        if self.only_sender.as_ref().is_some_and(|only_sender| only_sender != names.name(node))
            && !self.messages.contains(&message)
        {
            self.other_senders_messages.insert(message);
        }
    }

    /// Empties a node's excerpts if it joins the cluster before one of its steps in the witness. What they hold was
    /// done by an earlier node of the same name.
    pub(crate) fn reset_on_join(&mut self, op: &Op, Other { f, value }: &Other, names: &Names) {
        if f != "join" || op.kind != Kind::Invoke {
            return;
        }
        let Some(name) = value["node"].as_str() else { return };
        if self.last_step_lines.get(name).is_none_or(|last| *last <= op.index) {
            return;
        }

        let Some(node) = names.find(name) else { return };
        for track in self.tracks.iter_mut().filter(|track| track.node == node.at()) {
            *track = Track::new(track.node, track.of);
        }
    }

    /// Whether any track still lacks the neighbours that follow a message of the witness.
    pub(crate) fn wants_more(&self) -> bool {
        self.tracks.iter().any(Track::wants_more)
    }

    /// The tracks that are worth showing: those that have a message of the witness.
    pub(super) fn finish(mut self) -> Vec<Track> {
        self.tracks.retain(|track| track.items.iter().any(|item| item.named));
        self.tracks
    }
}

impl Track {
    /// An empty excerpt.
    pub(crate) fn new(node: usize, of: OrderOf) -> Self {
        Self {
            node,
            of,
            items: Vec::new(),
            recent: VecDeque::with_capacity(NEIGHBOURS + 1),
            neighbours_due: 0,
            last_position: 0,
        }
    }

    /// Whether neighbours of a message of the witness are still to come.
    pub(crate) fn wants_more(&self) -> bool {
        self.neighbours_due > 0
    }

    /// Records the next message in this order, at its own position if it has one.
    pub(crate) fn take(&mut self, message: u64, position: Option<NonZeroU32>, named: &BTreeSet<u64>) {
        let position = position.map_or(self.last_position + 1, |position| position.get().into());
        let item = Item { position, message, named: named.contains(&message) };

        // After a restart, a node delivers its log again. Skip such a repeat, unless it puts a message of the witness
        // at a new position. That replaces the neighbours from there on.
        if position <= self.last_position {
            let is_kept = |kept: &Item| (kept.position, kept.message) == (position, message);
            if !item.named || self.items.iter().any(is_kept) {
                return;
            }
            self.recent.retain(|recent| recent.position < position);
            self.items.retain(|kept| kept.named || kept.position < position);
        }
        self.last_position = position;
        if self.items.len() >= ITEMS_MAX {
            return;
        }

        // Keep a message of the witness (`named`) with the neighbours before and after it.
        if item.named {
            self.items.extend(self.recent.drain(..));
            self.items.push(item);
            self.neighbours_due = NEIGHBOURS;
        } else if self.neighbours_due > 0 {
            self.neighbours_due -= 1;
            self.items.push(item);
        } else {
            self.recent.push_back(item);
            if self.recent.len() > NEIGHBOURS {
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
