//! FIFO order: messages of one sender are delivered in the order in which it broadcast them.
//!
//! *Strict* (the default): if a node broadcast m before m', every node delivers m' only after m. *Weak* (gaps allowed): a
//! node that delivers both delivers m first. Hadzilacos and Toueg 1994 (FIFO order, uniform); Cachin, Guerraoui and
//! Rodrigues 2011, module 3.8, FRB5; the lectures, "FIFO broadcast".
//!
//! A delivery that skips an earlier message of the same sender is one violation: a *swap* if the node delivers the earlier
//! message later, otherwise a *gap*. After a gap, every later message of that sender is out of order at that node: the first
//! one is the violation, the others are consequences. In the weak form, the late delivery is the violation.
//!
//! In mode `stop` a restarted node misses earlier messages, so its later lives are judged by the weak form. The broadcasts of
//! each life of a sender form an order of their own (see [`crate::ledger::streams`]).
//!
//! A message that a kill may have cut off a log counts as delivered there (see [`crate::ledger::logs::lost_lines`]).
//!
//! One cursor per node and life of a sender marks how many of that sender's messages the node has delivered without a gap.
//! This takes amortised O(1) per delivery. Repeated deliveries are ignored, because only the first one counts for the order.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::header::Crashes;
use crate::ledger::faults::Moment;
use crate::ledger::logs::{gaps, lost_lines};
use crate::ledger::messages::{Id, MessageFlag};
use crate::ledger::streams::{Reporting, Stream};
use crate::ledger::{Ledger, StreamPosition};
use crate::op::{Message, Node};
use crate::options::FifoGaps;
use crate::proof::{OpRef, Point, Proof};
use crate::property::{Delivery, Ending, Finding, Property};
use crate::tally::{Rank, Tally};

/// Judges FIFO order.
struct FifoOrder {
    gaps: FifoGaps,
    /// For the strict form.
    cursors: Each<Cursor>,
    /// For the weak one.
    callers: Each<Caller>,
    tally: Tally<Inversion>,
    exercised: u64,
    /// The skipped messages that lost lines can explain, and those for which that is not plausible.
    explained: u64,
    implausible: u64,
    /// For the strict form: the stretch of the node's log that has its latest delivery.
    stretches: Each<u64>,
    /// How often a stretch begins without the previous message.
    in_gaps: u64,
}

/// A checker of FIFO order in this form.
pub fn fifo_order(gaps: FifoGaps) -> Box<dyn Property> {
    let (cursors, callers, stretches) = Default::default();
    Box::new(FifoOrder {
        gaps,
        cursors,
        callers,
        tally: Tally::new(),
        exercised: 0,
        explained: 0,
        implausible: 0,
        stretches,
        in_gaps: 0,
    })
}

/// One value per node, life of a sender and [epoch](crate::ledger::streams::Stream::epoch).
#[derive(Default)]
struct Each<C> {
    /// By node, then by sender, for the first life of each sender.
    first: Vec<Vec<C>>,
    /// By node, then by sender, life and epoch, for the later ones.
    later: BTreeMap<Node, BTreeMap<(Node, u8, usize), C>>,
}

/// The deliveries of one node from one life of a sender.
#[derive(Clone, Copy, Default)]
struct Cursor {
    /// All messages of lower ranks have been delivered.
    next: u32,
    /// A delivery has required all messages of lower ranks.
    called: u32,
}

/// The delivery that required the earlier messages of one sender at one node.
#[derive(Clone, Copy, Default)]
struct Caller {
    /// It required all messages of lower ranks.
    called: u32,
    /// Its message.
    by: Option<(Id, Moment)>,
    /// Whether it has already caused a violation.
    blamed: bool,
}

/// `late` was broadcast before `early`, and `early` was delivered at `node` without it.
struct Inversion {
    node: Node,
    early: (Id, Moment),
    late: (Id, Option<Moment>),
    /// The message that an earlier violation already named, if any: `late`, or `early` in the weak form.
    follows: Option<Id>,
}

impl Property for FifoOrder {
    fn wants_deliveries(&self) -> bool {
        true
    }

    #[inline]
    fn delivered(&mut self, ledger: &Ledger, delivery: &Delivery) {
        if delivery.again {
            return;
        }
        let Some(place) = delivery.place else { return };
        let preceded = place.after > place.first;
        self.exercised += u64::from(delivery.contested && preceded);
        if self.gaps == FifoGaps::Allowed || starts_in_the_middle(ledger, delivery.node) {
            self.delivered_in_order(ledger, delivery, place);
        } else if delivery.follows_cut && ledger.logs.gaps.stretch(delivery.node, delivery.at.index) > 0 {
            let stream = ledger.stream(place.sender);
            let previous = stream.last_binding(place.first..place.after);
            if previous.is_some_and(|rank| !ledger.nodes.has(delivery.node, stream.at(rank))) {
                self.in_gaps += 1;
            }
            self.delivered_in_order(ledger, delivery, place);
        } else if delivery.is_partial {
            self.delivered_in_stretch(ledger, delivery, place);
        } else {
            self.delivered_without_gap(ledger, delivery, place);
        }
    }

    fn restarted(&mut self, node: Node) {
        self.cursors.forget(node);
        self.callers.forget(node);
    }

    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let gaps =
            (self.explained > 0).then(|| format!("gaps that the lost end of a log can explain: {}", self.explained));
        let tally = self.tally.map(|inversion| inversion.into_proof(end));
        let unknown = gaps::unproven(self.in_gaps, "skipped deliveries").or(lost_lines::implausible(self.implausible));
        Finding::of_safety(tally, self.exercised).or_unknown(unknown).noting([
            unordered(end.ledger),
            gaps,
            end.ledger.logs.left_out(),
        ])
    }
}

/// The requests that have no full order, because their nodes report no broadcasts.
pub(super) fn unordered(ledger: &Ledger) -> Option<String> {
    let (mut overlapping, mut unanswered) = (0, 0);
    for (_, stream) in ledger.streams() {
        let mut acknowledged = 0;
        for entry in stream.requests.iter().map(|request| ledger.messages.get(request.id)) {
            if entry.is(MessageFlag::Acknowledged) {
                overlapping += u64::from(entry.after < acknowledged);
                acknowledged += 1;
            } else {
                unanswered += u64::from(!entry.is(MessageFlag::Refused));
            }
        }
    }
    (overlapping + unanswered > 0)
        .then(|| format!("unordered requests: {overlapping} overlapped an earlier one, {unanswered} got no reply"))
}

fn starts_in_the_middle(ledger: &Ledger, node: Node) -> bool {
    let state = ledger.nodes.get(node);
    match ledger.crashes {
        Crashes::Stop => state.later_life || state.owes_from.is_some(),
        // Some of its earlier deliveries are unknown.
        Crashes::Recover => state.gone,
    }
}

impl FifoOrder {
    /// The strict form: the node must have delivered all earlier messages.
    #[inline]
    fn delivered_without_gap(&mut self, ledger: &Ledger, delivery: &Delivery, place: StreamPosition) {
        let stream = ledger.stream(place.sender);
        let epoch = stream.epoch(place.after);
        if epoch > 0 {
            self.inherit_cursor(ledger, delivery.node, place, epoch);
        }

        let mut cursor = self.cursors.get_mut(delivery.node, place, epoch);
        let called = cursor.called;
        let mut next = cursor.next.max(place.first);
        if next < place.after {
            next = self.first_missing(ledger, delivery, stream, next..place.after);
            cursor = self.cursors.get_mut(delivery.node, place, epoch);
        }
        *cursor = Cursor { next, called: called.max(place.after) };
        if next == place.after && stream.reporting == Reporting::Reports {
            // The message is the next one of its stream.
            cursor.next += 1;
        }

        if next < place.after {
            let fresh = self.first_missing(ledger, delivery, stream, called.max(next)..place.after);
            self.skipped(delivery, place, (fresh < place.after).then(|| stream.at(fresh)), stream.at(next));
        }
        if place.after < called || stream.open_end(epoch).is_some() {
            self.came_late(delivery, place.sender);
        }
    }

    /// Lets a new cursor go on from where the previous epoch got to, leaving out that epoch's open end.
    fn inherit_cursor(&mut self, ledger: &Ledger, node: Node, place: StreamPosition, epoch: usize) {
        if self.cursors.get_mut(node, place, epoch).called > 0 {
            return;
        }
        let previous = *self.cursors.get_mut(node, place, epoch - 1);
        let open = ledger.stream(place.sender).open_end(epoch - 1).expect("an open end closes each earlier epoch");
        *self.cursors.get_mut(node, place, epoch) =
            Cursor { next: previous.next.min(open.start), called: previous.called.min(open.start) };
    }

    /// The first of these ranks that a delivery needs and its node lacks, or else the rank after them.
    #[inline]
    fn first_missing(&mut self, ledger: &Ledger, delivery: &Delivery, stream: &Stream, ranks: Range<u32>) -> u32 {
        let epoch = stream.epoch(ranks.end);
        let mut rank = stream.skip_open(ranks.start, epoch);
        while rank < ranks.end {
            let id = stream.at(rank);
            if !(ledger.nodes.has(delivery.node, id) || delivery.follows_cut && self.is_excused(ledger, delivery, id)) {
                break;
            }
            rank = stream.skip_open(rank + 1, epoch);
        }
        rank
    }

    /// Whether the line of a message may be missing before this delivery. Counts the excuse.
    #[cold]
    fn is_excused(&mut self, ledger: &Ledger, delivery: &Delivery, id: Id) -> bool {
        match ledger.logs.lost.excuse(delivery.node, id).filter(|excuse| excuse.line < delivery.at.index) {
            Some(excuse) if excuse.is_plausible => self.explained += 1,
            // A line that may repeat a lost one makes every order unknown, with a reason of its own.
            Some(excuse) if excuse.is_logged_later => {}
            Some(_) => self.implausible += 1,
            None => return false,
        }
        true
    }

    /// The strict form for a log with gaps. The first delivery of a stretch vouches for all earlier messages of its sender.
    fn delivered_in_stretch(&mut self, ledger: &Ledger, delivery: &Delivery, place: StreamPosition) {
        let stretch = ledger.logs.gaps.stretch(delivery.node, delivery.at.index);
        let epoch = ledger.stream(place.sender).epoch(place.after);
        if std::mem::replace(self.stretches.get_mut(delivery.node, place, epoch), stretch) != stretch {
            let cursor = self.cursors.get_mut(delivery.node, place, epoch);
            self.in_gaps += u64::from(place.after > cursor.next.max(place.first));
            cursor.next = cursor.next.max(place.after);
            self.delivered_in_order(ledger, delivery, place);
        } else if let Some(rank) = ledger.rank(delivery.id) {
            self.perhaps_late(ledger, delivery, place, rank);
        }
        self.delivered_without_gap(ledger, delivery, place);
    }

    /// A delivery that skips earlier messages: `first` is the first of them, `fresh` one that no earlier delivery
    /// skipped.
    #[cold]
    fn skipped(&mut self, delivery: &Delivery, place: StreamPosition, fresh: Option<Id>, first: Id) {
        let rank = if fresh.is_some() { Rank::First } else { Rank::Consequence };
        self.tally.add(Some(place.sender), rank, delivery.at.index, || Inversion {
            node: delivery.node,
            early: (delivery.id, delivery.at),
            late: (fresh.unwrap_or(first), None),
            follows: fresh.is_none().then_some(first),
        });
    }

    /// If an earlier delivery skipped this message, that was a swap, not a gap.
    #[cold]
    fn came_late(&mut self, delivery: &Delivery, sender: Node) {
        for kept in self.tally.kept_mut(sender) {
            if kept.node == delivery.node && kept.late == (delivery.id, None) {
                kept.late.1 = Some(delivery.at);
            }
        }
    }

    /// The weak form: the node must not have delivered a later message.
    fn delivered_in_order(&mut self, ledger: &Ledger, delivery: &Delivery, place: StreamPosition) {
        if let Some(rank) = ledger.rank(delivery.id) {
            // A message requested in one life and acknowledged in the next comes before the others of the next life.
            let life = ledger.stream(place.sender).life_of(rank);
            self.perhaps_late(ledger, delivery, StreamPosition { life, ..place }, rank);
        }
        let caller = self.callers.get_mut(delivery.node, place, ledger.stream(place.sender).epoch(place.after));
        if caller.by.is_none() || place.after > caller.called {
            *caller = Caller { called: place.after, by: Some((delivery.id, delivery.at)), blamed: false };
        }
    }

    /// Reports a violation if a later message of the same life has already been delivered.
    fn perhaps_late(&mut self, ledger: &Ledger, delivery: &Delivery, place: StreamPosition, rank: u32) {
        let stream = ledger.stream(place.sender);
        let mut epoch = stream.epoch(rank);

        // Unless the message is open, those of later epochs come after it too.
        if stream.open_end(epoch).is_some_and(|open| rank < open.start) {
            let mut later = epoch..=stream.epoch(stream.len());
            epoch =
                later.rfind(|later| self.callers.get_mut(delivery.node, place, *later).by.is_some()).unwrap_or(epoch);
        }

        let caller = self.callers.get_mut(delivery.node, place, epoch);
        let Some((early, at)) = caller.by.filter(|_| rank < caller.called) else { return };
        let blamed = std::mem::replace(&mut caller.blamed, true);
        let order = if blamed { Rank::Consequence } else { Rank::First };
        self.tally.add(Some(place.sender), order, delivery.at.index, || Inversion {
            node: delivery.node,
            early: (early, at),
            late: (delivery.id, Some(delivery.at)),
            follows: blamed.then_some(early),
        });
    }
}

impl<C: Default> Each<C> {
    /// The value for this node, the sender's life at this position, and an epoch.
    #[inline]
    fn get_mut(&mut self, node: Node, place: StreamPosition, epoch: usize) -> &mut C {
        if place.life > 0 || epoch > 0 {
            return self.later.entry(node).or_default().entry((place.sender, place.life, epoch)).or_default();
        }
        if node.at() >= self.first.len() {
            self.first.resize_with(node.at() + 1, Vec::new);
        }
        let of_node = &mut self.first[node.at()];
        if place.sender.at() >= of_node.len() {
            of_node.resize_with(place.sender.at() + 1, C::default);
        }
        &mut of_node[place.sender.at()]
    }

    /// Removes all values of this node.
    fn forget(&mut self, node: Node) {
        self.later.remove(&node);
        if let Some(of_node) = self.first.get_mut(node.at()) {
            of_node.clear();
        }
    }
}

impl Inversion {
    fn into_proof(self, end: &Ending<'_>) -> Proof {
        let numbers = [self.early.0, self.late.0].map(|id| end.ledger.messages.get(id).number);
        let [early, late] = numbers.map(|number| format!("m{number}"));
        let sender = end.ledger.messages.get(self.late.0).sender;
        let (node, from) = (end.name(self.node), end.name(sender));
        let why = match end.ledger.stream(sender).reporting {
            Reporting::Reports => format!("though {from} broadcast {late} first"),
            Reporting::Silent | Reporting::Unknown => {
                format!("though {from} acknowledged {late} before {early} was requested")
            }
        };
        let (sentence, shape, after) = match self.late.1 {
            Some(at) => {
                let step = Point::delivery(at, node, numbers[1], "too late");
                (format!("{node} delivered {early} before {late}, {why}"), "swap", Some(step))
            }
            None if end.ledger.logs.gaps.is_after(self.node, 0)
                || end.ledger.nodes.get(self.node).ever(self.late.0) =>
            {
                (format!("{node} skipped {late} and delivered {early}, {why}"), "gap", None)
            }
            None => {
                let (node, except) = (end.distinct_name(self.node), end.except_in_conflict(&[self.node], self.late.0));
                (format!("{node} delivered {early} but never {late}{except}, {why}"), "gap", None)
            }
        };
        let mut points = order_at_the_sender(numbers, end.ledger.stream(sender).reporting);
        let fact = format!("{node} has not delivered {late} yet");
        points.push(Point::delivery(self.early.1, node, numbers[0], fact));
        points.extend(after);
        let consequence_of = self.follows.map(|id| match id == self.late.0 {
            true => format!("{node} skipped {late}"),
            false => format!("{node} delivered {early} too early"),
        });
        let nodes = vec![self.node, sender];
        Proof { sentence, points, nodes, messages: numbers.to_vec(), shape, consequence_of }
    }
}

/// The ops that prove that `late` comes before `early`.
fn order_at_the_sender([early, late]: [Message; 2], reporting: Reporting) -> Vec<Point> {
    let first = format!("m{late} comes before m{early}");
    let second = format!("after m{late}, so m{late} must come first everywhere");
    match reporting {
        Reporting::Reports => {
            vec![Point::find(OpRef::Broadcast(late), first), Point::find(OpRef::Broadcast(early), second)]
        }
        Reporting::Silent | Reporting::Unknown => {
            vec![Point::find(OpRef::Acknowledgement(late), first), Point::find(OpRef::Request(early), second)]
        }
    }
}
