//! Finds the messages that only arrived because the run stopped a program.
//!
//! A program may pass on at SIGTERM what was stuck in it. The ordinary checkers would count that as a delivery.

use super::{SentMessage, Traffic};
use crate::ledger::faults::Moment;
use crate::ledger::logs::POLLING_NS;
use crate::op::Node;

/// Why a property is in doubt, if it only holds thanks to such a message.
pub(super) fn describe(traffic: &Traffic<'_>, property: &str) -> Option<String> {
    let end = traffic.end;
    let ledger = end.ledger;
    let demand = traffic.monitor.demand?;
    let receivers = end.correct_receivers();

    for &node in &receivers {
        if ledger.consumers.peers(node).any(|peer| ledger.is_buffered(peer)) {
            continue;
        }
        let name = end.name(node);
        // Validity needs only one delivery.
        let obliged = if property == "validity" { &receivers[..] } else { &[node] };
        let mut delivered = traffic.sent.iter().filter(|message| traffic.delivery(node, message.id).is_some());

        if demand.is_unmet
            && let Some(ended) = demand.ended
            && let Some(message) = delivered
                .clone()
                .find(|message| ledger.logs.is_due(message.id) && was_missing_at(ended, message, obliged, traffic))
        {
            return Some(format!("{name} only delivered {} when it was stopped at the end", end.message(message.id)));
        }

        if let Some(stopped) = &traffic.monitor.stopped_senders
            && let Some(message) = delivered.find(|message| {
                message.time_ns < demand.began.time && was_missing_at(stopped.at, message, obliged, traffic)
            })
            && !had_backlog(traffic, node, demand.began.time, stopped.at.time)
        {
            let why = "though it had no backlog (if messages may be delayed for so long, raise `model.settle`)";
            return Some(format!("{name} only got {} once its sender was stopped, {why}", end.message(message.id)));
        }
    }
    None
}

/// Whether none of these nodes had delivered a message by a line.
fn was_missing_at(at: Moment, message: &SentMessage<'_>, nodes: &[Node], traffic: &Traffic<'_>) -> bool {
    nodes.iter().filter_map(|node| traffic.delivery(*node, message.id)).all(|delivery| delivery.index > at.index)
}

/// Whether a receiver was behind when the senders were stopped: it was still working off the messages from before the
/// demand, or more fresh ones were waiting than its workers can hold.
fn had_backlog(traffic: &Traffic<'_>, node: Node, demand_ns: u64, stop_ns: u64) -> bool {
    let last_settle = stop_ns.saturating_sub(traffic.monitor.settle_ns)..stop_ns;
    let mut waiting = 0;
    for message in &traffic.sent {
        let Some(delivery) = traffic.delivery(node, message.id) else { continue };
        if message.time_ns < demand_ns && last_settle.contains(&delivery.time) {
            return true;
        }
        if (demand_ns..stop_ns.saturating_sub(POLLING_NS)).contains(&message.time_ns) && delivery.time > stop_ns {
            waiting += 1;
        }
    }
    waiting > traffic.end.ledger.consumers.peers(node).count()
}
