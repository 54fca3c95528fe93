//! Counts a run's elections, restarts, actions and named events. A fault that leads to none of them tests little.
//!
//! At the end of the run, the conductor combines these counts with those of the tests, the phases and the nemesis.

use std::collections::BTreeMap;

use crate::host::text::clipped;
use crate::store::record::facts::ReachedFacts;
use crate::systems::daemons::Description;

/// The most names of events to count; a user's node may report any.
const EVENTS_MAX: usize = 100;
/// An action that failed so often, and never succeeded, probably has a wrong command.
const FAILURES_MIN: u64 = 3;
/// How much to show of an action's error, in columns.
const ERROR_MAX: usize = 200;

/// The counts so far.
#[derive(Debug, Default)]
pub(in crate::run) struct Reached {
    /// The changes of the leader after the start.
    pub elections: u64,
    /// The restarted nodes that got ready.
    pub restarts: u64,
    /// The outcomes of each action, by its name.
    actions: BTreeMap<String, Attempts>,
    /// How often each named event was reported.
    events: BTreeMap<String, u64>,
}

/// The outcomes of one action.
#[derive(Debug, Default)]
struct Attempts {
    succeeded: u64,
    failed: u64,
    latest_failure: String,
}

impl Reached {
    /// Counts an action that has ended.
    pub(crate) fn count_action(&mut self, name: &str, outcome: Result<(), String>) {
        let attempts = self.actions.entry(name.to_owned()).or_default();
        match outcome {
            Ok(()) => attempts.succeeded += 1,
            Err(why) => {
                attempts.failed += 1;
                attempts.latest_failure = why;
            }
        }
    }

    /// Counts a named event.
    pub(crate) fn count_event(&mut self, name: &str) {
        if self.events.len() < EVENTS_MAX || self.events.contains_key(name) {
            *self.events.entry(name.to_owned()).or_default() += 1;
        }
    }

    /// The restarts, actions and events for `run.json`. What the system declares is listed even if it never happened.
    pub(crate) fn facts(&self, description: Option<&Description>) -> ReachedFacts {
        let declared_actions = description.map(Description::actions).unwrap_or_default();
        let declared_events = description.map(Description::event_names).unwrap_or_default();
        let succeeded = |name: &String| self.actions.get(name).map_or(0, |attempts| attempts.succeeded);
        ReachedFacts {
            restarts: self.restarts,
            actions: declared_actions.iter().map(|action| (action.name.clone(), succeeded(&action.name))).collect(),
            events: declared_events.iter().map(|name| (name.clone(), 0)).chain(self.events.clone()).collect(),
            ..ReachedFacts::default()
        }
    }

    /// Notes about the actions that never succeeded. Another fault can make any attempt fail, so a single one says
    /// little.
    pub(crate) fn notes(&self, requested: &[String]) -> impl Iterator<Item = String> {
        let is_requested =
            |name: &str| requested.iter().any(|wanted| [name, "action", "admin"].contains(&wanted.as_str()));
        let never_succeeds = move |(name, attempts): &(&String, &Attempts)| {
            attempts.succeeded == 0 && (attempts.failed >= FAILURES_MIN || is_requested(name))
        };
        self.actions.iter().filter(never_succeeds).map(|(name, Attempts { latest_failure, .. })| {
            let why = latest_failure.lines().next_back().unwrap_or_default();
            format!("the action {name} never succeeded: {}", clipped(why, ERROR_MAX))
        })
    }
}
