//! A worklist: what became of each item so far. It does not know what its items are.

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
    /// Its name, which is the same in every search.
    pub key: String,
    pub expiry: Expiry,
}

/// When an item has to be tried again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expiry {
    NewBuild,
    NewSearch,
}

/// What became of an item. Of several outcomes, the greatest says most.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Outcome {
    /// As a result: its run was cut short.
    #[default]
    NotTried,
    /// Its fault had no effect, or its run proved nothing.
    NotMet,
    /// Its run had a known failure that also occurs without its fault.
    Blocked,
    Held,
    Failed,
}

/// How much an item needs a run, from most to least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// Its last run was cut short, which happens most to runs that fail.
    Unfinished,
    /// It has failed on an earlier build, and has not run on this one.
    OnceFailed,
    Untried,
    /// It has only run on earlier builds.
    Old,
    /// Its only try was not met, or blocked.
    Missed,
    Repeated,
}

/// Who tries items.
#[derive(Clone, Debug, Default)]
pub(crate) struct Context {
    pub workload: String,
    /// Whether that is the first workload, which reports the items of all.
    pub is_first_workload: bool,
    /// A hash of the programs under test.
    pub build: String,
    pub search: String,
}

/// The latest result of an item.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Tried {
    outcome: Outcome,
    build: String,
    search: String,
    tries: u32,
    /// When, in seconds since 1970.
    at: u64,
    /// Whether a repetition was cut short since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    cut: bool,
    /// How many tries in a row were blocked. Their outcome is stored as `NotMet`, which earlier releases know.
    #[serde(default, skip_serializing_if = "is_zero")]
    blocked: u32,
    /// Whether it has failed in an earlier try, on any build.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_failed: bool,
    /// Why the item was not met, for the user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

fn is_zero(count: &u32) -> bool {
    *count == 0
}

impl Tried {
    fn outcome(&self) -> Outcome {
        if self.blocked > 0 && self.outcome == Outcome::NotMet { Outcome::Blocked } else { self.outcome }
    }

    /// The later of two tries, with the evidence that only the earlier one has.
    fn unite(self, other: Self) -> Self {
        let order = |of: &Self| (of.tries, of.outcome == Outcome::Failed, of.at);
        let (earlier, mut later) = if order(&self) < order(&other) { (self, other) } else { (other, self) };

        let has_failed = earlier.has_failed || earlier.outcome == Outcome::Failed && later.outcome != Outcome::Failed;
        if earlier.build == later.build && earlier.outcome >= Outcome::Held && later.outcome < Outcome::Held {
            later = Self { tries: later.tries, ..earlier };
        }
        later.has_failed |= has_failed;
        later
    }
}

/// The results, by item and workload. The scheduler looks up every item for each plan while other workers wait, and the
/// keys have long common prefixes, so a tree would be too slow.
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct Results(HashMap<String, BTreeMap<String, Tried>, RandomState>);

/// The keys are sorted, so equal results give equal files.
impl Serialize for Results {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        BTreeMap::from_iter(&self.0).serialize(serializer)
    }
}

impl Results {
    /// How much an item needs a run; `None` if this search should leave it alone.
    pub fn urgency(&self, entry: &Entry, context: &Context) -> Option<Urgency> {
        let Some(by_workload) = self.0.get(&entry.key) else { return Some(Urgency::Untried) };
        let is_done = |tried: &Tried| {
            tried.outcome == Outcome::Failed
                || tried.blocked >= 2
                || entry.expiry == Expiry::NewSearch && tried.outcome == Outcome::Held
        };
        if by_workload.values().any(|tried| tried.search == context.search && is_done(tried)) {
            return None;
        }

        let is_current = |tried: &&Tried| match entry.expiry {
            Expiry::NewBuild => tried.build == context.build,
            Expiry::NewSearch => tried.search == context.search,
        };
        let mut finished = by_workload.values().filter(|tried| tried.outcome != Outcome::NotTried);
        let mut current = finished.clone().filter(is_current);
        let own = by_workload.get(&context.workload);
        Some(match (current.next(), current.next()) {
            _ if own.is_some_and(|own| own.cut || own.outcome == Outcome::NotTried) => Urgency::Unfinished,
            // Only the workload that showed the failure may be able to show it again.
            _ if own.is_some_and(|own| {
                own.build != context.build && (own.has_failed || own.outcome == Outcome::Failed)
            }) =>
            {
                Urgency::OnceFailed
            }
            (None, _) if entry.expiry == Expiry::NewBuild && finished.next().is_some() => Urgency::Old,
            (None, _) => Urgency::Untried,
            (Some(Tried { outcome: Outcome::NotMet, tries: ..2, .. } | Tried { blocked: 1, .. }), None) => {
                Urgency::Missed
            }
            (Some(_), _) => Urgency::Repeated,
        })
    }

    fn own(&self, key: &str, context: &Context) -> Option<&Tried> {
        self.0.get(key)?.get(&context.workload)
    }

    /// How often an item has been tried.
    pub fn tries(&self, key: &str, context: &Context) -> u32 {
        self.own(key, context).map_or(0, |tried| tried.tries)
    }

    /// Takes a result, at this time in seconds since 1970.
    pub fn record(&mut self, key: &str, context: &Context, outcome: Outcome, at: u64) {
        let tried = self.0.entry(key.to_owned()).or_default().entry(context.workload.clone()).or_default();
        // A repetition that proves nothing leaves the evidence of the earlier try.
        let is_weaker = outcome < Outcome::Held && outcome < tried.outcome && tried.build == context.build;
        let tries = tried.tries.saturating_add(u32::from(outcome != Outcome::NotTried));
        let cut = is_weaker && outcome == Outcome::NotTried;
        let (outcome, blocked) = match outcome {
            Outcome::NotTried if is_weaker => (tried.outcome, tried.blocked),
            _ if is_weaker => (tried.outcome, 0),
            Outcome::Blocked if tried.build == context.build => (Outcome::NotMet, tried.blocked.saturating_add(1)),
            Outcome::Blocked => (Outcome::NotMet, 1),
            outcome => (outcome, 0),
        };
        let (build, search) = (context.build.clone(), context.search.clone());
        let reason = tried.reason.take().filter(|_| is_weaker);
        let has_failed = tried.has_failed || tried.outcome == Outcome::Failed;
        *tried = Tried { outcome, build, search, tries, at, cut, blocked, has_failed, reason };
    }

    /// Adds to the latest result of an item why it was not met.
    pub fn set_reason(&mut self, key: &str, context: &Context, reason: &str) {
        let tried = self.0.get_mut(key).and_then(|all| all.get_mut(&context.workload));
        if let Some(tried) = tried.filter(|tried| tried.outcome() == Outcome::NotMet) {
            tried.reason = Some(reason.to_owned());
        }
    }

    /// Why the latest try of an item was not met.
    pub fn reason(&self, key: &str) -> Option<String> {
        self.0.get(key)?.values().filter(|tried| tried.reason.is_some()).max_by_key(|tried| tried.at)?.reason.clone()
    }

    /// The outcome of an item under any workload, and whether that is from another build.
    pub fn outcome(&self, key: &str, build: &str) -> (Outcome, bool) {
        let all =
            self.0.get(key).into_iter().flatten().map(|(_, tried)| tried).filter(|of| of.outcome != Outcome::NotTried);
        all.map(|tried| (tried.build == build, tried.outcome()))
            .max()
            .map_or_else(Default::default, |(is_new, outcome)| (outcome, !is_new))
    }

    /// Adds the results of another shard or search.
    pub fn unite(&mut self, other: Self) {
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
        let latest = |all: &BTreeMap<String, Tried>| all.values().map(|tried| tried.at).max();
        if let Some(surplus) = self.0.len().checked_sub(RESULTS_MAX + 1) {
            let oldest = *Vec::from_iter(self.0.values().map(latest)).select_nth_unstable(surplus).1;
            self.0.retain(|_, all| latest(all) > oldest);
        }
    }
}
