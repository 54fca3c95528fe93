//! The state of a run's phases. Code outside this folder uses only its methods.
//!
//! Requests are numbered in the order of sending, so a number also marks a point in time.

use temblor_workloads::plan::Plan;
use temblor_workloads::workloads::Workload;

use super::extension::Extension;
use super::faulty_nodes::FaultyNodes;
use super::final_reads::FinalReads;
use super::final_writes::FinalWrites;
use super::first_start::FirstStart;
use super::heal::HEAL_TIMEOUT_NS;
use super::lag::LagSamples;
use super::readiness::Readiness;
use super::recovery::{PlanValues, Recovery};
use super::replicas::Replicas;
use super::scenes::Scenes;
use super::setup::Startup;
use super::{EXTRA_TIMES_MAX, Phase};
use crate::run::client_op::Asked;
use crate::run::lateness::Lateness;
use crate::run::requests::clients::Pending;
use crate::store::record::facts::CopyFacts;

/// The current phase, and the state that outlives a single phase.
pub(in crate::run) struct Phases {
    pub(super) current: Phase,
    /// Whether the main phase is over, so that faulty nodes get nothing any more.
    pub(super) has_heal_begun: bool,
    /// Whether a signal has ended the plan.
    pub(super) is_interrupted: bool,
    /// Whether the run ends as soon as no reply or delivery is outstanding, and skips the final writes.
    pub(super) ends_early: bool,
    /// How many more times a time limit may be restarted because the host was busy.
    pub(super) extra_times_left: u32,
    /// Whether the report has its notes about the requests. A run may have several rounds of final reads.
    pub(super) has_request_notes: bool,
    /// Which nodes have been started, and which set-up commands have succeeded.
    pub(super) startup: Startup,
    /// The progress of the cluster's first start, if the plan has faults during it.
    pub(super) first_start: FirstStart,
    /// The progress through the plan's scenes.
    pub(super) scenes: Scenes,
    /// The checks of whether the nodes are ready, and the time at which the drain began.
    pub(super) readiness: Readiness,
    /// The faults that are repeated after the end of the plan.
    pub(super) extension: Extension,
    /// The periodic measurements of how busy the host is.
    pub(super) lag_samples: LagSamples,
    /// The values and keys that the plan uses, from which probes derive theirs.
    pub(super) plan_values: PlanValues,
    /// The rounds of probes so far. Each round writes values of its own.
    pub(super) probe_rounds: u64,
    /// The reads and writes that the system still has to serve after the heal.
    pub(super) recovery: Recovery,
    /// Whether the nodes that the heal leaves out will return.
    pub(super) faulty: FaultyNodes,
    /// The progress of the final reads.
    pub(super) final_reads: FinalReads,
    /// The progress of the final writes.
    pub(super) final_writes: FinalWrites,
    /// The comparisons of the replicas' copies of the data.
    pub(super) replicas: Replicas,
    /// The waits for a CPU that excuse a restarted node that is not ready, if any do.
    pub(super) restart_lag: Option<Lateness>,
    /// The deadline for daemons that were restarted without their node, in ns.
    pub(super) daemons_ready_ns: u64,
    /// Since when the main phase has been without faults, in ns.
    pub(super) fault_free_since_ns: Option<u64>,
    /// What went wrong with a restarted daemon whose node never got ready.
    pub(super) unready_daemon: Option<String>,
    /// Whether the cluster has failed to start. A user's script runs anyway.
    pub has_failed_start: bool,
}

impl Phases {
    pub fn new(plan: &Plan, workload: &Workload) -> Self {
        Self {
            // A placeholder until the run starts its nodes.
            current: Phase::Over,
            has_heal_begun: false,
            is_interrupted: false,
            ends_early: false,
            extra_times_left: EXTRA_TIMES_MAX,
            has_request_notes: false,
            startup: Startup::default(),
            first_start: FirstStart::default(),
            scenes: Scenes::default(),
            readiness: Readiness::default(),
            extension: Extension::default(),
            lag_samples: LagSamples::default(),
            plan_values: PlanValues::from_plan(plan, workload),
            probe_rounds: 0,
            recovery: Recovery::default(),
            faulty: FaultyNodes::default(),
            final_reads: FinalReads::default(),
            final_writes: FinalWrites::default(),
            replicas: Replicas::default(),
            restart_lag: None,
            daemons_ready_ns: 0,
            fault_free_since_ns: None,
            unready_daemon: None,
            has_failed_start: false,
        }
    }

    pub fn current(&self) -> &Phase {
        &self.current
    }

    pub fn enter(&mut self, phase: Phase) {
        self.current = phase;
    }

    /// Whether the run still waits for its nodes to start. Each `LagAfter...` phase awaits a measurement of how busy
    /// the host was, which may extend the phase before it.
    pub fn is_starting(&self) -> bool {
        matches!(self.current, Phase::Starting(_) | Phase::LagAfterStart)
    }

    /// Whether the main phase is over.
    pub fn has_heal_begun(&self) -> bool {
        self.has_heal_begun
    }

    /// Whether the plan began before the cluster was up, and nodes or set-up steps are still awaited.
    pub fn is_in_first_start(&self) -> bool {
        self.first_start == FirstStart::Open
    }

    /// Whether the plan was interrupted or cut short, so that the run must end without waiting for commands.
    pub fn is_plan_abandoned(&self) -> bool {
        self.is_interrupted || self.scenes.is_cut_short
    }

    /// Whether the main phase is over, and the plan's faulty nodes are still left out. A plan may bring them back once
    /// the others have been read.
    pub fn leaves_faulty_out(&self) -> bool {
        self.has_heal_begun && !self.faulty.have_returned()
    }

    /// The node with which this one has swapped names, or else the node itself. A scene swaps names so that a fixed
    /// name in the plan means the current leader, until the heal.
    pub fn swapped_with(&self, node: usize) -> usize {
        if self.has_heal_begun {
            return node;
        }

        for &(named, leader) in self.scenes.swapped.values() {
            if node == named {
                return leader;
            }
            if node == leader {
                return named;
            }
        }
        node
    }

    /// The position in the plan of the fault that is repeated under this id.
    pub fn repeated_fault(&self, id: u32) -> Option<usize> {
        self.extension.repeated.get(&id).copied()
    }

    /// Lets a heal that is under way wait for a command until this time, in ns.
    pub fn prolong_heal(&mut self, end_ns: u64) {
        if let Phase::Healing { until_ns, .. } = &mut self.current {
            *until_ns = end_ns.saturating_add(HEAL_TIMEOUT_NS).max(*until_ns);
        }
    }

    /// Whether the heal is not complete yet.
    pub fn is_before_drain(&self) -> bool {
        !self.has_heal_begun || matches!(self.current, Phase::Healing { .. } | Phase::LagAfterHeal { .. })
    }

    /// Whether the system can still be given time to settle before it is read.
    pub fn is_before_final_reads(&self) -> bool {
        self.is_before_drain() || matches!(self.current, Phase::Draining(_)) && !self.final_reads.have_begun()
    }

    /// Whether the request with this number was sent after the heal was complete.
    pub fn is_sent_in_drain(&self, msg_id: u64) -> bool {
        !self.is_before_drain() && msg_id > self.recovery.last_request_before_heal
    }

    /// Records that a node's adapter has read the replicated log again, or cannot.
    pub fn note_reread(&mut self, node: usize) {
        self.final_reads.rereading_nodes.remove(&node);
    }

    pub fn is_interrupted(&self) -> bool {
        self.is_interrupted
    }

    /// Whether the final reads are over, and keys are being written again.
    pub fn is_writing_keys(&self) -> bool {
        self.final_writes.is_writing
    }

    /// Whether the replicas are being compared, and the final writes are still to come.
    pub(in crate::run) fn compares_before_final_writes(&self) -> bool {
        self.replicas.is_before_final_writes
    }

    /// Whether the replicas never agreed before any load, which points to a mistake in the setup.
    pub fn has_never_agreed(&self) -> bool {
        self.replicas.has_never_agreed
    }

    /// The statistics of the replica comparisons.
    pub fn copy_facts(&self) -> CopyFacts {
        self.replicas.facts
    }

    pub fn ends_early(&self) -> bool {
        self.ends_early
    }

    pub fn set_ends_early(&mut self, ends_early: bool) {
        self.ends_early = ends_early;
    }

    pub fn scenes_begun(&self) -> usize {
        self.scenes.begun
    }

    /// Whether a scene has healed this fault, so that it must not begin any more.
    pub fn is_healed_by_scene(&self, fault: u32) -> bool {
        self.scenes.faults.healed.contains(&fault)
    }

    pub fn note_fault_begun(&mut self, fault: u32) {
        self.scenes.faults.begun.insert(fault);
    }

    pub fn drain_begun_ns(&self) -> u64 {
        self.readiness.drain_begun_ns
    }

    /// The number of the latest write that succeeded.
    pub fn last_write(&self) -> u64 {
        self.recovery.last_write
    }

    /// Records that a request has succeeded, which may show that the system has recovered.
    pub fn note_success(&mut self, now_ns: u64, request: Pending) {
        self.recovery.record_success(now_ns, request);
    }

    /// Records that a node has answered from its data, also with an error such as "no such key".
    pub fn note_answer(&mut self, node: usize, asked: Asked) {
        self.final_reads.answer(node, asked);
    }

    /// Restarts the time to settle, because the system has made progress.
    pub fn restart_settling(&mut self, now_ns: u64) {
        self.recovery.settle_restart_ns = now_ns;
    }

    /// Makes probes write or broadcast only values above this one.
    pub fn number_probes_from(&mut self, number: u64) {
        self.plan_values.highest_value = self.plan_values.highest_value.max(number);
    }

    /// Gives daemons that were restarted without their node until this time to get ready.
    pub fn await_daemons_until(&mut self, ready_ns: u64) {
        self.daemons_ready_ns = ready_ns;
    }

    /// Records why a node never got ready after the restart of a daemon. The first reason is kept.
    pub fn note_unready_daemon(&mut self, reason: String) {
        self.unready_daemon.get_or_insert(reason);
    }

    /// When the host's load is next measured, in ns.
    pub fn next_sample_ns(&self) -> Option<u64> {
        self.lag_samples.next_ns
    }

    /// Records that the harness or a node waited this long for a core.
    pub fn note_delay(&mut self, delay_ns: u64) {
        self.lag_samples.add_delay(delay_ns);
    }
}
