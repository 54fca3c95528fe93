//! What every part of a run may read: the time, the settings and the phase, and what follows from those alone.

use temblor_checkers::copies;
use temblor_checkers::guarantees::Guarantees;
use temblor_checkers::header::Acknowledges;
use temblor_checkers::messaging::Subscriptions;
use temblor_checkers::options::FifoGaps;
use temblor_workloads::plan::Ask;
use temblor_workloads::workloads::{self, Asked, Finals, Workload};

use super::conductor::Task;
use super::phases::Phase;
use super::phases::state::{HEAL_TIMEOUT_NS, Phases};
use super::requests::TIMEOUT_NS;
use crate::store::event_logs::judges;
use crate::systems::daemons::Layout;
use crate::systems::daemons::test_commands::{Overlap, When};

/// The most attempts within the time to settle.
const ROUNDS_MAX: u64 = 40;
/// The shortest pause between two rounds of attempts, in ns.
pub(super) const RETRY_PAUSE_NS: u64 = 50_000_000;

/// The read-only side of a run. Only the conductor changes it.
pub(crate) struct Run<'a> {
    /// The time of the executor's latest input.
    pub now_ns: u64,
    /// The plan, the history's header and the time limits.
    pub task: Task<'a>,
    /// The definition of the plan's workload, which builds its requests.
    pub workload: &'static Workload,
    /// The roles, set-up steps and tests of the system.
    pub layout: Layout,
    /// What the system claims about itself, such as a time within which it serves.
    pub guarantees: Guarantees,
    pub(super) phases: Phases,
}

impl Task<'_> {
    /// The time that the system may take to settle after the heal, in ns.
    pub(crate) fn settle_ns(&self) -> u64 {
        self.bound_ms * 1_000_000
    }

    /// How long a restarted node may take to get ready after the heal, in ns.
    pub(in crate::run) fn ready_ns(&self) -> u64 {
        HEAL_TIMEOUT_NS.max(self.init_timeout_us.saturating_mul(1_000))
    }
}

impl<'a> Run<'a> {
    /// A run that has not begun, of a system with one role and no guarantees.
    pub(crate) fn new(task: Task<'a>) -> Self {
        Self {
            now_ns: 0,
            task,
            workload: workloads::of_plan(task.plan),
            layout: Layout::uniform(task.plan.nodes.len()),
            guarantees: Guarantees::default(),
            phases: Phases::new(),
        }
    }

    /// A node's name.
    pub(crate) fn name(&self, node: usize) -> &'a str {
        &self.task.plan.nodes[node]
    }

    /// Whether the cluster has failed to start.
    pub(crate) fn has_failed_start(&self) -> bool {
        self.phases.has_failed_start
    }

    /// Whether this is the time in which faults come and go.
    pub(crate) fn is_in_main_phase(&self) -> bool {
        matches!(self.phases.current, Phase::Main(_) | Phase::Waiting(_)) && !self.phases.has_heal_begun
    }

    /// Whether a check before a scene is under way.
    pub(crate) fn is_checking_scene(&self) -> bool {
        matches!(&self.phases.current, Phase::Waiting(wait) if wait.check.is_some())
    }

    /// The time of the run, in ns, for a time of the plan in the current scene.
    pub(crate) fn run_time_ns(&self, at_us: u64) -> u64 {
        self.phases.main_phase_ns + self.phases.scenes.waited_ns + at_us * 1_000
    }

    /// The current time on the plan's clock, which starts with the main phase.
    pub(crate) fn plan_time_us(&self) -> u64 {
        self.now_ns.saturating_sub(self.run_time_ns(0)) / 1_000
    }

    /// The current scene's start time in the plan, and how long it has lasted, both in us. `None` outside the scenes.
    pub(crate) fn current_scene_times(&self) -> Option<(u64, u64)> {
        if self.phases.has_heal_begun {
            return None;
        }

        let current = self.phases.scenes.begun.checked_sub(1)?;
        let at_us = self.task.plan.scenes.get(current)?.at_us;
        Some((at_us, self.now_ns.saturating_sub(self.run_time_ns(at_us)) / 1_000))
    }

    /// Whether the system still has some of its time after the heal.
    pub(crate) fn has_settle_time_left(&self) -> bool {
        let drain_begun_ns = self.phases.drain_begun_ns;
        self.must_recover() && self.now_ns < drain_begun_ns + self.task.settle_ns()
    }

    /// Whether a node only sends background requests, so that no fault hits it.
    pub(crate) fn is_spared(&self, node: usize) -> bool {
        self.layout.role(node).is_spared
    }

    /// The position of the role with this name.
    pub(crate) fn role_named(&self, name: &str) -> usize {
        self.layout.roles.iter().position(|role| role.name == name).unwrap_or(0)
    }

    /// Whether a script runs in place of a plan.
    pub(crate) fn is_scripted(&self) -> bool {
        self.layout.tests.iter().any(|test| test.when == When::Script)
    }

    /// Whether no role has an adapter, so that the user's tests make all the load.
    pub(crate) fn has_only_tests(&self) -> bool {
        self.layout.roles.iter().all(|role| !role.serves)
    }

    pub(crate) fn has_final_tests(&self) -> bool {
        self.layout.tests.iter().any(|test| test.when == When::After)
    }

    pub(crate) fn has_test_with(&self, overlap: Overlap) -> bool {
        self.layout.tests.iter().any(|test| test.overlap == overlap)
    }

    /// Whether the executor has to report packets, because tests run during the faults. A closed-loop plan needs none,
    /// since its faults strike within the test's own disk calls.
    pub(crate) fn tracks_test_traffic(&self) -> bool {
        self.layout.tests.iter().any(|test| test.when == When::During) && !self.task.plan.surroundings.closed_loop
    }

    /// Whether the executor reports when tests use the system. A script has to do that too.
    pub(crate) fn watches_test_traffic(&self) -> bool {
        self.tracks_test_traffic() || self.layout.tests.iter().any(|test| test.when == When::Script)
    }

    pub(crate) fn compares_replicas(&self) -> bool {
        !self.layout.replicas.groups.is_empty() && judges(self.task.header, copies::PROPERTY)
    }

    /// Whether clients keep asking after the heal. Only then does the history's header state the time to settle.
    pub(crate) fn must_recover(&self) -> bool {
        self.task.header.settle_us.is_some()
    }

    /// Whether nodes get a probe right after the heal. They do if the system's `ok` means "delivered", not just
    /// "taken".
    pub(crate) fn is_probed_at_heal(&self) -> bool {
        // `temblor test --rate 0` gives a `strict` plan without operations. A probe alone must not earn it an OK.
        let has_no_load = self.task.plan.surroundings.strict && self.task.plan.operations.is_empty();
        self.task.header.ok == Acknowledges::Delivered && !has_no_load
    }

    /// Whether the plan lets a node have a request right after the heal.
    pub(crate) fn may_probe(&self, node: usize) -> bool {
        !self.task.plan.unprobed.iter().any(|name| name == self.name(node))
    }

    /// The pause between two rounds of attempts, in ns.
    pub(crate) fn retry_pause_ns(&self) -> u64 {
        (self.task.settle_ns() / ROUNDS_MAX).max(if self.phases.ends_early { 0 } else { RETRY_PAUSE_NS })
    }

    pub(crate) fn timeout_ns(&self, asked: Asked) -> u64 {
        self.layout.requests.get(asked.f()).and_then(|request| request.timeout_us).map_or(TIMEOUT_NS, |us| us * 1_000)
    }

    /// The longest time that any request may take, in ns.
    pub(crate) fn longest_timeout_ns(&self) -> u64 {
        self.layout.requests.values().filter_map(|request| Some(request.timeout_us? * 1_000)).fold(TIMEOUT_NS, u64::max)
    }

    /// How long a lock may stay with a client that does not know of it, in ns; 0 in other workloads.
    pub(crate) fn lease_ns(&self) -> u64 {
        if self.workload.asks == Ask::Acquire { self.task.plan.surroundings.lease_ms() * 1_000_000 } else { 0 }
    }

    /// The function that builds the read of a key, if the workload ends by reading each key.
    pub(crate) fn key_read_builder(&self) -> Option<fn(u64) -> Asked> {
        match self.workload.finals {
            Finals::Keys(read) => Some(read),
            _ => None,
        }
    }

    /// Whether a checked property needs a read of all that each node has.
    pub(crate) fn checks_full_reads(&self) -> bool {
        // The history's header lists the properties that the system promises, and any that the user requires instead.
        let header = self.task.header;
        let mut promised = header.promises.keys();
        let mut required = header.require.iter().flatten();
        matches!(self.workload.finals, Finals::Content(_))
            && (promised.any(|name| is_about_contents(name))
                || (self.must_recover() && required.any(|name| is_about_contents(name))))
    }

    /// Whether the workload appends to logs (`Ask::Send`) and its polls are tracked, so that the drain can end as soon
    /// as they have returned all that is owed.
    pub(crate) fn tracks_log_polls(&self) -> bool {
        self.workload.asks == Ask::Send && (self.task.is_real || self.task.plan.settle_us.is_some())
    }

    /// Whether the final writes may replace stored values. Those to logs and locks don't.
    pub(crate) fn final_writes_may_overwrite(&self) -> bool {
        !matches!(self.workload.finals, Finals::Series(_)) && self.workload.asks != Ask::Acquire
    }

    /// Whether the drain ends with a demand.
    pub(crate) fn makes_demand(&self) -> bool {
        (self.demands_deliveries() || self.demands_leaders()) && !self.phases.is_interrupted && !self.phases.ends_early
    }

    /// Whether the promises require deliveries, and those are read from logs.
    pub(crate) fn demands_deliveries(&self) -> bool {
        let header = self.task.header;
        let subscribes_from_now = self.guarantees.messaging.subscriptions == Subscriptions::FromNow;
        let forbids_gaps = header.fifo_gaps.unwrap_or_default() == FifoGaps::Forbidden;
        self.logs_event("deliver")
            && (["validity", "agreement", "uniform-agreement"].iter().any(|property| judges(header, property))
                || subscribes_from_now && forbids_gaps && judges(header, "fifo-order"))
    }

    /// Whether the promises require a leader, and only the logs can show who leads.
    pub(crate) fn demands_leaders(&self) -> bool {
        self.logs_event("leader")
            && (self.layout.has_event_logs || self.has_only_tests())
            && ["eventual-leadership", "one-leader-in-the-end", "all-follow-the-leader"]
                .iter()
                .any(|property| judges(self.task.header, property))
    }

    /// The nodes that have a log pattern for this kind of event.
    pub(crate) fn nodes_that_log(&self, key: &str) -> Vec<usize> {
        let names = self.guarantees.logs.get(key).map_or(&[][..], Vec::as_slice);
        (0..self.task.plan.nodes.len()).filter(|node| names.contains(&self.task.plan.nodes[*node])).collect()
    }

    /// Whether the description has a log pattern for this kind of event, such as `deliver`.
    fn logs_event(&self, key: &str) -> bool {
        self.guarantees.watches_logs && self.guarantees.logs.contains_key(key)
    }

    /// Whether steps are recorded: until the faults are healed, and only if the first scenes wait for conditions.
    pub(crate) fn records_steps(&self) -> bool {
        self.task.is_real
            && !self.phases.has_heal_begun
            // Look at two scenes, because a search's plan may open with one that only waits until the system works.
            && self.task.plan.scenes.iter().take(2).any(|scene| scene.until.is_some())
    }
}

/// Whether a property is checked on reads of a node's whole content.
fn is_about_contents(property: &str) -> bool {
    property.starts_with("reads-") || ["counter-sums", "acknowledged-survives"].contains(&property)
}
