//! Tracks when each fault of a history was in force, and whether it had an effect.
//!
//! A fault begins with its `invoke`. It ends with its completion, or at the latest with the `heal`. There are two
//! exceptions:
//!
//! - The completion of a pause only says whether the node stopped. The pause ends with its `resume`, or with the node's
//!   incarnation.
//! - The partition around the nodes that the heal leaves out has no completion. It ends when they `return`.
//!
//! Being in force excuses a system, but only an effect earns it an OK. So the two are reported separately.

use std::collections::{BTreeMap, BTreeSet};

use super::{FaultKind, FaultOp};
use crate::op::{Event, Kind, Names, Op, Process};

/// Follows the faults of a history. It holds only those in force; each caller keeps what it needs of the others.
#[derive(Clone, Debug, Default)]
pub struct FaultTimeline {
    /// The faults in force, by id.
    open: BTreeMap<u64, FaultInterval>,
    /// The partitions around left-out nodes, once the heal has passed them over.
    unhealed: Vec<FaultInterval>,
    /// The ids of the open pauses, by their node.
    pauses: BTreeMap<String, BTreeSet<u64>>,
    /// The nodes that have exited, and not started since.
    down: BTreeSet<String>,
}

/// A line of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// The op's index.
    pub index: u64,
    /// The op's time, in ns since the run began.
    pub time: u64,
}

/// A fault from its beginning up to the line that the timeline has just read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultInterval {
    /// The id of the fault.
    pub id: u64,
    /// The `f` of the fault's `invoke`.
    pub f: String,
    /// The kind of the fault's `invoke`.
    pub kind: FaultKind,
    /// The fault's node, if it hits a single one.
    pub node: Option<String>,
    /// The name of an action.
    pub action: Option<String>,
    /// The fault's aim.
    pub on: Option<String>,
    /// The line of the fault's `invoke`.
    pub began: Moment,
    /// The line at which a paused node was sent SIGCONT.
    pub resumed: Option<Moment>,
    /// What the history has shown of its effect so far.
    pub effect: Effect,
    /// Whether this is the partition around the nodes that the heal leaves out.
    outlasts_heal: bool,
}

/// Whether a fault had an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The fault has no completion.
    Unknown,
    /// The fault completed with `ok`.
    Observed,
    /// The fault completed with `info`.
    Missed,
}

/// What a line does to a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FaultChange {
    /// The fault is in force from this line on.
    Began(FaultInterval),
    /// The line is the completion of the fault with this id. For a pause, it may come before or after the end.
    Completed(u64, Effect),
    /// A paused node is sent SIGCONT. It may stay stopped for another moment.
    Resuming(FaultInterval),
    /// The line is the heal, which leaves this partition in force. The nodes behind it count as faulty from here on.
    LeftInForce(FaultInterval),
    /// The fault ends at this line.
    Ended(FaultInterval, EndedBy),
    /// The fault that seemed to begin was never in force.
    NotApplied(FaultInterval),
}

/// The line that ends a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndedBy {
    /// The fault's own completion.
    Completion,
    /// The completion of a `resume`.
    Resume,
    /// The end of a paused node's incarnation.
    Exit,
    /// The `heal`, or the `return` of the nodes that it left out.
    Heal,
    /// The `invoke` of another fault with the same id.
    Successor,
}

impl FaultTimeline {
    /// Reads any op of a history.
    pub fn observe(&mut self, op: &Op, names: &Names) -> Vec<FaultChange> {
        match (op.process, &op.event) {
            (Process::Nemesis, Event::Other(other)) => {
                self.observe_nemesis(Moment::of(op), op.kind, &FaultOp::read(&other.f, &other.value))
            }
            (Process::Node(node), Event::Other(other)) if other.f == "exit" => self.observe_exit(names.name(node)),
            (Process::Node(node), Event::Start { incarnation }) => {
                self.observe_start(names.name(node), u64::from(*incarnation))
            }
            _ => Vec::new(),
        }
    }

    /// Reads an op of the nemesis.
    pub fn observe_nemesis(&mut self, at: Moment, kind: Kind, op: &FaultOp) -> Vec<FaultChange> {
        match (op.kind(), kind, op.id) {
            (FaultKind::Heal, Kind::Ok, _) => self.heal(),
            (FaultKind::Return, Kind::Info, _) => self.end_left_out_partitions(),
            (_, _, None) => Vec::new(),
            (FaultKind::Resume, Kind::Invoke, Some(id)) => Vec::from_iter(self.resume(id, at)),
            (FaultKind::Resume, Kind::Ok | Kind::Info, Some(id)) => Vec::from_iter(self.end(id, EndedBy::Resume)),
            (other, ..) if !other.is_fault() => Vec::new(),
            (_, Kind::Invoke, Some(id)) => self.begin(id, at, op),
            (_, Kind::Fail, Some(id)) => Vec::from_iter(self.remove(id).map(FaultChange::NotApplied)),
            (fault, Kind::Ok, Some(id)) => self.complete(id, fault, Effect::Observed),
            (fault, Kind::Info, Some(id)) => self.complete(id, fault, Effect::Missed),
        }
    }

    /// Reads the `exit` of a node.
    pub fn observe_exit(&mut self, node: &str) -> Vec<FaultChange> {
        self.down.insert(node.to_owned());
        self.end_pauses(node)
    }

    /// Reads the `start` of a node.
    pub fn observe_start(&mut self, node: &str, incarnation: u64) -> Vec<FaultChange> {
        // A process can be paused before its `start` is recorded, so a start only counts in place of a missing `exit`.
        let has_exited = self.down.remove(node);
        if has_exited || incarnation <= 1 { Vec::new() } else { self.end_pauses(node) }
    }

    /// The faults that have begun and not ended.
    pub fn in_force(&self) -> impl Iterator<Item = &FaultInterval> {
        self.open.values().chain(&self.unhealed)
    }

    fn begin(&mut self, id: u64, at: Moment, op: &FaultOp) -> Vec<FaultChange> {
        let mut changes = Vec::from_iter(self.end(id, EndedBy::Successor));

        let kind = op.kind();
        let fault = FaultInterval {
            id,
            f: op.f.clone(),
            kind,
            node: op.node.clone(),
            action: op.action.clone(),
            on: op.on.clone(),
            began: at,
            resumed: None,
            effect: Effect::Unknown,
            outlasts_heal: kind == FaultKind::Partition && op.setting("shape") == Some(FaultOp::LEFT_OUT),
        };
        if let (FaultKind::Pause, Some(node)) = (kind, &op.node) {
            self.pauses.entry(node.clone()).or_default().insert(id);
        }
        self.open.insert(id, fault.clone());

        changes.push(FaultChange::Began(fault));
        changes
    }

    fn complete(&mut self, id: u64, kind: FaultKind, effect: Effect) -> Vec<FaultChange> {
        if let Some(fault) = self.open.get_mut(&id) {
            fault.effect = effect;
        }

        let mut changes = vec![FaultChange::Completed(id, effect)];
        if kind != FaultKind::Pause {
            changes.extend(self.end(id, EndedBy::Completion));
        }
        changes
    }

    fn resume(&mut self, id: u64, at: Moment) -> Option<FaultChange> {
        let pause = self.open.get_mut(&id).filter(|pause| pause.resumed.is_none())?;
        pause.resumed = Some(at);
        Some(FaultChange::Resuming(pause.clone()))
    }

    fn heal(&mut self) -> Vec<FaultChange> {
        self.pauses.clear();

        let mut changes = Vec::new();
        for fault in std::mem::take(&mut self.open).into_values() {
            if fault.outlasts_heal {
                self.unhealed.push(fault.clone());
                changes.push(FaultChange::LeftInForce(fault));
            } else {
                changes.push(FaultChange::Ended(fault, EndedBy::Heal));
            }
        }
        changes
    }

    /// Ends the partitions around the nodes that the heal left out, because these return.
    fn end_left_out_partitions(&mut self) -> Vec<FaultChange> {
        // After a heal that was not `ok`, the partition is still among the others.
        let ids = Vec::from_iter(self.open.values().filter(|fault| fault.outlasts_heal).map(|fault| fault.id));
        let mut changes = Vec::from_iter(ids.into_iter().filter_map(|id| self.end(id, EndedBy::Heal)));
        changes.extend(self.unhealed.drain(..).map(|fault| FaultChange::Ended(fault, EndedBy::Heal)));
        changes
    }

    fn end_pauses(&mut self, node: &str) -> Vec<FaultChange> {
        let ids = self.pauses.remove(node).unwrap_or_default();
        ids.into_iter().filter_map(|id| self.end(id, EndedBy::Exit)).collect()
    }

    fn end(&mut self, id: u64, by: EndedBy) -> Option<FaultChange> {
        self.remove(id).map(|fault| FaultChange::Ended(fault, by))
    }

    fn remove(&mut self, id: u64) -> Option<FaultInterval> {
        let fault = self.open.remove(&id)?;
        if let Some(pauses) = fault.node.as_ref().and_then(|node| self.pauses.get_mut(node)) {
            pauses.remove(&id);
        }
        Some(fault)
    }
}

impl FaultInterval {
    /// The fault's name with its id: `pause #1`, `action compact #4`.
    pub fn label(&self) -> String {
        match &self.action {
            Some(action) => format!("action {action} #{}", self.id),
            None => format!("{} #{}", self.f, self.id),
        }
    }
}

impl Moment {
    /// The line with this index and this time, in ns.
    pub fn new(index: u64, time: u64) -> Self {
        Self { index, time }
    }

    /// The line of an op.
    #[inline]
    pub fn of(op: &Op) -> Self {
        Self { index: op.index, time: op.time }
    }
}
