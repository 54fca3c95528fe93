//! Compares what the nodes of a replicated log applied, index by index.
//!
//! State machine safety: no two nodes apply different entries at one index (Ongaro and Ousterhout 2014, figure 3).
//! Replicas that have applied the same entries also have the same state (Schneider 1990).
//!
//! A node may crash or resume within a [`Batch`], and its log may have missing lines, so a batch may lack its first or
//! its last entries. Two batches conflict only if that can't explain their difference.

use std::collections::{BTreeMap, BTreeSet};

use super::batches::{Batch, Batches, Entry, NodeApplyReport};
use super::{ApplyKind, ApplyReport, Content};
use crate::ledger::Ledger;
use crate::op::Node;

/// A batch is compared with at most this many different ones at its index.
const VERSIONS_MAX: usize = 16;
/// The position that selects the last entry of a batch.
const LAST_ENTRY: usize = usize::MAX;

/// The result of the comparison.
#[derive(Default)]
pub(crate) struct Comparison {
    /// Sorted by index, then by node, then by time.
    pub batches: Batches,
    pub anomalies: Vec<Anomaly>,
    /// The indexes at which batches differ.
    pub disputed: BTreeSet<u64>,
    /// The indexes that more nodes have skipped than applied, as they do a no-op, each with these nodes.
    pub skipped_by_most: BTreeMap<u64, BTreeSet<Node>>,
    /// How many batches and hashes were compared with another node's.
    pub compared: u64,
    /// The snapshots that no hash has checked.
    pub unchecked_snapshots: u64,
    /// A node whose snapshot may hold entries that no node has reported.
    pub unreported: Option<Node>,
}

/// Something that a correct log never shows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Anomaly {
    pub kind: AnomalyKind,
    /// The report that `wrong` contradicts.
    pub other: NodeApplyReport,
    pub wrong: NodeApplyReport,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum AnomalyKind {
    /// Different entries at one index.
    Fork,
    /// The batch of `wrong` lacks the entry `other`.
    ShortBatch,
    /// Different hashes at one index.
    State,
    /// The node of `wrong` came from this report, and skipped the index of `other`.
    Gap(ApplyReport),
    /// A lower index after a higher one.
    Reordered,
    /// One index twice without a restart in between.
    Repeated,
    /// One message, which has a unique id, twice in the log.
    Duplicate,
}

impl Comparison {
    /// Compares all the reports that the ledger has recorded, at the end of the history.
    pub(crate) fn of(ledger: &Ledger) -> Self {
        let batches = collect_batches(ledger);

        let mut comparison = Self::default();
        for at_index in batches.all.chunk_by(|one, other| one.index == other.index) {
            comparison.compare_entries(at_index, &batches, ledger);
        }
        comparison.find_gaps(&batches);
        comparison.compare_states(&batches, ledger);
        comparison.find_duplicates(&batches);
        for (kind, pairs) in [(AnomalyKind::Reordered, &batches.reordered), (AnomalyKind::Repeated, &batches.repeated)]
        {
            comparison.anomalies.extend(pairs.iter().map(|&[other, wrong]| Anomaly { kind, other, wrong }));
        }

        comparison.anomalies.sort_by_key(|anomaly| anomaly.other.report.index.min(anomaly.wrong.report.index));
        comparison.unreported = super::snapshots::unreported(&batches, ledger);
        Self { batches, ..comparison }
    }

    /// Compares each batch at one index with the longest earlier one of its own node, and with the distinct versions
    /// that other nodes have shown.
    fn compare_entries(&mut self, at_index: &[Batch], batches: &Batches, ledger: &Ledger) {
        let mut versions: Vec<&Batch> = Vec::new();
        let mut blamed_nodes: BTreeSet<Node> = BTreeSet::new();
        let mut longest_of_node: Option<&Batch> = None;
        for batch in at_index {
            longest_of_node.take_if(|same_node| same_node.node != batch.node);
            // An entry is a `Message` with a unique id, a `Command` that may recur, or `Nothing` but its index.
            let has_content = batches.entries_of(batch)[0].content != Content::Nothing;
            if has_content && batch.node != at_index[0].node {
                self.compared += 1;
            }

            let others = versions.iter().copied().filter(|version| version.node != batch.node);
            for other in longest_of_node.into_iter().chain(others) {
                self.compare_pair(other, batch, batches, &mut blamed_nodes);
            }

            let is_known = versions.iter().any(|version| are_interchangeable(version, batch, batches, ledger));
            if !is_known && versions.len() < VERSIONS_MAX {
                versions.push(batch);
            }
            if longest_of_node.is_none_or(|same_node| same_node.entries.len() <= batch.entries.len()) {
                longest_of_node = Some(batch);
            }
        }
    }

    /// Records how `batch` contradicts `other`. `repeating` has the nodes already blamed for a repetition at this
    /// index.
    fn compare_pair(&mut self, other: &Batch, batch: &Batch, batches: &Batches, blamed_nodes: &mut BTreeSet<Node>) {
        if !can_be_same(other, batch, batches) {
            self.disputed.insert(batch.index);
            self.anomalies.push(first_difference(other, batch, batches));
            if let Some(anomaly) = find_repeated_entry(other, batch, batches)
                && blamed_nodes.insert(anomaly.wrong.node)
            {
                self.anomalies.push(anomaly);
            }
        } else if hashes_differ_mid_batch(other, batch, batches) {
            self.anomalies.push(Anomaly {
                kind: AnomalyKind::State,
                other: batches.report(other, LAST_ENTRY),
                wrong: batches.report(batch, LAST_ENTRY),
            });
        }
    }

    /// Finds the nodes that jumped over an index which some node applied. If the node applies that index later, it is
    /// reported as reordered instead.
    fn find_gaps(&mut self, batches: &Batches) {
        let late: BTreeSet<(Node, u64)> =
            batches.reordered.iter().map(|[_, late]| (late.node, late.report.index)).collect();
        for jump in &batches.jumps {
            let first = batches.all.partition_point(|batch| batch.index <= jump.from.index);
            let mut between = batches.all[first..].iter().take_while(|batch| batch.index < jump.to.index);
            if let Some(skipped) = between.find(|batch| !late.contains(&(jump.node, batch.index))) {
                self.skipped_by_most.entry(skipped.index).or_default().insert(jump.node);
                let wrong = NodeApplyReport { node: jump.node, report: jump.to };
                self.anomalies.push(Anomaly {
                    kind: AnomalyKind::Gap(jump.from),
                    other: batches.report(skipped, 0),
                    wrong,
                });
            }
        }

        // So far the map has every skipped index. Keep those that most nodes skipped.
        self.skipped_by_most.retain(|index, skipping| {
            let first = batches.all.partition_point(|batch| batch.index < *index);
            let applying: BTreeSet<Node> =
                batches.all[first..].iter().take_while(|batch| batch.index == *index).map(|batch| batch.node).collect();
            skipping.len() > applying.len() && skipping.is_disjoint(&applying)
        });
    }

    /// Compares the state hashes at each index: those after complete batches, and those reported on their own.
    fn compare_states(&mut self, batches: &Batches, ledger: &Ledger) {
        // If no batch has several entries, one entry is taken for a whole batch.
        let is_complete = |batch: &&Batch| !(batch.may_lack_tail && batches.has_multi_entry_batch);
        let with_state = batches.all.iter().filter(|batch| batch.state.is_some()).filter(is_complete);
        let mut states: Vec<NodeApplyReport> = with_state.map(|batch| batches.report(batch, LAST_ENTRY)).collect();
        for (&node, reports) in &ledger.applied.nodes {
            let without_entry =
                reports.iter().filter(|report| report.state.is_some() && !matches!(report.kind, ApplyKind::Entry(_)));
            states.extend(without_entry.map(|&report| NodeApplyReport { node, report }));
        }

        // The first hash at an index is the reference, so correct nodes come first.
        states.sort_by_key(|state| (state.report.index, ledger.faulty(state.node)));

        let mut checked_lines = Vec::new();
        for at_index in states.chunk_by(|one, other| one.report.index == other.report.index) {
            let first = at_index[0];
            for &state in &at_index[1..] {
                if state.node != first.node {
                    self.compared += 1;
                }
                checked_lines.extend([first.report.at.index, state.report.at.index]);
                if state.report.state != first.report.state {
                    self.anomalies.push(Anomaly { kind: AnomalyKind::State, other: first, wrong: state });
                }
            }
        }

        checked_lines.sort_unstable();
        self.count_unchecked_snapshots(&checked_lines, ledger);
    }

    /// Counts the snapshots that no compared hash confirms. `checked_lines` are the sorted lines of those hashes.
    fn count_unchecked_snapshots(&mut self, checked_lines: &[u64], ledger: &Ledger) {
        for reports in ledger.applied.nodes.values() {
            // A later hash checks a snapshot too, unless the state was replaced in between.
            let mut is_checked = false;
            for report in reports.iter().rev() {
                is_checked |= report.state.is_some() && checked_lines.binary_search(&report.at.index).is_ok();
                if report.kind == ApplyKind::Snapshot && !is_checked {
                    self.unchecked_snapshots += 1;
                }
                if matches!(report.kind, ApplyKind::Snapshot | ApplyKind::Start) {
                    is_checked = false;
                }
            }
        }
    }

    /// Finds the ids that stand twice in the log. Where nodes disagree on the log, only a node's own entries count.
    fn find_duplicates(&mut self, batches: &Batches) {
        let mut latest: BTreeMap<_, (&Batch, usize)> = BTreeMap::new();
        for batch in &batches.all {
            // With `None`, the entries of all nodes count as one log.
            let owner = if self.disputed.is_empty() { None } else { Some(batch.node) };
            for (position, Entry { content, .. }) in batches.entries_of(batch).iter().enumerate() {
                let Content::Message(message) = *content else { continue };
                let Some((earlier, earlier_position)) = latest.insert((message, owner), (batch, position)) else {
                    continue;
                };

                // Another report of the same index is no duplicate; a second occurrence within this very batch is.
                if earlier.index != batch.index || earlier.entries == batch.entries {
                    let other = batches.report(earlier, earlier_position);
                    self.anomalies.push(Anomaly {
                        kind: AnomalyKind::Duplicate,
                        other,
                        wrong: batches.report(batch, position),
                    });
                }
            }
        }
    }
}

/// Splits the reports of all nodes into batches, sorted by index.
fn collect_batches(ledger: &Ledger) -> Batches {
    let mut batches = Batches::default();
    // The first batch of each node whose output has no missing lines before it.
    let mut first_batches = Vec::new();
    // A log pattern that shows the starts of one node would show those of the others.
    let logs_starts = ledger.logs.declares("start") && ledger.nodes.iter().any(|(_, state)| state.program_starts > 0);

    for (&node, reports) in &ledger.applied.nodes {
        if matches!(reports[0].kind, ApplyKind::Entry(_)) && ledger.logs.gaps.segment(node, reports[0].at.index) == 0 {
            first_batches.push(batches.all.len());
        }

        // If the history shows every restart of a node, going back to an earlier index without one is an anomaly.
        // `program_starts` counts the starts that the node reported, and `incarnations` those that temblor made. The
        // latter don't help if a user's script reports the entries, since it does so at its own pace.
        let state = ledger.nodes.get(node);
        let shows_restarts =
            logs_starts || state.program_starts > 0 || state.incarnations > 0 && !ledger.applied.is_scripted;
        batches.add(node, reports, shows_restarts);
        batches.has_multi_entry_batch |= has_split_batch(node, reports, ledger);

        if ends_with_whole_batch(node, reports, ledger)
            && let Some(batch) = batches.all.last_mut()
        {
            batch.may_lack_tail = false;
        }
    }

    // A first batch at the beginning of the replicated log has its head, since nothing precedes it.
    for first in first_batches {
        if let Some(batch) = batches.all.get_mut(first)
            && batch.index <= 1
        {
            batch.may_lack_head = false;
        }
    }
    batches.all.sort_by_key(|batch| batch.index);
    batches
}

/// Whether a node's last report ends a batch: the system had come to rest, and no later line can be missing.
fn ends_with_whole_batch(node: Node, reports: &[ApplyReport], ledger: &Ledger) -> bool {
    let logs = &ledger.logs;
    logs.summary.settled
        && logs.get(node).is_none_or(|log| !log.is_unflushed)
        && !logs.gaps.is_anywhere(node)
        && reports.last().is_some_and(|report| matches!(report.kind, ApplyKind::Entry(_)))
}

/// Whether comparing with one batch makes it needless to compare with the other. Some properties only count correct
/// nodes, so a faulty node can't stand for a correct one.
fn are_interchangeable(one: &Batch, other: &Batch, batches: &Batches, ledger: &Ledger) -> bool {
    one.may_lack_head == other.may_lack_head
        && one.may_lack_tail == other.may_lack_tail
        && ledger.faulty(one.node) == ledger.faulty(other.node)
        && contents(one, batches).eq(contents(other, batches))
}

/// Whether every entry of `part` is also in `whole`.
fn is_subset(part: &Batch, whole: &Batch, batches: &Batches) -> bool {
    let all: BTreeSet<Content> = contents(whole, batches).collect();
    contents(part, batches).all(|content| all.contains(&content))
}

/// Whether a gap in a node's output lies between two entries at one index.
fn has_split_batch(node: Node, reports: &[ApplyReport], ledger: &Ledger) -> bool {
    let gaps = &ledger.logs.gaps;
    let entries = || reports.iter().filter(|report| matches!(report.kind, ApplyKind::Entry(_)));
    let is_split = |(one, other): (&ApplyReport, &ApplyReport)| {
        one.index == other.index && gaps.segment(node, one.at.index) != gaps.segment(node, other.at.index)
    };
    !gaps.is_empty() && entries().zip(entries().skip(1)).any(is_split)
}

fn contents<'a>(batch: &Batch, batches: &'a Batches) -> impl DoubleEndedIterator<Item = Content> + use<'a> {
    batches.entries_of(batch).iter().map(|entry| entry.content)
}

/// Whether both can be parts of one batch.
pub(crate) fn can_be_same(one: &Batch, other: &Batch, batches: &Batches) -> bool {
    let (short, long) = if one.entries.len() <= other.entries.len() { (one, other) } else { (other, one) };
    let has_same_length = short.entries.len() == long.entries.len();
    let is_whole = |batch: &Batch| !batch.may_lack_head && !batch.may_lack_tail;

    // Align the batches at an end that both have; if all batches are single entries, that is the head. Failing that, a
    // whole batch must contain the other.
    if !batches.has_multi_entry_batch || !short.may_lack_head && !long.may_lack_head {
        let is_prefix = contents(short, batches).zip(contents(long, batches)).all(|(one, other)| one == other);
        is_prefix && (has_same_length || short.may_lack_tail)
    } else if !short.may_lack_tail && !long.may_lack_tail {
        let is_suffix =
            contents(short, batches).rev().zip(contents(long, batches).rev()).all(|(one, other)| one == other);
        is_suffix && (has_same_length || short.may_lack_head)
    } else if is_whole(long) {
        is_subset(short, long, batches)
    } else if is_whole(short) {
        is_subset(long, short, batches)
    } else {
        // One may be the beginning, and the other the end.
        true
    }
}

/// Whether two batches that may be cut short have different hashes after the same entries.
fn hashes_differ_mid_batch(one: &Batch, other: &Batch, batches: &Batches) -> bool {
    let may_be_cut = batches.has_multi_entry_batch && (one.may_lack_tail || other.may_lack_tail);
    let have_same_entries = !one.may_lack_head && !other.may_lack_head && one.entries.len() == other.entries.len();
    may_be_cut && have_same_entries && one.state.zip(other.state).is_some_and(|(one, other)| one != other)
}

/// The first place at which two batches differ.
fn first_difference(one: &Batch, other: &Batch, batches: &Batches) -> Anomaly {
    let common = contents(one, batches).zip(contents(other, batches)).take_while(|(one, other)| one == other).count();
    let (kind, reference, wrong) = if common == one.entries.len() {
        (AnomalyKind::ShortBatch, other, one)
    } else if common == other.entries.len() {
        (AnomalyKind::ShortBatch, one, other)
    } else {
        (AnomalyKind::Fork, one, other)
    };
    Anomaly { kind, other: batches.report(reference, common), wrong: batches.report(wrong, common) }
}

/// Finds an entry that the longer batch has twice, while the shorter one is whole and has it once. Messages are left to
/// `find_duplicates`.
fn find_repeated_entry(one: &Batch, other: &Batch, batches: &Batches) -> Option<Anomaly> {
    let (short, long) = if one.entries.len() < other.entries.len() { (one, other) } else { (other, one) };
    if short.may_lack_head || short.may_lack_tail {
        return None;
    }
    let mut counts: BTreeMap<Content, usize> = BTreeMap::new();
    for content in contents(short, batches) {
        *counts.entry(content).or_default() += 1;
    }

    let mut positions = BTreeMap::new();
    for (position, content) in contents(long, batches).enumerate() {
        let Some(earlier) = positions.insert(content, position) else { continue };
        if counts.get(&content) == Some(&1) && !matches!(content, Content::Message(_)) {
            return Some(Anomaly {
                kind: AnomalyKind::Repeated,
                other: batches.report(long, earlier),
                wrong: batches.report(long, position),
            });
        }
    }
    None
}
