//! Where a run is: its phase, and the facts about earlier phases that its parts need. Only the conductor changes them.
//!
//! Requests are numbered in the order of sending, so a number also marks a point in time.

use std::collections::{BTreeMap, BTreeSet};

use super::{EXTRA_TIMES_MAX, Phase};
use crate::run::lateness::Lateness;

/// The longest time until all faults are healed, in ns; only a kernel that does not respond takes longer.
pub(in crate::run) const HEAL_TIMEOUT_NS: u64 = 5_000_000_000;

/// The current phase, and the state that outlives a single phase.
pub(in crate::run) struct Phases {
    pub current: Phase,
    /// The progress of the cluster's first start, if the plan has faults during it.
    pub first_start: FirstStart,
    /// Whether the cluster has failed to start. A user's script runs anyway.
    pub has_failed_start: bool,
    /// When the main phase began, in ns.
    pub main_phase_ns: u64,
    pub scenes: SceneProgress,
    /// The position in the plan of each fault that was repeated after the plan's end, by the id of its repetition.
    pub repeated: BTreeMap<u32, usize>,
    /// Since when the main phase has been without faults, in ns.
    pub fault_free_since_ns: Option<u64>,
    /// Whether the main phase is over, so that faulty nodes get nothing any more.
    pub has_heal_begun: bool,
    /// When the drain began, in ns. The time to settle counts from there.
    pub drain_begun_ns: u64,
    /// Whether a signal has ended the plan.
    pub is_interrupted: bool,
    /// Whether the run ends as soon as no reply or delivery is outstanding, and skips the final writes.
    pub ends_early: bool,
    /// How many more times a time limit may be restarted because the host was busy.
    pub extra_times_left: u32,
    /// Whether the report has its notes about the requests. A run may have several rounds of final reads.
    pub has_request_notes: bool,
    /// The waits for a CPU that excuse a restarted node that is not ready, if any do.
    pub restart_lag: Option<Lateness>,
    /// The deadline for daemons that were restarted without their node, in ns.
    pub daemons_ready_ns: u64,
    /// What went wrong with a restarted daemon whose node never got ready.
    pub unready_daemon: Option<String>,
}

/// The progress of a first start under faults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::run) enum FirstStart {
    /// Some node is not ready, or some step has not succeeded.
    Open,
    /// The cluster is set up, but no write has succeeded since the request with this number.
    Unproven(u64),
    /// The start is complete, or the plan has no faults during it.
    #[default]
    Over,
}

/// The progress through the scenes of a plan.
#[derive(Debug, Default)]
pub(in crate::run) struct SceneProgress {
    /// The number of scenes that have begun, which is also the index of the next one.
    pub begun: usize,
    pub faults: FaultProgress,
    /// The number of the last request before the current scene, whose own requests have higher numbers.
    pub last_request_before_scene: u64,
    /// Whether the remaining scenes are skipped.
    pub is_cut_short: bool,
    /// How long the plan's clock has stood still between scenes, in ns.
    pub waited_ns: u64,
}

/// How far the faults of the plan have got, by their ids.
#[derive(Debug, Default)]
pub(in crate::run) struct FaultProgress {
    /// The faults that have begun.
    pub begun: BTreeSet<u32>,
    /// The faults that a scene has healed, and that must not begin any more.
    pub healed: BTreeSet<u32>,
}

impl Phases {
    pub(crate) fn new() -> Self {
        Self {
            // A placeholder until the run starts its nodes.
            current: Phase::Over,
            first_start: FirstStart::default(),
            has_failed_start: false,
            main_phase_ns: 0,
            scenes: SceneProgress::default(),
            repeated: BTreeMap::new(),
            fault_free_since_ns: None,
            has_heal_begun: false,
            drain_begun_ns: 0,
            is_interrupted: false,
            ends_early: false,
            extra_times_left: EXTRA_TIMES_MAX,
            has_request_notes: false,
            restart_lag: None,
            daemons_ready_ns: 0,
            unready_daemon: None,
        }
    }

    /// Whether the run still waits for its nodes to start. Each `LagAfter*` phase awaits a measurement of how busy
    /// the host was, which may extend the phase before it.
    pub(crate) fn is_starting(&self) -> bool {
        matches!(self.current, Phase::Starting(_) | Phase::LagAfterStart)
    }

    /// Whether the plan began before the cluster was up, and nodes or set-up steps are still awaited.
    pub(crate) fn is_in_first_start(&self) -> bool {
        self.first_start == FirstStart::Open
    }

    /// Whether the plan was interrupted or cut short, so that the run must end without waiting for commands.
    pub(crate) fn is_plan_abandoned(&self) -> bool {
        self.is_interrupted || self.scenes.is_cut_short
    }

    /// Lets a heal that is under way wait for a command until this time, in ns.
    pub(crate) fn prolong_heal(&mut self, end_ns: u64) {
        if let Phase::Healing { until_ns, .. } = &mut self.current {
            *until_ns = end_ns.saturating_add(HEAL_TIMEOUT_NS).max(*until_ns);
        }
    }

    /// Whether the heal is not complete yet.
    pub(crate) fn is_before_drain(&self) -> bool {
        !self.has_heal_begun || matches!(self.current, Phase::Healing { .. } | Phase::LagAfterHeal { .. })
    }
}
