//! Compares the delivery orders of all nodes, for the checkers of total order.
//!
//! As long as all nodes deliver the same sequence, we keep only that sequence: the first node to reach a position fixes it.
//! Once a node differs, we compare pairs of nodes. Two messages are inverted if both nodes deliver them, but in opposite
//! orders. The last of their four deliveries shows this. A delivery costs O(1) before the first difference and O(N) after it.
//!
//! Until a pair is inverted we also keep the sequences themselves, because three nodes can contradict each other though no two of
//! them do. We ignore repeated deliveries, messages that were never broadcast, and, in mode `stop`, all deliveries after a node's
//! first life.

pub mod merge;

use crate::delivery::Delivery;
use crate::flight::Flight;
use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::ledger::messages::Id;
use crate::op::Node;
use merge::{Edge, Sequence, circle};

/// The delivery orders of all nodes.
#[derive(Default)]
pub struct Orders {
    /// The sequence of all nodes that have not diverged.
    sequence: Vec<Id>,
    /// Whether the sequence ends where the first node diverged, because the rest no longer matters.
    cut: bool,
    nodes: Vec<Deliveries>,
    state: State,
    /// Deliveries after another sender's message, at a node that was not the first to deliver both, with a fault in
    /// force. For a real system, all deliveries that were compared with another node's order.
    exercised: u64,
    /// Whether positions of messages were dropped that a new node would have to be compared with.
    pub has_forgotten: bool,
}

/// The deliveries of one node.
#[derive(Clone, Default)]
struct Deliveries {
    /// How many messages.
    length: u32,
    /// The sender of the last one.
    last: Option<Node>,
    diverged: Option<Divergence>,
    /// The position from which its positions mean nothing, because it joined without a past, or its log lacks lines.
    partial_from: Option<u32>,
    /// Its messages from `kept_from` on, while sequences are kept.
    kept: Vec<Id>,
    kept_from: u32,
}

/// Where a node left the common sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Divergence {
    /// The position of the delivery, from 0.
    pub position: u32,
    /// The message that it delivered there.
    pub id: Id,
    /// The line of the delivery.
    pub at: Moment,
}

/// A node, the message that it delivered at some position, and the line, if known.
pub type ForkSide = (Node, Id, Option<Moment>);

/// Two messages in different orders at two nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Inversion {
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
    /// The position of each message in flight, by node, from 1; 0 means not delivered.
    positions: Flight,
    /// By nodes q and p: the highest position in p's order of a message that both have delivered, and that message.
    common: Vec<Vec<Option<(u32, Id)>>>,
    inversions: Vec<Inversion>,
    inverted: Vec<Vec<bool>>,
}

impl Orders {
    /// Takes a delivery. The ledger has already recorded it.
    #[inline]
    pub fn deliver(&mut self, ledger: &Ledger, delivery: &Delivery) {
        let node = delivery.node;
        if delivery.again || ledger.nodes.get(node).gone {
            return;
        }
        if node.at() >= self.nodes.len() {
            self.nodes.resize_with(node.at() + 1, Deliveries::default);
        }
        let position = self.nodes[node.at()].length;
        if delivery.is_partial || delivery.follows_cut {
            self.nodes[node.at()].partial_from.get_or_insert(position);
        }
        let follows = self.follow(ledger, delivery, position);
        match &mut self.state {
            State::Agreeing if follows => {}
            State::Agreeing => self.begin(ledger, delivery),
            State::Comparing(_) => self.compare(ledger, delivery),
            State::Inverted(_) => {}
        }
        self.nodes[node.at()].length += 1;
    }

    /// How many deliveries could have broken the order. None can if only one node delivers.
    pub fn exercised(&self) -> u64 {
        if self.nodes.iter().filter(|course| course.length > 0).count() < 2 { 0 } else { self.exercised }
    }

    /// Whether the positions of some node mean nothing.
    pub fn are_partial(&self) -> bool {
        self.nodes.iter().any(|course| course.partial_from.is_some())
    }

    /// A node joins that the header gave no reason to expect.
    pub fn joined_unannounced(&mut self) {
        self.has_forgotten = !matches!(self.state, State::Agreeing);
    }

    /// The first position where two nodes differ, with the deliveries there: first that of the lowest node, then all different
    /// ones.
    pub fn fork(&self) -> Option<(u32, Vec<ForkSide>)> {
        let first = self.nodes.iter().filter_map(|course| Some(course.diverged?.position)).min()?;
        let mut there: Vec<ForkSide> = Vec::new();
        for (at, course) in self.nodes.iter().enumerate() {
            let node = Node(at as u16);
            match course.diverged {
                Some(fork) if fork.position == first => there.push((node, fork.id, Some(fork.at))),
                _ if course.partial_from.unwrap_or(course.length) > first => {
                    there.push((node, self.sequence[first as usize], None))
                }
                _ => {}
            }
        }
        let reference = there.first().map(|(_, id, _)| *id);
        let mut listed = there.iter().take(1).copied().collect::<Vec<_>>();
        listed.extend(there.into_iter().filter(|(_, id, _)| Some(*id) != reference));
        Some((first, listed))
    }

    /// One inversion for each pair of nodes that has one.
    pub fn inversions(&self) -> &[Inversion] {
        match &self.state {
            State::Agreeing => &[],
            State::Comparing(pairs) => &pairs.inversions,
            State::Inverted(inversions) => inversions,
        }
    }

    /// A circle of messages that shows that no single order fits all nodes, though every two nodes agree. All positions of
    /// messages are below `messages`.
    pub fn circle(&self, messages: usize) -> Option<Vec<Edge>> {
        if !matches!(&self.state, State::Comparing(pairs) if pairs.inversions.is_empty()) {
            return None;
        }
        let sequences = self.nodes.iter().enumerate().map(|(at, course)| Sequence {
            node: Node(at as u16),
            common: &self.sequence[..course.kept_from as usize],
            own: &course.kept,
        });
        circle(&sequences.collect::<Vec<_>>(), messages)
    }

    /// Whether this delivery follows the common sequence. The first node to reach a position fixes it.
    #[inline]
    fn follow(&mut self, ledger: &Ledger, delivery: &Delivery, position: u32) -> bool {
        let sender = ledger.messages.get(delivery.id).sender;
        let has_others = self.nodes.len() > 1;
        let course = &mut self.nodes[delivery.node.at()];
        let previous = course.last.replace(sender);
        let is_check = match ledger.guarantees {
            // A real system may reorder any two messages, and its logs may not name their senders.
            Some(_) => previous.is_some() && has_others,
            None => previous.is_some_and(|previous| previous != sender) && delivery.contested,
        };
        if course.diverged.is_some() || delivery.is_partial || delivery.follows_cut {
            self.exercised += u64::from(is_check);
            return false;
        }
        match self.sequence.get(position as usize) {
            None if self.cut => {
                self.exercised += u64::from(is_check);
                return false;
            }
            None => {
                self.sequence.push(delivery.id);
                return true;
            }
            Some(there) if *there == delivery.id => {}
            Some(_) => course.diverged = Some(Divergence { position, id: delivery.id, at: delivery.at }),
        }
        self.exercised += u64::from(is_check);
        course.diverged.is_none()
    }

    /// The first node has diverged: compares pairs from here on.
    #[cold]
    fn begin(&mut self, ledger: &Ledger, delivery: &Delivery) {
        let count = self.nodes.len();
        let mut pairs = Pairs::default();
        pairs.widen(count);
        // A node without any event has delivered nothing yet.
        let all = ledger.size.is_some_and(|size| size <= count);
        let shortest = self.nodes.iter().map(|course| course.length).min().filter(|_| all).unwrap_or(0);
        for (position, id) in self.sequence.iter().enumerate().skip(shortest as usize) {
            let position = position as u32 + 1;
            for (at, _) in self.nodes.iter().enumerate().filter(|(_, course)| course.length >= position) {
                pairs.enter(ledger, Node(at as u16), *id, position);
            }
        }
        for (q, of_q) in self.nodes.iter().enumerate() {
            for (p, of_p) in self.nodes.iter().enumerate().filter(|(p, _)| *p != q) {
                let common = of_q.length.min(of_p.length);
                pairs.common[q][p] = common.checked_sub(1).map(|last| (common, self.sequence[last as usize]));
            }
        }
        self.nodes.iter_mut().for_each(|course| course.kept_from = course.length);
        self.state = State::Comparing(Box::new(pairs));
        self.compare(ledger, delivery);
    }

    fn compare(&mut self, ledger: &Ledger, delivery: &Delivery) {
        let State::Comparing(pairs) = &mut self.state else { return };
        let course = &mut self.nodes[delivery.node.at()];
        let position = course.length + 1;
        if pairs.inversions.is_empty() {
            course.kept.push(delivery.id);
        }
        pairs.widen(self.nodes.len());
        let before = pairs.inversions.len();
        pairs.deliver(ledger, delivery, position);
        if before == 0 && !pairs.inversions.is_empty() {
            self.cut();
        }
        let State::Comparing(pairs) = &mut self.state else { return };
        let all = ledger.size.is_some_and(|size| pairs.inversions.len() == size * (size - 1) / 2);
        if all {
            self.state = State::Inverted(std::mem::take(&mut pairs.inversions));
        }
    }
}

impl Orders {
    /// A pair is inverted, so there is no single order. Only the first position where nodes differ still matters.
    #[cold]
    fn cut(&mut self) {
        self.nodes.iter_mut().for_each(|course| course.kept = Vec::new());
        let first = self.nodes.iter().filter_map(|course| Some(course.diverged?.position)).min();
        // The pair may include a node that joined in the middle, while all others agree.
        let Some(first) = first else { return };
        self.sequence.truncate(first as usize + 1);
        self.sequence.shrink_to_fit();
        self.cut = true;
    }
}

impl Pairs {
    fn widen(&mut self, count: usize) {
        if self.common.len() < count {
            self.common.resize_with(count, Vec::new);
            self.inverted.resize_with(count, Vec::new);
            self.common.iter_mut().for_each(|row| row.resize(count, None));
            self.inverted.iter_mut().for_each(|row| row.resize(count, false));
            self.positions.widen(count);
        }
    }

    fn enter(&mut self, ledger: &Ledger, node: Node, id: Id, position: u32) {
        self.positions.add(ledger, id, node);
        if let Some(row) = self.positions.get_mut(id) {
            row[node.at()] = position;
        }
        self.positions.note(id);
    }

    fn deliver(&mut self, ledger: &Ledger, delivery: &Delivery, position: u32) {
        let (q, id) = (delivery.node, delivery.id);
        self.positions.add(ledger, id, q);
        let row: &[u32] = self.positions.get(id).unwrap_or(&[]);
        for (p, there) in row.iter().copied().enumerate().filter(|(_, there)| *there > 0) {
            // A message that q delivered before this one, and p after it.
            if let Some((_, other)) = self.common[q.at()][p].filter(|(reach, _)| *reach > there)
                && !self.inverted[q.at()][p]
            {
                self.inverted[q.at()][p] = true;
                self.inverted[p][q.at()] = true;
                self.inversions.push(Inversion::new((Node(p as u16), q), (id, other), delivery.at));
            }
            // As long as the two nodes agree, the last message that both delivered has the highest position.
            self.common[q.at()][p] = Some((there, id));
            self.common[p][q.at()] = Some((position, id));
        }
        if let Some(row) = self.positions.get_mut(id) {
            row[q.at()] = position;
        }
        self.positions.delivered(ledger, id);
    }
}
