//! Tracks how far a history can be trusted when its events were parsed from programs' log output.
//!
//! The user declares a pattern for each key: `broadcast`, `deliver`, `leader` and so on. A log is weaker evidence than
//! a direct report, so checkers consult this state before they blame a node:
//! - At a *cut* (a `log-cut` op), the log breaks off, usually at a kill, and its unflushed lines may be lost.
//! - At a *gap* (a `log-gap` op), lines are missing although the program went on.
//! - A delivery whose number fits several incarnations of its sender is ambiguous, and is left out.
//! - Lines in different output streams (such as stdout and a file) have no order.
//!
//! A `line` is an index into the history. Each group has its own [`Logs`]. The sentences that explain an unknown result
//! are in `doubts`.

pub(crate) mod absence;
mod doubts;
mod due;
pub(crate) mod estimates;
pub(crate) mod events;
pub(crate) mod gaps;
pub(crate) mod lost_lines;
pub(crate) mod monitor;
pub(crate) mod neighbours;
pub(crate) mod queued;
pub(crate) mod sends;

use std::collections::BTreeMap;

use self::estimates::backlogs::Backlogs;
use self::estimates::send_times::SendTimes;
use self::events::{EventKind, LogEvents};
use self::gaps::Gaps;
use self::lost_lines::LostLines;
use self::monitor::LogMonitor;
use self::neighbours::Neighbours;
use self::queued::Queued;
use self::sends::Sends;
use super::bits::Bits;
use super::faults::Moment;
use super::messages::Id;
use crate::logs::Summary;
use crate::op::{Names, Node};

pub(crate) const BROADCAST: &str = "broadcast";
pub(crate) const DELIVER: &str = "deliver";
pub(crate) const LEADER: &str = "leader";
/// The lines of two nodes that arrive within this time may have been written in either order, in ns.
pub(crate) const POLLING_NS: u64 = 100_000_000;

/// The logs of all nodes.
#[derive(Default)]
pub(crate) struct Logs {
    /// By key: the nodes that have a pattern for it.
    declared: BTreeMap<String, Vec<Node>>,
    /// Whether deliveries come from logs.
    pub has_deliveries: bool,
    nodes: BTreeMap<Node, NodeLog>,
    /// The broadcasts, deliveries and restarts of each node, kept to decide at the end what lost lines can explain.
    pub events: LogEvents,
    /// Whether `events` is complete. Only then are `lost` and `due` known.
    is_closed: bool,
    /// What the run has observed about its logs. `None` for log files, and for the runs of temblor 0.7 or earlier.
    pub monitor: Option<LogMonitor>,
    /// The outcomes of the sends.
    pub sends: Sends,
    /// Which deliveries can be among the lines lost at each cut.
    pub lost: LostLines,
    /// The messages that were sent early enough to have arrived by the end; `None` if all were.
    pub due: Option<Bits>,
    /// Where messages may still have been waiting at the end.
    pub queued: Queued,
    /// The receivers that lack so many messages which are not due that these can't all be in flight.
    pub backlogs: Backlogs,
    /// When the messages were sent, if that was computed once for all groups.
    pub times: Option<SendTimes>,
    /// In a group's `Logs`: whether any message of the whole history is due.
    has_due_elsewhere: bool,
    /// Where each log has gaps.
    pub gaps: Gaps,
    /// Which messages were delivered back to back. Orders are compared by this when gaps make positions meaningless.
    pub neighbours: Neighbours,
    /// What the log parser reported about the logs as a whole.
    pub summary: Summary,
    /// Whether the history contains that summary.
    pub has_summary: bool,
    /// How many messages are known from their deliveries alone. They have the highest ids.
    pub delivery_only_messages: usize,
    /// How many messages were known at the heal.
    pub messages_at_heal: Option<usize>,
    /// The line in which the programs got SIGTERM.
    pub stopped: Option<u64>,
    /// When the history ends, in ns, once `events` is complete.
    end_ns: u64,
}

/// The log of one node.
#[derive(Default)]
pub(crate) struct NodeLog {
    /// The lines after which deliveries may be missing, because the program was killed.
    pub cuts: Vec<u64>,
    /// By the line of a cut: how many threads were busy. It has an entry for each cut at which the run killed the
    /// program.
    pub busy_threads_at_kill: BTreeMap<u64, u64>,
    /// The line of the latest cut, whichever kinds of lines it may have lost.
    pub last_cut: Option<u64>,
    /// The first line after which ambiguous deliveries are left out.
    pub ambiguous: Option<u64>,
    /// Whether the log's last lines may be missing, though the program ran until the end.
    pub is_unflushed: bool,
    /// The lines at which the node's broadcasts begin a new order, independent of its earlier ones.
    pub sequences: Vec<u64>,
}

impl Logs {
    /// Records which nodes have a pattern for each key.
    pub(crate) fn declare(&mut self, nodes_by_key: &BTreeMap<String, Vec<String>>, names: &Names) {
        self.declared.clear();
        for (key, node_names) in nodes_by_key {
            let nodes = node_names.iter().filter_map(|name| names.find(name)).collect();
            self.declared.insert(key.clone(), nodes);
        }
        self.has_deliveries = self.declares(DELIVER);
    }

    /// Gives the patterns of the node `first` to a new member that has taken over its name.
    pub(crate) fn inherit(&mut self, first: Node, successor: Node) {
        for nodes in self.declared.values_mut() {
            if nodes.contains(&first) {
                nodes.push(successor);
            }
        }
    }

    /// Whether any events of this history are parsed from logs.
    pub(crate) fn are_declared(&self) -> bool {
        !self.declared.is_empty()
    }

    /// Whether any node has a pattern for this key.
    pub(crate) fn declares(&self, key: &str) -> bool {
        self.declared.contains_key(key)
    }

    /// Whether this node has a pattern for this key.
    pub(crate) fn declares_at(&self, key: &str, node: Node) -> bool {
        self.declared.get(key).is_some_and(|nodes| nodes.contains(&node))
    }

    pub(crate) fn get(&self, node: Node) -> Option<&NodeLog> {
        self.nodes.get(&node)
    }

    pub(crate) fn get_mut(&mut self, node: Node) -> &mut NodeLog {
        self.nodes.entry(node).or_default()
    }

    /// Keeps an event, if deliveries come from logs.
    #[inline]
    pub(crate) fn record(&mut self, node: Node, at: Moment, kind: EventKind) {
        if self.has_deliveries && !self.is_closed {
            self.events.push(node, at, kind);
        }
    }

    /// Counts a message that is known from its deliveries alone.
    pub(crate) fn count_delivery_only_message(&mut self) {
        self.delivery_only_messages += 1;
    }

    /// Ends the recording of events. If a log has a cut, this prepares them for [`LostLines`].
    pub(crate) fn close(&mut self, last: Moment) {
        self.is_closed = true;
        self.end_ns = last.time;
        if self.nodes.values().all(|log| log.cuts.is_empty()) {
            return;
        }

        self.events.sort();
        if self.has_sequences() {
            // If only new numbering reveals a restart, its exact place is unknown. Put a cut at every possible place.
            self.events.widen_unseen_restarts();
            for (node, log) in &mut self.nodes {
                let cuts = self.events.of_node(*node).iter().filter(|event| event.kind == EventKind::DeliveryLogCut);
                log.cuts = cuts.map(|cut| cut.at.index).collect();
            }
        }
    }

    /// Estimates when each of the first `messages` messages was sent. `None` for log files from outside a run: their
    /// lines have no arrival times.
    pub(crate) fn send_times(&self, messages: usize) -> Option<SendTimes> {
        if self.summary.is_from_external_files() {
            return None;
        }
        Some(self.times.clone().unwrap_or_else(|| SendTimes::new(self, messages, &[])))
    }

    /// Copies the send times and the due and queued messages of the whole history to a group. `ids` maps the group's
    /// message ids to those of the whole history.
    pub(crate) fn inherit_times(&mut self, full_history: &Logs, ids: &[Option<Id>]) {
        self.times = full_history.times.as_ref().map(|times| times.of_messages(ids));
        self.messages_at_heal = full_history.messages_at_heal;
        self.queued = full_history.queued.of_messages(ids);

        let Some(due) = &full_history.due else { return };
        self.has_due_elsewhere = !due.is_empty();
        self.due = Some(in_group(due, ids));
    }

    /// Stops expecting `deliver` lines from a node.
    pub(crate) fn unsubscribe(&mut self, node: Node) {
        if let Some(nodes) = self.declared.get_mut(DELIVER) {
            nodes.retain(|other| *other != node);
        }
    }

    /// Whether a message was sent early enough to have arrived by the end.
    pub(crate) fn is_due(&self, id: Id) -> bool {
        self.due.as_ref().is_none_or(|due| due.contains(id.at()))
    }

    /// Whether the logs show the order of each node's broadcasts and that of its deliveries: each kind stays in one
    /// stream, and no message id was used twice.
    pub(crate) fn are_ordered(&self) -> bool {
        let unordered = &self.summary.unordered;
        !unordered.contains(BROADCAST) && !unordered.contains(DELIVER) && self.summary.reused.is_none()
    }

    /// Whether the log of a node also shows how its broadcasts and its deliveries interleave.
    pub(crate) fn has_one_stream(&self, node: Node) -> bool {
        self.are_ordered() && !self.summary.separate_streams && self.declares_at(BROADCAST, node)
    }

    /// How many cuts that may have lost deliveries the node's log has before this line.
    #[inline]
    pub(crate) fn cuts_before(&self, node: Node, line: u64) -> usize {
        if !self.has_deliveries {
            return 0;
        }
        self.get(node).map_or(0, |log| log.cuts.partition_point(|cut| *cut < line))
    }

    /// Whether a cut may have lost deliveries of the node before this line.
    #[inline]
    pub(crate) fn may_lack_deliveries_before(&self, node: Node, line: u64) -> bool {
        self.cuts_before(node, line) > 0
    }

    /// Whether the cut at this line is a kill by the run, rather than a rotated file, for example.
    pub(crate) fn is_kill(&self, node: Node, line: u64) -> bool {
        self.get(node).is_some_and(|log| log.busy_threads_at_kill.contains_key(&line))
    }

    /// Whether a node may have lost lines of any kind.
    pub(crate) fn may_have_lost_lines(&self, node: Node) -> bool {
        self.get(node).is_some_and(|log| log.last_cut.is_some())
    }

    /// Whether a node logged a delivery after it may have lost lines.
    pub(crate) fn delivers_after_lost_lines(&self, node: Node) -> bool {
        let Some((position, _)) = self.events.deliveries(node).next_back() else { return false };
        let last_delivery = &self.events.of_node(node)[position];
        self.may_lack_deliveries_before(node, last_delivery.at.index)
    }

    /// Whether deliveries of this node were left out before this line.
    #[inline]
    pub(crate) fn is_ambiguous_before(&self, node: Node, line: u64) -> bool {
        self.get(node).and_then(|log| log.ambiguous).is_some_and(|first| first < line)
    }

    /// Records a delivery, in its node's own order. Returns whether a gap precedes it.
    pub(crate) fn record_delivery(&mut self, node: Node, line: u64, id: Id, sender: Node, is_repeat: bool) -> bool {
        let segment = self.gaps.segment(node, line);
        let follows_gap = segment > 0;

        // Follow happens-before, to learn which messages were sent after a gap and so can't be hidden in it.
        if self.declares(BROADCAST) {
            self.gaps.delivered(node, id, sender, line);
        }

        // A cut or a repeat suggests a restart. The node may then deliver messages from the gap again, which look late.
        if follows_gap && (self.may_lack_deliveries_before(node, line) || is_repeat && self.declares("start")) {
            self.gaps.may_replay = true;
        }

        // Consecutive lines without a gap are consecutive deliveries only if none was lost or left out.
        if !is_repeat && !self.may_lack_deliveries_before(node, line) && !self.is_ambiguous_before(node, line) {
            self.neighbours.delivered(node, id, segment);
        }
        follows_gap
    }

    /// Whether any node's broadcasts begin a new order somewhere.
    pub(crate) fn has_sequences(&self) -> bool {
        self.nodes.values().any(|log| !log.sequences.is_empty())
    }
}

/// The part of a set of messages that is in one group. `ids` maps the group's message ids to those of the whole history.
fn in_group(messages: &Bits, ids: &[Option<Id>]) -> Bits {
    let mut part = Bits::default();
    for (at, id) in ids.iter().enumerate() {
        if id.is_some_and(|id| messages.contains(id.at())) {
            part.insert(at);
        }
    }
    part
}
