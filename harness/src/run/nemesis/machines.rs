//! Faults that last for a while on one machine: its disk is full, slow or failing, or its clock is wrong.
//!
//! A node may stop when its disk reports an error or has damaged a file. The history says from when on (`impaired`). If it stops during
//! such an error, it is restarted when the fault is lifted, as its operator would do.

use serde_json::{Value, json};
use temblor_checkers::header::Crashes;
use temblor_workloads::faults::{class_of, name_of};
use temblor_workloads::plan::Kind;

use super::{AWAITED_MAX_NS, AWAITED_NS, Active, What};
use crate::run::conductor::Conductor;
use crate::run::nodes::state::Stage;
use crate::run::order::Order;
use crate::run::phases::Phase;
use crate::run::recorder::Type;
use crate::run::schedule::ScheduleEntry;

/// Such a fault in force.
#[derive(Clone, Debug)]
pub(super) struct Degradation {
    pub node: usize,
    /// Whether it has made a call fail.
    has_failed: bool,
    /// Whether the node has stopped since.
    has_stopped: bool,
    /// Whether it is for a single call, which has come.
    pub is_ending: bool,
}

impl Conductor<'_> {
    /// Begins such a fault. Disk and clock are there while the node is down, too.
    pub(super) fn degrade(&mut self, id: u32, kind: &Kind) -> Result<(), String> {
        let (f, node) = (name_of(kind), self.named(kind.target().expect("it is a fault of one machine"))?);
        let mut value = json!({ "id": id, "class": class_of(kind), "node": self.name(node) });
        if let Value::Object(mut numbers) = json!(kind)[f].take() {
            // The evidence has the call that was met.
            numbers.retain(|key, _| key != "node" && key != "at");
            merge(&mut value, Value::Object(numbers));
        }
        self.recorder.nemesis(Type::Invoke, f, &value);
        let what = What::Machine(Degradation { node, has_failed: false, has_stopped: false, is_ending: false });
        self.faults.insert(id, Active { f, value, what });
        self.orders.push(Order::Degrade { fault: id, node, kind: kind.clone() });
        Ok(())
    }

    pub(super) fn lift_degradation(&mut self, id: u32) {
        let Some(Active { what: What::Machine(degradation), f, .. }) = self.faults.get(&id) else { return };
        let (node, state) = (degradation.node, &self.nodes[degradation.node]);
        // Programs read their files while they start, and some take long until then.
        let is_starting = state.stage == Stage::Starting && self.now_ns - state.started_ns < AWAITED_MAX_NS;
        if *f == "read-error" && is_starting && !degradation.has_failed && !self.phases.heals() {
            return self.schedule.push(self.now_ns + AWAITED_NS, ScheduleEntry::Lift(id));
        }
        self.orders.push(Order::Restore { fault: id, node });
    }

    /// Handles the end of such a fault.
    pub(in crate::run) fn restored(&mut self, id: u32, evidence: Value, has_bitten: bool) {
        let Some(Active { what: What::Machine(degradation), value, f }) = self.faults.get_mut(&id) else { return };
        merge(value, evidence);
        let (f, Degradation { node, has_failed, has_stopped, .. }) = (*f, degradation.clone());
        self.conclude(id, has_bitten);
        let is_claimed = has_failed && self.recovers_from(f);
        if is_claimed && self.nodes[node].impaired_by == Some(id) {
            self.nodes[node].restored_ns = Some(self.now_ns);
        }
        if has_stopped && self.task.header.crashes == Crashes::Recover && self.nodes[node].stage == Stage::Down {
            self.restart_stopped(id, f, node);
        } else if is_claimed && self.nodes[node].is_up() {
            self.begin_probation(id, f, node);
        }
    }

    /// Records that a fault has given a node a reason to stop.
    pub(in crate::run) fn impair(&mut self, id: u32, node: usize) {
        let is_single = self.planned(id).and_then(|fault| fault.on.as_ref()).is_some_and(|aim| aim.at.is_some());
        if let Some(Active { what: What::Machine(degradation), .. }) = self.faults.get_mut(&id) {
            (degradation.has_failed, degradation.is_ending) = (true, is_single);
            // After a short write, the program gets a moment to try the rest.
            is_single.then(|| self.schedule.push(self.now_ns + AWAITED_NS, ScheduleEntry::Lift(id)));
        }
        (self.nodes[node].impaired_by, self.nodes[node].restored_ns) = (Some(id), None);
        if self.planned(id).is_some_and(|of| matches!(of.fault, Kind::DiskFull { .. } | Kind::FsyncError { .. })) {
            self.nodes[node].failed_write = Some(id);
        }
        self.note_disruption();
        self.recorder.nemesis(Type::Info, "impaired", &json!({ "of": id, "node": self.name(node) }));
    }

    /// Handles such a node that has exited by itself.
    pub(in crate::run) fn stopped_itself(&mut self, node: usize, status: &str) {
        let Some(cause) = self.nodes[node].impaired_by else { return };
        let fault = self.planned(cause).map(|fault| fault.fault.clone());
        let fault = fault.as_ref();
        let (name, f) = (self.name(node), fault.map_or("fault", name_of));
        let restored_ns = self.nodes[node].restored_ns;
        if restored_ns.is_some_and(|restored_ns| self.nodes[node].started_ns >= restored_ns) {
            return self.explain(node, format!("exited ({status}) when it was restarted after {f} #{cause}"));
        }
        let note =
            format!("{name} stopped ({status}) after {f} #{cause}; a node may do so, and is faulty while it is down");
        if !self.report.notes.contains(&note) && !self.nodes[node].has_memory_error {
            self.report.notes.push(note);
        }
        let mut is_awaited = false;
        for active in self.faults.values_mut() {
            if let What::Machine(degradation @ Degradation { has_failed: true, .. }) = &mut active.what
                && degradation.node == node
            {
                (degradation.has_stopped, is_awaited) = (true, true);
            }
        }
        // A node may take a moment to give up. But it gets one more start for each error, not an endless loop of them.
        let is_error = fault.is_some_and(|kind| !kind.damages());
        let is_first = self.nodes[node].stopped_after.replace(cause) != Some(cause);
        let is_in_time =
            !self.phases.heals() || restored_ns.is_some() && matches!(self.phases.current(), Phase::Healing { .. });
        let is_due = is_first || restored_ns.is_some();
        if is_error && is_due && !is_awaited && is_in_time && self.task.header.crashes == Crashes::Recover {
            self.restart_stopped(cause, f, node);
        }
    }

    /// Names the nodes that may be serving from memory what their disks have refused.
    pub(in crate::run) fn note_untested_durability(&mut self) {
        for node in 0..self.nodes.len() {
            let failed_write = self.nodes[node].failed_write.filter(|_| self.nodes[node].is_up());
            if let Some(fault) = failed_write.and_then(|id| self.planned(id)) {
                let (name, f, id) = (self.name(node), name_of(&fault.fault), fault.id);
                let note = format!(
                    "{name} never restarted after {f} #{id}, so this run can't show whether its disk lacks data"
                );
                self.report.notes.push(note);
            }
        }
    }
}

/// Adds the keys of one object to another.
pub(super) fn merge(value: &mut Value, more: Value) {
    if let (Value::Object(value), Value::Object(more)) = (value, more) {
        value.extend(more);
    }
}
