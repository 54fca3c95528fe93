//! Decides at which cuts in one receiver's log a message can have been delivered without leaving a line.
//!
//! A cut is a place where a kill may have lost lines. A message fits there if it had been sent by then, and if the
//! promised orders allow it between the deliveries before and after the cut. For example, under FIFO order a log with
//! `m1, cut, m3` can have lost m2, but one with `m1, m3, cut` can't.

use std::ops::Range;

use super::delivery_order::{DeliveryOrder, SenderOrder, add_proven_order, logged_order, sender_order};
use super::receiver::{Bounds, FirstLine, LogCut, Receiver, Repeats};
use super::{AssumedDeliveries, Context};
use crate::header::Crashes;
use crate::ledger::logs::BROADCAST;
use crate::ledger::messages::Id;

/// The orders that bind a receiver.
pub(super) struct RequiredOrders {
    /// The promised order, assuming that each message was first delivered where it was first logged.
    as_logged: DeliveryOrder,
    /// Whether the logs contradict that order, so that it can't be used.
    pub has_cycle: bool,
    /// The weaker order that still holds if a line may repeat a lost one. `None` if the system never redelivers.
    pub proven: Option<DeliveryOrder>,
    /// The order in which messages tend to arrive, unless the promised one includes it.
    usual: Option<DeliveryOrder>,
}

/// What the orders and the send times allow at one receiver.
pub(super) struct Constraints<'a> {
    pub context: &'a Context<'a>,
    pub receiver: &'a Receiver,
    /// Where each message fits, by each of the three [`RequiredOrders`].
    as_logged: Bounds,
    with_repeats: Option<Bounds>,
    usual: Option<Bounds>,
}

impl RequiredOrders {
    /// Combines an order of senders with the total order of these peers.
    pub(super) fn new(promised_order: SenderOrder, peers: &[&Receiver], context: &Context<'_>) -> Self {
        let as_logged =
            DeliveryOrder::from(logged_order(promised_order, peers, &AssumedDeliveries::new(), context.ledger));
        let proven = context.may_repeat.then(|| {
            let mut builder = sender_order(promised_order, context.ledger);
            peers.iter().for_each(|peer| add_proven_order(&mut builder, peer));
            builder.into()
        });

        Self {
            has_cycle: as_logged.to_later.has_cycle(),
            as_logged,
            proven,
            usual: usual_order(promised_order, context),
        }
    }
}

/// The order in which messages tend to arrive even without a promise: FIFO order, or that of the most complete log if
/// no log names the senders.
fn usual_order(promised_order: SenderOrder, context: &Context<'_>) -> Option<DeliveryOrder> {
    let logs = &context.ledger.logs;
    if logs.declares(BROADCAST) || logs.delivery_only_messages == 0 {
        return (promised_order == SenderOrder::None).then(|| sender_order(SenderOrder::Fifo, context.ledger).into());
    }

    let longest = context.receivers.iter().max_by_key(|receiver| receiver.first_lines.len())?;
    Some(logged_order(SenderOrder::None, &[longest], &AssumedDeliveries::new(), context.ledger).into())
}

impl<'a> Constraints<'a> {
    pub(super) fn new(context: &'a Context<'a>, receiver: &'a Receiver, orders: &RequiredOrders) -> Self {
        Self {
            context,
            receiver,
            as_logged: receiver.bounds_as_logged(&orders.as_logged),
            with_repeats: orders.proven.as_ref().map(|order| receiver.bounds_with_repeats(order)),
            usual: orders.usual.as_ref().map(|order| receiver.bounds_as_logged(order)),
        }
    }

    /// The lines that come after a message which has to follow them.
    pub(crate) fn out_of_order_lines(&self) -> impl Iterator<Item = FirstLine> {
        self.receiver.first_lines.iter().copied().filter(|line| self.as_logged.upper(line.id) < line.position)
    }

    /// The first cut whose lost lines can hold a missing message.
    pub(crate) fn first_possible_cut(&self, id: Id) -> Option<LogCut> {
        Some(self.receiver.cuts[self.possible_cuts(id).next()?])
    }

    /// All cuts whose lost lines can hold a message, as a range of the receiver's cuts.
    pub(crate) fn possible_cuts(&self, id: Id) -> Range<usize> {
        self.receiver.possible_cuts(id, self.with_repeats.as_ref().unwrap_or(&self.as_logged))
    }

    /// The cuts whose lost lines can hold a message without assuming redeliveries.
    pub(crate) fn cuts_in_order(&self, id: Id) -> Range<usize> {
        self.receiver.possible_cuts(id, &self.as_logged)
    }

    /// Whether the receiver had logged a message before this cut that usually comes after this one.
    pub(crate) fn is_overtaken_before(&self, id: Id, cut: LogCut) -> bool {
        self.usual.as_ref().is_some_and(|usual| usual.upper(id) < cut.position)
    }

    /// For a line that is out of order: the first cut at which the message may have been delivered in order, so that
    /// the line is only a redelivery. `proven` has the bounds by the proven order.
    pub(crate) fn cut_with_original(&self, line: FirstLine, proven: &Bounds) -> Option<LogCut> {
        let receiver = self.receiver;
        let with_repeats = self.with_repeats.as_ref().filter(|_| self.context.ledger.crashes == Crashes::Recover)?;
        let possible = receiver.possible_cuts(line.id, with_repeats);
        let incarnation = receiver.cuts_before(line.position);
        let cuts = receiver.cuts.get(possible.start..possible.end.min(incarnation))?;
        let last = *cuts.last()?;

        // Any line of an incarnation could be a redelivery, which would excuse every reordering. So require a sign of
        // it: the message fits right at the restart, a later one was logged before the restart, the log has other late
        // repeats, or the message was in flight at the kill.
        let is_at_restart = proven.lower(line.id) <= last.position;
        let spans_incarnations = receiver.cuts_before(self.as_logged.upper(line.id)) < incarnation;
        let is_suggested = receiver.repeats == Repeats::Late || self.context.was_in_flight(line.id, last);
        (is_at_restart || spans_incarnations || is_suggested).then_some(cuts[0])
    }
}
