//! A worklist: what became of each item so far, and which one is next. It does not know what its items are.

mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub(crate) use table::{Counts, Row, Table};

/// The penalty for each other workload that has tried an item. Most recoveries don't depend on the workload.
const ELSEWHERE: u32 = 16;
/// An item that has missed its step once gets a second try, but may well miss it again.
const MISSED: u32 = 12;
/// The penalty for each earlier try, so that repetitions go round the whole list.
const PER_TRY: u32 = 8;
/// The most items with a result. The oldest go first.
const RESULTS_MAX: usize = 100_000;

/// An item.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    /// Its name, which is the same in every search.
    pub key: String,
    /// Lower ranks come first.
    pub rank: u32,
    pub expiry: Expiry,
    /// Whether it belongs to this shard.
    pub is_own: bool,
}

/// When an item is as urgent again as if it had never been tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expiry {
    Never,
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

/// The groups of items, in the order in which they are taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    Unfinished,
    Untried,
    Old,
    Repeated,
    OfOtherShard,
}

/// Who tries items.
#[derive(Clone, Debug, Default)]
pub(crate) struct Context {
    pub workload: String,
    /// Whether that is the first workload, which repeats the items of the others sooner.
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
}

/// The results, by item and workload.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Results(BTreeMap<String, BTreeMap<String, Tried>>);

impl Results {
    /// The place of an item in the queue; `None` if this search should leave it alone.
    pub fn place(&self, entry: &Entry, context: &Context) -> Option<(Urgency, u32)> {
        let all = || self.0.get(&entry.key).into_iter().flatten().map(|(_, tried)| tried);
        let is_done = |tried: &Tried| {
            tried.outcome == Outcome::Failed
                || tried.blocked >= 2
                || entry.expiry == Expiry::NewSearch && tried.outcome == Outcome::Held
        };
        if all().any(|tried| tried.search == context.search && is_done(tried)) {
            return None;
        }
        let counts = |tried: &&Tried| match entry.expiry {
            Expiry::Never => true,
            Expiry::NewBuild => tried.build == context.build,
            Expiry::NewSearch => tried.search == context.search,
        };
        let elsewhere = if context.is_first_workload { ELSEWHERE / 4 } else { ELSEWHERE };
        let (urgency, extra) = match self.own(&entry.key, context) {
            Some(Tried { outcome: Outcome::NotTried, .. } | Tried { cut: true, .. }) => (Urgency::Unfinished, 0),
            Some(tried) if counts(&tried) => match tried {
                _ if tried.build != context.build => (Urgency::Old, tried.tries.saturating_mul(PER_TRY)),
                Tried { outcome: Outcome::NotMet, tries: ..2, .. } | Tried { blocked: 1, .. } => {
                    (Urgency::Untried, MISSED)
                }
                _ => (Urgency::Repeated, tried.tries.saturating_mul(PER_TRY)),
            },
            _ => (
                Urgency::Untried,
                elsewhere * all().filter(counts).filter(|of| of.outcome != Outcome::NotTried).count() as u32,
            ),
        };
        Some((if entry.is_own { urgency } else { Urgency::OfOtherShard }, entry.rank.saturating_add(extra)))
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
        *tried = Tried { outcome, build, search, tries, at, cut, blocked, reason };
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

    /// Adds the results of another shard or search. Of two for one item, that of the later try counts.
    pub fn unite(&mut self, other: Self) {
        for (key, all) in other.0 {
            let ours = self.0.entry(key).or_default();
            for (workload, tried) in all {
                let order = |of: &Tried| (of.tries, of.outcome == Outcome::Failed, of.at);
                if ours.get(&workload).is_none_or(|own| order(own) < order(&tried)) {
                    ours.insert(workload, tried);
                }
            }
        }
        let latest = |all: &BTreeMap<String, Tried>| all.values().map(|tried| tried.at).max();
        if let Some(surplus) = self.0.len().checked_sub(RESULTS_MAX + 1) {
            let oldest = *Vec::from_iter(self.0.values().map(latest)).select_nth_unstable(surplus).1;
            self.0.retain(|_, all| latest(all) > oldest);
        }
    }
}
