//! Copies one node's served disk during an ordinary run, so that screening can later start the node on the copies.
//!
//! The caller of a run passes in a `Capture`, and reads `captured` afterwards. The executor calls `advance_capture` on
//! each turn of its loop and before each start of a node, and `capture_after` when a disk fault crashes a node.
//!
//! These methods use the executor's `capture` and `disks`. They ask the conductor only for the current scene and
//! members.

use std::ops::Range;

use super::ProcessExecutor;
use crate::systems::daemons::MemberView;
use crate::testbed::disk::served::{CrashPoints, DiskState, Period, Progress};
use crate::testbed::machines::preparing;

/// A request for copies of a disk, and then its result.
#[derive(Debug)]
pub(crate) struct Capture {
    wanted: Wanted,
    /// Once the capture has begun: the node, and its disk at that time.
    first_copy: Option<(usize, DiskState)>,
    /// The result, once the capture has ended.
    pub captured: Option<Captured>,
}

/// The part of the run to capture.
#[derive(Clone, Debug)]
pub(crate) enum Wanted {
    /// The crash points of the node `victim`, while the number of scenes begun is in `scenes`. With `from_start`, the
    /// capture only begins when that node starts.
    Points { victim: String, scenes: Range<usize>, from_start: bool },
    /// The files with which a node starts after the fault with this id.
    AfterFault(u32),
}

/// The result of a capture.
#[derive(Debug)]
pub(crate) struct Captured {
    pub node: usize,
    /// The members of the cluster when the capture ended.
    pub members: MemberView,
    /// The disk at the beginning of the capture.
    pub first: DiskState,
    /// The disk at the end of the capture.
    pub last: DiskState,
    /// The crash points in between.
    pub points: CrashPoints,
    /// The memory that the copies take, in bytes.
    pub memory: u64,
}

impl Capture {
    pub(crate) fn new(wanted: Wanted) -> Self {
        Self { wanted, first_copy: None, captured: None }
    }

    /// Discards what an earlier attempt at the run has captured.
    pub(super) fn reset(&mut self) {
        self.first_copy = None;
        self.captured = None;
    }
}

impl ProcessExecutor<'_> {
    /// Begins or ends the capture if its time has come. `starting` is the node that is about to start.
    pub(super) fn advance_capture(&mut self, starting: Option<usize>) {
        // Go on only if a capture was requested and has no result yet.
        let Some(Capture { wanted, first_copy, captured: captured @ None }) = self.capture.as_deref_mut() else {
            return;
        };
        let Some((node, _)) = first_copy else {
            // `AfterFault` begins in `capture_after` instead. `node_in_scenes` resolves the victim's name, and is
            // `None` outside the wanted scenes.
            if let Wanted::Points { victim, scenes, from_start } = wanted
                && let Some(node) = self.conductor.node_in_scenes(victim, scenes)
                && (!*from_start || starting == Some(node))
                && let Some(disk) = self.disks.of(node)
            {
                // Start recording, with no earlier disk calls (`&[]`). The disk takes no crash points while the marker
                // file exists, which means that the node is still being prepared.
                let marker = self.setup.folder.file("nodes").join(preparing(&self.setup.plan.nodes[node]));
                disk.record(CrashPoints::after(&[], marker));
                // The disk also takes none until it knows the period of the run. `false`: this is not the moment from
                // which faults at "the nth disk call" count.
                disk.set_progress(Progress { period: Some(Period::Service), ..Progress::default() }, false);
                *first_copy = Some((node, disk.copy()));
            }
            return;
        };

        // The capture ends when the crashed node restarts, or when the wanted scenes are over.
        let is_over = match wanted {
            Wanted::AfterFault(_) => starting == Some(*node),
            Wanted::Points { victim, scenes, .. } => self.conductor.node_in_scenes(victim, scenes).is_none(),
        };
        if is_over && let Some((node, first)) = first_copy.take() {
            let disk = self.disks.of(node).expect("it has been copied");
            // `AfterFault` records no crash points, so it only gets a final copy.
            let (points, last, memory) = disk.take_points().unwrap_or_else(|| (CrashPoints::default(), disk.copy(), 0));
            let members = self.launched.with_servers(self.conductor.nodes().members());
            *captured = Some(Captured { node, members, first, last, points, memory });
        }
    }

    /// Begins the capture if it was waiting for this fault, which has just crashed `node`.
    pub(super) fn capture_after(&mut self, fault: u32, node: usize) {
        if let Some(Capture { wanted: Wanted::AfterFault(id), first_copy, .. }) = self.capture.as_deref_mut()
            && *id == fault
        {
            *first_copy = self.disks.of(node).map(|disk| (node, disk.copy()));
        }
    }
}
