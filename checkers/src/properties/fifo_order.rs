//! FIFO order: messages of one sender are delivered in the order in which it broadcast them.
//!
//! In the strict form (the default), if a node broadcast m before m', every node delivers m' only after m. In the weak
//! form (gaps allowed), a node that delivers both delivers m first. Hadzilacos and Toueg 1994 (FIFO order, uniform);
//! Cachin, Guerraoui and Rodrigues 2011, module 3.8, FRB5; the lectures, "FIFO broadcast".
//!
//! A delivery that skips an earlier message of the same sender is one violation: a `swap` if the node delivers the
//! earlier message later, otherwise a `gap`. After a gap, every later message of that sender is out of order at that
//! node: the first one is the violation, the others are consequences. In the weak form, the late delivery is the
//! violation.
//!
//! A message's [`StreamPosition`] gives the ranks of the messages that must be delivered before it: `first..after`. For
//! the third broadcast of a sender, that is `0..2`. If a sender does not report its broadcasts, its [`Stream`] is in
//! order of acknowledgement, and the predecessors of a message are those acknowledged before it was requested.
//!
//! Crashes weaken the rule, as do deliveries that are read from a program's log file:
//! - In crash mode `stop` a restarted node misses earlier messages, so its later incarnations are checked by the weak
//!   form. The broadcasts of each incarnation of a sender form an order of their own.
//! - The unacknowledged broadcasts just before a crash may never have left the sender, so messages after the crash
//!   don't require them. Each such unsent tail ([`Stream::unsent_tail`]) ends an epoch of the stream
//!   ([`Stream::epoch`]).
//! - A message that may be among a node's lost lines counts as delivered.
//! - A log may also have holes, where lines are missing for other reasons. The strict form then applies only within
//!   each segment between two holes.
//!
//! One cursor per node and incarnation of a sender marks how many of that sender's messages the node has delivered
//! without a gap. This takes amortised O(1) per delivery. Repeated deliveries are ignored, because only the first one
//! counts for the order.

mod unplaced;
mod witness;

use std::collections::BTreeMap;
use std::ops::Range;

use crate::header::Crashes;
use crate::ledger::faults::Moment;
use crate::ledger::logs::gaps as log_holes;
use crate::ledger::messages::{Id, MessageFlag};
use crate::ledger::streams::{Reporting, Stream};
use crate::ledger::{Ledger, StreamPosition};
use crate::messaging::Gaps;
use crate::op::Node;
use crate::options::FifoGaps;
use crate::property::{Delivery, Finding, HistoryEnd, Property};
use crate::tally::{Tally, ViolationKind};
use unplaced::Overtakers;
use witness::Inversion;

/// Checks FIFO order.
struct FifoOrder {
    /// Selects the form: weak if gaps are allowed, otherwise strict.
    gaps: FifoGaps,
    /// For the strict form: how far each node has got in each stream.
    cursors: PerStream<Cursor>,
    /// For the weak form: each node's furthest delivery from each stream.
    watermarks: PerStream<Watermark>,
    /// The deliveries of failed or retried sends that came ahead of an earlier message.
    overtakers: Overtakers,
    /// The violations so far: all are counted, and the first few are kept.
    tally: Tally<Inversion>,
    /// How many deliveries put the property to the test, because a fault could have reordered them.
    exercised: u64,
    /// How many skipped messages the lines lost in a kill explain, by the description.
    excusably_lost: u64,
    /// How many skipped messages may be among lost lines, but only in an unlikely way, such as a broker that
    /// redelivered just some of the lost ones. They make the result unknown.
    perhaps_lost: u64,
    /// For the strict form: the segment of the node's log that has its latest delivery.
    segments: PerStream<u64>,
    /// How often a predecessor is missing whose delivery may be in a hole of the node's log. That makes the result
    /// unknown.
    skips_at_missing_lines: u64,
    /// The ranks that a node has newly skipped at each gap, with that node and the sender.
    skipped: Vec<(Node, Node, Range<u32>)>,
}

/// A checker of FIFO order: weak if `gaps` are allowed, otherwise strict.
pub(crate) fn fifo_order(gaps: FifoGaps) -> Box<dyn Property> {
    Box::new(FifoOrder {
        gaps,
        cursors: PerStream::default(),
        watermarks: PerStream::default(),
        overtakers: Overtakers::default(),
        tally: Tally::new(),
        exercised: 0,
        excusably_lost: 0,
        perhaps_lost: 0,
        segments: PerStream::default(),
        skips_at_missing_lines: 0,
        skipped: Vec::new(),
    })
}

/// One value per node, incarnation of a sender and [epoch](crate::ledger::streams::Stream::epoch).
#[derive(Default)]
struct PerStream<C> {
    /// By node, then by sender: the value for the sender's first incarnation and epoch. Most runs need no other, so
    /// this is a plain table.
    first_epochs: Vec<Vec<C>>,
    /// By node, then by sender, incarnation and epoch: all other values.
    later_epochs: BTreeMap<Node, BTreeMap<(Node, u8, usize), C>>,
}

/// The deliveries of one node from one incarnation of a sender.
#[derive(Clone, Copy, Default)]
struct Cursor {
    /// The first rank that the node may lack. It has delivered all lower ones.
    next: u32,
    /// The highest number of predecessors that any delivery so far has required.
    required: u32,
}

/// The furthest delivery of one node in one stream. Any message that should precede it is late from then on.
#[derive(Clone, Copy, Default)]
struct Watermark {
    /// The number of predecessors that the delivery required.
    required: u32,
    /// The delivered message and its line in the history.
    set_by: Option<(Id, Moment)>,
    /// Whether a violation already names the delivery.
    is_blamed: bool,
}

impl Property for FifoOrder {
    fn wants_deliveries(&self) -> bool {
        true
    }

    #[inline]
    fn delivered(&mut self, ledger: &Ledger, delivery: &Delivery) {
        // Only the first delivery of a message counts, and only if the message has a position in a stream.
        if delivery.is_repeat {
            return;
        }
        let Some(position) = delivery.position else { return self.overtakers.record(ledger, delivery) };
        if let Some(inversion) = self.overtakers.inversion(delivery) {
            self.tally.add(Some(position.sender), ViolationKind::Independent, delivery.at.index, || inversion);
        }

        // A delivery is `contested` if a fault gave its message a chance to overtake another. The weak form can only
        // fail at a node that delivers two messages of the sender.
        let is_weak = self.gaps == FifoGaps::Allowed || starts_in_the_middle(ledger, delivery.node);
        let has_predecessor =
            position.after > position.first && (!is_weak || self.has_delivery_from(ledger, delivery.node, position));
        if delivery.contested && has_predecessor {
            self.exercised += 1;
        }

        // `follows_kill`: a kill may have cut earlier lines off this node's log. `is_partial`: the node need not show
        // all earlier messages, because its log has holes or it joined without a past.
        if is_weak {
            self.check_weak(ledger, delivery, position);
        } else if delivery.follows_kill && segment_of(ledger, delivery) > 0 {
            self.check_after_kill_and_missing_lines(ledger, delivery, position);
        } else if delivery.is_partial {
            self.check_within_segment(ledger, delivery, position);
        } else {
            self.check_strict(ledger, delivery, position);
        }
    }

    fn restarted(&mut self, node: Node) {
        self.cursors.forget(node);
        self.watermarks.forget(node);
    }

    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let lost_lines_note = (self.excusably_lost > 0)
            .then(|| format!("gaps that the lost end of a log can explain: {}", self.excusably_lost));
        let tally = self.tally.map(|inversion| inversion.into_proof(end));
        let unknown = log_holes::may_hide(self.skips_at_missing_lines, "skipped deliveries");
        let doubt = end.ledger.logs.cut_off(self.perhaps_lost);

        let finding =
            Finding { gaps: count_gaps(&self.skipped, end.ledger), ..Finding::of_safety(tally, self.exercised) };
        finding.unknown_if_held(unknown).in_doubt_if_held(doubt).with_notes([
            lost_lines_note,
            unordered(end.ledger),
            end.ledger.logs.sends.unordered(),
            // A note on the deliveries that no order property compares.
            end.ledger.logs.left_out(),
        ])
    }
}

/// Counts the skipped messages that never came.
fn count_gaps(skipped: &[(Node, Node, Range<u32>)], ledger: &Ledger) -> Gaps {
    let mut gaps = Gaps::default();
    for (node, sender, ranks) in skipped {
        let ids = ranks.clone().map(|rank| ledger.stream(*sender).at(rank));
        for (nth, _) in ids.filter(|id| !ledger.nodes.get(*node).has_ever_delivered(*id)).enumerate() {
            gaps.add_message(nth == 0);
        }
    }
    gaps
}

/// A note for the verdict that counts the requests whose order can't be fully checked. If a sender reports no
/// broadcasts, one message precedes another only if it was acknowledged before the other was requested.
pub(super) fn unordered(ledger: &Ledger) -> Option<String> {
    let mut overlapping: u64 = 0;
    let mut unanswered: u64 = 0;
    for (_, stream) in ledger.streams() {
        let mut acknowledged = 0;
        // `requests` is empty if the sender reports its broadcasts.
        for request in &stream.requests {
            let message = ledger.messages.get(request.id);
            if message.is(MessageFlag::Acknowledged) {
                // `after` counts the acknowledgements that had arrived when this request began.
                if message.after < acknowledged {
                    overlapping += 1;
                }
                acknowledged += 1;
            } else if !message.is(MessageFlag::Refused) {
                unanswered += 1;
            }
        }
    }

    (overlapping + unanswered > 0)
        .then(|| format!("unordered requests: {overlapping} overlapped an earlier one, {unanswered} got no reply"))
}

/// Whether a node may rightly lack the beginning of a stream, so that only the weak form applies.
fn starts_in_the_middle(ledger: &Ledger, node: Node) -> bool {
    let state = ledger.nodes.get(node);
    match ledger.crashes {
        // The node restarted, or joined without a past.
        Crashes::Stop => state.is_later_incarnation || state.first_owed_id.is_some(),
        // The node installed a snapshot, so some of its earlier deliveries are unknown.
        Crashes::Recover => state.gone,
    }
}

/// Identifies the segment of its node's log that a delivery is in; 0 if no hole precedes it.
#[inline]
fn segment_of(ledger: &Ledger, delivery: &Delivery) -> u64 {
    ledger.logs.gaps.segment(delivery.node, delivery.at.index)
}

impl FifoOrder {
    /// The strict form: the node must have delivered all earlier messages.
    #[inline]
    fn check_strict(&mut self, ledger: &Ledger, delivery: &Delivery, position: StreamPosition) {
        let stream = ledger.stream(position.sender);
        // The epoch of a rank is the number of unsent tails that lie wholly before it.
        let epoch = stream.epoch(position.after);
        if epoch > 0 {
            self.inherit_cursor(ledger, delivery.node, position, epoch);
        }

        // Advance the cursor over the predecessors that the node has. It reaches `position.after` if none is missing.
        let mut cursor = self.cursors.get_mut(delivery.node, position, epoch);
        let previously_required = cursor.required;
        let mut next = cursor.next.max(position.first);
        if next < position.after {
            next = self.first_missing(ledger, delivery, stream, next..position.after);
            cursor = self.cursors.get_mut(delivery.node, position, epoch);
        }
        *cursor = Cursor { next, required: previously_required.max(position.after) };
        if next == position.after && stream.reporting == Reporting::Reports {
            // If the sender reports its broadcasts, `position.after` is the rank of this message, so pass that too.
            cursor.next += 1;
        }

        if next < position.after {
            // Only a message that no earlier delivery required makes this a new violation.
            let newly_skipped =
                self.first_missing(ledger, delivery, stream, previously_required.max(next)..position.after);
            if newly_skipped < position.after {
                self.skipped.push((delivery.node, position.sender, newly_skipped..position.after));
            }
            self.report_skip(
                delivery,
                position,
                (newly_skipped < position.after).then(|| stream.at(newly_skipped)),
                stream.at(next),
            );
        }

        // A delivery further along the stream, or from a later epoch, may have skipped this very message.
        if position.after < previously_required || stream.unsent_tail(epoch).is_some() {
            self.record_late_delivery(delivery, position.sender);
        }
    }

    /// Lets a new cursor go on from where the previous epoch got to, leaving out that epoch's unsent tail.
    fn inherit_cursor(&mut self, ledger: &Ledger, node: Node, position: StreamPosition, epoch: usize) {
        // A cursor that has required anything is not new.
        if self.cursors.get_mut(node, position, epoch).required > 0 {
            return;
        }

        let previous = *self.cursors.get_mut(node, position, epoch - 1);
        let unsent_tail_ranks =
            ledger.stream(position.sender).unsent_tail(epoch - 1).expect("an open end closes each earlier epoch");
        *self.cursors.get_mut(node, position, epoch) = Cursor {
            next: previous.next.min(unsent_tail_ranks.start),
            required: previous.required.min(unsent_tail_ranks.start),
        };
    }

    /// The first of `ranks` that the delivering node lacks, or `ranks.end` if it has them all. The unsent tails of
    /// earlier epochs are passed over.
    #[inline]
    fn first_missing(&mut self, ledger: &Ledger, delivery: &Delivery, stream: &Stream, ranks: Range<u32>) -> u32 {
        let epoch = stream.epoch(ranks.end);
        let mut rank = stream.skip_unsent(ranks.start, epoch);
        while rank < ranks.end {
            let id = stream.at(rank);
            let counts_as_delivered = ledger.nodes.has(delivery.node, id)
                || (delivery.follows_kill && self.excuse_if_in_lost_lines(ledger, delivery, id));
            if !counts_as_delivered {
                break;
            }
            rank = stream.skip_unsent(rank + 1, epoch);
        }
        rank
    }

    /// Whether the delivery of `id` may be among lines that a kill lost before `delivery`. If so, counts the excuse.
    #[cold]
    fn excuse_if_in_lost_lines(&mut self, ledger: &Ledger, delivery: &Delivery, id: Id) -> bool {
        match ledger.logs.lost.excuse(delivery.node, id).filter(|excuse| excuse.line < delivery.at.index) {
            Some(excuse) if excuse.is_declared => self.excusably_lost += 1,
            // The node logs the message later, perhaps as a redelivery. That is not counted here, because it already
            // makes every order property unknown.
            Some(excuse) if excuse.is_logged_later => {}
            Some(_) => self.perhaps_lost += 1,
            None => return false,
        }
        true
    }

    /// Checks a delivery that follows both a kill and a hole in the log. Either may hide a predecessor, so a missing
    /// one only makes the result unknown, and the weak form applies.
    fn check_after_kill_and_missing_lines(&mut self, ledger: &Ledger, delivery: &Delivery, position: StreamPosition) {
        let stream = ledger.stream(position.sender);
        // Look only at the nearest predecessor that is not in an unsent tail.
        let predecessor = stream.nearest_predecessor(position.first..position.after);
        if predecessor.is_some_and(|rank| !ledger.nodes.has(delivery.node, stream.at(rank))) {
            self.skips_at_missing_lines += 1;
        }

        self.check_weak(ledger, delivery, position);
    }

    /// The strict form for a log with holes. At a sender's first message in each segment, its predecessors are assumed
    /// to have been delivered in the hole. If one of them shows up later, the weak form reports it.
    fn check_within_segment(&mut self, ledger: &Ledger, delivery: &Delivery, position: StreamPosition) {
        let segment = segment_of(ledger, delivery);
        let epoch = ledger.stream(position.sender).epoch(position.after);
        let previous_segment = std::mem::replace(self.segments.get_mut(delivery.node, position, epoch), segment);

        if previous_segment != segment {
            // The deliveries that seem to be skipped may be in the hole.
            let cursor = self.cursors.get_mut(delivery.node, position, epoch);
            if position.after > cursor.next.max(position.first) {
                self.skips_at_missing_lines += 1;
            }
            cursor.next = cursor.next.max(position.after);
            self.check_weak(ledger, delivery, position);
        } else if let Some(rank) = ledger.rank(delivery.id) {
            self.report_if_late(ledger, delivery, position, rank);
        }

        self.check_strict(ledger, delivery, position);
    }

    /// Reports a delivery that skips earlier messages: `first_skipped` is the first of them, `newly_skipped` one that
    /// no earlier delivery skipped.
    #[cold]
    fn report_skip(
        &mut self,
        delivery: &Delivery,
        position: StreamPosition,
        newly_skipped: Option<Id>,
        first_skipped: Id,
    ) {
        let kind = if newly_skipped.is_some() { ViolationKind::Independent } else { ViolationKind::Consequence };
        self.tally.add(Some(position.sender), kind, delivery.at.index, || Inversion {
            node: delivery.node,
            early: delivery.id,
            early_at: delivery.at,
            late: newly_skipped.unwrap_or(first_skipped),
            late_at: None,
            already_reported: newly_skipped.is_none().then_some(first_skipped),
        });
    }

    /// If an earlier delivery skipped this message, that was a swap, not a gap.
    #[cold]
    fn record_late_delivery(&mut self, delivery: &Delivery, sender: Node) {
        for kept in self.tally.kept_mut(sender) {
            if kept.node == delivery.node && kept.late == delivery.id && kept.late_at.is_none() {
                kept.late_at = Some(delivery.at);
            }
        }
    }

    /// For the weak form: whether a node has already delivered a message of this incarnation of a sender.
    fn has_delivery_from(&mut self, ledger: &Ledger, node: Node, position: StreamPosition) -> bool {
        let epoch = ledger.stream(position.sender).epoch(position.after);
        (0..=epoch).rev().any(|epoch| self.watermarks.get_mut(node, position, epoch).set_by.is_some())
    }

    /// The weak form: the node must not have delivered a later message.
    fn check_weak(&mut self, ledger: &Ledger, delivery: &Delivery, position: StreamPosition) {
        // If its sender reports no broadcasts, a message has no rank until it is acknowledged.
        if let Some(rank) = ledger.rank(delivery.id) {
            // A message that was requested in one incarnation and acknowledged in the next comes before the others of
            // the next.
            let incarnation = ledger.stream(position.sender).incarnation_of(rank);
            self.report_if_late(ledger, delivery, StreamPosition { incarnation, ..position }, rank);
        }

        // From now on, any predecessor of this message is late.
        let watermark =
            self.watermarks.get_mut(delivery.node, position, ledger.stream(position.sender).epoch(position.after));
        if watermark.set_by.is_none() || position.after > watermark.required {
            *watermark =
                Watermark { required: position.after, set_by: Some((delivery.id, delivery.at)), is_blamed: false };
        }
    }

    /// Reports a violation if a later message of the same incarnation has already been delivered.
    fn report_if_late(&mut self, ledger: &Ledger, delivery: &Delivery, position: StreamPosition, rank: u32) {
        let stream = ledger.stream(position.sender);
        let mut epoch = stream.epoch(rank);

        // A message outside an unsent tail precedes later epochs too, so use the last epoch that has a watermark.
        if stream.unsent_tail(epoch).is_some_and(|unsent_tail_ranks| rank < unsent_tail_ranks.start) {
            let mut later = epoch..=stream.epoch(stream.len());
            epoch = later
                .rfind(|later| self.watermarks.get_mut(delivery.node, position, *later).set_by.is_some())
                .unwrap_or(epoch);
        }

        let watermark = self.watermarks.get_mut(delivery.node, position, epoch);
        let Some((early, early_at)) = watermark.set_by else { return };
        // The message is late only if it is a predecessor of the furthest delivery.
        if rank >= watermark.required {
            return;
        }

        // A message that overtakes several others is one violation; the rest are its consequences.
        let is_blamed = std::mem::replace(&mut watermark.is_blamed, true);
        let kind = if is_blamed { ViolationKind::Consequence } else { ViolationKind::Independent };
        self.tally.add(Some(position.sender), kind, delivery.at.index, || Inversion {
            node: delivery.node,
            early,
            early_at,
            late: delivery.id,
            late_at: Some(delivery.at),
            already_reported: is_blamed.then_some(early),
        });
    }
}

impl<C: Default> PerStream<C> {
    /// The value for this node, the sender's incarnation at this position, and an epoch.
    #[inline]
    fn get_mut(&mut self, node: Node, position: StreamPosition, epoch: usize) -> &mut C {
        if position.incarnation > 0 || epoch > 0 {
            return self
                .later_epochs
                .entry(node)
                .or_default()
                .entry((position.sender, position.incarnation, epoch))
                .or_default();
        }

        if node.at() >= self.first_epochs.len() {
            self.first_epochs.resize_with(node.at() + 1, Vec::new);
        }
        let by_sender = &mut self.first_epochs[node.at()];
        if position.sender.at() >= by_sender.len() {
            by_sender.resize_with(position.sender.at() + 1, C::default);
        }
        &mut by_sender[position.sender.at()]
    }

    /// Removes all values of this node.
    fn forget(&mut self, node: Node) {
        self.later_epochs.remove(&node);
        if let Some(by_sender) = self.first_epochs.get_mut(node.at()) {
            by_sender.clear();
        }
    }
}
