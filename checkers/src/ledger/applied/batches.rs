//! Splits the reports of each node into batches, and finds the mistakes that one node shows by itself.
//!
//! Within an incarnation, a node must apply the indexes of a replicated log in rising order. Consecutive entries with
//! the same index form a [`Batch`]. An index that goes back is a mistake, unless the node may have restarted without
//! the history showing it.

use std::collections::BTreeSet;
use std::ops::Range;

use super::{ApplyKind, ApplyReport, Content, Text};
use crate::ledger::faults::Moment;
use crate::op::Node;

/// The entries that a node applied at one index, in one go.
#[derive(Clone, Debug)]
pub(crate) struct Batch {
    pub index: u64,
    pub node: Node,
    /// The batch's entries in [`Batches::entries`].
    pub entries: Range<u32>,
    /// Whether the batch may lack its first entries, because an incarnation resumed in its middle.
    pub may_lack_head: bool,
    /// Whether the batch may lack its last entries, because an incarnation ended in its middle.
    pub may_lack_tail: bool,
    /// The hash of the state after its last entry.
    pub state: Option<Text>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    pub content: Content,
    pub at: Moment,
}

/// A report with its node, as a witness needs it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeApplyReport {
    pub node: Node,
    pub report: ApplyReport,
}

/// A node skipped indexes between one report and its next entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Jump {
    pub node: Node,
    pub from: ApplyReport,
    pub to: ApplyReport,
}

/// The batches of all nodes.
#[derive(Default)]
pub(crate) struct Batches {
    pub all: Vec<Batch>,
    /// The entries of all batches, back to back.
    pub entries: Vec<Entry>,
    /// The skipped indexes. They may be no-ops, so a jump is a violation only if some node has applied one of them.
    pub jumps: Vec<Jump>,
    /// Pairs of an entry and a later one with a lower index, which its node had left out.
    pub reordered: Vec<[NodeApplyReport; 2]>,
    /// Pairs of an entry and a later one at the same index, in one incarnation.
    pub repeated: Vec<[NodeApplyReport; 2]>,
    /// How often a node's index went back although the history doesn't show its restarts, so that one was assumed.
    pub assumed_restarts: u64,
    /// Snapshots that were older than the state of their node, or newer than its next entry.
    pub misplaced_snapshots: u64,
    /// Whether any batch has several entries.
    pub has_multi_entry_batch: bool,
}

/// A series of batches whose indexes have to rise: one incarnation, or its part after a snapshot has set the state
/// back.
#[derive(Default)]
struct RisingSeries {
    /// The batches that raised the index, as positions in [`Batches::all`].
    rising: Vec<usize>,
    /// The entry or snapshot with the highest index.
    highest: Option<ApplyReport>,
    /// The batch of the latest entry, unless a snapshot has followed.
    open_batch: Option<usize>,
    /// The entries and hashes in that batch, to recognize a replay. Only kept if the history doesn't show restarts.
    contents: BTreeSet<(Content, Option<Text>)>,
}

impl Batches {
    /// Adds the reports of a node. `shows_restarts` says that the history shows each of its starts.
    pub(crate) fn add(&mut self, node: Node, reports: &[ApplyReport], shows_restarts: bool) {
        for incarnation in reports.split(|report| report.kind == ApplyKind::Start) {
            let first_jump = self.jumps.len();
            let mut series = RisingSeries::default();
            for report in incarnation {
                match report.kind {
                    ApplyKind::Entry(content) => {
                        self.add_entry(&mut series, NodeApplyReport { node, report: *report }, content, shows_restarts)
                    }
                    ApplyKind::Snapshot => {
                        series.open_batch = None;
                        self.misplaced_snapshots +=
                            u64::from(series.highest.is_some_and(|highest| report.index < highest.index));
                        series.advance(*report);
                    }
                    ApplyKind::State | ApplyKind::Start => {}
                }
            }
            self.shorten_jumps(first_jump, incarnation);
        }
    }

    pub(crate) fn entries_of(&self, batch: &Batch) -> &[Entry] {
        &self.entries[batch.entries.start as usize..batch.entries.end as usize]
    }

    /// The entry at this position of a batch, or else its last one.
    pub(crate) fn report(&self, batch: &Batch, position: usize) -> NodeApplyReport {
        let entries = self.entries_of(batch);
        let Entry { content, at } = entries[position.min(entries.len() - 1)];
        NodeApplyReport {
            node: batch.node,
            report: ApplyReport { kind: ApplyKind::Entry(content), index: batch.index, state: batch.state, at },
        }
    }

    /// Adds an entry to the open batch if it has that index, and otherwise begins a new batch with it.
    fn add_entry(&mut self, series: &mut RisingSeries, entry: NodeApplyReport, content: Content, shows_restarts: bool) {
        let NodeApplyReport { node, report } = entry;
        if let Some(open) = series.open_batch
            && self.all[open].index == report.index
        {
            return self.extend_batch(series, open, report, content, shows_restarts);
        }

        match series.highest {
            Some(highest) if report.index <= highest.index => {
                self.handle_backward_entry(series, highest, entry, shows_restarts)
            }
            Some(from) if report.index - from.index > 1 => self.jumps.push(Jump { node, from, to: report }),
            _ => {}
        }

        // The node has moved on, so its previous batch is complete. The first batch of a series may have begun earlier.
        if let Some(previous) = series.open_batch {
            self.all[previous].may_lack_tail = false;
        }
        let may_lack_head = series.highest.is_none();
        if series.advance(report) {
            series.rising.push(self.all.len());
        }

        series.open_batch = Some(self.all.len());
        series.contents.clear();
        let first = self.entries.len() as u32;
        self.entries.push(Entry { content, at: report.at });
        self.all.push(Batch {
            index: report.index,
            node,
            entries: first..first + 1,
            may_lack_head,
            may_lack_tail: true,
            state: report.state,
        });
    }

    /// Adds an entry to the open batch.
    fn extend_batch(
        &mut self,
        series: &mut RisingSeries,
        open: usize,
        report: ApplyReport,
        content: Content,
        shows_restarts: bool,
    ) {
        let batch = &mut self.all[open];
        let previous = std::mem::replace(&mut batch.state, report.state);

        // The same entry with the same hash again suggests that the node has restarted, and replays this batch.
        if !shows_restarts {
            series.contents.insert((self.entries[batch.entries.end as usize - 1].content, previous));
            if !series.contents.insert((content, report.state)) {
                self.assumed_restarts += 1;
                batch.state = None;
                return;
            }
        }

        batch.entries.end += 1;
        self.entries.push(Entry { content, at: report.at });
        self.has_multi_entry_batch = true;
    }

    /// Handles an entry whose index its node has already passed.
    fn handle_backward_entry(
        &mut self,
        series: &mut RisingSeries,
        highest: ApplyReport,
        entry: NodeApplyReport,
        shows_restarts: bool,
    ) {
        let NodeApplyReport { node, report } = entry;
        let follows_snapshot = series.open_batch.is_none();
        let earlier = series.rising.binary_search_by_key(&report.index, |batch| self.all[*batch].index);
        let was_skipped = || {
            let latest = self.jumps.last().filter(|jump| jump.node == node);
            latest.is_some_and(|jump| jump.from.index < report.index && report.index < jump.to.index)
        };
        match earlier {
            // The snapshot was ahead of the entries that follow it, so start over.
            _ if follows_snapshot => {
                self.misplaced_snapshots += u64::from(highest.kind == ApplyKind::Snapshot);
                *series = RisingSeries::default();
            }

            // The node has applied this index before, without a restart in between.
            Ok(at) if shows_restarts => self.repeated.push([self.report(&self.all[series.rising[at]], 0), entry]),
            // The node had skipped this index, and applies it late.
            Err(at) if shows_restarts || at > 0 && was_skipped() => {
                self.reordered.push([NodeApplyReport { node, report: highest }, entry])
            }

            // Otherwise take it for an unseen restart, after which the node applies its log again.
            _ => {
                self.assumed_restarts += 1;
                *series = RisingSeries::default();
            }
        }
    }

    /// Moves the start of each jump from `first` on to the last snapshot whose index lies within it, since that covers
    /// the skipped entries. The snapshot's line may be anywhere in the incarnation, if another thread logged it.
    fn shorten_jumps(&mut self, first: usize, incarnation: &[ApplyReport]) {
        let mut snapshots: Vec<&ApplyReport> =
            incarnation.iter().filter(|report| report.kind == ApplyKind::Snapshot).collect();
        snapshots.sort_by_key(|snapshot| snapshot.index);
        for jump in &mut self.jumps[first..] {
            let below = snapshots.partition_point(|snapshot| snapshot.index < jump.to.index);
            if let Some(snapshot) = snapshots[..below].last()
                && snapshot.index > jump.from.index
            {
                jump.from = **snapshot;
            }
        }
    }
}

impl RisingSeries {
    /// Records an entry or a snapshot. Returns whether it has the highest index so far.
    fn advance(&mut self, report: ApplyReport) -> bool {
        let is_higher = self.highest.is_none_or(|highest| highest.index < report.index);
        if is_higher {
            self.highest = Some(report);
        }
        is_higher
    }
}
