//! Checks order and duplicates at a consumer group, and at a consumer whose log only has offsets.
//!
//! The members of a consumer group count as one [`Receiver`]. It may get a message again, as after a rebalance, so only
//! the first delivery counts for FIFO order. An offset is the position of a message in its partition, so it shows that
//! order without the sender's log.

mod duplicates;
mod rewinds;
mod skips;
mod swaps;

use crate::ledger::Ledger;
use crate::ledger::applied::{ApplyKind, ApplyReport, Content};
use crate::ledger::faults::Moment;
use crate::ledger::logs::absence::Absence;
use crate::ledger::messages::Id;
use crate::logs::Flushing;
use crate::op::{Message, Node};
use crate::proof::CitedOp;
use crate::property::{Finding, HistoryEnd, listed};

pub(crate) use skips::GAPS_HINT;

const FIFO_ORDER: &str = "fifo-order";

/// A consumer group, or a node by itself.
struct Receiver {
    members: Vec<Node>,
    /// The deliveries of all members, in the order of their lines.
    deliveries: Vec<MemberDelivery>,
    /// The offset with which the logs begin, if earlier deliveries may precede them.
    first_offset: Option<Item>,
}

/// One delivery at a member of a [`Receiver`].
#[derive(Clone, Copy)]
struct MemberDelivery {
    node: Node,
    item: Item,
    at: Moment,
}

/// What a delivery identifies: a message, or only an offset.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Item {
    Message(Id),
    Offset(u64),
}

/// Whether FIFO order is judged by offsets, because no sender's order is known.
pub(crate) fn judges_offsets(end: &HistoryEnd<'_>) -> bool {
    end.promises.contains_key(FIFO_ORDER) && has_only_offsets(end)
}

/// Whether every delivery has an offset, and no message has a known sender.
fn has_only_offsets(end: &HistoryEnd<'_>) -> bool {
    let ledger = end.ledger;
    ledger.comparison.is_some()
        && ledger.messages.len() <= ledger.logs.delivery_only_messages
        && end.deliveries <= ledger.applied.entries
}

/// Adds what consumer groups and offsets show about a property. The property's own checker gets no delivery of a
/// member.
pub(crate) fn extend(property: &str, finding: Finding, end: &HistoryEnd<'_>) -> Finding {
    let ledger = end.ledger;
    let groups = ledger.consumers.groups.iter();
    match property {
        FIFO_ORDER if judges_offsets(end) => {
            let standalone = ledger.applied.nodes.keys().filter(|node| !ledger.consumers.is_member(**node));
            let all = groups.map(|group| group.members.clone()).chain(standalone.map(|node| vec![*node]));
            let receivers = Vec::from_iter(all.map(|members| Receiver::from_offsets(members, ledger)));

            let stride = skips::offset_stride(&receivers);
            let findings = receivers.into_iter().map(|receiver| rewinds::check(receiver, stride, end));
            findings.reduce(Finding::worst).unwrap_or(finding)
        }
        FIFO_ORDER => groups.fold(finding, |finding, group| {
            let receiver = Receiver::new(group.members.clone(), &group.deliveries);
            finding.worst(swaps::check(&receiver, end)).worst(skips::check_messages(&receiver, end))
        }),
        "no-duplication" => groups.fold(finding.in_doubt_if_held(assumed_replay(end)), |finding, group| {
            let members = group.members.clone();
            let receiver = match has_only_offsets(end) {
                true => Receiver::from_offsets(members, ledger),
                false => Receiver::new(members, &group.deliveries),
            };
            finding.worst(duplicates::check(&receiver, end))
        }),
        _ => finding,
    }
}

/// The reason to doubt `no-duplication`, if a node outside any consumer group went back to an earlier offset. That may
/// be a duplicate, but a replica that replays its log looks the same.
fn assumed_replay(end: &HistoryEnd<'_>) -> Option<String> {
    let batches = &end.ledger.comparison.as_ref()?.batches;
    let has_replay =
        batches.assumed_restarts > 0 && batches.entries.iter().all(|entry| entry.content == Content::Nothing);
    (has_replay && end.ledger.consumers.groups.is_empty())
        .then(|| "a node went back to an earlier offset (if it is a consumer, declare its consumer group)".to_owned())
}

impl Receiver {
    fn new(members: Vec<Node>, deliveries: &[(Node, Id, Moment)]) -> Self {
        let deliveries = deliveries.iter().map(|&(node, id, at)| MemberDelivery { node, item: Item::Message(id), at });
        Self::sorted(members, deliveries.collect())
    }

    /// A receiver whose deliveries are the offsets that its members applied.
    fn from_offsets(members: Vec<Node>, ledger: &Ledger) -> Self {
        let mut deliveries = Vec::new();
        for &node in &members {
            let entries =
                apply_reports(node, ledger).iter().filter(|report| matches!(report.kind, ApplyKind::Entry(_)));
            deliveries.extend(entries.map(|report| MemberDelivery {
                node,
                item: Item::Offset(report.index),
                at: report.at,
            }));
        }
        Self::sorted(members, deliveries)
    }

    fn sorted(members: Vec<Node>, mut deliveries: Vec<MemberDelivery>) -> Self {
        deliveries.sort_by_key(|delivery| delivery.at.index);
        Self { members, deliveries, first_offset: None }
    }

    /// `none of a and b delivered`, or `never` for a node by itself.
    fn never_delivered_phrase(&self, end: &HistoryEnd<'_>) -> String {
        match self.members[..] {
            [_] => "never".to_owned(),
            _ => format!(
                "none of {} delivered",
                listed(self.members.iter().map(|node| end.name(*node).to_owned()).collect())
            ),
        }
    }

    /// Whether lost lines may hold `count` deliveries between `earlier` and `later`; [`Absence::Proven`] if they can't.
    fn absence_between(&self, earlier: MemberDelivery, later: MemberDelivery, count: u64, ledger: &Ledger) -> Absence {
        let logs = &ledger.logs;
        let absences = self.members.iter().map(|&node| {
            // The lines of different files have no order.
            let from = if logs.summary.of_files && earlier.node != node { 0 } else { earlier.at.index };
            let until = if logs.summary.of_files && later.node != node { u64::MAX } else { later.at.index };

            // Lines are known to be missing from this member's log.
            if logs.gaps.segment(node, from) != logs.gaps.segment(node, until) || logs.gaps.is_anywhere(node) {
                return Absence::InGap;
            }

            // Otherwise only a kill or an unflushed end can hide deliveries. If each line is flushed, a kill hides at
            // most one for each busy thread.
            let Some(log) = logs.get(node) else { return Absence::Proven };
            let kill_lines = Vec::from_iter(log.cuts.iter().filter(|line| (from..until).contains(line)));
            let may_lack_last_lines = log.is_unflushed && later.node != node;
            let being_processed: u64 =
                kill_lines.iter().map(|line| log.busy_threads_at_kill.get(line).copied().unwrap_or(count)).sum();
            let habits = ledger.habits(node);
            let fits_busy_threads = count <= being_processed && habits.acknowledges_first != Some(false);
            let are_kills = kill_lines.iter().all(|line| log.busy_threads_at_kill.contains_key(line));
            match habits.flushing {
                _ if kill_lines.is_empty() && !may_lack_last_lines => Absence::Proven,
                Some(Flushing::Declared) if are_kills && !fits_busy_threads => Absence::Proven,
                _ if are_kills && habits.delay_ns.is_some() => Absence::LostLine,
                Some(Flushing::Buffered) => Absence::Buffered,
                _ if are_kills && fits_busy_threads && habits.acknowledges_first == Some(true) => Absence::LostLine,
                _ => Absence::CutOff,
            }
        });
        absences.min().unwrap_or(Absence::Proven)
    }
}

/// A node's reports of applied entries, snapshots and states, in the order of the history.
fn apply_reports(node: Node, ledger: &Ledger) -> &[ApplyReport] {
    ledger.applied.nodes.get(&node).map_or(&[], Vec::as_slice)
}

impl Item {
    /// `m7` or `offset 7`.
    fn name(self, end: &HistoryEnd<'_>) -> String {
        match self {
            Self::Message(id) => end.message(id),
            Self::Offset(offset) => format!("offset {offset}"),
        }
    }

    /// The number by which the history names this item, if it is a message.
    fn number(self, ledger: &Ledger) -> Option<Message> {
        match self {
            Self::Message(id) => Some(ledger.messages.get(id).number),
            Self::Offset(_) => None,
        }
    }
}

impl MemberDelivery {
    /// This delivery as an op of a witness.
    fn cited_op(&self, fact: impl Into<String>, end: &HistoryEnd<'_>) -> CitedOp {
        let name = end.name(self.node);
        match self.item.number(end.ledger) {
            Some(number) => CitedOp::delivery(self.at, name, number, fact),
            None => CitedOp::known(self.at, name, format!("delivers {}", self.item.name(end)), fact),
        }
    }
}
