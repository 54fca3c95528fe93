//! Finds the messages that a consumer group delivered more than once.

use std::collections::BTreeMap;

use super::{Item, MemberDelivery, Receiver};
use crate::ledger::Ledger;
use crate::proof::Proof;
use crate::property::{Finding, HistoryEnd};
use crate::tally::{Tally, ViolationKind};

/// Reports each item that a receiver delivered again, unless a restart of its node may explain the second report.
pub(super) fn check(receiver: &Receiver, end: &HistoryEnd<'_>) -> Finding {
    let mut tally = Tally::new();
    let mut reported_after_restart = 0;
    let mut latest: BTreeMap<Item, MemberDelivery> = BTreeMap::new();
    for &second in &receiver.deliveries {
        let Some(first) = latest.insert(second.item, second) else { continue };
        if first.node == second.node && has_restarted(first, second, end.ledger) {
            reported_after_restart += 1;
        } else {
            tally.add(None, ViolationKind::Independent, second.at.index, || proof(first, second, end));
        }
    }

    let unknown = (reported_after_restart > 0 && end.ledger.volatile_state.is_none()).then(|| {
        format!("nodes reported deliveries again after a restart ({reported_after_restart}), which may be duplicates")
    });
    Finding::of_safety(tally, receiver.deliveries.len() as u64).unknown_if_held(unknown)
}

/// Whether the node of two deliveries may have restarted between them, and so may only have reported the first one
/// again.
fn has_restarted(first: MemberDelivery, second: MemberDelivery, ledger: &Ledger) -> bool {
    let node = first.node;
    let logs = &ledger.logs;
    if logs.has_deliveries {
        return logs.cuts_before(node, first.at.index) != logs.cuts_before(node, second.at.index);
    }
    first.at.index < ledger.nodes.get(node).started
}

fn proof(first: MemberDelivery, second: MemberDelivery, end: &HistoryEnd<'_>) -> Proof {
    let item = second.item.name(end);
    let sentence = if first.node == second.node {
        format!("{} delivered {item} more than once", end.name(first.node))
    } else {
        let [lower, higher] = [first.node.min(second.node), first.node.max(second.node)].map(|node| end.name(node));
        format!("{lower} and {higher} both delivered {item}, though they share their messages")
    };
    Proof {
        sentence,
        cited_ops: vec![first.cited_op("the first delivery", end), second.cited_op("the second delivery", end)],
        nodes: vec![second.node, first.node],
        messages: Vec::from_iter(second.item.number(end.ledger)),
        shape: "duplicate",
        consequence_of: None,
    }
}
