//! A run that records its crash points, or that goes on from a crash at a point of another.

use super::ProcessExecutor;
use crate::host::clock::RunClock;
use crate::run::commands::Command;
use crate::run::conductor::Conductor;
use crate::run::continuation::CrashReport;
use crate::run::inputs::{Input, TimedInput};
use crate::run::order::Order;
use crate::testbed::disk::served::{CrashPoints, DiskState, RecordedCall};
use crate::testbed::machines::preparing;

/// How such a run differs from an ordinary one.
pub(crate) struct Continuation<'a> {
    /// The node whose disk is meant.
    pub node: usize,
    /// What has happened before it; `None` if it begins with the first start.
    pub past: Option<Past<'a>>,
    /// If it is hasty: how long a node may take to get ready, in us.
    pub hasty_ready_us: Option<u64>,
    /// Whether it records.
    pub records: bool,
    /// What it has recorded, once it is over.
    pub recorded: Option<Recorded>,
}

/// A run up to a crash.
#[derive(Clone)]
pub(crate) struct Past<'a> {
    pub inputs: &'a [TimedInput],
    pub calls: &'a [RecordedCall],
    pub crash: CrashReport,
    /// What the crash has left.
    pub disk: &'a DiskState,
}

/// What a run has recorded.
#[derive(Debug)]
pub(crate) struct Recorded {
    pub inputs: Vec<TimedInput>,
    pub points: CrashPoints,
    /// The disk in the end.
    pub disk: DiskState,
    /// The memory of all that, in bytes.
    pub memory: u64,
}

/// What the executor keeps of it.
#[derive(Debug, Default)]
pub(super) struct Recording {
    node: usize,
    records: bool,
    /// Whether the conductor has got a past, and how often the power failed in it.
    pub boots: Option<u64>,
    pub is_hasty: bool,
    is_counting: bool,
}

impl Continuation<'_> {
    /// Gives a new conductor the past. Returns the clock, which goes on from there.
    pub(super) fn prepare(
        &self,
        conductor: &mut Conductor<'_>,
        (bound_ms, ready_us): (u64, u64),
    ) -> (RunClock, Recording) {
        let (node, is_hasty) = (self.node, self.hasty_ready_us.is_some());
        let mut recording = Recording { node, records: self.records, is_hasty, ..Recording::default() };
        if self.records {
            conductor.record_inputs();
        }
        // Every recording was hasty.
        conductor.hasten(ready_us);
        if let Some(Past { inputs, crash, .. }) = &self.past {
            let before = conductor.replay(inputs);
            let crash = crash.clone().inputs(conductor.now_ns());
            (recording.boots, recording.is_counting) = (Some(before + conductor.replay(&crash)), true);
        }
        match self.hasty_ready_us {
            Some(ready_us) => conductor.hasten(ready_us),
            None => conductor.slow_down(bound_ms, ready_us),
        }
        (RunClock::start_at(conductor.now_ns()), recording)
    }
}

impl ProcessExecutor<'_> {
    /// Gives the disk its past.
    pub(super) fn continue_from(&mut self, continuation: &Continuation<'_>) {
        let (node, past) = (continuation.node, continuation.past.as_ref());
        let disk = self.disks.of(node).expect("such a plan has disks");
        if let Some(past) = past {
            disk.restore(past.disk);
            // An error that follows the crash has been waiting since the first start.
            for fault in self.setup.plan.faults.iter().filter(|fault| fault.id > past.crash.fault) {
                let Some(mut at) = fault.on.as_ref().and_then(|aim| aim.at.clone()) else { continue };
                at.nth =
                    at.nth.saturating_sub(RecordedCall::count(past.calls, at.call, at.file.as_deref().unwrap_or("*")));
                disk.begin(fault.id, &fault.fault, Some(&at));
            }
        }
        self.node_handles[node].boots = self.recording.boots.unwrap_or(0);
        if continuation.records {
            let mark = self.setup.folder.file("nodes").join(preparing(&self.setup.plan.nodes[node]));
            disk.record(CrashPoints::after(past.map_or(&[], |past| past.calls), mark));
        }
    }

    /// Passes on a log line or a disk call. No plan of an exploration waits for one, and each of its states would replay them all.
    pub(super) fn observe(&mut self, input: Input) {
        if !self.recording.is_hasty {
            self.apply(input);
        }
    }

    /// Tells the disk how far the history has got. That comes before these orders, so a point has all requests that it may show.
    pub(super) fn publish_progress(&mut self, orders: &[Command]) {
        let Recording { node, records: true, is_counting, .. } = &mut self.recording else { return };
        let (mut progress, disk) = (self.conductor.progress(*node), self.disks.of(*node));
        let begins = progress.period.is_some() && !std::mem::replace(is_counting, true);
        // The history would be ahead of the disk.
        progress.period.take_if(|_| orders.iter().any(|order| matches!(order, Command::Order(Order::WriteBack, _))));
        disk.inspect(|disk| disk.set_progress(progress, begins));
    }

    /// What the run has recorded, if it has.
    pub(super) fn take_recorded(&mut self) -> Option<Recorded> {
        let (inputs, disk) = (self.conductor.take_inputs()?, self.disks.of(self.recording.node)?);
        let (points, disk, memory) = disk.take_points()?;
        Some(Recorded { inputs, points, disk, memory })
    }
}
