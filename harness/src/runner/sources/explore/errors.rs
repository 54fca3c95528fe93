//! The worklist of injected errors (ENOSPC and EIO): one item for each disk call that can fail.
//!
//! The calls come from recordings. Each [`ErrorItem`] is tried in a new recording that repeats the run with the error.
//! Lower ranks come first, and the first calls of each kind have the lowest. A call's kind is its period, its label
//! (the call and its file) and the label of the call before it.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use temblor_workloads::faults::name_of;
use temblor_workloads::plan::{Call, Kind};

use super::counts::ExplorationCounts;
use super::crash_kinds::CrashKinds;
use super::plans::Lineage;
use super::states::{CrashState, Recording};
use crate::runner::sources::worklist::{Entry, Expiry, Outcome, Results, SearchContext, Urgency};
use crate::testbed::disk::served::{Period, Progress, RecordedCall};

/// The items below this rank get more turns.
const URGENT_BELOW_RANK: u32 = 3;
/// A known call that follows another call than before may belong to other code, so its rank starts again from here.
const NEW_PREDECESSOR_RANK: u32 = 2;
/// Added to the rank in a first start, which has no data to lose, and after a recovery, where calls mostly repeat those
/// of service.
const MINOR_PERIOD_PENALTY: u32 = 2;
/// Added to the rank of an EIO at another call than a sync, where disks report most I/O errors.
const RARE_ERROR_PENALTY: u32 = 1;
/// What each earlier try adds to a rank, so that repetitions go round the whole list.
const PENALTY_PER_TRY: u32 = 8;
/// An item repeats all requests before its call, so this many of them add 1 to its rank.
const REQUESTS_PER_RANK: usize = 100;
/// Each recording lists about this many of the later calls of a kind, for each doubling of their number.
const SAMPLES_PER_DOUBLING: u32 = 4;
/// The first this many calls of a kind are all listed. Of later calls, each recording has another sample.
const ALWAYS_LISTED: u32 = 32;
/// The most items that wait.
const QUEUE_MAX: usize = 20_000;
/// An item keeps the recording of its `base` state in memory, so that must be smaller than this, in bytes.
const BASE_BYTES_MAX: u64 = 16_000_000;

/// The errors that wait to be tried, and the outcomes of earlier ones.
#[derive(Debug, Default)]
pub(super) struct ErrorQueue {
    /// The outcomes of the items that were tried.
    results: Results,
    /// Always the default: `results` needs one, but an exploration has only one build and saves nothing.
    context: SearchContext,
    /// The waiting items, ordered by urgency, rank and arrival.
    queue: BTreeMap<((Urgency, u32), u64), ErrorItem>,
    /// How many items have been queued, which orders those of equal rank.
    arrivals: u64,
    /// The keys of the items that wait or run.
    open_keys: HashSet<String>,
}

/// An error at one call.
#[derive(Clone, Debug)]
pub(super) struct ErrorItem {
    /// The item's key in the results.
    entry: Entry,
    /// Lower ranks are tried first.
    rank: u32,
    /// The workload and the faults, of which the error is the last.
    pub lineage: Lineage,
    /// How far the recording had got at the call.
    pub progress: Progress,
    /// The crash before the call, if the call is in a recovery or later.
    pub base: Option<Arc<CrashState>>,
}

impl ErrorItem {
    /// Whether the call is among the first of its kind.
    pub(crate) fn is_urgent(&self) -> bool {
        self.rank < URGENT_BELOW_RANK
    }
}

impl ErrorQueue {
    /// Lists the calls of a recording that began with this state.
    pub(super) fn add(
        &mut self,
        recording: &Recording,
        base: Option<&CrashState>,
        kinds: CrashKinds,
        counts: &mut ExplorationCounts,
    ) {
        let Recording { lineage, recorded, number, .. } = recording;
        let allows_errors = kinds.no_room || kinds.io_error;
        let is_base_too_large = base.is_some_and(|base| base.recording.recorded.memory > BASE_BYTES_MAX);
        if !allows_errors || lineage.error().is_some() || is_base_too_large {
            return;
        }

        // Skip the calls before the base state, which an earlier recording has listed.
        let calls = &recorded.points.calls[base.map_or(0, |base| base.calls().len())..];
        let base = base.cloned().map(Arc::new);
        let mut call_counts: HashMap<String, u32> = HashMap::new();
        let mut count_earlier = |key: String| *call_counts.entry(key).and_modify(|count| *count += 1).or_default();
        let mut label = String::new();
        let mut predecessor = String::new();
        for call in calls {
            let next_label = call.label();
            if next_label != label {
                predecessor = std::mem::replace(&mut label, next_label);
            }
            let Some(period) = call.progress.period else { continue };
            if !call.can_fail {
                continue;
            }

            // Find the call's kind, and how many earlier calls were like it. An error in the recovery of an empty
            // store is a kind of its own, so that it doesn't stand for all others.
            let data = if base.is_some() && call.progress.ended > 0 { " with data" } else { "" };
            let kind = format!("{period:?}{data}: {label} after {predecessor}");
            let earlier_with_label = count_earlier(format!("{period:?}: {label}"));
            let earlier_of_kind = count_earlier(kind.clone());
            if !is_listed(earlier_of_kind, *number) {
                continue;
            }

            // Queue an item for each error that the call can get.
            let call_rank = rank_of(call, period, earlier_with_label, earlier_of_kind);
            for error in kinds.errors(call, lineage.name()) {
                let fault = name_of(&error);
                let key = format!("{fault}: {kind} #{earlier_of_kind}");
                if self.queue.len() >= QUEUE_MAX || !self.open_keys.insert(key.clone()) {
                    continue;
                }
                if self.results.tries(&key, &self.context) == 0 {
                    counts.items_of(period, fault).listed += 1;
                }
                let is_rare = matches!(error, Kind::FsyncError { .. }) && call.call != Call::Sync;
                let rank = if is_rare { call_rank + RARE_ERROR_PENALTY } else { call_rank };
                let entry = Entry { key, expiry: Expiry::NewBuild };
                let lineage = lineage.with_error(call, error);
                self.push(ErrorItem { entry, rank, lineage, progress: call.progress, base: base.clone() });
            }
        }
    }

    fn push(&mut self, item: ErrorItem) {
        self.arrivals += 1;
        if let Some(urgency) = self.results.urgency(&item.entry, &self.context) {
            let rank = item.rank + PENALTY_PER_TRY * self.results.tries(&item.entry.key, &self.context);
            self.queue.insert(((urgency, rank), self.arrivals), item);
        }
    }

    /// Whether the next item is among the first of its kind; `None` if there is none.
    pub(crate) fn is_urgent(&self) -> Option<bool> {
        self.queue.keys().next().map(|(key, _)| *key < (Urgency::Untried, URGENT_BELOW_RANK))
    }

    pub(super) fn next(&mut self) -> Option<ErrorItem> {
        self.queue.pop_first().map(|(_, item)| item)
    }

    /// Records the outcome of an item. If its call did not come, it gets a second try without the name of its file.
    pub(super) fn finish(&mut self, mut item: ErrorItem, outcome: Outcome, counts: &mut ExplorationCounts) {
        let is_first = self.results.tries(&item.entry.key, &self.context) == 0;
        self.results.record(&item.entry.key, &self.context, outcome, 0);
        let items = counts.items_of(
            item.progress.period.expect("it was listed with one"),
            name_of(&item.lineage.error().expect("it has one").fault),
        );
        if is_first && outcome != Outcome::NotTried {
            items.tried += 1;
        }
        items.count(outcome);

        if is_first && outcome == Outcome::NotMet {
            item.lineage = item.lineage.without_names();
            self.arrivals += 1;
            self.queue.insert(((Urgency::Untried, item.rank + 1), self.arrivals), item);
        } else {
            self.open_keys.remove(&item.entry.key);
        }
    }
}

/// The rank of a call, given how many earlier calls had its label, and how many also had its predecessor.
fn rank_of(call: &RecordedCall, period: Period, earlier_with_label: u32, earlier_of_kind: u32) -> u32 {
    let mut rank = earlier_with_label.min(NEW_PREDECESSOR_RANK + earlier_of_kind);
    rank += (call.progress.sent / REQUESTS_PER_RANK) as u32;
    if !matches!(period, Period::Service | Period::Recovery | Period::Closing) {
        rank += MINOR_PERIOD_PENALTY;
    }
    rank
}

/// Whether the recording with this number lists a call that has this many earlier ones of its kind.
fn is_listed(earlier: u32, recording: u64) -> bool {
    let stride = earlier.next_power_of_two() / (2 * SAMPLES_PER_DOUBLING);
    earlier < ALWAYS_LISTED || (u64::from(earlier) + recording).is_multiple_of(stride.into())
}
