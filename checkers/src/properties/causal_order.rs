//! Causal order: if the broadcast of m may have caused that of m', no node delivers m' before m.
//!
//! m -> m' if a node broadcast m' after it broadcast or delivered m; this is transitive. *Strict* (the default): if m -> m', a
//! node delivers m' only after m. *Weak* (gaps allowed): a node that delivers both delivers m first. Hadzilacos and Toueg 1994
//! (causal order, uniform); Cachin, Guerraoui and Rodrigues 2011, module 3.9, CRB5; the lectures, "Causal broadcast".
//!
//! Every message depends on all earlier messages of its sender. So the causal past of a message contains, for each sender, all
//! messages up to some rank, and one number per sender describes it. A broadcast gets a copy of its node's numbers, its
//! *frontier*. At a delivery we compare the frontier with the node's own deliveries without gaps. This takes O(N) per delivery.
//!
//! In mode `stop` a restarted node has lost its memory, so we ignore its later lives and their broadcasts. If a sender's
//! messages are only partially ordered, frontiers can't describe their causes, and [`graph`] decides in the end. It also does if
//! a kill may have cut causes off a log.

mod graph;

use super::fifo_order::unordered;
use crate::flight::Flight;
use crate::header::Crashes;
use crate::ledger::bits::Bits;
use crate::ledger::faults::Moment;
use crate::ledger::logs::{gaps, lost_lines};
use crate::ledger::members::UNANNOUNCED;
use crate::ledger::messages::Id;
use crate::ledger::streams::Reporting;
use crate::ledger::{Ledger, StreamPosition};
use crate::op::Node;
use crate::options::FifoGaps;
use crate::proof::{OpRef, Point, Proof};
use crate::property::{Delivery, Ending, Finding, Property};
use crate::tally::{Rank, Tally};
use graph::{Causes, Graph};

/// Judges causal order.
struct CausalOrder {
    gaps: FifoGaps,
    views: Vec<View>,
    /// The frontier of each message in flight.
    frontiers: Flight,
    /// Messages whose sender had delivered another message since its last broadcast, by position.
    crossed: Bits,
    /// The missing causes of the current delivery: sender and first rank.
    lacking: Vec<(Node, u32)>,
    tally: Tally<Inversion>,
    exercised: u64,
    /// Whether a new node delivered a message whose frontier was gone.
    has_forgotten: bool,
    /// The deliveries whose causes may be in a gap of their log.
    in_gaps: u64,
    /// The events for the graph, until every node of a bundled algorithm is known to report its broadcasts.
    trace: Option<graph::Trace>,
}

/// The view of one node.
#[derive(Default)]
struct View {
    /// By sender: how many of its messages are in the causal past of this node's next broadcast.
    past: Vec<u32>,
    /// By sender: how many of its messages were delivered here without a gap.
    reached: Vec<u32>,
    /// By sender: how many of its messages an earlier delivery here required, and which delivery.
    called: Vec<(u32, Option<(Id, Moment)>)>,
    /// By sender: the rank of the missing message that was reported last.
    reported: Vec<Option<u32>>,
    /// Whether the node delivered another sender's message since its last broadcast.
    crossed: bool,
}

/// `cause` precedes `effect`, and `effect` was delivered at `node` without it.
struct Inversion {
    node: Node,
    effect: (Id, Option<Moment>),
    cause: (Id, Option<Moment>),
    follows: bool,
    /// Whether the effect's sender may have delivered the cause before, so that no other message links the two.
    is_direct: bool,
}

/// A checker of causal order in this form.
pub fn causal_order(gaps: FifoGaps) -> Box<dyn Property> {
    let (views, frontiers, crossed) = (Vec::new(), Flight::default(), Bits::default());
    let (lacking, tally) = (Vec::new(), Tally::new());
    Box::new(CausalOrder {
        gaps,
        views,
        frontiers,
        crossed,
        lacking,
        tally,
        exercised: 0,
        has_forgotten: false,
        in_gaps: 0,
        trace: Some(Default::default()),
    })
}

impl Property for CausalOrder {
    fn wants_deliveries(&self) -> bool {
        true
    }

    fn wants_broadcasts(&self) -> bool {
        true
    }

    fn broadcast(&mut self, ledger: &Ledger, node: Node, id: Id) {
        let Some(place) = ledger.place(id).filter(|_| !in_a_later_life(ledger, node)) else { return };
        self.trace.take_if(|_| ledger.size == Some(ledger.reporters) && ledger.guarantees.is_none());
        if let Some(trace) = &mut self.trace {
            trace.broadcast(node, id);
        }
        self.frontiers.add(ledger, id, node);
        let view = view_of(&mut self.views, node);
        view.widen(node.at() + 1);
        self.frontiers.widen(view.past.len());
        if let Some(frontier) = self.frontiers.get_mut(id) {
            frontier[..view.past.len()].copy_from_slice(&view.past);
            // Its own earlier messages are causes, whether it delivered them or not.
            frontier[node.at()] = place.after;
        }
        if std::mem::take(&mut view.crossed) {
            self.crossed.insert(id.at());
        }
    }

    #[inline]
    fn delivered(&mut self, ledger: &Ledger, delivery: &Delivery) {
        if ledger.nodes.get(delivery.node).gone {
            return;
        }
        if let Some(trace) = &mut self.trace {
            trace.delivered(delivery);
        }
        let Some(place) = delivery.place else { return };
        if delivery.again || place.life > 0 {
            return;
        }
        if delivery.contested && self.crossed.contains(delivery.id.at()) {
            self.exercised += 1;
        }
        let width = self.frontiers.width().max(place.sender.at() + 1);
        view_of(&mut self.views, delivery.node).widen(width);

        self.has_forgotten |= ledger.joined_unannounced
            && ledger.stream(place.sender).reporting == Reporting::Reports
            && self.frontiers.get(delivery.id).is_none();

        if delivery.is_partial
            && self.gaps == FifoGaps::Forbidden
            && ledger.logs.gaps.stretch(delivery.node, delivery.at.index) > 0
        {
            self.in_gaps += u64::from(self.lacks_causes(ledger, delivery, place));
        }
        let complete = match if delivery.is_partial { FifoGaps::Allowed } else { self.gaps } {
            FifoGaps::Forbidden => self.compare(ledger, delivery, place) && !ledger.straggled,
            FifoGaps::Allowed => self.late(ledger, delivery, place),
        };
        self.join(ledger, delivery, place, complete);
        self.frontiers.delivered(ledger, delivery.id);
    }

    fn finish(mut self: Box<Self>, end: &Ending<'_>) -> Finding {
        let (ledger, mut is_circular) = (end.ledger, end.ledger.circular);
        let is_separate = ledger.logs.summary.separate_streams;
        let is_partial = is_separate
            || ledger.logs.has_sequences()
            || ledger.logs.anonymous > 0
            || is_circular && ledger.logs.has_deliveries
            || !ledger.logs.lost.is_empty()
            || ledger
                .streams()
                .any(|(_, stream)| !stream.requests.is_empty() || stream.epoch(stream.len().saturating_sub(1)) > 0);
        let mut implausible = 0;
        if let Some(trace) = self.trace.as_ref().filter(|_| is_partial && end.deliveries > 0) {
            let whole = (!is_separate && !is_circular).then(|| Graph::new(trace, ledger, Causes::All)).flatten();
            is_circular = whole.is_none();
            let graph =
                whole.or_else(|| Graph::new(trace, ledger, Causes::OfSender)).expect("a sender's order has no circle");
            let outcome = graph.judge(self.gaps);
            self.tally = outcome.tally;
            self.exercised = outcome.exercised;
            implausible = outcome.implausible;
            self.has_forgotten = false;
        }
        let unknown = match (is_separate, is_circular) {
            (true, _) => Some("causes only show if a node's `broadcast` and `deliver` lines are in one stream"),
            (_, true) => Some("by their own reports, nodes delivered each other's messages before they were broadcast"),
            _ => self.has_forgotten.then_some(UNANNOUNCED),
        };
        let unknown = unknown.map(str::to_owned).or(gaps::unproven(self.in_gaps, "the causes of deliveries"));
        let tally = self.tally.map(|inversion| inversion.into_proof(end));
        Finding::of_safety(tally, self.exercised)
            .or_unknown(unknown)
            .or_unknown(lost_lines::implausible(implausible))
            .noting([unordered(ledger), ledger.logs.left_out()])
    }
}

fn in_a_later_life(ledger: &Ledger, node: Node) -> bool {
    ledger.crashes == Crashes::Stop && ledger.nodes.get(node).later_life
}

fn view_of(views: &mut Vec<View>, node: Node) -> &mut View {
    if node.at() >= views.len() {
        views.resize_with(node.at() + 1, View::default);
    }
    &mut views[node.at()]
}

/// How many messages of each sender must come first, and the sender of the first number. Without a frontier we only know this
/// for the message's own sender.
#[inline]
fn needs<'a>(frontiers: &'a Flight, id: Id, place: &'a StreamPosition) -> (usize, &'a [u32]) {
    frontiers.get(id).map_or((place.sender.at(), std::slice::from_ref(&place.after)), |frontier| (0, frontier))
}

/// Whether no number in `needs` exceeds its counterpart. Compares all of them, so that the loop vectorizes.
#[inline]
fn within(needs: &[u32], reached: &[u32]) -> bool {
    needs.iter().zip(reached).fold(true, |within, (needed, reached)| within & (needed <= reached))
}

impl View {
    #[inline]
    fn widen(&mut self, width: usize) {
        if self.past.len() < width {
            self.past.resize(width, 0);
            self.reached.resize(width, 0);
            self.called.resize(width, (0, None));
            self.reported.resize(width, None);
        }
    }

    /// The first message that `node` lacks among the `needed` first messages of this sender, if any.
    fn lacks(&mut self, ledger: &Ledger, node: Node, of: Node, needed: u32) -> Option<u32> {
        let (stream, reached) = (ledger.stream(of), &mut self.reached[of.at()]);
        // A message that was reported missing stays so until it is delivered.
        let reported = self.reported[of.at()] == Some(*reached) && stream.reporting == Reporting::Reports;
        while *reached < needed && !reported && ledger.nodes.has(node, stream.at(*reached)) {
            *reached += 1;
        }
        (*reached < needed).then_some(*reached)
    }
}

impl CausalOrder {
    /// Compares a delivery with the frontier of its message. Returns whether no cause is missing.
    #[inline]
    fn compare(&mut self, ledger: &Ledger, delivery: &Delivery, place: StreamPosition) -> bool {
        let lacks_causes = self.lacks_causes(ledger, delivery, place);
        if lacks_causes {
            self.skipped(ledger, delivery);
        }
        !lacks_causes
    }

    /// Whether a node lacks causes of the message that it delivers. If so, they are in `lacking`.
    #[inline]
    fn lacks_causes(&mut self, ledger: &Ledger, delivery: &Delivery, place: StreamPosition) -> bool {
        let (first, needs) = needs(&self.frontiers, delivery.id, &place);
        let view = &mut self.views[delivery.node.at()];
        if within(needs, &view.reached[first..]) {
            return false;
        }
        self.lacking.clear();
        for (of, needed) in (first as u16..).map(Node).zip(needs.iter().copied()) {
            if view.reached[of.at()] < needed {
                self.lacking.extend(view.lacks(ledger, delivery.node, of, needed).map(|rank| (of, rank)));
            }
        }
        !self.lacking.is_empty()
    }

    /// A delivery without some of its causes.
    fn skipped(&mut self, ledger: &Ledger, delivery: &Delivery) {
        let sender = ledger.messages.get(delivery.id).sender;
        let view = &mut self.views[delivery.node.at()];
        let fresh = self.lacking.iter().filter(|(of, rank)| view.reported[of.at()] != Some(*rank));
        // A missing message of the sender itself makes the shortest proof. We can't tell here which others the sender had
        // delivered by then, because lines of different nodes race.
        let chosen = fresh.min_by_key(|(of, _)| *of != sender).copied();
        let follows = chosen.is_none();
        let (of, rank) = chosen.unwrap_or(self.lacking[0]);
        self.lacking.iter().for_each(|(of, rank)| view.reported[of.at()] = Some(*rank));
        let order = if follows { Rank::Consequence } else { Rank::First };
        self.tally.add(Some(sender), order, delivery.at.index, || Inversion {
            node: delivery.node,
            effect: (delivery.id, Some(delivery.at)),
            cause: (ledger.stream(of).at(rank), None),
            follows,
            is_direct: true,
        });
    }

    /// The weak form: this message comes after one that it precedes. Missing messages are allowed.
    fn late(&mut self, ledger: &Ledger, delivery: &Delivery, place: StreamPosition) -> bool {
        let view = &mut self.views[delivery.node.at()];
        let rank = ledger.rank(delivery.id);
        let (called, caller) = view.called[place.sender.at()];
        if let Some((effect, _)) = caller.filter(|_| rank.is_some_and(|rank| rank < called)) {
            self.tally.add(Some(place.sender), Rank::First, delivery.at.index, || Inversion {
                node: delivery.node,
                effect: (effect, None),
                cause: (delivery.id, Some(delivery.at)),
                follows: false,
                is_direct: true,
            });
        }
        let (first, needs) = needs(&self.frontiers, delivery.id, &place);
        for (called, needed) in view.called[first..].iter_mut().zip(needs) {
            if *needed > called.0 {
                *called = (*needed, Some((delivery.id, delivery.at)));
            }
        }
        false
    }

    /// Adds a delivered message and its causes to the past of the node's next broadcast.
    #[inline]
    fn join(&mut self, ledger: &Ledger, delivery: &Delivery, place: StreamPosition, complete: bool) {
        let view = &mut self.views[delivery.node.at()];
        let sender = place.sender.at();
        // The message itself is already in the past, and so are its causes if none is missing.
        if !complete {
            let frontier = self.frontiers.get(delivery.id).unwrap_or(&[]);
            view.past.iter_mut().zip(frontier).for_each(|(past, needed)| *past = (*past).max(*needed));
        }
        if ledger.stream(place.sender).reporting == Reporting::Reports {
            if view.reached[sender] == place.after {
                view.reached[sender] += 1;
            }
            view.past[sender] = view.past[sender].max(place.after + 1);
        }
        view.crossed |= place.sender != delivery.node;
    }
}

impl Inversion {
    fn into_proof(self, end: &Ending<'_>) -> Proof {
        let number = |id: Id| end.ledger.messages.get(id).number;
        let of = |id: Id| end.ledger.messages.get(id).sender;
        let (cause, effect) = (self.cause.0, self.effect.0);
        let (m, m2) = (end.message(cause), end.message(effect));
        let (q, p) = (end.name(self.node), end.name(of(effect)));
        let came = end.ledger.nodes.get(self.node).ever(cause);
        let own = of(cause) == of(effect);
        let seen = !own && self.is_direct && end.ledger.nodes.get(of(effect)).ever(cause);
        let why = match (own, seen) {
            (true, _) => format!("which {p} had broadcast earlier"),
            (_, true) => format!("which {p} had delivered before it broadcast {m2}"),
            _ => format!("which precedes {m2}"),
        };
        let sentence = if came {
            format!("{q} delivered {m2} before {m}, {why}")
        } else {
            let (node, except) = (end.distinct_name(self.node), end.except_in_conflict(&[self.node], cause));
            format!("{node} delivered {m2} but never {m}{except}, {why}")
        };
        let mut points = vec![Point::find(OpRef::Broadcast(number(cause)), "this is the cause".to_owned())];
        if seen {
            let fact = format!("everything that {p} broadcasts after this depends on {m}");
            points.push(Point::find(OpRef::DeliveryAt(number(cause), of(effect)), fact));
        }
        points.push(Point::find(OpRef::Broadcast(number(effect)), format!("so {m} precedes {m2}")));
        let at_fault = format!("{q} has not delivered {m} yet");
        points.push(match self.effect.1 {
            Some(at) => Point::delivery(at, q, number(effect), at_fault),
            None => Point::find(OpRef::DeliveryAt(number(effect), self.node), at_fault),
        });
        match self.cause.1 {
            Some(at) => points.push(Point::delivery(at, q, number(cause), "too late")),
            None if came => points.push(Point::find(OpRef::DeliveryAt(number(cause), self.node), "too late")),
            None => {}
        }
        Proof {
            sentence,
            points,
            nodes: vec![self.node, of(effect), of(cause)],
            messages: vec![number(cause), number(effect)],
            shape: if came { "swap" } else { "gap" },
            consequence_of: self.follows.then(|| format!("{m} is missing at {q}")),
        }
    }
}
