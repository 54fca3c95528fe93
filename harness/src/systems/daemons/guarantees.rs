//! The keys of a description that refine its promises: `[lock]`, `[majority]`, `[leadership]`, `survives`,
//! `recovers-from` and `memory-safe`.
//!
//! This file checks that the promises have the keys that they need, and builds the [`Guarantees`] that the judge gets.

use serde::{Deserialize, Deserializer};
use temblor_checkers::guarantees::{Guarantees, PartialFailure};
use temblor_workloads::faults::FAULTS;
use temblor_workloads::plan::Plan;
use temblor_workloads::workloads::LEASES_MS;

use super::description::duration;
use super::forbidden::Forbidden;
use super::{Description, RealSystem};
use crate::config::diagnostic::Mistake;
use crate::store::event_logs::texts::PatternKey;

/// The promise that needs `[majority]`.
const MAJORITY: &str = "majority-serves";
/// The smallest value of `majority.serves-within` and of the times of `[leadership]`, in us.
const BOUND_MIN_US: u64 = 100_000;

/// A temporary disk error, in `recovers-from`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum DiskError {
    DiskFull,
    FsyncError,
    ReadError,
}

/// The table `[lock]`.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Lock {
    /// The lease that clients ask for, in ms.
    #[serde(deserialize_with = "lease")]
    pub lease: u64,
}

/// The table `[majority]`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Majority {
    /// How long a healthy majority may serve nothing, in us.
    #[serde(deserialize_with = "bound")]
    serves_within: u64,
    /// What may be wrong with the other nodes meanwhile, beyond being down or cut off.
    #[serde(default)]
    despite: Vec<PartialFailure>,
}

/// The table `[leadership]`.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Leadership {
    /// How long two nodes may both lead, in us.
    #[serde(default, deserialize_with = "some_bound")]
    overlap: Option<u64>,
    /// The longest time between two pieces of a leader's work, in us.
    #[serde(default, deserialize_with = "some_bound")]
    works_every: Option<u64>,
}

impl Description {
    /// The bound of `majority-serves`, in us.
    pub(crate) fn serves_within_us(&self) -> Option<u64> {
        self.majority.as_ref().map(|majority| majority.serves_within)
    }

    /// The guarantees that the judge holds the system to, in any run.
    pub(crate) fn guarantees(&self) -> Guarantees {
        let is_claimed = |name: &str| self.survives.iter().any(|claim| claim.get_ref() == name);
        let survived = FAULTS
            .iter()
            .filter(|fault| fault.is_disk_or_clock_fault() && (is_claimed(fault.name) || is_claimed(fault.class)));
        let mut guarantees =
            Guarantees { survives: survived.map(|fault| fault.name.to_owned()).collect(), ..Guarantees::default() };

        // A full disk damages nothing, so a system that survives it must also recover from it.
        let survives_full_disk = guarantees.survives.iter().any(|name| name == "disk-full");
        let errors = [
            (DiskError::DiskFull, "disk-full"),
            (DiskError::FsyncError, "fsync-error"),
            (DiskError::ReadError, "read-error"),
        ];
        let recovers =
            |error| self.recovers_from.contains(&error) || (error == DiskError::DiskFull && survives_full_disk);
        guarantees.recovers_from =
            errors.into_iter().filter(|(error, _)| recovers(*error)).map(|(_, name)| name.to_owned()).collect();

        guarantees.leader_overlap_us = self.leadership.and_then(|leadership| leadership.overlap);
        guarantees.works_every_us = self.leadership.and_then(|leadership| leadership.works_every);
        guarantees.memory_safe = self.memory_safe.unwrap_or(true);
        guarantees.serves_within_us = self.serves_within_us();
        guarantees.serves_despite = self.majority.iter().flat_map(|majority| majority.despite.clone()).collect();
        guarantees
    }

    /// Checks that promises have the keys that they need, and that the `forbidden` and `allowed` texts are valid.
    pub(super) fn check_guarantees(&self) -> Result<(), Mistake> {
        self.check_messaging()?;
        let find_promise = |property: &str| self.promises.values().flatten().find(|name| name.get_ref() == property);
        if self.majority.is_none()
            && let Some(promise) = find_promise(MAJORITY)
        {
            return Err(Mistake::at(
                promise,
                format!("{MAJORITY} needs a time limit; add [majority] with serves-within = \"10s\""),
            ));
        }

        let lacks_step_down_pattern =
            self.has_pattern("leader") && !self.has_pattern("steps-down") && !self.has_pattern("follows");
        let promise_needing_step_downs = find_promise("one-leader-in-the-end")
            .or(find_promise("one-leader-at-a-time").filter(|_| !self.has_pattern("works")));
        if lacks_step_down_pattern && let Some(promise) = promise_needing_step_downs {
            return Err(Mistake::at(
                promise,
                "this property needs to know when a leader steps down; add a `steps-down` or `follows` pattern next \
                 to `leader`",
            ));
        }

        if self.has_pattern("leader")
            && !self.has_pattern("follows")
            && let Some(promise) = find_promise("all-follow-the-leader")
        {
            return Err(Mistake::at(promise, "this property needs a `follows` pattern next to `leader`"));
        }

        let daemon_texts = self.process.iter().flat_map(|process| process.forbidden.iter().chain(&process.allowed));
        let adapter_texts = self.adapters().flat_map(|adapter| adapter.forbidden.iter().chain(&adapter.allowed));
        Forbidden::check(daemon_texts.chain(adapter_texts))
    }
}

impl RealSystem {
    /// The guarantees for a run of this plan. They also list, for each kind of log pattern, the nodes that have one.
    pub(crate) fn guarantees_in(&self, plan: &Plan) -> Guarantees {
        let mut guarantees = self.description.guarantees();
        let nodes = |key| Vec::from_iter(plan.nodes.iter().filter(|node| self.has_pattern_on(node, key)).cloned());
        guarantees.logs = PatternKey::ALL.map(|key| (key.name().to_owned(), nodes(key))).into();
        guarantees.logs.retain(|_, nodes| !nodes.is_empty());
        guarantees.watches_logs = self.description.reads_logs_to_the_end();
        guarantees.messaging = self.description.messaging(&plan.nodes);
        guarantees.other_workloads = self.description.of_other_workloads(&plan.workload);
        guarantees.faulty_return = plan.surroundings.faulty_return && !plan.faulty.is_empty();
        guarantees
    }
}

/// Reads `lock.lease`, in ms.
fn lease<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    let lease_ms = duration(deserializer)? / 1_000;
    if !LEASES_MS.contains(&lease_ms) {
        return Err(serde::de::Error::custom("the lease must be between 100ms and 600s"));
    }
    Ok(lease_ms)
}

fn some_bound<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    bound(deserializer).map(Some)
}

/// Reads `majority.serves-within` or a time of `[leadership]`, in us.
fn bound<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    let bound_us = duration(deserializer)?;
    if bound_us < BOUND_MIN_US {
        return Err(serde::de::Error::custom("temblor can't check a time limit below 100ms"));
    }
    Ok(bound_us)
}
