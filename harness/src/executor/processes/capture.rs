//! Keeps copies of one node's disk during an ordinary run, for screening.

use std::ops::Range;

use super::ProcessExecutor;
use crate::systems::daemons::MemberView;
use crate::testbed::disk::served::{CrashPoints, DiskState, Period, Progress};
use crate::testbed::machines::preparing;

/// What is to be kept, and then the result.
#[derive(Debug)]
pub(crate) struct Capture {
    wanted: Wanted,
    /// The node, once it is followed, with its disk at that time.
    begun: Option<(usize, DiskState)>,
    pub captured: Option<Captured>,
}

#[derive(Clone, Debug)]
pub(crate) enum Wanted {
    /// The crash points of the node with this name in the plan, while so many scenes have begun.
    Points { victim: String, scenes: Range<usize>, from_start: bool },
    /// The files with which a node starts after the fault with this id.
    AfterFault(u32),
}

#[derive(Debug)]
pub(crate) struct Captured {
    pub node: usize,
    pub members: MemberView,
    /// The disk at the beginning and at the end.
    pub first: DiskState,
    pub last: DiskState,
    pub points: CrashPoints,
    /// The memory of all that, in bytes.
    pub memory: u64,
}

impl Capture {
    pub fn new(wanted: Wanted) -> Self {
        Self { wanted, begun: None, captured: None }
    }

    /// Forgets an earlier attempt at its run.
    pub(super) fn reset(&mut self) {
        self.begun = None;
        self.captured = None;
    }
}

impl ProcessExecutor<'_> {
    /// Begins or ends the capture if its time has come. `starting` is the node that is about to start.
    pub(super) fn advance_capture(&mut self, starting: Option<usize>) {
        let Some(Capture { wanted, begun, captured: captured @ None }) = self.capture.as_deref_mut() else { return };
        let is_over = match (&*wanted, &*begun) {
            (Wanted::AfterFault(_), begun) => begun.as_ref().is_some_and(|(node, _)| starting == Some(*node)),
            (Wanted::Points { victim, scenes, .. }, Some(_)) => self.conductor.node_in_scenes(victim, scenes).is_none(),
            (Wanted::Points { victim, scenes, from_start }, None) => {
                let node =
                    self.conductor.node_in_scenes(victim, scenes).filter(|node| !from_start || starting == Some(*node));
                if let Some((node, disk)) = node.and_then(|node| Some((node, self.disks.of(node)?))) {
                    let mark = self.setup.folder.file("nodes").join(preparing(&self.setup.plan.nodes[node]));
                    disk.record(CrashPoints::after(&[], mark));
                    disk.set_progress(Progress { period: Some(Period::Service), ..Progress::default() }, false);
                    *begun = Some((node, disk.copy()));
                }
                false
            }
        };
        if let Some((node, first)) = begun.take_if(|_| is_over) {
            let disk = self.disks.of(node).expect("it has been copied");
            let (points, last, memory) = disk.take_points().unwrap_or_else(|| (CrashPoints::default(), disk.copy(), 0));
            *captured = Some(Captured { node, members: self.conductor.view().clone(), first, last, points, memory });
        }
    }

    /// Notes that a fault has crashed a node.
    pub(super) fn capture_after(&mut self, fault: u32, node: usize) {
        if let Some(Capture { wanted: Wanted::AfterFault(id), begun, .. }) = self.capture.as_deref_mut()
            && *id == fault
        {
            *begun = self.disks.of(node).map(|disk| (node, disk.copy()));
        }
    }
}
