//! Finds the senders that have sent nothing since the demand began, and decides how long to wait for them.
//!
//! The demand needs fresh messages to show that the system works again. They come from the nodes themselves, or from
//! the user's `probe` command.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::{Period, Traffic};
use crate::ledger::logs::BROADCAST;
use crate::ledger::logs::events::EventKind;
use crate::ledger::logs::monitor::Demand;
use crate::ledger::messages::MessageFlag;
use crate::op::Node;
use crate::property::listed;
use crate::text::quoted;

/// The outcome of a sender's last send.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LastSend {
    Acknowledged,
    /// It was refused or abandoned, or the log lacks the outcome that it has for other sends.
    Failed,
    /// The log shows no outcomes, or no send.
    Unknown,
}

/// Names a group that accepted sends before the heal, and none since, although they were tried both before and during
/// the demand.
pub(super) fn describe_failing_group(traffic: &Traffic<'_>) -> Option<String> {
    let heal_ns = traffic.monitor.heal_ns;
    let demand = traffic.monitor.demand?;
    let demand_ns = demand.began.time;
    let failed_during = |times: Range<u64>| {
        BTreeSet::from_iter(
            traffic.failed.iter().filter(|(_, time_ns)| times.contains(time_ns)).map(|(group, _)| *group),
        )
    };
    let (before, during) = (failed_during(heal_ns..demand_ns), failed_during(demand_ns..u64::MAX));

    let mut last_successes_ns: BTreeMap<Option<&str>, u64> = BTreeMap::new();
    for message in &traffic.sent {
        let last_ns = last_successes_ns.entry(message.group).or_default();
        *last_ns = message.time_ns.max(*last_ns);
    }
    // While the demand lasts, it has to wait for the next attempt.
    let mut failing = before.iter().filter(|group| during.contains(*group) || demand.ended.is_none());
    let group = failing.find(|group| last_successes_ns.get(*group).is_some_and(|last_ns| *last_ns < heal_ns))?;
    let group = group.map_or(String::new(), |group| format!(" to group {}", quoted(group)));
    Some(format!("every send{group} failed after the heal (if the system needs more time, raise `model.settle`)"))
}

/// Names the senders that fell silent, and may be stuck.
pub(super) fn describe_silent(traffic: &Traffic<'_>) -> Option<String> {
    let end = traffic.end;
    let logs = &end.ledger.logs;
    let demand = traffic.monitor.demand.filter(|_| !logs.summary.settled)?;
    let has_probe = traffic.sent.iter().any(|message| logs.sends.is_probe(message.id));

    // Collect the senders of which messages are expected.
    let mut senders = times_by_sender(traffic);
    if !has_probe {
        // A node that only publishes is meant to send, unlike a peer.
        for node in end.correct() {
            if logs.declares_at(BROADCAST, node) && !end.ledger.is_receiver(node) {
                senders.entry(node).or_default();
            }
        }
    }

    // Keep the silent senders that matter. Without any fresh message, all do. Otherwise only one that sends without
    // being asked does, and a probe stands in even for that, unless its log shows that its last send failed.
    let demand_times = demand.began.time..=demand.ended.unwrap_or(end.last).time;
    let has_fresh_message = has_probe || senders.values().flatten().any(|time_ns| demand_times.contains(time_ns));
    senders.retain(|sender, times| {
        let is_silent = !times.iter().any(|time_ns| demand_times.contains(time_ns));
        let sends_by_itself = logs.declares_at(BROADCAST, *sender) && end.requests.asked == 0;
        let last_send = last_send(traffic, *sender, u64::MAX);
        let is_unexplained = !has_fresh_message || sends_by_itself && (!has_probe || last_send == LastSend::Failed);
        is_silent && !has_finished(traffic, *sender, times, u64::MAX) && is_unexplained
    });
    if senders.is_empty() {
        return if has_probe {
            None
        } else {
            traffic.periods().iter().find_map(|period| describe_silent_in(traffic, period))
        };
    }

    let names = listed(senders.keys().map(|sender| end.name(*sender).to_owned()).collect());
    let what = if senders.keys().all(|sender| end.ledger.is_buffered(*sender)) {
        "flushed no send"
    } else if logs.declares("acknowledged") {
        "got no send acknowledged"
    } else {
        "sent nothing"
    };
    let hint = match (has_probe, logs.sends.has_probes()) {
        (true, _) => "",
        (false, true) => ", and the `probe` command failed",
        (false, false) => " (if that is by design, add a `probe` command, or set `settled = true`)",
    };
    Some(format!("{names} {what} once the system had settled{hint}"))
}

/// Names a sender that sent nothing in a period of twice `settle`, although it did earlier. Only a later restart may
/// have unblocked it.
fn describe_silent_in(traffic: &Traffic<'_>, period: &Period) -> Option<String> {
    let end = traffic.end;
    if period.is_final() || end.requests.asked > 0 || !traffic.is_overdue(0, period) {
        return None;
    }
    let (sender, _) = times_by_sender(traffic).into_iter().find(|(sender, times)| {
        let has_finished = has_finished(traffic, *sender, times, period.times.end);
        let has_begun = times.first().is_some_and(|first_ns| *first_ns < period.times.start);
        has_begun && !has_finished && !times.iter().any(|time_ns| period.times.contains(time_ns))
    })?;
    Some(format!("{} logged no successful send {}", end.name(sender), period.describe()))
}

/// Until when the demand waits for fresh messages, in ns. This only decides how long a run takes.
pub(super) fn awaited_until_ns(traffic: &Traffic<'_>, demand: Demand) -> u64 {
    let monitor = traffic.monitor;
    let mut until_ns = 0;
    if traffic.end.ledger.logs.summary.settled {
        return until_ns;
    }

    let has_probe = traffic.end.ledger.logs.sends.has_probes();
    for mut times in times_by_sender(traffic).into_values() {
        // A sender that has been silent since the heal is not waited for.
        times.retain(|time_ns| *time_ns >= monitor.heal_ns);
        let Some(&last_ns) = times.last() else { continue };

        until_ns = until_ns.max(monitor.window_end_ns(demand));

        // Give a sender without a fresh message twice its longest pause, but at most `settle`.
        if last_ns < demand.began.time && !has_probe {
            times.insert(0, monitor.heal_ns);
            let expected_ns = last_ns.saturating_add(longest_pause_ns(&times).saturating_mul(2));
            until_ns = until_ns.max(expected_ns.min(demand.began.time.saturating_add(monitor.settle_ns)));
        }
    }
    until_ns
}

/// By correct sender that has tried to send: the times of its own messages that count as broadcast, in order.
fn times_by_sender(traffic: &Traffic<'_>) -> BTreeMap<Node, Vec<u64>> {
    let ledger = traffic.end.ledger;
    let sends = &ledger.logs.sends;

    // A sender whose sends have all failed gets an empty list.
    let failed = ledger.messages.iter().filter(|(id, _)| sends.has_failed(*id) && !sends.is_probe(*id));
    let mut senders = BTreeMap::from_iter(failed.map(|(_, message)| (message.sender, Vec::new())));
    for message in traffic.sent.iter().filter(|message| !sends.is_probe(message.id)) {
        senders.entry(message.sender).or_default().push(message.time_ns);
    }

    senders.retain(|sender, _| !ledger.faulty(*sender));
    senders.values_mut().for_each(|times| times.sort_unstable());
    senders
}

/// Whether a sender with sends at these times is just done by `until_ns`: its last send was acknowledged, or it has
/// neither failed nor met a fault.
fn has_finished(traffic: &Traffic<'_>, sender: Node, times: &[u64], until_ns: u64) -> bool {
    match last_send(traffic, sender, until_ns) {
        LastSend::Acknowledged => true,
        LastSend::Failed => false,
        LastSend::Unknown => {
            !times.is_empty() && traffic.end.ledger.faults.all().all(|fault| fault.began.time >= until_ns)
        }
    }
}

/// What became of the last message that a sender tried to send by this time.
fn last_send(traffic: &Traffic<'_>, sender: Node, until_ns: u64) -> LastSend {
    let ledger = traffic.end.ledger;
    let sends = &ledger.logs.sends;
    let last = ledger.logs.events.of_node(sender).iter().rev().find_map(|event| match event.kind {
        EventKind::Broadcast(id) | EventKind::Send(id) | EventKind::Request(id) => {
            (event.at.time <= until_ns && !sends.is_probe(id)).then_some(id)
        }
        _ => None,
    });
    match last {
        Some(id) if sends.acknowledgement(id).is_some() || ledger.messages.get(id).is(MessageFlag::Acknowledged) => {
            LastSend::Acknowledged
        }
        Some(id) if sends.has_failed(id) => LastSend::Failed,
        _ => LastSend::Unknown,
    }
}

fn longest_pause_ns(times: &[u64]) -> u64 {
    times.array_windows().map(|[first, second]| second - first).max().unwrap_or(0)
}
