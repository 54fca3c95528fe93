//! Records the crash points of a disk: a copy of it just before each call that changes something.
//!
//! An exploration later restarts the store from these copies, to check its recovery. A run has far more calls than fit
//! in memory, so points are grouped into kinds by the calls that precede them, and common kinds are sampled.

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
    /// A label that similar points share: the period, and the last three calls, not counting repeats.
    pub kind: Arc<str>,
    /// Whether this is the first point since a reply. Whatever is unsynced then is most at stake.
    pub follows_reply: bool,
    /// Whether a write can be torn here, which is rare for calls with this label.
    pub is_rare_tear: bool,
    /// The memory that the copy takes beside its pages, in bytes.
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
    /// Whether a call has got an error. Later points are only valid with a history that contains that error.
    pub has_failed: bool,
    /// A file that exists while the machine is being prepared.
    preparing_marker: Option<PathBuf>,
    counter: Counter,
    /// The labels of the last three calls, oldest first. Consecutive equal labels count once.
    recent_labels: [String; 3],
    /// How often the newest label has repeated.
    repeats: u32,
    /// For each label: how many calls had it, and at how many of them a write could be torn.
    tear_counts: HashMap<String, (u64, u64)>,
    /// For each kind: how many points there were, and one in how many is kept.
    strides: HashMap<Arc<str>, (u64, u64)>,
    /// The sum of the costs of all points.
    cost: u64,
}

impl Period {
    /// What the node does then.
    pub(crate) fn in_words(self) -> &'static str {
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
    pub(crate) fn after(calls: &[RecordedCall], preparing_marker: PathBuf) -> Self {
        Self { calls: calls.to_vec(), preparing_marker: Some(preparing_marker), ..Self::default() }
    }

    /// Forgets the calls so far: the faults of the plan count from here on.
    pub(super) fn begin_counting(&mut self) {
        self.counter = Counter::default();
        self.calls.clear();
    }

    /// Records that the latest call has got an error.
    pub(super) fn fail(&mut self) {
        self.has_failed = true;
        if let Some(call) = self.calls.last_mut() {
            call.has_failed = true;
        }
    }

    /// Records the disk with which an incarnation begins.
    pub(super) fn restart(&mut self, disk: DiskState) {
        if !self.calls.is_empty() {
            self.restarts.push(Restart { disk, calls: self.calls.len(), sent: self.progress.sent });
        }
    }

    /// The memory that the points take beside their pages, in bytes.
    pub(crate) fn memory(&self) -> u64 {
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

        // No crash can be judged during the preparation, or between an error and the moment when the history has it.
        self.preparing_marker.take_if(|marker| !marker.exists());
        let mut progress = self.progress;
        if self.preparing_marker.is_some() || self.has_failed && progress.period != Some(Period::AfterError) {
            progress.period = None;
        }

        let recorded = self.counter.next(&self.calls, (call, io), volume, progress);
        let label = recorded.label();
        let follows_reply = self.calls.last().is_some_and(|last| last.progress.ended < progress.ended);

        let (call_count, tearable_count) = self.tear_counts.entry(label.clone()).or_default();
        *call_count += 1;
        if recorded.tearable.is_some() {
            *tearable_count += 1;
        }
        let is_rare_tear = recorded.tearable.is_some() && RARE_TEAR_RATIO * *tearable_count <= *call_count;
        self.calls.push(recorded);

        self.repeats += 1;
        if label != self.recent_labels[2] {
            self.recent_labels.rotate_left(1);
            self.recent_labels[2] = label;
            self.repeats = 0;
        }
        let Some(period) = progress.period else { return };

        // A suffix gives notable points a kind of their own, so that sampling keeps them. It also keeps the many points
        // within a long series of equal calls from crowding out those at its beginning.
        let suffix = if is_rare_tear {
            " with a rare tear"
        } else if follows_reply {
            " after a reply"
        } else if self.repeats < 2 {
            ""
        } else {
            " again"
        };
        let kind: Arc<str> = format!("{period:?}: {}{suffix}", self.recent_labels.join(", ")).into();

        // Keep one in `stride` points of this kind.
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
        // Select the kinds that have at least half as many points as the largest.
        let mut counts: HashMap<Arc<str>, usize> = HashMap::new();
        self.points.iter().for_each(|point| *counts.entry(Arc::clone(&point.kind)).or_default() += 1);
        let Some(largest) = counts.values().copied().max() else { return false };
        counts.retain(|_, count| 2 * *count >= largest);
        counts.keys().for_each(|kind| {
            if let Some((_, stride)) = self.strides.get_mut(kind) {
                *stride = stride.saturating_mul(2);
            }
        });

        let mut singles_seen = 0;
        let before = self.points.len();
        self.points.retain(|point| {
            let Some(left) = counts.get_mut(&point.kind) else { return true };
            *left -= 1;
            // If every kind has only one point, drop every other kind.
            if largest == 1 {
                singles_seen += 1;
                return singles_seen % 2 == 0;
            }
            *left % 2 == 0
        });

        assert!(self.points.len() < before, "thinning makes room");
        self.cost = self.points.iter().map(|point| point.cost).sum();
        self.is_thinned = true;
        true
    }
}
