//! Checks causal order with an explicit graph of causes. This is the fallback for histories in which vector clocks
//! don't work, because a sender's messages are only partially ordered, as overlapping requests are.
//!
//! The direct causes of a message are a prefix of its sender's stream and a prefix of its sender's deliveries. With a
//! vertex for each message and each prefix, no vertex has more than two causes, and one pass for each node checks all
//! its deliveries. A position numbers one node's deliveries from 1.
//!
//! The parent module fills a [`Trace`] while the history is read, and builds the [`Graph`] at the end. `logs.lost` has
//! an excuse for each delivery that may be among a node's lost lines, with the line of the kill.

use std::cell::LazyCell;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;

use super::Inversion;
use crate::header::Crashes;
use crate::ledger::Ledger;
use crate::ledger::bits::Bits;
use crate::ledger::messages::Id;
use crate::op::Node;
use crate::options::FifoGaps;
use crate::property::Delivery;
use crate::tally::{Tally, ViolationKind};

/// No vertex; as a position, a message that was never delivered.
const NONE: u32 = u32::MAX;

/// The events of each node, in its order.
#[derive(Default)]
pub(super) struct Trace(Vec<NodeTrace>);

/// What one node delivered and broadcast.
#[derive(Default)]
struct NodeTrace {
    deliveries: Vec<Delivered>,
    /// Each reported broadcast, with the number of deliveries before it.
    broadcasts: Vec<(Id, u32)>,
}

/// One delivery, and the line of the history that reports it.
struct Delivered {
    id: Id,
    line: u64,
    /// Whether the node had already delivered the message.
    is_repeat: bool,
    /// Whether a fault gave the message a chance to overtake another.
    contested: bool,
    /// Whether only the weak form applies, because the node joined late or its log lacks lines.
    is_partial: bool,
}

/// Which causes count.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Causes {
    All,
    /// Only the earlier messages of the same sender.
    OfSender,
}

/// The result for all nodes.
pub(super) struct Outcome {
    pub tally: Tally<Inversion>,
    /// How many deliveries could have been a violation.
    pub exercised: u64,
    /// How many missing causes are excused only by an guessed loss of log lines in a kill.
    pub guessed: u64,
}

/// The graph of causes. The first vertices are the messages, by id; the rest are prefixes.
pub(super) struct Graph<'a> {
    trace: &'a Trace,
    ledger: &'a Ledger,
    /// By vertex: `[stream prefix, delivery prefix]` for a message, `[shorter prefix, last message]` for a prefix.
    causes: Vec<[u32; 2]>,
    /// All vertices, causes first.
    order: Vec<u32>,
    /// The messages whose order is checked.
    checked_messages: Bits,
    /// The messages with a new cause from another sender. Only these test more than FIFO order.
    with_cross_sender_cause: Bits,
}

impl Trace {
    pub(super) fn broadcast(&mut self, node: Node, id: Id) {
        let trace = self.node_mut(node);
        trace.broadcasts.push((id, trace.deliveries.len() as u32));
    }

    pub(super) fn delivered(&mut self, &Delivery { node, id, at, is_repeat, contested, is_partial, .. }: &Delivery) {
        self.node_mut(node).deliveries.push(Delivered { id, line: at.index, is_repeat, contested, is_partial });
    }

    fn node_mut(&mut self, node: Node) -> &mut NodeTrace {
        if node.at() >= self.0.len() {
            self.0.resize_with(node.at() + 1, NodeTrace::default);
        }
        &mut self.0[node.at()]
    }
}

impl<'a> Graph<'a> {
    /// Builds the graph; `None` if the causes form a cycle.
    pub(super) fn new(trace: &'a Trace, ledger: &'a Ledger, counted: Causes) -> Option<Self> {
        let mut graph = Self {
            trace,
            ledger,
            causes: vec![[NONE; 2]; ledger.messages.len()],
            order: Vec::new(),
            checked_messages: Bits::default(),
            with_cross_sender_cause: Bits::default(),
        };

        graph.add_streams();
        if counted == Causes::All {
            for (node, trace) in (0..).map(Node).zip(&trace.0) {
                graph.add_deliveries(node, trace);
            }
        }

        graph.order = graph.topological_order()?;
        Some(graph)
    }

    /// Adds the vertex for `prefix` followed by the message `id`, and returns it.
    fn add_prefix(&mut self, prefix: u32, id: Id) -> u32 {
        self.causes.push([prefix, id.0]);
        u32::try_from(self.causes.len() - 1).expect("so many lines don't fit into memory")
    }

    /// Makes each message depend on the earlier messages of its sender.
    fn add_streams(&mut self) {
        let ledger = self.ledger;

        // The prefix that ends at a rank is vertex `bases[sender] + rank`. It extends the prefix of the nearest
        // predecessor in the same incarnation, skipping broadcasts that a crash may have kept from leaving.
        let mut bases = Vec::new();
        for (_, stream) in ledger.streams() {
            let base = self.causes.len() as u32;
            bases.push(base);
            for rank in 0..stream.len() {
                let first = stream.incarnation_begins(stream.incarnation_of(rank)).unwrap_or(rank);
                self.add_prefix(
                    stream.nearest_predecessor(first..rank).map_or(NONE, |previous| base + previous),
                    stream.at(rank),
                );
            }
        }

        // Link each message to the prefix of its predecessors, the ranks `position.first..position.after`. Later
        // incarnations of a sender count only if nodes recover their state. Messages without a known sender have the
        // highest ids.
        let with_known_sender = ledger.messages.len() - ledger.logs.delivery_only_messages;
        for (id, _) in ledger.messages.iter() {
            let position =
                ledger.position(id).filter(|position| position.incarnation == 0 || ledger.crashes == Crashes::Recover);
            // A message without a known sender has no known causes, but can be one.
            if position.is_some() || id.at() >= with_known_sender {
                self.checked_messages.insert(id.at());
            }
            if let Some(position) = position
                && let Some(previous) =
                    ledger.stream(position.sender).nearest_predecessor(position.first..position.after)
            {
                self.causes[id.at()][0] = bases[position.sender.at()] + previous;
            }
        }
    }

    /// Makes each message of `node` depend on what the node had delivered before sending it.
    fn add_deliveries(&mut self, node: Node, NodeTrace { deliveries, broadcasts }: &NodeTrace) {
        let ledger = self.ledger;

        // Pair each message with the range of deliveries that are its causes. For a sender that reports no broadcasts,
        // that range reaches from the start of its incarnation to the client's request.
        let count_before = |line: u64| deliveries.partition_point(|delivery| delivery.line < line);
        let reported = broadcasts
            .iter()
            .map(|(id, count)| (*id, restart_line(ledger, node, *id).map_or(0, count_before)..*count as usize));
        let requested = ledger
            .stream(node)
            .requests
            .iter()
            .map(|request| (request.id, count_before(request.started)..count_before(request.line)));

        // `prefix` is the vertex for the deliveries in `covered`. The next message reuses it if its range only grows.
        let mut prefix = NONE;
        let mut covered = 0..0;
        for (id, Range { start, end }) in reported.chain(requested) {
            if start >= end || !self.checked_messages.contains(id.at()) {
                continue;
            }
            if start != covered.start || end < covered.end {
                prefix = NONE;
                covered = start..start;
            }

            for Delivered { id: cause, .. } in &deliveries[covered.end..end] {
                if self.checked_messages.contains(cause.at()) {
                    prefix = self.add_prefix(prefix, *cause);
                }
                if ledger.messages.get(*cause).sender != node {
                    self.with_cross_sender_cause.insert(id.at());
                }
            }
            self.causes[id.at()][1] = prefix;
            covered.end = end;
        }
    }

    /// Sorts the vertices, causes first; `None` if there is a cycle. This is Kahn's algorithm, from the effects
    /// backwards.
    fn topological_order(&self) -> Option<Vec<u32>> {
        let vertices = 0..self.causes.len() as u32;
        let mut unsorted_effects = vec![0_u32; self.causes.len()];
        for cause in vertices.clone().flat_map(|vertex| self.causes_of(vertex)) {
            unsorted_effects[cause] += 1;
        }

        // `order` doubles as the queue: a vertex joins it once all its effects have.
        let mut order = Vec::from_iter(vertices.filter(|vertex| unsorted_effects[*vertex as usize] == 0));
        let mut next = 0;
        while let Some(&vertex) = order.get(next) {
            for cause in self.causes_of(vertex) {
                unsorted_effects[cause] -= 1;
                if unsorted_effects[cause] == 0 {
                    order.push(cause as u32);
                }
            }
            next += 1;
        }

        order.reverse();
        (order.len() == self.causes.len()).then_some(order)
    }

    /// The direct causes of a vertex: at most two.
    fn causes_of(&self, vertex: u32) -> impl Iterator<Item = usize> {
        self.causes[vertex as usize].into_iter().filter(|cause| *cause != NONE).map(|cause| cause as usize)
    }

    /// Checks the deliveries of all nodes: by the weak form if `gaps` are allowed, otherwise by the strict one.
    pub(super) fn check(&self, gaps: FifoGaps) -> Outcome {
        let mut outcome = Outcome { tally: Tally::new(), exercised: 0, guessed: 0 };
        for (node, trace) in (0..).map(Node).zip(&self.trace.0) {
            self.check_node(node, trace, gaps, &mut outcome);
        }
        outcome
    }

    /// Checks one node's deliveries, and adds the results to `outcome`.
    fn check_node(&self, node: Node, trace: &NodeTrace, gaps: FifoGaps, outcome: &mut Outcome) {
        let first_deliveries = (1..)
            .zip(&trace.deliveries)
            .filter(|(_, delivery)| !delivery.is_repeat && self.checked_messages.contains(delivery.id.at()));
        let mut positions = vec![NONE; self.ledger.messages.len()];
        for (position, delivery) in first_deliveries.clone() {
            positions[delivery.id.at()] = position;
        }

        // Each table takes a pass over the graph, and usually only one is needed.
        let first_effect = LazyCell::new(|| self.earliest_effects(&positions));
        let last_cause = LazyCell::new(|| self.latest_causes(&self.with_lost_lines(node, &positions)));

        let mut reported_causes = BTreeSet::new();
        for (position, &Delivered { id, line, contested, is_partial, .. }) in first_deliveries {
            if contested && self.with_cross_sender_cause.contains(id.at()) {
                outcome.exercised += 1;
            }

            // The weak form is violated if an effect came earlier, the strict form if a cause comes later or never.
            let inversion = if is_partial || gaps == FifoGaps::Allowed {
                let (other_position, effect) = first_effect[id.at()];
                (other_position < position).then_some((id, effect))
            } else {
                let (other_position, cause) = last_cause[id.at()];
                (other_position > position).then_some((cause, id))
            };
            let Some((cause, effect)) = inversion else { continue };

            // Each cause is one violation at a node; further reports of it are consequences. The tally counts both by
            // sender, and keeps the earliest few of each `ViolationKind` (which is unrelated to a rank in a stream).
            let is_consequence = !reported_causes.insert(cause);
            let rank = if is_consequence { ViolationKind::Consequence } else { ViolationKind::Independent };
            outcome.tally.add(Some(self.ledger.messages.get(id).sender), rank, line, || Inversion {
                node,
                // `None`: the trace does not keep the times of deliveries.
                effect: (effect, None),
                cause: (cause, None),
                is_consequence,
                // Whether the report may say that the effect's sender had itself delivered the cause.
                may_have_delivered_cause: self.was_delivered_before(cause, effect),
            });
        }

        // The strict form has excused each missing cause that may be among the node's lost lines. Count the cases in
        // which that is only a guess. A message that the node logs later is left out, because
        // it already makes every order property unknown.
        for (id, excuse) in self.ledger.logs.lost.at_node(node) {
            let is_guess = !excuse.is_declared && !excuse.is_logged_later;
            if gaps == FifoGaps::Forbidden && is_guess && first_effect[id.at()].0 != NONE {
                outcome.guessed += 1;
            }
        }
    }

    /// Adds to `positions` the deliveries that a kill may have cut off the node's log, at the position of that kill.
    fn with_lost_lines(&self, node: Node, positions: &[u32]) -> Vec<u32> {
        let deliveries = &self.trace.0[node.at()].deliveries;
        let mut positions = positions.to_vec();
        for (id, excuse) in self.ledger.logs.lost.at_node(node) {
            positions[id.at()] = deliveries.partition_point(|delivery| delivery.line <= excuse.line) as u32;
        }
        positions
    }

    /// For each vertex: the position and id of the message that the node delivered last, among the vertex and its
    /// causes. Of several that it never delivered, the lowest number is taken: ids depend on how the lines of the nodes
    /// interleave.
    fn latest_causes(&self, positions: &[u32]) -> Vec<(u32, Id)> {
        let mut latest = Vec::from_iter((0..).zip(positions).map(|(id, position)| (*position, Id(id))));
        latest.resize(self.causes.len(), (0, Id(0)));

        let lateness = |&(position, id): &(u32, Id)| {
            (position, (position == NONE).then(|| Reverse(self.ledger.messages.get(id).number)))
        };
        for &vertex in &self.order {
            for cause in self.causes_of(vertex) {
                latest[vertex as usize] = std::cmp::max_by_key(latest[vertex as usize], latest[cause], lateness);
            }
        }
        latest
    }

    /// For each vertex: the position and id of the message that the node delivered first, among the vertex and its
    /// effects.
    fn earliest_effects(&self, positions: &[u32]) -> Vec<(u32, Id)> {
        let mut earliest = Vec::from_iter((0..).zip(positions).map(|(id, position)| (*position, Id(id))));
        earliest.resize(self.causes.len(), (NONE, Id(0)));
        for &vertex in self.order.iter().rev() {
            for cause in self.causes_of(vertex) {
                earliest[cause] = earliest[cause].min(earliest[vertex as usize]);
            }
        }
        earliest
    }

    /// Whether the sender of `effect` had delivered `cause` before sending it. Walks back along the delivery prefix.
    fn was_delivered_before(&self, cause: Id, effect: Id) -> bool {
        let last = self.causes.get(self.causes[effect.at()][1] as usize);
        std::iter::successors(last, |[shorter, _]| self.causes.get(*shorter as usize)).any(|[_, id]| *id == cause.0)
    }
}

/// The line at which `sender` began the incarnation in which it broadcast `id`, if its log shows such a restart.
fn restart_line(ledger: &Ledger, sender: Node, id: Id) -> Option<u64> {
    let restart = usize::from(ledger.messages.get(id).incarnation).checked_sub(1)?;
    ledger.logs.get(sender)?.sequences.get(restart).copied()
}
