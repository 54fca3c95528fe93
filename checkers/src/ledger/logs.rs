//! What the logs of programs leave open. A killed program's log is only a prefix of what it did.

pub mod gaps;
pub mod neighbours;

use std::collections::BTreeMap;

use self::gaps::Gaps;
use self::neighbours::Neighbours;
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
    pub gaps: Gaps,
    pub neighbours: Neighbours,
    pub summary: Summary,
    pub has_summary: bool,
    /// How many messages are known from their deliveries alone.
    pub anonymous: usize,
    /// How many messages had been named at the heal. Later ones may still be on their way in the end.
    pub named_at_heal: Option<usize>,
    /// The line in which the programs got SIGTERM.
    pub stopped: Option<u64>,
}

/// The log of one node.
#[derive(Default)]
pub struct NodeLog {
    /// The first and the latest line at which events may be missing, because the program was killed.
    pub cut: Option<u64>,
    pub last_cut: Option<u64>,
    /// The first line after which ambiguous deliveries are left out.
    pub ambiguous: Option<u64>,
    /// Whether its last lines may be missing, though it ran until the end.
    pub is_unflushed: bool,
    /// The lines at which its broadcasts begin a new order.
    pub sequences: Vec<u64>,
}

/// Deliveries that logs lack, and that prove no violation.
#[derive(Default)]
pub struct Unproven {
    /// A kill may have cut off their lines, or their messages may still have been on their way.
    pub explained: u64,
    /// The user could have these decided.
    pub undecided: u64,
    /// They may be in a gap of a log.
    pub in_gaps: u64,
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

    /// Whether lines of this node may be missing before this one.
    #[inline]
    pub fn is_cut_before(&self, node: Node, line: u64) -> bool {
        self.has_deliveries && self.get(node).and_then(|log| log.cut).is_some_and(|cut| cut < line)
    }

    /// The same, or deliveries were left out.
    #[inline]
    pub fn is_partial_before(&self, node: Node, line: u64) -> bool {
        self.has_deliveries
            && self.get(node).is_some_and(|log| log.cut.iter().chain(&log.ambiguous).any(|at| *at < line))
    }

    /// Takes a delivery, in its node's own order. Returns whether a gap precedes it.
    pub fn delivered(&mut self, (node, line): (Node, u64), id: Id, sender: Node, again: bool) -> bool {
        let stretch = self.gaps.stretch(node, line);
        if self.declares(BROADCAST) {
            self.gaps.delivered(node, id, sender, line);
        }
        self.gaps.may_replay |= stretch > 0 && (self.is_cut_before(node, line) || again && self.declares("start"));
        if !again && !self.is_partial_before(node, line) {
            self.neighbours.delivered(node, id, stretch);
        }
        stretch > 0
    }

    pub fn has_sequences(&self) -> bool {
        self.nodes.values().any(|log| !log.sequences.is_empty())
    }

    /// Takes the messages from 64 * `word` on that a node lacks, one bit each. Returns those that it provably lacks.
    #[inline]
    pub fn proven(&self, node: Node, word: usize, lacking: u64, unproven: &mut Unproven) -> u64 {
        if !self.has_deliveries || lacking == 0 {
            return lacking;
        }
        if !self.declares_at(DELIVER, node) {
            return 0;
        }
        let in_time = self.named_at_heal.filter(|_| !self.summary.settled).unwrap_or(usize::MAX);
        let owed = match in_time.saturating_sub(64 * word) {
            _ if self.is_partial_before(node, u64::MAX) => 0,
            // Logs that are only written in the end don't show which messages had their time.
            _ if in_time == 0 => lacking,
            count @ ..64 => lacking & ((1 << count) - 1),
            _ => lacking,
        };
        unproven.explained += u64::from((lacking ^ owed).count_ones());
        let covered = self.gaps.covered(node, word);
        unproven.in_gaps += u64::from((owed & !covered).count_ones());
        let owed = owed & covered;
        if in_time == 0 || self.get(node).is_some_and(|log| log.is_unflushed) {
            unproven.undecided += u64::from(owed.count_ones());
            return 0;
        }
        owed
    }

    /// Why the lines with this key have no order.
    pub fn unordered(&self, key: &str) -> Option<String> {
        let keys = if key == "leader" { "leader`, `follows` and `steps-down" } else { key };
        let why =
            || format!("a node's `{keys}` lines are in several streams, and only lines of one stream are ordered");
        self.summary.unordered.contains(key).then(why)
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
    pub fn unseen_restart(&self) -> Option<String> {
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
            DELIVER => &[DELIVER, BROADCAST, "installed", "state", "start"],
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
