//! Recordings and crash states, the two things that an exploration works on.
//!
//! A [`Recording`] has a copy of the disk at each crash point, from which each [`CrashState`] is computed.

use std::sync::Arc;

use serde_json::{Value, json};
use temblor_workloads::plan::{Crash, Plan};

use super::crash_kinds::TEARING;
use super::plans::Lineage;
use crate::executor::processes::{Past, Recorded};
use crate::run::continuation::CrashReport;
use crate::testbed::disk::served::{Digest, DiskState, Period, RecordedCall, evidence_of, seed_of};

/// In the size of an example, one fault weighs as much as this many requests.
pub(super) const FAULT_SIZE: usize = 1_000;
/// About how long an ordinary start of a store takes, in ms.
pub(super) const START_MS: u64 = 100;
/// About how long a start by a shortcut takes, in ms.
pub(super) const SHORTCUT_MS: u64 = 5;
/// This many earlier requests add 1 ms to the estimated cost of a state.
const REQUESTS_PER_MS: u64 = 8;
/// This many bytes on disk add 1 ms to the estimated cost of a state.
const BYTES_PER_MS: u64 = 15_000;

/// A run whose crash points are known.
#[derive(Debug)]
pub(super) struct Recording {
    /// The recordings of an exploration are numbered from 0.
    pub number: u64,
    /// The workload, and the faults that led to the recording.
    pub lineage: Lineage,
    /// The disk calls, crash points and inputs of the run.
    pub recorded: Recorded,
    /// Whether the recording began with a state that [is approximate](CrashState::is_approximate).
    pub is_approximate: bool,
    /// The state that the recording began with; `None` if it began with the first start.
    pub base: Option<StateKey>,
}

impl Recording {
    /// All disk calls. A crash point has the position of the call that it prevents.
    pub(crate) fn disk_calls(&self) -> &[RecordedCall] {
        &self.recorded.points.calls
    }
}

/// Identifies a state. The same files count twice, because only a power failure gives the machine a new boot id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct StateKey {
    pub digest: Digest,
    pub is_kill: bool,
}

/// The files that one crash at one point leaves.
#[derive(Clone, Debug)]
pub(super) struct CrashState {
    pub recording: Arc<Recording>,
    /// The position of the crash point in the recording.
    pub point: usize,
    /// Numbers the crashes at this point, from 0.
    pub draw: u32,
    pub crash: Crash,
    /// Whether the crash was made to tear a write, which random draws would hardly ever do at its point.
    pub is_rare_tear: bool,
    pub disk: DiskState,
    /// What a power failure took from each file, as the history reports it.
    pub lost: Vec<Value>,
}

impl CrashState {
    /// Simulates a crash at a point. The number of the draw decides what is torn.
    pub(super) fn new(recording: &Arc<Recording>, point: usize, crash: Crash, draw: u32) -> Self {
        Self::from_disk(&recording.recorded.points.points[point].disk, recording, point, crash, draw)
    }

    /// Simulates a crash at a point, with `before` as the disk at that moment.
    fn from_disk(before: &DiskState, recording: &Arc<Recording>, point: usize, crash: Crash, draw: u32) -> Self {
        let lineage = &recording.lineage;
        let crash_point = &recording.recorded.points.points[point];
        let is_rare_tear = crash_point.is_rare_tear && crash == TEARING;
        let tear = if is_rare_tear { recording.disk_calls()[crash_point.call].tear(draw) } else { None };
        let (disk, lost) = match crash {
            Crash::PowerFailure { keep_ppm } => {
                before.without_power((seed_of(lineage.seed(), lineage.node), lineage.next_id(draw)), keep_ppm, tear)
            }
            _ => (before.killed(), Vec::new()),
        };
        Self { recording: Arc::clone(recording), point, draw, crash, is_rare_tear, disk, lost }
    }

    /// The calls that had their effect before the crash.
    pub(super) fn calls(&self) -> &[RecordedCall] {
        &self.recording.disk_calls()[..self.recording.recorded.points.points[self.point].call]
    }

    /// The call that the crash prevented.
    pub(crate) fn call(&self) -> &RecordedCall {
        &self.recording.disk_calls()[self.calls().len()]
    }

    pub(crate) fn is_kill(&self) -> bool {
        self.crash == Crash::Kill
    }

    /// Whether a real kill may leave more data. The kernel keeps writes to a mapped file that no disk has seen yet.
    pub(crate) fn is_approximate(&self) -> bool {
        self.recording.is_approximate || self.is_kill() && self.recording.recorded.points.has_mapped_writes
    }

    /// The name of the crash, as on the command line.
    pub(super) fn fault(&self) -> &'static str {
        if self.is_kill() { "kill" } else { "power-failure" }
    }

    /// What the store was doing when it crashed.
    pub(crate) fn period(&self) -> Period {
        self.call().progress.period.expect("a point has one")
    }

    /// The estimated time to recover and judge this state, without the start of the program, in ms.
    pub(crate) fn cost(&self) -> u64 {
        self.call().progress.sent as u64 / REQUESTS_PER_MS + self.disk.data_bytes() / BYTES_PER_MS
    }

    /// The state that this crash would leave if the store had just synced all directories and the matching files.
    pub(crate) fn with_syncs(&self, is_synced: impl Fn(&str) -> bool) -> Self {
        let before = self.recording.recorded.points.points[self.point].disk.synced(is_synced);
        Self::from_disk(&before, &self.recording, self.point, self.crash, self.draw)
    }

    /// How hard this state is to read as an example. Smaller is better.
    pub(super) fn size(&self) -> usize {
        FAULT_SIZE * self.recording.lineage.faults.len() + self.call().progress.sent
    }

    /// The lineage of the recording, extended by this crash.
    pub(crate) fn lineage(&self) -> Lineage {
        self.recording.lineage.with_crash(self.call(), self.crash, self.draw, self.is_rare_tear)
    }

    /// The plan that ends with this crash.
    pub(super) fn plan(&self) -> Plan {
        self.lineage().plan_until(self.call().progress)
    }

    /// The inputs, calls and files that a run needs to continue from this state.
    pub(crate) fn past(&self) -> Past<'_> {
        let call = self.call();
        let Recording { lineage, recorded, .. } = &*self.recording;
        let paths = Vec::from_iter(call.old_path.clone().into_iter().chain([call.path.to_string()]));
        let crash = CrashReport {
            fault: lineage.next_id(self.draw),
            node: lineage.node,
            call: json!({ "at": evidence_of(&call.point(), &paths) }),
            files: if self.is_kill() { None } else { Some(self.lost.clone()) },
        };
        Past { inputs: &recorded.inputs[..call.progress.inputs], calls: self.calls(), crash, disk: &self.disk }
    }
}
