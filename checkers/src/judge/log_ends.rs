//! The ends of the programs' logs: decides what their lost lines can explain, before the deliveries after a kill are judged.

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
use crate::ledger::logs::{BROADCAST, DELIVER, LEADER};
use crate::logs::Flushing;
use crate::op::{Message, Node};
use crate::property::ReportContent;
use crate::table::find;

/// A place at which the log of a sender may have lost broadcasts.
struct LostEnd {
    sender: Node,
    /// The lines in which that life began and ended.
    start: u64,
    cut: u64,
}

impl Judge {
    /// Takes the value of a `log-cut` in the middle of a run.
    pub(super) fn cut_log(&mut self, node: Node, value: &Value) {
        let intact = Vec::<String>::deserialize(&value["intact"]).unwrap_or_default();
        let log = self.ledger.logs.get_mut(node);
        log.last_cut = Some(self.last.index);
        log.busy_threads.extend(value["busy"].as_u64().map(|threads| (self.last.index, threads)));

        // Only a run that watches its logs says which daemon's log is cut.
        let logs = &self.ledger.logs;
        if logs.watch.is_some() && logs.declares_at(LEADER, node) && !intact.iter().any(|key| key == LEADER) {
            self.report(node, ReportContent::LeaderCut);
        }

        if !intact.iter().any(|key| key == BROADCAST) {
            self.ledger.logs.record(node, self.last, EventKind::SenderCut);
            for distance in Vec::<u32>::deserialize(&value["resent"]).unwrap_or_default() {
                self.ledger.mark_resent(node, distance);
            }
            self.ledger.lose_unsent(node);
        }

        if !intact.iter().any(|key| key == DELIVER) {
            self.ledger.logs.get_mut(node).cuts.push(self.last.index);
            self.ledger.logs.record(node, self.last, EventKind::Cut);
            self.ledger.applied.restart(node, self.last);
            self.ledger.forget(node, self.last);
            if self.ledger.logs.declares_at(DELIVER, node) {
                self.held.push(node, WaitingLine::Cut);
            }
        }
    }

    /// Completes the events of the logs with the deliveries that still wait, and finds the excuses.
    pub(super) fn close_logs(&mut self, whole: Option<&Ledger>) {
        let mut unlogged = Vec::new();
        for (node, message, at) in self.held.deliveries() {
            match self.ledger.messages.find(message) {
                Some(id) => self.ledger.logs.record(node, at, EventKind::Deliver(id)),
                None if self.unfollowed.contains(&message) => {}
                None => unlogged.push((node, message, at)),
            }
        }
        if self.ledger.logs.summary.anonymous {
            self.name_unlogged(unlogged, whole);
        }

        self.ledger.logs.close();
        if let Some(whole) = whole {
            return self.close_logs_of_group(whole);
        }
        self.ledger.logs.due = self.ledger.due_messages(self.last);
        self.find_backlogs();

        let mut promises = self.promises_of_each_node();
        if self.expects_groups() {
            self.ledger.logs.times = self.ledger.logs.send_times(self.ledger.messages.len());
            // No order holds between the messages of different groups.
            promises.retain(|name, _| !find(name).is_some_and(|checker| checker.feed.is_of_order()));
        }
        self.ledger.logs.lost = LostLines::find(&self.ledger, &promises);
    }

    /// Finds the excuses within one group. Its own lines may be too few to show when its messages were sent, so all lines decide that.
    fn close_logs_of_group(&mut self, whole: &Ledger) {
        let ids = Vec::from_iter(self.ledger.messages.iter().map(|(_, message)| whole.messages.lookup(message.number)));
        self.ledger.logs.inherit_times(&whole.logs, &ids);

        self.find_backlogs();
        self.ledger.logs.backlogs.absorb(&whole.logs.backlogs);

        self.ledger.logs.lost = LostLines::find(&self.ledger, &self.promises_of_each_node());
        if whole.comparison.is_none() && ids.len() < whole.messages.len() {
            self.ledger.logs.lost.narrow_to(&whole.logs.lost, &ids);
        }
    }

    /// The promises that narrow down what a node's lost lines can hold. Those to a consumer group bind no single member.
    fn promises_of_each_node(&self) -> BTreeMap<String, Condition> {
        if self.ledger.consumers.groups.is_empty() { self.promises.clone() } else { BTreeMap::new() }
    }

    fn find_backlogs(&mut self) {
        if self.ledger.logs.watch.is_some() {
            return;
        }
        let must_agree = self.promises.contains_key("agreement") || self.promises.contains_key("uniform-agreement");
        let find = if must_agree && self.ledger.consumers.groups.is_empty() {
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

    /// Names the delivered messages whose broadcasts may be among lost lines, so that their deliveries can still be compared.
    /// The others remain inventions.
    fn name_unlogged(&mut self, mut deliveries: Vec<(Node, Message, Moment)>, whole: Option<&Ledger>) {
        deliveries.sort_by_key(|(.., at)| at.index);
        let times = match whole {
            Some(whole) => whole.logs.times.clone(),
            None => self.times_before_naming(&deliveries),
        };
        let ends = self.lost_ends();

        let mut invented = BTreeSet::new();
        for (node, message, at) in deliveries {
            if self.ledger.messages.find(message).is_none() {
                if invented.contains(&message) || !self.may_lack_broadcast(node, at, &ends, times.as_ref()) {
                    invented.insert(message);
                    continue;
                }
                self.ledger.logs.anonymous += 1;
            }
            let id = self.ledger.messages.find_or_insert(message, node);
            self.ledger.logs.record(node, at, EventKind::Deliver(id));
        }
        self.ledger.logs.summary.has_invention |= !invented.is_empty();
    }

    /// The send times, with the lag that these deliveries of unlogged messages reveal.
    fn times_before_naming(&self, deliveries: &[(Node, Message, Moment)]) -> Option<SendTimes> {
        let logs = &self.ledger.logs;
        let mut seen = BTreeSet::new();
        let firsts = deliveries.iter().filter(|(_, message, _)| seen.insert(*message));
        let unnamed = Vec::from_iter(firsts.map(|(.., at)| *at));
        (!logs.summary.of_files).then(|| SendTimes::new(logs, self.ledger.messages.len(), &unnamed))
    }

    fn lost_ends(&self) -> Vec<LostEnd> {
        let logs = &self.ledger.logs;
        let mut ends = Vec::new();
        for (sender, _) in self.ledger.nodes.iter().filter(|(node, _)| logs.declares_at(BROADCAST, *node)) {
            // A flushed sender logs a message before it sends it, so only a cut that is no kill can lose that line.
            let is_flushed = self.ledger.flushing(sender) == Some(Flushing::Declared);
            let is_kill = |line: u64| logs.get(sender).is_some_and(|log| log.busy_threads.contains_key(&line));
            let mut start = 0;
            for event in logs.events.of_node(sender) {
                match event.kind {
                    EventKind::Start => start = event.at.index,
                    EventKind::SenderCut if is_flushed && is_kill(event.at.index) => {}
                    EventKind::SenderCut => ends.push(LostEnd { sender, start, cut: event.at.index }),
                    _ => {}
                }
            }
            if logs.get(sender).is_some_and(|log| log.is_unflushed) {
                ends.push(LostEnd { sender, start, cut: u64::MAX });
            }
        }
        ends
    }

    /// Whether missing lines can hold the broadcast of a message whose first delivery, by `receiver`, arrived at this moment.
    fn may_lack_broadcast(&self, receiver: Node, seen: Moment, ends: &[LostEnd], times: Option<&SendTimes>) -> bool {
        let logs = &self.ledger.logs;
        let has_other_holes = !logs.gaps.is_empty() || !logs.summary.unknown_names.is_empty() || logs.summary.truncated;
        if !logs.declares(BROADCAST) || has_other_holes {
            return true;
        }
        let Some(times) = times else { return !ends.is_empty() };

        // The final SIGTERM may fall between a send and its line.
        let is_at_end = !logs.summary.settled && seen.time.saturating_add(MARGIN_NS) > self.last.time;

        // Without such a promise, one thread of a sender may stall before it logs, while the others go on.
        let logs_in_order = self.promises.contains_key("fifo-order") || self.promises.contains_key("causal-order");
        let mut begun = ends.iter().filter(|end| end.start < seen.index);
        is_at_end || begun.any(|end| !logs_in_order || !times.has_sent_between(end.sender, receiver, seen, end.cut))
    }
}
