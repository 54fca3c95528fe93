//! Estimates when messages were sent, from the arrival times of log lines.
//!
//! One line shows only that its message existed by then: it may have waited in a buffer, or its sender may have been
//! paused between sending and logging. But buffers empty in order. Once a log has grown several times after some
//! moment, all that was pending at that moment has come out, and its later lines are about later messages.
//!
//! That fails for a sender which always logs late, such as one that waits for confirmations. Deliveries that arrive
//! before their broadcasts reveal such a lag, so only a log that some receiver has kept up with proves anything. It
//! also fails if all logs lag alike, unless [a kill reveals that](super::shared_lag).

use std::collections::BTreeMap;
use std::sync::Arc;

use super::shared_lag::{leads_ns, shared_lag_ns};
use super::{BLOCK_NS, has_arrival_time};
use crate::ledger::faults::Moment;
use crate::ledger::logs::Logs;
use crate::ledger::logs::events::{EventKind, LogEvent};
use crate::ledger::messages::Id;
use crate::op::Node;

/// Lines that arrive within this time may be from a single write, ns.
const BURST_NS: u64 = 100_000_000;
/// No line counts as late within this time, however often its log has grown, ns.
pub(crate) const MARGIN_NS: u64 = 500_000_000;
/// How many bursts can hold old broadcasts: one for each of two stacked buffers, and one for a line that was still to
/// be written.
const PENDING_BURSTS: usize = 3;
/// Like [`PENDING_BURSTS`], for a log whose broadcasts arrive one by one. It has no block buffer, but a timer may flush
/// it.
const PENDING_LINES: usize = 2;
/// This many broadcasts within [`BLOCK_NS`] have come out of a block buffer together.
const BLOCK_LINES: usize = 3;

/// How sure a conclusion has to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Certainty {
    /// Sure enough for a violation.
    Proven,
    /// Sure enough to withhold an OK.
    Likely,
}

/// The times of all messages of a run, or of one group.
#[derive(Clone)]
pub(crate) struct SendTimes {
    /// By message id.
    messages: Arc<[MessageTimes]>,
    /// By node. The last one stands for the messages that are known from their deliveries alone, in the order in which
    /// they showed up.
    senders: Arc<[SenderLog]>,
    /// By receiver: how far its log was seen to be ahead of the senders' logs, ns. Empty if these share no lag.
    receiver_leads_ns: Arc<BTreeMap<Node, u64>>,
}

#[derive(Clone, Copy)]
struct MessageTimes {
    /// The time by which the message existed, ns.
    existed_by: u64,
    /// The line in which a client requested the broadcast, if one did.
    requested: Option<Moment>,
    /// The index of the message's sender, and the message's position among that sender's broadcasts.
    logged: Option<(u32, u32)>,
}

/// The `broadcast` lines of one sender.
struct SenderLog {
    /// The sender's broadcasts, in order.
    sent: Vec<LoggedBroadcast>,
    lag: Lag,
}

/// How far a sender's log was seen to lag behind its sends.
#[derive(Clone, Copy, Default)]
struct Lag {
    /// Compared with the other logs, in broadcasts; `None` if no delivery shows that.
    lines: Option<usize>,
    /// Together with the other logs, ns.
    shared_ns: u64,
}

#[derive(Clone, Copy)]
struct LoggedBroadcast {
    id: Id,
    /// The arrival of the `broadcast` line.
    logged: Moment,
    /// When temblor started this incarnation of its sender.
    started: Moment,
    existed_by: u64,
}

const START_OF_RUN: Moment = Moment { index: 0, time: 0 };

impl SendTimes {
    /// Estimates the times of the first `messages` messages. `unidentified_deliveries` has the first delivery of each
    /// message that has neither a `broadcast` line nor an id yet.
    pub(crate) fn new(logs: &Logs, messages: usize, unidentified_deliveries: &[Moment]) -> Self {
        // Collect, by message, the first line that mentions it, its request and its first delivery.
        let events = &logs.events;
        let mut first_delivery_ns = vec![u64::MAX; messages];
        let mut existed_by = vec![u64::MAX; messages];
        let mut requests = vec![None; messages];
        for event in events.iter().flat_map(|(_, events)| events) {
            if let Some(id) = event.kind.message() {
                existed_by[id.at()] = existed_by[id.at()].min(event.at.time);
            }
            match event.kind {
                EventKind::Request(id) => requests[id.at()] = Some(event.at),
                EventKind::Deliver(id) if has_arrival_time(event.at, logs) => {
                    first_delivery_ns[id.at()] = first_delivery_ns[id.at()].min(event.at.time);
                }
                _ => {}
            }
        }

        // Measure the lag that all logs share, and then that of each sender.
        let mut unlogged = first_delivery_ns[messages - logs.delivery_only_messages..].to_vec();
        unlogged.extend(unidentified_deliveries.iter().filter(|at| has_arrival_time(**at, logs)).map(|at| at.time));
        let shared_ns = shared_lag_ns(logs, &first_delivery_ns, &unlogged);
        let receiver_leads_ns = if shared_ns > 0 { leads_ns(logs, messages) } else { BTreeMap::new() };

        let mut senders = Vec::new();
        for (_, events) in events.iter() {
            let sent = logged_broadcasts(events, &mut existed_by);
            senders.push(SenderLog { lag: Lag { lines: lag_in_lines(&sent, &first_delivery_ns), shared_ns }, sent });
        }
        let delivery_only_messages = (messages - logs.delivery_only_messages..messages).map(|at| LoggedBroadcast {
            id: Id(at as u32),
            logged: START_OF_RUN,
            started: START_OF_RUN,
            existed_by: existed_by[at],
        });
        senders.push(SenderLog { sent: delivery_only_messages.collect(), lag: Lag::default() });

        // Link each message to its place in its sender's log.
        let times = existed_by.into_iter().zip(requests);
        let mut times =
            Vec::from_iter(times.map(|(existed_by, requested)| MessageTimes { existed_by, requested, logged: None }));
        for (sender, log) in (0..).zip(&senders) {
            for (position, LoggedBroadcast { id, .. }) in (0..).zip(&log.sent) {
                times[id.at()].logged = Some((sender, position));
            }
        }
        Self { messages: times.into(), senders: senders.into(), receiver_leads_ns: receiver_leads_ns.into() }
    }

    /// The times of only these messages, which get new ids in this order.
    pub(crate) fn of_messages(&self, ids: &[Option<Id>]) -> Self {
        let unknown = MessageTimes { existed_by: 0, requested: None, logged: None };
        let messages = ids.iter().map(|id| id.map_or(unknown, |id| self.messages[id.at()])).collect();
        Self { messages, senders: Arc::clone(&self.senders), receiver_leads_ns: Arc::clone(&self.receiver_leads_ns) }
    }

    /// The earliest time at which any log shows that a message existed, in ns.
    pub(crate) fn existed_by(&self, id: Id) -> u64 {
        self.messages[id.at()].existed_by
    }

    /// By message: how many of these moments, which are in order, had passed when it was sent. Either its request or
    /// its place in the sender's log can show that.
    pub(crate) fn count_passed(&self, moments: &[Moment], certainty: Certainty) -> Vec<u32> {
        let first_positions =
            Vec::from_iter(self.senders.iter().map(|sender| sender.first_positions_after(moments, certainty)));

        let mut counts = Vec::with_capacity(self.messages.len());
        for message in self.messages.iter() {
            let by_request =
                message.requested.map_or(0, |asked| moments.partition_point(|moment| is_after(asked, *moment)));
            let by_log = message.logged.map_or(0, |(sender, position)| {
                first_positions[sender as usize].partition_point(|first| *first <= position as usize)
            });
            counts.push(by_request.max(by_log) as u32);
        }
        counts
    }

    /// Whether a node was seen to log its broadcasts late.
    pub(crate) fn logs_late(&self, node: Node) -> bool {
        self.senders.get(node.at()).is_some_and(|sender| sender.lag.lines > Some(0))
    }

    /// Whether a node provably sent a message after an event that the log of `receiver` showed at this moment, and
    /// logged it before that line.
    pub(crate) fn has_sent_between(&self, node: Node, receiver: Node, moment: Moment, line: u64) -> bool {
        let Some(SenderLog { sent, lag }) = self.senders.get(node.at()) else { return false };
        // The moment is the arrival of a line too, so the lag cancels out as far as the receiver was seen to share it.
        let shared_ns = self.receiver_leads_ns.get(&receiver).map_or(lag.shared_ns, |lead| lag.shared_ns.min(*lead));
        let first = first_sent_after(sent, Lag { shared_ns, ..*lag }, moment, Certainty::Proven);
        sent.get(first).is_some_and(|first| first.logged.index < line)
    }
}

impl SenderLog {
    /// For each of these moments: the position from which on the broadcasts were sent after it, or after a later one.
    fn first_positions_after(&self, moments: &[Moment], certainty: Certainty) -> Vec<usize> {
        let mut first_positions = vec![0; moments.len()];
        let mut earliest = self.sent.len();
        for (first, moment) in first_positions.iter_mut().zip(moments).rev() {
            earliest = earliest.min(first_sent_after(&self.sent, self.lag, *moment, certainty));
            *first = earliest;
        }
        first_positions
    }
}

/// The broadcasts in a log. Each existed by the time that a later one did, which corrects `existed_by`.
fn logged_broadcasts(events: &[LogEvent], existed_by: &mut [u64]) -> Vec<LoggedBroadcast> {
    let mut sent = Vec::new();
    let mut started = START_OF_RUN;
    for event in events {
        match event.kind {
            EventKind::Start => started = event.at,
            EventKind::Broadcast(id) => sent.push(LoggedBroadcast { id, logged: event.at, started, existed_by: 0 }),
            _ => {}
        }
    }

    let mut earliest = u64::MAX;
    for broadcast in sent.iter_mut().rev() {
        earliest = earliest.min(existed_by[broadcast.id.at()]);
        broadcast.existed_by = earliest;
        existed_by[broadcast.id.at()] = earliest;
    }
    sent
}

/// How far a sender's log lags: the most `broadcast` lines that arrived between the first delivery of a message and its
/// own line. A pause or one full buffer adds none. `None` if no delivery came soon enough to show that.
fn lag_in_lines(sent: &[LoggedBroadcast], first_delivery_ns: &[u64]) -> Option<usize> {
    let arriving_from = |time: u64| sent.partition_point(|broadcast| broadcast.logged.time < time);

    let mut longest = None;
    for LoggedBroadcast { id, logged, .. } in sent {
        let first_delivery_ns = first_delivery_ns[id.at()];
        if first_delivery_ns < logged.time.saturating_add(MARGIN_NS) {
            let first = arriving_from(first_delivery_ns.saturating_add(BURST_NS));
            longest = longest.max(Some(arriving_from(logged.time.saturating_sub(BURST_NS)).saturating_sub(first)));
        }
    }
    longest
}

/// Whether one moment is after another, by both line and time. These can disagree for a restart that was inferred
/// later.
fn is_after(moment: Moment, other: Moment) -> bool {
    moment.index > other.index && moment.time >= other.time
}

/// The position from which on these broadcasts of one sender were sent after a moment.
fn first_sent_after(sent: &[LoggedBroadcast], lag: Lag, moment: Moment, certainty: Certainty) -> usize {
    let first_of_later_incarnation = sent.partition_point(|broadcast| !is_after(broadcast.started, moment));

    // Receivers may show that this log lags. Its lines are old for as long as their messages had been seen before.
    let sent_by_then = sent.partition_point(|broadcast| broadcast.existed_by <= moment.time);
    let caught_up_ns = sent[..sent_by_then].last().map_or(moment.time, |last| last.logged.time.max(moment.time));
    let caught_up_ns = caught_up_ns.max(moment.time.saturating_add(lag.shared_ns));
    let first_if_no_lag = skip_pending(sent, |broadcast| broadcast.logged.time, caught_up_ns, PENDING_LINES);

    // Deliveries give only samples of the lag, so allow twice the largest. If the lag is unknown, only a restart proves
    // anything.
    let first_proven =
        lag.lines.map_or(sent.len(), |lines| first_if_no_lag + 2 * lines).min(first_of_later_incarnation);
    if certainty == Certainty::Proven {
        return first_proven;
    }

    // For a likely answer, also assume that the sender flushes each line, or that receivers deliver at once.
    let first_if_flushed = skip_pending(sent, |broadcast| broadcast.logged.time, moment.time, 1);
    let first_if_delivered_promptly = skip_pending(sent, |broadcast| broadcast.existed_by, moment.time, PENDING_LINES);
    first_proven.min(first_if_flushed.max(sent_by_then)).min(first_if_delivered_promptly)
}

/// The position of the first broadcast that arrived after all lines which may have been pending at `since_ns`.
fn skip_pending(
    sent: &[LoggedBroadcast],
    arrival: fn(&LoggedBroadcast) -> u64,
    since_ns: u64,
    pending_lines: usize,
) -> usize {
    let arriving_from = |time: u64| sent.partition_point(|broadcast| arrival(broadcast) < time);

    // Logs are polled, so the first lines may have been there before.
    let first = arriving_from(since_ns.saturating_add(BURST_NS));
    let mut next = first;
    for bursts in 1..=PENDING_BURSTS {
        let Some(broadcast) = sent.get(next) else { break };
        next = arriving_from(arrival(broadcast).saturating_add(BURST_NS));

        // A line that seems to arrive alone may be the beginning of a block: a run holds back the lines after a
        // delivery while it waits for that message's broadcast in another log.
        let precedes_block = sent
            .get(next..next + BLOCK_LINES)
            .is_some_and(|block| arrival(&block[BLOCK_LINES - 1]).saturating_sub(arrival(&block[0])) < BLOCK_NS);
        if bursts == pending_lines && next == first + pending_lines && !precedes_block {
            break;
        }
    }
    next.max(arriving_from(since_ns.saturating_add(MARGIN_NS)))
}

#[cfg(test)]
mod tests {
    use super::{Certainty, Id, Lag, LoggedBroadcast, Moment, START_OF_RUN, first_sent_after, lag_in_lines};

    /// How many messages may have been sent before 1000 ms. Each has the times of its line and of its first delivery,
    /// in ms.
    fn possibly_earlier(times: impl IntoIterator<Item = (u64, u64)>) -> usize {
        let mut sent = Vec::new();
        let mut first_delivery_ns = Vec::new();
        for (id, (line_ms, delivery_ms)) in (0..).map(Id).zip(times) {
            let logged = Moment { index: 2, time: line_ms * 1_000_000 };
            sent.push(LoggedBroadcast {
                id,
                logged,
                started: START_OF_RUN,
                existed_by: line_ms.min(delivery_ms) * 1_000_000,
            });
            first_delivery_ns.push(delivery_ms * 1_000_000);
        }
        let lag = Lag { lines: lag_in_lines(&sent, &first_delivery_ns), shared_ns: 0 };
        first_sent_after(&sent, lag, Moment { index: 1, time: 1_000_000_000 }, Certainty::Proven)
    }

    #[test]
    fn a_steady_log_proves_its_times_after_half_a_second() {
        assert_eq!(possibly_earlier((0..300).map(|nth| (10 * nth, 10 * nth))), 150);
    }

    #[test]
    fn a_log_proves_nothing_if_no_receiver_kept_up_with_it() {
        assert_eq!(possibly_earlier((0..300).map(|nth| (10 * nth, 9_000))), 300);
    }

    #[test]
    fn a_slow_or_paused_sender_may_have_two_lines_pending() {
        assert_eq!(possibly_earlier([900, 5_000, 6_000, 7_000].map(|time| (time, time))), 3);
    }

    #[test]
    fn single_lines_just_before_a_block_may_belong_to_it() {
        let with_gap = |gap_ms: u64| [900, 2_000, 2_150, 2_300, 2_300 + gap_ms, 2_300 + 2 * gap_ms, 4_000];
        assert_eq!(possibly_earlier(with_gap(0).map(|time| (time, time))), 6);
        assert_eq!(possibly_earlier(with_gap(3).map(|time| (time, time))), 3);
    }

    #[test]
    fn a_buffered_log_may_have_three_blocks_pending() {
        assert_eq!(possibly_earlier((0..500).map(|nth| (2_000 * (1 + nth / 100), 1_001 + 20 * nth))), 300);
    }

    #[test]
    fn one_flush_of_a_receiver_reveals_a_sender_that_logs_late() {
        // Message n is sent at 10 n ms, so the first 100 are earlier.
        let times = (0..900).map(|nth| (10 * nth + 1_500, if nth <= 500 { 5_000 } else { 99_000 }));
        assert_eq!(possibly_earlier(times), 290);
    }
}
