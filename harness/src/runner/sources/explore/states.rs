//! A recording, and the states that crashes at its points leave.

use std::sync::Arc;

use serde_json::{Value, json};
use temblor_workloads::plan::{Crash, Plan};

use super::crash_kinds::TEARING;
use super::plans::Lineage;
use crate::executor::processes::{Past, Recorded};
use crate::run::continuation::CrashReport;
use crate::testbed::disk::served::{Digest, DiskState, Period, RecordedCall, evidence_of, seed_of};

/// A run whose crash points are known.
#[derive(Debug)]
pub(super) struct Recording {
    pub number: u64,
    pub lineage: Lineage,
    pub recorded: Recorded,
    /// Whether it began with a state that [is approximate](State::is_approximate).
    pub is_approximate: bool,
    /// The state that it began with, and whether a kill left that.
    pub base: Option<(Digest, bool)>,
}

/// What one crash at one point leaves.
#[derive(Clone, Debug)]
pub(super) struct State {
    pub recording: Arc<Recording>,
    pub point: usize,
    pub draw: u32,
    pub crash: Crash,
    /// Whether it was made to tear a write, which random draws would hardly ever do at its point.
    pub is_rare_tear: bool,
    pub disk: DiskState,
    /// The evidence of a loss of power.
    pub lost: Vec<Value>,
}

impl State {
    /// The number of the draw decides what is torn.
    pub fn new(recording: &Arc<Recording>, point: usize, crash: Crash, draw: u32) -> Self {
        Self::from_disk(&recording.recorded.points.points[point].disk, recording, point, crash, draw)
    }

    fn from_disk(before: &DiskState, recording: &Arc<Recording>, point: usize, crash: Crash, draw: u32) -> Self {
        let lineage = &recording.lineage;
        let points = &recording.recorded.points;
        let is_rare_tear = points.points[point].is_rare_tear && crash == TEARING;
        let tear = points.calls[points.points[point].call].tear(draw).filter(|_| is_rare_tear);
        let (disk, lost) = match crash {
            Crash::PowerFailure { keep_ppm } => {
                before.without_power((seed_of(lineage.seed(), lineage.node), lineage.next_id(draw)), keep_ppm, tear)
            }
            _ => (before.killed(), Vec::new()),
        };
        Self { recording: Arc::clone(recording), point, draw, crash, is_rare_tear, disk, lost }
    }

    /// The calls that had their effect before the crash.
    pub fn calls(&self) -> &[RecordedCall] {
        let points = &self.recording.recorded.points;
        &points.calls[..points.points[self.point].call]
    }

    /// The call that the crash prevented.
    pub fn call(&self) -> &RecordedCall {
        &self.recording.recorded.points.calls[self.calls().len()]
    }

    pub fn is_kill(&self) -> bool {
        self.crash == Crash::Kill
    }

    /// Whether a real kill may leave more: the kernel keeps what was written to a mapped file, and no disk has seen that yet.
    pub fn is_approximate(&self) -> bool {
        self.recording.is_approximate || self.is_kill() && self.recording.recorded.points.has_mapped_writes
    }

    pub fn fault(&self) -> &'static str {
        if self.is_kill() { "kill" } else { "power-failure" }
    }

    pub fn period(&self) -> Period {
        self.call().progress.period.expect("a point has one")
    }

    /// About how long it takes to recover and to judge, without the start of its program, in ms.
    pub fn cost(&self) -> u64 {
        self.call().progress.sent as u64 / 8 + self.disk.data_bytes() / 15_000
    }

    /// The same loss of power, had the store synced its directories and the files with such a path just before.
    pub fn with_syncs(&self, is_meant: impl Fn(&str) -> bool) -> Self {
        let before = self.recording.recorded.points.points[self.point].disk.synced(is_meant);
        Self::from_disk(&before, &self.recording, self.point, self.crash, self.draw)
    }

    /// How hard it is to read as an example.
    pub fn size(&self) -> usize {
        1_000 * self.recording.lineage.faults.len() + self.call().progress.sent
    }

    /// That of its recording, with this crash.
    pub fn lineage(&self) -> Lineage {
        self.recording.lineage.with_crash(self.call(), self.crash, self.draw, self.is_rare_tear)
    }

    /// The plan that ends with it.
    pub fn plan(&self) -> Plan {
        self.lineage().plan_until(self.call().progress)
    }

    /// What a run needs to go on from it.
    pub fn past(&self) -> Past<'_> {
        let (call, Recording { lineage, recorded, .. }) = (self.call(), &*self.recording);
        let paths = Vec::from_iter(call.old_path.clone().into_iter().chain([call.path.to_string()]));
        let crash = CrashReport {
            fault: lineage.next_id(self.draw),
            node: lineage.node,
            call: json!({ "at": evidence_of(&call.point(), &paths) }),
            files: (!self.is_kill()).then(|| self.lost.clone()),
        };
        Past { inputs: &recorded.inputs[..call.progress.inputs], calls: self.calls(), crash, disk: &self.disk }
    }
}
