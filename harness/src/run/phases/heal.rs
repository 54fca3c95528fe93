//! Runs the heal: ends all faults after the main phase, and waits for the restarted nodes.
//!
//! `begin_heal` enters `Phase::Healing`, which lasts until the nemesis is idle or its time is up. If a restarted node
//! is still not ready then, the executor reports the host's lag to `extend_or_end_heal`. The drain follows.

use temblor_workloads::plan::Fault;

use super::Phase;
use crate::run::conductor::{Conductor, Task};
use crate::run::lateness::Lateness;
use crate::run::nemesis::Nemesis;

/// The longest time until all faults are healed, in ns; only a kernel that does not respond takes longer.
pub(super) const HEAL_TIMEOUT_NS: u64 = 5_000_000_000;

impl Task<'_> {
    /// How long a restarted node may take to get ready after the heal, in ns.
    pub(in crate::run) fn ready_ns(&self) -> u64 {
        HEAL_TIMEOUT_NS.max(self.init_timeout_us.saturating_mul(1_000))
    }
}

impl Conductor<'_> {
    /// Begins the heal: cuts off the nodes that the plan leaves faulty, stops the load, and heals all other faults.
    pub(in crate::run) fn begin_heal(&mut self) {
        self.leave_faulty_nodes_out();
        self.stop_tests_at_heal();
        self.stop_background();

        // Take the last periodic sample of the host's lag.
        self.sample_lag();
        self.with_nemesis(Nemesis::heal_all);

        // Nodes that have to start get their start-up time, which a busy host may extend.
        let mut limit_ns = HEAL_TIMEOUT_NS;
        if (self.must_recover() && self.has_restarting_faults()) || self.phases.is_in_first_start() {
            self.start_measuring_lag();
            limit_ns = self.task.ready_ns();
        }
        if self.nemesis.has_membership_change() {
            // The cluster has to recover before it can remove a node, and again before it can add one, which then has
            // to start.
            limit_ns = 2 * (self.task.ready_ns() + self.task.settle_ns());
        }
        self.phases.current = Phase::Healing { until_ns: self.now_ns + limit_ns, is_extra_time: false };
    }

    /// Whether a fault of the plan or of a script may lead to the restart of a node.
    pub(super) fn has_restarting_faults(&self) -> bool {
        let mut faults = self.task.plan.faults.iter().chain(self.scripts.faults.values().map(|fault| &**fault));
        faults.any(|Fault { fault, .. }| fault.is_crash() || fault.needs_disk() || fault.changes_version())
    }

    /// Gives a restarted node more time, once, if lag explains why it is not ready. Otherwise begins the drain.
    pub(super) fn extend_or_end_heal(&mut self, lag: Lateness, was_extended: bool) {
        // The second time, only the lag of the harness and the nodes counts, not that of the host's other processes.
        let lag = if was_extended { lag.without_host_wait() } else { lag };
        let is_excused = lag.excuses(self.task.ready_ns());
        if is_excused && !was_extended {
            self.start_measuring_lag();
            self.phases.current = Phase::Healing { until_ns: self.now_ns + self.task.ready_ns(), is_extra_time: true };
            return;
        }

        // Keep the lag if it excuses the node for not being ready.
        self.phases.restart_lag = is_excused.then_some(lag);
        self.begin_drain();
    }
}
