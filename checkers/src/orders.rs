//! Compares the delivery orders of all nodes, for the checkers of total order.
//!
//! As long as all nodes deliver the same sequence, we keep only that sequence: the first node to reach a position fixes
//! it. Once a node differs, we compare pairs of nodes. Two messages are inverted if both nodes deliver them, but in
//! opposite orders. The last of their four deliveries shows this. A delivery costs O(1) before the first difference and
//! O(N) after it.
//!
//! Until a pair is inverted we also keep the sequences themselves, because three nodes can contradict each other though
//! no two of them do. We ignore repeated deliveries, messages that were never broadcast, and, if a crash erases a
//! node's memory, all deliveries after a node's first incarnation.
//!
//! A position is an index in one node's deliveries. The judge calls [`Orders::deliver`] for each delivery. At the end,
//! the checkers ask for [`Orders::fork`], [`Orders::inversions`] and [`Orders::find_cycle`].

pub(crate) mod merge;

use crate::delivery::Delivery;
use crate::flight::InFlightTable;
use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::ledger::messages::Id;
use crate::op::Node;
use merge::{Edge, Sequence, find_cycle};

/// The delivery orders of all nodes.
#[derive(Default)]
pub(crate) struct Orders {
    /// The sequence of all nodes that have not diverged.
    sequence: Vec<Id>,
    /// Whether the sequence ends where the first node diverged, because the rest no longer matters.
    is_truncated: bool,
    /// By node index.
    nodes: Vec<Deliveries>,
    state: State,
    /// How many deliveries could have broken total order. Such a delivery may have overtaken its node's previous one
    /// ([`Self::is_contested`]), and another node has delivered both this message and an earlier one.
    exercised: u64,
    /// Like `exercised`, for gap-free order, which a node can break without such a pair.
    compared_positions: u64,
    /// Whether a node joined unannounced after we had begun to free the positions of messages. It can't be compared
    /// with the others, so the verdict is unknown.
    pub has_forgotten: bool,
}

/// The deliveries of one node.
#[derive(Clone, Default)]
struct Deliveries {
    /// How many messages the node has delivered.
    length: u32,
    /// The sender of the node's last message.
    last_sender: Option<Node>,
    /// Where the node left the common sequence, if it has.
    diverged: Option<Divergence>,
    /// The position from which its positions mean nothing, because it joined without a past, or its log lacks lines.
    partial_from: Option<u32>,
    /// The node's messages from position `own_sequence_from` on, until a pair is inverted. Earlier ones are in the
    /// common sequence.
    own_sequence: Vec<Id>,
    own_sequence_from: u32,
}

/// Where a node left the common sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Divergence {
    /// The position of the delivery, from 0.
    pub position: u32,
    /// The message that it delivered there.
    pub id: Id,
    /// The line of the delivery.
    pub at: Moment,
}

/// A node, the message that it delivered at some position, and the line, if known.
pub(crate) type ForkSide = (Node, Id, Option<Moment>);

/// Two messages in different orders at two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Inversion {
    /// The two nodes: the first delivered `early` before `late`, the second did the opposite.
    pub nodes: (Node, Node),
    /// The message that came first at the first node.
    pub early: Id,
    /// The message that came first at the second node.
    pub late: Id,
    /// The line that showed it.
    pub at: Moment,
}

impl Inversion {
    /// `p` delivered `early` first and `q` delivered `late` first. The lower node becomes the first one.
    fn new((p, q): (Node, Node), (early, late): (Id, Id), at: Moment) -> Self {
        if p < q {
            Self { nodes: (p, q), early, late, at }
        } else {
            Self { nodes: (q, p), early: late, late: early, at }
        }
    }
}

#[derive(Default)]
enum State {
    /// All nodes agree so far.
    #[default]
    Agreeing,
    /// Some node differs.
    Comparing(Box<Pairs>),
    /// Every pair of nodes is inverted, so there is nothing more to find.
    Inverted(Vec<Inversion>),
}

/// Pairs of nodes, compared.
#[derive(Default)]
struct Pairs {
    /// A row for each message that some node has yet to deliver, with its position at each node, from 1; 0 means not
    /// delivered.
    positions: InFlightTable,
    /// By nodes q and p: the highest position in p's order of a message that both have delivered, and that message.
    common: Vec<Vec<Option<(u32, Id)>>>,
    inversions: Vec<Inversion>,
    /// By two nodes: whether `inversions` already has an entry for the pair.
    inverted: Vec<Vec<bool>>,
}

impl Orders {
    /// Compares a delivery with the other nodes' orders. The ledger has already recorded it.
    #[inline]
    pub(crate) fn deliver(&mut self, ledger: &Ledger, delivery: &Delivery) {
        let node = delivery.node;
        // Skip repeated deliveries, and nodes that have lost their memory or installed a snapshot of unknown
        // deliveries.
        if delivery.is_repeat || ledger.nodes.get(node).gone {
            return;
        }
        if node.at() >= self.nodes.len() {
            self.nodes.resize_with(node.at() + 1, Deliveries::default);
        }

        let position = self.nodes[node.at()].length;
        if has_unknown_position(delivery) {
            self.nodes[node.at()].partial_from.get_or_insert(position);
        }

        let is_first_at_position = position as usize == self.sequence.len();
        let is_contested = self.is_contested(ledger, delivery);
        let follows = self.follow_common_sequence(delivery, position);
        let is_compared = match &mut self.state {
            State::Agreeing if follows => !is_first_at_position,
            State::Agreeing => self.start_comparing(ledger, delivery),
            State::Comparing(_) => self.compare(ledger, delivery),
            State::Inverted(_) => false,
        };

        // Count the deliveries that tested anything.
        if is_contested && is_compared {
            self.exercised += 1;
        }
        if is_contested && !(follows && is_first_at_position) {
            self.compared_positions += 1;
        }
        self.nodes[node.at()].length += 1;
    }

    /// How many deliveries could have broken the order.
    pub(crate) fn exercised(&self) -> u64 {
        self.exercised
    }

    /// How many deliveries could have broken gap-free order. None can if only one node delivers.
    pub(crate) fn compared_positions(&self) -> u64 {
        let receivers = self.nodes.iter().filter(|deliveries| deliveries.length > 0).count();
        if receivers < 2 { 0 } else { self.compared_positions }
    }

    /// Whether the positions of some node mean nothing.
    pub(crate) fn are_partial(&self) -> bool {
        self.nodes.iter().any(|deliveries| deliveries.partial_from.is_some())
    }

    /// Records that a node has joined which the history's first line did not announce.
    pub(crate) fn joined_unannounced(&mut self) {
        self.has_forgotten = !matches!(self.state, State::Agreeing);
    }

    /// The first position where two nodes differ, with the deliveries there: first that of the lowest node, then all
    /// different ones.
    pub(crate) fn fork(&self) -> Option<(u32, Vec<ForkSide>)> {
        let position = self.first_divergence()?;

        let mut sides: Vec<ForkSide> = Vec::new();
        for (index, deliveries) in self.nodes.iter().enumerate() {
            let known_length = deliveries.partial_from.unwrap_or(deliveries.length);
            let (id, at) = match deliveries.diverged {
                Some(fork) if fork.position == position => (fork.id, Some(fork.at)),
                _ if known_length > position => (self.sequence[position as usize], None),
                _ => continue,
            };
            if sides.first().is_none_or(|(_, lowest_id, _)| *lowest_id != id) {
                sides.push((Node(index as u16), id, at));
            }
        }
        Some((position, sides))
    }

    /// The first position at which any node left the common sequence.
    fn first_divergence(&self) -> Option<u32> {
        self.nodes.iter().filter_map(|deliveries| Some(deliveries.diverged?.position)).min()
    }

    /// One inversion for each pair of nodes that has one.
    pub(crate) fn inversions(&self) -> &[Inversion] {
        match &self.state {
            State::Agreeing => &[],
            State::Comparing(pairs) => &pairs.inversions,
            State::Inverted(inversions) => inversions,
        }
    }

    /// A cycle of messages that shows that no single order fits all nodes, though every two nodes agree. All message
    /// ids are below `messages`.
    pub(crate) fn find_cycle(&self, messages: usize) -> Option<Vec<Edge>> {
        if !matches!(&self.state, State::Comparing(pairs) if pairs.inversions.is_empty()) {
            return None;
        }
        let sequences = self.nodes.iter().enumerate().map(|(at, deliveries)| Sequence {
            node: Node(at as u16),
            common: &self.sequence[..deliveries.own_sequence_from as usize],
            suffix: &deliveries.own_sequence,
        });
        find_cycle(&sequences.collect::<Vec<_>>(), messages)
    }

    /// Whether this delivery could have overtaken its node's previous one. Remembers its sender for the next call.
    #[inline]
    fn is_contested(&mut self, ledger: &Ledger, delivery: &Delivery) -> bool {
        let sender = ledger.messages.get(delivery.id).sender;
        let previous = self.nodes[delivery.node.at()].last_sender.replace(sender);

        let is_real_system = ledger.guarantees.is_some();
        if is_real_system {
            // A real system may reorder any two messages, and its logs may not name their senders.
            previous.is_some()
        } else {
            // A delivery is `contested` if a fault gave its message a chance to overtake another.
            previous.is_some_and(|previous| previous != sender) && delivery.contested
        }
    }

    /// Whether this delivery follows the common sequence. The first node to reach a position fixes it.
    #[inline]
    fn follow_common_sequence(&mut self, delivery: &Delivery, position: u32) -> bool {
        let deliveries = &mut self.nodes[delivery.node.at()];
        if deliveries.diverged.is_some() || has_unknown_position(delivery) {
            return false;
        }

        match self.sequence.get(position as usize) {
            None if self.is_truncated => false,
            None => {
                self.sequence.push(delivery.id);
                true
            }
            Some(expected) if *expected == delivery.id => true,
            Some(_) => {
                deliveries.diverged = Some(Divergence { position, id: delivery.id, at: delivery.at });
                false
            }
        }
    }

    /// Starts comparing pairs, because the first node has diverged. Returns what [`Self::compare`] does.
    #[cold]
    fn start_comparing(&mut self, ledger: &Ledger, delivery: &Delivery) -> bool {
        let count = self.nodes.len();
        let mut pairs = Pairs::default();
        pairs.widen(count);

        // Enter the messages that some node has yet to deliver. A node that we have not seen has delivered nothing.
        let has_seen_all_nodes = ledger.size.is_some_and(|size| size <= count);
        let shortest = if has_seen_all_nodes {
            self.nodes.iter().map(|deliveries| deliveries.length).min().unwrap_or(0)
        } else {
            0
        };
        for (position, id) in self.sequence.iter().enumerate().skip(shortest as usize) {
            let position = position as u32 + 1;
            for (at, _) in self.nodes.iter().enumerate().filter(|(_, deliveries)| deliveries.length >= position) {
                pairs.record_earlier_delivery(ledger, Node(at as u16), *id, position);
            }
        }

        // All nodes agreed so far, so the last message that two have in common ends the shorter one's deliveries.
        for (q, of_q) in self.nodes.iter().enumerate() {
            for (p, of_p) in self.nodes.iter().enumerate().filter(|(p, _)| *p != q) {
                let common = of_q.length.min(of_p.length);
                pairs.common[q][p] = common.checked_sub(1).map(|last| (common, self.sequence[last as usize]));
            }
        }

        for deliveries in &mut self.nodes {
            deliveries.own_sequence_from = deliveries.length;
        }
        self.state = State::Comparing(Box::new(pairs));
        self.compare(ledger, delivery)
    }

    /// Compares a delivery with each other node, and drops the state that new inversions make useless. Returns whether
    /// another node has both this message and an earlier one.
    fn compare(&mut self, ledger: &Ledger, delivery: &Delivery) -> bool {
        let State::Comparing(pairs) = &mut self.state else { return false };
        let deliveries = &mut self.nodes[delivery.node.at()];
        let position = deliveries.length + 1;
        if pairs.inversions.is_empty() {
            deliveries.own_sequence.push(delivery.id);
        }

        pairs.widen(self.nodes.len());
        let inversions_before = pairs.inversions.len();
        let has_pair = pairs.deliver(ledger, delivery, position);
        if inversions_before == 0 && !pairs.inversions.is_empty() {
            self.drop_sequences();
        }

        let State::Comparing(pairs) = &mut self.state else { return has_pair };
        let are_all_pairs_inverted = ledger.size.is_some_and(|size| pairs.inversions.len() == size * (size - 1) / 2);
        if are_all_pairs_inverted {
            self.state = State::Inverted(std::mem::take(&mut pairs.inversions));
        }
        has_pair
    }
}

impl Orders {
    /// Frees the sequences, because an inverted pair rules out a single order. Only the first position where nodes
    /// differ still matters.
    #[cold]
    fn drop_sequences(&mut self) {
        for deliveries in &mut self.nodes {
            deliveries.own_sequence = Vec::new();
        }

        // There may be no divergence: the pair may include a node that joined in the middle, while all others agree.
        let Some(first) = self.first_divergence() else { return };
        self.sequence.truncate(first as usize + 1);
        self.sequence.shrink_to_fit();
        self.is_truncated = true;
    }
}

impl Pairs {
    /// Makes room for `count` nodes.
    fn widen(&mut self, count: usize) {
        if self.common.len() < count {
            self.common.resize_with(count, Vec::new);
            self.inverted.resize_with(count, Vec::new);
            for row in &mut self.common {
                row.resize(count, None);
            }
            for row in &mut self.inverted {
                row.resize(count, false);
            }
            self.positions.widen(count);
        }
    }

    /// Records a delivery from before the first divergence, without comparing it.
    fn record_earlier_delivery(&mut self, ledger: &Ledger, node: Node, id: Id, position: u32) {
        self.positions.add(ledger, id, node);
        if let Some(row) = self.positions.get_mut(id) {
            row[node.at()] = position;
        }
        self.positions.count_delivery(id);
    }

    /// Records a delivery at node q, and compares it with each node p that has already delivered the message. Returns
    /// whether the two already had a message in common.
    fn deliver(&mut self, ledger: &Ledger, delivery: &Delivery, position: u32) -> bool {
        let q = delivery.node;
        let id = delivery.id;
        self.positions.add(ledger, id, q);

        let mut has_pair = false;
        let row: &[u32] = self.positions.get(id).unwrap_or(&[]);
        for (p, position_at_p) in row.iter().copied().enumerate().filter(|(_, position_at_p)| *position_at_p > 0) {
            has_pair |= self.common[q.at()][p].is_some();
            // A message that q delivered before this one, and p after it.
            if let Some((_, other)) = self.common[q.at()][p].filter(|(highest_at_p, _)| *highest_at_p > position_at_p)
                && !self.inverted[q.at()][p]
            {
                self.inverted[q.at()][p] = true;
                self.inverted[p][q.at()] = true;
                self.inversions.push(Inversion::new((Node(p as u16), q), (id, other), delivery.at));
            }
            // As long as the two nodes agree, the last message that both delivered has the highest position.
            self.common[q.at()][p] = Some((position_at_p, id));
            self.common[p][q.at()] = Some((position, id));
        }

        if let Some(row) = self.positions.get_mut(id) {
            row[q.at()] = position;
        }
        self.positions.delivered(ledger, id);
        has_pair
    }
}

/// Whether earlier deliveries of the node may be unrecorded: it joined late, or its log lacks lines, as after a kill.
#[inline]
fn has_unknown_position(delivery: &Delivery) -> bool {
    delivery.is_partial || delivery.follows_kill
}
