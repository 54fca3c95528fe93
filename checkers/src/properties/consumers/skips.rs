//! Finds the messages that a receiver never delivered, although it delivered later ones.

use std::collections::BTreeMap;

use super::{Item, MemberDelivery, Receiver, apply_reports};
use crate::ledger::applied::ApplyKind;
use crate::ledger::logs::absence::{Absence, Absences};
use crate::ledger::messages::Id;
use crate::ledger::{Ledger, StreamPosition};
use crate::messaging::Gaps;
use crate::op::Node;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd};
use crate::tally::ViolationKind;

/// Ends the sentence about a skip in numbers whose sender has no log.
pub(crate) const GAPS_HINT: &str = " (if numbers may be left out, as in a compacted or transactional topic, set `gaps = \
                             \"allowed\"` or pass --fifo-gaps allowed)";

/// Two offsets that a receiver delivered, and between which it delivered none.
struct SkippedOffsets {
    earlier: MemberDelivery,
    later: MemberDelivery,
    /// The first and the last offset that is missing.
    missing: [u64; 2],
    /// How many offsets are missing.
    count: u64,
}

/// The messages that a consumer group has skipped. If there are sessions, the check of sessions finds those instead.
pub(super) fn check_messages(receiver: &Receiver, end: &HistoryEnd<'_>) -> Finding {
    let ledger = end.ledger;
    let mut finding = Finding::empty();
    if !ledger.consumers.forbids_gaps || ledger.consumers.has_sessions() {
        return finding;
    }

    let mut by_sender: BTreeMap<Node, Vec<(StreamPosition, MemberDelivery)>> = BTreeMap::new();
    for &delivery in &receiver.deliveries {
        if let Item::Message(id) = delivery.item
            && let Some(position) = ledger.position(id)
        {
            by_sender.entry(position.sender).or_default().push((position, delivery));
        }
    }

    let mut absences = Absences::default();
    for (sender, mut delivered) in by_sender {
        delivered.sort_by_key(|(position, _)| position.after);
        let stream = ledger.stream(sender);
        let mut last_skipped_rank = None;

        // A message that no member received was skipped if a member delivered one that must follow it.
        for rank in (0..stream.len()).filter(|rank| !ledger.has_received(receiver.members[0], stream.at(*rank))) {
            let Some(&(position, later)) =
                delivered.get(delivered.partition_point(|(position, _)| position.after <= rank))
            else {
                break;
            };
            let id = stream.at(rank);
            if !ledger.precedes(rank, position) {
                continue;
            }
            match ledger.absence_of_skipped(later.node, id, later.at) {
                Absence::Proven => {
                    let begins_gap =
                        last_skipped_rank.replace(rank).is_none_or(|last_skipped_rank| last_skipped_rank + 1 < rank);
                    finding.gaps.add_message(begins_gap);
                    let kind = if begins_gap { ViolationKind::Independent } else { ViolationKind::Consequence };
                    finding.tally.add(Some(sender), kind, later.at.index, || message_proof(receiver, id, later, end));
                }
                absence => absences.add(absence),
            }
        }
    }
    finding.with_absences(&absences, &ledger.logs)
}

/// The smallest distance between two offsets of these receivers. Some brokers count offsets in larger steps than 1, so
/// only a greater distance is a skip.
pub(super) fn offset_stride(receivers: &[Receiver]) -> u64 {
    let mut offsets = Vec::from_iter(receivers.iter().flat_map(|receiver| first_deliveries(receiver).into_keys()));
    offsets.sort_unstable();
    offsets.dedup();
    offsets.array_windows().map(|[first, second]| second - first).min().unwrap_or(1)
}

/// The offsets that a receiver has skipped.
pub(super) fn check_offsets(receiver: &Receiver, stride: u64, end: &HistoryEnd<'_>) -> Finding {
    let ledger = end.ledger;
    let mut finding = Finding::empty();
    if !ledger.consumers.forbids_gaps {
        return finding;
    }

    let mut absences = Absences::default();
    let mut between_sessions: u64 = 0;
    for skipped in skipped_offsets(receiver, stride, ledger) {
        if ledger.consumers.has_sessions() && !skipped.is_within_session(ledger) {
            between_sessions = between_sessions.saturating_add(skipped.count);
            continue;
        }
        match receiver.absence_between(skipped.earlier, skipped.later, skipped.count, ledger) {
            Absence::Proven => {
                finding.gaps.add(Gaps { count: 1, messages: skipped.count });
                finding
                    .tally
                    .add(None, ViolationKind::Independent, skipped.later.at.index, || skipped.proof(receiver, end));
            }
            absence => absences.add(absence),
        }
    }

    let note =
        (between_sessions > 0).then(|| format!("offsets that a node missed between its sessions: {between_sessions}"));
    let spacing = (stride > 1).then(|| format!("its offsets count in steps of {stride}"));
    let has_only_two_offsets = stride > 1 && first_deliveries(receiver).len() == 2;
    let untested = has_only_two_offsets
        .then(|| format!("two offsets that are {stride} apart don't show whether any were skipped"));
    finding.with_absences(&absences, &ledger.logs).untested_if_held(untested).with_notes([note, spacing])
}

/// By offset: its first delivery at any member.
fn first_deliveries(receiver: &Receiver) -> BTreeMap<u64, MemberDelivery> {
    let mut firsts = BTreeMap::new();
    for &delivery in &receiver.deliveries {
        if let Item::Offset(offset) = delivery.item {
            firsts.entry(offset).or_insert(delivery);
        }
    }
    firsts
}

/// The ranges of offsets that a receiver skipped, and that no snapshot covers.
fn skipped_offsets(receiver: &Receiver, stride: u64, ledger: &Ledger) -> Vec<SkippedOffsets> {
    let reports = receiver.members.iter().flat_map(|node| apply_reports(*node, ledger));
    let last_snapshot_offset =
        reports.filter(|report| report.kind == ApplyKind::Snapshot).map(|report| report.index).max();

    let firsts = first_deliveries(receiver);
    let mut ranges = Vec::new();
    for ((&from, &earlier), (&to, &later)) in firsts.iter().zip(firsts.iter().skip(1)) {
        let count = (to - from - 1) / stride;
        let missing = [from + stride, from + count * stride];
        if count > 0 && last_snapshot_offset < Some(missing[1]) {
            ranges.push(SkippedOffsets { earlier, later, missing, count });
        }
    }
    ranges
}

impl SkippedOffsets {
    /// Whether the node of the later offset got there from a lower one, in one session.
    fn is_within_session(&self, ledger: &Ledger) -> bool {
        let MemberDelivery { node, at, .. } = self.later;
        let reports = apply_reports(node, ledger);
        let before = &reports[..reports.partition_point(|report| report.at.index < at.index)];
        let Some(previous) = before.iter().rfind(|report| report.kind != ApplyKind::State) else { return false };

        matches!(previous.kind, ApplyKind::Entry(_))
            && previous.index < self.missing[0]
            && !ledger.consumers.has_session_between(node, previous.at.index, at.index)
    }

    fn proof(&self, receiver: &Receiver, end: &HistoryEnd<'_>) -> Proof {
        let Self { earlier, later, missing: [first, last], .. } = *self;
        let missing = if first == last { format!("offset {first}") } else { format!("the offsets {first} to {last}") };
        let mut nodes = vec![later.node, earlier.node];
        nodes.dedup();
        Proof {
            sentence: format!(
                "{} delivered {}, but {} {missing}{GAPS_HINT}",
                end.name(later.node),
                later.item.name(end),
                receiver.never_delivered_phrase(end)
            ),
            cited_ops: vec![
                earlier.cited_op(format!("offset {first} is next"), end),
                later.cited_op(format!("this skips {missing}"), end),
            ],
            nodes,
            messages: Vec::new(),
            shape: "gap",
            consequence_of: None,
        }
    }
}

/// Builds the witness of the message `id`, which the receiver skipped before the delivery `later`.
fn message_proof(receiver: &Receiver, id: Id, later: MemberDelivery, end: &HistoryEnd<'_>) -> Proof {
    let entry = end.ledger.messages.get(id);
    let missing = end.message(id);
    let early = later.item.name(end);
    let messages = Vec::from_iter(later.item.number(end.ledger).into_iter().chain([entry.number]));
    Proof {
        sentence: format!(
            "{} delivered {early}, but {} {missing}, though {} sent {missing} first",
            end.name(later.node),
            receiver.never_delivered_phrase(end),
            end.name(entry.sender)
        ),
        cited_ops: vec![
            CitedOp::find(OpRef::Broadcast(entry.number), format!("{missing} comes before {early}")),
            CitedOp::find(OpRef::Broadcast(messages[0]), format!("after {missing}")),
            later.cited_op(format!("no consumer has delivered {missing}"), end),
        ],
        nodes: vec![later.node, entry.sender],
        messages,
        shape: "gap",
        consequence_of: None,
    }
}
