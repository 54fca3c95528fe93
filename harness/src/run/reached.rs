//! What a run reached: elections, restarts, actions and named events. A fault that never leads to them tests little.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use temblor_workloads::setting::Features;

use super::conductor::Conductor;
use crate::host::text::clipped;

/// The most names of events to count; a user's node may report any.
const EVENTS_MAX: usize = 100;
/// How much to show of an action's error, in columns.
const ERROR_MAX: usize = 200;

/// The counts so far.
#[derive(Debug, Default)]
pub(super) struct Reached {
    /// The changes of the leader after the start.
    pub elections: u64,
    /// The restarted nodes that got ready.
    pub restarts: u64,
    /// By name: how often it succeeded, and its latest failure.
    actions: BTreeMap<String, (u64, String)>,
    events: BTreeMap<String, u64>,
}

impl Reached {
    /// Counts an action that has ended.
    pub fn acted(&mut self, name: &str, outcome: Result<(), String>) {
        let (succeeded, failure) = self.actions.entry(name.to_owned()).or_default();
        match outcome {
            Ok(()) => *succeeded += 1,
            Err(why) => *failure = why,
        }
    }

    /// Counts a named event.
    pub fn logged(&mut self, name: &str) {
        if self.events.len() < EVENTS_MAX || self.events.contains_key(name) {
            *self.events.entry(name.to_owned()).or_default() += 1;
        }
    }

    /// Notes about the actions that failed each time: their commands may be wrong.
    pub fn notes(&self) -> impl Iterator<Item = String> {
        let failed = self.actions.iter().filter(|(_, (succeeded, _))| *succeeded == 0);
        failed.map(|(name, (_, why))| {
            let why = why.lines().next_back().unwrap_or_default();
            format!("the action {name} never succeeded: {}", clipped(why, ERROR_MAX))
        })
    }
}

impl Conductor<'_> {
    /// Adds `reached` and `skipped_faults` to the facts of `run.json`. What the system declares is listed even if it never happened.
    pub(crate) fn add_reached(&self, declared: &Features, facts: &mut Value) {
        let Reached { elections, restarts, actions, events } = &self.reached;
        let succeeded = |name: &String| actions.get(name).map_or(0, |(count, _)| *count);
        let actions: BTreeMap<&String, u64> =
            declared.actions.iter().map(|of| (&of.name, succeeded(&of.name))).collect();
        let events: BTreeMap<&String, &u64> = declared.events.iter().map(|name| (name, &0)).chain(events).collect();
        facts["reached"] = json!({ "restarts": restarts, "actions": actions, "events": events });
        if self.leader.is_some() {
            facts["reached"]["elections"] = json!(elections);
        }
        facts["skipped_faults"] = json!(self.skipped.values().sum::<u64>());
    }
}
