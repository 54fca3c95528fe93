//! Finds the running subscribers that got no fresh message in a fault-free period.
//!
//! A session owes nothing before its first delivery, so one that never delivers skips no message. But once the system
//! has settled, each subscriber owes a fresh message (one sent after that time) from each sender in each of its groups.

use std::collections::{BTreeMap, BTreeSet};

use super::{Period, PeriodFindings, SentMessage, Traffic};
use crate::ledger::logs::absence::Absence;
use crate::op::Node;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::text::quoted;

/// A sender and one of its groups.
type Channel<'a> = (Node, Option<&'a str>);

/// What one subscriber has delivered.
#[derive(Default)]
struct Received<'a> {
    /// The senders and groups from which it got a message, at any time of the run.
    channels: BTreeSet<Channel<'a>>,
    senders: BTreeSet<Node>,
    groups: BTreeSet<Option<&'a str>>,
    /// By sender: the time of the latest message of the period that it delivered, in ns.
    latest_ns: BTreeMap<Node, u64>,
}

/// Adds the subscribers that got no fresh message in a period.
pub(super) fn add(traffic: &Traffic<'_>, period: &Period, period_findings: &mut PeriodFindings) {
    let ledger = traffic.end.ledger;

    // Collect the messages that were sent in the period, and were still owed at its end.
    let mut sent_by_channel: BTreeMap<Channel<'_>, Vec<&SentMessage<'_>>> = BTreeMap::new();
    for message in &traffic.sent {
        let is_sender_faulty = period.is_final() && ledger.faulty(message.sender);
        if period.times.contains(&message.time_ns) && message.obligation_end_ns >= period.times.end && !is_sender_faulty
        {
            sent_by_channel.entry((message.sender, message.group)).or_default().push(message);
        }
    }

    let postponed = traffic.postponed(period);
    for node in traffic.end.correct_receivers() {
        let received = Received::of(traffic, node, period);
        for (&channel, sent) in sent_by_channel.iter().filter(|(_, sent)| traffic.is_subscribed(node, sent[0])) {
            let (sender, group) = channel;
            let last_fresh = sent.iter().rposition(|message| {
                message.time_ns >= period.settled_ns && traffic.delivery(node, message.id).is_some()
            });
            // Only the messages after the last fresh delivery matter. In the final period one such delivery is enough,
            // because the check of open sessions finds what is missing after it.
            let sent = &sent[last_fresh.map_or(0, |at| at + 1)..];
            if sent.is_empty() || last_fresh.is_some() && period.is_final() {
                continue;
            }

            // A subscriber that is working through a backlog is not deaf.
            if postponed.has_backlog(node) && sent.iter().any(|message| message.time_ns >= period.settled_ns) {
                period_findings.add_backlog(|| traffic.end.name(node).to_owned(), period);
                continue;
            }

            // Without `subscribes`, only its deliveries show what a node is meant to get.
            let is_declared = traffic.messaging.subscribes.contains_key(traffic.end.name(node));
            let knows_group = is_declared || received.groups.contains(&group);
            let knows_sender = received.senders.contains(&sender) || ledger.logs.sends.is_probe(sent[0].id);
            if knows_group && (knows_sender || is_declared) || received.senders.is_empty() {
                add_silent_channel(traffic, period, (node, &received), sent, period_findings);
            } else {
                let name = traffic.end.name(node);
                let source = describe(traffic, channel);
                let hint = if group.is_some() { " (list what it should get in `subscribes`)" } else { "" };
                period_findings.unknown.get_or_insert_with(|| format!("{name} never got a message {source}{hint}"));
            }
        }
    }
}

/// Judges a subscriber that got no fresh message among `sent`, which are all of one channel. That is a violation if one
/// of them is overdue, and otherwise may leave the property unknown.
fn add_silent_channel(
    traffic: &Traffic<'_>,
    period: &Period,
    (node, received): (Node, &Received<'_>),
    sent: &[&SentMessage<'_>],
    period_findings: &mut PeriodFindings,
) {
    let ledger = traffic.end.ledger;
    let channel = (sent[0].sender, sent[0].group);
    let is_overdue = |message: &SentMessage<'_>| {
        if period.is_final() {
            ledger.logs.is_due(message.id)
        } else {
            traffic.has_started(node, period) && traffic.is_overdue(message.time_ns, period)
        }
    };
    let fresh = Vec::from_iter(sent.iter().copied().filter(|message| message.time_ns >= period.settled_ns));
    let overdue = Vec::from_iter(fresh.iter().copied().filter(|message| is_overdue(message)));
    let latest_ns = received.latest_ns.get(&channel.0).copied();

    // A subscriber that has reconnected by itself may miss the only message of a group between two sessions.
    let is_demand_running = traffic.monitor.demand.is_some_and(|demand| demand.ended.is_none());
    let may_have_reconnected = ledger.consumers.has_session_during(node, &(period.settled_ns..period.times.end))
        && overdue.len() == 1
        && latest_ns >= Some(period.settled_ns)
        && !is_demand_running;

    if let Some(first) = overdue.first().filter(|_| !may_have_reconnected) {
        // Each overdue message needs an excuse, so the one with the weakest counts.
        let absences = overdue.iter().map(|message| ledger.absence(node, message.id));
        let mut absence = absences.max().expect("there is a first one");
        // A buffered line may seem fresh, although its message was sent while the subscriber was away.
        if ledger.is_buffered(channel.0) {
            absence = absence.min(Absence::Buffered);
        }
        return period_findings.add(absence, traffic, period, || proof(traffic, period, node, first));
    }

    // No fresh message is overdue. But if older ones did not arrive either, the subscriber has not shown that it works.
    let is_silent = sent.iter().all(|message| traffic.delivery(node, message.id).is_none())
        && sent.iter().any(|message| message.time_ns < period.settled_ns)
        && (received.channels.contains(&channel) || latest_ns.is_none());
    if may_have_reconnected || is_silent && (period.is_final() || !fresh.is_empty()) {
        let name = traffic.end.name(node);
        let source = describe(traffic, channel);
        period_findings.unknown.get_or_insert_with(|| format!("{name} got no message {source} {}", period.describe()));
    }
}

impl<'a> Received<'a> {
    /// Collects what a node, or its consumer group, has delivered.
    fn of(traffic: &Traffic<'a>, node: Node, period: &Period) -> Self {
        let mut received = Self::default();
        for message in traffic.sent.iter().filter(|message| traffic.delivery(node, message.id).is_some()) {
            received.channels.insert((message.sender, message.group));
            received.senders.insert(message.sender);
            received.groups.insert(message.group);
            if period.times.contains(&message.time_ns) {
                let latest_ns = received.latest_ns.entry(message.sender).or_default();
                *latest_ns = message.time_ns.max(*latest_ns);
            }
        }
        received
    }
}

/// A channel as part of a sentence: `of pub1 in group "news"`.
fn describe(traffic: &Traffic<'_>, (sender, group): Channel<'_>) -> String {
    let group = group.map_or(String::new(), |group| format!(" in group {}", quoted(group)));
    format!("of {}{group}", traffic.end.name(sender))
}

fn proof(traffic: &Traffic<'_>, period: &Period, node: Node, first: &SentMessage<'_>) -> Proof {
    let end = traffic.end;
    let name = end.name(node);
    let message = end.message(first.id);
    let number = end.ledger.messages.get(first.id).number;
    let source = describe(traffic, (first.sender, first.group));
    Proof {
        sentence: format!("{name} got neither {message} nor any later message {source} {}", period.describe()),
        cited_ops: vec![
            CitedOp::find(OpRef::Broadcast(number), "the system has had its time to settle, so this message is owed"),
            period.cite_end(traffic, format!("{name} is still deaf")).about(end.listed_nodes([node])),
        ],
        nodes: vec![node, first.sender],
        messages: vec![number],
        shape: "deaf",
        consequence_of: None,
    }
}
