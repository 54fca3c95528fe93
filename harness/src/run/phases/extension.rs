//! Extends the main phase beyond the end of its plan.
//!
//! The plan's faults are repeated for two reasons, in this order:
//! 1. A load test outlasts the plan. More faults cover the rest of that test.
//! 2. A fault that the user requested by name has had no effect, so the run would prove nothing about it. The fault is
//!    repeated under writes, for twice as long each time.
//!
//! The entry points are `cover_long_test` and `repeat_ineffective_faults`. Each call extends the phase by a few
//! milliseconds, after which the conductor calls them again. Once both return false, the heal begins.
//!
//! Their state is `phases.extension`. To cover a test means to inject faults for as long as it runs.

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
/// The maximum number of repetitions for one requested fault name.
const REPETITIONS_MAX: u32 = 4;
/// The first repetition lasts for the time limit of the extension divided by this, so that four of them fill it: 1 + 2
/// + 4 + 8.
const FIRST_DURATION_DIVISOR: u64 = 15;
/// The maximum number of faults that cover a long test.
const COVERING_MAX: usize = 200;
/// The minimum duration of a repeated fault, in us.
const DURATION_MIN_US: u64 = 4;
/// The longest pause before each fault that covers a long test, in ns.
const PAUSE_MAX_NS: u64 = 1_000_000_000;

/// The faults that have been repeated after the end of the plan.
#[derive(Debug, Default)]
pub(in crate::run) struct Extension {
    /// The deadline for repeating ineffective faults, in ns, once that has begun.
    pub repeat_deadline_ns: Option<u64>,
    /// The position in the plan of each repeated fault, by the id of its repetition.
    pub repeated: BTreeMap<u32, usize>,
    /// How often each requested name was repeated.
    repetitions: BTreeMap<String, u32>,
    /// When the next fault that covers a long test is due, in ns.
    next_cover_ns: Option<u64>,
    /// The number of faults that have covered a long test.
    cover_count: usize,
}

impl Extension {
    /// Whether the main phase has been extended, for either reason.
    pub fn has_begun(&self) -> bool {
        self.repeat_deadline_ns.is_some() || self.next_cover_ns.is_some()
    }
}

impl<'a> Conductor<'a> {
    /// The fault of the plan or of a script that has this id, or that was repeated under it.
    pub(in crate::run) fn fault_by_id(&self, id: u32) -> Option<&Fault> {
        fault_ids::find(id, self.task.plan, &self.phases, &self.scripts)
    }

    /// Extends the main phase while a load test is in its first execution, for at most as long as the same test took
    /// when it passed before the faults. The run would wait for it anyway. Returns whether the phase was extended.
    pub(super) fn cover_long_test(&mut self) -> bool {
        let plan = self.task.plan;
        if !self.may_cover_long_test() {
            return false;
        }

        // Covering ends when the test or the supply of faults does. Pending readiness checks are then cancelled.
        let count = self.phases.extension.cover_count;
        let repeatable = Vec::from_iter((0..plan.faults.len()).filter(|at| is_repeatable(&plan.faults[*at])));
        if repeatable.is_empty() || count == COVERING_MAX || !self.has_long_load_test() {
            self.reset_readiness_checks();
            if count > 0 {
                let faults = counted(count, "more fault", "more faults");
                self.report.notes.push(format!("the run was extended by {faults}, because a test outlasted the plan"));
            }
            return false;
        }

        // The first call ends the faults that the plan has left active.
        if self.phases.extension.next_cover_ns.is_none() {
            self.with_nemesis(Nemesis::heal_all);
        }
        self.repeat_after_pause(repeatable[count % repeatable.len()]);
        self.phases.current = Phase::Main(self.now_ns + WRITE_NS);
        true
    }

    /// Whether this run may repeat faults to cover a long test.
    fn may_cover_long_test(&self) -> bool {
        // Covering applies to plans with scenes, whose only load is the user's tests that run during the faults.
        let has_load_tests = self.tracks_test_traffic();
        let applies = has_load_tests && self.has_only_tests() && !self.task.plan.scenes.is_empty();
        let is_repeating_ineffective_faults = self.phases.extension.repeat_deadline_ns.is_some();

        // Covering stops if the plan was interrupted or cut short. It also yields to a membership change that is under
        // way, and to the user's scripts that request their own faults.
        applies
            && !is_repeating_ineffective_faults
            && !self.phases.is_plan_abandoned()
            && !self.nemesis.has_membership_change()
            && !self.scripts.has_faults()
    }

    /// Covers a long test with the plan's fault at index `at`, once the system has been ready for a random pause.
    fn repeat_after_pause(&mut self, at: usize) {
        let plan = self.task.plan;
        let count = self.phases.extension.cover_count;
        // `are_all_ready` also starts the nodes' readiness checks. Their successes count until they are reset.
        let is_ready = self.is_between_faults() && self.are_all_ready();

        match self.phases.extension.next_cover_ns {
            Some(due_ns) if is_ready && self.now_ns < due_ns => {}
            Some(_) if is_ready => {
                self.reset_readiness_checks();
                self.phases.extension.cover_count += 1;
                // This pause applies only if the fault is over by the next call. Otherwise the last arm replaces it.
                self.phases.extension.next_cover_ns = Some(self.now_ns + PAUSE_MAX_NS);
                self.repeat_fault(at, plan.faults[at].for_us.unwrap_or(plan.length_us / 4).max(DURATION_MIN_US));
            }
            // The pause starts over for as long as the system is not ready.
            _ => {
                self.phases.extension.next_cover_ns = Some(self.now_ns + mix(plan.seed, &[count as u64]) % PAUSE_MAX_NS)
            }
        }
    }

    /// Whether no fault is active and no node is starting.
    fn is_between_faults(&self) -> bool {
        self.nemesis.is_idle() && self.nodes.iter().all(|node| node.stage != Stage::Starting)
    }

    /// Injects the fault at this position of the plan once more.
    fn repeat_fault(&mut self, at: usize, for_us: u64) {
        // Take the nth id that the plan does not use. The 0th is reserved for the partition that cuts off the nodes
        // that stay faulty after the heal.
        let id = fault_ids::unused(self.task.plan, 1 + self.phases.extension.repeated.len());
        self.phases.extension.repeated.insert(id, at);
        let fault = self.task.plan.faults[at].repeated(id, for_us).expect("it was chosen for that");
        self.inject(&fault);
    }

    /// Extends the main phase of a real system to repeat requested faults that have had no effect, if the plan allows
    /// that. Returns whether the phase was extended.
    pub(super) fn repeat_ineffective_faults(&mut self) -> bool {
        let Some(overtime_us) = self.task.plan.surroundings.overtime_us else { return false };
        if !self.task.is_real {
            return false;
        }

        // An active repetition may finish even if no other is needed.
        let is_repetition_running = self.phases.extension.repeat_deadline_ns.is_some() && !self.nemesis.is_idle();
        let ineffective = self.find_ineffective_fault();
        let is_done = !is_repetition_running && ineffective.is_none();
        if is_done
            || self.phases.scenes.is_cut_short
            || self.nemesis.has_membership_change()
            || self.phases.extension.repeat_deadline_ns.is_some_and(|until_ns| self.now_ns >= until_ns)
        {
            let count = self.phases.extension.repeated.len() - self.phases.extension.cover_count;
            if count > 0 {
                let faults = counted(count, "more fault", "more faults");
                self.report
                    .notes
                    .push(format!("the run was extended by {faults}, because requested faults had no effect"));
            }
            return false;
        }

        if self.phases.extension.repeat_deadline_ns.is_none() {
            self.phases.extension.repeat_deadline_ns = Some(self.now_ns + overtime_us * 1_000);
            self.with_nemesis(Nemesis::heal_all);
        }

        if self.is_between_faults()
            && let Some((name, at)) = ineffective
        {
            let tries = self.phases.extension.repetitions.entry(name.clone()).or_default();
            let for_us = ((overtime_us / FIRST_DURATION_DIVISOR) << *tries).max(DURATION_MIN_US);
            *tries += 1;
            self.repeat_fault(at, for_us);
        }

        // Send a probe to each ready node that has no open request, so that the fault has something to hit. Requests
        // are numbered, so "since 0" means any. Each round of probes writes new values.
        for node in 0..self.nodes.len() {
            if !self.is_busy_since(node, 0) && self.nodes[node].stage == Stage::Ready {
                self.send_probe(node);
            }
        }
        self.phases.probe_rounds += 1;
        self.phases.current = Phase::Main(self.now_ns + WRITE_NS);
        true
    }

    /// Finds a requested fault name that has had no effect, and the index of a planned fault to repeat for it.
    fn find_ineffective_fault(&self) -> Option<(&'a String, usize)> {
        let plan = self.task.plan;

        // A fault that is still active may yet have an effect, so it needs no repetition.
        let ids = self.recorder.effective_faults.iter().flatten().copied().chain(self.nemesis.running_ids());
        let effective_or_active = Vec::from_iter(ids.filter_map(|id| self.fault_by_id(id)));

        for name in &plan.requested {
            let is_exhausted =
                self.phases.extension.repetitions.get(name).is_some_and(|tries| *tries >= REPETITIONS_MAX);
            if is_exhausted || effective_or_active.iter().any(|fault| fault.is_meant_by(name)) {
                continue;
            }
            if let Some(at) = plan.faults.iter().position(|fault| fault.is_meant_by(name) && is_repeatable(fault)) {
                return Some((name, at));
            }
        }
        None
    }
}

/// Whether repeating a fault could achieve more than its first injection did.
fn is_repeatable(fault: &Fault) -> bool {
    // The id and the duration are dummies: only whether a repetition exists matters.
    fault.repeated(0, DURATION_MIN_US).is_some()
}
