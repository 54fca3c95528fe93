//! The log of one receiver, and the places in it at which an order allows each message.
//!
//! A kill may lose the last lines of a program, at a [`LogCut`]. A missing message can be among them only if that cut
//! lies within the message's [`Bounds`].

use std::cmp::Reverse;
use std::ops::Range;

use super::delivery_order::DeliveryOrder;
use crate::ledger::bits::Bits;
use crate::ledger::faults::Moment;
use crate::ledger::logs::events::{EventKind, LogEvent};
use crate::ledger::messages::Id;
use crate::op::Node;

/// What a node logged. Positions count its events.
pub(super) struct Receiver {
    pub node: Node,
    /// The first line of each message that it logged, in order.
    pub first_lines: Vec<FirstLine>,
    /// The ids of all messages that the node has logged.
    pub logged: Bits,
    /// The places at which lines may be lost, in order.
    pub cuts: Vec<LogCut>,
    pub repeats: Repeats,
    /// By message: how many cuts provably came before it was sent. Empty if nothing depends on that.
    pub cuts_before_send: Vec<u32>,
}

/// The first `deliver` line of a message.
#[derive(Clone, Copy)]
pub(super) struct FirstLine {
    pub position: u32,
    pub id: Id,
}

/// A place in the receiver's log at which `deliver` lines may be lost.
#[derive(Clone, Copy)]
pub(super) struct LogCut {
    pub position: u32,
    pub at: Moment,
}

/// Whether a log shows deliveries of an earlier incarnation again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Repeats {
    Never,
    /// Only before the new messages of an incarnation.
    AtStart,
    /// Also after new messages.
    Late,
}

/// By message: the positions between which an order allows its first delivery.
pub(super) struct Bounds {
    /// The position of the last message that has to come before it.
    lower: Vec<Option<u32>>,
    /// The position of the first message that has to come after it.
    upper: Vec<Option<u32>>,
}

impl Receiver {
    pub(super) fn new(node: Node, events: &[LogEvent]) -> Self {
        let mut first_lines: Vec<FirstLine> = Vec::new();
        let mut cuts: Vec<LogCut> = Vec::new();
        let mut repeats = Repeats::Never;
        let mut in_earlier_incarnations = Bits::default();
        let mut in_this_incarnation = Bits::default();

        for (position, event) in (0..).zip(events) {
            match event.kind {
                EventKind::Deliver(id) if in_earlier_incarnations.contains(id.at()) => {
                    repeats =
                        repeats.max(if in_this_incarnation.is_empty() { Repeats::AtStart } else { Repeats::Late });
                }
                EventKind::Deliver(id) if !in_this_incarnation.contains(id.at()) => {
                    in_this_incarnation.insert(id.at());
                    first_lines.push(FirstLine { position, id });
                }
                EventKind::DeliveryLogCut => {
                    in_earlier_incarnations.absorb(&mut in_this_incarnation);
                    cuts.push(LogCut { position, at: event.at });
                }
                _ => {}
            }
        }

        in_earlier_incarnations.absorb(&mut in_this_incarnation);
        Self { node, first_lines, logged: in_earlier_incarnations, cuts, repeats, cuts_before_send: Vec::new() }
    }

    /// The earliest position at which a logged message can have been delivered, if its line repeats a lost one.
    pub(crate) fn earliest_position(&self, first: FirstLine) -> u32 {
        let cut = self.cuts_before_send.get(first.id.at()).and_then(|count| self.cuts.get(*count as usize));
        cut.map_or(first.position, |cut| cut.position.min(first.position))
    }

    /// The bounds, assuming that each message was first delivered where it was first logged. A line that is out of
    /// order itself sets no lower bound.
    pub(crate) fn bounds_as_logged(&self, order: &DeliveryOrder) -> Bounds {
        let upper = self.upper_bounds(order);
        let in_order =
            self.first_lines.iter().filter(|first| upper[first.id.at()].is_none_or(|upper| first.position < upper));
        let lower = order.to_later.first_to_reach(in_order.rev().map(|first| (first.id.0, first.position)));
        Bounds { lower, upper }
    }

    /// The bounds if any line may repeat a lost one.
    pub(crate) fn bounds_with_repeats(&self, order: &DeliveryOrder) -> Bounds {
        let mut earliest =
            Vec::from_iter(self.first_lines.iter().map(|first| (first.id.0, self.earliest_position(*first))));
        earliest.sort_unstable_by_key(|(_, position)| Reverse(*position));
        Bounds { lower: order.to_later.first_to_reach(earliest), upper: self.upper_bounds(order) }
    }

    /// By message: the position of the first logged one that has to follow it.
    fn upper_bounds(&self, order: &DeliveryOrder) -> Vec<Option<u32>> {
        order.to_earlier.first_to_reach(self.first_lines.iter().map(|first| (first.id.0, first.position)))
    }

    /// The cuts whose lost lines can hold a message, as a range of `cuts`.
    pub(crate) fn possible_cuts(&self, id: Id, bounds: &Bounds) -> Range<usize> {
        let first = self.cuts_before(bounds.lower(id)).max(self.cuts_before_send[id.at()] as usize);
        first..self.cuts_before(bounds.upper(id))
    }

    /// How many cuts precede this position.
    pub(crate) fn cuts_before(&self, position: u32) -> usize {
        self.cuts.partition_point(|cut| cut.position < position)
    }
}

impl Bounds {
    pub(super) fn lower(&self, id: Id) -> u32 {
        self.lower[id.at()].unwrap_or(0)
    }

    pub(crate) fn upper(&self, id: Id) -> u32 {
        self.upper[id.at()].unwrap_or(u32::MAX)
    }
}
