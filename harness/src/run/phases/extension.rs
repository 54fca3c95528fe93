//! Extends the main phase beyond the end of its plan.
//!
//! The plan's faults are repeated for two reasons, in this order:
//! 1. A load test outlasts the plan. More faults cover the rest of that test.
//! 2. A fault that the user requested by name has had no effect, so the run would prove nothing about it. The fault is
//!    repeated under writes, for twice as long each time.
//!
//! To cover a test means to inject faults for as long as it runs.

use std::collections::BTreeMap;

use temblor_workloads::chance::mix;
use temblor_workloads::plan::{Fault, Plan};

use crate::host::text::counted;
use crate::run::connections::Connections;
use crate::run::nemesis::{Nemesis, fault_ids};
use crate::run::nodes::Nodes;
use crate::run::nodes::state::Stage;
use crate::run::outputs::Outputs;
use crate::run::scripts::Scripts;
use crate::run::state::Run;
use crate::run::user_tests::UserTests;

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

    /// How often each requested name was repeated.
    repetitions: BTreeMap<String, u32>,
    /// When the next fault that covers a long test is due, in ns.
    next_cover_ns: Option<u64>,
    /// The number of faults that have covered a long test.
    cover_count: usize,
}

impl Extension {
    /// Whether the main phase has been extended, for either reason.
    pub(crate) fn has_begun(&self) -> bool {
        self.repeat_deadline_ns.is_some() || self.next_cover_ns.is_some()
    }

    /// Whether this run may repeat faults to cover a long test.
    pub(crate) fn may_cover_long_test(&self, run: &Run<'_>, nemesis: &Nemesis, scripts: &Scripts) -> bool {
        // Covering applies to plans with scenes, whose only load is the user's tests that run during the faults.
        let has_load_tests = run.tracks_test_traffic();
        let applies = has_load_tests && run.has_only_tests() && !run.task.plan.scenes.is_empty();
        let is_repeating_ineffective_faults = self.repeat_deadline_ns.is_some();

        // Covering stops if the plan was interrupted or cut short. It also yields to a membership change that is under
        // way, and to the user's scripts that request their own faults.
        applies
            && !is_repeating_ineffective_faults
            && !run.phases.is_plan_abandoned()
            && !nemesis.has_membership_change()
            && !scripts.has_faults()
    }

    /// The position in the plan of the next fault that covers a long test; `None` if the test or the supply of faults
    /// has ended.
    pub(crate) fn next_covering_fault(&self, run: &Run<'_>, user_tests: &UserTests) -> Option<usize> {
        let faults = &run.task.plan.faults;
        let count = self.cover_count;
        let repeatable = Vec::from_iter((0..faults.len()).filter(|at| is_repeatable(&faults[*at])));
        if repeatable.is_empty() || count == COVERING_MAX || !user_tests.has_long_load_test(run) {
            return None;
        }
        Some(repeatable[count % repeatable.len()])
    }

    /// Starts the random pause before the next covering fault again, because the system is not ready.
    pub(crate) fn restart_cover_pause(&mut self, run: &Run<'_>) {
        let pause_ns = mix(run.task.plan.seed, &[self.cover_count as u64]) % PAUSE_MAX_NS;
        self.next_cover_ns = Some(run.now_ns + pause_ns);
    }

    /// Counts a covering fault if its pause is over, while the system is ready. Returns whether it did.
    pub(crate) fn take_cover_turn(&mut self, run: &Run<'_>) -> bool {
        let Some(due_ns) = self.next_cover_ns else {
            self.restart_cover_pause(run);
            return false;
        };
        if run.now_ns < due_ns {
            return false;
        }

        self.cover_count += 1;
        // This pause applies only if the fault is over by the next call. Otherwise a random one replaces it.
        self.next_cover_ns = Some(run.now_ns + PAUSE_MAX_NS);
        true
    }

    pub(crate) fn note_covering_faults(&self, out: &mut Outputs) {
        if self.cover_count > 0 {
            let faults = counted(self.cover_count, "more fault", "more faults");
            out.notes.push(format!("the run was extended by {faults}, because a test outlasted the plan"));
        }
    }

    /// Finds a requested fault name that has had no effect, and the index of a planned fault to repeat for it.
    pub(crate) fn find_ineffective_fault(
        &self,
        run: &Run<'_>,
        nemesis: &Nemesis,
        scripts: &Scripts,
        out: &Outputs,
    ) -> Option<(String, usize)> {
        let plan = run.task.plan;

        // A fault that is still active may yet have an effect, so it needs no repetition.
        let ids = out.recorder.effective_faults.iter().flatten().copied().chain(nemesis.running_ids());
        let effective_or_active = Vec::from_iter(ids.filter_map(|id| fault_ids::find(id, run, scripts)));

        for name in &plan.requested {
            let is_exhausted = self.repetitions.get(name).is_some_and(|tries| *tries >= REPETITIONS_MAX);
            if is_exhausted || effective_or_active.iter().any(|fault| fault.is_meant_by(name)) {
                continue;
            }
            if let Some(at) = plan.faults.iter().position(|fault| fault.is_meant_by(name) && is_repeatable(fault)) {
                return Some((name.clone(), at));
            }
        }
        None
    }

    /// Counts a repetition for this requested name. Returns how long it lasts, in us.
    pub(crate) fn count_repetition(&mut self, name: &str, overtime_us: u64) -> u64 {
        let tries = self.repetitions.entry(name.to_owned()).or_default();
        let for_us = ((overtime_us / FIRST_DURATION_DIVISOR) << *tries).max(DURATION_MIN_US);
        *tries += 1;
        for_us
    }

    pub(crate) fn note_repetitions(&self, run: &Run<'_>, out: &mut Outputs) {
        let count = run.phases.repeated.len() - self.cover_count;
        if count > 0 {
            let faults = counted(count, "more fault", "more faults");
            out.notes.push(format!("the run was extended by {faults}, because requested faults had no effect"));
        }
    }
}

/// Whether repeating a fault could achieve more than its first injection did.
fn is_repeatable(fault: &Fault) -> bool {
    // The id and the duration are dummies: only whether a repetition exists matters.
    fault.repeated(0, DURATION_MIN_US).is_some()
}

/// Moves a fault of links between nodes that never talk to the links of the first of these nodes that has any traffic.
/// `requested` is the name under which the user asked for the fault.
pub(in crate::run) fn move_to_traffic(
    fault: &mut Fault,
    requested: &str,
    run: &Run<'_>,
    nodes: &Nodes,
    connections: &Connections,
) {
    let links = fault.fault.links().iter();
    let links = Vec::from_iter(links.map(|(from, to)| (nodes.resolve_name(from, run), nodes.resolve_name(to, run))));
    // The user may have named both ends, as in `partition:app/db`.
    if requested.contains('/') || links.iter().any(|(from, to)| connections.partners_of(*from).contains(to)) {
        return;
    }

    for node in links.into_iter().flat_map(|(from, to)| [from, to]) {
        let mut used = Vec::new();
        for partner in connections.partners_of(node).into_iter().filter(|partner| !run.is_spared(*partner)) {
            let [own, other] = [node, partner].map(|end| run.name(nodes.swapped_with(end)).to_owned());
            used.extend([(own.clone(), other.clone()), (other, own)]);
        }
        if let Some(links) = fault.fault.links_mut().filter(|_| !used.is_empty()) {
            *links = used;
            fault.on.iter_mut().for_each(|aim| aim.peer = None);
            return;
        }
    }
}

/// How long the fault at this position of the plan lasts when it covers a long test, in us.
pub(in crate::run) fn covering_duration_us(plan: &Plan, at: usize) -> u64 {
    plan.faults[at].for_us.unwrap_or(plan.length_us / 4).max(DURATION_MIN_US)
}

/// Whether no fault is active and no node is starting.
pub(in crate::run) fn is_between_faults(nodes: &Nodes, nemesis: &Nemesis) -> bool {
    nemesis.is_idle() && nodes.iter().all(|node| node.stage != Stage::Starting)
}
