//! Which entries a node of a replicated log has: those that it applied, and those in its snapshots.
//!
//! A life that begins beyond what its node had applied counts as a snapshot: the node has compacted its log, or lines were lost.

use std::collections::BTreeSet;

use super::batches::{Batch, Batches, NodeStep};
use super::comparison::{Comparison, can_be_same};
use super::{Content, Step, StepKind};
use crate::ledger::Ledger;
use crate::op::{Message, Node};

/// Turns the steps of one node into deliveries, for the checkers of broadcasts.
pub struct Deliveries<'a> {
    node: Node,
    comparison: &'a Comparison,
    /// The messages that somebody sent; `None` if the logs may lack broadcasts.
    sent: Option<&'a BTreeSet<Message>>,
    /// Its snapshots have covered so many of all batches.
    covered: usize,
    is_new_life: bool,
    /// Whether the node is in a consumer group. Then it only has the messages that it reports, and repeats count.
    pub is_member: bool,
    delivered: BTreeSet<Message>,
}

impl<'a> Deliveries<'a> {
    pub fn new(node: Node, comparison: &'a Comparison, sent: Option<&'a BTreeSet<Message>>) -> Self {
        Self { node, comparison, sent, covered: 0, is_new_life: true, is_member: false, delivered: BTreeSet::new() }
    }

    /// The messages that the node has for the first time after its next step.
    pub fn after(&mut self, step: &Step) -> Vec<Message> {
        let mut messages = Vec::new();
        match step.kind {
            StepKind::Entry(Content::Message(message)) if self.is_member => return vec![message],
            StepKind::Start => self.is_new_life = true,
            StepKind::State => {}
            StepKind::Snapshot => {
                self.is_new_life = false;
                messages = self.cover(step.index, None);
            }
            StepKind::Entry(content) => {
                if std::mem::take(&mut self.is_new_life) {
                    messages = self.cover(step.index, Some(content));
                }
                if let Content::Message(message) = content {
                    messages.push(message);
                }
            }
        }
        messages.retain(|message| self.delivered.insert(*message));
        messages
    }

    /// The messages of all nodes through an index; at that index only those before `resumed_at`, if given.
    fn cover(&mut self, through: u64, resumed_at: Option<Content>) -> Vec<Message> {
        let batches = &self.comparison.batches;
        let end = batches.all.partition_point(|batch| batch.index <= through).max(self.covered);
        let mut messages = Vec::new();
        for at_index in batches.all[self.covered..end].chunk_by(|one, other| one.index == other.index) {
            let is_resumed = resumed_at.is_some() && at_index[0].index == through;
            if !is_resumed {
                self.covered += at_index.len();
            }
            if self.comparison.is_with_majority(self.node, at_index) {
                continue;
            }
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
    /// Whether nodes disagree at an index, and this one has applied what most of them have. Any other node gets the benefit of the
    /// doubt: its snapshot may have any of the entries.
    fn is_with_majority(&self, node: Node, at_index: &[Batch]) -> bool {
        if self.skipped_by_most.get(&at_index[0].index).is_some_and(|nodes| nodes.contains(&node)) {
            return true;
        }
        if !self.disputed.contains(&at_index[0].index) {
            return false;
        }
        let Some(own) = at_index.iter().rfind(|batch| batch.node == node) else { return false };
        let latest: Vec<&Batch> =
            at_index.chunk_by(|one, other| one.node == other.node).filter_map(<[Batch]>::last).collect();
        2 * latest.iter().filter(|batch| can_be_same(own, batch, &self.batches)).count() > latest.len()
    }

    /// The first entry that a node lacks in the end, among the batches that it `owes`.
    pub fn first_lacking(&self, node: Node, ledger: &Ledger, owes: impl Fn(&Batch) -> bool) -> Option<NodeStep> {
        let steps = ledger.applied.nodes.get(&node).map_or(&[][..], Vec::as_slice);
        let covered = covers(steps).max();
        for at_index in self.batches.all.chunk_by(|one, other| one.index == other.index) {
            if Some(at_index[0].index) <= covered && !self.is_with_majority(node, at_index) {
                continue;
            }
            let own = &at_index[at_index.partition_point(|batch| batch.node < node)
                ..at_index.partition_point(|batch| batch.node <= node)];
            let has = |batch: &Batch| {
                own.iter().any(|own| {
                    can_be_same(own, batch, &self.batches)
                        && (own.may_lack_head || own.entries.len() >= batch.entries.len())
                })
            };
            if let Some(lacking) = at_index.iter().find(|batch| !has(batch) && owes(batch)) {
                return Some(self.batches.step(lacking, usize::MAX));
            }
        }
        None
    }
}

/// The indexes through which a node has got its state without applying each entry.
fn covers(steps: &[Step]) -> impl Iterator<Item = u64> {
    let lives = steps.split(|step| step.kind == StepKind::Start);
    let firsts = lives.filter_map(|life| life.iter().find(|step| step.kind != StepKind::State));
    let snapshots = steps.iter().filter(|step| step.kind == StepKind::Snapshot).map(|step| step.index);
    firsts.filter_map(|first| first.index.checked_sub(1)).chain(snapshots)
}

/// A node whose state covers an index that nobody has reported or passed over. That is a no-op, or an entry whose line was lost.
pub fn unreported(batches: &Batches, ledger: &Ledger) -> Option<Node> {
    let may_lack_lines = ledger
        .nodes
        .iter()
        .any(|(node, state)| state.crashes + state.unprovoked_exits > 0 || ledger.logs.get(node).is_some());
    if !may_lack_lines && ledger.logs.gaps.is_empty() {
        return None;
    }
    let mut known: Vec<(u64, u64)> = batches.all.iter().map(|batch| (batch.index, batch.index)).collect();
    known.dedup();
    known.extend(batches.jumps.iter().map(|jump| (jump.from.index + 1, jump.to.index)));
    for (node, steps) in &ledger.applied.nodes {
        if let Some(first) = steps.first()
            && first.kind != StepKind::Snapshot
            && !ledger.logs.is_cut_before(*node, first.at.index)
            && ledger.logs.gaps.stretch(*node, first.at.index) == 0
        {
            known.push((0, first.index));
        }
    }
    known.sort_unstable();
    let mut first_unknown = 1;
    for (first, last) in known {
        if first <= first_unknown {
            first_unknown = first_unknown.max(last.saturating_add(1));
        }
    }
    let mut nodes = ledger.applied.nodes.iter();
    nodes.find(|(_, steps)| covers(steps).any(|through| through >= first_unknown)).map(|(node, _)| *node)
}
