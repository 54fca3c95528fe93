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
use crate::host::sort::StableSort;

/// One line of a journal.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Entry {
    #[serde(flatten)]
    pub line: Line,
    #[serde(skip_serializing_if = "Option::is_none")]
    state: Option<State>,
}

/// The typed state of a triage line or a regression line.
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
                self.counts.groups.add(self.shard_of(run.number()), *run);
            }
            _ => self.keep_line(entry),
        }
    }

    /// Like [`Entries::add`], for a line of a file, which may have a run twice.
    pub fn add_once(&mut self, entry: Entry) {
        if !matches!(&entry.line, Line::Run(run) if run.is_countable() && self.counts.finished.contains(run.number())) {
            self.add(entry);
        }
    }

    /// Stores a line with its state.
    fn keep_line(&mut self, Entry { line, state }: Entry) {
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

    /// Records a run's number, plan and time.
    fn observe(&mut self, run: &RunLine) {
        self.counts.observe(self.invocations, run);
        self.counts.finished.insert(self.shard_of(run.number()), run.number());
        if (self.plans.len() as u64) < LINES_MAX {
            self.plans.push((run.number(), of_bytes(run.plan.as_bytes())));
        }
    }

    /// The shard that made a run: that of the latest invocation or, in a merged journal, the whole campaign.
    pub(super) fn shard_of(&self, run_number: u64) -> Shard {
        if self.shard.has(run_number) { self.shard } else { Shard::default() }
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
        all.stable_sort_by_key(|runs| runs.line.number());
        all.dedup_by_key(|runs| runs.line.number());
        all.extend(self.counts.groups.iter().map(|group| Runs { line: &group.sum, count: group.runs }));
        all.stable_sort_by_key(|runs| runs.line.number());
        all
    }

    /// A hash over the plans of all runs, which does not depend on the order in which they ended.
    pub fn plans_hash(&self) -> u64 {
        // With too many runs to list their plans, their sum stands in.
        if total(&self.runs()) > self.plans.len() as u64 {
            return self.counts.plans;
        }
        let mut plans = self.plans.clone();
        plans.stable_sort_by_key(|(run_number, _)| *run_number);
        plans.dedup_by_key(|(run_number, _)| *run_number);
        plans.iter().fold(0, |hash, (run_number, plan)| mix(hash, &[*run_number, *plan]))
    }

    /// The triage lines with their states, oldest first.
    pub fn triages(&self) -> impl Iterator<Item = (&TriageLine, &TriageState)> {
        self.lines.iter().zip(&self.states).filter_map(|entry| match entry {
            (Line::Triage(line), Some(State::Triage(state))) => Some((line, state)),
            _ => None,
        })
    }

    /// The regression lines with their states, oldest first.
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
        entries.into_iter().for_each(|entry| all.keep_line(entry));
        all
    }
}

/// The number of these runs.
pub(crate) fn total<'a>(all: impl IntoIterator<Item = &'a Runs<'a>>) -> u64 {
    all.into_iter().map(|runs| runs.count).fold(0, u64::saturating_add)
}
