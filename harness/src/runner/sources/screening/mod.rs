//! Screening: starts one node alone on each crash state of a recording, and groups the states by what its recovery does.
//!
//! That costs a fraction of a cluster's run, but proves nothing. It only tells a search which states to bring about first.

mod candidates;
mod kinds;
mod migration;
mod queue;
mod recoveries;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use temblor_workloads::draw::items::{DiskSummary, ItemPlanner};

use kinds::Kinds;
pub(crate) use kinds::RecoveryKind;
use queue::Queue;
pub(crate) use queue::Recording;
pub(crate) use recoveries::Site;

/// Screening gets this part of the time of runs for the first state of each class, and this part for the others.
const URGENT_PART: u32 = 10;
const OTHER_PART: u32 = 50;
/// Up to this much, the first states get half the time of runs. A short search would hardly screen any otherwise.
const HEAD_START: Duration = Duration::from_secs(30);
/// The most states for one setup of a machine.
const BATCH: usize = 10;
/// The longest time for a batch. It is charged in advance, so that not all threads take one at once.
const ADVANCE: Duration = Duration::from_secs(4);
/// If so many states have all recovered alike, the summary says that screening did not help.
const ALIKE_MAX: u64 = 60;

/// What screening has learned about one build.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Findings {
    pub build: String,
    /// When that build was first screened, in seconds since 1970.
    pub at: u64,
    pub states: u64,
    pub kinds: Kinds,
    /// By situation.
    pub disks: BTreeMap<String, DiskSummary>,
    /// The role of each situation with states to screen.
    roles: BTreeMap<String, usize>,
    /// The situations in which a state of each class has been screened.
    finished: BTreeSet<String>,
    /// Why the nodes of a role are not screened.
    pub skipped: BTreeMap<usize, String>,
}

/// Screens the recordings of one worklist. Threads share it.
#[derive(Debug, Default)]
pub(crate) struct Screener {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    findings: Findings,
    queue: Queue,
    /// The situations that this session has captured.
    captured: BTreeSet<String>,
    /// For how long a node of each role has to be idle until its recovery counts as over.
    quiet: BTreeMap<usize, Duration>,
    spent: Duration,
    spent_on_runs: Duration,
    runs: u32,
}

impl Findings {
    /// Adds those of another shard or search. The kinds of the one that has screened more of the newer build stay.
    pub fn unite(&mut self, mut other: Self) {
        let is_same_build = self.build == other.build;
        if if is_same_build { other.states > self.states } else { other.at > self.at } {
            std::mem::swap(self, &mut other);
        }
        for (situation, disk) in other.disks.into_iter().filter(|_| is_same_build) {
            self.disks.entry(situation).or_insert(disk);
        }
    }

    /// Whether a situation has to be recorded again, because the states of its recording are gone unscreened.
    pub fn lacks(&self, situation: &str) -> bool {
        let is_screened = self.roles.get(situation).is_some_and(|role| !self.skipped.contains_key(role));
        !self.disks.contains_key(situation) || is_screened && !self.finished.contains(situation)
    }

    /// Whether many states of a role have all recovered alike.
    pub fn tells_nothing(&self, role: usize) -> bool {
        let own = Vec::from_iter(self.kinds.all.iter().filter(|kind| kind.role == role));
        matches!(own[..], [only] if only.states >= ALIKE_MAX)
    }
}

impl Screener {
    /// Goes on from earlier findings if they are about this build.
    pub fn new(earlier: &Findings, build: &str, now: u64) -> Self {
        let findings = if earlier.build == build {
            earlier.clone()
        } else {
            Findings { build: build.to_owned(), at: now, ..Findings::default() }
        };
        Self { state: Mutex::new(State { findings, ..State::default() }) }
    }

    pub fn with_findings<T>(&self, work: impl FnOnce(&mut Findings) -> T) -> T {
        work(&mut self.state().findings)
    }

    /// The number of states that this session has recorded, but not screened.
    pub fn left(&self) -> u64 {
        let queue = &self.state().queue;
        queue.len() + queue.dropped
    }

    pub fn wants(&self, situation: &str) -> bool {
        !self.state().captured.contains(situation)
    }

    /// Queues the states of a recording.
    pub fn add(&self, recording: Recording, planner: &ItemPlanner) {
        let Recording { item, captured, .. } = &recording;
        let candidates = candidates::list(captured, planner, item);
        let state = &mut *self.state();
        state.captured.insert(item.situation.clone());
        state.findings.disks.insert(item.situation.clone(), candidates::summary(captured));
        if item.keeps_its_victim() && !candidates.is_empty() && !state.findings.skipped.contains_key(&item.role()) {
            state.findings.roles.insert(item.situation.clone(), item.role());
            state.queue.add(recording, candidates);
        }
    }

    /// Takes the time of a run, of which screening gets its share.
    pub fn count_run(&self, took: Duration) {
        let mut state = self.state();
        state.spent_on_runs += took;
        state.runs += u32::from(!took.is_zero());
    }

    /// Screens some states if it is their turn. Returns whether it has.
    pub fn work(&self, site: &Site<'_>) -> bool {
        let mut state = self.state();
        let Some(is_urgent) = state.queue.is_urgent() else { return false };
        let share = match is_urgent {
            true => (state.spent_on_runs / URGENT_PART).max(HEAD_START.min(state.spent_on_runs / 2)),
            false => state.spent_on_runs / OTHER_PART,
        };
        if state.spent > share {
            return false;
        }
        let recording = state.queue.front().expect("it has a state");
        state.spent += ADVANCE;
        drop(state);

        let begun = Instant::now();
        let turns = (0..BATCH).take_while(|done| *done == 0 || begun.elapsed() < ADVANCE);
        let result = self.screen(&recording, turns.map_while(|_| self.state().queue.pop(&recording)), site);
        let is_cut_short = !site.has_time();
        let state = &mut *self.state();
        state.spent = state.spent + begun.elapsed() - ADVANCE;
        match result {
            _ if is_cut_short => return false,
            Err(why) => {
                state.findings.skipped.insert(recording.item.role(), format!("{why:#}"));
                state.queue.remove_role(recording.item.role());
            }
            Ok(()) if state.queue.has_urgent(&recording.item.situation) => {}
            Ok(()) => _ = state.findings.finished.insert(recording.item.situation.clone()),
        }
        true
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("a panic ends the process")
    }
}
