//! Splits the reports of each node into batches, and finds the mistakes that one node shows by itself.

use std::collections::BTreeSet;
use std::ops::Range;

use super::{ApplyKind, ApplyReport, Content, Text};
use crate::ledger::faults::Moment;
use crate::op::Node;

/// The entries that a node applied at one index, in one go.
#[derive(Clone, Debug)]
pub struct Batch {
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
pub struct Entry {
    pub content: Content,
    pub at: Moment,
}

/// A report with its node, as a witness needs it.
#[derive(Clone, Copy, Debug)]
pub struct NodeApplyReport {
    pub node: Node,
    pub report: ApplyReport,
}

/// A node skipped indexes between one report and its next entry.
#[derive(Clone, Copy, Debug)]
pub struct Jump {
    pub node: Node,
    pub from: ApplyReport,
    pub to: ApplyReport,
}

/// The batches of all nodes.
#[derive(Default)]
pub struct Batches {
    pub all: Vec<Batch>,
    pub entries: Vec<Entry>,
    /// A jump is a gap only if some node has applied an index in between.
    pub jumps: Vec<Jump>,
    /// Pairs of an entry and a later one with a lower index, which its node had left out.
    pub reordered: Vec<[NodeApplyReport; 2]>,
    /// Pairs of an entry and a later one at the same index, in one incarnation.
    pub repeated: Vec<[NodeApplyReport; 2]>,
    /// How often a node went back, where the history can't show a restart.
    pub assumed_restarts: u64,
    /// Snapshots that were older than the state of their node, or newer than its next entry.
    pub misplaced_snapshots: u64,
    /// Whether any batch has several entries.
    pub has_multi_entry_batch: bool,
}

/// A series of batches whose indexes have to rise: one incarnation, or its part after a snapshot has set the state
/// back.
#[derive(Default)]
struct Pass {
    /// The batches that raised the index, as positions in [`Batches::all`].
    rising: Vec<usize>,
    /// The entry or snapshot with the highest index.
    highest: Option<ApplyReport>,
    /// The batch of the latest entry, unless a snapshot has followed.
    open: Option<usize>,
    /// The contents and hashes in that batch, once it has several and restarts are unseen.
    contents: BTreeSet<(Content, Option<Text>)>,
}

impl Batches {
    /// Adds the reports of a node. `sees_restarts` says that the history shows each of its starts.
    pub fn add(&mut self, node: Node, reports: &[ApplyReport], sees_restarts: bool) {
        for incarnation in reports.split(|report| report.kind == ApplyKind::Start) {
            let first_jump = self.jumps.len();
            let mut pass = Pass::default();
            for report in incarnation {
                match report.kind {
                    ApplyKind::Entry(content) => {
                        self.add_entry(&mut pass, NodeApplyReport { node, report: *report }, content, sees_restarts)
                    }
                    ApplyKind::Snapshot => {
                        pass.open = None;
                        self.misplaced_snapshots +=
                            u64::from(pass.highest.is_some_and(|highest| report.index < highest.index));
                        pass.advance(*report);
                    }
                    ApplyKind::State | ApplyKind::Start => {}
                }
            }
            self.shorten_jumps(first_jump, incarnation);
        }
    }

    pub fn entries_of(&self, batch: &Batch) -> &[Entry] {
        &self.entries[batch.entries.start as usize..batch.entries.end as usize]
    }

    /// The entry at this position of a batch, or else its last one.
    pub fn report(&self, batch: &Batch, position: usize) -> NodeApplyReport {
        let entries = self.entries_of(batch);
        let Entry { content, at } = entries[position.min(entries.len() - 1)];
        NodeApplyReport {
            node: batch.node,
            report: ApplyReport { kind: ApplyKind::Entry(content), index: batch.index, state: batch.state, at },
        }
    }

    fn add_entry(&mut self, pass: &mut Pass, entry: NodeApplyReport, content: Content, sees_restarts: bool) {
        let NodeApplyReport { node, report } = entry;
        if let Some(open) = pass.open
            && self.all[open].index == report.index
        {
            return self.extend(pass, open, report, content, sees_restarts);
        }
        match pass.highest {
            Some(highest) if report.index <= highest.index => self.go_back(pass, highest, entry, sees_restarts),
            Some(from) if report.index - from.index > 1 => self.jumps.push(Jump { node, from, to: report }),
            _ => {}
        }
        if let Some(previous) = pass.open {
            self.all[previous].may_lack_tail = false;
        }
        let may_lack_head = pass.highest.is_none();
        if pass.advance(report) {
            pass.rising.push(self.all.len());
        }
        pass.open = Some(self.all.len());
        pass.contents.clear();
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
    fn extend(&mut self, pass: &mut Pass, open: usize, report: ApplyReport, content: Content, sees_restarts: bool) {
        let batch = &mut self.all[open];
        let previous = std::mem::replace(&mut batch.state, report.state);
        if !sees_restarts {
            pass.contents.insert((self.entries[batch.entries.end as usize - 1].content, previous));
            if !pass.contents.insert((content, report.state)) {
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
    fn go_back(&mut self, pass: &mut Pass, highest: ApplyReport, entry: NodeApplyReport, sees_restarts: bool) {
        let NodeApplyReport { node, report } = entry;
        let follows_snapshot = pass.open.is_none();
        let earlier = pass.rising.binary_search_by_key(&report.index, |batch| self.all[*batch].index);
        let is_left_out = || {
            let latest = self.jumps.last().filter(|jump| jump.node == node);
            latest.is_some_and(|jump| jump.from.index < report.index && report.index < jump.to.index)
        };
        match earlier {
            _ if follows_snapshot => {
                self.misplaced_snapshots += u64::from(highest.kind == ApplyKind::Snapshot);
                *pass = Pass::default();
            }
            Ok(at) if sees_restarts => self.repeated.push([self.report(&self.all[pass.rising[at]], 0), entry]),
            Err(at) if sees_restarts || at > 0 && is_left_out() => {
                self.reordered.push([NodeApplyReport { node, report: highest }, entry])
            }
            _ => {
                self.assumed_restarts += 1;
                *pass = Pass::default();
            }
        }
    }

    /// Lets the jumps of an incarnation begin at a snapshot that ends within them. Another thread may have logged it
    /// too early or too late.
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

impl Pass {
    /// Records an entry or a snapshot. Returns whether it has the highest index so far.
    fn advance(&mut self, report: ApplyReport) -> bool {
        let is_higher = self.highest.is_none_or(|highest| highest.index < report.index);
        if is_higher {
            self.highest = Some(report);
        }
        is_higher
    }
}
