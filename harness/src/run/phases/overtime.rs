//! Overtime: if a requested fault has had no effect, the main phase goes on and repeats it, under writes and for longer each time.
//! It also repeats the plan's faults for a suite that takes longer than the plan.

use std::collections::BTreeMap;

use temblor_workloads::chance::mix;
use temblor_workloads::plan::Fault;

use super::Phase;
use crate::host::text::counted;
use crate::run::conductor::Conductor;
use crate::run::nemesis::{Nemesis, fault_ids};
use crate::run::nodes::state::Stage;

/// The interval between two writes at each node, in ns.
const WRITE_NS: u64 = 10_000_000;
/// The most repetitions for one name.
const REPETITIONS: u32 = 4;
/// The first one lasts for this part of the bound.
const FIRST_PART: u64 = 15;
/// The most faults for a long suite, and the longest calm before each, in ns.
const COVERING_MAX: usize = 200;
const CALM_MAX_NS: u64 = 1_000_000_000;

/// The repetitions so far.
#[derive(Debug, Default)]
pub(in crate::run) struct Overtime {
    /// The latest end, in ns, once it has begun.
    pub until_ns: Option<u64>,
    /// The position in the plan of each repeated fault, by the id of its repetition.
    pub repeated: BTreeMap<u32, usize>,
    /// How often each requested name was repeated.
    tries: BTreeMap<String, u32>,
    /// When the next fault for a long suite is due, in ns, and how many there were.
    cover_ns: Option<u64>,
    covering: usize,
}

impl Overtime {
    pub fn has_begun(&self) -> bool {
        self.until_ns.is_some() || self.cover_ns.is_some()
    }
}

impl<'a> Conductor<'a> {
    /// The fault of the plan or of a script that has this id, or that was repeated under it.
    pub(in crate::run) fn planned(&self, id: u32) -> Option<&Fault> {
        fault_ids::find(id, self.task.plan, &self.phases, &self.scripts)
    }

    /// Goes on for a moment while the first execution of some load has not yet run for as long as it took before the faults. The run
    /// would wait for it anyway. Returns whether it does.
    pub(super) fn cover_load(&mut self) -> bool {
        let (plan, count) = (self.task.plan, self.phases.overtime.covering);
        let is_allowed = self.follows_contact()
            && self.has_only_tests()
            && !plan.scenes.is_empty()
            && self.phases.overtime.until_ns.is_none();
        if !is_allowed || self.phases.is_in_a_hurry() || self.nemesis.has_change() || self.scripts.has_faults() {
            return false;
        }
        let repeatable = Vec::from_iter((0..plan.faults.len()).filter(|at| plan.faults[*at].repeated(0, 4).is_some()));
        if repeatable.is_empty() || count == COVERING_MAX || !self.has_uncovered_load() {
            self.forget_readiness();
            let note = || {
                format!(
                    "the run was extended by {}, because a test outlasted the plan",
                    counted(count, "more fault", "more faults")
                )
            };
            self.report.notes.extend((count > 0).then(note));
            return false;
        }
        if self.phases.overtime.cover_ns.is_none() {
            self.with_nemesis(Nemesis::lift_all);
        }
        let is_ready = self.nemesis.is_idle()
            && self.nodes.iter().all(|node| node.stage != Stage::Starting)
            && self.are_all_ready();
        match self.phases.overtime.cover_ns.filter(|_| is_ready) {
            None => self.phases.overtime.cover_ns = Some(self.now_ns + mix(plan.seed, &[count as u64]) % CALM_MAX_NS),
            Some(due_ns) if self.now_ns < due_ns => {}
            Some(_) => {
                self.forget_readiness();
                (self.phases.overtime.covering, self.phases.overtime.cover_ns) =
                    (count + 1, Some(self.now_ns + CALM_MAX_NS));
                let at = repeatable[count % repeatable.len()];
                self.repeat(at, plan.faults[at].for_us.unwrap_or(plan.length_us / 4).max(4));
            }
        }
        self.phases.current = Phase::Main(self.now_ns + WRITE_NS);
        true
    }

    /// Injects the fault at this position of the plan once more.
    fn repeat(&mut self, at: usize, for_us: u64) {
        // The id after the plan's is that of the cut for good.
        let id = fault_ids::unused(self.task.plan, 1 + self.phases.overtime.repeated.len());
        self.phases.overtime.repeated.insert(id, at);
        let fault = self.task.plan.faults[at].repeated(id, for_us).expect("it was chosen for that");
        self.inject(&fault);
    }

    /// Goes on for a moment, if that is needed and allowed. Returns whether it does.
    pub(super) fn work_overtime(&mut self) -> bool {
        let Some(bound_us) = self.task.plan.surroundings.overtime_us.filter(|_| self.task.is_real) else {
            return false;
        };
        let is_busy = self.phases.overtime.until_ns.is_some() && !self.nemesis.is_idle();
        let missing = self.missing_effect();
        if !is_busy && missing.is_none()
            || self.phases.scenes.is_cut_short
            || self.nemesis.has_change()
            || self.phases.overtime.until_ns.is_some_and(|until_ns| self.now_ns >= until_ns)
        {
            let count = self.phases.overtime.repeated.len() - self.phases.overtime.covering;
            let note = || {
                format!(
                    "the run was extended by {}, because requested faults had no effect",
                    counted(count, "more fault", "more faults")
                )
            };
            self.report.notes.extend((count > 0).then(note));
            return false;
        }
        if self.phases.overtime.until_ns.is_none() {
            self.phases.overtime.until_ns = Some(self.now_ns + bound_us * 1_000);
            self.with_nemesis(Nemesis::lift_all);
        }
        let is_calm = self.nemesis.is_idle() && self.nodes.iter().all(|node| node.stage != Stage::Starting);
        if let Some((name, at)) = missing.filter(|_| is_calm) {
            let tries = self.phases.overtime.tries.entry(name.clone()).or_default();
            let for_us = ((bound_us / FIRST_PART) << *tries).max(4);
            *tries += 1;
            self.repeat(at, for_us);
        }
        for node in 0..self.nodes.len() {
            if !self.is_busy_since(node, 0) && self.nodes[node].stage == Stage::Ready {
                self.probe(node);
            }
        }
        self.phases.probe_rounds += 1;
        self.phases.current = Phase::Main(self.now_ns + WRITE_NS);
        true
    }

    /// A requested name without an effect, and the position of a fault to repeat for it. A fault in force may still have one.
    fn missing_effect(&self) -> Option<(&'a String, usize)> {
        let plan = self.task.plan;
        let hopeful = self.recorder.effective.iter().flatten().copied().chain(self.nemesis.running_ids());
        let hopeful = Vec::from_iter(hopeful.filter_map(|id| self.planned(id)));
        let is_missing = |name: &&String| {
            self.phases.overtime.tries.get(*name).is_none_or(|tries| *tries < REPETITIONS)
                && !hopeful.iter().any(|fault| fault.is_meant_by(name))
        };
        let repeatable =
            |name: &str| plan.faults.iter().position(|fault| fault.is_meant_by(name) && fault.repeated(0, 4).is_some());
        plan.requested.iter().filter(is_missing).find_map(|name| Some((name, repeatable(name)?)))
    }
}
