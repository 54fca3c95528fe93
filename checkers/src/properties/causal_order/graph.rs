//! Causal order where a sender's messages are only partially ordered, as overlapping requests are.
//!
//! The direct causes of a message are a prefix of its sender's stream and a prefix of its sender's deliveries. With a vertex for
//! each prefix, no vertex has more than two causes, and one pass for each node judges all its deliveries.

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
use crate::tally::{Rank, Tally};

/// No vertex; as a position, a message that was never delivered.
const NONE: u32 = u32::MAX;

/// The events of each node, in its order.
#[derive(Default)]
pub(super) struct Trace(Vec<NodeTrace>);

#[derive(Default)]
struct NodeTrace {
    deliveries: Vec<Delivered>,
    /// Each reported broadcast, with the number of deliveries before it.
    broadcasts: Vec<(Id, u32)>,
}

struct Delivered {
    id: Id,
    line: u64,
    again: bool,
    contested: bool,
    is_partial: bool,
}

/// Which causes count.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Causes {
    All,
    OfSender,
}

/// The result for all nodes.
pub(super) struct Outcome {
    pub tally: Tally<Inversion>,
    /// How many deliveries could have been a violation.
    pub exercised: u64,
    /// How many causes can be among lost lines, although that is not plausible.
    pub implausible: u64,
}

/// The messages are the first vertices, by their positions.
pub(super) struct Graph<'a> {
    trace: &'a Trace,
    ledger: &'a Ledger,
    /// By vertex. A message has the prefixes of the stream and of the deliveries; a prefix has a shorter one and a message.
    causes: Vec<[u32; 2]>,
    /// All vertices, causes first.
    order: Vec<u32>,
    /// The messages that are judged, and those with a new cause from another sender.
    judged: Bits,
    crossed: Bits,
}

impl Trace {
    pub fn broadcast(&mut self, node: Node, id: Id) {
        let trace = self.of(node);
        trace.broadcasts.push((id, trace.deliveries.len() as u32));
    }

    pub fn delivered(&mut self, &Delivery { node, id, at, again, contested, is_partial, .. }: &Delivery) {
        self.of(node).deliveries.push(Delivered { id, line: at.index, again, contested, is_partial });
    }

    fn of(&mut self, node: Node) -> &mut NodeTrace {
        if node.at() >= self.0.len() {
            self.0.resize_with(node.at() + 1, NodeTrace::default);
        }
        &mut self.0[node.at()]
    }
}

impl<'a> Graph<'a> {
    /// `None` if the causes go round in a circle.
    pub fn new(trace: &'a Trace, ledger: &'a Ledger, counted: Causes) -> Option<Self> {
        let (order, judged, crossed) = Default::default();
        let mut graph = Self { trace, ledger, causes: vec![[NONE; 2]; ledger.messages.len()], order, judged, crossed };
        graph.add_streams();
        for (node, trace) in (0..).map(Node).zip(&trace.0).filter(|_| counted == Causes::All) {
            graph.add_deliveries(node, trace);
        }
        graph.order = graph.sorted()?;
        Some(graph)
    }

    fn extend(&mut self, prefix: u32, id: Id) -> u32 {
        self.causes.push([prefix, id.0]);
        u32::try_from(self.causes.len() - 1).expect("so many lines don't fit into memory")
    }

    fn add_streams(&mut self) {
        let (ledger, mut bases) = (self.ledger, Vec::new());
        for (_, stream) in ledger.streams() {
            let base = self.causes.len() as u32;
            bases.push(base);
            for rank in 0..stream.len() {
                let first = stream.life_begins(stream.life_of(rank)).unwrap_or(rank);
                self.extend(stream.last_binding(first..rank).map_or(NONE, |previous| base + previous), stream.at(rank));
            }
        }
        let named = ledger.messages.len() - ledger.logs.anonymous;
        for (id, _) in ledger.messages.iter() {
            let place = ledger.place(id).filter(|place| place.life == 0 || ledger.crashes == Crashes::Recover);
            // A message without a known sender has no known causes, but can be one.
            if place.is_some() || id.at() >= named {
                self.judged.insert(id.at());
            }
            if let Some(place) = place
                && let Some(previous) = ledger.stream(place.sender).last_binding(place.first..place.after)
            {
                self.causes[id.at()][0] = bases[place.sender.at()] + previous;
            }
        }
    }

    fn add_deliveries(&mut self, node: Node, NodeTrace { deliveries, broadcasts }: &NodeTrace) {
        let ledger = self.ledger;
        let before = |line: u64| deliveries.partition_point(|delivery| delivery.line < line);
        let sequence = |id: Id| {
            let earlier = usize::from(ledger.messages.get(id).life).checked_sub(1)?;
            ledger.logs.get(node)?.sequences.get(earlier).copied()
        };
        let reported = broadcasts.iter().map(|(id, count)| (*id, sequence(*id).map_or(0, before)..*count as usize));
        let requested = ledger.stream(node).requests.iter().map(|of| (of.id, before(of.started)..before(of.line)));
        let (mut prefix, mut covered) = (NONE, 0..0);
        for (id, Range { start, end }) in reported.chain(requested) {
            if start >= end || !self.judged.contains(id.at()) {
                continue;
            }
            if start != covered.start || end < covered.end {
                (prefix, covered) = (NONE, start..start);
            }
            for Delivered { id: cause, .. } in &deliveries[covered.end..end] {
                if self.judged.contains(cause.at()) {
                    prefix = self.extend(prefix, *cause);
                }
                if ledger.messages.get(*cause).sender != node {
                    self.crossed.insert(id.at());
                }
            }
            (self.causes[id.at()][1], covered.end) = (prefix, end);
        }
    }

    /// Kahn's algorithm, from the effects backwards.
    fn sorted(&self) -> Option<Vec<u32>> {
        let (vertices, mut effects) = (0..self.causes.len() as u32, vec![0_u32; self.causes.len()]);
        vertices.clone().flat_map(|vertex| self.causes_of(vertex)).for_each(|cause| effects[cause] += 1);
        let (mut order, mut done) = (Vec::from_iter(vertices.filter(|vertex| effects[*vertex as usize] == 0)), 0);
        while let Some(&vertex) = order.get(done) {
            for cause in self.causes_of(vertex) {
                effects[cause] -= 1;
                order.extend((effects[cause] == 0).then_some(cause as u32));
            }
            done += 1;
        }
        order.reverse();
        (order.len() == self.causes.len()).then_some(order)
    }

    fn causes_of(&self, vertex: u32) -> impl Iterator<Item = usize> {
        self.causes[vertex as usize].into_iter().filter(|cause| *cause != NONE).map(|cause| cause as usize)
    }

    pub fn judge(&self, gaps: FifoGaps) -> Outcome {
        let mut outcome = Outcome { tally: Tally::new(), exercised: 0, implausible: 0 };
        for (node, trace) in (0..).map(Node).zip(&self.trace.0) {
            self.judge_node(node, trace, gaps, &mut outcome);
        }
        outcome
    }

    fn judge_node(&self, node: Node, trace: &NodeTrace, gaps: FifoGaps, outcome: &mut Outcome) {
        let firsts = (1..).zip(&trace.deliveries).filter(|(_, line)| !line.again && self.judged.contains(line.id.at()));
        let mut positions = vec![NONE; self.ledger.messages.len()];
        firsts.clone().for_each(|(position, line)| positions[line.id.at()] = position);

        let earliest = LazyCell::new(|| self.earliest_effects(&positions));
        let latest = LazyCell::new(|| self.latest_causes(&self.with_lost_lines(node, &positions)));
        let mut reported = BTreeSet::new();
        for (position, &Delivered { id, line, contested, is_partial, .. }) in firsts {
            outcome.exercised += u64::from(contested && self.crossed.contains(id.at()));
            let pair = if is_partial || gaps == FifoGaps::Allowed {
                let (there, effect) = earliest[id.at()];
                (there < position).then_some((id, effect))
            } else {
                let (there, cause) = latest[id.at()];
                (there > position).then_some((cause, id))
            };
            let Some((cause, effect)) = pair else { continue };

            let follows = !reported.insert(cause);
            let rank = if follows { Rank::Consequence } else { Rank::First };
            outcome.tally.add(Some(self.ledger.messages.get(id).sender), rank, line, || Inversion {
                node,
                effect: (effect, None),
                cause: (cause, None),
                follows,
                is_direct: self.was_delivered_before(cause, effect),
            });
        }

        for (id, excuse) in self.ledger.logs.lost.at_node(node) {
            let is_implausible = !excuse.is_plausible && !excuse.is_logged_later;
            if gaps == FifoGaps::Forbidden && is_implausible && earliest[id.at()].0 != NONE {
                outcome.implausible += 1;
            }
        }
    }

    /// The positions of a node's deliveries, with those that its lost lines can hold.
    fn with_lost_lines(&self, node: Node, positions: &[u32]) -> Vec<u32> {
        let deliveries = &self.trace.0[node.at()].deliveries;
        let mut positions = positions.to_vec();
        for (id, excuse) in self.ledger.logs.lost.at_node(node) {
            positions[id.at()] = deliveries.partition_point(|delivery| delivery.line <= excuse.line) as u32;
        }
        positions
    }

    /// By vertex: of it and its causes, the message that a node delivered last, with its position. Of several that it never
    /// delivered, the lowest number is taken: ids depend on how the lines of the nodes interleave.
    fn latest_causes(&self, positions: &[u32]) -> Vec<(u32, Id)> {
        let mut latest = Vec::from_iter((0..).zip(positions).map(|(id, position)| (*position, Id(id))));
        latest.resize(self.causes.len(), (0, Id(0)));
        let rank = |&(position, id): &(u32, Id)| {
            (position, (position == NONE).then(|| Reverse(self.ledger.messages.get(id).number)))
        };
        for &vertex in &self.order {
            for cause in self.causes_of(vertex) {
                latest[vertex as usize] = std::cmp::max_by_key(latest[vertex as usize], latest[cause], rank);
            }
        }
        latest
    }

    /// By vertex: of it and its effects, the message that a node delivered first, with its position.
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

    fn was_delivered_before(&self, cause: Id, effect: Id) -> bool {
        let last = self.causes.get(self.causes[effect.at()][1] as usize);
        std::iter::successors(last, |[shorter, _]| self.causes.get(*shorter as usize)).any(|[_, id]| *id == cause.0)
    }
}
