//! The groups in which an exploration counts its failures, which all threads share.

use std::collections::{BTreeMap, BTreeSet};

use super::runs::{Detail, FailureGroup, GroupName};
use super::states::CrashState;

/// The most groups of one kind. A store may quote its data in an error, which would make each failure a group.
const ALIKE_MAX: usize = 6;

/// What all threads know about the failures so far.
#[derive(Debug, Default)]
pub(super) struct FailureGroups {
    /// The groups, by their printed names.
    pub by_name: BTreeMap<String, GroupProgress>,
    /// How many runs had no verdict.
    pub without_verdict: u32,
    /// The excused exits of which a run is kept, by their keys.
    pub kept_exits: BTreeSet<String>,
    /// How many real kills the store has survived, by the failure and the kind of call.
    pub refutations: BTreeMap<String, u32>,
    /// Why writes were lost, by the kind of the crash point and what its files lost.
    pub loss_causes: BTreeMap<String, Option<String>>,
}

/// How far the confirmation of one failure group has got.
#[derive(Debug)]
pub(super) struct GroupProgress {
    name: GroupName,
    /// The size of the group's example, once a failure has been confirmed.
    pub example_size: Option<usize>,
    /// While a thread confirms the group: the other states that have failed in the same way.
    pub waiting: Option<Vec<CrashState>>,
}

impl FailureGroups {
    /// Whether the cause of a known group's loss, or the label of an expected group, ends with this cause.
    pub(crate) fn has_loss_cause(&self, loss_cause: &str) -> bool {
        self.by_name.values().any(|GroupProgress { name, .. }| match &name.detail {
            Some(Detail::LossCause(known_cause)) => known_cause.ends_with(loss_cause),
            Some(Detail::Error(_)) => false,
            None => name.is_expected && name.kind.ends_with(loss_cause),
        })
    }

    /// The name of the first confirmed group of this kind, whatever its detail.
    pub(crate) fn first_like(&self, name: &GroupName) -> Option<GroupName> {
        let confirmed = self.of_kind(&name.kind).find(|progress| progress.example_size.is_some());
        confirmed.map(|progress| progress.name.clone())
    }

    /// The name under which a failure is counted. Once a kind has too many groups, new ones lose their detail.
    pub(crate) fn name_for(&self, name: GroupName) -> GroupName {
        if name.is_expected || self.by_name.contains_key(&name.to_string()) {
            return name;
        }
        // A shape can be the name of a test or an assertion. Anything after a colon in that counts as detail too.
        let kind = name.kind.split_once(": ").map_or(name.kind.as_str(), |(start, _)| start).to_owned();
        if self.of_kind(&kind).count() < ALIKE_MAX {
            return name;
        }
        GroupName { kind, detail: None, ..name }
    }

    /// The unexpected groups whose kind begins with `kind`. That includes the same kind after an injected error.
    fn of_kind(&self, kind: &str) -> impl Iterator<Item = &GroupProgress> {
        self.by_name.values().filter(move |progress| !progress.name.is_expected && progress.name.kind.starts_with(kind))
    }

    /// Returns the entry of a group, which is created if the group is new.
    pub(super) fn enter(&mut self, group: &FailureGroup) -> &mut GroupProgress {
        let new_entry = || GroupProgress { name: (*group.name_parts).clone(), example_size: None, waiting: None };
        self.by_name.entry(group.name.clone()).or_insert_with(new_entry)
    }

    /// Adds real kills that the store has survived, and returns their total for this key.
    pub(crate) fn add_refutations(&mut self, key: String, passed: u32) -> u32 {
        let total = self.refutations.entry(key).or_default();
        *total += passed;
        *total
    }
}
