//! Runs that the reports only count. Those that are alike share one line, which has their sums.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::identity::Symptom;
use super::line_state::MarkReason;
use super::record::RunLine;
use super::status::RunMark;
use crate::campaign::settings::shard::Shard;
use crate::runner::engine::cause::wording;
use crate::runner::sources::explore::add_all;

/// The groups of runs that are alike.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(from = "Vec<RunGroup>", into = "Vec<RunGroup>")]
pub(crate) struct RunGroups(BTreeMap<Key, RunGroup>);

/// Runs with the same [`Key`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RunGroup {
    shard: Shard,
    /// How many runs there are.
    pub runs: u64,
    /// The line of its first run, with the counts of the others added.
    pub sum: RunLine,
}

/// Everything by which the reports distinguish runs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    shard: Shard,
    /// The scenario, system, faults and workload.
    names: [String; 4],
    mark: RunMark,
    reason: Option<MarkReason>,
    is_partly_tested: bool,
    is_searched: bool,
    has_item: bool,
    /// Each cause of its failure, with its wording.
    causes: Vec<(Symptom, String)>,
    symptoms: Vec<Symptom>,
}

impl Key {
    fn of(RunGroup { shard, sum: run, .. }: &RunGroup) -> Self {
        Self {
            shard: *shard,
            names: [&run.scenario, &run.system, &run.under, &run.workload].map(String::clone),
            mark: run.mark,
            reason: run.reason(),
            is_partly_tested: run.is_partly_tested(),
            is_searched: run.reached().is_some_and(|reached| reached.new_behaviours.is_some()),
            has_item: run.item().is_some(),
            causes: run.causes().iter().map(|cause| (Symptom::of_cause(cause), wording(&cause.sentence))).collect(),
            symptoms: run.failure.iter().flat_map(|failure| failure.symptoms.clone()).collect(),
        }
    }
}

impl RunLine {
    /// Whether no report needs the run itself: it has no files, and it was OK or untested, or repeated a failure.
    pub(crate) fn is_countable(&self) -> bool {
        let is_explored = self.reached().is_some_and(|reached| reached.explored.is_some());
        let is_plain = matches!(self.mark, RunMark::Ok | RunMark::Untested) || self.is_expected() || self.is_repeat();
        is_plain && self.folder.is_none() && !is_explored
    }

    /// Adds the counts and times of another run to this line.
    pub(crate) fn add_counts(&mut self, other: &Self) {
        self.ops = self.ops.saturating_add(other.ops);
        self.again = self.again.saturating_add(other.again);
        self.took_ms = self.took_ms.saturating_add(other.took_ms);
        add_all(&mut self.exercised, &other.exercised);
        add_all(&mut self.hits, &other.hits);
        for (fault, us) in &other.recovery_us {
            let longest = self.recovery_us.entry(fault.clone()).or_default();
            *longest = (*longest).max(*us);
        }
        if let Some(details) = &other.details {
            self.details_mut().add_counts(details);
        }
    }
}

impl RunGroups {
    pub(crate) fn add(&mut self, shard: Shard, run: RunLine) {
        self.add_group(RunGroup { shard, runs: 1, sum: run });
    }

    pub(crate) fn add_all(&mut self, other: &Self) {
        other.iter().for_each(|group| self.add_group(group.clone()));
    }

    fn add_group(&mut self, mut new: RunGroup) {
        let key = Key::of(&new);
        let Some(group) = self.0.get_mut(&key) else {
            self.0.insert(key, new);
            return;
        };
        // The line of the run with the lowest number stands for the group, so that the order in which runs end doesn't
        // change the reports.
        if new.sum.number < group.sum.number {
            std::mem::swap(&mut group.sum, &mut new.sum);
        }
        group.runs = group.runs.saturating_add(new.runs);
        group.sum.add_counts(&new.sum);
    }

    /// Removes a run of the same cell as this one, if there is any. Its share of the sums is unknown, and stays.
    pub(crate) fn remove_one_like(&mut self, run: &RunLine) {
        let alike = self.0.values_mut().filter(|group| group.shard.has(run.number) && group.sum.place() == run.place());
        if let Some(group) = alike.max_by_key(|group| (group.sum.mark != RunMark::Violation, group.runs)) {
            group.runs = group.runs.saturating_sub(1);
        }
        self.0.retain(|_, group| group.runs > 0);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &RunGroup> {
        self.0.values()
    }

    /// The number of runs in all groups.
    pub(crate) fn runs(&self) -> u64 {
        self.iter().map(|group| group.runs).fold(0, u64::saturating_add)
    }
}

impl From<Vec<RunGroup>> for RunGroups {
    fn from(all: Vec<RunGroup>) -> Self {
        let mut groups = Self::default();
        all.into_iter().filter(|group| group.shard.is_sound()).for_each(|group| groups.add_group(group));
        groups
    }
}

impl From<RunGroups> for Vec<RunGroup> {
    fn from(groups: RunGroups) -> Self {
        groups.0.into_values().collect()
    }
}
