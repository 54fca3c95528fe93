//! The phases of a run, and the parts that do their work. Each phase ends on a condition, and has a time limit.
//!
//! 1. Start: the nodes get ready, and their logs show that the system works.
//! 2. Main phase: the plan's operations and faults happen, scene by scene.
//! 3. Heal: all faults end, and nodes are restarted.
//! 4. Drain: the system gets time to meet its obligations. If its events come from logs, the demand follows.
//! 5. Final reads, final writes, the user's final tests, and a comparison of the replicas.
//!
//! A missed time limit proves nothing if the host was too busy. So a timed phase has the executor measure the lag,
//! which is the time spent waiting for a CPU. At its end it waits for the result, a `Lateness`, in a `LagAfter*` phase.
//! Enough lag earns extra time.
//!
//! The order of the phases is in the conductor.

pub(crate) mod awaited;

pub(super) mod conditions;
pub(super) mod demand;
pub(super) mod drain;
pub(super) mod episode_keys;
pub(super) mod extension;
pub(super) mod extra_time;
pub(super) mod faulty_nodes;
pub(super) mod final_reads;
pub(super) mod final_writes;

pub(super) mod lag;
pub(super) mod obligations;
pub(super) mod readiness;
pub(super) mod recovery;
pub(super) mod replicas;
pub(super) mod scenes;
mod sets;
pub(super) mod setup;

pub(super) mod state;
#[cfg(test)]
mod tests;
pub(super) mod warm_up;

use self::demand::Demand;
use self::drain::{Drain, DrainResult};
use self::episode_keys::EpisodeKeys;
use self::final_reads::FinalReads;
use self::final_writes::FinalWrites;
use self::recovery::Recovery;
use self::scenes::SceneWait;
use super::requests::TIMEOUT_NS;

/// The longest time for reading a node, in ns: that of any request.
pub(super) const READ_TIMEOUT_NS: u64 = TIMEOUT_NS;
/// How many times a run may restart a time limit because the host was too busy.
pub(super) const EXTRA_TIMES_MAX: u32 = 4;
/// The interval at which a phase polls its condition, in ns.
pub(super) const POLL_NS: u64 = 10_000_000;

/// The state of a run.
#[derive(Debug)]
pub(super) enum Phase {
    /// The nodes are starting, with this deadline, in ns.
    Starting(u64),
    /// The start has timed out. Awaits the lag report.
    LagAfterStart,
    /// The tests before the faults are running.
    Preparing {
        /// The time of the next check, in ns.
        poll_ns: u64,
        /// When the nodes were ready, in ns.
        since_ns: u64,
    },
    /// The logs have yet to show that the system works.
    WarmingUp {
        /// The time of the next check, in ns.
        poll_ns: u64,
        /// The deadline, in ns.
        until_ns: u64,
    },
    /// The main phase. Holds the time at which it or its current scene ends, in ns.
    Main(u64),
    /// The main phase waits for the system before a scene.
    Waiting(SceneWait),
    /// All faults are being healed, and nodes restarted.
    Healing {
        /// The deadline, in ns.
        until_ns: u64,
        /// Whether the nodes have got extra time, because the host was busy.
        is_extra_time: bool,
    },
    /// A restarted node did not get ready during the heal. Awaits the lag report.
    LagAfterHeal {
        /// Whether the heal had already been extended because the host was busy.
        is_extra_time: bool,
    },
    /// The drain.
    Draining(Drain),
    /// A demand is next. Awaits the lag report, and holds what the drain has shown, as `LagAfterDrain` does.
    LagBeforeDemand { nothing_owed: bool, is_extra_time: bool },
    /// The demand, at the end of a drain.
    Demanding(Demand),
    /// The demand is over. Awaits the lag report.
    LagAfterDemand(Demand),
    /// The drain is over. Awaits the lag report.
    LagAfterDrain {
        /// Whether nothing is owed.
        nothing_owed: bool,
        /// Whether the drain repeated an earlier one, during which the host was busy.
        is_extra_time: bool,
    },
    /// The nodes are being read, with this deadline, in ns. Also holds the result of the drain: whether nothing is
    /// owed.
    Reading(u64, bool),
    /// The final reads are over. Awaits the lag report, and holds whether the drain ended with nothing owed.
    LagAfterReads(bool),
    /// Keys are being written again. Holds the time of the next check, in ns.
    FinalWrites(u64, DrainResult),
    /// The final writes are over. Awaits the lag report.
    LagAfterWrites(DrainResult),
    /// The tests of the main phase are ending, or those after the heal are running.
    FinalTests {
        /// The time of the next check, in ns.
        poll_ns: u64,
        /// When the tests after the heal began, in ns.
        since_ns: Option<u64>,
        /// What the drain has shown.
        drain_result: DrainResult,
    },
    /// The final tests, which began at this time in ns, are over. Awaits the lag report.
    LagAfterTests(u64, DrainResult),
    /// The replicas are being compared. Holds the time of the next check, in ns, and at the end of the run what the
    /// drain has shown.
    Comparing(u64, Option<DrainResult>),
    /// The replicas have not agreed in time. Awaits the lag report.
    LagAfterComparison(Option<DrainResult>),
    /// The run is over.
    Over,
}

impl Phase {
    /// Whether the workload has ended. A later request would be abandoned, or change the copies that are being
    /// compared.
    pub(super) fn is_after_workload(&self) -> bool {
        matches!(
            self,
            Self::LagAfterWrites(_)
                | Self::FinalTests { .. }
                | Self::LagAfterTests(..)
                | Self::Comparing(_, Some(_))
                | Self::LagAfterComparison(Some(_))
        )
    }
}

/// The checks that send requests of their own, and follow what becomes of all requests.
#[derive(Debug, Default)]
pub(super) struct Checks {
    pub episode_keys: EpisodeKeys,
    pub recovery: Recovery,
    pub final_reads: FinalReads,
    pub final_writes: FinalWrites,
}
