//! The states that wait to be screened: one of each class in each recording first, and new classes before known ones.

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
    pub(super) item: Item,
    pub(super) settings: RunSettings,
    pub(super) plan: Plan,
    pub(super) captured: Captured,
    /// The recovery of its baseline state, and those of its other states so far.
    pub(super) baseline: OnceLock<Recovery>,
    pub(super) screened: Mutex<HashMap<Digest, Recovery>>,
}

/// A state's position in the order. The fields are compared from top to bottom, and the least comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct SortKey {
    depth: u32,
    /// The number of earlier recordings with its class.
    earlier_recordings: u32,
    position: usize,
}

#[derive(Debug, Default)]
pub(super) struct CandidateQueue {
    open: Vec<(Arc<CapturedRun>, BTreeMap<SortKey, Candidate>)>,
    classes: HashMap<String, u32>,
    /// The states that were given up for lack of memory.
    pub dropped: u64,
}

impl CapturedRun {
    pub fn new(item: Item, settings: RunSettings, plan: Plan, captured: Captured) -> Self {
        Self { item, settings, plan, captured, baseline: OnceLock::new(), screened: Mutex::default() }
    }
}

impl CandidateQueue {
    pub fn add(&mut self, recording: CapturedRun, candidates: Vec<Candidate>) {
        let mut states = BTreeMap::new();
        for (position, candidate) in candidates.into_iter().enumerate() {
            let recordings = self.classes.entry(candidate.class.clone()).or_default();
            *recordings += u32::from(candidate.depth == 0);
            states.insert(SortKey { depth: candidate.depth, earlier_recordings: *recordings - 1, position }, candidate);
        }
        self.open.push((Arc::new(recording), states));
        self.sort();

        let most = MEMORY_MAX.min(available_memory().unwrap_or(u64::MAX) / MEMORY_DIVISOR);
        while self.open.len() > 1 && self.open.iter().map(|(of, _)| of.captured.memory).sum::<u64>() > most {
            self.dropped += self.open.pop().map_or(0, |(_, states)| states.len() as u64);
        }
    }

    /// Whether the next state is the first of its class in its recording; `None` if there is none.
    pub fn is_urgent(&self) -> Option<bool> {
        Some(self.open.first()?.1.keys().next()?.depth == 0)
    }

    /// Whether a situation has such a state left.
    pub fn has_urgent(&self, situation: &str) -> bool {
        let own = self.open.iter().filter(|(recording, _)| recording.item.situation == situation);
        own.filter_map(|(_, states)| states.keys().next()).any(|key| key.depth == 0)
    }

    /// The recording of the next state.
    pub fn front(&self) -> Option<Arc<CapturedRun>> {
        self.open.first().map(|(recording, _)| Arc::clone(recording))
    }

    /// Takes the next state of a recording.
    pub fn pop(&mut self, recording: &Arc<CapturedRun>) -> Option<Candidate> {
        let (_, states) = self.open.iter_mut().find(|(its, _)| Arc::ptr_eq(its, recording))?;
        let (_, state) = states.pop_first()?;
        self.sort();
        Some(state)
    }

    pub fn remove_role(&mut self, role: usize) {
        self.open.retain(|(recording, _)| recording.item.role() != role);
    }

    pub fn len(&self) -> u64 {
        self.open.iter().map(|(_, states)| states.len() as u64).sum()
    }

    fn sort(&mut self) {
        self.open.retain(|(_, states)| !states.is_empty());
        self.open.sort_by_key(|(_, states)| states.keys().next().copied());
    }
}
