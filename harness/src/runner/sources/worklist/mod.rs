//! The results of a worklist's items. Here an item is only a key.
//!
//! Results outlast a search and a build (one version of the programs under test). From them, [`Results::urgency`]
//! decides which items to run next.

mod table;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};

use foldhash::fast::RandomState;
use serde::{Deserialize, Serialize, Serializer};

pub(crate) use table::{Counts, Row, Table};

/// The most items with a result. The oldest go first.
const RESULTS_MAX: usize = 100_000;

/// An item.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    /// The item's name, which is the same in every search.
    pub key: String,
    pub expiry: Expiry,
}

/// When an item has to be tried again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expiry {
    NewBuild,
    NewSearch,
}

/// The outcome of an item's run, from the least informative to the most.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Outcome {
    /// The item has not run, or its run was cut short.
    #[default]
    NotTried,
    /// The item's fault had no effect, or the run proved nothing.
    NotMet,
    /// The run had a known failure that also occurs without the item's fault.
    Blocked,
    /// The fault took effect, and the system kept its guarantees.
    Held,
    /// The run found a violation.
    Failed,
}

/// How much an item needs a run, from most to least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// The item's last run was cut short, which happens most to runs that fail.
    Unfinished,
    /// The item has failed on an earlier build, and has not run on this one.
    OnceFailed,
    Untried,
    /// The item has only run on earlier builds.
    Old,
    /// The item's only try was not met, or blocked.
    Missed,
    /// The item has a current result, so a run would only repeat it.
    Repeated,
}

/// The workload, build and search under which items are being tried.
#[derive(Clone, Debug, Default)]
pub(crate) struct SearchContext {
    pub workload: String,
    /// Whether that is the first workload, which reports the items of all.
    pub is_first_workload: bool,
    /// A hash of the programs under test.
    pub build: String,
    /// The id of the search.
    pub search: String,
}

/// The latest result of an item under one workload.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct LatestTry {
    outcome: Outcome,
    build: String,
    search: String,
    /// The number of runs that were not cut short.
    tries: u32,
    /// When the result was recorded, in seconds since 1970.
    at: u64,
    /// Whether a repetition was cut short since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    cut: bool,
    /// How many tries in a row were blocked. Their outcome is stored as `NotMet`, which earlier releases know.
    #[serde(default, skip_serializing_if = "is_zero")]
    blocked: u32,
    /// Whether the item has failed in an earlier try, on any build.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_failed: bool,
    /// Why the item was not met, for the user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

fn is_zero(count: &u32) -> bool {
    *count == 0
}

impl LatestTry {
    fn is_unfinished(&self) -> bool {
        self.cut || self.outcome == Outcome::NotTried
    }

    /// The outcome, with `Blocked` restored from its stored form.
    fn outcome(&self) -> Outcome {
        if self.blocked > 0 && self.outcome == Outcome::NotMet { Outcome::Blocked } else { self.outcome }
    }

    /// Whether the search that got this result has no reason to try the item again.
    fn is_final(&self, expiry: Expiry) -> bool {
        self.outcome == Outcome::Failed
            || self.blocked >= 2
            || expiry == Expiry::NewSearch && self.outcome == Outcome::Held
    }

    /// Whether this result has not expired.
    fn is_current(&self, expiry: Expiry, context: &SearchContext) -> bool {
        match expiry {
            Expiry::NewBuild => self.build == context.build,
            Expiry::NewSearch => self.search == context.search,
        }
    }

    fn has_ever_failed(&self) -> bool {
        self.has_failed || self.outcome == Outcome::Failed
    }

    /// Whether the item was not met in its only try, or has been blocked just once in a row.
    fn is_first_miss(&self) -> bool {
        self.outcome == Outcome::NotMet && self.tries < 2 || self.blocked == 1
    }

    /// The later of two tries, with the evidence that only the earlier one has.
    fn unite(self, other: Self) -> Self {
        let order = |tried: &Self| (tried.tries, tried.outcome == Outcome::Failed, tried.at);
        let (earlier, mut later) = if order(&self) < order(&other) { (self, other) } else { (other, self) };

        let has_failed = earlier.has_failed || earlier.outcome == Outcome::Failed && later.outcome != Outcome::Failed;
        // On the same build, a verdict (held or failed) outweighs a later try without one.
        if earlier.build == later.build && earlier.outcome >= Outcome::Held && later.outcome < Outcome::Held {
            later = Self { tries: later.tries, ..earlier };
        }
        later.has_failed |= has_failed;
        later
    }
}

/// The results, by item and workload. This is a hash map because a search looks up every item for each plan while other
/// workers wait, and the keys have long common prefixes, so a tree would be too slow.
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct Results(HashMap<String, BTreeMap<String, LatestTry>, RandomState>);

/// The keys are sorted, so equal results give equal files.
impl Serialize for Results {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        BTreeMap::from_iter(&self.0).serialize(serializer)
    }
}

impl Results {
    /// Whether some item's last run with this workload did not get to its end.
    pub(crate) fn has_unfinished(&self, context: &SearchContext) -> bool {
        self.0.values().filter_map(|by_workload| by_workload.get(&context.workload)).any(LatestTry::is_unfinished)
    }

    /// How much an item needs a run; `None` if this search should leave it alone.
    pub(crate) fn urgency(&self, entry: &Entry, context: &SearchContext) -> Option<Urgency> {
        let Some(by_workload) = self.0.get(&entry.key) else { return Some(Urgency::Untried) };
        if by_workload.values().any(|tried| tried.search == context.search && tried.is_final(entry.expiry)) {
            return None;
        }

        if let Some(own) = by_workload.get(&context.workload) {
            if own.is_unfinished() {
                return Some(Urgency::Unfinished);
            }
            // Only the workload that showed the failure may be able to show it again.
            if own.build != context.build && own.has_ever_failed() {
                return Some(Urgency::OnceFailed);
            }
        }

        // Otherwise it matters whether no workload, one or several have a current result.
        let mut finished = by_workload.values().filter(|tried| tried.outcome != Outcome::NotTried);
        let mut current = finished.clone().filter(|tried| tried.is_current(entry.expiry, context));
        Some(match (current.next(), current.next()) {
            (None, _) if entry.expiry == Expiry::NewBuild && finished.next().is_some() => Urgency::Old,
            (None, _) => Urgency::Untried,
            (Some(only), None) if only.is_first_miss() => Urgency::Missed,
            (Some(_), _) => Urgency::Repeated,
        })
    }

    /// The result of an item under the context's workload.
    fn own(&self, key: &str, context: &SearchContext) -> Option<&LatestTry> {
        self.0.get(key)?.get(&context.workload)
    }

    /// How often an item has been tried.
    pub(crate) fn tries(&self, key: &str, context: &SearchContext) -> u32 {
        self.own(key, context).map_or(0, |tried| tried.tries)
    }

    /// Records the outcome of an item's run. `at` is in seconds since 1970.
    pub(crate) fn record(&mut self, key: &str, context: &SearchContext, outcome: Outcome, at: u64) {
        let tried = self.0.entry(key.to_owned()).or_default().entry(context.workload.clone()).or_default();

        // A repetition that proves nothing leaves the evidence of the earlier try.
        let is_weaker = outcome < Outcome::Held && outcome < tried.outcome && tried.build == context.build;
        let tries = if outcome == Outcome::NotTried { tried.tries } else { tried.tries.saturating_add(1) };
        let cut = is_weaker && outcome == Outcome::NotTried;
        // Choose the outcome to store, and count the blocked tries in a row. `Blocked` is stored as `NotMet`.
        let (outcome, blocked) = match outcome {
            Outcome::NotTried if is_weaker => (tried.outcome, tried.blocked),
            _ if is_weaker => (tried.outcome, 0),
            Outcome::Blocked if tried.build == context.build => (Outcome::NotMet, tried.blocked.saturating_add(1)),
            Outcome::Blocked => (Outcome::NotMet, 1),
            outcome => (outcome, 0),
        };
        *tried = LatestTry {
            outcome,
            build: context.build.clone(),
            search: context.search.clone(),
            tries,
            at,
            cut,
            blocked,
            has_failed: tried.has_ever_failed(),
            reason: if is_weaker { tried.reason.take() } else { None },
        };
    }

    /// Adds to the latest result of an item why it was not met.
    pub(crate) fn set_reason(&mut self, key: &str, context: &SearchContext, reason: &str) {
        let tried = self.0.get_mut(key).and_then(|all| all.get_mut(&context.workload));
        if let Some(tried) = tried.filter(|tried| tried.outcome() == Outcome::NotMet) {
            tried.reason = Some(reason.to_owned());
        }
    }

    /// Why the latest try of an item was not met.
    pub(crate) fn reason(&self, key: &str) -> Option<String> {
        self.0.get(key)?.values().filter(|tried| tried.reason.is_some()).max_by_key(|tried| tried.at)?.reason.clone()
    }

    /// The outcome of an item under any workload, and whether that is from another build.
    pub(crate) fn outcome(&self, key: &str, build: &str) -> (Outcome, bool) {
        let results = self.0.get(key).into_iter().flat_map(BTreeMap::values);
        let finished = results.filter(|tried| tried.outcome != Outcome::NotTried);

        // Prefer a result of this build, and then the most informative one.
        match finished.map(|tried| (tried.build == build, tried.outcome())).max() {
            Some((is_this_build, outcome)) => (outcome, !is_this_build),
            None => (Outcome::NotTried, false),
        }
    }

    /// Adds the results of another shard or search.
    pub(crate) fn unite(&mut self, other: Self) {
        for (key, all) in BTreeMap::from_iter(other.0) {
            let ours = self.0.entry(key).or_default();
            for (workload, tried) in all {
                let united = match ours.remove(&workload) {
                    Some(own) => own.unite(tried),
                    None => tried,
                };
                ours.insert(workload, united);
            }
        }
        self.evict_oldest();
    }

    /// Drops the least recently tried items until at most [`RESULTS_MAX`] remain. Items of equal age go together.
    fn evict_oldest(&mut self) {
        let latest = |all: &BTreeMap<String, LatestTry>| all.values().map(|tried| tried.at).max();
        if let Some(surplus) = self.0.len().checked_sub(RESULTS_MAX + 1) {
            let oldest = *Vec::from_iter(self.0.values().map(latest)).select_nth_unstable(surplus).1;
            self.0.retain(|_, all| latest(all) > oldest);
        }
    }
}
