//! What an exploration has done. The counts of its parts add up, so a campaign's journal has all that its reports need.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::runner::sources::worklist::Outcome;
use crate::testbed::disk::served::Period;

/// The most kinds of file that are named.
const FILES_MAX: usize = 200;

/// Those counts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Explored {
    /// The distinct states that were judged, and those of them that lack unsynced data.
    pub states: u64,
    pub with_loss: u64,
    /// Those from the first start, and those after an earlier crash or an error.
    pub in_first_start: u64,
    pub deeper: u64,
    /// How often a state was reopened. Some are again with a new boot id, or with more requests to keep.
    pub reopened: u64,
    /// How often each fault had an effect.
    pub faults: BTreeMap<String, u64>,
    /// The crash points, and their kinds.
    pub points: u64,
    pub kinds: u64,
    /// The kinds that had a turn. Each shard counts its own.
    pub kinds_tried: u64,
    /// Hashes of these kinds, so that each counts once over all shards.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub kind_hashes: BTreeSet<u32>,
    /// The recordings, and those whose states were all tried.
    pub recordings: u64,
    pub exhausted: u64,
    /// How often the store stayed away after an error, as it may.
    pub stopped: u64,
    /// The kills that failed only without the pages of mapped files.
    pub unconfirmed: u64,
    /// The runs without a verdict.
    pub undecided: u64,
    /// The states that were judged by a shortcut, and those of them whose replies were known.
    pub shortcuts: u64,
    pub cached: u64,
    /// The most requests of a recording, and the most data on its disk, in bytes.
    pub most_requests: u64,
    pub most_bytes: u64,
    /// The recordings that closed the store, and those with too many points to keep all.
    pub closed: u64,
    pub thinned: u64,
    /// The calls that each kind of file has got.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<String, BTreeSet<String>>,
    /// The faults that were neither claimed nor named.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub left_out: BTreeSet<String>,
    /// By what the store was doing, and by fault.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub items: BTreeMap<String, BTreeMap<String, Items>>,
    /// How often each cause of failures was met.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failures: BTreeMap<String, u64>,
    /// The cause of which a run of a campaign has the example.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
}

/// The points or calls for one fault in one period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Items {
    /// How many there are, and how many have had a turn.
    pub listed: u64,
    pub tried: u64,
    /// The outcomes of their runs. A point can have many states.
    pub held: u64,
    pub failed: u64,
    pub not_met: u64,
}

impl Items {
    pub fn count(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::Held => self.held += 1,
            Outcome::Failed => self.failed += 1,
            Outcome::NotMet => self.not_met += 1,
            Outcome::NotTried => {}
        }
    }

    fn add(&mut self, other: Self) {
        let sums = [&mut self.listed, &mut self.tried, &mut self.held, &mut self.failed, &mut self.not_met];
        for (sum, count) in sums.into_iter().zip([other.listed, other.tried, other.held, other.failed, other.not_met]) {
            *sum = sum.saturating_add(count);
        }
    }
}

impl Explored {
    pub fn items_of(&mut self, period: Period, fault: &str) -> &mut Items {
        self.items.entry(period.in_words().to_owned()).or_default().entry(fault.to_owned()).or_default()
    }

    /// Adds the counts of another part.
    pub fn add(&mut self, other: &Self) {
        let known = other.kind_hashes.iter().filter(|hash| !self.kind_hashes.insert(**hash)).count() as u64;
        for (sum, count) in [
            (&mut self.states, other.states),
            (&mut self.with_loss, other.with_loss),
            (&mut self.in_first_start, other.in_first_start),
            (&mut self.deeper, other.deeper),
            (&mut self.reopened, other.reopened),
            (&mut self.points, other.points),
            (&mut self.kinds_tried, other.kinds_tried),
            (&mut self.kinds, other.kinds.saturating_sub(known)),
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
        (self.most_requests, self.most_bytes) =
            (self.most_requests.max(other.most_requests), self.most_bytes.max(other.most_bytes));
        self.left_out.extend(other.left_out.iter().cloned());
        for (file, calls) in &other.files {
            if self.files.len() < FILES_MAX || self.files.contains_key(file) {
                self.files.entry(file.clone()).or_default().extend(calls.iter().cloned());
            }
        }
        for (period, faults) in &other.items {
            let own = self.items.entry(period.clone()).or_default();
            faults.iter().for_each(|(fault, items)| own.entry(fault.clone()).or_default().add(*items));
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
