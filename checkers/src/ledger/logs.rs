//! What the logs of programs leave open. A killed program's log is only a prefix of what it did.

pub mod absence;
pub mod events;
pub mod gaps;
pub mod lost_lines;
pub mod neighbours;
pub mod send_times;

use std::collections::BTreeMap;

use self::events::{EventKind, LogEvents};
use self::gaps::Gaps;
use self::lost_lines::LostLines;
use self::neighbours::Neighbours;
use self::send_times::SendTimes;
use super::bits::Bits;
use super::faults::Moment;
use super::messages::Id;
use crate::logs::Summary;
use crate::op::{Names, Node};
use crate::text::quoted;

pub const BROADCAST: &str = "broadcast";
pub const DELIVER: &str = "deliver";

/// The logs of all nodes.
#[derive(Default)]
pub struct Logs {
    /// By key: the nodes whose logs have such a text.
    declared: BTreeMap<String, Vec<Node>>,
    /// Whether deliveries come from logs.
    pub has_deliveries: bool,
    nodes: BTreeMap<Node, NodeLog>,
    pub events: LogEvents,
    /// Whether `events` is complete. Only then are `lost` and `due` known.
    is_closed: bool,
    pub lost: LostLines,
    /// The messages that have had their time to arrive; `None` if all have.
    pub due: Option<Bits>,
    /// The receivers that lack too many of the other messages for those to be on their way.
    pub behind: Bits,
    /// When the messages were sent, if the judges of groups share that.
    pub times: Option<SendTimes>,
    /// In the judge of a group: whether any message of the whole history is due.
    has_due_elsewhere: bool,
    pub gaps: Gaps,
    pub neighbours: Neighbours,
    pub summary: Summary,
    pub has_summary: bool,
    /// How many messages are known from their deliveries alone.
    pub anonymous: usize,
    /// How many messages had been named at the heal.
    pub named_at_heal: Option<usize>,
    /// The line in which the programs got SIGTERM.
    pub stopped: Option<u64>,
}

/// The log of one node.
#[derive(Default)]
pub struct NodeLog {
    /// The lines after which deliveries may be missing, because the program was killed.
    pub cuts: Vec<u64>,
    /// The line of the latest `log-cut`.
    pub last_cut: Option<u64>,
    /// The first line after which ambiguous deliveries are left out.
    pub ambiguous: Option<u64>,
    /// Whether its last lines may be missing, though it ran until the end.
    pub is_unflushed: bool,
    /// The lines at which its broadcasts begin a new order.
    pub sequences: Vec<u64>,
}

impl Logs {
    pub fn declare(&mut self, texts: &BTreeMap<String, Vec<String>>, names: &Names) {
        let nodes = |nodes: &Vec<String>| nodes.iter().filter_map(|name| names.find(name)).collect();
        self.declared = texts.iter().map(|(key, names)| (key.clone(), nodes(names))).collect();
        self.has_deliveries = self.declares(DELIVER);
    }

    /// A new process has taken over the name, and with it the texts, of a node.
    pub fn inherit(&mut self, first: Node, successor: Node) {
        self.declared.values_mut().filter(|nodes| nodes.contains(&first)).for_each(|nodes| nodes.push(successor));
    }

    pub fn are_declared(&self) -> bool {
        !self.declared.is_empty()
    }

    pub fn declares(&self, key: &str) -> bool {
        self.declared.contains_key(key)
    }

    pub fn declares_at(&self, key: &str, node: Node) -> bool {
        self.declared.get(key).is_some_and(|nodes| nodes.contains(&node))
    }

    pub fn get(&self, node: Node) -> Option<&NodeLog> {
        self.nodes.get(&node)
    }

    pub fn get_mut(&mut self, node: Node) -> &mut NodeLog {
        self.nodes.entry(node).or_default()
    }

    /// Keeps an event, if deliveries come from logs.
    #[inline]
    pub fn record(&mut self, node: Node, at: Moment, kind: EventKind) {
        if self.has_deliveries && !self.is_closed {
            self.events.push(node, at, kind);
        }
    }

    /// All events are recorded. If a log has a cut, this prepares them for [`LostLines`].
    pub fn close(&mut self) {
        self.is_closed = true;
        if self.nodes.values().all(|log| log.cuts.is_empty()) {
            return;
        }

        self.events.sort();
        if self.has_sequences() {
            self.events.widen_unseen_restarts();
            for (node, log) in &mut self.nodes {
                let cuts = self.events.of_node(*node).iter().filter(|event| event.kind == EventKind::Cut);
                log.cuts = cuts.map(|cut| cut.at.index).collect();
            }
        }
    }

    /// When each of so many messages was sent. Log files have no times.
    pub fn send_times(&self, messages: usize) -> Option<SendTimes> {
        (!self.summary.of_files).then(|| self.times.clone().unwrap_or_else(|| SendTimes::new(self, messages)))
    }

    /// Takes what the whole history shows about the times of a group's messages. `ids` has the id of each one there.
    pub fn inherit_times(&mut self, whole: &Logs, ids: &[Option<Id>]) {
        self.times = whole.times.as_ref().map(|times| times.of_messages(ids));
        self.named_at_heal = whole.named_at_heal;

        let Some(due) = &whole.due else { return };
        self.has_due_elsewhere = !due.is_empty();
        let own = self.due.insert(Bits::default());
        for (at, id) in ids.iter().enumerate() {
            if id.is_some_and(|id| due.contains(id.at())) {
                own.insert(at);
            }
        }
    }

    /// Stops expecting `deliver` lines from a node.
    pub fn unsubscribe(&mut self, node: Node) {
        if let Some(nodes) = self.declared.get_mut(DELIVER) {
            nodes.retain(|other| *other != node);
        }
    }

    pub fn is_due(&self, id: Id) -> bool {
        self.due.as_ref().is_none_or(|due| due.contains(id.at()))
    }

    /// Whether the lines show the order of each node's broadcasts, and that of its deliveries.
    pub fn show_orders(&self) -> bool {
        let unordered = &self.summary.unordered;
        !unordered.contains(BROADCAST) && !unordered.contains(DELIVER) && self.summary.reused.is_none()
    }

    /// Whether the log of a node also shows how its broadcasts and its deliveries interleave.
    pub fn has_one_stream(&self, node: Node) -> bool {
        self.show_orders() && !self.summary.separate_streams && self.declares_at(BROADCAST, node)
    }

    /// How often lines of this node may have been lost before this one.
    #[inline]
    pub fn cuts_before(&self, node: Node, line: u64) -> usize {
        if !self.has_deliveries {
            return 0;
        }
        self.get(node).map_or(0, |log| log.cuts.partition_point(|cut| *cut < line))
    }

    /// Whether lines of this node may be missing before this one.
    #[inline]
    pub fn is_cut_before(&self, node: Node, line: u64) -> bool {
        self.cuts_before(node, line) > 0
    }

    /// Whether a node may have lost lines of any kind.
    pub fn has_cut(&self, node: Node) -> bool {
        self.get(node).is_some_and(|log| log.last_cut.is_some())
    }

    /// Whether a node logged a delivery after it may have lost lines.
    pub fn delivers_after_cut(&self, node: Node) -> bool {
        let last = self.events.deliveries(node).next_back();
        last.is_some_and(|(position, _)| self.is_cut_before(node, self.events.of_node(node)[position].at.index))
    }

    /// Whether deliveries of this node were left out before this line.
    #[inline]
    pub fn is_ambiguous_before(&self, node: Node, line: u64) -> bool {
        self.get(node).and_then(|log| log.ambiguous).is_some_and(|first| first < line)
    }

    /// Takes a delivery, in its node's own order. Returns whether a gap precedes it.
    pub fn delivered(&mut self, (node, line): (Node, u64), id: Id, sender: Node, again: bool) -> bool {
        let stretch = self.gaps.stretch(node, line);
        if self.declares(BROADCAST) {
            self.gaps.delivered(node, id, sender, line);
        }
        self.gaps.may_replay |= stretch > 0 && (self.is_cut_before(node, line) || again && self.declares("start"));
        if !again && !self.is_cut_before(node, line) && !self.is_ambiguous_before(node, line) {
            self.neighbours.delivered(node, id, stretch);
        }
        stretch > 0
    }

    pub fn has_sequences(&self) -> bool {
        self.nodes.values().any(|log| !log.sequences.is_empty())
    }

    /// Why the lines with this key have no order.
    pub fn unordered(&self, key: &str) -> Option<String> {
        let keys = match key {
            "leader" => "leader`, `follows` and `steps-down",
            DELIVER if self.declares("session") => "deliver` and `session",
            _ => key,
        };
        if !self.summary.unordered.contains(key) {
            return None;
        }

        let why = format!("`{keys}` lines are in several streams, and only lines of one stream are ordered");
        Some(match self.summary.stray_lines.get(key) {
            Some((node, line)) => format!("{node}'s {why} (narrow the pattern if it should not match {line})"),
            None => format!("a node's {why}"),
        })
    }

    /// Why some lines that feed this report were not understood.
    pub fn unknown_name(&self, report: &str) -> Option<String> {
        let key = match report {
            "leader" => "follows",
            "term" => "vote",
            key => key,
        };
        let name = quoted(self.summary.unknown_names.get(key)?);
        let missing = if self.summary.of_files { "; for a node without a log, pass NAME=empty.log" } else { "" };
        Some(format!(
            "a `{key}` line names {name}, which is not a known node (an `identity` pattern can name each node{missing})"
        ))
    }

    /// If a program counts its nodes from 0, every other number means the wrong node.
    pub fn misnumbered(&self) -> Option<String> {
        self.unknown_name(self.summary.unknown_names.iter().find(|(_, name)| *name == "0")?.0)
    }

    pub fn reused(&self) -> Option<String> {
        let id = quoted(self.summary.reused.as_ref()?);
        Some(format!("the id {id} was broadcast twice (name such messages by <sender> and <number>)"))
    }

    /// Why one number may name two messages.
    pub fn unclear_numbers(&self) -> Option<String> {
        if let Some(number) = self.summary.repeated_number {
            let advice = "add <sender> to the `deliver` pattern, or use <id>";
            return Some(format!("a node delivered number {number} twice, so there may be several senders ({advice})"));
        }
        let node = self.summary.unseen_restart.as_ref()?;
        Some(format!("the numbers of {node} go back, and it may have restarted in the missing lines of its log"))
    }

    /// Why the history lacks events that the logs have.
    pub fn unread(&self) -> Option<String> {
        // Claims to lead are recorded as they come.
        let is_unread = !self.has_summary && self.declared.keys().any(|key| key != "leader");
        let truncated = self.summary.truncated.then_some("the logs have more events than temblor reads");
        truncated.or(is_unread.then_some("the run ended before its logs were read")).map(str::to_owned)
    }

    /// Why a line that feeds this report was not used.
    pub fn skipped(&self, report: &str) -> Option<String> {
        let keys: &[&str] = match report {
            DELIVER => &[DELIVER, BROADCAST, "installed", "state", "start", "session"],
            "leader" => &["leader", "follows", "steps-down", "term", "start"],
            _ => &["vote", "term"],
        };
        keys.iter().find_map(|key| self.summary.skipped.get(*key)).cloned()
    }

    /// The deliveries that no order compares, in words.
    pub fn left_out(&self) -> Option<String> {
        let count = self.summary.ambiguous;
        (count > 0).then(|| format!("deliveries not compared, since their numbers fit several incarnations: {count}"))
    }
}
