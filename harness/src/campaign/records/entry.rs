//! The lines of a journal together with their typed state.
//!
//! The public types of triage and regression lines can't get new fields, so their state is kept beside them. In
//! `runs.jsonl` it is the key `state`.

use serde::Serialize;
use temblor_workloads::chance::{mix, of_bytes};

use super::counts::{Counts, LINES_MAX};
use super::line_state::{RetryState, TriageState};
use super::record::{Line, RegressionLine, RunLine, TriageLine};
use crate::campaign::settings::shard::Shard;
use crate::host::sort::SortCold;

/// One line of a journal.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Entry {
    #[serde(flatten)]
    pub line: Line,
    #[serde(skip_serializing_if = "Option::is_none")]
    state: Option<State>,
}

#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
enum State {
    Triage(TriageState),
    Retry(RetryState),
}

/// The content of a journal, in a size that does not depend on the number of OK runs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Entries {
    lines: Vec<Line>,
    /// The state of each line, in the same order.
    states: Vec<Option<State>>,
    /// The numbers, plans and times of all runs, and the sums of those that are not among the lines.
    counts: Counts,
    /// The number and the plan's hash of each run, up to the most that have a line.
    plans: Vec<(u64, u64)>,
    /// How many invocations have begun, and the shard of the last one.
    invocations: usize,
    shard: Shard,
}

/// The line of one run, or the sums of many that are alike.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Runs<'a> {
    pub line: &'a RunLine,
    pub count: u64,
}

impl Entry {
    /// A line that is neither a triage nor a regression.
    pub fn plain(line: Line) -> Self {
        Self { line, state: None }
    }

    pub fn triage(line: TriageLine, state: TriageState) -> Self {
        Self { line: Line::Triage(line), state: Some(State::Triage(state)) }
    }

    pub fn regression(line: RegressionLine, state: RetryState) -> Self {
        Self { line: Line::Regression(line), state: Some(State::Retry(state)) }
    }
}

impl Entries {
    /// Adds a line. A run that no report needs is only counted.
    pub fn add(&mut self, entry: Entry) {
        match entry.line {
            Line::Run(run) if run.is_countable() => {
                self.observe(&run);
                self.counts.groups.add(self.shard_of(run.k), *run);
            }
            _ => self.keep(entry),
        }
    }

    /// Like [`Entries::add`], for a line of a file, which may have a run twice.
    pub fn add_once(&mut self, entry: Entry) {
        if !matches!(&entry.line, Line::Run(run) if run.is_countable() && self.counts.finished.contains(run.k)) {
            self.add(entry);
        }
    }

    fn keep(&mut self, Entry { line, state }: Entry) {
        match &line {
            Line::Began(began) => {
                self.invocations += 1;
                self.shard = Shard::parse(&began.shard, |_| None).unwrap_or_default();
            }
            Line::Run(run) => self.observe(run),
            _ => {}
        }
        self.lines.push(line);
        self.states.push(state);
    }

    fn observe(&mut self, run: &RunLine) {
        self.counts.observe(self.invocations, run);
        self.counts.finished.insert(self.shard_of(run.k), run.k);
        if (self.plans.len() as u64) < LINES_MAX {
            self.plans.push((run.k, of_bytes(run.plan.as_bytes())));
        }
    }

    pub(super) fn shard_of(&self, k: u64) -> Shard {
        if self.shard.has(k) { self.shard } else { Shard::default() }
    }

    /// How many invocations have begun.
    pub fn invocations(&self) -> usize {
        self.invocations
    }

    pub fn counts(&self) -> &Counts {
        &self.counts
    }

    pub(super) fn counts_mut(&mut self) -> &mut Counts {
        &mut self.counts
    }

    /// All lines but those of the runs that are only counted.
    pub fn lines(&self) -> &[Line] {
        &self.lines
    }

    /// Each run once, in the order of their numbers. A sum of runs is sorted by its first run.
    pub fn runs(&self) -> Vec<Runs<'_>> {
        let single = self.lines.iter().filter_map(|line| match line {
            Line::Run(line) => Some(Runs { line, count: 1 }),
            _ => None,
        });
        let mut all = Vec::from_iter(single);
        all.sort_cold_by_key(|runs| runs.line.k);
        all.dedup_by_key(|runs| runs.line.k);
        all.extend(self.counts.groups.iter().map(|group| Runs { line: &group.sum, count: group.runs }));
        all.sort_cold_by_key(|runs| runs.line.k);
        all
    }

    /// A hash over the plans of all runs, which does not depend on the order in which they ended.
    pub fn plans_hash(&self) -> u64 {
        if total(&self.runs()) > self.plans.len() as u64 {
            return self.counts.plans;
        }
        let mut plans = self.plans.clone();
        plans.sort_cold_by_key(|(k, _)| *k);
        plans.dedup_by_key(|(k, _)| *k);
        plans.iter().fold(0, |hash, (k, plan)| mix(hash, &[*k, *plan]))
    }

    pub fn triages(&self) -> impl Iterator<Item = (&TriageLine, &TriageState)> {
        self.lines.iter().zip(&self.states).filter_map(|entry| match entry {
            (Line::Triage(line), Some(State::Triage(state))) => Some((line, state)),
            _ => None,
        })
    }

    pub fn regressions(&self) -> impl Iterator<Item = (&RegressionLine, RetryState)> {
        self.lines.iter().zip(&self.states).filter_map(|entry| match entry {
            (Line::Regression(line), Some(State::Retry(state))) => Some((line, *state)),
            _ => None,
        })
    }
}

/// Keeps every line, since these are in memory anyway.
impl FromIterator<Entry> for Entries {
    fn from_iter<I: IntoIterator<Item = Entry>>(entries: I) -> Self {
        let mut all = Self::default();
        entries.into_iter().for_each(|entry| all.keep(entry));
        all
    }
}

/// The number of these runs.
pub(crate) fn total<'a>(all: impl IntoIterator<Item = &'a Runs<'a>>) -> u64 {
    all.into_iter().map(|runs| runs.count).fold(0, u64::saturating_add)
}
