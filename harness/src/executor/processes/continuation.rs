//! Lets a run record its crash points, or resume from a crash point of an earlier run.
//!
//! An exploration tries thousands of crash points, without repeating the run that led to them. The conductor is
//! deterministic, so replaying its recorded inputs restores its state and the history. The node then restarts on the
//! files that the crash left.
//!
//! The executor calls `prepare`, then `continue_from` once the disks exist, `publish_progress` before each batch of the
//! conductor's commands, and `take_recorded` at teardown.

use super::{ProcessExecutor, Setup};
use crate::host::clock::RunClock;
use crate::run::commands::Command;
use crate::run::conductor::Conductor;
use crate::run::continuation::CrashReport;
use crate::run::inputs::{Input, TimedInput};
use crate::testbed::disk::served::{CrashPoints, DiskState, RecordedCall};
use crate::testbed::machines::preparing;

/// How a run of an exploration differs from an ordinary one.
pub(crate) struct Continuation<'a> {
    /// The node whose disk is recorded or restored.
    pub node: usize,
    /// The run to resume; `None` to begin with the first start.
    pub past: Option<Past<'a>>,
    /// A short time limit for a node to get ready, in us. If it is set, the run also ends as early as it can, so a
    /// missing reply proves nothing. `None` keeps the ordinary timeouts.
    pub short_ready_timeout_us: Option<u64>,
    /// Whether the run records its inputs and crash points.
    pub records: bool,
    /// The recording, once the run is over.
    pub recorded: Option<Recorded>,
}

/// A run up to a crash.
#[derive(Clone)]
pub(crate) struct Past<'a> {
    /// The conductor's inputs before the crash.
    pub inputs: &'a [TimedInput],
    /// The node's disk calls before the crash.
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
    /// The disk at the end of the run.
    pub disk: DiskState,
    /// The memory that the copies of the disk take, in bytes.
    pub memory: u64,
}

/// The executor's state for a [`Continuation`]. The default is that of an ordinary run.
#[derive(Debug, Default)]
pub(super) struct ContinuationState {
    /// The node whose disk is recorded or restored.
    node: usize,
    /// Whether the run records its inputs and crash points.
    records: bool,
    /// The number of power failures in the replayed past; `None` if there is no past.
    pub power_failures: Option<u64>,
    /// Whether the run has an exploration's short time limits.
    pub has_short_timeouts: bool,
    /// Whether the disk already counts calls for faults that aim at the n-th one.
    is_counting: bool,
}

impl Continuation<'_> {
    /// Replays the past into a new conductor. The returned clock continues from the time of the crash.
    pub(super) fn prepare(&self, conductor: &mut Conductor<'_>, setup: &Setup<'_>) -> (RunClock, ContinuationState) {
        let has_short_timeouts = self.short_ready_timeout_us.is_some();
        let mut state = ContinuationState {
            node: self.node,
            records: self.records,
            has_short_timeouts,
            ..ContinuationState::default()
        };
        if self.records {
            conductor.record_inputs();
        }
        // The past was recorded with short timeouts, so its replay needs them too. The time that a node has to get
        // ready is not shortened yet.
        conductor.use_short_timeouts(setup.init_timeout_us);
        if let Some(Past { inputs, crash, .. }) = &self.past {
            let earlier_power_failures = conductor.replay(inputs);
            // The recorded run did not crash here, so make up the inputs that the crash would have caused.
            let crash = crash.clone().inputs(conductor.run().now_ns);
            state.power_failures = Some(earlier_power_failures + conductor.replay(&crash));
            // The count of disk calls began in the past, and must not start over.
            state.is_counting = true;
        }

        // Set the timeouts for the rest of the run.
        match self.short_ready_timeout_us {
            Some(ready_us) => conductor.use_short_timeouts(ready_us),
            None => conductor.restore_timeouts(setup.bound_ms, setup.init_timeout_us),
        }
        (RunClock::start_at(conductor.run().now_ns), state)
    }
}

impl ProcessExecutor<'_> {
    /// Restores the files that the crash left, and starts recording crash points if that is wanted.
    pub(super) fn continue_from(&mut self, continuation: &Continuation<'_>) {
        let node = continuation.node;
        let past = continuation.past.as_ref();
        let disk = self.disks.of(node).expect("such a plan has disks");
        if let Some(past) = past {
            disk.restore(past.disk);
            // Arm the later faults that target a disk call (`aim.at`). They count calls from the first start, so those
            // of the past are subtracted.
            for fault in self.setup.plan.faults.iter().filter(|fault| fault.id > past.crash.fault) {
                let Some(mut at) = fault.on.as_ref().and_then(|aim| aim.at.clone()) else { continue };
                let past_calls = RecordedCall::count(past.calls, at.call, at.file.as_deref().unwrap_or("*"));
                at.nth = at.nth.saturating_sub(past_calls);
                disk.begin(fault.id, &fault.fault, Some(&at));
            }
        }
        // Carry over how often the node has lost power.
        self.node_handles[node].power_failures = self.continuation.power_failures.unwrap_or(0);

        if continuation.records {
            // This file exists while the node's data directory is being prepared. No points are taken until it is gone.
            let marker = self.setup.folder.file("nodes").join(preparing(&self.setup.plan.nodes[node]));
            disk.record(CrashPoints::after(past.map_or(&[], |past| past.calls), marker));
        }
    }

    /// Reports a log line or a disk call to the conductor, unless the run has an exploration's short timeouts. No plan
    /// of an exploration waits for these inputs, and every resumed run would have to replay them all.
    pub(super) fn report_unless_short_timeouts(&mut self, input: Input) {
        if !self.continuation.has_short_timeouts {
            self.report(input);
        }
    }

    /// Gives a recording disk the position of the history, with which it labels its crash points. Call this before
    /// executing `commands`, so that a point's history has every request whose effects the point may contain.
    pub(super) fn publish_progress(&mut self, commands: &[Command]) {
        let ContinuationState { node, records: true, is_counting, .. } = &mut self.continuation else { return };
        let mut progress = self.conductor.progress(*node);

        // The `period` is what the node is doing, such as serving or recovering. It is `None` while a crash could not
        // be judged, and then no points are taken. Disk calls count from the first period on.
        let begins_counting = progress.period.is_some() && !*is_counting;
        if begins_counting {
            *is_counting = true;
        }

        // Take no points while a `WriteBack`, which makes all writes durable, is pending: the history would be ahead of
        // the disk.
        if progress.period.is_some() && commands.iter().any(|command| matches!(command, Command::WriteBack)) {
            progress.period = None;
        }
        if let Some(disk) = self.disks.of(*node) {
            disk.set_progress(progress, begins_counting);
        }
    }

    /// Takes the recording of a finished run, if it made one.
    pub(super) fn take_recorded(&mut self) -> Option<Recorded> {
        let inputs = self.conductor.take_inputs()?;
        let disk = self.disks.of(self.continuation.node)?;
        let (points, disk, memory) = disk.take_points()?;
        Some(Recorded { inputs, points, disk, memory })
    }
}
