//! The statistics of an exploration. The counts of its batches add up, so a campaign's journal has all that reports
//! need.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::runner::sources::worklist::Outcome;
use crate::testbed::disk::served::Period;

/// The most kinds of file that are named.
const FILES_MAX: usize = 200;

/// The counts of an exploration, or of one batch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ExplorationCounts {
    /// The distinct states that were judged.
    pub states: u64,
    /// The states that lack unsynced data.
    pub with_loss: u64,
    /// The states from the first start of the store.
    pub in_first_start: u64,
    /// The states that follow an earlier crash or an error.
    pub deeper: u64,
    /// How often a state was reopened. The same files are reopened again after another kind of crash, or when more
    /// writes had been acknowledged.
    pub reopened: u64,
    /// How often each fault had an effect.
    pub faults: BTreeMap<String, u64>,
    /// The crash points of all recordings.
    pub points: u64,
    /// The kinds of crash point. Points of one kind have the same period and the same last calls.
    pub kinds: u64,
    /// The kinds of crash point that were tried. Each shard counts its own.
    pub kinds_tried: u64,
    /// Hashes of the kinds of crash point, so that each counts once over all shards.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub kind_hashes: BTreeSet<u32>,
    /// The recordings that were made.
    pub recordings: u64,
    /// The recordings whose states were all tried.
    pub exhausted: u64,
    /// How often the store stayed down after an error that it does not claim to survive.
    pub stopped: u64,
    /// The failures that real kills did not confirm. A simulated kill drops the unwritten pages of mapped files, which
    /// a real one keeps.
    pub unconfirmed: u64,
    /// The runs without a verdict.
    pub undecided: u64,
    /// The states that were judged on a reused machine, without an ordinary start.
    pub shortcuts: u64,
    /// The shortcuts whose replies came from the cache.
    pub cached: u64,
    /// The most requests in one recording.
    pub most_requests: u64,
    /// The most data on the disk of one recording, in bytes.
    pub most_bytes: u64,
    /// The recordings that closed the store.
    pub closed: u64,
    /// The recordings with too many crash points to keep them all.
    pub thinned: u64,
    /// The calls that were made on each kind of file.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<String, BTreeSet<String>>,
    /// The faults that were not tried, because neither `--nemesis` nor the description selects them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub left_out: BTreeSet<String>,
    /// The counts by period (what the store was doing), then by fault.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub items: BTreeMap<String, BTreeMap<String, FaultCounts>>,
    /// How often each failure group was met.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failures: BTreeMap<String, u64>,
    /// The failure group whose example this run of a campaign has kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
}

/// The points or calls for one fault in one period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct FaultCounts {
    /// How many points or calls there are.
    pub listed: u64,
    /// How many points or calls were tried.
    pub tried: u64,
    /// The runs that held. A point can have many states, each with its own run.
    pub held: u64,
    /// The runs that failed.
    pub failed: u64,
    /// The runs that missed their call or proved nothing.
    pub not_met: u64,
}

impl FaultCounts {
    /// Counts the outcome of one run.
    pub(crate) fn count(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::Held => self.held += 1,
            Outcome::Failed => self.failed += 1,
            Outcome::NotMet | Outcome::Blocked => self.not_met += 1,
            Outcome::NotTried => {}
        }
    }

    fn add(&mut self, other: Self) {
        self.listed = self.listed.saturating_add(other.listed);
        self.tried = self.tried.saturating_add(other.tried);
        self.held = self.held.saturating_add(other.held);
        self.failed = self.failed.saturating_add(other.failed);
        self.not_met = self.not_met.saturating_add(other.not_met);
    }
}

impl ExplorationCounts {
    /// The counts for one fault in one period, which are created if they are missing.
    pub(crate) fn items_of(&mut self, period: Period, fault: &str) -> &mut FaultCounts {
        self.items.entry(period.in_words().to_owned()).or_default().entry(fault.to_owned()).or_default()
    }

    /// Adds the counts of another batch.
    pub(crate) fn add(&mut self, other: &Self) {
        // A kind that both batches have seen counts once.
        let mut shared_kinds = 0;
        for hash in &other.kind_hashes {
            if !self.kind_hashes.insert(*hash) {
                shared_kinds += 1;
            }
        }
        for (sum, count) in [
            (&mut self.states, other.states),
            (&mut self.with_loss, other.with_loss),
            (&mut self.in_first_start, other.in_first_start),
            (&mut self.deeper, other.deeper),
            (&mut self.reopened, other.reopened),
            (&mut self.points, other.points),
            (&mut self.kinds_tried, other.kinds_tried),
            (&mut self.kinds, other.kinds.saturating_sub(shared_kinds)),
            (&mut self.recordings, other.recordings),
            (&mut self.exhausted, other.exhausted),
            (&mut self.stopped, other.stopped),
            (&mut self.unconfirmed, other.unconfirmed),
            (&mut self.undecided, other.undecided),
            (&mut self.shortcuts, other.shortcuts),
            (&mut self.cached, other.cached),
            (&mut self.closed, other.closed),
            (&mut self.thinned, other.thinned),
        ] {
            *sum = sum.saturating_add(count);
        }
        self.most_requests = self.most_requests.max(other.most_requests);
        self.most_bytes = self.most_bytes.max(other.most_bytes);
        self.left_out.extend(other.left_out.iter().cloned());
        for (file, calls) in &other.files {
            if self.files.len() < FILES_MAX || self.files.contains_key(file) {
                self.files.entry(file.clone()).or_default().extend(calls.iter().cloned());
            }
        }
        for (period, faults) in &other.items {
            let sums = self.items.entry(period.clone()).or_default();
            for (fault, items) in faults {
                sums.entry(fault.clone()).or_default().add(*items);
            }
        }
        add_all(&mut self.faults, &other.faults);
        add_all(&mut self.failures, &other.failures);
    }
}

/// Adds counts by their names.
pub(crate) fn add_all(sums: &mut BTreeMap<String, u64>, counts: &BTreeMap<String, u64>) {
    for (name, count) in counts {
        let sum = sums.entry(name.clone()).or_default();
        *sum = sum.saturating_add(*count);
    }
}
