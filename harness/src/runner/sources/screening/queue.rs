//! The states that wait to be screened: one of each class in each recording first, and new classes before known ones.
//! A class is a set of similar states, such as the kills at one kind of crash point.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, OnceLock};

use temblor_workloads::draw::items::Item;
use temblor_workloads::plan::Plan;

use super::candidates::Candidate;
use crate::executor::processes::{Captured, Recovery};
use crate::host::info::available_memory;
use crate::runner::engine::settings::RunSettings;
use crate::testbed::disk::served::Digest;

/// The most memory for all recordings, in bytes, and at most what is available divided by `MEMORY_DIVISOR`.
const MEMORY_MAX: u64 = 500_000_000;
const MEMORY_DIVISOR: u64 = 4;

/// A run whose victim's disk was captured.
#[derive(Debug)]
pub(crate) struct CapturedRun {
    /// The recording's item, which names its situation.
    pub(super) item: Item,
    pub(super) settings: RunSettings,
    pub(super) plan: Plan,
    /// The victim's disk calls, and the copies of its disk.
    pub(super) captured: Captured,
    /// The recovery of its baseline state, and those of its other states so far.
    pub(super) baseline: OnceLock<Recovery>,
    pub(super) screened: Mutex<HashMap<Digest, Recovery>>,
}

/// A state's position in the order. The fields are compared from top to bottom, and the least comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct SortKey {
    /// The number of similar states before it in its recording.
    depth: u32,
    /// The number of earlier recordings with its class.
    earlier_recordings: u32,
    /// Its position among the states of its recording.
    position: usize,
}

/// The waiting states of all recordings.
#[derive(Debug, Default)]
pub(super) struct CandidateQueue {
    /// Each recording with its waiting states, sorted by their first state.
    recordings_with_states: Vec<(Arc<CapturedRun>, BTreeMap<SortKey, Candidate>)>,
    /// How many recordings have had each class.
    recordings_by_class: HashMap<String, u32>,
    /// The states that were given up for lack of memory.
    pub dropped: u64,
}

impl CapturedRun {
    pub(crate) fn new(item: Item, settings: RunSettings, plan: Plan, captured: Captured) -> Self {
        Self { item, settings, plan, captured, baseline: OnceLock::new(), screened: Mutex::default() }
    }
}

impl CandidateQueue {
    /// Queues the states of a recording. If memory runs short, the least urgent recordings are dropped.
    pub(super) fn add(&mut self, recording: CapturedRun, candidates: Vec<Candidate>) {
        let mut states = BTreeMap::new();
        for (position, candidate) in candidates.into_iter().enumerate() {
            let recordings = self.recordings_by_class.entry(candidate.class.clone()).or_default();
            if candidate.depth == 0 {
                *recordings += 1;
            }
            states.insert(SortKey { depth: candidate.depth, earlier_recordings: *recordings - 1, position }, candidate);
        }
        self.recordings_with_states.push((Arc::new(recording), states));
        self.sort();

        let memory_max = MEMORY_MAX.min(available_memory().unwrap_or(u64::MAX) / MEMORY_DIVISOR);
        while self.recordings_with_states.len() > 1
            && self.recordings_with_states.iter().map(|(recording, _)| recording.captured.memory).sum::<u64>()
                > memory_max
        {
            self.dropped += self.recordings_with_states.pop().map_or(0, |(_, states)| states.len() as u64);
        }
    }

    /// Whether the next state is the first of its class in its recording; `None` if there is none.
    pub(crate) fn is_urgent(&self) -> Option<bool> {
        Some(self.recordings_with_states.first()?.1.keys().next()?.depth == 0)
    }

    /// Whether a situation has an urgent state left.
    pub(crate) fn has_urgent(&self, situation: &str) -> bool {
        let own = self.recordings_with_states.iter().filter(|(recording, _)| recording.item.situation == situation);
        own.filter_map(|(_, states)| states.keys().next()).any(|key| key.depth == 0)
    }

    /// The recording of the next state.
    pub(crate) fn front(&self) -> Option<Arc<CapturedRun>> {
        self.recordings_with_states.first().map(|(recording, _)| Arc::clone(recording))
    }

    /// Takes the next state of a recording.
    pub(super) fn pop(&mut self, recording: &Arc<CapturedRun>) -> Option<Candidate> {
        let (_, states) = self.recordings_with_states.iter_mut().find(|(other, _)| Arc::ptr_eq(other, recording))?;
        let (_, state) = states.pop_first()?;
        self.sort();
        Some(state)
    }

    pub(crate) fn remove_role(&mut self, role: usize) {
        self.recordings_with_states.retain(|(recording, _)| recording.item.role() != role);
    }

    pub(super) fn len(&self) -> u64 {
        self.recordings_with_states.iter().map(|(_, states)| states.len() as u64).sum()
    }

    fn sort(&mut self) {
        self.recordings_with_states.retain(|(_, states)| !states.is_empty());
        self.recordings_with_states.sort_by_key(|(_, states)| states.keys().next().copied());
    }
}
