//! Finds the deliveries that validity or agreement required in a fault-free period, and that were missing at its end.
//!
//! Such a message may still arrive later, for example when a restart unblocks a node. The ordinary checkers, which only
//! look at the end of the run, would then miss that the system had been stuck.

use super::progress::{Delay, Progress};
use super::{Period, PeriodFindings, SentMessage, Traffic};
use crate::ledger::logs::absence::Absence;
use crate::ledger::logs::events::EventKind;
use crate::logs::Flushing;
use crate::op::Node;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::listed;

/// Adds the deliveries that one property required in a period, and that did not happen in time.
pub(super) fn add(traffic: &Traffic<'_>, period: &Period, property: &str, period_findings: &mut PeriodFindings) {
    let end = traffic.end;
    let receivers = Vec::from_iter(end.processes.iter().copied().filter(|node| end.ledger.is_receiver(*node)));
    let idle = Vec::from_iter(receivers.iter().copied().filter(|node| is_idle(traffic, *node, period)));
    let postponed = traffic.postponed(period);
    let progress = Progress::of(traffic, &receivers, period);

    for message in traffic.sent.iter().filter(|message| message.time_ns < period.times.end) {
        for (nodes, since_ns) in obliged_nodes(traffic, message, property, &receivers, period) {
            let is_delivered =
                |node: &Node| traffic.delivery(*node, message.id).is_some_and(|at| at.time <= period.times.end);
            if nodes.is_empty() || nodes.iter().any(is_delivered) {
                continue;
            }

            let has_started = nodes.iter().any(|node| traffic.has_started(*node, period));
            let is_overdue = has_started && traffic.is_overdue(since_ns, period);
            let has_had_settle = since_ns.saturating_add(traffic.monitor.settle_ns) <= period.times.end;
            let delay = nodes.iter().filter_map(|node| progress.delay(traffic, *node, message)).min();
            let is_queued = delay == Some(Delay::Backlog) || nodes.iter().any(|node| postponed.has_backlog(*node));
            if is_overdue && is_queued {
                period_findings.add_backlog(|| names(traffic, &nodes), period);
            } else if is_overdue && delay == Some(Delay::Unclear) {
                let why = "it came after a later fault (if it may have waited for its turn, raise `model.settle`)";
                let missing = proof(traffic, &nodes, message, period).sentence;
                period_findings.unknown.get_or_insert_with(|| format!("{missing}, and {why}"));
            } else if is_overdue {
                let absences = nodes.iter().map(|node| absence(traffic, *node, message));
                let best_excuse = absences.min().expect("there are nodes");
                period_findings.add(best_excuse, traffic, period, || proof(traffic, &nodes, message, period));
            } else if has_had_settle && since_ns < period.settled_ns && nodes.iter().all(|node| idle.contains(node)) {
                // The period proves no violation, but these nodes have not shown that they work.
                let names = names(traffic, &nodes);
                period_findings
                    .unknown
                    .get_or_insert_with(|| format!("{names} delivered nothing {}", period.describe()));
            }
        }
    }
}

/// Who owes a message, and since when (in ns). In each set of nodes, at least one has to deliver it.
fn obliged_nodes(
    traffic: &Traffic<'_>,
    message: &SentMessage<'_>,
    property: &str,
    receivers: &[Node],
    period: &Period,
) -> Vec<(Vec<Node>, u64)> {
    let ledger = traffic.end.ledger;
    let last_line = period.last_line.map_or(u64::MAX, |at| at.index);
    let subscribers = receivers.iter().copied().filter(|node| traffic.is_subscribed(*node, message));

    // Validity: a sender that receives its own group must deliver its message. Otherwise any one subscriber must.
    if property == "validity" {
        if message.obligation_end_ns < period.times.end || ledger.is_forgotten(message.id, last_line) {
            return Vec::new();
        }
        let is_peer = ledger.is_receiver(message.sender) && traffic.is_subscribed(message.sender, message);
        return vec![(if is_peer { vec![message.sender] } else { subscribers.collect() }, message.time_ns)];
    }

    // Agreement: after a first delivery, each subscriber or its consumer group must follow. For uniform agreement, a
    // delivery at any node counts.
    let obliging_nodes =
        receivers.iter().filter(|node| property != "agreement" || ledger.binds_others(**node, message.id, last_line));
    let delivered = obliging_nodes.filter_map(|node| traffic.delivery(*node, message.id));
    let Some(first_ns) = delivered.map(|at| at.time).min() else { return Vec::new() };
    let mut obliged = Vec::from_iter(subscribers.map(|node| (Vec::from_iter(ledger.consumers.peers(node)), first_ns)));
    obliged.dedup();
    obliged
}

/// Whether a node logged no new delivery in a period.
fn is_idle(traffic: &Traffic<'_>, node: Node, period: &Period) -> bool {
    let mut first_deliveries = traffic.deliveries.get(&node).into_iter().flatten().flatten();
    !first_deliveries.any(|at| period.times.contains(&at.time))
}

/// Classifies a delivery that a node had not logged by the end of a period.
fn absence(traffic: &Traffic<'_>, node: Node, message: &SentMessage<'_>) -> Absence {
    let ledger = traffic.end.ledger;
    let Some(later) = traffic.delivery(node, message.id) else { return ledger.absence(node, message.id) };

    // The later line may repeat one that a kill has lost.
    let mut events = ledger.logs.events.of_node(node).iter();
    let follows_lost_lines = events.any(|event| {
        event.kind == EventKind::DeliveryLogCut && message.time_ns <= event.at.time && event.at.index < later.index
    });
    match ledger.flushing(node) {
        _ if ledger.is_buffered(node) => Absence::Buffered,
        _ if ledger.may_be_left_out(node, message.id) => Absence::Ambiguous,
        Some(Flushing::Undeclared) if follows_lost_lines => Absence::CutOff,
        _ => Absence::Proven,
    }
}

fn names(traffic: &Traffic<'_>, nodes: &[Node]) -> String {
    listed(nodes.iter().map(|node| traffic.end.name(*node).to_owned()).collect())
}

fn proof(traffic: &Traffic<'_>, nodes: &[Node], message: &SentMessage<'_>, period: &Period) -> Proof {
    let end = traffic.end;
    let name = end.message(message.id);
    let number = end.ledger.messages.get(message.id).number;
    let sender = end.name(message.sender);
    let receivers = names(traffic, nodes);
    Proof {
        sentence: format!("{sender} broadcast {name}, but {receivers} did not deliver it {}", period.describe()),
        cited_ops: vec![
            CitedOp::find(OpRef::Broadcast(number), format!("{name} begins here")),
            period
                .cite_end(traffic, format!("the system has had twice its time to settle, and {name} is still missing")),
        ],
        nodes: nodes.iter().copied().chain([message.sender]).collect(),
        messages: vec![number],
        shape: "overdue",
        consequence_of: None,
    }
}
