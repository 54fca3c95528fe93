//! Splits the reports of each node into batches, and finds the mistakes that one node shows by itself.

use std::collections::BTreeSet;
use std::ops::Range;

use super::{Content, Step, StepKind, Text};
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
pub struct NodeStep {
    pub node: Node,
    pub step: Step,
}

/// A node skipped indexes between one report and its next entry.
#[derive(Clone, Copy, Debug)]
pub struct Jump {
    pub node: Node,
    pub from: Step,
    pub to: Step,
}

/// The batches of all nodes.
#[derive(Default)]
pub struct Batches {
    pub all: Vec<Batch>,
    pub entries: Vec<Entry>,
    /// A jump is a gap only if some node has applied an index in between.
    pub jumps: Vec<Jump>,
    /// Pairs of an entry and a later one with a lower index, which its node had left out.
    pub reordered: Vec<[NodeStep; 2]>,
    /// Pairs of an entry and a later one at the same index, in one incarnation.
    pub repeated: Vec<[NodeStep; 2]>,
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
    highest: Option<Step>,
    /// The batch of the latest entry, unless a snapshot has followed.
    open: Option<usize>,
    /// The contents and hashes in that batch, once it has several and restarts are unseen.
    contents: BTreeSet<(Content, Option<Text>)>,
}

impl Batches {
    /// Adds the reports of a node. `sees_restarts` says that the history shows each of its starts.
    pub fn add(&mut self, node: Node, reports: &[Step], sees_restarts: bool) {
        for incarnation in reports.split(|step| step.kind == StepKind::Start) {
            let first_jump = self.jumps.len();
            let mut pass = Pass::default();
            for step in incarnation {
                match step.kind {
                    StepKind::Entry(content) => {
                        self.add_entry(&mut pass, NodeStep { node, step: *step }, content, sees_restarts)
                    }
                    StepKind::Snapshot => {
                        pass.open = None;
                        self.misplaced_snapshots +=
                            u64::from(pass.highest.is_some_and(|highest| step.index < highest.index));
                        pass.advance(*step);
                    }
                    StepKind::State | StepKind::Start => {}
                }
            }
            self.shorten_jumps(first_jump, incarnation);
        }
    }

    pub fn entries_of(&self, batch: &Batch) -> &[Entry] {
        &self.entries[batch.entries.start as usize..batch.entries.end as usize]
    }

    /// The entry at this position of a batch, or else its last one.
    pub fn step(&self, batch: &Batch, position: usize) -> NodeStep {
        let entries = self.entries_of(batch);
        let Entry { content, at } = entries[position.min(entries.len() - 1)];
        NodeStep {
            node: batch.node,
            step: Step { kind: StepKind::Entry(content), index: batch.index, state: batch.state, at },
        }
    }

    fn add_entry(&mut self, pass: &mut Pass, entry: NodeStep, content: Content, sees_restarts: bool) {
        let NodeStep { node, step } = entry;
        if let Some(open) = pass.open
            && self.all[open].index == step.index
        {
            return self.extend(pass, open, step, content, sees_restarts);
        }
        match pass.highest {
            Some(highest) if step.index <= highest.index => self.go_back(pass, highest, entry, sees_restarts),
            Some(from) if step.index - from.index > 1 => self.jumps.push(Jump { node, from, to: step }),
            _ => {}
        }
        if let Some(previous) = pass.open {
            self.all[previous].may_lack_tail = false;
        }
        let may_lack_head = pass.highest.is_none();
        if pass.advance(step) {
            pass.rising.push(self.all.len());
        }
        pass.open = Some(self.all.len());
        pass.contents.clear();
        let first = self.entries.len() as u32;
        self.entries.push(Entry { content, at: step.at });
        self.all.push(Batch {
            index: step.index,
            node,
            entries: first..first + 1,
            may_lack_head,
            may_lack_tail: true,
            state: step.state,
        });
    }

    /// Adds an entry to the open batch.
    fn extend(&mut self, pass: &mut Pass, open: usize, step: Step, content: Content, sees_restarts: bool) {
        let batch = &mut self.all[open];
        let previous = std::mem::replace(&mut batch.state, step.state);
        if !sees_restarts {
            pass.contents.insert((self.entries[batch.entries.end as usize - 1].content, previous));
            if !pass.contents.insert((content, step.state)) {
                self.assumed_restarts += 1;
                batch.state = None;
                return;
            }
        }
        batch.entries.end += 1;
        self.entries.push(Entry { content, at: step.at });
        self.has_multi_entry_batch = true;
    }

    /// Handles an entry whose index its node has already passed.
    fn go_back(&mut self, pass: &mut Pass, highest: Step, entry: NodeStep, sees_restarts: bool) {
        let NodeStep { node, step } = entry;
        let follows_snapshot = pass.open.is_none();
        let earlier = pass.rising.binary_search_by_key(&step.index, |batch| self.all[*batch].index);
        let is_left_out = || {
            let latest = self.jumps.last().filter(|jump| jump.node == node);
            latest.is_some_and(|jump| jump.from.index < step.index && step.index < jump.to.index)
        };
        match earlier {
            _ if follows_snapshot => {
                self.misplaced_snapshots += u64::from(highest.kind == StepKind::Snapshot);
                *pass = Pass::default();
            }
            Ok(at) if sees_restarts => self.repeated.push([self.step(&self.all[pass.rising[at]], 0), entry]),
            Err(at) if sees_restarts || at > 0 && is_left_out() => {
                self.reordered.push([NodeStep { node, step: highest }, entry])
            }
            _ => {
                self.assumed_restarts += 1;
                *pass = Pass::default();
            }
        }
    }

    /// Lets the jumps of an incarnation begin at a snapshot that ends within them. Another thread may have logged it
    /// too early or too late.
    fn shorten_jumps(&mut self, first: usize, incarnation: &[Step]) {
        let mut snapshots: Vec<&Step> = incarnation.iter().filter(|step| step.kind == StepKind::Snapshot).collect();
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
    fn advance(&mut self, step: Step) -> bool {
        let is_higher = self.highest.is_none_or(|highest| highest.index < step.index);
        if is_higher {
            self.highest = Some(step);
        }
        is_higher
    }
}
