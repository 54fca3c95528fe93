//! Compares the replicas before a scene, whose load and faults could repair a wrong copy.
//!
//! These rounds prove nothing, because a correct replica may lag, or hold entries that are not committed. If the copies
//! look wrong, the rest of the plan is skipped, and the final comparison judges them by its usual rules.
//!
//! A `Recovered` check requires the copies to agree. `NoDivergence` accepts a replica that is behind, but not different
//! states at one log position.
//!
//! The wait before a scene asks `is_check_due`, calls `begin_scene_check`, and then polls `advance_scene_check`.
//! `within_us` is the time that the system's replicas have to agree.

use temblor_workloads::plan::SceneCheck;

use super::Replicas;
use crate::run::nemesis::Nemesis;
use crate::run::nodes::Nodes;
use crate::run::outputs::Outputs;
use crate::run::state::Run;

/// How long different states at the same position have to last, in ns. A server may report entries before it applies
/// them.
const DIVERGED_NS: u64 = 2_000_000_000;
/// How long the last writes get to arrive, in ns, if replicas may lag.
const ARRIVING_NS: u64 = 150_000_000;
/// The least time between two looks for a divergence, in ns. Each interrupts the background requests.
const INTERVAL_NS: u64 = 2_000_000_000;
/// The longest wait for an agreement, in ns. A new cluster is cheaper than a longer one.
const AGREEING_NS: u64 = 10_000_000_000;

/// The state of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::run) enum CheckState {
    Pending,
    Passed,
    /// The plan goes on, but the check has proved nothing.
    Unproven,
    Failed,
}

impl Replicas {
    /// Whether to make this check now. `NoDivergence` is skipped under faults, and soon after another comparison.
    pub(crate) fn is_check_due(&self, check: SceneCheck, run: &Run<'_>, nemesis: &Nemesis) -> bool {
        let since_last_round_ns = run.now_ns.saturating_sub(self.next_round_ns);
        let is_divergence_check_due = nemesis.is_undisturbed() && since_last_round_ns >= INTERVAL_NS;
        run.compares_replicas()
            && !run.phases.is_in_first_start()
            && (check == SceneCheck::Recovered || is_divergence_check_due)
    }

    /// Starts or completes a round, and decides the check if that round allows it.
    pub(crate) fn advance_scene_check(
        &mut self,
        check: SceneCheck,
        run: &Run<'_>,
        nodes: &Nodes,
        nemesis: &Nemesis,
        out: &mut Outputs,
    ) -> CheckState {
        if !self.poll_round(run, nodes, out) {
            return CheckState::Pending;
        }

        if self.comparison.agrees() {
            return CheckState::Passed;
        }

        // A divergence fails the check if it lasts, and no fault is active: the two sides of a partition may each have
        // entries of their own.
        let within_ns = run.layout.replicas.within_us * 1_000;
        if self.comparison.has_difference_without_lag() && nemesis.is_undisturbed() {
            let since_ns = *self.diverged_since_ns.get_or_insert(run.now_ns);
            let has_lasted = run.now_ns - since_ns >= DIVERGED_NS.min(within_ns);
            return if has_lasted { CheckState::Failed } else { CheckState::Pending };
        }

        // Lag or an active fault can explain the difference.
        self.diverged_since_ns = None;
        let waited_ns = run.now_ns - self.begun_ns;
        match check {
            SceneCheck::NoDivergence if waited_ns >= ARRIVING_NS => CheckState::Passed,
            SceneCheck::Recovered if waited_ns >= AGREEING_NS => CheckState::Failed,
            _ => CheckState::Pending,
        }
    }
}
