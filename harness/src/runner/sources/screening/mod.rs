//! Screening: starts one node alone on each crash state of a recording, and groups the states by what its recovery
//! does.
//!
//! That costs a fraction of a cluster's run, but proves nothing. It only tells a search which states to bring about
//! first.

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

use super::worklist::SearchContext;
use candidates::Candidate;
pub(crate) use kinds::RecoveryKind;
use kinds::RecoveryKinds;
use queue::CandidateQueue;
pub(crate) use queue::CapturedRun;
pub(crate) use recoveries::ScreeningContext;

/// Screening gets the time of the runs divided by this for the first state of each class.
const URGENT_DIVISOR: u32 = 10;
/// Screening gets the time of the runs divided by this for all other states.
const OTHER_DIVISOR: u32 = 50;
/// Up to this much, the first states get half the time of runs. A short search would hardly screen any otherwise.
const HEAD_START: Duration = Duration::from_secs(30);
/// The most states for one setup of a machine.
const BATCH_STATES_MAX: usize = 10;
/// The longest time for a batch. It is charged in advance, so that not all threads take one at once.
const BATCH_TIME_MAX: Duration = Duration::from_secs(4);
/// If this many states have all recovered alike, the summary says that screening did not help.
const ALIKE_MAX: u64 = 60;

/// What screening has learned about one build.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Findings {
    /// A hash of the programs under test.
    pub build: String,
    /// When that build was first screened, in seconds since 1970.
    pub at: u64,
    /// How many distinct crash states were screened.
    pub states: u64,
    /// How many of those each search and shard has screened. Shards inherit the same count, so theirs can't just be
    /// added.
    shares: BTreeMap<String, u64>,
    /// The ways in which nodes have recovered from those states.
    pub kinds: RecoveryKinds,
    /// The files of the victim in each situation.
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
    state: Mutex<ScreenerState>,
}

#[derive(Debug, Default)]
struct ScreenerState {
    findings: Findings,
    /// The name of this search.
    search: String,
    /// The states that wait to be screened.
    queue: CandidateQueue,
    /// The situations that this invocation has captured.
    captured: BTreeSet<String>,
    /// For how long a node of each role has to be idle until its recovery counts as over.
    idle_times: BTreeMap<usize, Duration>,
    /// The time that screening has taken.
    spent: Duration,
    /// The time and the number of the search's full runs.
    spent_on_runs: Duration,
    runs: u32,
}

impl Findings {
    /// Adds the findings of another shard or search. Of two builds, only the newer one stays.
    pub(crate) fn unite(&mut self, other: Self) {
        if self.build != other.build {
            if other.at > self.at || self.build.is_empty() {
                *self = other;
            }
            return;
        }

        // Earlier releases did not record who screened their states.
        let unshared = self.unshared_states().max(other.unshared_states());
        for (search, states) in other.shares {
            let own = self.shares.entry(search).or_default();
            *own = states.max(*own);
        }
        self.states = unshared.saturating_add(self.shared_states());

        self.at = self.at.max(other.at);
        self.kinds.unite(other.kinds);
        self.roles.extend(other.roles);
        self.finished.extend(other.finished);
        self.skipped.extend(other.skipped);
        for (situation, disk) in other.disks {
            self.disks.entry(situation).or_insert(disk);
        }
    }

    /// The states for which `shares` says who screened them.
    fn shared_states(&self) -> u64 {
        self.shares.values().copied().fold(0, u64::saturating_add)
    }

    fn unshared_states(&self) -> u64 {
        self.states.saturating_sub(self.shared_states())
    }

    /// Whether a situation has to be recorded again. Crash states aren't saved, so unscreened ones are lost when a
    /// search ends.
    pub(crate) fn lacks(&self, situation: &str) -> bool {
        let is_screened = self.roles.get(situation).is_some_and(|role| !self.skipped.contains_key(role));
        !self.disks.contains_key(situation) || is_screened && !self.finished.contains(situation)
    }

    /// Whether many states of a role have all recovered alike.
    pub(crate) fn all_recovered_alike(&self, role: usize) -> bool {
        let own = Vec::from_iter(self.kinds.all.iter().filter(|kind| kind.role == role));
        matches!(own[..], [only] if only.states >= ALIKE_MAX)
    }
}

impl Screener {
    /// Continues from earlier findings if they are about this build.
    pub(crate) fn new(earlier: &Findings, context: &SearchContext, now: u64) -> Self {
        let findings = if earlier.build == context.build {
            earlier.clone()
        } else {
            Findings { build: context.build.clone(), at: now, ..Findings::default() }
        };
        Self {
            state: Mutex::new(ScreenerState { findings, search: context.search.clone(), ..ScreenerState::default() }),
        }
    }

    pub(crate) fn with_findings<T>(&self, work: impl FnOnce(&mut Findings) -> T) -> T {
        work(&mut self.state().findings)
    }

    /// The number of states that this invocation has recorded, but not screened.
    pub(crate) fn left(&self) -> u64 {
        let queue = &self.state().queue;
        queue.len() + queue.dropped
    }

    /// Whether this invocation has yet to capture the disk in a situation.
    pub(crate) fn wants(&self, situation: &str) -> bool {
        !self.state().captured.contains(situation)
    }

    /// Queues the states of a recording.
    pub(crate) fn add(&self, recording: CapturedRun, planner: &ItemPlanner) {
        let candidates = self.record_files(&recording, planner);
        if !candidates.is_empty() {
            self.state().queue.add(recording, candidates);
        }
    }

    /// Keeps only what a recording shows about the files, because another shard screens its situation.
    pub(crate) fn add_files(&self, recording: &CapturedRun, planner: &ItemPlanner) {
        self.record_files(recording, planner);
    }

    /// Records a situation's files, and returns its states that need screening.
    fn record_files(&self, CapturedRun { item, captured, .. }: &CapturedRun, planner: &ItemPlanner) -> Vec<Candidate> {
        let candidates = candidates::list(captured, planner, item);
        let state = &mut *self.state();
        state.captured.insert(item.situation.clone());
        state.findings.disks.insert(item.situation.clone(), candidates::summary(captured));
        if !item.keeps_its_victim() || candidates.is_empty() || state.findings.skipped.contains_key(&item.role()) {
            return Vec::new();
        }
        state.findings.roles.insert(item.situation.clone(), item.role());
        candidates
    }

    /// Counts a state that no earlier one of its recording was equal to.
    fn count_state(&self) {
        let ScreenerState { findings, search, .. } = &mut *self.state();
        findings.states = findings.states.saturating_add(1);
        let share = findings.shares.entry(search.clone()).or_default();
        *share = share.saturating_add(1);
    }

    /// Records the time of a run, of which screening gets its share.
    pub(crate) fn count_run(&self, took: Duration) {
        let mut state = self.state();
        state.spent_on_runs += took;
        state.runs += u32::from(!took.is_zero());
    }

    /// Screens some states if it is their turn. Returns whether it has.
    pub(crate) fn work(&self, context: &ScreeningContext<'_>) -> bool {
        // Screening gets a share of the time that the runs have taken.
        let mut state = self.state();
        let Some(is_urgent) = state.queue.is_urgent() else { return false };
        let share = if is_urgent {
            (state.spent_on_runs / URGENT_DIVISOR).max(HEAD_START.min(state.spent_on_runs / 2))
        } else {
            state.spent_on_runs / OTHER_DIVISOR
        };
        if state.spent > share {
            return false;
        }
        let recording = state.queue.front().expect("it has a state");
        state.spent += BATCH_TIME_MAX;
        drop(state);

        // Screen one batch of the next recording's states.
        let begun = Instant::now();
        let turns = (0..BATCH_STATES_MAX).take_while(|done| *done == 0 || begun.elapsed() < BATCH_TIME_MAX);
        let result = self.screen(&recording, turns.map_while(|_| self.state().queue.pop(&recording)), context);
        let is_cut_short = !context.has_time();

        // Replace the advance charge by the real time. An error means that the role can't be screened at all.
        let state = &mut *self.state();
        state.spent = state.spent + begun.elapsed() - BATCH_TIME_MAX;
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

    fn state(&self) -> MutexGuard<'_, ScreenerState> {
        self.state.lock().expect("a panic ends the process")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Findings, Screener, SearchContext};

    /// The findings of a shard that inherits these, and screens this many states of one situation, in which a node
    /// panics.
    fn shard(inherited: &Findings, name: &str, states: u64) -> Findings {
        let context = SearchContext { build: "v1".to_owned(), search: name.to_owned(), ..SearchContext::default() };
        let screener = Screener::new(inherited, &context, 1);
        (0..states).for_each(|_| screener.count_state());

        screener.with_findings(|findings| {
            let difference = serde_json::from_value(json!({ "failure": format!("panics in {name}") })).unwrap();
            findings.kinds.add(0, difference, states, Vec::new());
            findings.roles.insert(name.to_owned(), 0);
            findings.finished.insert(name.to_owned());
            findings.clone()
        })
    }

    #[test]
    fn united_shards_keep_all_kinds_and_count_inherited_states_once() {
        let of_earlier_release = serde_json::from_value(json!({ "build": "v1", "states": 100 })).unwrap();
        let monday = shard(&of_earlier_release, "monday", 10);
        let shards = [shard(&monday, "one", 3), shard(&monday, "two", 20)];

        // Each save unites a shard with its own earlier copy.
        for order in [[0, 1, 0, 1], [1, 0, 0, 1]] {
            let mut all = Findings::default();
            order.iter().for_each(|at| all.unite(shards[*at].clone()));
            assert_eq!((all.states, all.finished.len(), all.roles.len()), (133, 3, 3));
            assert_eq!(all.kinds.all.iter().map(|kind| kind.states).sum::<u64>(), 33);
        }
    }
}
