//! Determines which entries a node of a replicated log has: those that it applied, and those in its snapshots.
//!
//! An incarnation that begins beyond what its node had applied counts as a snapshot: the node has compacted its log, or
//! lines were lost.

use std::collections::BTreeSet;

use super::batches::{Batch, NodeApplyReport};
use super::comparison::{Comparison, can_be_same};
use super::snapshots::snapshot_indexes;
use super::{ApplyKind, ApplyReport, Content};
use crate::ledger::Ledger;
use crate::op::{Message, Node};

/// Turns the reports of one node into deliveries, for the checkers of broadcasts.
pub(crate) struct Deliveries<'a> {
    node: Node,
    comparison: &'a Comparison,
    /// The messages that somebody sent; `None` if the logs may lack broadcasts.
    sent: Option<&'a BTreeSet<Message>>,
    /// How many batches of `comparison`, which are sorted by index, the node's snapshots have covered so far.
    covered_batches: usize,
    /// Whether the node has reported neither an entry nor a snapshot since its last start.
    is_new_incarnation: bool,
    /// Whether the node is in a consumer group. Then it only has the messages that it reports, and repeats count.
    pub is_member: bool,
    /// The messages that have been returned already.
    delivered: BTreeSet<Message>,
}

impl<'a> Deliveries<'a> {
    pub(crate) fn new(node: Node, comparison: &'a Comparison, sent: Option<&'a BTreeSet<Message>>) -> Self {
        Self {
            node,
            comparison,
            sent,
            covered_batches: 0,
            is_new_incarnation: true,
            is_member: false,
            delivered: BTreeSet::new(),
        }
    }

    /// Processes the node's next report, and returns the messages that the node has for the first time.
    pub(crate) fn after(&mut self, report: &ApplyReport) -> Vec<Message> {
        let mut messages = Vec::new();
        match report.kind {
            ApplyKind::Entry(Content::Message(message)) if self.is_member => return vec![message],
            ApplyKind::Start => self.is_new_incarnation = true,
            ApplyKind::State => {}
            ApplyKind::Snapshot => {
                self.is_new_incarnation = false;
                messages = self.messages_in_snapshot(report.index, None);
            }
            ApplyKind::Entry(content) => {
                if std::mem::take(&mut self.is_new_incarnation) {
                    messages = self.messages_in_snapshot(report.index, Some(content));
                }
                if let Content::Message(message) = content {
                    messages.push(message);
                }
            }
        }
        messages.retain(|message| self.delivered.insert(*message));
        messages
    }

    /// The messages that a snapshot through this index adds, as all nodes together have reported them. If the node
    /// resumed at an entry of that index, only the messages before that entry count there.
    fn messages_in_snapshot(&mut self, through: u64, resumed_at: Option<Content>) -> Vec<Message> {
        let batches = &self.comparison.batches;
        let end = batches.all.partition_point(|batch| batch.index <= through).max(self.covered_batches);
        let mut messages = Vec::new();
        for at_index in batches.all[self.covered_batches..end].chunk_by(|one, other| one.index == other.index) {
            let is_resumed = resumed_at.is_some() && at_index[0].index == through;
            if !is_resumed {
                self.covered_batches += at_index.len();
            }

            // The node has reported its own version of this index, so it must not get the entries of the minority.
            if self.comparison.sides_with_majority(self.node, at_index) {
                continue;
            }

            // Take the most complete batch first, so that the messages come in their true order.
            let mut ordered: Vec<&Batch> = at_index.iter().collect();
            ordered.sort_by_key(|batch| (batch.may_lack_head, std::cmp::Reverse(batch.entries.len())));
            for batch in ordered {
                let mut entries = batches.entries_of(batch);
                if is_resumed {
                    entries =
                        &entries[..entries.iter().position(|entry| Some(entry.content) == resumed_at).unwrap_or(0)];
                }
                for entry in entries {
                    // Only the node that applied an unknown message is blamed for it.
                    if let Content::Message(message) = entry.content
                        && self.sent.is_none_or(|sent| sent.contains(&message))
                    {
                        messages.push(message);
                    }
                }
            }
        }
        messages
    }
}

impl Comparison {
    /// Whether nodes disagree at an index, and this one has applied what most of them have. Any other node gets the
    /// benefit of the doubt: its snapshot may have any of the entries.
    fn sides_with_majority(&self, node: Node, at_index: &[Batch]) -> bool {
        if self.skipped_by_most.get(&at_index[0].index).is_some_and(|nodes| nodes.contains(&node)) {
            return true;
        }
        if !self.disputed.contains(&at_index[0].index) {
            return false;
        }
        let Some(same_node) = at_index.iter().rfind(|batch| batch.node == node) else { return false };
        let latest: Vec<&Batch> =
            at_index.chunk_by(|one, other| one.node == other.node).filter_map(<[Batch]>::last).collect();
        2 * latest.iter().filter(|batch| can_be_same(same_node, batch, &self.batches)).count() > latest.len()
    }

    /// The first entry that a node lacks in the end, among the batches that it `owes`.
    pub(crate) fn first_lacking(
        &self,
        node: Node,
        ledger: &Ledger,
        owes: impl Fn(&Batch) -> bool,
    ) -> Option<NodeApplyReport> {
        let reports = ledger.applied.nodes.get(&node).map_or(&[][..], Vec::as_slice);
        let covered = snapshot_indexes(reports).max();
        for at_index in self.batches.all.chunk_by(|one, other| one.index == other.index) {
            // A snapshot of the node may hold whatever others applied at this index.
            if Some(at_index[0].index) <= covered && !self.sides_with_majority(node, at_index) {
                continue;
            }
            let first = at_index.partition_point(|batch| batch.node < node);
            let end = at_index.partition_point(|batch| batch.node <= node);
            let has_batch = |batch: &Batch| {
                at_index[first..end].iter().any(|own| {
                    can_be_same(own, batch, &self.batches)
                        && (own.may_lack_head || own.entries.len() >= batch.entries.len())
                })
            };
            if let Some(lacking) = at_index.iter().find(|batch| !has_batch(batch) && owes(batch)) {
                return Some(self.batches.report(lacking, usize::MAX));
            }
        }
        None
    }
}
