//! Tracks the gaps in logs: a missing beginning, middle or end, while the program went on.
//!
//! The gaps divide a log into segments. What a segment shows is as certain as in a complete log. To prove that a node
//! never did something, its last segment has to cover the time in which it could have.

use std::collections::BTreeMap;

use crate::ledger::bits::Bits;
use crate::ledger::messages::Id;
use crate::op::Node;

#[derive(Default)]
pub(crate) struct Gaps {
    nodes: BTreeMap<Node, NodeGaps>,
    /// By node: the latest line that says whether it leads.
    last_role_lines: BTreeMap<Node, u64>,
    /// Whether a node seems to have restarted after a gap. If it delivers messages from the gap again, they look late.
    pub may_replay: bool,
}

/// The gaps in one node's log.
#[derive(Default)]
struct NodeGaps {
    /// The line of each gap, in order.
    lines: Vec<u64>,
    /// Whether lines may be missing anywhere, so that each line is a segment of its own.
    is_anywhere: bool,
    /// The nodes that have delivered a message from after the last gap. Whatever they send next is later than the gap
    /// too.
    nodes_after_gap: Bits,
    /// The messages that were provably broadcast after the last gap, so that their deliveries can't be hidden in it.
    sent_after_gap: Bits,
}

impl Gaps {
    /// Records a gap before this line. Nothing is known to be later than it yet.
    pub(crate) fn add(&mut self, node: Node, line: u64, is_anywhere: bool) {
        let gaps = self.nodes.entry(node).or_default();
        gaps.lines.push(line);
        gaps.is_anywhere |= is_anywhere;
        (gaps.nodes_after_gap, gaps.sent_after_gap) = Default::default();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// A number for the segment that a line is in; 0 if the log is complete up to there.
    #[inline]
    pub(crate) fn segment(&self, node: Node, line: u64) -> u64 {
        match self.nodes.get(&node) {
            None => 0,
            Some(gaps) if gaps.is_anywhere => line,
            Some(gaps) => gaps.lines[..gaps.lines.partition_point(|gap| *gap < line)].last().copied().unwrap_or(0),
        }
    }

    /// Whether lines of a node may be missing after this one.
    pub(crate) fn is_after(&self, node: Node, line: u64) -> bool {
        self.nodes.get(&node).is_some_and(|gaps| gaps.is_after(line))
    }

    pub(crate) fn is_anywhere(&self, node: Node) -> bool {
        self.nodes.get(&node).is_some_and(|gaps| gaps.is_anywhere)
    }

    /// Records a line that says whether a node leads.
    pub(crate) fn note_role(&mut self, node: Node, line: u64) {
        self.last_role_lines.insert(node, line);
    }

    /// Whether a gap may hide that a node began or ceased to lead for the last time.
    pub(crate) fn hides_role(&self, node: Node) -> bool {
        self.is_after(node, self.last_role_lines.get(&node).copied().unwrap_or(0))
    }

    /// Records a delivery, to follow happens-before from each node's last gap. The chain starts where that node
    /// delivers its own message after the gap. Its `broadcast` line would not do, because a program may log those at
    /// the end.
    pub(crate) fn delivered(&mut self, node: Node, id: Id, sender: Node, line: u64) {
        for (owner, gaps) in &mut self.nodes {
            if gaps.sent_after_gap.contains(id.at()) || node == *owner && sender == node && !gaps.is_after(line) {
                gaps.nodes_after_gap.insert(node.at());
            }
        }
    }

    /// Records a broadcast. If its node is known to be past a gap, so is the message.
    pub(crate) fn broadcast(&mut self, node: Node, id: Id) {
        for gaps in self.nodes.values_mut().filter(|gaps| gaps.nodes_after_gap.contains(node.at())) {
            gaps.sent_after_gap.insert(id.at());
        }
    }

    /// Whether the log of this node would show a delivery of this message.
    pub(crate) fn covers(&self, node: Node, id: Id) -> bool {
        self.nodes.get(&node).is_none_or(|gaps| gaps.sent_after_gap.contains(id.at()))
    }
}

impl NodeGaps {
    fn is_after(&self, line: u64) -> bool {
        self.is_anywhere || self.lines.last().is_some_and(|gap| *gap > line)
    }
}

/// Why a property is unknown if these things may be in the gaps of logs.
pub(crate) fn may_hide(count: u64, things: &str) -> Option<String> {
    (count > 0).then(|| format!("{things} may be in the missing lines of a log ({count})"))
}
