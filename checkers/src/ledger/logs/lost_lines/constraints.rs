//! Decides where the promised orders and the send times allow a message in the log of one receiver, and whether that is
//! plausible.

use std::ops::Range;

use super::delivery_order::{DeliveryOrder, SenderOrder, add_proven_order, logged_order, sender_order};
use super::happens_before::HappensBefore;
use super::receiver::{Bounds, FirstLine, LogCut, Receiver, Repeats};
use super::{Context, Placements};
use crate::header::Crashes;
use crate::ledger::logs::BROADCAST;
use crate::ledger::messages::Id;

/// The orders that bind a receiver.
pub struct Orders {
    /// The promised order, if each first line is a first delivery.
    as_logged: DeliveryOrder,
    pub has_cycle: bool,
    /// The promised order, if lines may repeat lost ones. Absent if they may not.
    pub proven: Option<DeliveryOrder>,
    /// The order in which messages tend to arrive, unless the promised one includes it.
    usual: Option<DeliveryOrder>,
}

/// What the orders and the send times allow at one receiver.
pub struct Constraints<'a> {
    pub cx: &'a Context<'a>,
    pub receiver: &'a Receiver,
    as_logged: Bounds,
    with_repeats: Option<Bounds>,
    usual: Option<Bounds>,
    likely_cuts_before_send: Vec<u32>,
}

impl Orders {
    /// Combines an order of senders with the total order of these peers.
    pub fn new(senders: SenderOrder, peers: &[&Receiver], cx: &Context<'_>) -> Self {
        let as_logged = DeliveryOrder::from(logged_order(senders, peers, &Placements::new(), cx.ledger));
        let proven = cx.may_repeat.then(|| {
            let mut builder = sender_order(senders, cx.ledger);
            peers.iter().for_each(|peer| add_proven_order(&mut builder, peer));
            builder.into()
        });

        Self { has_cycle: as_logged.to_later.has_cycle(), as_logged, proven, usual: usual_order(senders, cx) }
    }
}

/// Each sender's order. If no log names the senders, it is the order of the most complete log.
fn usual_order(senders: SenderOrder, cx: &Context<'_>) -> Option<DeliveryOrder> {
    let logs = &cx.ledger.logs;
    if logs.declares(BROADCAST) || logs.delivery_only_messages == 0 {
        return (senders == SenderOrder::None).then(|| sender_order(SenderOrder::Fifo, cx.ledger).into());
    }

    let longest = cx.receivers.iter().max_by_key(|receiver| receiver.firsts.len())?;
    Some(logged_order(SenderOrder::None, &[longest], &Placements::new(), cx.ledger).into())
}

impl<'a> Constraints<'a> {
    pub fn new(cx: &'a Context<'a>, receiver: &'a Receiver, orders: &Orders, likely: &HappensBefore) -> Self {
        Self {
            cx,
            receiver,
            as_logged: receiver.bounds_as_logged(&orders.as_logged),
            with_repeats: orders.proven.as_ref().map(|order| receiver.bounds_with_repeats(order)),
            usual: orders.usual.as_ref().map(|order| receiver.bounds_as_logged(order)),
            likely_cuts_before_send: likely.cuts_before_send(receiver, cx),
        }
    }

    /// The lines that come after a message which has to follow them.
    pub fn late_lines(&self) -> impl Iterator<Item = FirstLine> {
        self.receiver.firsts.iter().copied().filter(|line| self.as_logged.upper(line.id) < line.position)
    }

    /// The first cut whose lost lines can hold a missing message.
    pub fn first_possible_cut(&self, id: Id) -> Option<LogCut> {
        Some(self.receiver.cuts[self.possible_cuts(id).next()?])
    }

    /// All cuts whose lost lines can hold a message, as a range of the receiver's cuts.
    pub fn possible_cuts(&self, id: Id) -> Range<usize> {
        self.receiver.possible_cuts(id, self.with_repeats.as_ref().unwrap_or(&self.as_logged))
    }

    /// The last cut that explains a missing message without any further assumption.
    pub fn last_plausible_cut(&self, id: Id) -> Option<LogCut> {
        let possible = self.receiver.possible_cuts(id, &self.as_logged);
        let first = possible.start.max(self.likely_cuts_before_send[id.at()] as usize);
        let cuts = self.receiver.cuts.get(first..possible.end)?;
        cuts.iter().copied().rfind(|cut| self.cx.was_in_flight(id, *cut) || self.is_hole_at(id, *cut))
    }

    /// Whether a message is missing right at a cut. Otherwise the node may just as well have dropped it later, or
    /// stopped receiving.
    fn is_hole_at(&self, id: Id, cut: LogCut) -> bool {
        let was_next = self.usual.as_ref().is_none_or(|usual| usual.lower(id) <= cut.position);
        was_next && (self.receiver.delivers_after(cut) || self.cx.ledger.faulty(self.receiver.node))
    }

    /// The first cut that can hold the original of a line that is out of order. `proven` has the bounds by the proven
    /// order.
    pub fn cut_with_original(&self, line: FirstLine, proven: &Bounds) -> Option<LogCut> {
        let receiver = self.receiver;
        let with_repeats = self.with_repeats.as_ref().filter(|_| self.cx.ledger.crashes == Crashes::Recover)?;
        let possible = receiver.possible_cuts(line.id, with_repeats);
        let incarnation = receiver.cuts_before(line.position);
        let cuts = receiver.cuts.get(possible.start..possible.end.min(incarnation))?;
        let last = *cuts.last()?;

        // Without times, a whole incarnation could consist of repeats. An incarnation that resumed in order is taken at
        // its word, unless something suggests otherwise.
        let is_at_restart = proven.lower(line.id) <= last.position;
        let spans_incarnations = receiver.cuts_before(self.as_logged.upper(line.id)) < incarnation;
        let is_suggested = receiver.repeats == Repeats::Late || self.cx.was_in_flight(line.id, last);
        (is_at_restart || spans_incarnations || is_suggested).then_some(cuts[0])
    }
}
