//! Finds the messages that a receiver first delivered after a later one of their sender.
//!
//! Each node's log has an order. The order between the members of a consumer group comes from the arrival of their
//! lines, so it needs a common clock and logs that are not buffered.

use std::collections::BTreeMap;

use super::{Item, MemberDelivery, Receiver};
use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::ledger::logs::POLLING_NS;
use crate::ledger::logs::absence::{Absence, Absences};
use crate::logs::FLUSH_HINT;
use crate::op::Node;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd};
use crate::tally::{Tally, ViolationKind};

/// How certain it is that a later message came before a delivery.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Lateness {
    InOrder,
    /// The two lines arrived at almost the same time.
    TooClose,
    /// The host was busy, so the two lines may have been read late.
    BusyHost,
    Proven,
}

/// The result of checking whether a delivery was overtaken by a later message of its sender.
#[derive(Clone, Copy)]
struct OrderCheck {
    lateness: Lateness,
    /// The delivery that is checked.
    late: MemberDelivery,
    /// The delivery that overtook `late`; `late` itself if none did.
    early: MemberDelivery,
}

/// By sender: the delivery that is furthest in its order, with the number of messages before that one. Offsets have no
/// sender.
#[derive(Default)]
struct Watermarks(BTreeMap<Option<Node>, (u64, MemberDelivery)>);

/// Reports each item whose first delivery provably came after that of a later item.
pub(super) fn check(receiver: &Receiver, end: &HistoryEnd<'_>) -> Finding {
    let ledger = end.ledger;
    let order_checks = check_each_item(receiver, ledger);

    let mut finding = Finding::of_safety(Tally::new(), order_checks.len().saturating_sub(1) as u64);
    let mut absences = Absences::default();
    let mut too_close = 0;
    for order_check in order_checks.values().filter(|other| Some(other.late.item) != receiver.first_offset) {
        match order_check.lateness {
            Lateness::InOrder => {}
            Lateness::TooClose => too_close += 1,
            Lateness::BusyHost => {
                finding = finding
                    .unknown_if_held(Some(format!("{}, but the host was busy", order_check.proof(end).sentence)));
            }
            Lateness::Proven => match order_check.absence_of_earlier_delivery(receiver, &order_checks, ledger) {
                Absence::Proven => {
                    finding
                        .tally
                        .add(None, ViolationKind::Independent, order_check.late.at.index, || order_check.proof(end))
                }
                absence => absences.add(absence),
            },
        }
    }

    let races =
        (too_close > 0).then(|| format!("deliveries at different consumers were too close to be ordered: {too_close}"));
    finding.with_absences(&absences, &ledger.logs).untested_if_held(lacks_clock(receiver, end)).with_notes([races])
}

/// Why the order between the members is unknown, if several have deliveries.
fn lacks_clock(receiver: &Receiver, end: &HistoryEnd<'_>) -> Option<String> {
    let first = receiver.deliveries.first()?.node;
    receiver.deliveries.iter().find(|delivery| delivery.node != first)?;

    if end.ledger.clock_skew_ns().is_none() {
        let why = "log files have no common clock, so they don't show the order between consumers";
        return Some(format!("{why} (to use their timestamps, add --clock-skew)"));
    }
    let buffered = receiver.members.iter().find(|node| end.ledger.is_buffered(**node))?;
    Some(format!(
        "{} buffers its log, so nothing shows the order between consumers ({FLUSH_HINT})",
        end.name(*buffered)
    ))
}

/// Checks every delivery, and keeps for each item the one that is least certain to be late, because any of an item's
/// deliveries may have been its first.
fn check_each_item(receiver: &Receiver, ledger: &Ledger) -> BTreeMap<Item, OrderCheck> {
    let mut by_node: BTreeMap<Node, Watermarks> = BTreeMap::new();
    // The deliveries of all members so far, and those among them whose lines came clearly earlier.
    let mut arrived = Watermarks::default();
    let mut clearly_arrived = Watermarks::default();
    let mut pending = receiver.deliveries.iter().peekable();
    let margin_ns = POLLING_NS.saturating_add(ledger.clock_skew_ns().unwrap_or(0));

    let mut order_checks: BTreeMap<Item, OrderCheck> = BTreeMap::new();
    for &late in &receiver.deliveries {
        while let Some(earlier) = pending.next_if(|earlier| earlier.at.time.saturating_add(margin_ns) < late.at.time) {
            clearly_arrived.raise(*earlier, ledger);
        }

        // One node's log proves an order by itself. Between members, the lines must have arrived far enough apart.
        let own_deliveries = by_node.entry(late.node).or_default();
        let has_clock = ledger.clock_skew_ns().is_some() && !ledger.is_buffered(late.node);
        let (lateness, early) = if let Some(early) = own_deliveries.ahead_of(late, ledger) {
            (Lateness::Proven, early)
        } else if has_clock && let Some(early) = clearly_arrived.ahead_of(late, ledger) {
            let was_busy = ledger
                .service
                .late
                .iter()
                .any(|&(from, to)| from < early.at.time + POLLING_NS && late.at.time < to + POLLING_NS);
            // A logger on a timer may have held the line back.
            let lateness = if ledger.earliest_event_ns(late.node, late.at.time) <= early.at.time + POLLING_NS {
                Lateness::TooClose
            } else if was_busy {
                Lateness::BusyHost
            } else {
                Lateness::Proven
            };
            (lateness, early)
        } else if has_clock && let Some(early) = arrived.ahead_of(late, ledger) {
            (Lateness::TooClose, early)
        } else {
            (Lateness::InOrder, late)
        };

        let order_check = OrderCheck { lateness, late, early };
        let least_late = order_checks.entry(late.item).or_insert(order_check);
        if lateness < least_late.lateness {
            *least_late = order_check;
        }
        own_deliveries.raise(late, ledger);
        arrived.raise(late, ledger);
    }
    order_checks
}

impl Watermarks {
    /// Records a delivery, if it is the furthest of its sender so far.
    fn raise(&mut self, delivery: MemberDelivery, ledger: &Ledger) {
        let Some((sender, predecessors)) = position(delivery.item, ledger) else { return };
        let furthest = self.0.entry(sender).or_insert((predecessors, delivery));
        if predecessors > furthest.0 {
            *furthest = (predecessors, delivery);
        }
    }

    /// The furthest delivery, if it should have come after this one.
    fn ahead_of(&self, late: MemberDelivery, ledger: &Ledger) -> Option<MemberDelivery> {
        let (sender, _) = position(late.item, ledger)?;
        let (_, early) = *self.0.get(&sender)?;
        let is_ahead = match (late.item, early.item) {
            (Item::Message(late), Item::Message(early)) => ledger.precedes(ledger.rank(late)?, ledger.position(early)?),
            (late, early) => late < early,
        };
        is_ahead.then_some(early)
    }
}

/// The sender of an item, and the number of messages before it.
fn position(item: Item, ledger: &Ledger) -> Option<(Option<Node>, u64)> {
    match item {
        Item::Message(id) => ledger.position(id).map(|position| (Some(position.sender), position.after.into())),
        Item::Offset(offset) => Some((None, offset)),
    }
}

impl OrderCheck {
    /// Whether the late delivery may repeat one that is in lost lines; [`Absence::Proven`] if it can't.
    fn absence_of_earlier_delivery(
        &self,
        receiver: &Receiver,
        all: &BTreeMap<Item, OrderCheck>,
        ledger: &Ledger,
    ) -> Absence {
        // A lost delivery of an offset would lie between the last lower offset that was in order and `early`.
        let Item::Message(id) = self.late.item else {
            let Some((_, previous)) =
                all.range(..self.late.item).rfind(|(_, other)| other.lateness == Lateness::InOrder)
            else {
                let beginning = MemberDelivery { at: Moment { index: 0, time: 0 }, ..self.early };
                return receiver.absence_between(beginning, self.early, 1, ledger);
            };
            return receiver.absence_between(previous.late, self.early, 1, ledger);
        };

        let logs = &ledger.logs;
        let absences = receiver.members.iter().map(|&node| match logs.lost.excuse(node, id) {
            Some(excuse) if excuse.line < self.early.at.index || logs.summary.of_files && node != self.early.node => {
                if excuse.is_declared {
                    Absence::LostLine
                } else {
                    Absence::CutOff
                }
            }
            _ if !logs.gaps.covers(node, id) => Absence::InGap,
            _ => Absence::Proven,
        });
        absences.min().unwrap_or(Absence::Proven)
    }

    fn proof(&self, end: &HistoryEnd<'_>) -> Proof {
        let Self { early, late, .. } = *self;
        let [first, second] = [late, early].map(|delivery| delivery.item.name(end));
        let mut sentence = if early.node == late.node {
            format!("{} delivered {second} before {first}", end.name(late.node))
        } else {
            format!("{} delivered {second} before {} delivered {first}", end.name(early.node), end.name(late.node))
        };

        let mut cited_ops = Vec::new();
        let mut nodes = vec![late.node, early.node];
        let messages = Vec::from_iter([early, late].iter().filter_map(|delivery| delivery.item.number(end.ledger)));
        if let (Item::Message(id), &[early_number, late_number]) = (late.item, &messages[..]) {
            let sender = end.ledger.messages.get(id).sender;
            sentence += &format!(", though {} sent {first} first", end.name(sender));
            cited_ops.push(CitedOp::find(OpRef::Broadcast(late_number), format!("{first} comes before {second}")));
            cited_ops.push(CitedOp::find(OpRef::Broadcast(early_number), format!("after {first}")));
            nodes.push(sender);
        }
        cited_ops.push(early.cited_op(format!("no consumer has delivered {first} yet"), end));
        cited_ops.push(late.cited_op("too late", end));

        nodes.dedup();
        Proof { sentence, cited_ops, nodes, messages, shape: "swap", consequence_of: None }
    }
}
