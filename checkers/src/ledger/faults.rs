//! Records what the nemesis did: which faults are in force, which had an effect, and which exits a kill explains.
//! Checkers use this to excuse a system, and to list the faults in a witness.
//!
//! A nemesis op is an `invoke` when a fault begins, `ok` if it had an effect, `info` if none was seen, and `fail` if it
//! was not applied. [`FaultTimeline`] turns these ops, and the starts and exits of nodes, into [`FaultChange`]s, which
//! this file applies. A fault has a name (its `f`, such as `loss`) and a class (such as `link`).

mod effects;
mod recorded;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::fault_free::{FaultFreePeriods, Harm};
pub(crate) use crate::faults::Moment;
use crate::faults::{Effect, FaultChange, FaultKind, FaultOp, FaultTimeline};
use crate::op::{Kind, Names};
use crate::status::ProcessStatus;
use crate::text::shortened;
use effects::Effects;
pub(crate) use recorded::RecordedFault;

/// How many faults to keep for witnesses, and how many to track at the same time. Any others are only counted.
const MAX_FAULTS: usize = 1024;

/// Everything that the nemesis did.
#[derive(Default)]
pub(crate) struct FaultLedger {
    /// Decides when faults begin and end.
    timeline: FaultTimeline,
    /// The faults in force, by id.
    open: BTreeMap<u64, RecordedFault>,
    /// The first faults that have ended.
    past: Vec<RecordedFault>,
    /// The faults beyond the limit of `past` that affect time. They are all kept, since each may excuse a leader.
    overflow_time_faults: Vec<RecordedFault>,
    /// Whether more faults were in force at once than the ledger tracks.
    pub has_dropped: bool,
    /// Counts the faults that had an effect, and keeps the reasons of those that had none.
    pub effects: Effects,
    /// The beginnings of the faults that may have made a clock wrong, by their names and ids.
    pub clock_faults: BTreeMap<String, BTreeMap<u64, Moment>>,
    /// The line of the first fault with each name, and of the first one in each class.
    pub first_lines: BTreeMap<String, u64>,
    /// The periods in which faults could have lost messages, which statistics leave out.
    pub fault_free: FaultFreePeriods,
    /// Kills without an exit so far, by the node's name.
    pending_kills: BTreeMap<String, u64>,
    /// The ids of the faults that hit a single daemon rather than a whole node.
    process_faults: BTreeSet<u64>,
    /// The ids of the faults that change the membership or a node's version.
    reconfigurations: BTreeSet<u64>,
    /// How many faults have begun.
    begun: u64,
    /// The index of the first message that the history mentioned after the last fault ended.
    first_undisturbed: usize,
}

/// A summary of the faults at some moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FaultState {
    /// How many faults have begun so far.
    pub begun: u64,
    /// Whether a fault is in force.
    pub in_force: bool,
}

/// How far the file has been read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadPosition {
    pub line: Moment,
    /// How many messages the history has mentioned so far.
    pub messages: usize,
}

impl FaultLedger {
    /// Whether no fault has been in force since the history first mentioned this message.
    #[inline]
    pub(crate) fn is_fault_free_since(&self, message_index: usize) -> bool {
        self.open.is_empty() && message_index >= self.first_undisturbed
    }

    /// A summary of the faults at this moment.
    pub(crate) fn fault_state(&self) -> FaultState {
        FaultState { begun: self.begun, in_force: !self.open.is_empty() }
    }

    /// The faults that are in force.
    pub(crate) fn in_force(&self) -> impl Iterator<Item = &RecordedFault> {
        self.open.values()
    }

    /// Whether the fault with this id is in force.
    pub(crate) fn is_in_force(&self, id: u64) -> bool {
        self.open.contains_key(&id)
    }

    /// The name of the fault with this id, while it is in force.
    pub(crate) fn name(&self, id: u64) -> Option<&str> {
        self.open.get(&id).map(|fault| &*fault.f)
    }

    /// Whether the fault with this id hit a single process.
    pub(crate) fn is_of_process(&self, id: u64) -> bool {
        self.process_faults.contains(&id)
    }

    /// All faults so far.
    pub(crate) fn all(&self) -> impl Iterator<Item = &RecordedFault> {
        self.past.iter().chain(self.open.values())
    }

    /// All faults so far that suspend a node or make a clock wrong, however many there are.
    pub(crate) fn all_that_affect_time(&self) -> impl Iterator<Item = &RecordedFault> {
        self.all().filter(|fault| fault.affects_time()).chain(&self.overflow_time_faults)
    }

    /// All faults in the order of their requests, including those that were never healed.
    pub(crate) fn into_all(self) -> Vec<RecordedFault> {
        let mut all = self.past;
        all.extend(self.open.into_values());
        all.sort_by_key(|fault| fault.began.index);
        all
    }

    /// Whether a kill explains this exit of a node. Each kill explains one exit.
    pub(crate) fn explains_exit(&mut self, node: &str, status: Option<ProcessStatus>) -> bool {
        let outstanding = self.pending_kills.get_mut(node).filter(|kills| **kills > 0);
        match outstanding {
            Some(kills) if status.is_none_or(|status| status == ProcessStatus::KILLED) => {
                *kills -= 1;
                true
            }
            _ => false,
        }
    }

    /// Forgets the pending kills of a node whose name a new member has taken over.
    pub(crate) fn forget_kills(&mut self, node: &str) {
        self.pending_kills.remove(node);
    }

    /// Records the exit of a node, by a fault or not. The messages that it still had to forward are lost.
    pub(crate) fn exited(&mut self, node: &str, at: ReadPosition) {
        self.fault_free.begins(None, Harm::Loses, at.line.time);
        for change in self.timeline.observe_exit(node) {
            self.apply(&change, at);
        }
    }

    /// Records the start of a node, which may end the fault that kept it down.
    pub(crate) fn started(&mut self, node: &str, incarnation: u32, at: ReadPosition) {
        for change in self.timeline.observe_start(node, incarnation.into()) {
            self.apply(&change, at);
        }
    }

    /// Records an op of the nemesis, whose evidence is in `value`. Returns what it has changed.
    pub(crate) fn record_op(
        &mut self,
        kind: Kind,
        op: &FaultOp,
        value: &Value,
        at: ReadPosition,
        names: &Names,
    ) -> Vec<FaultChange> {
        if op.kind().is_fault() {
            match kind {
                Kind::Invoke => self.count_invocation(op, at.line),
                Kind::Ok => self.record_effect(op, value, names),
                Kind::Info => self.effects.add_miss(op, value),
                Kind::Fail => {
                    self.effects.add_miss(op, value);
                    self.cancel_kill(op);
                }
            }
        }

        let changes = self.timeline.observe_nemesis(at.line, kind, op);
        for change in &changes {
            match change {
                FaultChange::Began(fault) => self.begin(RecordedFault::new(fault, op, names), op),
                change => self.apply(change, at),
            }
        }
        changes
    }

    /// Records the `invoke` of a fault. A kill then explains its node's next exit.
    fn count_invocation(&mut self, op: &FaultOp, at: Moment) {
        self.begun += 1;
        for name in [Some(&op.f), op.class.as_ref()].into_iter().flatten() {
            if self.first_lines.len() < MAX_FAULTS && !self.first_lines.contains_key(name) {
                self.first_lines.insert(name.clone(), at.index);
            }
        }
        if let (FaultKind::Kill, Some(node)) = (op.kind(), &op.node) {
            *self.pending_kills.entry(node.clone()).or_default() += 1;
        }

        // An op without an id is not on the timeline, so nothing ends it.
        if op.id.is_none() {
            self.fault_free.begins(None, harm(op.kind()), at.time);
        }
    }

    /// Withdraws a kill that failed, so that it explains no exit.
    fn cancel_kill(&mut self, op: &FaultOp) {
        if op.kind() == FaultKind::Kill
            && let Some(node) = &op.node
            && let Some(kills) = self.pending_kills.get_mut(node)
        {
            *kills = kills.saturating_sub(1);
        }
    }

    /// Records an `ok`. The op may be a step of a parent fault, such as one kill of a crash loop.
    fn record_effect(&mut self, op: &FaultOp, value: &Value, names: &Names) {
        let parent_id = op.of;

        // A step of a reconfiguration is not counted as a fault. Its names are marked as exercised, except for a kill,
        // which is not one that the user asked for.
        if parent_id.is_some_and(|id| self.reconfigurations.contains(&id)) {
            if op.kind() != FaultKind::Kill {
                self.effects.add_names(op);
            }
            return;
        }

        self.effects.add(op);
        if let Some(parent) = parent_id.and_then(|id| self.open.get_mut(&id)) {
            parent.has_killed = true;
        }
        if let Some(fault) = op.id.and_then(|id| self.open.get_mut(&id)) {
            // A fault that waited for a call on many links now knows the one that it hit.
            fault.narrow_to_call(value, names);
        }
    }

    /// Starts tracking a fault that has come into force.
    fn begin(&mut self, fault: RecordedFault, op: &FaultOp) {
        self.fault_free.begins(Some(fault.id), harm(fault.kind), fault.began.time);
        if fault.kind.is_change() {
            self.reconfigurations.insert(fault.id);
        }

        // The fault of one process excuses lines in the logs of the others, so it is never dropped.
        if fault.process.is_some() {
            self.process_faults.insert(fault.id);
        } else if self.open.len() >= MAX_FAULTS {
            self.has_dropped = true;
            return;
        }

        if op.class.as_deref() == Some("clock") && self.clock_faults.len() < MAX_FAULTS {
            self.clock_faults.entry(shortened(&fault.f)).or_default().insert(fault.id, fault.began);
        }
        self.open.insert(fault.id, fault);
    }

    /// Applies any change on the timeline other than the beginning of a fault.
    fn apply(&mut self, change: &FaultChange, at: ReadPosition) {
        match change {
            FaultChange::Completed(id, effect) => {
                let fault = self.open.get_mut(id).or_else(|| self.past.iter_mut().rfind(|fault| fault.id == *id));
                if let Some(fault) = fault {
                    fault.effect = *effect;
                }
                if *effect == Effect::Missed {
                    self.forget_clock_fault(*id);
                }
            }

            // A partition that the final heal leaves in force is treated as ended: only faulty nodes are behind it, and
            // it excuses nothing at the others.
            FaultChange::LeftInForce(fault) => {
                self.open.entry(fault.id).and_modify(|fault| fault.outlasts_heal = true);
                self.end(fault.id, at);
            }
            FaultChange::Ended(fault, _) => self.end(fault.id, at),
            FaultChange::NotApplied(fault) => {
                self.open.remove(&fault.id);
                self.fault_free.cancelled(fault.id);
                self.forget_clock_fault(fault.id);
            }
            FaultChange::Began(_) | FaultChange::Resuming(_) => {}
        }
    }

    /// Removes a fault that had no effect from `clock_faults`.
    fn forget_clock_fault(&mut self, id: u64) {
        // A name without faults must not count towards the bound on names.
        self.clock_faults.retain(|_, faults| {
            faults.remove(&id);
            !faults.is_empty()
        });
    }

    /// Moves a fault from `open` to `past`.
    fn end(&mut self, id: u64, at: ReadPosition) {
        self.fault_free.ends(id, at.line.time);
        let Some(mut fault) = self.open.remove(&id) else { return };

        fault.ended = Some(at.line);
        self.first_undisturbed = at.messages;
        if self.past.len() < MAX_FAULTS {
            self.past.push(fault);
        } else if fault.affects_time() {
            self.overflow_time_faults.push(fault);
        }
    }
}

/// A paused node loses nothing. Every other fault may lose a frame, or its connection.
fn harm(kind: FaultKind) -> Harm {
    match kind {
        FaultKind::Pause | FaultKind::Stutter | FaultKind::PauseProcess => Harm::Delays,
        _ => Harm::Loses,
    }
}
