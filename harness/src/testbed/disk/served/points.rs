//! Records the crash points of a disk: a copy of it just before each call that changes something.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;

use super::calls::{Counter, RecordedCall};
use super::injection::{Io, Origin, Subject};
use super::state::DiskState;
use crate::testbed::disk::model::Volume;

/// The most points, and the most calls that are followed.
const POINTS_MAX: usize = 2_000;
const CALLS_MAX: usize = 200_000;
/// The memory for a call, in bytes.
const CALL_COST: u64 = 200;
/// A tear is rare if it is possible at no more than one call in this many.
const RARE_TEAR_RATIO: u64 = 5;

/// How far the run has got that a disk belongs to.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// The number of its conductor's inputs.
    pub inputs: usize,
    /// The time since its main phase began, in us.
    pub at_us: u64,
    /// The operations of the plan that have begun, and those of them that have ended.
    pub sent: usize,
    pub ended: usize,
    /// What the store is doing; `None` while a crash could not be judged.
    pub period: Option<Period>,
}

/// What a store is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Period {
    FirstStart,
    Service,
    Recovery,
    AfterRecovery,
    AfterError,
    Closing,
}

/// The moment before a restart.
#[derive(Debug)]
pub(crate) struct Restart {
    /// The files as the crash left them.
    pub disk: DiskState,
    /// How many calls, and how many operations of the plan, came before it.
    pub calls: usize,
    pub sent: usize,
}

/// The moment just before a call.
#[derive(Clone, Debug)]
pub(crate) struct CrashPoint {
    pub disk: DiskState,
    /// The position of that call.
    pub call: usize,
    /// A label that similar points share: the period, and the last three calls that differ.
    pub kind: Arc<str>,
    /// Whether this is the first point since a reply. Whatever is unsynced then is most at stake.
    pub follows_reply: bool,
    /// Whether a write can be torn here, though at most calls like this one none can.
    pub is_rare_tear: bool,
    cost: u64,
}

/// The crash points and the calls of one recording.
#[derive(Debug, Default)]
pub(crate) struct CrashPoints {
    pub points: Vec<CrashPoint>,
    /// The calls since the first start, also those of earlier incarnations.
    pub calls: Vec<RecordedCall>,
    pub restarts: Vec<Restart>,
    /// Whether points are missing for lack of memory.
    pub is_thinned: bool,
    /// Whether something was written to a mapped file. The kernel keeps that through a kill, but no copy of the disk
    /// has it.
    pub has_mapped_writes: bool,
    pub(super) progress: Progress,
    /// Whether a call has got an error. A point needs a history that has it.
    pub has_failed: bool,
    /// A file that exists while the machine is being prepared.
    preparing: Option<PathBuf>,
    counter: Counter,
    /// The labels of the last calls that differ, and how often the last one has come in a row.
    recent: [String; 3],
    repeats: u32,
    /// For each label: how many calls had it, and at how many of them a write could be torn.
    tearable: HashMap<String, (u64, u64)>,
    /// For each kind: how many points there were, and one in how many is kept.
    strides: HashMap<Arc<str>, (u64, u64)>,
    cost: u64,
}

impl Period {
    /// What the node does then.
    pub fn in_words(self) -> &'static str {
        match self {
            Self::FirstStart => "starts for the first time",
            Self::Service => "serves",
            Self::Recovery => "recovers",
            Self::AfterRecovery => "serves after a recovery",
            Self::AfterError => "goes on after an error",
            Self::Closing => "closes",
        }
    }
}

impl CrashPoints {
    /// An empty recording that continues after these calls.
    pub fn after(calls: &[RecordedCall], preparing: PathBuf) -> Self {
        Self { calls: calls.to_vec(), preparing: Some(preparing), ..Self::default() }
    }

    /// Forgets the calls so far: the faults of the plan count from here on.
    pub(super) fn begin_counting(&mut self) {
        self.counter = Counter::default();
        self.calls.clear();
    }

    /// Records that the latest call has got an error.
    pub(super) fn fail(&mut self) {
        self.has_failed = true;
        self.calls.last_mut().into_iter().for_each(|call| call.has_failed = true);
    }

    /// Records the disk with which an incarnation begins.
    pub(super) fn restart(&mut self, disk: DiskState) {
        if !self.calls.is_empty() {
            self.restarts.push(Restart { disk, calls: self.calls.len(), sent: self.progress.sent });
        }
    }

    /// The memory that the points take beside their pages, in bytes.
    pub fn memory(&self) -> u64 {
        self.cost + self.calls.len() as u64 * CALL_COST
    }

    /// Records a call that is about to have its effect on this volume. `copy` copies the disk.
    pub(super) fn record_call(&mut self, io: &Io, volume: &Volume, copy: impl FnOnce() -> DiskState) {
        self.has_mapped_writes |= io.origin == Origin::Mapping;
        let Some(call) = io.call else { return };
        if self.calls.len() >= CALLS_MAX {
            self.is_thinned = true;
            return;
        }

        self.preparing.take_if(|mark| !mark.exists());
        let mut progress = self.progress;
        progress.period.take_if(|period| self.preparing.is_some() || self.has_failed && *period != Period::AfterError);

        let recorded = self.counter.next(&self.calls, (call, io), volume, progress);
        let label = recorded.label();
        let follows_reply = self.calls.last().is_some_and(|last| last.progress.ended < progress.ended);

        let (all, tearable) = self.tearable.entry(label.clone()).or_default();
        *all += 1;
        if recorded.tearable.is_some() {
            *tearable += 1;
        }
        let is_rare_tear = recorded.tearable.is_some() && RARE_TEAR_RATIO * *tearable <= *all;
        self.calls.push(recorded);

        self.repeats += 1;
        if label != self.recent[2] {
            self.recent.rotate_left(1);
            self.recent[2] = label;
            self.repeats = 0;
        }
        let Some(period) = progress.period else { return };

        // The many points within a long series must not crowd out those at its beginning.
        let series = if is_rare_tear {
            " with a rare tear"
        } else if follows_reply {
            " after a reply"
        } else if self.repeats < 2 {
            ""
        } else {
            " again"
        };
        let kind: Arc<str> = format!("{period:?}: {}{series}", self.recent.join(", ")).into();

        let (seen, stride) = self.strides.entry(Arc::clone(&kind)).or_insert((0, 1));
        *seen += 1;
        if seen.is_multiple_of(*stride) {
            let cost = volume.cost_of_copy(if let Subject::Inode(ino) = io.subject { Some(ino) } else { None });
            self.cost += cost;
            self.points.push(CrashPoint {
                disk: copy(),
                call: self.calls.len() - 1,
                kind,
                follows_reply,
                is_rare_tear,
                cost,
            });
        }

        if self.points.len() > POINTS_MAX {
            self.thin();
        }
    }

    /// Drops every other point of the most common kinds, and will keep fewer of them. Returns whether there was any.
    pub(super) fn thin(&mut self) -> bool {
        let mut counts: HashMap<Arc<str>, usize> = HashMap::new();
        self.points.iter().for_each(|point| *counts.entry(Arc::clone(&point.kind)).or_default() += 1);
        let Some(largest) = counts.values().copied().max() else { return false };
        counts.retain(|_, count| 2 * *count >= largest);
        counts.keys().for_each(|kind| {
            _ = self.strides.entry(Arc::clone(kind)).and_modify(|(_, stride)| *stride = stride.saturating_mul(2))
        });

        let mut dropped = 0;
        let before = self.points.len();
        self.points.retain(|point| {
            let Some(left) = counts.get_mut(&point.kind) else { return true };
            *left -= 1;
            // Single points go too, if no kind has more.
            if largest == 1 {
                dropped += 1;
                return dropped % 2 == 0;
            }
            *left % 2 == 0
        });

        assert!(self.points.len() < before, "thinning makes room");
        self.cost = self.points.iter().map(|point| point.cost).sum();
        self.is_thinned = true;
        true
    }
}
