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
    let has_timely_log = |node: &Node| !ledger.consumers.peers(*node).any(|peer| ledger.is_buffered(peer));

    // Validity needs only one delivery.
    let came_after = |node: Node, message: &SentMessage<'_>, at: Moment| {
        let is_later = |delivery: Moment| delivery.index > at.index;
        let mut others = receivers.iter().filter_map(|other| traffic.delivery(*other, message.id));
        traffic.delivery(node, message.id).is_some_and(is_later) && (property != "validity" || others.all(is_later))
    };

    for node in receivers.iter().copied().filter(has_timely_log) {
        let name = end.name(node);
        let mut due = traffic.sent.iter().filter(|message| ledger.logs.is_due(message.id));
        if let Some(ended) = demand.ended.filter(|_| demand.is_unmet)
            && let Some(message) = due.find(|message| came_after(node, message, ended))
        {
            return Some(format!("{name} only delivered {} when it was stopped at the end", end.message(message.id)));
        }

        let mut old = traffic.sent.iter().filter(|message| message.time_ns < demand.began.time);
        if let Some(stopped) = &traffic.monitor.stopped_senders
            && let Some(message) = old.find(|message| came_after(node, message, stopped.at))
            && !had_backlog(traffic, node, demand.began.time, stopped.at.time)
        {
            let why = "though it had no backlog (if messages may be delayed for so long, raise `model.settle`)";
            return Some(format!("{name} only got {} once its sender was stopped, {why}", end.message(message.id)));
        }
    }
    None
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
