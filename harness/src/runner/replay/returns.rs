//! Counts how often the violation of a past run returns when its plan is run again on real processes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::Result;
use temblor_checkers::verdict::Outcome;

use super::PastRun;
use crate::config::search::ExpectedFailure;
use crate::runner::engine::cause::{Cause, Likeness, main_cause};
use crate::runner::engine::effects::{Effects, miss_in_words};
use crate::runner::expected::sort;
use crate::runner::trial::first_failure;
use crate::store::record::RunRecord;
use crate::systems::System;

/// The replays of one past run so far.
pub(crate) struct Returns<'a> {
    past: &'a PastRun,
    /// The failures that don't count as a return.
    expected: Vec<&'a ExpectedFailure>,
    /// The failure of the past run, if it had one.
    pub failure: Option<Cause>,
    pub runs: u64,
    /// The replays with the same failure.
    pub same: ReplayCount,
    /// The replays that violated the same property in another way.
    pub alike: ReplayCount,
    /// The replays that violated another property first.
    pub other: ReplayCount,
    /// How many replays had neither a violation nor an OK.
    pub without_verdict: u64,
    /// For each aimed fault that hit its step in the past run, in words: the replays that passed without it.
    pub missed: BTreeMap<String, u64>,
}

/// A count of replays, and the folder of the first one.
#[derive(Default)]
pub(crate) struct ReplayCount {
    pub count: u64,
    pub first: Option<PathBuf>,
}

impl<'a> Returns<'a> {
    /// Begins the count for a past run with this record.
    pub(crate) fn new(past: &'a PastRun, record: &RunRecord, system: &'a System) -> Self {
        let mut expected = system.expected_failures();
        // A user who replays an expected failure wants to see that one.
        if sort(&expected, &record.verdict, record.path()).are_all_expected() {
            expected.clear();
        }
        Self {
            past,
            expected,
            failure: main_cause(record, system),
            runs: 0,
            same: ReplayCount::default(),
            alike: ReplayCount::default(),
            other: ReplayCount::default(),
            without_verdict: 0,
            missed: BTreeMap::new(),
        }
    }

    /// Counts a replay.
    pub(crate) fn add(&mut self, replay: &RunRecord) {
        self.runs += 1;
        if matches!(replay.verdict().outcome, Outcome::Inconclusive(_) | Outcome::Nothing(_)) {
            self.without_verdict += 1;
        }

        let unexpected = sort(&self.expected, &replay.verdict, replay.path()).others;
        let closest = self.failure.as_ref().and_then(|original| original.find_in(&unexpected, replay));
        match (first_failure(replay.verdict()), &self.failure) {
            _ if matches!(closest, Some((_, Likeness::Same))) => self.same.add(replay.path()),
            (Some(now), Some(original)) if now.property == original.property => self.alike.add(replay.path()),
            (Some(_), _) => self.other.add(replay.path()),
            (None, Some(_)) => {
                for miss in self.missed_steps(replay).unwrap_or_default() {
                    *self.missed.entry(miss).or_default() += 1;
                }
            }
            (None, None) => {}
        }
    }

    /// Whether an aimed fault missed its step in every replay, so that none could have shown the violation.
    pub(crate) fn is_untested(&self) -> bool {
        self.missed.values().any(|count| *count == self.runs)
    }

    /// A sentence for each aimed fault that hit its step in the past run, but not in this replay.
    fn missed_steps(&self, replay: &RunRecord) -> Result<BTreeSet<String>> {
        let original = Effects::read(&self.past.folder)?;
        let missed = Effects::of(replay)?.missed(&self.past.plan).into_iter();
        Ok(missed.filter(|fault| fault.step().is_some() && original.has(fault)).map(miss_in_words).collect())
    }
}

impl ReplayCount {
    fn add(&mut self, run: &Path) {
        self.count += 1;
        self.first.get_or_insert_with(|| run.to_owned());
    }
}
