//! Overtime: if a requested fault has had no effect, the main phase goes on and repeats it, under writes and for longer each time.

use std::collections::BTreeMap;

use temblor_workloads::plan::Fault;

use super::conductor::Conductor;
use super::fault_ids;
use super::node::Stage;
use super::phases::Phase;
use super::schedule::ScheduleEntry;
use crate::host::text::counted;

/// The interval between two writes at each node, in ns.
const WRITE_NS: u64 = 10_000_000;
/// The most repetitions for one name.
const REPETITIONS: u32 = 4;
/// The first one lasts for this part of the bound.
const FIRST_PART: u64 = 15;

/// The repetitions so far.
#[derive(Debug, Default)]
pub(super) struct Overtime {
    /// The latest end, in ns, once it has begun.
    pub until_ns: Option<u64>,
    /// The position in the plan of each repeated fault, by the id of its repetition.
    repeated: BTreeMap<u32, usize>,
    /// How often each requested name was repeated.
    tries: BTreeMap<String, u32>,
}

impl<'a> Conductor<'a> {
    /// The fault of the plan or of a script that has this id, or that was repeated under it.
    pub(super) fn planned(&self, id: u32) -> Option<&Fault> {
        let faults = &self.task.plan.faults;
        self.overtime
            .repeated
            .get(&id)
            .map(|at| &faults[*at])
            .or_else(|| faults.iter().find(|fault| fault.id == id))
            .or_else(|| self.scripts.faults.get(&id).map(|fault| &**fault))
    }

    /// Goes on for a moment, if that is needed and allowed. Returns whether it does.
    pub(super) fn work_overtime(&mut self) -> bool {
        let Some(bound_us) = self.task.plan.surroundings.overtime_us.filter(|_| self.task.is_real) else {
            return false;
        };
        let is_busy = self.overtime.until_ns.is_some() && !self.is_nemesis_idle();
        let missing = self.missing_effect();
        if !is_busy && missing.is_none()
            || self.scenes.is_cut_short
            || self.has_change()
            || self.overtime.until_ns.is_some_and(|until_ns| self.now_ns >= until_ns)
        {
            let count = self.overtime.repeated.len();
            let note = || {
                format!(
                    "the run went on for {}, since requested ones had had no effect",
                    counted(count, "more fault", "more faults")
                )
            };
            self.report.notes.extend((count > 0).then(note));
            return false;
        }
        if self.overtime.until_ns.is_none() {
            self.overtime.until_ns = Some(self.now_ns + bound_us * 1_000);
            self.faults.keys().for_each(|id| self.schedule.push(self.now_ns, ScheduleEntry::Lift(*id)));
        }
        let is_calm = self.is_nemesis_idle() && self.nodes.iter().all(|node| node.stage != Stage::Starting);
        if let Some((name, at)) = missing.filter(|_| is_calm) {
            let tries = self.overtime.tries.entry(name.clone()).or_default();
            let for_us = ((bound_us / FIRST_PART) << *tries).max(4);
            *tries += 1;
            // The id after the plan's is that of the cut for good.
            let id = fault_ids::unused(self.task.plan, 1 + self.overtime.repeated.len());
            self.overtime.repeated.insert(id, at);
            let fault = self.task.plan.faults[at].repeated(id, for_us).expect("it was chosen for that");
            self.inject(&fault, self.task.plan.faults[at].on.as_ref());
        }
        for node in 0..self.nodes.len() {
            if !self.is_asked_since(node, 0) && self.nodes[node].stage == Stage::Ready {
                self.probe(node);
            }
        }
        self.probe_rounds += 1;
        self.phase = Phase::Main(self.now_ns + WRITE_NS);
        true
    }

    /// A requested name without an effect, and the position of a fault to repeat for it. A fault in force may still have one.
    fn missing_effect(&self) -> Option<(&'a String, usize)> {
        let plan = self.task.plan;
        let hopeful = self.recorder.effective.iter().flatten().chain(self.faults.keys());
        let hopeful = Vec::from_iter(hopeful.filter_map(|id| self.planned(*id)));
        let is_missing = |name: &&String| {
            self.overtime.tries.get(*name).is_none_or(|tries| *tries < REPETITIONS)
                && !hopeful.iter().any(|fault| fault.is_meant_by(name))
        };
        let repeatable =
            |name: &str| plan.faults.iter().position(|fault| fault.is_meant_by(name) && fault.repeated(0, 4).is_some());
        plan.requested.iter().filter(is_missing).find_map(|name| Some((name, repeatable(name)?)))
    }
}
