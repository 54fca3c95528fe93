//! Decides which events may be among the lines that killed programs had not flushed. The results go to `ledger.logs`.
//!
//! A `log-cut` op marks a place at which a log may have lost lines. The deliveries after it are held back until the end
//! of the history. [`Judge::close_logs`] then works out which broadcasts and deliveries the lost lines can hold, so
//! that the checkers don't blame a node for those.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize as _;
use serde_json::Value;

use super::Judge;
use super::hold_back::WaitingLine;
use crate::guarantees::Guarantees;
use crate::header::Condition;
use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::ledger::logs::estimates::backlogs::Backlogs;
use crate::ledger::logs::estimates::send_times::{MARGIN_NS, SendTimes};
use crate::ledger::logs::events::EventKind;
use crate::ledger::logs::lost_lines::LostLines;
use crate::ledger::logs::monitor::LogMonitor;
use crate::ledger::logs::{BROADCAST, DELIVER, LEADER};
use crate::logs::Flushing;
use crate::op::{Message, Node};
use crate::property::ReportContent;
use crate::table::find;

/// An incarnation of a sender whose last `broadcast` lines may be lost.
struct SenderWithLostLines {
    sender: Node,
    /// The line at which the incarnation began.
    start: u64,
    /// The earliest time of a send whose line may be lost, in ns.
    earliest_ns: u64,
    /// The line of its `log-cut`; `u64::MAX` if it ran until the end, but did not flush its log.
    cut: u64,
}

impl Judge {
    /// Handles a `log-cut` in the middle of a run. Its `intact` lists the kinds of lines that can't have been lost.
    pub(super) fn record_log_cut(&mut self, node: Node, value: &Value) {
        let intact = Vec::<String>::deserialize(&value["intact"]).unwrap_or_default();

        // `busy` counts the threads that may have handled a message without logging it yet.
        let log = self.ledger.logs.get_mut(node);
        log.last_cut = Some(self.last.index);
        log.busy_threads_at_kill.extend(value["busy"].as_u64().map(|threads| (self.last.index, threads)));

        // Only a run that monitors its logs records which daemon's log has lost lines. In log files with timestamps,
        // the cut has the time of the program's last line.
        let logs = &self.ledger.logs;
        let has_timestamps = self.ledger.guarantees.as_ref().is_some_and(|all| all.clock_skew_us.is_some());
        if (logs.monitor.is_some() || has_timestamps)
            && logs.declares_at(LEADER, node)
            && !intact.iter().any(|key| key == LEADER)
        {
            self.report(node, ReportContent::LeaderLogCut);
        }

        // The sender's last broadcasts may be lost, except those that it sends again after its restart.
        if !intact.iter().any(|key| key == BROADCAST) {
            self.ledger.logs.record(node, self.last, EventKind::BroadcastLogCut);
            for distance in Vec::<u32>::deserialize(&value["resent"]).unwrap_or_default() {
                self.ledger.mark_resent(node, distance);
            }
            self.ledger.record_sender_crash(node);
        }

        // The node's last deliveries may be lost, so its later ones wait until the end shows which.
        if !intact.iter().any(|key| key == DELIVER) {
            self.ledger.logs.get_mut(node).cuts.push(self.last.index);
            self.ledger.logs.record(node, self.last, EventKind::DeliveryLogCut);
            self.ledger.applied.restart(node, self.last);
            self.ledger.lose_volatile_state(node, self.last);
            if self.ledger.logs.declares_at(DELIVER, node) {
                self.hold_back.push(node, WaitingLine::LostLines);
            }
        }
    }

    /// Completes `ledger.logs` at the end of the history, and finds the deliveries that lost lines can excuse.
    ///
    /// The judge of a group passes the ledger of the whole history as `full_ledger`.
    pub(super) fn close_logs(&mut self, full_ledger: Option<&Ledger>) {
        // Deliveries that still wait are not among the events yet. Some are of messages with no `broadcast` line.
        let mut unlogged = Vec::new();
        for (node, message, at) in self.hold_back.deliveries() {
            match self.ledger.messages.find(message) {
                Some(id) => self.ledger.logs.record(node, at, EventKind::Deliver(id)),
                None if self.untracked_messages.contains(&message) => {}
                None => unlogged.push((node, message, at)),
            }
        }

        // The log parser has found messages whose sender or position is unknown.
        if self.ledger.logs.summary.has_unidentified_messages() {
            self.identify_unlogged(unlogged, full_ledger);
        }

        // The order matters: sort the events, find the messages that had time to arrive (`due`), then the receivers
        // that are too far behind, and last what the lost lines can hold.
        self.ledger.logs.close(self.last);
        if let Some(full_ledger) = full_ledger {
            return self.close_logs_of_group(full_ledger);
        }
        self.ledger.logs.due = self.ledger.due_messages(self.last);
        self.ledger.logs.queued = self.ledger.queued_messages(self.last);
        self.find_backlogs();

        let mut promises = self.promises_of_each_node();
        if self.expects_groups() {
            self.ledger.logs.times = self.ledger.logs.send_times(self.ledger.messages.len());
            // No order holds between the messages of different groups.
            promises.retain(|name, _| !find(name).is_some_and(|checker| checker.feed.is_of_order()));
        }
        self.ledger.logs.lost = LostLines::find(&self.ledger, &promises);
    }

    /// Finds the excuses within one group. The group may have too few lines to show when its messages were sent, so it
    /// takes the times from the whole history.
    fn close_logs_of_group(&mut self, full_ledger: &Ledger) {
        let ids =
            Vec::from_iter(self.ledger.messages.iter().map(|(_, message)| full_ledger.messages.lookup(message.number)));
        self.ledger.logs.inherit_times(&full_ledger.logs, &ids);

        self.find_backlogs();
        self.ledger.logs.backlogs.absorb(&full_ledger.logs.backlogs);

        self.ledger.logs.lost = LostLines::find(&self.ledger, &self.promises_of_each_node());

        // A line can only be lost in this group if it can be lost in the whole history.
        if full_ledger.comparison.is_none() && ids.len() < full_ledger.messages.len() {
            self.ledger.logs.lost.narrow_to(&full_ledger.logs.lost, &ids);
        }
    }

    /// The promises that limit what a node's lost lines can hold. Those to a consumer group bind no single member.
    fn promises_of_each_node(&self) -> BTreeMap<String, Condition> {
        if self.ledger.consumers.groups.is_empty() { self.promises.clone() } else { BTreeMap::new() }
    }

    /// Finds the receivers that lack more of the messages from after the heal than can be in flight. A run that
    /// monitors its logs tests this with a demand instead.
    fn find_backlogs(&mut self) {
        if self.ledger.logs.monitor.is_some() {
            return;
        }

        // Without agreement, or in a consumer group, the receivers share the messages, so their deliveries count
        // together.
        let must_all_deliver =
            self.promises.contains_key("agreement") || self.promises.contains_key("uniform-agreement");
        let find = if must_all_deliver && self.ledger.consumers.groups.is_empty() {
            Backlogs::of_each_receiver
        } else {
            Backlogs::of_workers
        };

        let ledger = &self.ledger;
        let backlogs = match (&self.recording, &ledger.guarantees) {
            (Some(recording), Some(Guarantees { messaging, .. })) if !messaging.subscribes.is_empty() => {
                let is_subscribed = recording.subscriptions(messaging);
                find(ledger, &|node, message| is_subscribed(ledger.members.first(node), message))
            }
            _ => find(ledger, &|_, _| true),
        };
        self.ledger.logs.backlogs = backlogs;
    }

    /// Gives an id to each delivered message whose broadcast may be among lost lines, so that its deliveries can still
    /// be compared. The other messages get none, and so violate `no-creation`.
    fn identify_unlogged(&mut self, mut deliveries: Vec<(Node, Message, Moment)>, full_ledger: Option<&Ledger>) {
        deliveries.sort_by_key(|(.., at)| at.index);
        let times = match full_ledger {
            Some(full_ledger) => full_ledger.logs.times.clone(),
            None => self.send_times_with_unlogged(&deliveries),
        };
        let senders = self.senders_with_lost_lines();

        let mut spurious = BTreeSet::new();
        for (node, message, at) in deliveries {
            if self.ledger.messages.find(message).is_none() {
                if spurious.contains(&message) || !self.may_lack_broadcast(node, at, &senders, times.as_ref()) {
                    spurious.insert(message);
                    continue;
                }
                self.ledger.logs.count_delivery_only_message();
            }
            let id = self.ledger.messages.find_or_insert(message, node);
            self.ledger.logs.record(node, at, EventKind::Deliver(id));
        }
        self.ledger.logs.summary.has_invention |= !spurious.is_empty();
    }

    /// Estimates the send times while these messages have no ids yet. Their deliveries may reveal that a log lags.
    fn send_times_with_unlogged(&self, deliveries: &[(Node, Message, Moment)]) -> Option<SendTimes> {
        let logs = &self.ledger.logs;
        let mut seen = BTreeSet::new();
        let first_deliveries = deliveries.iter().filter(|(_, message, _)| seen.insert(*message));
        let first_seen = Vec::from_iter(first_deliveries.map(|(.., at)| *at));
        (!logs.summary.is_from_external_files()).then(|| SendTimes::new(logs, self.ledger.messages.len(), &first_seen))
    }

    /// The incarnations whose last `broadcast` lines may be lost.
    fn senders_with_lost_lines(&self) -> Vec<SenderWithLostLines> {
        let logs = &self.ledger.logs;
        let mut senders = Vec::new();
        for (sender, _) in self.ledger.nodes.iter().filter(|(node, _)| logs.declares_at(BROADCAST, *node)) {
            // A sender that flushes each line logs a message before it sends it, so a kill can't lose that line.
            // Another kind of `log-cut`, such as a rotated file, can.
            let is_flushed = self.ledger.flushing(sender) == Some(Flushing::Declared);
            let mut start = 0;
            for event in logs.events.of_node(sender) {
                match event.kind {
                    EventKind::Start => start = event.at.index,
                    EventKind::BroadcastLogCut if is_flushed && logs.is_kill(sender, event.at.index) => {}
                    EventKind::BroadcastLogCut => {
                        let has_timer = self.ledger.habits(sender).delay_ns.is_some();
                        let is_bounded = has_timer && logs.is_kill(sender, event.at.index);
                        let earliest_ns =
                            if is_bounded { self.ledger.earliest_event_ns(sender, event.at.time) } else { 0 };
                        senders.push(SenderWithLostLines { sender, start, earliest_ns, cut: event.at.index })
                    }
                    _ => {}
                }
            }
            if logs.get(sender).is_some_and(|log| log.is_unflushed) {
                senders.push(SenderWithLostLines { sender, start, earliest_ns: 0, cut: u64::MAX });
            }
        }
        senders
    }

    /// When a sender that may log after it sends got its final SIGTERM, in ns.
    fn sigterm_ns(&self) -> u64 {
        let stopped = self.ledger.logs.monitor.as_ref().and_then(|monitor| monitor.stopped_senders.as_ref());
        match stopped {
            Some(stopped)
                if stopped.nodes.iter().any(|node| self.ledger.flushing(*node) != Some(Flushing::Declared)) =>
            {
                stopped.at.time
            }
            _ => self.last.time,
        }
    }

    /// Whether missing lines can hold the broadcast of a message that `receiver` was the first to deliver, at `seen`.
    fn may_lack_broadcast(
        &self,
        receiver: Node,
        seen: Moment,
        senders: &[SenderWithLostLines],
        times: Option<&SendTimes>,
    ) -> bool {
        let logs = &self.ledger.logs;
        let may_lack_other_lines =
            !logs.gaps.is_empty() || !logs.summary.unknown_names.is_empty() || logs.summary.truncated;
        if !logs.declares(BROADCAST) || may_lack_other_lines {
            return true;
        }
        let Some(times) = times else { return !senders.is_empty() };

        // The final SIGTERM may fall between a send and its line.
        let delay_ns = logs.monitor.as_ref().map_or(0, LogMonitor::longest_delay_ns);
        let is_at_end = !logs.summary.settled && seen.time.saturating_add(MARGIN_NS + delay_ns) > self.sigterm_ns();

        // A sender that logs in order can't have lost this line if it logged a later send before its cut. Without a
        // promise of order, one of its threads may stall before it logs, while the others go on.
        let logs_in_order = self.promises.contains_key("fifo-order") || self.promises.contains_key("causal-order");
        let mut started_senders =
            senders.iter().filter(|candidate| candidate.start < seen.index && candidate.earliest_ns <= seen.time);
        is_at_end
            || started_senders.any(|candidate| {
                !logs_in_order || !times.has_sent_between(candidate.sender, receiver, seen, candidate.cut)
            })
    }
}
