//! Decides what the threads of an exploration do next: mostly try states, and now and then make a new recording.
//!
//! All times here are estimated costs, not clock times.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;

use temblor_workloads::plan::{Call, Crash};

use super::counts::ExplorationCounts;
use super::crash_kinds::CrashKinds;
use super::errors::{ErrorItem, ErrorQueue};
use super::frontier::{Draw, Frontier};
use super::plans::DEPTH_MAX;
use super::states::{CrashState, Recording, SHORTCUT_MS, START_MS, StateKey};
use crate::testbed::disk::served::{Digest, Period};

/// The time that states get between two recordings from the first start, in ms. Each brings thousands of states.
const FIRST_START_INTERVAL_MS: u64 = 25_000;
/// The second recording from the first start is the long one, which reaches rare work. So it comes sooner.
const LONG_RECORDING_INTERVAL_MS: u64 = 3_000;
/// The interval between recordings of a recovery, which bring fewer states.
const RECOVERY_INTERVAL_MS: u64 = 4_000;
/// A short exploration should crash a recovery too. This interval applies until it has [`EARLY_DEEPER`] such states, or
/// [`EARLY_STATES`] of any kind.
const EARLY_RECOVERY_INTERVAL_MS: u64 = 600;
const EARLY_DEEPER: u64 = 4;
const EARLY_STATES: u64 = 20;
/// The interval between recordings that read unsynced data after a kill, and how many each kind of sync gets.
const UNSYNCED_INTERVAL_MS: u64 = 1_500;
const UNSYNCED_MAX: u32 = 4;
/// The interval between recordings with an error. Each tries only one error, so they have to be frequent.
const ERROR_INTERVAL_MS: u64 = 400;
/// The interval for errors covers this many requests before the call that fails. Further ones lengthen it.
const FREE_REQUESTS: usize = 20;
/// The first this many states cost as much as ordinary starts, so that even a short exploration has recordings of each
/// sort.
const FULL_COST_STATES: u64 = 100;

/// The pending work, which all threads share.
#[derive(Debug, Default)]
pub(super) struct WorkQueue {
    /// The crash points that have states left.
    pub frontier: Frontier,
    /// The counts of all threads.
    pub total: ExplorationCounts,
    /// The states that have to be tried again.
    pub retries: Vec<CrashState>,
    /// Whether the system never started, or leaves its disk alone.
    pub is_hopeless: bool,
    /// How many recordings have begun.
    recordings_begun: u64,
    /// How many recordings from the first start have begun.
    first_start_recordings: u64,
    pub recordings_in_progress: usize,
    /// The estimated time of all states so far.
    spent_ms: u64,
    /// What `spent_ms` was when the current interval of each kind of recording began.
    interval_starts: HashMap<RecordingKind, u64>,
    /// The state from which the next recording of a recovery continues.
    recovery_base: Option<CrashState>,
    /// The kills before a sync that have yet to be followed by a read.
    unsynced: VecDeque<CrashState>,
    /// How many such kills each kind of sync has had.
    unsynced_counts: HashMap<String, u32>,
    /// The calls that have yet to get an error.
    pub errors: ErrorQueue,
    /// How many recordings from the first start have had each kind of file.
    pub first_starts_with: HashMap<String, u32>,
    /// The states of the first start, which all recordings have in common.
    first_start_states: HashSet<StateKey>,
    /// Half the digest of each state that was counted, and whether it lacked data.
    counted_states: HashMap<u128, bool>,
}

/// The next piece of work.
#[derive(Debug)]
pub(super) enum Task {
    /// Build and try the next state of a crash point.
    Draw(Draw),
    /// Try a state again.
    Reopen(Box<CrashState>),
    /// Make the recording with this number.
    Record(u64, RecordingStart),
}

/// Where a recording begins.
#[derive(Debug)]
pub(super) enum RecordingStart {
    /// At the first start. The number counts the recordings that began there.
    First(u64),
    /// At the recovery from a state.
    After(Box<CrashState>),
    /// At the recovery from a kill before a sync. One read follows, and then a power failure.
    Unsynced(Box<CrashState>),
    /// Where an earlier recording began, but with an error at one call.
    Error(Box<ErrorItem>),
}

/// The kinds of [`RecordingStart`], each of which has its own interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum RecordingKind {
    FirstStart,
    Recovery,
    Unsynced,
    Error,
}

impl WorkQueue {
    /// The next task; `None` if the thread has to wait for a recording.
    pub(super) fn next(&mut self, crashes: CrashKinds) -> Option<Task> {
        if let Some(state) = self.retries.pop() {
            return Some(Task::Reopen(Box::new(state)));
        }
        // The first recording has to show that the system starts at all.
        let may_record = self.recordings_in_progress == 0 || self.total.recordings > 0;
        match self.most_overdue(crashes) {
            Some(kind) if may_record => Some(self.begin_recording(kind)),
            _ => self.frontier.next().map(Task::Draw),
        }
    }

    /// The kind of recording that has waited for the most intervals. If no state is left, part of an interval is
    /// enough.
    fn most_overdue(&self, crashes: CrashKinds) -> Option<RecordingKind> {
        let mut chosen = None;
        let mut most_intervals = if self.frontier.is_empty() { 0.0 } else { 1.0 };
        for kind in [RecordingKind::FirstStart, RecordingKind::Recovery, RecordingKind::Unsynced, RecordingKind::Error]
        {
            let Some(interval_ms) = self.interval_ms(kind, crashes) else { continue };
            let start_ms = self.interval_starts.get(&kind).copied().unwrap_or(0);
            let intervals = self.spent_ms.saturating_sub(start_ms) as f64 / interval_ms as f64;
            if intervals >= most_intervals {
                most_intervals = intervals;
                chosen = Some(kind);
            }
        }
        chosen
    }

    /// The time between two recordings of a kind; `None` if there is nothing to record.
    fn interval_ms(&self, kind: RecordingKind, crashes: CrashKinds) -> Option<u64> {
        let is_early = self.total.deeper < EARLY_DEEPER && self.total.reopened < EARLY_STATES;
        match kind {
            RecordingKind::FirstStart if self.first_start_recordings == 1 => Some(LONG_RECORDING_INTERVAL_MS),
            RecordingKind::FirstStart => Some(FIRST_START_INTERVAL_MS),
            RecordingKind::Unsynced if self.unsynced.is_empty() => None,
            RecordingKind::Unsynced => Some(UNSYNCED_INTERVAL_MS),
            RecordingKind::Recovery if self.recovery_base.is_none() => None,
            RecordingKind::Recovery if is_early => Some(EARLY_RECOVERY_INTERVAL_MS),
            RecordingKind::Recovery => Some(RECOVERY_INTERVAL_MS),
            RecordingKind::Error => {
                let mut interval_ms = ERROR_INTERVAL_MS;
                if self.errors.is_urgent()? {
                    interval_ms /= 2;
                }
                if crashes.only_errors {
                    interval_ms /= 2;
                }
                Some(interval_ms)
            }
        }
    }

    fn begin_recording(&mut self, kind: RecordingKind) -> Task {
        // Without states no time would pass, and one kind would get every turn.
        if self.frontier.is_empty() {
            self.spent_ms += START_MS;
        }
        let mut interval_start_ms = self.spent_ms;
        let source = match kind {
            RecordingKind::FirstStart => {
                self.first_start_recordings += 1;
                RecordingStart::First(self.first_start_recordings - 1)
            }
            RecordingKind::Unsynced => {
                RecordingStart::Unsynced(Box::new(self.unsynced.pop_front().expect("it is only due with one")))
            }
            RecordingKind::Recovery => {
                RecordingStart::After(Box::new(self.recovery_base.take().expect("it is only due with a base")))
            }
            RecordingKind::Error => {
                let item = self.errors.next().expect("it is only due with an item");
                // The recording has to make all requests before its call again.
                interval_start_ms += SHORTCUT_MS * item.progress.sent.saturating_sub(FREE_REQUESTS) as u64;
                RecordingStart::Error(Box::new(item))
            }
        };
        self.interval_starts.insert(kind, interval_start_ms);
        self.recordings_in_progress += 1;
        self.recordings_begun += 1;
        Task::Record(self.recordings_begun - 1, source)
    }

    /// Queues a kill before the first syncs of each kind. It leaves a whole write that is not durable, which the
    /// recovery may serve.
    pub(crate) fn add_unsynced(&mut self, recording: &Arc<Recording>) {
        let recorded = &recording.recorded.points;
        for (point_index, point) in recorded.points.iter().enumerate() {
            let call = &recorded.calls[point.call];
            if call.call != Call::Sync || call.progress.period != Some(Period::Service) || call.progress.sent == 0 {
                continue;
            }

            let count = self.unsynced_counts.entry(call.label()).or_default();
            if *count < UNSYNCED_MAX {
                *count += 1;
                self.unsynced.push_back(CrashState::new(recording, point_index, Crash::Kill, 0));
            }
        }
    }

    /// Claims a state for trying. Returns false for a state of the first start that was claimed before.
    pub(crate) fn claim(&mut self, state: &CrashState, digest: Digest) -> bool {
        if state.call().progress.period != Some(Period::FirstStart) {
            return true;
        }
        self.first_start_states.insert(StateKey { digest, is_kill: state.is_kill() })
    }

    /// Counts a state that is about to be judged, at this cost.
    pub(super) fn count(&mut self, state: &CrashState, digest: Digest, cost_ms: u64, counts: &mut ExplorationCounts) {
        self.spent_ms += if self.total.reopened < FULL_COST_STATES { START_MS } else { cost_ms };
        counts.reopened += 1;
        *counts.faults.entry(state.fault().to_owned()).or_default() += 1;

        // The same files count as one state, however often they are reopened.
        let key = u128::from_le_bytes(*digest.first_chunk().expect("it is longer"));
        if !self.counted_states.contains_key(&key) {
            counts.states += 1;
            counts.in_first_start += u64::from(state.call().progress.period == Some(Period::FirstStart));
            counts.deeper += u64::from(!state.recording.lineage.faults.is_empty());
        }
        let lacked_data = self.counted_states.entry(key).or_default();
        if !state.lost.is_empty() && !*lacked_data {
            *lacked_data = true;
            counts.with_loss += 1;
        }
    }

    /// Offers a state that has passed as the base of the next recording of a recovery.
    pub(super) fn offer(&mut self, state: &CrashState) {
        let lineage = &state.recording.lineage;
        // A recording gets only one error, so an early base with an error would keep errors out of the first
        // recoveries.
        let is_premature = lineage.error().is_some() && self.total.reopened < FULL_COST_STATES / 4;
        if is_premature || lineage.faults.len() >= DEPTH_MAX || state.period() == Period::Closing {
            return;
        }
        if self.recovery_base.as_ref().is_none_or(|base| self.is_better_base(state, base)) {
            self.recovery_base = Some(state.clone());
        }
    }

    /// Whether a recording of the recovery from `state` promises more than one from the current `base`.
    fn is_better_base(&self, state: &CrashState, base: &CrashState) -> bool {
        // What a recovery leaves of a torn record shows only after further writes.
        if state.is_rare_tear != base.is_rare_tear {
            return state.is_rare_tear;
        }
        // The first recoveries should have data to lose.
        let has_data = |state: &CrashState| state.call().progress.ended > 0;
        if self.total.reopened <= FULL_COST_STATES / 2 && has_data(state) != has_data(base) {
            return has_data(state);
        }
        // Torn states leave most to recover, and kills leave data that is still unsynced.
        let is_torn = !state.lost.is_empty() && state.crash != Crash::PowerFailure { keep_ppm: 0 };
        is_torn || state.is_kill() && self.total.reopened.is_multiple_of(2)
    }
}
