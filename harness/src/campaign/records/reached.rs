//! What the runs of a campaign reached: elections, restarts, actions and named events. A cell that is OK but reached
//! none of them proves little about the code behind them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use temblor_workloads::draw::items::RemoteCall;

use super::expected_causes::ExpectedCauses;
use crate::host::text::counted;
use crate::runner::sources::explore::{ExplorationCounts, add_all};
use crate::store::excused_exits::ExcusedExits;
use crate::store::load_failures::LoadFailures;
use crate::store::logged_errors::LoggedErrors;
use crate::store::record::facts::{CopyFacts, ReachedFacts, RunFacts};
use crate::store::role_faults::RoleFaults;

/// Why runs with assertions prove nothing.
pub(crate) const UNEVALUATED: &str = "no run evaluated an `always` assertion";
/// After this many rounds under faults, replicas that never differed are suspicious.
const ROUNDS_TO_SUSPECT: u64 = 5;

/// The counts of one run, or their sums.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Reached {
    /// The changes of the leader; `None` if the system names no leaders.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub elections: Option<u64>,
    /// Whether the campaign has `fail-unexercised`. It is in the journal so that `merge` knows it too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) fail_unexercised: bool,
    /// The promises that some run has to test, and that these have not, each with the cause if one is known.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) untested: BTreeMap<String, String>,
    /// Why faults that the system claims to survive were left out.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) unavailable: BTreeSet<String>,
    /// The runs that may have missed a loss, such as one that dequeues without a reply excuse.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) excused_losses: Option<u64>,
    /// The restarts of nodes.
    pub restarts: u64,
    /// The exits of daemons under their restart policies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) exits: Option<u64>,
    /// How often each action of the description succeeded.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub actions: BTreeMap<String, u64>,
    /// How often each named event happened.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub events: BTreeMap<String, u64>,
    /// How often each assertion was reached that some run should reach.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub assertions: BTreeMap<String, u64>,
    /// How often an `always` was evaluated, if the system has assertions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) always_evaluated: Option<u64>,
    /// The failures of test commands that only serve as load, and so are no violations.
    #[serde(skip_serializing_if = "LoadFailures::is_empty")]
    pub(crate) load_failures: LoadFailures,
    /// The programming errors in the logs, which decide no verdict.
    #[serde(skip_serializing_if = "LoggedErrors::is_empty")]
    pub(crate) logged_errors: LoggedErrors,
    /// The exits of processes that a fault has excused.
    #[serde(skip_serializing_if = "ExcusedExits::is_empty")]
    pub(crate) excused_exits: ExcusedExits,
    /// How often each kind of background requests succeeded.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) background: BTreeMap<String, u64>,
    /// How often, and how much of, the replicas were compared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) copies: Option<CopyFacts>,
    /// The faults that took effect at each role.
    #[serde(skip_serializing_if = "RoleFaults::is_empty")]
    pub(crate) roles: RoleFaults,
    /// The planned faults that were skipped.
    pub skipped_faults: u64,
    /// In a search: the behaviours that no run had shown before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new_behaviours: Option<u64>,
    /// In a search: how often each fault that the user has named had an effect.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub faults: BTreeMap<String, u64>,
    /// In how many runs each expected failure occurred.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub expected: BTreeMap<String, u64>,
    /// The causes in runs that had only expected failures.
    #[serde(skip_serializing_if = "ExpectedCauses::is_empty")]
    pub(crate) expected_causes: ExpectedCauses,
    /// What an exploration of crash states has done.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) explored: Option<ExplorationCounts>,
}

/// An action or a named event that no run of a system reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Unreached {
    /// The system, with all its workloads.
    pub system: String,
    /// `action`, `event` or `assertion`.
    pub kind: String,
    /// The name of the action, event or assertion in the description.
    pub name: String,
}

impl Reached {
    /// The counts of one run; `None` if it recorded none.
    pub(crate) fn of_run(facts: &RunFacts) -> Option<Self> {
        let ReachedFacts {
            restarts,
            actions,
            events,
            assertions,
            always_evaluated,
            load_failures,
            logged_errors,
            excused_exits,
            exits,
            elections,
            background,
            copies,
            roles,
        } = facts.reached.clone()?;
        Some(Self {
            elections,
            restarts,
            exits,
            actions,
            events,
            assertions,
            always_evaluated,
            load_failures,
            logged_errors,
            excused_exits,
            background,
            copies,
            roles,
            skipped_faults: facts.skipped_faults,
            ..Self::default()
        })
    }

    /// The sum; `None` if there is nothing to add. Earlier releases recorded no counts.
    pub(crate) fn sum<'a>(all: impl Iterator<Item = &'a Self>) -> Option<Self> {
        let mut sum: Option<Self> = None;
        all.for_each(|one| sum.get_or_insert_default().add(one));
        sum
    }

    /// Adds the counts of another run or sum.
    pub(super) fn add(&mut self, other: &Self) {
        self.elections = self.elections.into_iter().chain(other.elections).reduce(u64::saturating_add);
        self.exits = self.exits.into_iter().chain(other.exits).reduce(u64::saturating_add);
        self.fail_unexercised |= other.fail_unexercised;
        for (promise, cause) in &other.untested {
            let known = self.untested.entry(promise.clone()).or_default();
            // The order of the runs must not matter.
            *known = cause.max(known).clone();
        }
        self.unavailable.extend(other.unavailable.iter().cloned());
        if let Some(runs) = other.excused_losses {
            *self.excused_losses.get_or_insert(0) += runs;
        }
        self.restarts = self.restarts.saturating_add(other.restarts);
        self.skipped_faults = self.skipped_faults.saturating_add(other.skipped_faults);
        self.new_behaviours = self.new_behaviours.into_iter().chain(other.new_behaviours).reduce(u64::saturating_add);
        self.always_evaluated =
            self.always_evaluated.into_iter().chain(other.always_evaluated).reduce(u64::saturating_add);

        add_all(&mut self.background, &other.background);
        self.copies = self.copies.into_iter().chain(other.copies).reduce(|one, other| CopyFacts {
            rounds_under_faults: one.rounds_under_faults.saturating_add(other.rounds_under_faults),
            differing_rounds: one.differing_rounds.saturating_add(other.differing_rounds),
            checked_parts: one.checked_parts.into_iter().chain(other.checked_parts).reduce(u64::saturating_add),
        });

        self.roles.add_all(&other.roles);
        self.load_failures.add_all(&other.load_failures);
        self.logged_errors.add_all(&other.logged_errors);
        self.excused_exits.add_all(&other.excused_exits);
        self.expected_causes.add_all(&other.expected_causes);

        add_all(&mut self.actions, &other.actions);
        add_all(&mut self.events, &other.events);
        add_all(&mut self.faults, &other.faults);
        add_all(&mut self.expected, &other.expected);
        add_all(&mut self.assertions, &other.assertions);
        if let Some(explored) = &other.explored {
            self.explored.get_or_insert_default().add(explored);
        }
    }

    /// Whether there are counts by name: of actions, events, assertions or background requests.
    pub(crate) fn has_names(&self) -> bool {
        !self.actions.is_empty()
            || !self.events.is_empty()
            || !self.assertions.is_empty()
            || !self.background.is_empty()
    }

    /// Whether any count is worth reporting.
    pub(crate) fn is_notable(&self) -> bool {
        self.has_names()
            || self.elections.unwrap_or(0) > 0
            || self.restarts > 0
            || self.exits.is_some()
            || self.skipped_faults > 0
    }

    /// The kinds of background requests that were sent and never succeeded, in words.
    pub(crate) fn failing_background_kinds(&self) -> Option<String> {
        let failing = Vec::from_iter(self.background.iter().filter(|(_, count)| **count == 0).map(|(kind, _)| &**kind));
        (!failing.is_empty()).then(|| format!("background requests that never succeeded: {}", failing.join(", ")))
    }

    /// A warning if the replicas never changed, or were the same even while faults kept them apart.
    pub(crate) fn suspicious_agreement(&self) -> Option<String> {
        if self.copies?.checked_parts == Some(0) {
            let why = "in no run did the command of [replicas] show a part with two members that had changed";
            return Some(format!("replicas-agree checked nothing: {why}"));
        }
        let copies = self
            .copies
            .filter(|copies| copies.differing_rounds == 0 && copies.rounds_under_faults >= ROUNDS_TO_SUSPECT)?;
        Some(format!(
            "the replicas never differed, not even in {} under faults; check that the command of [replicas] reads each node's own copy, \
             not the leader's",
            counted(copies.rounds_under_faults, "round", "rounds")
        ))
    }

    /// The counts in words: `3 elections, 2 restarts; actions: compact 2; events: snapshot 0; 1 planned fault skipped`.
    pub(crate) fn in_words(&self) -> String {
        let elections = self.elections.map(|count| counted(count, "election", "elections") + ", ");
        let mut parts = vec![elections.unwrap_or_default() + &counted(self.restarts, "restart", "restarts")];
        parts.extend(self.exits.map(|count| counted(count, "exit", "exits") + " under a restart policy"));
        let named = [("actions", &self.actions), ("events", &self.events)].into_iter();
        parts.extend(
            named.filter(|(_, counts)| !counts.is_empty()).map(|(kind, counts)| format!("{kind}: {}", listed(counts))),
        );
        if !self.assertions.is_empty() {
            let reached = self.assertions.values().filter(|count| **count > 0).count();
            parts.push(format!("{reached} of {}", counted(self.assertions.len(), "assertion", "assertions")));
        }
        if !self.background.is_empty() {
            let total = self.background.values().copied().fold(0, u64::saturating_add);
            let kinds = counted(self.background.values().filter(|count| **count > 0).count(), "kind", "kinds");
            parts.push(format!("{} of {kinds}", counted(total, "background request", "background requests")));
        }
        if self.skipped_faults > 0 {
            parts.push(counted(self.skipped_faults, "planned fault skipped", "planned faults skipped"));
        }
        parts.join("; ")
    }
}

/// A sentence for each expected failure: how often it occurred, or that it did not.
pub(crate) fn expected(reached: Option<&Reached>) -> Vec<String> {
    // An exploration counts crash states instead of runs.
    let is_explored = reached.is_some_and(|reached| reached.explored.is_some());
    let (one, many) = if is_explored { ("state", "states") } else { ("run", "runs") };
    let line = |(label, runs): (&String, &u64)| match runs {
        0 => format!("expected, but did not occur: {label}"),
        _ => format!("expected, in {}: {label}", counted(runs, one, many)),
    };
    reached.iter().flat_map(|reached| &reached.expected).map(line).collect()
}

/// A situation as a clause: `when a node joins`, `when a node of db leads`, or `at the call app -> db:80 GET /`.
pub(crate) fn situation_clause(situation: &str) -> String {
    match situation.split_once(": ") {
        _ if situation.contains(RemoteCall::ARROW) => format!("at the call {situation}"),
        Some((role, state)) if !role.contains(' ') => format!("when a node of {role} {state}"),
        _ => format!("when a node {situation}"),
    }
}

/// Counts by name in words: `compact 2, defragment 0`.
pub(crate) fn listed(counts: &BTreeMap<String, u64>) -> String {
    counts.iter().map(|(name, count)| format!("{name} {count}")).collect::<Vec<_>>().join(", ")
}

/// The size of an exploration in words: `2113 states, 41 kinds of crash points, 3 of 20 recordings exhausted`.
pub(crate) fn in_brief(explored: &ExplorationCounts) -> String {
    let states = counted(explored.states, "state", "states");
    let kinds = counted(explored.kinds, "kind", "kinds");
    let recordings = counted(explored.recordings, "recording", "recordings");
    format!("{states}, {kinds} of crash points, {} of {recordings} exhausted", explored.exhausted)
}
