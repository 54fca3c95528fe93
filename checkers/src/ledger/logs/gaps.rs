//! Tracks the gaps in logs: a missing beginning, middle or end, while the program went on.
//!
//! The gaps divide a log into segments. What a segment shows is as certain as in a complete log. To prove that a node
//! never did something, its last segment has to cover the time in which it could have.

use std::collections::BTreeMap;

use crate::ledger::bits::Bits;
use crate::ledger::messages::Id;
use crate::op::Node;

#[derive(Default)]
pub struct Gaps {
    nodes: BTreeMap<Node, NodeGaps>,
    /// By node: the latest line that says whether it leads.
    roles: BTreeMap<Node, u64>,
    /// Whether a node seems to have restarted after a gap. If it delivers messages from the gap again, they look late.
    pub may_replay: bool,
}

#[derive(Default)]
struct NodeGaps {
    lines: Vec<u64>,
    /// Whether lines may be missing anywhere, so that each line is a segment of its own.
    is_anywhere: bool,
    /// The nodes whose next events happen after the last gap.
    later: Bits,
    /// The messages that were broadcast after the last gap.
    covered: Bits,
}

impl Gaps {
    pub fn add(&mut self, node: Node, line: u64, is_anywhere: bool) {
        let gaps = self.nodes.entry(node).or_default();
        gaps.lines.push(line);
        gaps.is_anywhere |= is_anywhere;
        (gaps.later, gaps.covered) = Default::default();
    }

    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// A number for the segment that a line is in; 0 if the log is complete up to there.
    #[inline]
    pub fn segment(&self, node: Node, line: u64) -> u64 {
        match self.nodes.get(&node) {
            None => 0,
            Some(gaps) if gaps.is_anywhere => line,
            Some(gaps) => gaps.lines[..gaps.lines.partition_point(|gap| *gap < line)].last().copied().unwrap_or(0),
        }
    }

    /// Whether lines of a node may be missing after this one.
    pub fn is_after(&self, node: Node, line: u64) -> bool {
        self.nodes.get(&node).is_some_and(|gaps| gaps.is_after(line))
    }

    pub fn is_anywhere(&self, node: Node) -> bool {
        self.nodes.get(&node).is_some_and(|gaps| gaps.is_anywhere)
    }

    pub fn note_role(&mut self, node: Node, line: u64) {
        self.roles.insert(node, line);
    }

    /// Whether a gap may hide that a node began or ceased to lead for the last time.
    pub fn hides_role(&self, node: Node) -> bool {
        self.is_after(node, self.roles.get(&node).copied().unwrap_or(0))
    }

    /// Follows happens-before from each node's last gap. It starts at a delivery of the node's own message, not at the
    /// broadcast, because a program may log all its broadcasts in the end.
    pub fn delivered(&mut self, node: Node, id: Id, sender: Node, line: u64) {
        for (owner, gaps) in &mut self.nodes {
            if gaps.covered.contains(id.at()) || node == *owner && sender == node && !gaps.is_after(line) {
                gaps.later.insert(node.at());
            }
        }
    }

    pub fn broadcast(&mut self, node: Node, id: Id) {
        for gaps in self.nodes.values_mut().filter(|gaps| gaps.later.contains(node.at())) {
            gaps.covered.insert(id.at());
        }
    }

    /// Whether the log of this node would show a delivery of this message.
    pub fn covers(&self, node: Node, id: Id) -> bool {
        self.nodes.get(&node).is_none_or(|gaps| gaps.covered.contains(id.at()))
    }
}

impl NodeGaps {
    fn is_after(&self, line: u64) -> bool {
        self.is_anywhere || self.lines.last().is_some_and(|gap| *gap > line)
    }
}

/// Why a property is unknown if these things may be in the gaps of logs.
pub fn unproven(count: u64, things: &str) -> Option<String> {
    (count > 0).then(|| format!("{things} may be in the missing lines of a log ({count})"))
}
