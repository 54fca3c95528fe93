//! Checks gap-free order (the nodes' deliveries are prefixes of one sequence) for log files that go on after a kill.
//!
//! A kill may cut any number of unflushed lines off a log, so positions can't be compared. One rule remains: if a node
//! never delivered x, its deliveries end before x, so it may only have messages that the others deliver before x.
//!
//! The ledger has an [`Excuse`] for each delivery that may be among lost lines. A skip is proven if no excuse explains
//! it. It is only likely if one does that the description does not declare.

use crate::ledger::Ledger;
use crate::ledger::bits::Bits;
use crate::ledger::logs::estimates::send_times::Certainty;
use crate::ledger::logs::lost_lines::Excuse;
use crate::ledger::messages::Id;
use crate::op::Node;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd};
use crate::tally::ViolationKind;

/// `node` delivered `later` but never `skipped`, which `other` delivered first.
struct Skip {
    node: Node,
    other: Node,
    skipped: Id,
    later: Id,
}

/// Adds the first proven skip to a finding that has no violation yet. Skips that are only likely make it unknown.
pub(super) fn check_skips_after_kills(mut finding: Finding, end: &HistoryEnd<'_>) -> Finding {
    let ledger = end.ledger;
    // `processes` lists all nodes, including those that have left the cluster.
    let nodes = Vec::from_iter(end.processes.iter().copied().filter(|node| is_comparable(*node, ledger)));
    // This check needs a log that has deliveries after a kill may have lost lines.
    if finding.tally.total() > 0 || !nodes.iter().any(|node| ledger.logs.delivers_after_lost_lines(*node)) {
        return finding;
    }

    let mut likely_skips = 0;
    for (node, other) in nodes.iter().flat_map(|node| nodes.iter().map(|other| (*node, *other))) {
        if !lacks_any(node, other, ledger) || find_skip(node, other, Certainty::Likely, end).is_none() {
            continue;
        }
        if let Some(skip) = find_skip(node, other, Certainty::Proven, end) {
            finding.tally.add(None, ViolationKind::Independent, end.last.index, || skip.into_proof(end));
            return finding;
        }
        likely_skips += 1;
    }
    finding.in_doubt_if_held(ledger.logs.cut_off(likely_skips))
}

/// Whether only kills have taken lines from the log of a node.
fn is_comparable(node: Node, ledger: &Ledger) -> bool {
    let state = ledger.nodes.get(node);
    // Lines are missing somewhere (after line 0), or a delivery was left out as ambiguous at any time.
    let has_other_holes = ledger.logs.gaps.is_after(node, 0) || ledger.logs.is_ambiguous_before(node, u64::MAX);
    // Deliveries are also unknown if the node lost its memory or installed an unknown snapshot, or joined late.
    let has_full_past = !state.gone && state.first_owed_id.is_none();
    has_full_past && !has_other_holes
}

/// Whether `other` delivered a message that `node` did not. A cheap first test, on bit sets of 64 messages a word.
fn lacks_any(node: Node, other: Node, ledger: &Ledger) -> bool {
    let mut words = 0..ledger.messages.len().div_ceil(64);
    words.any(|word| ledger.nodes.get(other).word(word) & !ledger.nodes.get(node).word(word) != 0)
}

/// Finds a message of `other` that `node` skipped, with at least this certainty.
fn find_skip(node: Node, other: Node, certainty: Certainty, end: &HistoryEnd<'_>) -> Option<Skip> {
    let ledger = end.ledger;
    let logs = &ledger.logs;
    // A proof must survive every excuse, and a likely skip only the declared ones.
    let is_accepted = |excuse: Excuse| excuse.is_declared || certainty == Certainty::Proven;

    // Find the first delivery of `other` that `node` lacks without an excuse, and collect those up to there.
    let mut delivered_by_other = Bits::default();
    let (position, skipped) = logs.events.deliveries(other).find(|(_, id)| {
        delivered_by_other.insert(id.at());
        !ledger.nodes.get(node).has_ever_delivered(*id) && !logs.lost.excuse(node, *id).is_some_and(is_accepted)
    })?;
    let skipped_line = logs.events.of_node(other)[position].at.index;

    // Find a message of `node` that `other` can't have delivered by then: not in its log, not in a lost line, and not
    // in a lost line that a later redelivery repeats. `lost.may_repeat` says that the system may redeliver, and
    // `excuse.line` is the first kill that can hide the delivery.
    let may_repeat =
        certainty == Certainty::Proven && logs.lost.may_repeat && logs.may_lack_deliveries_before(other, skipped_line);
    let (_, later) = logs.events.deliveries(node).find(|(_, id)| {
        let may_be_lost =
            logs.lost.excuse(other, *id).is_some_and(|excuse| is_accepted(excuse) && excuse.line < skipped_line);
        let may_be_earlier = delivered_by_other.contains(id.at())
            || may_be_lost
            || (may_repeat && ledger.nodes.get(other).has_ever_delivered(*id));
        !may_be_earlier
    })?;
    Some(Skip { node, other, skipped, later })
}

impl Skip {
    fn into_proof(self, end: &HistoryEnd<'_>) -> Proof {
        let [node, other] = [self.node, self.other].map(|node| end.name(node));
        let [skipped, later] = [self.skipped, self.later].map(|id| end.ledger.messages.get(id).number);
        Proof {
            sentence: format!("{node} delivered m{later} but never m{skipped}, which {other} delivered first"),
            cited_ops: vec![
                CitedOp::find(
                    OpRef::DeliveryAt(skipped, self.other),
                    format!("{other} has not delivered m{later} yet"),
                ),
                CitedOp::find(OpRef::DeliveryAt(later, self.node), format!("{node} has skipped m{skipped}")),
            ],
            nodes: vec![self.node, self.other],
            messages: vec![skipped, later],
            shape: "gap",
            consequence_of: None,
        }
    }
}
